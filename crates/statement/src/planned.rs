//! A plan with the schema that it was made for.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::TableId;
use tidewater_planner::Plan;

/// A planned statement.
#[derive(Clone)]
#[non_exhaustive]
pub struct Planned {
    /// The plan, which a plan cache may share.
    pub plan: Arc<Plan>,
    /// The schema against which its names were resolved.
    pub schema: Arc<InfoSchema>,
}

impl Planned {
    /// Pairs a plan with its schema.
    pub fn new(plan: impl Into<Arc<Plan>>, schema: Arc<InfoSchema>) -> Self {
        Self { plan: plan.into(), schema }
    }

    /// The tables and views that it reads or writes.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableInfo>> {
        self.plan.tables.iter().filter_map(|named| self.schema.table(&named.database, &named.table))
    }

    /// Whether the tables that the plan reads are in another schema what they are in its own.
    pub fn fits(&self, other: &Arc<InfoSchema>) -> bool {
        let is_unchanged = |id: &TableId| {
            let update_ts = |schema: &InfoSchema| schema.table_by_id(*id).map(|table| table.update_ts);
            id.is_of_session() || update_ts(&self.schema) == update_ts(other)
        };
        Arc::ptr_eq(&self.schema, other) || self.plan.traits.stored_tables.iter().all(is_unchanged)
    }
}
