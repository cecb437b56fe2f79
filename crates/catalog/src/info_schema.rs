//! Immutable snapshots of the whole schema.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync as SharedMap, RedBlackTreeSetSync as SharedSet};
use tidewater_codec::{DbId, TableId};

use crate::branch::Branch;
use crate::materialized_view::MaterializedView;
use crate::{
    CiName, ColumnarReplica, DbInfo, ForeignKeyInfo, PlacementPolicy, ProgramInfo, ProgramKind, TableInfo,
};

/// Everything that exists at one schema version. Cloning costs a few reference counts.
///
/// A statement holds one snapshot from binding to its end. [`InfoSchemaBuilder`] makes the next version out of the
/// last one and shares all that did not change.
#[derive(Clone, Debug, Default)]
pub struct InfoSchema {
    version: i64,
    databases: SharedMap<CiName, Arc<Database>>,
    /// The key of each entry of `databases`.
    database_names: SharedMap<DbId, CiName>,
    /// Each table with the name of its database. A write looks up every table that its transaction has touched.
    by_id: HashTrieMapSync<TableId, (CiName, Arc<TableInfo>), FixedState>,
    /// The tables with a foreign key to a table of this name, in whichever database.
    children: SharedMap<CiName, SharedSet<TableId>>,
    policies: Arc<BTreeMap<CiName, PlacementPolicy>>,
    /// See [`InfoSchemaBuilder::put_unlisted_table`].
    unlisted: SharedSet<TableId>,
    /// See [`InfoSchemaBuilder::put_unlisted_program`].
    unlisted_programs: Arc<Vec<(CiName, Arc<ProgramInfo>)>>,
    /// Virtual databases whose name a stored database has taken.
    replaced: SharedMap<CiName, Arc<Database>>,
    /// For a session's temporary table, the stored table of the same name.
    shadowed: SharedMap<TableId, TableId>,
    columnar: SharedMap<TableId, Arc<ColumnarReplica>>,
    materialized: SharedMap<TableId, Arc<MaterializedView>>,
    branches: SharedMap<DbId, Arc<Branch>>,
}

/// One database of a snapshot: its description and its tables by name.
#[derive(Clone, Debug)]
struct Database {
    info: Arc<DbInfo>,
    tables: SharedMap<CiName, Arc<TableInfo>>,
    programs: SharedMap<(ProgramKind, CiName), Arc<ProgramInfo>>,
}

impl InfoSchema {
    /// The schema version this snapshot shows.
    pub fn version(&self) -> i64 {
        self.version
    }

    /// The database of this name, in any case.
    pub fn database(&self, name: &str) -> Option<&Arc<DbInfo>> {
        self.entry(name).map(|database| &database.info)
    }

    /// The database with this id.
    pub fn database_by_id(&self, id: DbId) -> Option<&Arc<DbInfo>> {
        self.databases.get(self.database_names.get(&id)?).map(|database| &database.info)
    }

