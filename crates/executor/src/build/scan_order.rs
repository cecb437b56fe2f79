//! Decides which scans return their rows in key order although the plan requires no order.
//!
//! Applications rely on MySQL's order when they page with `OFFSET`, number rows or copy a table. Scans below joins,
//! sorts and most aggregates are exempt, because they run faster if their pages can arrive in any order.

use std::sync::atomic::{AtomicBool, Ordering};

use tidewater_expr::{AggregateCall, AggregateFunction, Expr};
use tidewater_plan::PhysicalPlan;

/// Whether the order of the node that is being built can affect the result. A clone keeps the current value.
#[derive(Default)]
pub(super) struct ScanOrder(AtomicBool);

impl Clone for ScanOrder {
    fn clone(&self) -> Self {
        Self(AtomicBool::new(self.is_visible()))
    }
}

impl ScanOrder {
    pub(super) fn visible() -> Self {
        Self(AtomicBool::new(true))
    }

    pub(super) fn is_visible(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Runs `build` with the value that applies below `nodes`, each of which is the input of the one before it.
    pub(super) fn below<T>(&self, nodes: &[&PhysicalPlan], build: impl FnOnce() -> T) -> T {
        let above = self.is_visible();
        let lowest = nodes.iter().rev().find_map(|node| uses_input_order(node));
        self.0.store(lowest.unwrap_or(above), Ordering::Relaxed);
        let built = build();
        self.0.store(above, Ordering::Relaxed);
        built
    }
}

/// Returns `None` if the node only passes the order of its input on.
fn uses_input_order(plan: &PhysicalPlan) -> Option<bool> {
    match plan {
        PhysicalPlan::Limit(_) | PhysicalPlan::Window(_) => Some(true),
        PhysicalPlan::Projection(node) => node.exprs.iter().any(Expr::sets_variable).then_some(true),
        PhysicalPlan::Selection(node) => node.conditions.iter().any(Expr::sets_variable).then_some(true),
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => {
            Some(node.aggregates.iter().any(lists_rows))
        }
        PhysicalPlan::Sort(_) | PhysicalPlan::TopN(_) | PhysicalPlan::HashJoin(_) => Some(false),
        _ => None,
    }
}

/// Whether the result of an aggregate shows the order of its rows.
fn lists_rows(call: &AggregateCall) -> bool {
    use AggregateFunction::{GroupConcat, JsonArrayAgg, JsonObjectAgg};
    matches!(call.function, GroupConcat | JsonArrayAgg | JsonObjectAgg) && call.order_by.is_empty()
}
