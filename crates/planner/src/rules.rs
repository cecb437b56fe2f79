//! Rewriting of logical plans: THE ordered list of rules.
//!
//! Each rule keeps the result of the plan. It makes the result cheaper to find, or avoids an error that MySQL's order
//! of evaluation would not raise. Rules that are worth running again after others stand in the list twice. Rules whose
//! benefit depends on the data offer alternatives to the search.

mod decorrelate;
mod defer_filters;
mod defer_projections;
mod derive_top_n;
mod eliminate_aggregation;
mod eliminate_max_min;
mod eliminate_projection;
mod eliminate_sort;
mod join_by_range;
mod order_results;
mod outer_instants;
mod outer_to_anti;
mod outer_to_inner;
mod prune_columns;
mod prune_partitions;
mod pull_up_aggregation;
mod push_down_aggregation;
mod push_down_filter;
mod push_down_limit;
mod reduce_group_keys;
mod reorder_joins;
mod restrict_shared_tables;
mod semi_to_inner;
mod simplify;
mod split_distinct;
mod split_not_in;

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_expr::{ColumnRef, EvalContext};
use tidewater_types::{FieldType, deeper};

use crate::budget::Budget;
use crate::estimate::Estimator;
use crate::logical::Logical;
use crate::trace::{TraceStep, print};
use crate::{PlanError, PlannerVars};

pub(crate) use outer_to_anti::is_padding_test;
pub(crate) use outer_to_inner::{is_strict, rejects_nulls};
pub(crate) use prune_columns::prune;
pub(crate) use push_down_aggregation::merging_parts;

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

/// A transformation of logical plans.
struct Rule {
    /// For [`RuleSet`] and TRACE PLAN.
    name: &'static str,
    /// Whether it can have any effect on a statement of this shape.
    applies: fn(Shape) -> bool,
    run: Action,
}

type Rewrite = fn(Logical, &mut RuleContext<'_>) -> Result<Logical, PlanError>;
type Offer = for<'p> fn(&'p Logical, &Estimator<'_>, &mut RuleContext<'_>) -> Vec<Alternative<'p>>;

enum Action {
    /// Replaces the whole plan before the search.
    Rewrite(Rewrite),
    /// Returns other forms of one node during the search, which chooses by cost.
    Offer(Offer),
}

/// Another plan for the rows of a node. It may have additional columns.
pub(crate) struct Alternative<'p> {
    pub(crate) plan: Logical,
    /// Its subtrees that are unchanged copies: the child positions that lead to each, and the original.
    pub(crate) inputs: Vec<(Vec<usize>, &'p Logical)>,
    /// Cost that its operators do not account for.
    pub(crate) overhead: f64,
    pub(crate) benefit: Benefit,
}

/// Why an alternative is offered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Benefit {
    /// It may be cheaper.
    Cost,
    /// It may be cheaper where a limit takes the first rows of an order.
    EarlyEnd,
    /// It locks fewer rows, and is taken whatever it costs.
    FewerLocks,
}

impl<'p> Alternative<'p> {
    fn new(plan: Logical, inputs: Vec<(Vec<usize>, &'p Logical)>) -> Self {
        Self { plan, inputs, overhead: 0.0, benefit: Benefit::Cost }
    }
}

/// The most complex kind of operator in a statement before it is rewritten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    /// Only filters and projections of one table.
    OneTable,
    /// No joins, subqueries or aggregations.
    Ungrouped,
    General,
}

impl Shape {
    fn of(plan: &Logical) -> Self {
        match plan {
            Logical::DataSource(_) => Self::OneTable,
            Logical::Selection { child, .. } | Logical::Projection { child, .. } => {
                deeper(|| Self::of(child))
            }
            Logical::Join(_) | Logical::Aggregation(_) => Self::General,
            _ => plan
                .children()
                .into_iter()
                .map(|child| deeper(|| Self::of(child)))
                .fold(Self::Ungrouped, Self::max),
        }
    }
}

const ALWAYS: fn(Shape) -> bool = |_| true;
const COMPOUND: fn(Shape) -> bool = |shape| shape > Shape::OneTable;
const GENERAL: fn(Shape) -> bool = |shape| shape == Shape::General;

impl Rule {
    const fn rewrite(name: &'static str, applies: fn(Shape) -> bool, run: Rewrite) -> Self {
        Self { name, applies, run: Action::Rewrite(run) }
    }

    const fn offer(name: &'static str, run: Offer) -> Self {
        Self { name, applies: GENERAL, run: Action::Offer(run) }
    }
}

