//! A plan with the schema that it was made for.

use std::any::Any;
use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::TableId;
use tidewater_planner::Plan;

use crate::derived::Derived;

/// A planned statement.
#[derive(Clone)]
#[non_exhaustive]
pub struct Planned {
    /// The plan, which a plan cache may share.
    pub plan: Arc<Plan>,
    /// The schema against which its names were resolved.
    pub schema: Arc<InfoSchema>,
    derived: Arc<Derived>,
}

/// A [`Planned`] without its schema, so that a cache does not keep old schemas in memory.
pub struct KeptPlan {
    plan: Arc<Plan>,
    derived: Arc<Derived>,
}

impl KeptPlan {
    /// Pairs the plan with a schema, which must have the version that the plan was made for.
    pub fn with_schema(&self, schema: Arc<InfoSchema>) -> Planned {
        Planned { plan: Arc::clone(&self.plan), schema, derived: Arc::clone(&self.derived) }
    }
}

impl From<Planned> for KeptPlan {
    fn from(Planned { plan, derived, .. }: Planned) -> Self {
        Self { plan, derived }
    }
}

impl Planned {
    /// Pairs a plan with its schema.
    pub fn new(plan: impl Into<Arc<Plan>>, schema: Arc<InfoSchema>) -> Self {
        Self { plan: plan.into(), schema, derived: Arc::default() }
    }

    /// Returns the value of type `T` that all executions of the plan share. `make` computes it at the first use, and
    /// must depend on nothing but the plan and its schema.
    #[inline]
    pub fn derived<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        self.derived.get_or_init(make)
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
