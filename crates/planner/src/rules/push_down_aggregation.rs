//! Rows are grouped before they are joined, where that leaves far fewer of them (Yan, Larson: "Eager aggregation and
//! lazy aggregation", VLDB 1995).
//!
//! `SELECT c.name, SUM(s.price) FROM sales s JOIN customers c .. GROUP BY c.name` sums the sales of each customer on
//! the stores, and joins the sums. The side is grouped by all its columns that are needed above, so the rows of a group
//! meet the same rows of the other side.

mod union;

use std::collections::BTreeSet;

use tidewater_expr::{AggregateCall, AggregateFunction as Function, AggregateMode, ColumnRef, Expr};
use tidewater_plan::JoinKind;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::expr_tools::{collect_columns, covered_by, groups_identical_values, never_fails};
use crate::logical::{Aggregation, Logical};

/// For fewer rows a second operator costs more than it can save.
const ROWS_MIN: f64 = 5000.0;
/// Rows that a group must be expected to have.
const ROWS_PER_GROUP_MIN: f64 = 8.0;
/// The share of a side's rows that the join must keep. Where it keeps fewer, it had better come first.
const KEPT_MIN: f64 = 0.5;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    if let Logical::Aggregation(agg) = &mut plan {
        union::group_operands(agg, cx);
        let found =
            [true, false].into_iter().find_map(|is_left| Some((is_left, keys_of_side(agg, is_left, cx)?)));
        if let Some((is_left, keys)) = found {
            group_side(agg, is_left, keys, cx);
        }
    }
    apply_below(&mut plan, cx, apply)?;
    Ok(plan)
}

/// The columns by which a side of the join below is to be grouped first, if that is right and pays.
fn keys_of_side(agg: &Aggregation, is_left: bool, cx: &RuleContext<'_>) -> Option<Vec<ColumnRef>> {
    let Logical::Join(join) = &agg.child else { return None };
    let (side, keeps_it) =
        if is_left { (&join.left, JoinKind::LeftOuter) } else { (&join.right, JoinKind::RightOuter) };
    if join.apply || (join.kind != JoinKind::Inner && join.kind != keeps_it) {
        return None;
    }
    let own = side.column_ids();
    let (moved, staying): (Vec<_>, Vec<_>) =
        agg.aggregates.iter().map(|(call, _)| call).partition(|call| moves(call, &own));
    if moved.is_empty() || !staying.iter().all(|call| ignores_repeats(call)) {
        return None;
    }
    let mut needed = BTreeSet::new();
    let keys = agg.group_by.iter().map(|(key, _)| key);
    for expr in keys.chain(&join.conditions).chain(staying.into_iter().flat_map(AggregateCall::inputs)) {
        if !expr.is_deterministic() {
            return None;
        }
        collect_columns(expr, &mut needed);
    }
    let mut keys = side.schema();
    keys.retain(|column| needed.contains(&column.unique_id));
    let pays = || {
        let estimator = Estimator::of_finished(&agg.child, cx.eval);
        let (rows, exprs) = (estimator.rows(side), Vec::from_iter(keys.iter().cloned().map(Expr::Column)));
        // As if the keys were independent: too many groups cost a chance, too few cost time.
        let groups: f64 = exprs.iter().map(|key| estimator.group_rows(&[key], rows)).product();
        rows >= ROWS_MIN
            && groups * ROWS_PER_GROUP_MIN <= rows
            && estimator.rows(&agg.child) >= rows * KEPT_MIN
    };
    (!keys.is_empty() && keys.iter().all(groups_identical_values) && (cx.vars.groups_before_joins || pays()))
        .then_some(keys)
}

/// Whether the side with these columns can work out a part of an aggregate, in one column.
fn moves(call: &AggregateCall, own: &BTreeSet<u64>) -> bool {
    matches!(call.function, Function::Count | Function::Sum | Function::Min | Function::Max)
        && !call.distinct
        && call.inputs().all(|input| covered_by(input, own) && never_fails(input))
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
    for (call, _) in agg.aggregates.iter_mut().filter(|(call, _)| moves(call, &own)) {
        let part = cx.new_column(call.field_type.clone());
        aggregates.push((call.clone(), part.clone()));
        (call.mode, call.args) = (AggregateMode::Final, vec![Expr::Column(part)]);
    }
    let group_by = keys.into_iter().map(|key| (Expr::Column(key.clone()), key)).collect();
    side.replace_with(|child| Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates })));
}
