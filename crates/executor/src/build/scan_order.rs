//! Decides which scans return their rows in key order although the plan requires no order.
//!
//! Applications rely on MySQL's order when they page with `OFFSET`, number rows or copy a table. Scans below joins,
//! groups and sorts are exempt, because they run faster if their pages can arrive in any order.

use std::sync::atomic::{AtomicBool, Ordering};

use tidewater_expr::Expr;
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

    /// Runs `build` with the value that applies to the inputs of `plan`.
    pub(super) fn below<T>(&self, plan: &PhysicalPlan, build: impl FnOnce() -> T) -> T {
        self.with(uses_input_order(plan).unwrap_or(self.is_visible()), build)
    }

    /// Runs `build` for an input whose order is lost.
    pub(super) fn ignored<T>(&self, build: impl FnOnce() -> T) -> T {
        self.with(false, build)
    }

    fn with<T>(&self, is_visible: bool, build: impl FnOnce() -> T) -> T {
        let above = self.is_visible();
        self.0.store(is_visible, Ordering::Relaxed);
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
        PhysicalPlan::HashAgg(_)
        | PhysicalPlan::StreamAgg(_)
        | PhysicalPlan::Sort(_)
        | PhysicalPlan::TopN(_)
        | PhysicalPlan::HashJoin(_) => Some(false),
        _ => None,
    }
}
