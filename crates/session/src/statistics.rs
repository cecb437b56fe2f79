//! Statistics of tables in memory, and their stored form in `mysql.table_stats`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_types::{Datum, FieldType, SqlError};

use crate::database::Database;

/// What is known of tables. Those that were never analyzed have pseudo statistics.
#[derive(Default)]
pub(crate) struct StatsCache {
    tables: RwLock<HashMap<TableId, Arc<TableStats>>>,
    version: AtomicU64,
    /// What the newest statistics of each table have replaced.
    earlier: Mutex<HashMap<TableId, Arc<TableStats>>>,
    /// Rows that transactions of this node have changed since it analyzed their table.
    pub(crate) modified: Mutex<BTreeMap<TableId, u64>>,
}

impl StatsCache {
    /// Changes whenever statistics do.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    /// Adds the rows that a transaction has committed.
    pub(crate) fn count_modified(&self, changes: &BTreeMap<TableId, u64>) {
        let mut modified = self.modified.lock();
        for (table, rows) in changes.iter().filter(|(table, _)| !table.is_temporary()) {
            *modified.entry(*table).or_default() += rows;
        }
    }

    /// Rows of a table, if it was analyzed.
    pub(crate) fn row_count(&self, table: TableId) -> Option<u64> {
        self.tables.read().get(&table).map(|stats| stats.row_count.max(0.0) as u64)
    }

    /// Rows of one of its partitions.
    pub(crate) fn partition_rows(&self, table: TableId, partition: PhysicalTableId) -> Option<u64> {
        self.tables.read().get(&table)?.partition_rows.get(&partition).copied()
    }

    pub(crate) fn put(&self, table: TableId, stats: TableStats) {
        let version = stats.version;
        let replaced = self.tables.write().insert(table, Arc::new(stats));
        self.earlier.lock().extend(replaced.filter(|old| old.version != version).map(|old| (table, old)));
        self.version.fetch_add(1, Ordering::Relaxed);
    }

    /// The newest statistics, those before them, or the guesses from before the first.
    pub(crate) fn of_version(&self, table: TableId, version: u64) -> Option<Arc<TableStats>> {
        let earlier = self.earlier.lock().get(&table).cloned();
        [self.table_stats(table), Arc::new(TableStats::pseudo())]
            .into_iter()
            .chain(earlier)
            .find(|stats| stats.version == version)
    }
}

impl StatsProvider for StatsCache {
    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        match self.tables.read().get(&table) {
            Some(stats) => Arc::clone(stats),
            None => Arc::new(TableStats::pseudo()),
        }
    }
}

impl Database {
    /// Reads the stored statistics.
    pub(crate) async fn load_statistics(self: &Arc<Self>) -> Result<(), SqlError> {
        self.load_locked_stats().await?;
        let mut loaded = BTreeMap::new();
        let mut session = self.internal_session()?;
        let (_, chunks) = session.query("SELECT table_id, stats FROM mysql.table_stats").await?;
        for chunk in chunks {
            for row in 0..chunk.num_rows() {
                let Datum::Int(table) = chunk.datum(row, 0, &FieldType::int()) else { continue };
                let Datum::Bytes(json) = chunk.datum(row, 1, &FieldType::string()) else { continue };
                match std::str::from_utf8(&json).ok().and_then(|json| TableStats::from_json(json).ok()) {
                    Some(stats) => drop(loaded.insert(TableId(table), stats)),
                    None => tracing::warn!(table, "stored statistics cannot be read and are ignored"),
                }
            }
        }
        session.close().await;
        self.stats().tables.write().retain(|table, _| loaded.contains_key(table));
        self.stats().earlier.lock().retain(|table, _| loaded.contains_key(table));
        loaded.into_iter().for_each(|(table, stats)| self.stats().put(table, stats));
        self.stats().version.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