    /// All databases by name.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<DbInfo>> {
        self.databases.values().map(|database| &database.info)
    }

    /// The table or view of this name.
    pub fn table(&self, database: &str, table: &str) -> Option<&Arc<TableInfo>> {
        let name = lower(table);
        let built_in = || self.replaced.get(&*lower(database))?.tables.get(&*name);
        self.entry(database)?.tables.get(&*name).or_else(built_in).or_else(|| {
            let mut unlisted = self.unlisted.iter().filter_map(|id| self.located_table(*id));
            Some(unlisted.find(|(home, info)| home.matches(database) && info.name.matches(table))?.1)
        })
    }

    /// The stored table that a session's temporary table hides. Views continue to read it.
    pub fn shadowed_by(&self, temporary: TableId) -> Option<&Arc<TableInfo>> {
        self.table_by_id(*self.shadowed.get(&temporary)?)
    }

    /// The table with this id.
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<TableInfo>> {
        self.located_table(id).map(|(_, table)| table)
    }

    /// The table with this id and the name of its database.
    pub fn located_table(&self, id: TableId) -> Option<(&CiName, &Arc<TableInfo>)> {
        self.by_id.get(&id).map(|(database, table)| (database, table))
    }

    /// The tables and views of a database by name; none if there is no such database.
    pub fn tables(&self, database: &str) -> impl Iterator<Item = &Arc<TableInfo>> {
        self.entry(database).into_iter().flat_map(|database| database.tables.values())
    }

    /// The columnar replica of a table.
    pub fn columnar_replica(&self, table: TableId) -> Option<&Arc<ColumnarReplica>> {
        self.columnar.get(&table)
    }

    /// All columnar replicas in the order of their tables' ids, each after its database's name and its table.
    pub fn columnar_replicas(
        &self,
    ) -> impl Iterator<Item = (&CiName, &Arc<TableInfo>, &Arc<ColumnarReplica>)> {
        self.columnar.iter().filter_map(|(id, replica)| {
            let (database, table) = self.located_table(*id)?;
            Some((database, table, replica))
        })
    }

    /// The record of a database that is a branch.
    #[doc(hidden)]
    pub fn branch(&self, database: DbId) -> Option<&Arc<Branch>> {
        self.branches.get(&database)
    }

    /// All branches by name.
    #[doc(hidden)]
    pub fn branches(&self) -> impl Iterator<Item = (&Arc<DbInfo>, &Arc<Branch>)> {
        let mut branches: Vec<_> = self
            .branches
            .iter()
            .filter_map(|(id, branch)| Some((self.database_by_id(*id)?, branch)))
            .collect();
        branches.sort_by_key(|&(database, _)| &database.name);
        branches.into_iter()
    }

    /// Whether any table may be a materialized view.
    #[doc(hidden)]
    pub fn has_materialized_views(&self) -> bool {
        !self.materialized.is_empty()
    }

    /// The definition of a table that is a materialized view.
    #[doc(hidden)]
    pub fn materialized_view(&self, table: TableId) -> Option<&Arc<MaterializedView>> {
        self.materialized.get(&table)
    }

    /// All materialized views in the order of their IDs, each after its database's name and its table.
    #[doc(hidden)]
    pub fn materialized_views(
        &self,
    ) -> impl Iterator<Item = (&CiName, &Arc<TableInfo>, &Arc<MaterializedView>)> {
        self.materialized.iter().filter_map(|(id, view)| {
            let (database, table) = self.located_table(*id)?;
            Some((database, table, view))
        })
    }

    /// The placement policy of this name, in any case.
    pub fn policy(&self, name: &CiName) -> Option<&PlacementPolicy> {
        self.policies.get(name)
    }

    /// All placement policies by name.
    pub fn policies(&self) -> impl Iterator<Item = &PlacementPolicy> {
        self.policies.values()
    }

    /// The foreign keys that refer to a table, each with its own table and the name of that one's database.
    pub fn references_to(
        &self,
        database: &CiName,
        table: &CiName,
    ) -> Vec<(&CiName, &Arc<TableInfo>, &ForeignKeyInfo)> {
        let children =
            self.children.get(table).into_iter().flatten().filter_map(|id| self.located_table(*id));
        let keys =
            children.flat_map(|(home, child)| child.foreign_keys.iter().map(move |key| (home, child, key)));
        keys.filter(|(.., key)| key.ref_schema == *database && key.ref_table == *table).collect()
    }

    /// A procedure, function or event, stored or built in.
    pub fn program(&self, database: &str, kind: ProgramKind, name: &str) -> Option<&Arc<ProgramInfo>> {
        self.stored_program(database, kind, name).or_else(|| {
            let mut unlisted = self.unlisted_programs.iter();
            Some(
                &unlisted
                    .find(|(home, own)| own.kind == kind && home.matches(database) && own.name.matches(name))?
                    .1,
            )
        })
    }

    /// A procedure, function or event that a user created.
    pub fn stored_program(&self, database: &str, kind: ProgramKind, name: &str) -> Option<&Arc<ProgramInfo>> {
        self.entry(database)?.programs.get(&(kind, CiName::new(name)))
    }

    /// The procedures, functions and events of a database, by kind and name.
    pub fn programs(&self, database: &str) -> impl Iterator<Item = &Arc<ProgramInfo>> {
        self.entry(database).into_iter().flat_map(|database| database.programs.values())
    }

    /// A trigger with its table.
    pub fn trigger(&self, database: &str, name: &str) -> Option<(&Arc<TableInfo>, &Arc<ProgramInfo>)> {
        self.tables(database).find_map(|table| {
            Some((table, table.triggers.iter().find(|trigger| trigger.name.matches(name))?))
        })
    }

    fn entry(&self, name: &str) -> Option<&Arc<Database>> {
        self.databases.get(&*lower(name))
    }
}

