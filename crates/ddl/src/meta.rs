//! The schema in storage: TiDB's meta keys, seen through a transaction.

pub(crate) mod automatic_replicas;
mod branches;
mod columnar;
mod counter_owner;
mod image;
mod jobs;
pub(crate) mod journal;
pub(crate) mod materialized_views;
pub(crate) mod pending;
mod policies;
mod programs;
pub(crate) mod remainders;
mod resource_groups;

pub use counter_owner::CounterOwner;
pub use image::SchemaImage;
mod update_times;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidewater_catalog::internal::Branch;
use tidewater_catalog::{CiName, DbInfo, ProgramKind, TableInfo};
use tidewater_codec::{DbId, IndexId, Key, TableId, meta_key, physical_key};
use tidewater_txn::Transaction;

use crate::StatsScope;
use crate::error::DdlError;
use crate::members::{NODE_NUMBERS, NodeRecord};
use crate::named_locks::{NamedLock, NamedLockWaits};
use crate::node_requests::NodeRequest;
use crate::signals::Topic;
use crate::table_leases::TableLease;
use crate::table_locks::TableLock;

/// Key ranges whose data is to be removed once no snapshot needs it.
const DELETE_RANGES: &[u8] = b"DDLDeleteRanges";
/// Global variables that were set.
const GLOBAL_VARIABLES: &[u8] = b"GlobalVariables";
/// Records of SQL nodes, by id.
const NODES: &[u8] = b"SqlNodes";
/// Under the empty field: the number that was given to a node last.
const NODE_NUMBER: &[u8] = b"SqlNodeNumber";
/// What nodes ask each other, by id.
const QUESTIONS: &[u8] = b"SqlQuestions";
/// Under the empty field: the node that carries out the jobs.
const OWNER: &[u8] = b"DDLOwner";
/// Locks of GET_LOCK(), by name.
const NAMED_LOCKS: &[u8] = b"SqlNamedLocks";
/// Under the empty field: the connections that wait for such a lock while holding another.
const NAMED_LOCK_WAITS: &[u8] = b"SqlNamedLockWaits";
/// Locks of LOCK TABLES, in the order in which they were asked for.
const TABLE_LOCKS: &[u8] = b"SqlTableLocks";
/// Leases of cached tables, by the table's id.
const TABLE_LEASES: &[u8] = b"SqlTableLeases";
/// Rows changed since ANALYZE, by the table's id.
const MODIFIED_ROWS: &[u8] = b"SqlModifiedRows";
/// The same by partition, each count behind the id of its table.
const MODIFIED_PARTITIONS: &[u8] = b"SqlModifiedPartitions";
/// Under the empty field: the counters of changes.
const NOTICES: &[u8] = b"SqlNotices";

/// What one schema version changed; enough to bring a snapshot of the version before up to it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SchemaDiff {
    /// The version.
    pub version: i64,
    /// Databases made, changed or dropped.
    pub databases: Vec<DbId>,
    /// Tables made, changed or dropped, each with the database to look in.
    pub tables: Vec<(DbId, TableId)>,
    /// Procedures, functions and events made, changed or dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<(DbId, ProgramKind, CiName)>,
    /// Placement policies made, changed or dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<CiName>,
}

/// A [`SchemaDiff`] as it is stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredDiff {
    #[serde(flatten)]
    pub(crate) diff: SchemaDiff,
    /// The tables whose columnar replica was added, changed or removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) replicas: Vec<TableId>,
    /// Present if a client's transaction made the version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) journal: Option<journal::JournalHead>,
}

/// Counters of changes beside the schema that every SQL node keeps a copy of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notices {
    /// Changes of accounts and their rights.
    pub accounts: u64,
    /// Changes of global variables.
    pub variables: u64,
    /// Changes of statistics.
    pub statistics: u64,
    /// Questions of one node to another ([`Ddl::questions`](crate::Ddl::questions)).
    #[serde(default)]
    pub questions: u64,
    /// Locks of tables that were asked for or given back ([`Ddl::table_locks`](crate::Ddl::table_locks)).
    #[serde(default)]
    pub table_locks: u64,
}

