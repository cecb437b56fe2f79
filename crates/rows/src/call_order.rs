//! Where a plan has to proceed one row at a time because it calls stored functions.
//!
//! A function may write, or read what another one has written. As in MySQL, all calls for one row precede those for
//! the next, and no call is made for rows beyond a LIMIT. Elsewhere results are batched, since a chunk of one row is
//! expensive to keep.

use std::collections::BTreeSet;

use tidewater_expr::TableFunction;
use tidewater_planner::{PhysicalPlan, Plan};
use tidewater_types::deeper;

/// Whether a statement writes each row before it calls functions for the next one.
pub(crate) fn writes_between_calls(plan: &Plan) -> bool {
    plan.traits.calls_functions
        && match &*plan.root {
            // MySQL buffers the result of a query that reads the target table.
            PhysicalPlan::Insert(node) => !plan.traits.stored_tables.contains(&node.table.source.info.id),
            PhysicalPlan::Update(node) => node.targets.len() == 1,
            _ => false,
        }
}

/// Returns the ids of the call operators that must return each row before they process the next.
pub(crate) fn unbatched_calls(plan: &Plan) -> BTreeSet<u32> {
    let mut found = BTreeSet::new();
    collect(&plan.root, writes_between_calls(plan), &mut found);
    found
}

fn collect(plan: &PhysicalPlan, is_observed: bool, found: &mut BTreeSet<u32>) {
    let is_observed = match plan {
        PhysicalPlan::Generate(node) if matches!(node.function, TableFunction::Stored(_)) => {
            found.extend(is_observed.then_some(node.base.id));
            true
        }
        PhysicalPlan::Limit(_) => true,
        // These consume their whole input before they return a row.
        PhysicalPlan::Sort(_) | PhysicalPlan::TopN(_) | PhysicalPlan::HashAgg(_) => false,
        _ => is_observed,
    };
    for child in plan.children() {
        deeper(|| collect(child, is_observed, found));
    }
}