/// Allocates nothing for a name that is in lower case already, as it nearly always is.
fn lower(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(name.to_lowercase())
    }
}

/// Makes the next [`InfoSchema`] from a previous one.
///
/// Only what is touched is copied: one path in each map of databases, tables and programs.
#[derive(Clone, Debug, Default)]
pub struct InfoSchemaBuilder {
    schema: InfoSchema,
}

impl InfoSchemaBuilder {
    /// Starts from an empty schema.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts from `schema`, which stays as it is.
    pub fn from_schema(schema: &InfoSchema) -> Self {
        InfoSchemaBuilder { schema: schema.clone() }
    }

    /// Adds a database or replaces its description; its tables stay. A database that changed its name moves.
    ///
    /// A stored database replaces a virtual one of the same name until it is dropped. The virtual tables are then
    /// unlisted: [`InfoSchema::table`] finds those whose name no stored table has.
    pub fn put_database(&mut self, info: DbInfo) -> &mut Self {
        let (tables, programs) = self
            .remove_database(info.id)
            .map(|old| (old.tables.clone(), old.programs.clone()))
            .unwrap_or_default();
        let database = Arc::new(Database { info: Arc::new(info), tables, programs });
        if let Some(replaced) = self.insert_database(database)
            && replaced.info.is_virtual
        {
            self.schema.replaced.insert_mut(replaced.info.name.clone(), replaced);
        }
        self
    }

    /// Removes a database and its tables.
    pub fn drop_database(&mut self, id: DbId) -> &mut Self {
        if let Some(database) = self.remove_database(id) {
            let name = &database.info.name;
            if let Some(built_in) = self.schema.replaced.get(name).cloned() {
                self.insert_database(built_in);
                self.schema.replaced.remove_mut(name);
            }
            for table in database.tables.values() {
                self.remove_id(table.id);
                self.set_materialized_view(table.id, None);
            }
        }
        self
    }

    /// Adds a table, or replaces the one with the same id wherever and whatever it was called. Does nothing when there
    /// is no database `database`.
    pub fn put_table(&mut self, database: DbId, table: impl Into<Arc<TableInfo>>) -> &mut Self {
        let table = table.into();
        self.drop_table(table.id);
        let Some(entry) = self.database_mut(database) else { return self };
        let name = entry.info.name.clone();
        let replaced = entry.tables.get(&table.name).map(|replaced| replaced.id);
        entry.tables.insert_mut(table.name.clone(), Arc::clone(&table));
        match replaced {
            Some(stored) if table.id.is_of_session() && !stored.is_of_session() => {
                self.schema.shadowed.insert_mut(table.id, stored)
            }
            Some(replaced) => _ = self.remove_id(replaced),
            None => {}
        }
        for key in &table.foreign_keys {
            let children = self.schema.children.get(&key.ref_table).cloned().unwrap_or_default();
            self.schema.children.insert_mut(key.ref_table.clone(), children.insert(table.id));
        }
        self.schema.by_id.insert_mut(table.id, (name, table));
        self
    }

    /// Adds a virtual table to a stored database, which need not exist yet. The table is found by name and id, but
    /// [`InfoSchema::tables`] omits it, so that dumps and maintenance do not take it for stored data.
    pub fn put_unlisted_table(&mut self, database: CiName, table: TableInfo) -> &mut Self {
        self.schema.unlisted.insert_mut(table.id);
        self.schema.by_id.insert_mut(table.id, (database, Arc::new(table)));
        self
    }

    /// Adds a built-in routine. A stored one of the same name hides it, and [`InfoSchema::programs`] omits it.
    pub fn put_unlisted_program(&mut self, database: CiName, program: Arc<ProgramInfo>) -> &mut Self {
        Arc::make_mut(&mut self.schema.unlisted_programs).push((database, program));
        self
    }

    /// Adds or replaces the procedure, function or event of a name; `None` removes it.
    pub fn set_program(
        &mut self,
        database: DbId,
        key: (ProgramKind, CiName),
        program: Option<ProgramInfo>,
    ) -> &mut Self {
        if let Some(entry) = self.database_mut(database) {
            match program {
                Some(program) => entry.programs.insert_mut(key, Arc::new(program)),
                None => _ = entry.programs.remove_mut(&key),
            }
        }
        self
    }

