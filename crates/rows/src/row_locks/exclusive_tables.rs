//! The tables on which a stored function or trigger takes only exclusive locks.
//!
//! MySQL opens the tables of such a routine once, in the strongest mode that any of its statements needs. A routine
//! that reads a row and then updates it thus never upgrades a lock, and concurrent calls wait instead of deadlocking.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_planner::{PhysicalPlan, TableSource};
use tidewater_statement::Planned;

use super::LockKind;

/// Pairs of a table name and an alias, in lower case. As in MySQL, another alias of the same table is not affected.
#[derive(Clone, Default)]
pub struct ExclusiveTables(Option<Arc<BTreeSet<(String, String)>>>);

impl FromIterator<(String, String)> for ExclusiveTables {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(tables: I) -> Self {
        let tables = BTreeSet::from_iter(tables);
        Self((!tables.is_empty()).then(|| Arc::new(tables)))
    }
}

/// Which shared locks of one statement become exclusive.
#[derive(Default)]
pub(super) enum Promotion {
    #[default]
    None,
    Named(BTreeSet<(String, String)>),
    /// The statement names a view that the routine writes. The plan does not say which reads belong to it.
    All,
}

impl Promotion {
    pub(super) fn of(tables: &ExclusiveTables, planned: &Planned) -> Self {
        let Some(tables) = &tables.0 else { return Self::None };
        let names_view = planned.plan.tables.iter().any(|named| {
            planned.schema.table(&named.database, &named.table).is_some_and(|table| table.is_view())
                && tables.iter().any(|(name, _)| *name == named.table.to_lowercase())
        });
        if names_view {
            return Self::All;
        }
        // MySQL opens the tables of a view separately.
        let direct = || planned.plan.tables.iter().filter(|named| named.through.is_none());
        let is_direct = |name: &str| direct().any(|named| named.table.to_lowercase() == name);
        Self::Named(tables.iter().filter(|(name, _)| is_direct(name)).cloned().collect())
    }

    pub(super) fn apply_to_reader(&self, kind: LockKind, reader: &PhysicalPlan) -> LockKind {
        match reader {
            PhysicalPlan::PointGet(read) => self.apply(kind, &read.table),
            PhysicalPlan::BatchPointGet(read) => self.apply(kind, &read.table),
            PhysicalPlan::TableReader(read) => self.apply(kind, &read.table),
            PhysicalPlan::IndexReader(read) => self.apply(kind, &read.table),
            PhysicalPlan::IndexLookUp(read) => self.apply(kind, &read.table),
            _ => kind,
        }
    }

    pub(super) fn apply(&self, kind: LockKind, table: &TableSource) -> LockKind {
        let is_promoted = || match self {
            Self::None => false,
            Self::Named(tables) => {
                tables.contains(&(table.info.name.lower().to_owned(), table.alias.to_lowercase()))
            }
            Self::All => true,
        };
        LockKind { shared: kind.shared && !is_promoted(), ..kind }
    }
}
