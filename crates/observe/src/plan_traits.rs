//! What the counters need to know about a plan. It is computed once per buffered statement.

use tidewater_meter::TableRead;
use tidewater_plan::{IndexLookUp, IndexReader, PhysicalPlan};
use tidewater_planner::PlanFacts;

use crate::PlanCounts;

#[derive(Clone, Copy, Default)]
pub(crate) struct PlanTraits {
    pub counts: PlanCounts,
    /// The table and index of the first descending scan. Further ones count as ascending.
    descending: Option<(i64, Option<i64>)>,
}

impl PlanTraits {
    pub fn of(plan: &PhysicalPlan) -> Self {
        Self { counts: PlanCounts::of(&PlanFacts::of(plan)), descending: descending_scan(plan) }
    }

    pub fn is_descending(&self, read: &TableRead) -> bool {
        self.descending == Some((read.table_id, read.index_id))
    }
}

fn descending_scan(plan: &PhysicalPlan) -> Option<(i64, Option<i64>)> {
    match plan {
        PhysicalPlan::TableReader(reader) => reader.scan.desc.then_some((reader.table.info.id.0, None)),
        PhysicalPlan::IndexReader(IndexReader { table, scan, .. })
        | PhysicalPlan::IndexLookUp(IndexLookUp { table, index_scan: scan, .. }) => {
            scan.desc.then_some((table.info.id.0, Some(scan.index.id.0)))
        }
        _ => plan.children().into_iter().find_map(|child| tidewater_types::deeper(|| descending_scan(child))),
    }
}
