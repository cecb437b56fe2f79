//! The alternative forms that rules offer for a group compete by cost.

use std::rc::Rc;

use super::memo::Form;
use super::reader::Task;
use super::{Optimizer, Path, Required};
use crate::PlanError;
use crate::logical::Logical;
use crate::rules::{Alternative, Benefit, alternatives};

/// A cheaper plan runs in about the time that a second search would take.
const EXPLORED_COST_MIN: f64 = 2000.0;
/// The most alternatives for one statement. Each is a copy of a subtree.
pub(super) const FORMS_MAX: usize = 256;
/// An alternative rests on more estimates than the first form, so it must cost at most this share of it.
pub(super) const COST_SHARE_MAX: f64 = 0.9;

impl Optimizer<'_> {
    /// `best`, or a cheaper plan for another form of the same group.
    pub(super) fn or_other_form(
        &mut self,
        plan: &Logical,
        required: &Required,
        mut best: Task,
    ) -> Result<Task, PlanError> {
        let mut bound = best.cost_at_root() * COST_SHARE_MAX;
        let ends_early = required.has_order() && required.rows_wanted.is_some();
        for form in self.other_forms(plan, best.cost) {
            if (form.benefit == Benefit::EarlyEnd && !ends_early) || !self.finds_keys(&form.plan) {
                continue;
            }
            let mut task = self.search(&form.plan, required)?;
            task.cost += form.overhead;
            if task.cost_at_root() < bound || form.benefit == Benefit::FewerLocks {
                (bound, best) = (task.cost_at_root(), task);
            }
        }
        Ok(best)
    }

    /// Whether the table that an apply has to look up has a path for its key. Hints and collations can rule that out.
    fn finds_keys(&self, form: &Logical) -> bool {
        let mut finds = true;
        form.for_each(&mut |node| {
            if let Logical::DataSource(source) = node
                && source.is_looked_up
            {
                // Outer rows with the same key would each filter all its matches, which a join reads once.
                let serves = |path: &Path| {
                    let has_few_repeats = source.has_one_outer_row || path.uses_all_outer_values(source);
                    if path.has_outer_key(source) { has_few_repeats } else { path.has_outer_band() }
                };
                finds &= source.storage.allows_rows && self.paths(source).iter().any(serves);
            }
        });
        finds
    }

    /// The alternatives to a plan. They are generated once, if its `cost` justifies that.
    pub(super) fn other_forms(&mut self, plan: &Logical, cost: f64) -> Vec<Form> {
        let (Some(memo), Some(rules), Logical::Join(_) | Logical::Aggregation(_)) =
            (&mut self.memo, &mut self.rules, plan)
        else {
            return Vec::new();
        };
        let group = memo.group_of(plan);
        if let Some(forms) = memo.forms(group) {
            return forms.to_vec();
        }
        // However quick a scan is, its locks last until the transaction ends.
        let is_cheap = cost < EXPLORED_COST_MIN && !plan.locks_ranges();
        if is_cheap || self.forms_left == 0 || self.choices.is_some() {
            return Vec::new();
        }
        rules.next_id = self.next_id;
        let mut forms = Vec::new();
        for Alternative { plan: form, inputs, overhead, benefit } in
            alternatives(plan, &self.estimator, rules)
        {
            let form = Rc::new(form);
            for (path, original) in inputs {
                memo.share(path.iter().fold(&*form, |node, at| node.children()[*at]), original);
            }
            self.estimator.assume_rows(&form, self.estimator.rows(plan));
            self.read_columns.note_form(&form, plan);
            forms.push(Form { plan: form, overhead, benefit });
        }
        self.next_id = rules.next_id;
        self.forms_left = self.forms_left.saturating_sub(forms.len());
        memo.set_forms(group, forms.clone());
        forms
    }
}