/// Data of a dropped table or index.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeleteRange {
    /// First key.
    pub start: Vec<u8>,
    /// Behind the last key.
    pub end: Vec<u8>,
    /// Snapshots before this still need the data.
    pub ts: u64,
}

/// What a job that was not begun tells beside itself.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The `update_ts` that its table had when the job was planned by looking at it.
    #[serde(default)]
    pub(crate) planned_ts: Option<u64>,
    /// See [`JobOptions::later_tables`](crate::JobOptions::later_tables).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) later_tables: Vec<TableId>,
}

/// The stored schema through a transaction.
pub struct Meta<'t> {
    txn: &'t mut Transaction,
    /// The [`Topic`]s to broadcast after the commit.
    pub(crate) topics: u8,
    changed_replicas: Vec<TableId>,
    /// The written tables that need a columnar replica for a vector index.
    vector_tables: Vec<TableId>,
    /// Replaces the stored counter in [`Self::take_ids`].
    pub(crate) reserved_ids: Option<std::ops::Range<i64>>,
    journal: Option<journal::JournalHead>,
}

impl<'t> Meta<'t> {
    /// Looks through `txn`.
    pub fn new(txn: &'t mut Transaction) -> Self {
        Self {
            txn,
            topics: 0,
            changed_replicas: Vec::new(),
            vector_tables: Vec::new(),
            reserved_ids: None,
            journal: None,
        }
    }

    pub(crate) fn signal(&mut self, topic: Topic) {
        self.topics |= topic.bit();
    }

    pub(crate) fn txn(&self) -> &Transaction {
        self.txn
    }

    pub(crate) fn txn_mut(&mut self) -> &mut Transaction {
        self.txn
    }

    /// The transaction's start as the time of a change.
    pub fn now(&self) -> u64 {
        self.txn.start_ts().into_inner()
    }

    /// Takes `count` ids; gives the first.
    pub async fn take_ids(&mut self, count: i64) -> Result<i64, DdlError> {
        if let Some(reserved) = &mut self.reserved_ids {
            assert!(
                reserved.end - reserved.start >= count,
                "a job takes no more IDs than were reserved for it"
            );
            reserved.start += count;
            return Ok(reserved.start - count);
        }
        let last = self.add(meta_key::next_global_id(), count).await?;
        Ok(last - count + 1)
    }

    /// The version of the stored schema.
    pub async fn schema_version(&mut self) -> Result<i64, DdlError> {
        self.number(&meta_key::schema_version()).await
    }

    /// Counts the schema version up and records what the new one changes.
    pub async fn bump(&mut self, mut diff: SchemaDiff) -> Result<i64, DdlError> {
        diff.version = self.add(meta_key::schema_version(), 1).await?;
        self.add_implied_replicas().await?;
        let stored = StoredDiff {
            diff,
            journal: self.journal.take(),
            replicas: std::mem::take(&mut self.changed_replicas),
        };
        self.put_json(meta_key::schema_diff(stored.diff.version), &stored)?;
        self.signal(Topic::News);
        Ok(stored.diff.version)
    }

    /// What a version changed, if that is still recorded.
    pub async fn diff(&mut self, version: i64) -> Result<Option<SchemaDiff>, DdlError> {
        Ok(self.stored_diff(version).await?.map(|stored| stored.diff))
    }

    pub(crate) async fn stored_diff(&mut self, version: i64) -> Result<Option<StoredDiff>, DdlError> {
        self.get_json(&meta_key::schema_diff(version)).await
    }

    /// A database.
    pub async fn database(&mut self, id: DbId) -> Result<Option<DbInfo>, DdlError> {
        self.get_json(&meta_key::database(id)).await
    }

    /// All databases.
    pub async fn databases(&mut self) -> Result<Vec<DbInfo>, DdlError> {
        self.scan_json(meta_key::databases(), |_| true).await
    }

    /// Writes a database.
    pub fn put_database(&mut self, info: &DbInfo) -> Result<(), DdlError> {
        self.put_json(meta_key::database(info.id), info)
    }

