//! Rows are grouped before they are joined, where the search finds that cheaper (Yan, Larson: "Eager aggregation and
//! lazy aggregation", VLDB 1995).
//!
//! `SELECT c.name, SUM(s.price) FROM sales s JOIN customers c .. GROUP BY c.name` sums the sales of each customer on
//! the stores, and joins the sums. The side is grouped by all its columns that are needed above, so the rows of a group
//! meet the same rows of the other side.

mod rollup;
mod split;
mod union;

use std::collections::BTreeSet;

use tidewater_expr::{AggregateCall, AggregateFunction as Function, ColumnRef, EvalContext, Expr};
use tidewater_plan::JoinKind;

use self::split::Split;
pub(crate) use self::union::merging_parts;
use super::{Alternative, RuleContext, apply_below};
use crate::PlanError;
use crate::equality::equal_is_identical;
use crate::estimate::Estimator;
use crate::expr_tools::collect_columns;
use crate::logical::{Aggregation, Logical};

/// Smaller groups are not offered. Each piece of a scan is grouped separately, and would find few duplicates.
const ROWS_PER_GROUP_MIN: f64 = 8.0;
/// The same for the rows of other operators, which are grouped together.
const JOINED_ROWS_PER_GROUP_MIN: f64 = 3.0;

/// Groups early wherever that is correct, if the session asks for it.
pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    if !cx.vars.groups_before_joins {
        return Ok(plan);
    }
    if let Logical::Aggregation(agg) = &mut plan {
        union::group_operands(agg, cx);
        rollup::group_input(agg, cx);
        let found = [true, false]
            .into_iter()
            .find_map(|is_left| Some((is_left, keys_of_side(agg, is_left, cx.eval)?)));
        if let Some((is_left, keys)) = found {
            group_side(agg, is_left, keys, cx);
        }
    }
    apply_below(&mut plan, cx, apply)?;
    Ok(plan)
}

pub(super) fn offer<'p>(
    plan: &'p Logical,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let Logical::Aggregation(agg) = plan else { return Vec::new() };
    // A hint for this aggregation would pass to the new one.
    if cx.vars.groups_before_joins || agg.child.phases().is_some() || agg.child.streams() == Some(true) {
        return Vec::new();
    }
    let Logical::Join(join) = &agg.child else {
        return Vec::from_iter(union::offer(agg, estimator, cx).or_else(|| rollup::offer(agg, cx)));
    };
    let sides = [&join.left, &join.right];
    let grouped = |side: usize| {
        let keys = keys_of_side(agg, side == 0, cx.eval)
            .filter(|keys| has_few_groups(sides[side], keys, estimator))?;
        let mut form = agg.clone();
        group_side(&mut form, side == 0, keys, cx);
        let inputs = vec![(vec![0, side, 0], sides[side]), (vec![0, 1 - side], sides[1 - side])];
        Some(Alternative::new(Logical::Aggregation(form), inputs))
    };
    (0..2).filter_map(grouped).collect()
}

/// Whether grouping shrinks a plan enough to be worth a search.
pub(super) fn has_few_groups<'k>(
    plan: &Logical,
    keys: impl IntoIterator<Item = &'k ColumnRef>,
    estimator: &Estimator<'_>,
) -> bool {
    let rows = estimator.rows(plan);
    // As if the keys were independent: too many groups cost a chance, too few cost time.
    let groups = keys.into_iter().map(|key| estimator.groups(plan, &[&Expr::Column(key.clone())]));
    let is_scan = matches!(plan, Logical::DataSource(_));
    groups.product::<f64>() * (if is_scan { ROWS_PER_GROUP_MIN } else { JOINED_ROWS_PER_GROUP_MIN }) <= rows
}

/// The columns by which a side of the join below can be grouped first.
fn keys_of_side(agg: &Aggregation, is_left: bool, eval: &EvalContext) -> Option<Vec<ColumnRef>> {
    let Logical::Join(join) = &agg.child else { return None };
    let (side, keeps_it) =
        if is_left { (&join.left, JoinKind::LeftOuter) } else { (&join.right, JoinKind::RightOuter) };
    if join.apply || (join.kind != JoinKind::Inner && join.kind != keeps_it) {
        return None;
    }
    let own = side.column_ids();
    let (mut staying, mut has_part) = (Vec::new(), false);
    for (call, _) in &agg.aggregates {
        match Split::of(call, &own, eval) {
            Some(_) => has_part = true,
            None if ignores_repeats(call) => staying.extend(call.inputs()),
            None => return None,
        }
    }
    if !has_part && !agg.aggregates.is_empty() {
        return None;
    }
    let mut needed = BTreeSet::new();
    let keys = agg.group_by.iter().map(|(key, _)| key);
    for expr in keys.chain(&join.conditions).chain(staying) {
        if !expr.is_deterministic() {
            return None;
        }
        collect_columns(expr, &mut needed);
    }
    let mut keys = side.schema();
    keys.retain(|column| needed.contains(&column.unique_id));
    (!keys.is_empty() && keys.iter().all(|key| equal_is_identical(&key.field_type))).then_some(keys)
}

/// Whether it does not matter how often a row comes.
pub(super) fn ignores_repeats(call: &AggregateCall) -> bool {
    matches!(call.function, Function::Min | Function::Max | Function::FirstRow | Function::AnyValue)
}

fn group_side(agg: &mut Aggregation, is_left: bool, keys: Vec<ColumnRef>, cx: &mut RuleContext<'_>) {
    let Logical::Join(join) = &mut agg.child else { return };
    let side = if is_left { &mut join.left } else { &mut join.right };
    let own = side.column_ids();
    let mut aggregates = Vec::new();
    for (call, _) in &mut agg.aggregates {
        if let Some(split) = Split::of(call, &own, cx.eval) {
            split.apply(call, &mut aggregates, cx);
        }
    }
    let group_by = keys.into_iter().map(|key| (Expr::Column(key.clone()), key)).collect();
    side.replace_with(|child| Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates })));
}