    /// Adds or replaces the placement policy of a name; `None` removes it.
    pub fn set_policy(&mut self, name: CiName, policy: Option<PlacementPolicy>) -> &mut Self {
        let policies = Arc::make_mut(&mut self.schema.policies);
        match policy {
            Some(policy) => policies.insert(name, policy),
            None => policies.remove(&name),
        };
        self
    }

    /// Adds or replaces the columnar replica of a table; `None` removes it.
    pub fn set_columnar_replica(&mut self, table: TableId, replica: Option<ColumnarReplica>) -> &mut Self {
        match replica {
            Some(replica) => self.schema.columnar.insert_mut(table, Arc::new(replica)),
            None => _ = self.schema.columnar.remove_mut(&table),
        }
        self
    }

    /// Adds or replaces the record of a branch; `None` removes it.
    #[doc(hidden)]
    pub fn set_branch(&mut self, database: DbId, branch: Option<Branch>) -> &mut Self {
        match branch {
            Some(branch) => self.schema.branches.insert_mut(database, Arc::new(branch)),
            None => _ = self.schema.branches.remove_mut(&database),
        }
        self
    }

    /// Adds or replaces the definition of a materialized view; `None` removes it.
    #[doc(hidden)]
    pub fn set_materialized_view(&mut self, table: TableId, view: Option<MaterializedView>) -> &mut Self {
        match view {
            Some(view) => self.schema.materialized.insert_mut(table, Arc::new(view)),
            None => _ = self.schema.materialized.remove_mut(&table),
        }
        self
    }

    /// Removes a table if it exists.
    pub fn drop_table(&mut self, id: TableId) -> &mut Self {
        let Some((database, table)) = self.remove_id(id) else {
            return self;
        };
        if let Some(entry) = self.schema.databases.get_mut(&database) {
            let entry = Arc::make_mut(entry);
            if entry.tables.get(&table.name).is_some_and(|found| found.id == id) {
                entry.tables.remove_mut(&table.name);
            }
        }
        self
    }

    /// The finished snapshot.
    pub fn build(self, version: i64) -> InfoSchema {
        InfoSchema { version, ..self.schema }
    }

    /// Returns the database that had the name before.
    fn insert_database(&mut self, database: Arc<Database>) -> Option<Arc<Database>> {
        let name = database.info.name.clone();
        let replaced = self.schema.databases.get(&name).map(|replaced| replaced.info.id);
        let replaced = replaced.and_then(|id| self.remove_database(id));
        self.schema.database_names.insert_mut(database.info.id, name.clone());
        self.schema.databases.insert_mut(name, database);
        replaced
    }

    fn remove_database(&mut self, id: DbId) -> Option<Arc<Database>> {
        let database = Arc::clone(self.schema.databases.get(self.schema.database_names.get(&id)?)?);
        self.schema.database_names.remove_mut(&id);
        self.schema.databases.remove_mut(&database.info.name);
        Some(database)
    }

    fn database_mut(&mut self, id: DbId) -> Option<&mut Database> {
        let name = self.schema.database_names.get(&id)?;
        self.schema.databases.get_mut(name).map(Arc::make_mut)
    }

