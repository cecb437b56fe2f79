//! What the search knows already.
//!
//! A *group* is a set of logical plans, its *forms*, that return the same rows. Each subtree of the rewritten plan
//! starts a group, and rules add forms to it. A form refers to its unchanged inputs by copies that belong to the groups
//! of the originals, so these are searched once. A group keeps its winner for each set of required properties (Graefe:
//! "The Cascades framework for query optimization", 1995).
//!
//! Orders of joins are explored before, in a memo of their own with the same costs (`rules::reorder_joins`).

use std::collections::HashMap;
use std::rc::Rc;

use tidewater_types::deeper;

use super::Required;
use super::reader::Task;
use crate::logical::Logical;
use crate::rules::Benefit;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupId(usize);

#[derive(Default)]
pub(super) struct Memo {
    groups: Vec<Group>,
    /// The group of each node. Nodes neither move nor change during the search, so their addresses identify them.
    members: HashMap<*const Logical, GroupId, foldhash::fast::FixedState>,
}

#[derive(Default)]
struct Group {
    /// The forms after the first; `None` until the rules have been tried.
    forms: Option<Vec<Form>>,
    winners: Vec<Winner>,
}

/// An alternative form of a group.
#[derive(Clone)]
pub(super) struct Form {
    pub(super) plan: Rc<Logical>,
    /// Cost that its operators do not account for.
    pub(super) overhead: f64,
    pub(super) benefit: Benefit,
}

/// The cheapest plan of a group with some properties.
pub(super) struct Winner {
    required: Required,
    /// `None` if no plan has them.
    pub(super) task: Option<Task>,
}

impl Memo {
    /// Returns the group of a node, which starts a new one if it has none.
    pub(super) fn group_of(&mut self, node: &Logical) -> GroupId {
        *self.members.entry(std::ptr::from_ref(node)).or_insert_with(|| {
            self.groups.push(Group::default());
            GroupId(self.groups.len() - 1)
        })
    }

    /// Puts each node of `copy` into the group of the corresponding node of `original`.
    pub(super) fn share(&mut self, copy: &Logical, original: &Logical) {
        let group = self.group_of(original);
        self.members.insert(std::ptr::from_ref(copy), group);
        for (copy, original) in copy.children().into_iter().zip(original.children()) {
            deeper(|| self.share(copy, original));
        }
    }

    pub(super) fn forms(&self, group: GroupId) -> Option<&[Form]> {
        self.groups[group.0].forms.as_deref()
    }

    pub(super) fn set_forms(&mut self, group: GroupId, forms: Vec<Form>) {
        self.members.extend(forms.iter().map(|form| (Rc::as_ptr(&form.plan), group)));
        self.groups[group.0].forms = Some(forms);
    }

    pub(super) fn winner(&self, group: GroupId, required: &Required) -> Option<&Winner> {
        self.groups[group.0].winners.iter().find(|winner| winner.required == *required)
    }

    pub(super) fn keep(&mut self, group: GroupId, required: &Required, task: Option<Task>) {
        self.groups[group.0].winners.push(Winner { required: required.clone(), task });
    }

    pub(super) fn forget_winners(&mut self) {
        self.groups.iter_mut().for_each(|group| group.winners.clear());
    }
}
