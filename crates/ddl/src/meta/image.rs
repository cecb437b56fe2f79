//! The stored schema as plain keys and values, for backups that are read without a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_catalog::{ColumnarReplica, DbInfo, ProgramInfo, TableInfo};
use tidewater_codec::{DbId, Key, TableId, meta_key, physical_key};
use tidewater_table::Sequences;
use tidewater_txn::Snapshot;

use super::columnar::REPLICAS;
use super::materialized_views::{DEFINITIONS, definition_key};
use super::pending::STAGED_TABLES;
use super::{DELETE_RANGES, DeleteRange, job_key, parse, parse_table, programs};
use crate::error::DdlError;
use crate::staged_tables::StagedRecord;

/// The records that define databases, tables, programs and their counters at one time.
#[derive(Default)]
pub struct SchemaImage {
    records: BTreeMap<Key, Bytes>,
    /// The ranges whose deletion was finished or cancelled.
    dequeued: Vec<DeleteRange>,
}

impl SchemaImage {
    /// Returns the key ranges of the records.
    pub fn ranges() -> Vec<Range<Key>> {
        // Up to eight bytes at the start of a hash's name are stored unchanged.
        let families = [&b"mDB"[..], b"mPrograms", b"mSequence"].map(Key::new);
        let hashes = [REPLICAS, DEFINITIONS, DELETE_RANGES, STAGED_TABLES].map(meta_key::hash_prefix);
        families.into_iter().chain(hashes).map(with_prefix).collect()
    }

    /// Reads the records of a cluster.
    pub fn read(snapshot: &Snapshot) -> BoxFuture<'_, Result<Self, DdlError>> {
        Box::pin(async move {
            let mut image = Self::default();
            for range in Self::ranges() {
                image.records.extend(snapshot.scan(range).collect(usize::MAX).await?);
            }
            Ok(image)
        })
    }

    /// Sets or deletes a record.
    pub fn apply(&mut self, key: Key, value: Option<Bytes>) -> Result<(), DdlError> {
        if let Some(value) = value {
            // The value may be a small part of a large buffer.
            self.records.insert(key, Bytes::copy_from_slice(&value));
        } else if let Some(old) = self.records.remove(&key)
            && with_prefix(meta_key::hash_prefix(DELETE_RANGES)).contains(&key)
        {
            self.dequeued.push(parse(&old)?);
        }
        Ok(())
    }

    /// Returns all databases.
    pub fn databases(&self) -> Result<Vec<DbInfo>, DdlError> {
        self.objects(meta_key::databases()).map(parse).collect()
    }

    /// Returns the tables, views and sequences of a database in the order of their IDs.
    pub fn tables(&self, database: DbId) -> Result<Vec<TableInfo>, DdlError> {
        let mut tables =
            self.objects(meta_key::tables(database)).map(parse_table).collect::<Result<Vec<_>, _>>()?;
        tables.sort_by_key(|table| table.id);
        Ok(tables)
    }

    /// Returns the routines and events of a database.
    pub fn programs(&self, database: DbId) -> Result<Vec<ProgramInfo>, DdlError> {
        self.objects(programs::prefix(database)).map(parse).collect()
    }

    /// Returns the replica setting of a table.
    pub fn columnar_replica(&self, table: TableId) -> Result<Option<ColumnarReplica>, DdlError> {
        self.records.get(&job_key(REPLICAS, table.0)).map(|value| parse(value)).transpose()
    }

    /// Returns the counters of the table `from` under the keys of the table `to`, and likewise its definition if it is
    /// a materialized view.
    pub fn counters(&self, from: (DbId, TableId), to: (DbId, TableId)) -> Vec<(Key, Bytes)> {
        let keys = side_keys(from).into_iter().zip(side_keys(to));
        keys.filter_map(|(from, to)| Some((to, self.records.get(&from)?.clone()))).collect()
    }

    /// Returns the records of a database and some of its tables.
    pub fn records(&self, database: DbId, tables: &[TableInfo], with_programs: bool) -> Vec<(&Key, &Bytes)> {
        let mut keys = vec![meta_key::database(database)];
        for table in tables {
            keys.extend([meta_key::table(database, table.id), job_key(REPLICAS, table.id.0)]);
            keys.extend(side_keys((database, table.id)));
        }
        let programs = self.records.range(with_prefix(programs::prefix(database))).filter(|_| with_programs);
        keys.iter().filter_map(|key| self.records.get_key_value(key)).chain(programs).collect()
    }

    /// Returns the ranges that garbage collection destroyed in the history that was passed to [`Self::apply`].
    pub fn destroyed_ranges(&self) -> Result<Vec<Range<Key>>, DdlError> {
        // FLASHBACK also dequeues ranges. Its table is then staged, and later published.
        let mut tables = Vec::new();
        for staged in self.objects(meta_key::hash_prefix(STAGED_TABLES)) {
            tables.push(parse::<StagedRecord>(staged)?.table);
        }
        for database in self.databases()? {
            tables.extend(self.tables(database.id)?);
        }
        let live: BTreeSet<Key> = tables
            .iter()
            .flat_map(TableInfo::all_physical_tables)
            .map(|id| physical_key::table_range(id).start)
            .collect();
        let ranges = self.dequeued.iter().map(|range| Key::new(&range.start[..])..Key::new(&range.end[..]));
        Ok(ranges.filter(|range| !live.contains(&range.start)).collect())
    }

    /// Counters share the prefixes of the JSON objects.
    fn objects(&self, prefix: Key) -> impl Iterator<Item = &[u8]> {
        self.records
            .range(with_prefix(prefix))
            .map(|(_, value)| &value[..])
            .filter(|value| value.starts_with(b"{"))
    }
}

/// The records that follow a table to a new ID.
fn side_keys((database, table): (DbId, TableId)) -> [Key; 4] {
    [
        meta_key::auto_increment(database, table),
        meta_key::row_id(database, table),
        Sequences::key(table),
        definition_key(table),
    ]
}

fn with_prefix(prefix: Key) -> Range<Key> {
    let end = prefix.prefix_next();
    prefix..end
}
