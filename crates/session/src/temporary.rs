//! Temporary tables.
//!
//! `CREATE TEMPORARY TABLE` makes a table that only its session knows. It hides a table of the same name, is described
//! here and nowhere else, and goes with the session. `CREATE GLOBAL TEMPORARY TABLE` describes one in the catalog, for
//! all; its rows belong to the session that writes them, and last as long as its transaction.
//!
//! Rows of both kinds lie in a write buffer ([`OwnRows`]) under keys that no store has. So they spill and are read like
//! the writes of a transaction: the stores return nothing, and the union scan adds the rows.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, Key, TableId, physical_key};
use tidewater_ddl::StatsScope;
use tidewater_distsql::DirtyRows;
use tidewater_rows::WrittenRows;
use tidewater_schema::TemporaryChange;
use tidewater_schema::internal::limit_row_ids;
use tidewater_table::{AutoId, AutoIdKind};
use tidewater_txn::OwnRows;

use crate::environment::Environment;
use crate::transaction::TransactionState;

/// The temporary tables of a session.
pub(crate) struct TemporaryTables {
    pub(crate) rows: Arc<OwnRows>,
    tables: Vec<LocalTable>,
    /// How many were ever made or dropped.
    changes: i64,
    counters: Mutex<HashMap<(TableId, AutoIdKind), Arc<AutoId>>>,
    /// The last schema that was asked for, and the same with the tables of the session.
    schema: Mutex<Option<(Arc<InfoSchema>, Arc<InfoSchema>)>>,
}

struct LocalTable {
    database: DbId,
    /// In lower case.
    database_name: String,
    info: Arc<TableInfo>,
}

impl LocalTable {
    fn put(&self, builder: &mut InfoSchemaBuilder, base: &InfoSchema) {
        // The database may have been replaced by another of the same name.
        let database = base.database(&self.database_name).map_or(self.database, |database| database.id);
        builder.put_table(database, Arc::clone(&self.info));
    }
}

/// Versions of the schema of all sessions stay below this; those with tables of the session are above.
const OWN_VERSIONS: i64 = 1 << 40;

/// The version of a schema with the tables of a session. A pooled connection can change them millions of times, and
/// the versions then repeat.
fn own_version(base: i64, changes: i64) -> i64 {
    base + (changes % (i64::MAX / OWN_VERSIONS) + 1) * OWN_VERSIONS
}

/// The id under which a transaction counts its writes to the tables that it has dropped. No table has it.
const DROPPED_TABLES: TableId = TableId::OF_SESSION.start;

impl Default for TemporaryTables {
    fn default() -> Self {
        let keys = |ids: Range<TableId>| {
            physical_key::table_prefix(ids.start.unpartitioned())
                ..physical_key::table_prefix(ids.end.unpartitioned())
        };
        Self {
            rows: OwnRows::new(keys(TableId::TEMPORARY), keys(TableId::OF_SESSION)),
            tables: Vec::new(),
            changes: 0,
            counters: Mutex::default(),
            schema: Mutex::default(),
        }
    }
}

/// The temporary tables that a session had at some time.
pub(crate) struct TemporaryNames(Vec<(DbId, Arc<TableInfo>)>);

impl TemporaryTables {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// A schema with the session's own tables in it.
    pub(crate) fn over(&self, base: Arc<InfoSchema>) -> Arc<InfoSchema> {
        if self.tables.is_empty() {
            return base;
        }
        let mut known = self.schema.lock();
        if let Some((known_base, all)) = &*known
            && Arc::ptr_eq(known_base, &base)
        {
            return Arc::clone(all);
        }
        let mut builder = InfoSchemaBuilder::from_schema(&base);
        for table in &self.tables {
            table.put(&mut builder, &base);
        }
        let all = Arc::new(builder.build(own_version(base.version(), self.changes)));
        *known = Some((base, Arc::clone(&all)));
        all
    }

    /// What [`over`](Self::over) made a schema of.
    pub(crate) fn below(&self, schema: Arc<InfoSchema>) -> Arc<InfoSchema> {
        if self.tables.is_empty() {
            return schema;
        }
        match &*self.schema.lock() {
            Some((base, all)) if Arc::ptr_eq(all, &schema) => Arc::clone(base),
            _ => schema,
        }
    }