    /// Removes a database and everything below it.
    pub async fn drop_database(&mut self, id: DbId) -> Result<(), DdlError> {
        self.txn.delete(meta_key::database(id))?;
        let mut records = vec![Branch::key(id)];
        let tables: Vec<TableId> = self.tables(id).await?.iter().map(|table| table.id).collect();
        for &table in &tables {
            self.txn.delete(update_times::key(table))?;
            records.extend(automatic_replicas::keys(table));
            records.extend([columnar::key(table), materialized_views::definition_key(table)]);
        }
        // Few tables have any of these records, and one batch finds them all.
        let stored = self.txn.batch_get(&records).await?;
        self.changed_replicas
            .extend(tables.into_iter().filter(|table| stored.contains_key(&columnar::key(*table))));
        stored.into_keys().try_for_each(|key| self.txn.delete(key))?;
        for prefix in [meta_key::tables(id), programs::prefix(id)] {
            for (key, _) in self.txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await? {
                self.txn.delete(key)?;
            }
        }
        Ok(())
    }

    /// A table.
    pub async fn table(&mut self, database: DbId, id: TableId) -> Result<Option<TableInfo>, DdlError> {
        self.txn.get(&meta_key::table(database, id)).await?.as_deref().map(parse_table).transpose()
    }

    /// The tables and views of a database.
    pub async fn tables(&mut self, database: DbId) -> Result<Vec<TableInfo>, DdlError> {
        // Counters stand between them: they are no JSON objects.
        self.scan_with(meta_key::tables(database), |value| value.starts_with(b"{"), parse_table).await
    }

    /// Writes a table.
    pub fn put_table(&mut self, database: DbId, table: &TableInfo) -> Result<(), DdlError> {
        // The stores would build column files from the branch's own keys alone.
        if table.indices.iter().any(|index| index.vector_metric().is_some())
            && crate::branches::has_base(table)
        {
            return Err(crate::branches::refuse_on_branch("vector indexes", table));
        }
        self.vector_tables.extend(table.vector_indexes().next().map(|_| table.id));
        self.put_json(meta_key::table(database, table.id), table)
    }

    /// Removes a table and its counters.
    pub fn drop_table(&mut self, database: DbId, id: TableId) -> Result<(), DdlError> {
        self.txn.delete(meta_key::table(database, id))?;
        self.txn.delete(meta_key::auto_increment(database, id))?;
        self.txn.delete(meta_key::row_id(database, id))?;
        self.txn.delete(update_times::key(id))?;
        Ok(())
    }

    /// Moves a table's counters to another database.
    pub async fn move_counters(&mut self, table: TableId, from: DbId, to: DbId) -> Result<(), DdlError> {
        for key in [meta_key::auto_increment, meta_key::row_id] {
            if let Some(value) = self.txn.get(&key(from, table)).await? {
                self.txn.put(key(to, table), value)?;
                self.txn.delete(key(from, table))?;
            }
        }
        Ok(())
    }

    /// Lets two tables that exchange rows both go on behind the numbers of either.
    pub(crate) async fn level_counters(
        &mut self,
        one: (DbId, &TableInfo),
        other: (DbId, &TableInfo),
    ) -> Result<(), DdlError> {
        for key in [meta_key::auto_increment, meta_key::row_id] {
            let keys = [key(one.0, one.1.id), key(other.0, other.1.id)];
            let stored: [i128; 2] = [self.number(&keys[0]).await?, self.number(&keys[1]).await?];
            let largest = stored[0].max(stored[1]);
            for (key, _) in keys.into_iter().zip(stored).filter(|(_, stored)| *stored < largest) {
                self.txn.put(key, largest.to_string().into_bytes())?;
            }
        }
        if one.1.counts_apart() != other.1.counts_apart() {
            // The table that counts apart does not read the key under which the other has counted.
            let (database, table) = if one.1.counts_apart() { one } else { other };
            let last: i128 = self.number(&meta_key::row_id(database, table.id)).await?;
            self.raise_auto_increment(database, table, u64::try_from(last).unwrap_or(0)).await?;
        }
        Ok(())
    }