/// In the order they run.
const RULES: &[Rule] = &[
    Rule::rewrite("order_results", COMPOUND, order_results::apply),
    Rule::rewrite("simplify", ALWAYS, simplify::apply),
    Rule::rewrite("prune_columns", COMPOUND, prune_columns::apply),
    Rule::rewrite("decorrelate", COMPOUND, decorrelate::apply),
    Rule::rewrite("eliminate_aggregation", GENERAL, eliminate_aggregation::apply),
    Rule::rewrite("push_down_filter", ALWAYS, push_down_filter::apply),
    Rule::rewrite("eliminate_projection", GENERAL, eliminate_projection::over_tables),
    Rule::rewrite("restrict_shared_tables", COMPOUND, restrict_shared_tables::apply),
    Rule::rewrite("prune_partitions", ALWAYS, prune_partitions::apply),
    Rule::rewrite("outer_to_anti", GENERAL, outer_to_anti::apply),
    Rule::rewrite("eliminate_max_min", GENERAL, eliminate_max_min::apply),
    Rule::rewrite("prune_columns", ALWAYS, prune_columns::apply),
    Rule::rewrite("defer_projections", ALWAYS, defer_projections::apply),
    Rule::rewrite("semi_to_inner", GENERAL, semi_to_inner::apply),
    Rule::rewrite("pull_up_aggregation", GENERAL, pull_up_aggregation::apply),
    Rule::rewrite("reorder_joins", GENERAL, reorder_joins::apply),
    Rule::rewrite("push_down_filter", COMPOUND, push_down_filter::apply),
    Rule::rewrite("defer_filters", GENERAL, defer_filters::apply),
    Rule::rewrite("reduce_group_keys", GENERAL, reduce_group_keys::apply),
    Rule::rewrite("eliminate_sort", COMPOUND, eliminate_sort::apply),
    Rule::rewrite("derive_top_n", COMPOUND, derive_top_n::apply),
    Rule::rewrite("push_down_limit", COMPOUND, push_down_limit::apply),
    Rule::rewrite("prune_columns", COMPOUND, prune_columns::apply),
    Rule::rewrite("split_distinct", GENERAL, split_distinct::apply),
    Rule::rewrite("eliminate_projection", ALWAYS, eliminate_projection::apply),
    Rule::rewrite("push_down_aggregation", GENERAL, push_down_aggregation::apply),
    Rule::offer("join_by_range", join_by_range::offer),
    Rule::offer("split_not_in", split_not_in::offer),
    Rule::offer("semi_to_inner", semi_to_inner::offer),
    Rule::offer("push_down_aggregation", push_down_aggregation::offer),
];

/// Some of the rules, by their places in the list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RuleSet(u32);

impl RuleSet {
    /// The names of all rules, in the order in which they first run.
    pub fn names() -> impl Iterator<Item = &'static str> {
        let is_first = |at: usize, name| RULES.iter().position(|own| own.name == name) == Some(at);
        (0..).zip(RULES).filter(move |(at, rule)| is_first(*at, rule.name)).map(|(_, rule)| rule.name)
    }

    /// From names with commas between them. `all` stands for every rule. The error is a name that no rule has.
    pub fn parse(names: &str) -> Result<Self, &str> {
        let mut set = 0;
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let is_all = name.eq_ignore_ascii_case("all");
            let places = (0..).zip(RULES).filter(|(_, own)| is_all || own.name.eq_ignore_ascii_case(name));
            set |= places.map(|(at, _)| 1u32 << at).reduce(|all, one| all | one).ok_or(name)?;
        }
        Ok(Self(set))
    }

    /// The rules outside this set that apply to a shape.
    fn others(self, shape: Shape) -> impl Iterator<Item = &'static Rule> {
        let is_left = move |(at, rule): &(u32, &Rule)| self.0 & 1 << at == 0 && (rule.applies)(shape);
        (0..).zip(RULES).filter(is_left).map(|(_, rule)| rule)
    }
}

/// Runs all rules that are not disabled.
pub(crate) fn rewrite(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    let mut shown = String::new();
    cx.note_plan("bind", &plan, &mut shown);
    let shape = if cx.output.is_empty() { Shape::of(&plan) } else { Shape::General };
    for rule in cx.vars.disabled_rules.others(shape) {
        let Action::Rewrite(run) = rule.run else { continue };
        cx.eval.check_killed()?;
        plan = run(plan, cx)?;
        cx.note_plan(rule.name, &plan, &mut shown);
    }
    if cx.slot_count > 0 {
        outer_instants::add_to_plan(&mut plan, cx.eval);
    }
    Ok(plan)
}

/// Folds constants and removes unused columns, so that two ways to write one query are more often equal.
pub(crate) fn normalize(
    mut plan: Logical,
    required: &BTreeSet<u64>,
    eval: &EvalContext,
) -> Result<Logical, PlanError> {
    simplify::simplify(&mut plan, eval);
    prune_columns::prune(&mut plan, required, eval)?;
    Ok(plan)
}

/// The forms that rules offer for one node of a rewritten plan.
pub(crate) fn alternatives<'p>(
    node: &'p Logical,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let mut all = Vec::new();
    for rule in cx.vars.disabled_rules.others(Shape::of(node)) {
        let Action::Offer(run) = rule.run else { continue };
        for alternative in run(node, estimator, cx) {
            cx.note_plan(rule.name, &alternative.plan, &mut String::new());
            all.push(alternative);
        }
    }
    all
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
fn apply_below(plan: &mut Logical, cx: &mut RuleContext<'_>, rule: Rewrite) -> Result<(), PlanError> {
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
