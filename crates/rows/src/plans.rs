//! The properties of a plan that decide when it reads and how it locks.

use tidewater_planner::{InsertSource, PhysicalPlan};
use tidewater_statement::Planned;

use crate::writer;

/// Whether a statement may use rows that its plan does not name: through foreign keys, triggers or stored functions.
pub fn reaches_other_rows(planned: &Planned) -> bool {
    runs_programs(planned) || has_relatives(planned)
}

/// Whether foreign keys may have the statement look at other rows, which it has to see as they are now.
pub(crate) fn has_relatives(planned: &Planned) -> bool {
    planned.tables().any(|table| writer::has_relatives(&planned.schema, table.id))
}

pub(crate) fn runs_programs(planned: &Planned) -> bool {
    planned.plan.traits.calls_functions || planned.tables().any(|table| !table.triggers.is_empty())
}

/// What a statement that writes looks up in the state as of its start.
pub(crate) enum Reading {
    Nothing,
    /// Rows by unique keys, which it locks, whether there is a row or not.
    Points,
    Rows,
}

pub(crate) fn reading(plan: &PhysicalPlan) -> Reading {
    match plan {
        PhysicalPlan::Insert(node)
            if matches!(node.source, InsertSource::Values(_)) && node.reads.is_none() =>
        {
            Reading::Nothing
        }
        PhysicalPlan::PointGet(_) | PhysicalPlan::BatchPointGet(_) => Reading::Points,
        PhysicalPlan::Update(node) => reading(&node.child),
        PhysicalPlan::Delete(node) => reading(&node.child),
        PhysicalPlan::Selection(node) => reading(&node.child),
        PhysicalPlan::Projection(node) => reading(&node.child),
        _ => Reading::Rows,
    }
}