    /// Makes AUTO_INCREMENT continue after `last`. The table is a [`TableId`] or a reference to a [`TableInfo`].
    pub async fn raise_auto_increment(
        &mut self,
        database: DbId,
        table: impl Into<CounterOwner>,
        last: u64,
    ) -> Result<(), DdlError> {
        let CounterOwner { id, counts_apart } = table.into();
        match counts_apart {
            Some(true) => self.raise(meta_key::auto_increment(database, id), last).await,
            Some(false) => self.raise(meta_key::row_id(database, id), last).await,
            None => self.raise_counters(database, id, last).await,
        }
    }

    /// The same for both counters of a table.
    pub(crate) async fn raise_counters(
        &mut self,
        database: DbId,
        table: TableId,
        last: u64,
    ) -> Result<(), DdlError> {
        self.raise(meta_key::auto_increment(database, table), last).await?;
        self.raise(meta_key::row_id(database, table), last).await
    }

    async fn raise(&mut self, key: Key, last: u64) -> Result<(), DdlError> {
        let stored = u64::try_from(self.number::<i128>(&key).await?).unwrap_or(0);
        if last > stored {
            self.txn.put(key, last.to_string().into_bytes())?;
        }
        Ok(())
    }

    /// Notes data to be removed later.
    pub async fn add_delete_range(&mut self, range: std::ops::Range<Key>) -> Result<(), DdlError> {
        let id = self.take_ids(1).await?;
        let range =
            DeleteRange { start: range.start.into_bytes(), end: range.end.into_bytes(), ts: self.now() };
        self.put_json(meta_key::hash_key(DELETE_RANGES, &id.to_be_bytes()), &range)
    }

    /// Notes all rows and index entries of a table to be removed later. A view has none.
    pub async fn drop_rows(&mut self, table: &TableInfo) -> Result<(), DdlError> {
        if table.is_view() {
            return Ok(());
        }
        if table.sequence.is_some() {
            return Ok(self.txn.delete(tidewater_table::Sequences::key(table.id))?);
        }
        for physical in table.all_physical_tables() {
            self.add_delete_range(physical_key::table_range(physical)).await?;
        }
        Ok(())
    }

    /// Notes the entries of an index to be removed later. An index that `table` no longer has may have been global.
    pub async fn drop_entries(&mut self, table: &TableInfo, index: IndexId) -> Result<(), DdlError> {
        // Without a global index that place is the table's id, which may now be a partition of another table.
        let is_global = table.partition.is_some() && table.index_by_id(index).is_none_or(|own| own.global);
        for physical in table.physical_tables().chain(is_global.then(|| table.global_place())) {
            self.add_delete_range(physical_key::index_range(physical, index)).await?;
        }
        Ok(())
    }

    /// The noted ranges with their keys.
    pub async fn delete_ranges(&mut self) -> Result<Vec<(Key, DeleteRange)>, DdlError> {
        let prefix = meta_key::hash_prefix(DELETE_RANGES);
        let pairs = self.txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await?;
        pairs.into_iter().map(|(key, value)| Ok((key, parse(&value)?))).collect()
    }

    /// Forgets a range.
    pub fn forget_delete_range(&mut self, key: Key) -> Result<(), DdlError> {
        self.txn.delete(key)?;
        Ok(())
    }

    /// Keeps a global variable.
    pub fn put_global_variable(&mut self, name: &str, value: &str) -> Result<(), DdlError> {
        self.txn.put(meta_key::hash_key(GLOBAL_VARIABLES, name.as_bytes()), value.as_bytes().to_vec())?;
        Ok(())
    }

    /// The global variables that were set.
    pub async fn global_variables(&mut self) -> Result<Vec<(String, String)>, DdlError> {
        let prefix = meta_key::hash_prefix(GLOBAL_VARIABLES);
        let pairs = self.txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await?;
        // The name is the tail of the key, encoded; the value tells nothing of it, so names are asked one by one.
        Ok(pairs
            .into_iter()
            .filter_map(|(key, value)| {
                let name = String::from_utf8(meta_key_field(&key, &prefix)?).ok()?;
                Some((name, String::from_utf8_lossy(&value).into_owned()))
            })
            .collect())
    }

    /// The record of a node.
    pub(crate) async fn node(&mut self, id: i64) -> Result<Option<NodeRecord>, DdlError> {
        self.get_json(&job_key(NODES, id)).await
    }