    /// The session's own table of this name.
    pub(crate) fn find(&self, database: &str, table: &str) -> Option<&Arc<TableInfo>> {
        if self.tables.is_empty() {
            return None;
        }
        let (database, table) = (database.to_lowercase(), table.to_lowercase());
        self.tables
            .iter()
            .find(|own| own.info.name.lower() == table && own.database_name == database)
            .map(|own| &own.info)
    }

    /// A mark for [`TransactionState::drop_temporary_since`].
    pub(crate) fn names(&self) -> TemporaryNames {
        TemporaryNames(self.tables.iter().map(|own| (own.database, Arc::clone(&own.info))).collect())
    }

    fn add(&mut self, database: &DbInfo, mut info: TableInfo) {
        info.id = TableId(TableId::OF_SESSION.start.0 + self.changes + 1);
        self.describe(database, info);
    }

    /// Gives a table another description, under which its rows are what they were.
    pub(crate) fn describe(&mut self, database: &DbInfo, info: TableInfo) {
        self.changes += 1;
        self.unlist(info.id);
        let database_name = database.name.lower().to_owned();
        let table = LocalTable { database: database.id, database_name, info: Arc::new(info) };
        self.amend_schema(|builder, base| table.put(builder, base));
        self.tables.push(table);
    }

    fn remove(&mut self, id: TableId) {
        self.changes += 1;
        self.unlist(id);
        self.counters.get_mut().retain(|(table, _), _| *table != id);
    }

    fn unlist(&mut self, id: TableId) {
        let Some(at) = self.tables.iter().position(|own| own.info.id == id) else { return };
        let old = self.tables.remove(at);
        let (database, name) = (old.database_name.as_str(), old.info.name.lower());
        let has_hidden = self.find(database, name).is_some()
            || self.schema.get_mut().as_ref().is_some_and(|(base, _)| base.table(database, name).is_some());
        // Only a new build brings back a table that this one has hidden.
        if has_hidden || self.tables.is_empty() {
            *self.schema.get_mut() = None;
        }
        self.amend_schema(|builder, _| {
            builder.drop_table(id);
        });
    }

    /// Applies a change to the known schema, because rebuilding it takes time for every table of the session.
    fn amend_schema(&mut self, change: impl FnOnce(&mut InfoSchemaBuilder, &InfoSchema)) {
        let Some((base, all)) = self.schema.get_mut() else { return };
        let mut builder = InfoSchemaBuilder::from_schema(all);
        change(&mut builder, base);
        *all = Arc::new(builder.build(own_version(base.version(), self.changes)));
    }

    /// As for a stored table, the `AUTO_INCREMENT` option no longer applies.
    fn restart_numbering(&mut self, id: TableId) {
        self.forget_counters(|table| table == id);
        if let Some(own) = self.tables.iter_mut().find(|own| own.info.id == id && own.info.auto_inc_id > 1) {
            Arc::make_mut(&mut own.info).auto_inc_id = 0;
            self.changes += 1;
            *self.schema.get_mut() = None;
        }
    }

    fn forget_counters(&self, is_forgotten: impl Fn(TableId) -> bool) {
        self.counters.lock().retain(|(table, _), _| !is_forgotten(*table));
    }
}

impl TransactionState {
    /// The newest schema, with the session's own tables and uncommitted schema changes.
    pub(crate) fn newest_schema(&self, env: &Environment) -> Arc<InfoSchema> {
        self.temporary.over(self.with_changes(env.db.schema()))
    }

    /// The counter of a table. Those of temporary tables count for one session.
    pub(crate) fn counter(
        &self,
        env: &Environment,
        database: DbId,
        table: &TableInfo,
        kind: AutoIdKind,
    ) -> Arc<AutoId> {
        if let Some(counter) = self.schema_changes().and_then(|changes| changes.counter(table.id, kind)) {
            return counter;
        }
        let ids = env.db.auto_ids();
        if !table.id.is_temporary() {
            let counter = ids.counter(database, table.id, kind);
            match kind {
                AutoIdKind::RowId => limit_row_ids(table, &counter),
                _ => tidewater_schema::configure_auto_increment(&env.db.services, table, &counter),
            }
            return counter;
        }
        let first = match kind {
            AutoIdKind::RowId => 1,
            _ => table.auto_inc_id.cast_unsigned().max(1),
        };
        let mut counters = self.temporary.counters.lock();
        Arc::clone(counters.entry((table.id, kind)).or_insert_with(|| ids.unshared(first)))
    }

