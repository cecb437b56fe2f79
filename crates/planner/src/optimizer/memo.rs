//! What the search knows already.
//!
//! An operator may ask for the best plan of the same subtree several times: a join as the input of a hash join
//! and as the outer side of an index join, a sort with and without the order. Each question asked anew all the
//! way down would double the work at every level. So each subtree is a group, and a group keeps its winner for
//! each property that was required of it (Graefe: "The Cascades framework for query optimization", 1995).
//! Orders of joins are explored before, in a memo of their own with the same costs (`rules::reorder_joins`).

use std::collections::HashMap;

use super::Required;
use super::reader::Task;
use crate::logical::Logical;

/// The groups of a plan that does not change during the search: a subtree is known by its place in memory.
#[derive(Default)]
pub(crate) struct Memo {
    groups: HashMap<*const Logical, Vec<Winner>>,
}

/// The cheapest plan of a group with some properties.
struct Winner {
    required: Required,
    task: Task,
}

impl Memo {
    /// The plan found before.
    pub(crate) fn winner(&self, group: &Logical, required: &Required) -> Option<Task> {
        let winners = self.groups.get(&std::ptr::from_ref(group))?;
        winners.iter().find(|winner| winner.required == *required).map(|winner| winner.task.clone())
    }

    /// Keeps a plan.
    pub(crate) fn keep(&mut self, group: &Logical, required: &Required, task: &Task) {
        let winner = Winner { required: required.clone(), task: task.clone() };
        self.groups.entry(std::ptr::from_ref(group)).or_default().push(winner);
    }
}