    /// The records of all nodes, each with the node's id.
    pub(crate) async fn nodes(&mut self) -> Result<Vec<(i64, NodeRecord)>, DdlError> {
        self.by_id(NODES).await
    }

    /// Takes a number for a node that no other has: they come round again, but not to those that are there.
    pub(crate) async fn take_node_number(&mut self) -> Result<u16, DdlError> {
        let taken: Vec<u16> = self.nodes().await?.iter().map(|(_, record)| record.number).collect();
        let key = meta_key::hash_key(NODE_NUMBER, b"");
        let last: u16 = self.get_json(&key).await?.unwrap_or(0);
        let mut after = (0..NODE_NUMBERS - 1).map(|step| (last + step) % (NODE_NUMBERS - 1) + 1);
        let number = after.find(|number| !taken.contains(number)).ok_or(DdlError::TooManyNodes)?;
        self.put_json(key, &number)?;
        Ok(number)
    }

    /// A question of one node to another.
    pub(crate) async fn question(&mut self, id: i64) -> Result<Option<NodeRequest>, DdlError> {
        self.get_json(&job_key(QUESTIONS, id)).await
    }

    /// All of them with their ids.
    pub(crate) async fn questions(&mut self) -> Result<Vec<(i64, NodeRequest)>, DdlError> {
        self.by_id(QUESTIONS).await
    }

    /// Writes a question, or its answer.
    pub(crate) fn put_node_request(&mut self, id: i64, question: &NodeRequest) -> Result<(), DdlError> {
        self.signal(Topic::Progress);
        self.put_json(job_key(QUESTIONS, id), question)
    }

    /// Removes a question.
    pub(crate) fn remove_node_request(&mut self, id: i64) -> Result<(), DdlError> {
        self.txn.delete(job_key(QUESTIONS, id))?;
        Ok(())
    }

    /// Which connection has the lock with this name.
    pub(crate) async fn named_lock(&mut self, name: &str) -> Result<Option<NamedLock>, DdlError> {
        self.get_json(&meta_key::hash_key(NAMED_LOCKS, name.as_bytes())).await
    }

    /// Those of the named locks that are held.
    pub(crate) async fn named_locks(
        &mut self,
        names: Vec<String>,
    ) -> Result<std::collections::BTreeMap<String, NamedLock>, DdlError> {
        let keys: Vec<Key> =
            names.iter().map(|name| meta_key::hash_key(NAMED_LOCKS, name.as_bytes())).collect();
        let stored = self.txn.batch_get(&keys).await?;
        let held = names.into_iter().zip(&keys).filter_map(|(name, key)| Some((name, stored.get(key)?)));
        held.map(|(name, value)| Ok((name, parse(value)?))).collect()
    }

    pub(crate) async fn named_lock_waits(&mut self) -> Result<NamedLockWaits, DdlError> {
        Ok(self.get_json(&meta_key::hash_key(NAMED_LOCK_WAITS, b"")).await?.unwrap_or_default())
    }

    pub(crate) fn put_named_lock_waits(&mut self, waits: &NamedLockWaits) -> Result<(), DdlError> {
        self.put_json(meta_key::hash_key(NAMED_LOCK_WAITS, b""), waits)
    }

    /// Gives a named lock to a connection, or to none.
    pub(crate) fn put_named_lock(&mut self, name: &str, lock: Option<&NamedLock>) -> Result<(), DdlError> {
        let key = meta_key::hash_key(NAMED_LOCKS, name.as_bytes());
        match lock {
            Some(lock) => self.put_json(key, lock),
            None => Ok(self.txn.delete(key)?),
        }
    }

    /// All locks of tables with their ids.
    pub(crate) async fn table_locks(&mut self) -> Result<Vec<(i64, TableLock)>, DdlError> {
        self.by_id(TABLE_LOCKS).await
    }

    pub(crate) async fn table_lock(&mut self, id: i64) -> Result<Option<TableLock>, DdlError> {
        self.get_json(&job_key(TABLE_LOCKS, id)).await
    }

