//! `COUNT(DISTINCT x) .. GROUP BY k` counts the groups of `GROUP BY k, x`.
//!
//! The set of values inside an aggregate stays in the memory of one core; a grouping runs on the stores, in parallel,
//! and spills.

use tidewater_expr::{AggregateCall, AggregateFunction as Function, Expr};

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::expr_tools::same;
use crate::logical::{Aggregation, Logical};

/// For fewer rows a second operator costs more than it can save.
const ROWS_MIN: f64 = 5000.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Aggregation(agg) = &mut plan else { return Ok(plan) };
    let Some(value) = distinct_value(agg)
        .filter(|_| Estimator::of_finished(&agg.child, cx.eval).rows(&agg.child) >= ROWS_MIN)
    else {
        return Ok(plan);
    };
    let distinct = cx.new_column(value.field_type());
    let mut below =
        Aggregation { child: agg.child.take(), group_by: agg.group_by.clone(), aggregates: Vec::new() };
    below.group_by.push((value, distinct.clone()));
    for (key, column) in &mut agg.group_by {
        *key = Expr::Column(column.clone());
    }
    for (call, _) in &mut agg.aggregates {
        let mut input = distinct.clone();
        if repeats(call) {
            input = cx.new_column(call.field_type.clone());
            below.aggregates.push((call.clone(), input.clone()));
        }
        (call.distinct, call.args) = (false, vec![Expr::Column(input)]);
    }
    agg.child = Logical::Aggregation(Box::new(below));
    Ok(plan)
}

/// Whether the aggregate of its own results over parts of a group is that of the group.
fn repeats(call: &AggregateCall) -> bool {
    matches!(call.function, Function::FirstRow | Function::Min | Function::Max)
}

/// The one argument of all other aggregates, if they are DISTINCT.
fn distinct_value(agg: &Aggregation) -> Option<Expr> {
    let mut calls = agg.aggregates.iter().map(|(call, _)| call).filter(|call| !repeats(call)).peekable();
    let value = calls
        .peek()
        .copied()?
        .args
        .first()
        .filter(|value| value.is_deterministic() && !value.is_constant())?;
    let takes_it = |call: &AggregateCall| {
        call.distinct
            && matches!((call.function, &call.args[..]), (Function::Count | Function::Sum | Function::Avg, [own]) if same(own, value))
    };
    calls.all(takes_it).then(|| value.clone())
}