    fn remove_id(&mut self, id: TableId) -> Option<(CiName, Arc<TableInfo>)> {
        let (database, table) = self.schema.by_id.get(&id)?.clone();
        self.schema.by_id.remove_mut(&id);
        for key in &table.foreign_keys {
            let children = &mut self.schema.children;
            if children.get_mut(&key.ref_table).is_some_and(|ids| ids.remove_mut(&id) && ids.is_empty()) {
                children.remove_mut(&key.ref_table);
            }
        }
        Some((database, table))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> InfoSchema {
        let mut builder = InfoSchemaBuilder::new();
        builder.put_database(DbInfo::new(DbId(1), "Shop")).put_database(DbInfo::new(DbId(2), "app"));
        builder.put_table(DbId(1), TableInfo::new(TableId(10), "Orders"));
        builder.put_table(DbId(1), TableInfo::new(TableId(11), "items"));
        builder.build(7)
    }

    #[test]
    fn names_are_found_in_any_case_and_listed_in_order() {
        let schema = sample();
        assert_eq!(schema.version(), 7);
        assert_eq!(schema.table("SHOP", "orders").unwrap().id, TableId(10));
        assert_eq!(schema.table_by_id(TableId(11)).unwrap().name.as_str(), "items");
        let names: Vec<_> = schema.databases().map(|database| database.name.to_string()).collect();
        assert_eq!(names, ["app", "Shop"]);
        let names: Vec<_> = schema.tables("shop").map(|table| table.name.to_string()).collect();
        assert_eq!(names, ["items", "Orders"]);
        assert!(schema.table("app", "orders").is_none());
    }

    #[test]
    fn a_change_leaves_the_old_snapshot_alone_and_shares_the_rest() {
        let old = sample();
        let mut builder = InfoSchemaBuilder::from_schema(&old);
        builder.put_table(DbId(2), TableInfo::new(TableId(10), "moved"));
        let new = builder.build(8);
        assert!(old.table("shop", "orders").is_some() && new.table("shop", "orders").is_none());
        assert_eq!(new.located_table(TableId(10)).unwrap().0.as_str(), "app");
        assert!(Arc::ptr_eq(old.table("shop", "items").unwrap(), new.table("shop", "items").unwrap()));
    }

    #[test]
    fn a_change_does_not_copy_the_entries_of_other_databases() {
        let mut builder = InfoSchemaBuilder::from_schema(&sample());
        for id in 100..200 {
            builder.put_database(DbInfo::new(DbId(id), format!("tenant{id}").as_str()));
        }
        let old = builder.build(8);
        let mut builder = InfoSchemaBuilder::from_schema(&old);
        builder.put_database(DbInfo::new(DbId(200), "tenant200")).drop_database(DbId(150));
        builder.put_table(DbId(2), TableInfo::new(TableId(12), "new")).drop_table(TableId(10));
        let new = builder.build(9);
        assert_eq!(old.databases.values().filter(|database| Arc::strong_count(database) > 1).count(), 0);
        assert_eq!((new.databases().count(), new.database_names.size()), (102, 102));
        assert!(old.database_by_id(DbId(150)).is_some() && new.database_by_id(DbId(150)).is_none());
    }

    #[test]
    fn a_columnar_replica_follows_its_table() {
        let mut builder = InfoSchemaBuilder::from_schema(&sample());
        builder.set_columnar_replica(TableId(10), Some(ColumnarReplica::new(2)));
        builder.put_table(DbId(2), TableInfo::new(TableId(10), "moved"));
        let schema = builder.clone().build(8);
        let (database, table, replica) = schema.columnar_replicas().next().unwrap();
        assert_eq!((database.as_str(), table.name.as_str(), replica.count), ("app", "moved", 2));
        builder.drop_database(DbId(2));
        assert_eq!(builder.build(9).columnar_replicas().count(), 0);
    }

    #[test]
    fn dropping_a_database_drops_its_tables() {
        let mut builder = InfoSchemaBuilder::from_schema(&sample());
        builder.drop_database(DbId(1));
        let schema = builder.build(9);
        assert!(schema.table_by_id(TableId(10)).is_none());
        assert!(schema.database("shop").is_none());
    }

    #[test]
    fn a_stored_database_replaces_a_virtual_one_until_it_is_dropped() {
        let mut builder = InfoSchemaBuilder::new();
        builder.put_database(DbInfo { is_virtual: true, ..DbInfo::new(DbId(1), "sys") });
        builder.put_table(DbId(1), TableInfo::new(TableId(10), "version"));
        builder.put_table(DbId(1), TableInfo::new(TableId(11), "session"));
        builder.put_database(DbInfo::new(DbId(2), "SYS"));
        builder.put_table(DbId(2), TableInfo::new(TableId(20), "version"));
        let schema = builder.clone().build(1);
        assert_eq!(schema.table("sys", "version").unwrap().id, TableId(20));
        assert_eq!(schema.table("sys", "session").unwrap().id, TableId(11));
        assert_eq!(schema.tables("sys").count(), 1);
        assert!(schema.database_by_id(DbId(1)).is_none());

        builder.drop_database(DbId(2));
        let schema = builder.build(2);
        assert_eq!(schema.table("sys", "version").unwrap().id, TableId(10));
        assert_eq!(schema.tables("sys").count(), 2);
        assert!(schema.database_by_id(DbId(1)).is_some() && schema.database_by_id(DbId(2)).is_none());
    }

    #[test]
    fn a_renamed_database_keeps_its_tables() {
        let mut builder = InfoSchemaBuilder::from_schema(&sample());
        builder.put_database(DbInfo::new(DbId(1), "store"));
        let schema = builder.build(8);
        assert!(schema.table("store", "orders").is_some() && schema.database("shop").is_none());
    }
}