    /// Numbers of global temporary tables begin anew with each transaction, as their rows do.
    pub(crate) fn begin_temporary_rows(&self) {
        self.temporary.forget_counters(|table| !table.is_of_session());
    }

    /// Whether the statement sees rows of a table that no other session does.
    pub(crate) fn has_own_rows(&self, env: &Environment, table: TableId) -> bool {
        match &self.current {
            // The past has no uncommitted rows.
            _ if env.statement.stale_read.is_some() && !table.is_temporary() => false,
            Some(open) => open.is_dirty(table),
            None => {
                table.is_of_session()
                    && self.temporary.rows.has_any(&physical_key::table_range(table.unpartitioned()))
            }
        }
    }

    /// The same rows, for the readers of a statement.
    pub(crate) fn own_rows(&self, env: &Environment, tables: &[TableId]) -> Option<Arc<dyn DirtyRows>> {
        if !tables.iter().any(|table| self.has_own_rows(env, *table)) {
            return None;
        }
        let view =
            self.current.as_ref().map_or_else(|| self.temporary.rows.view(), |open| open.txn.buffer().view());
        Some(Arc::new(WrittenRows::new(view)))
    }

    fn forget_own_rows(&mut self, range: &Range<Key>) {
        match &mut self.current {
            Some(open) => open.txn.forget_own_rows(range),
            None => self.temporary.rows.forget(range),
        }
    }

    /// Drops the tables that were created after `before`. One that has replaced another stays, as that one is gone.
    pub(crate) fn drop_temporary_since(&mut self, before: &TemporaryNames) {
        let is_new = |own: &&LocalTable| {
            !before.0.iter().any(|(database, info)| *database == own.database && info.name == own.info.name)
        };
        let created: Vec<_> = self.temporary.tables.iter().filter(is_new).map(|own| own.info.id).collect();
        for id in created {
            self.change_temporary(TemporaryChange::Drop(id));
        }
    }

    pub(crate) fn change_temporary(&mut self, change: TemporaryChange<'_>) {
        if let TemporaryChange::Truncate(id) | TemporaryChange::Drop(id) = change {
            self.forget_own_rows(&physical_key::table_range(id.unpartitioned()));
        }
        match change {
            TemporaryChange::Add(database, table) => self.temporary.add(database, table.clone()),
            TemporaryChange::Replace(database, table) => self.temporary.describe(database, table.clone()),
            TemporaryChange::Truncate(id) => self.temporary.restart_numbering(id),
            TemporaryChange::Drop(id) => {
                self.temporary.remove(id);
                if let Some(open) = &mut self.current {
                    open.touched.remove(&id);
                    count_as_dropped(&mut open.modified, id);
                }
            }
        }
    }
}

/// Each statement sums the counts of its transaction, which may create and drop a table thousands of times.
fn count_as_dropped(modified: &mut BTreeMap<StatsScope, u64>, table: TableId) {
    if let Some(rows) = modified.remove(&StatsScope::from(table)) {
        *modified.entry(DROPPED_TABLES.into()).or_default() += rows;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_stay_above_the_shared_ones_after_any_number_of_changes() {
        for changes in [1, (1 << 23) - 2, (1 << 23) - 1, 1 << 23, 1 << 24, 1 << 50] {
            assert!(own_version(7, changes) > OWN_VERSIONS);
            assert_ne!(own_version(7, changes), own_version(7, changes + 1));
        }
    }

    #[test]
    fn dropped_tables_share_one_count() {
        let mut modified = BTreeMap::new();
        for table in (1..=100).map(|number| TableId(TableId::OF_SESSION.start.0 + number)) {
            modified.insert(StatsScope::from(table), 2);
            count_as_dropped(&mut modified, table);
        }
        assert_eq!(modified.into_values().collect::<Vec<_>>(), [200]);
    }
}
