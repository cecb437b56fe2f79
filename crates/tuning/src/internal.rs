//! Items that only other Tidewater crates use. They are not part of the stable API.

use tidewater_planner::Plan;
use tidewater_types::internal::Shortcuts;

use crate::NodePlans;
pub use crate::conversions::{ComparedAs, Conversion, conversions, warn_of_conversions};
pub use crate::file_tables::FileTables;

/// Like [`NodePlans::new`], with a choice of shortcuts, and with the plans in the memory budget.
pub fn new_node_plans<A: Clone + Send + Sync + 'static>(
    attach: fn(&Plan) -> A,
    shortcuts: Shortcuts,
) -> NodePlans<A> {
    let mut plans = NodePlans::new(attach);
    plans.shared = plans.shared.registered();
    plans.on_views = plans.on_views.registered();
    plans.shortcuts = shortcuts;
    plans
}