    /// Writes a lock of tables, or removes it.
    pub(crate) fn put_table_lock(&mut self, id: i64, lock: Option<&TableLock>) -> Result<(), DdlError> {
        match lock {
            Some(lock) => self.put_json(job_key(TABLE_LOCKS, id), lock),
            None => Ok(self.txn.delete(job_key(TABLE_LOCKS, id))?),
        }
    }

    pub(crate) async fn table_lease(&mut self, table: TableId) -> Result<TableLease, DdlError> {
        Ok(self.get_json(&job_key(TABLE_LEASES, table.0)).await?.unwrap_or_default())
    }

    pub(crate) fn put_table_lease(&mut self, table: TableId, lease: &TableLease) -> Result<(), DdlError> {
        self.put_json(job_key(TABLE_LEASES, table.0), lease)
    }

    pub(crate) async fn modified_rows(
        &mut self,
    ) -> Result<std::collections::BTreeMap<StatsScope, u64>, DdlError> {
        let tables = self.by_id(MODIFIED_ROWS).await?.into_iter();
        let partitions = self.by_id(MODIFIED_PARTITIONS).await?.into_iter();
        let partitions = partitions.map(|(id, (table, count))| {
            (StatsScope::partition(table, tidewater_codec::PhysicalTableId(id)), count)
        });
        Ok(tables.map(|(id, count)| (TableId(id).into(), count)).chain(partitions).collect())
    }

    pub(crate) fn put_modified_rows(&mut self, scope: StatsScope, count: u64) -> Result<(), DdlError> {
        let key = match scope.partition {
            Some(partition) => job_key(MODIFIED_PARTITIONS, partition.0),
            None => job_key(MODIFIED_ROWS, scope.table.0),
        };
        match (count, scope.partition) {
            (0, _) => Ok(self.txn.delete(key)?),
            (_, Some(_)) => self.put_json(key, &(scope.table, count)),
            (_, None) => self.put_json(key, &count),
        }
    }

    /// Writes the record of a node.
    pub(crate) fn put_node(&mut self, id: i64, record: &NodeRecord) -> Result<(), DdlError> {
        self.put_json(job_key(NODES, id), record)
    }

    /// Removes the record of a node.
    pub(crate) fn remove_node(&mut self, id: i64) -> Result<(), DdlError> {
        self.txn.delete(job_key(NODES, id))?;
        Ok(())
    }

    /// The node that carries out the jobs.
    pub(crate) async fn owner(&mut self) -> Result<Option<i64>, DdlError> {
        Ok(self.get_json(&meta_key::hash_key(OWNER, b"")).await?.flatten())
    }

    /// Names the node that carries out the jobs.
    pub(crate) fn put_owner(&mut self, node: Option<i64>) -> Result<(), DdlError> {
        self.put_json(meta_key::hash_key(OWNER, b""), &node)
    }

    /// What a node looks at all the time: the version of the schema and the notices.
    pub(crate) async fn news(&mut self) -> Result<(i64, Notices), DdlError> {
        let version = self.schema_version().await?;
        Ok((version, self.notices().await?))
    }

    /// Returns the notices as of the start of the transaction.
    pub async fn notices(&mut self) -> Result<Notices, DdlError> {
        Ok(self.get_json(&meta_key::hash_key(NOTICES, b"")).await?.unwrap_or_default())
    }

