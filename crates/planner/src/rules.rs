//! Rewriting of logical plans: THE ordered list of rules.
//!
//! Each rule keeps the result of the plan and may only make it cheaper to find. Rules that are worth running again
//! after others stand in the list twice.

mod decorrelate;
mod derive_top_n;
mod eliminate_aggregation;
mod eliminate_max_min;
mod eliminate_projection;
mod eliminate_sort;
mod join_by_range;
mod order_results;
mod outer_to_anti;
mod outer_to_inner;
mod prune_columns;
mod prune_partitions;
mod pull_up_aggregation;
mod push_down_aggregation;
mod push_down_filter;
mod push_down_limit;
mod reorder_joins;
mod restrict_shared_tables;
mod semi_to_inner;
mod simplify;
mod split_distinct;

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, EvalContext};
use tidewater_types::{FieldType, deeper};

use crate::budget::Budget;
use crate::logical::Logical;
use crate::trace::{TraceStep, print};
use crate::{PlanError, PlannerVars};

pub(crate) use outer_to_inner::rejects_nulls;

/// What rules work with.
pub(crate) struct RuleContext<'a> {
    pub(crate) eval: &'a EvalContext,
    pub(crate) vars: &'a PlannerVars,
    pub(crate) budget: &'a Budget<'a>,
    pub(crate) next_id: u64,
    /// Slots of correlated columns that are taken.
    pub(crate) slot_count: usize,
    /// The columns the statement needs of the plan.
    pub(crate) required: BTreeSet<u64>,
    /// Those by which the result is to be sorted without being asked.
    pub(crate) output: Vec<ColumnRef>,
    /// For TRACE PLAN: what was done so far.
    pub(crate) trace: Option<Vec<TraceStep>>,
}

/// A rule: its name (for golden tests) and what it does.
pub(crate) type Rule = (&'static str, fn(Logical, &mut RuleContext<'_>) -> Result<Logical, PlanError>);

/// In the order they run.
pub(crate) const RULES: &[Rule] = &[
    ("order_results", order_results::apply),
    ("simplify", simplify::apply),
    ("prune_columns", prune_columns::apply),
    ("decorrelate", decorrelate::apply),
    ("eliminate_aggregation", eliminate_aggregation::apply),
    ("push_down_filter", push_down_filter::apply),
    ("restrict_shared_tables", restrict_shared_tables::apply),
    ("prune_partitions", prune_partitions::apply),
    ("outer_to_anti", outer_to_anti::apply),
    ("eliminate_max_min", eliminate_max_min::apply),
    ("prune_columns", prune_columns::apply),
    ("semi_to_inner", semi_to_inner::apply),
    ("pull_up_aggregation", pull_up_aggregation::apply),
    ("reorder_joins", reorder_joins::apply),
    ("push_down_filter", push_down_filter::apply),
    ("join_by_range", join_by_range::apply),
    ("eliminate_sort", eliminate_sort::apply),
    ("derive_top_n", derive_top_n::apply),
    ("push_down_limit", push_down_limit::apply),
    ("prune_columns", prune_columns::apply),
    ("split_distinct", split_distinct::apply),
    ("eliminate_projection", eliminate_projection::apply),
    ("push_down_aggregation", push_down_aggregation::apply),
];

/// The places of the rules that can change a plan which only filters and computes the rows of one table.
const FOR_ONE_TABLE: [usize; 5] = [1, 5, 7, 10, 21];

/// Some of the rules, by their places in the list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RuleSet(u32);

impl RuleSet {
    /// The names of all rules, in the order in which they first run.
    pub fn names() -> impl Iterator<Item = &'static str> {
        let is_first = |at: usize, name| RULES.iter().position(|(own, _)| *own == name) == Some(at);
        (0..).zip(RULES).filter(move |(at, (name, _))| is_first(*at, *name)).map(|(_, (name, _))| *name)
    }

    /// From names with commas between them. The error is a name that no rule has.
    pub fn parse(names: &str) -> Result<Self, &str> {
        let mut set = 0;
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let places = (0..).zip(RULES).filter(|(_, (own, _))| own.eq_ignore_ascii_case(name));
            set |= places.map(|(at, _)| 1u32 << at).reduce(|all, one| all | one).ok_or(name)?;
        }
        Ok(Self(set))
    }
}

/// Runs all rules that are not disabled.
pub(crate) fn rewrite(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    let mut shown = String::new();
    cx.note_plan("bind", &plan, &mut shown);
    let is_plain = cx.output.is_empty() && reads_one_table(&plan);
    for (at, (name, rule)) in RULES.iter().enumerate() {
        if cx.vars.disabled_rules.0 & 1u32 << at == 0 && (!is_plain || FOR_ONE_TABLE.contains(&at)) {
            cx.eval.check_killed()?;
            plan = rule(plan, cx)?;
            cx.note_plan(name, &plan, &mut shown);
        }
    }
    Ok(plan)
}

fn reads_one_table(mut plan: &Logical) -> bool {
    loop {
        plan = match plan {
            Logical::Selection { child, .. } | Logical::Projection { child, .. } => child,
            other => return matches!(other, Logical::DataSource(_)),
        };
    }
}

impl RuleContext<'_> {
    /// Adds the plan to the trace, unless it is the one that was shown last.
    fn note_plan(&mut self, name: &'static str, plan: &Logical, shown: &mut String) {
        let Some(trace) = &mut self.trace else { return };
        let text = print(plan);
        if text != *shown {
            shown.clone_from(&text);
            trace.push(TraceStep { name, text });
        }
    }

    /// A column nobody has yet.
    pub(crate) fn new_column(&mut self, field_type: FieldType) -> ColumnRef {
        let unique_id = self.next_id;
        self.next_id += 1;
        let name: Arc<str> = format!("Column#{unique_id}").into();
        ColumnRef { unique_id, index: 0, field_type, name }
    }
}

/// Applies a rule to the nodes below. Each is a step of planning, at which a killed statement stops.
fn apply_below(
    plan: &mut Logical,
    cx: &mut RuleContext<'_>,
    rule: fn(Logical, &mut RuleContext<'_>) -> Result<Logical, PlanError>,
) -> Result<(), PlanError> {
    for child in plan.children_mut() {
        cx.eval.check_killed()?;
        let inner = deeper(|| rule(child.take(), cx))?;
        *child = inner;
    }
    Ok(())
}

/// No rows, with the columns of `plan`.
pub(crate) fn empty(plan: &Logical) -> Logical {
    Logical::Dual { rows: 0, schema: plan.schema() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_for_one_table_are_those_of_filters_and_columns() {
        let names = FOR_ONE_TABLE.map(|at| RULES[at].0).join(" ");
        let expected = "simplify push_down_filter prune_partitions prune_columns eliminate_projection";
        assert_eq!(names, expected);
    }
}
