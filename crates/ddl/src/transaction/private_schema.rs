//! The table definitions that only one transaction sees.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};

use crate::metadata_locks::MetadataLocks;

/// A statement can use the newest schema, that of its snapshot, and the one with its locked table versions.
const DERIVED_MAX: usize = 3;

/// The tables and views that a transaction has created, changed or dropped.
pub struct PrivateSchema {
    node: Arc<MetadataLocks>,
    state: Mutex<State>,
}

/// `None` is a dropped table.
pub(super) type PrivateTables = BTreeMap<TableId, Option<PrivateTable>>;

#[derive(Clone)]
pub(super) struct PrivateTable {
    pub(super) database: DbId,
    pub(super) info: Arc<TableInfo>,
    /// The stored form, which later jobs read.
    pub(super) encoded: Bytes,
}

#[derive(Default)]
struct State {
    tables: PrivateTables,
    /// The last arguments of [`PrivateSchema::over`], with its results.
    derived: Vec<(Arc<InfoSchema>, Arc<InfoSchema>)>,
}

impl PrivateSchema {
    pub(super) fn new(node: &Arc<MetadataLocks>) -> Self {
        Self { node: Arc::clone(node), state: Mutex::default() }
    }

    /// Returns `base` with the transaction's changes, under a version that no other schema has.
    pub fn over(&self, base: Arc<InfoSchema>) -> Arc<InfoSchema> {
        let mut state = self.state.lock();
        if state.tables.is_empty() {
            return base;
        }
        if let Some((_, derived)) = state.derived.iter().find(|(known, _)| Arc::ptr_eq(known, &base)) {
            return Arc::clone(derived);
        }
        let mut builder = InfoSchemaBuilder::from_schema(&base);
        for (id, table) in &state.tables {
            match table {
                Some(table) => builder.put_table(table.database, Arc::clone(&table.info)),
                None => builder.drop_table(*id),
            };
        }
        let derived = Arc::new(builder.build(self.node.private_version()));
        state.derived.truncate(DERIVED_MAX - 1);
        state.derived.insert(0, (base, Arc::clone(&derived)));
        derived
    }

    /// Whether the transaction has created, changed or dropped a table.
    pub fn contains(&self, table: TableId) -> bool {
        self.state.lock().tables.contains_key(&table)
    }

    /// Returns all such tables.
    pub fn ids(&self) -> Vec<TableId> {
        self.state.lock().tables.keys().copied().collect()
    }

    pub(super) fn tables(&self) -> PrivateTables {
        self.state.lock().tables.clone()
    }

    pub(super) fn replace(&self, tables: PrivateTables) {
        *self.state.lock() = State { tables, derived: Vec::new() };
    }
}