    /// Counts a notice up.
    pub fn bump_notice(&mut self, bump: fn(&mut Notices)) -> BoxFuture<'_, Result<(), DdlError>> {
        Box::pin(async move {
            let mut notices = if self.txn.is_pessimistic() {
                // Such a transaction detects no conflict on what it read from its snapshot.
                let latest = self.txn.get_for_update(&meta_key::hash_key(NOTICES, b"")).await?;
                latest.map(|value| parse(&value)).transpose()?.unwrap_or_default()
            } else {
                self.notices().await?
            };
            bump(&mut notices);
            self.signal(Topic::News);
            self.put_json(meta_key::hash_key(NOTICES, b""), &notices)
        })
    }

    /// Excludes other changes of accounts until this transaction ends.
    pub async fn lock_accounts(&mut self) -> Result<(), DdlError> {
        let key = meta_key::string_key(b"SqlAccountsLock");
        self.txn.get_for_update(&key).await?;
        // The write makes the commit fail if the lock was lost and another change has committed.
        self.put_json(key, &self.now())
    }

    /// The version of the system tables; 0 before the first start.
    pub async fn bootstrap_version(&mut self) -> Result<i64, DdlError> {
        self.number(&meta_key::bootstrap()).await
    }

    /// Notes the version of the system tables.
    pub fn put_bootstrap_version(&mut self, version: i64) -> Result<(), DdlError> {
        self.txn.put(meta_key::bootstrap(), version.to_string().into_bytes())?;
        Ok(())
    }

    async fn add(&mut self, key: Key, by: i64) -> Result<i64, DdlError> {
        let sum = self.number::<i64>(&key).await? + by;
        self.txn.put(key, sum.to_string().into_bytes())?;
        Ok(sum)
    }

    /// Reads a decimal counter. Those of AUTO_INCREMENT can exceed `i64`.
    async fn number<T: std::str::FromStr + Default>(&mut self, key: &Key) -> Result<T, DdlError> {
        let Some(value) = self.txn.get(key).await? else { return Ok(T::default()) };
        std::str::from_utf8(&value)
            .ok()
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| DdlError::Corrupt { what: format!("invalid counter at {key}") })
    }

    pub(crate) fn put_json<T: Serialize>(&mut self, key: Key, value: &T) -> Result<(), DdlError> {
        let json =
            serde_json::to_vec(value).map_err(|error| DdlError::Corrupt { what: error.to_string() })?;
        self.txn.put(key, json)?;
        Ok(())
    }

    pub(crate) async fn get_json<T: for<'de> Deserialize<'de>>(
        &mut self,
        key: &Key,
    ) -> Result<Option<T>, DdlError> {
        self.txn.get(key).await?.map(|value| parse(&value)).transpose()
    }

    /// What stands below a name, by ids.
    async fn by_id<T: for<'de> Deserialize<'de>>(&mut self, name: &[u8]) -> Result<Vec<(i64, T)>, DdlError> {
        let prefix = meta_key::hash_prefix(name);
        let pairs = self.txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await?;
        let id = |key: &Key| Some(i64::from_be_bytes(meta_key_field(key, &prefix)?.try_into().ok()?));
        pairs
            .iter()
            .filter_map(|(key, value)| Some((id(key)?, value)))
            .map(|(id, value)| Ok((id, parse(value)?)))
            .collect()
    }

    async fn scan_json<T: for<'de> Deserialize<'de>>(
        &mut self,
        prefix: Key,
        wanted: fn(&[u8]) -> bool,
    ) -> Result<Vec<T>, DdlError> {
        self.scan_with(prefix, wanted, parse).await
    }

    async fn scan_with<T>(
        &mut self,
        prefix: Key,
        wanted: fn(&[u8]) -> bool,
        parse: fn(&[u8]) -> Result<T, DdlError>,
    ) -> Result<Vec<T>, DdlError> {
        let pairs = self.txn.scan(prefix.clone()..prefix.prefix_next()).collect(usize::MAX).await?;
        pairs.iter().filter(|(_, value)| wanted(value)).map(|(_, value)| parse(value)).collect()
    }
}

fn job_key(queue: &[u8], id: i64) -> Key {
    meta_key::hash_key(queue, &id.to_be_bytes())
}

/// The field of a hash's key.
fn meta_key_field(key: &Key, prefix: &Key) -> Option<Vec<u8>> {
    let mut tail = key.as_bytes().strip_prefix(prefix.as_bytes())?;
    let mut field = Vec::new();
    tidewater_codec::bytes::read_bytes(&mut tail, &mut field).ok()?;
    Some(field)
}

// The largest deserializers are not generic, or every crate that awaits a method of `Meta` would compile them again.
#[inline(never)]
fn parse_table(value: &[u8]) -> Result<TableInfo, DdlError> {
    parse(value)
}

#[inline(never)]
fn parse<T: for<'de> Deserialize<'de>>(value: &[u8]) -> Result<T, DdlError> {
    serde_json::from_slice(value).map_err(|error| DdlError::Corrupt { what: error.to_string() })
}
