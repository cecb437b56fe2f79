//! An order that a join, a union or a grouping takes in does not come out again: no need to make it.

use tidewater_expr::{AggregateCall, AggregateFunction, WindowCall};
use tidewater_types::deeper;

use super::RuleContext;
use crate::PlanError;
use crate::logical::Logical;

pub(crate) fn apply(mut plan: Logical, _: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    visit(&mut plan);
    Ok(plan)
}

fn visit(plan: &mut Logical) {
    if sets_variable(plan) {
        return;
    }
    match plan {
        Logical::Aggregation(aggregation)
            if aggregation.aggregates.iter().any(|(call, _)| shows_input_order(call))
                && is_materialized(&aggregation.child) => {}
        Logical::Join(_) | Logical::Union { .. } | Logical::Aggregation(_) | Logical::Sort { .. } => {
            plan.children_mut().into_iter().for_each(strip);
        }
        // Other functions would show in which order the peers arrive.
        Logical::Window(window)
            if !window.order_by.is_empty()
                && window
                    .calls
                    .iter()
                    .all(|(call, _)| matches!(call, WindowCall::Rank | WindowCall::DenseRank)) =>
        {
            strip(&mut window.child)
        }
        _ => {}
    }
    plan.children_mut().into_iter().for_each(|child| deeper(|| visit(child)));
}

fn strip(plan: &mut Logical) {
    match plan {
        Logical::Sort { child, .. } => {
            let child = child.take();
            *plan = child;
            strip(plan);
        }
        _ if sets_variable(plan) => {}
        Logical::Projection { child, .. } | Logical::Selection { child, .. } => strip(child),
        _ => {}
    }
}

/// `JSON_ARRAYAGG` has no `ORDER BY`, so applications sort its input in a derived table.
pub(super) fn shows_input_order(call: &AggregateCall) -> bool {
    use AggregateFunction as A;
    matches!(call.function, A::GroupConcat | A::JsonArrayAgg | A::JsonObjectAgg) && call.order_by.is_empty()
}

/// Whether MySQL would store these rows in their order. It ignores the order of a derived table that it can merge.
fn is_materialized(plan: &Logical) -> bool {
    match plan {
        Logical::Sort { child, .. }
        | Logical::Projection { child, .. }
        | Logical::Selection { child, .. } => deeper(|| is_materialized(child)),
        other => matches!(other, Logical::Aggregation(_) | Logical::Union { .. } | Logical::Window(_)),
    }
}

/// It numbers or follows its rows in their order, also in that of a derived table beside `(SELECT @n := 0)`.
fn sets_variable(plan: &Logical) -> bool {
    plan.exprs().into_iter().any(tidewater_expr::Expr::sets_variable)
}
