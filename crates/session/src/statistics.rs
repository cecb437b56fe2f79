//! Statistics of tables in memory, and their stored form in `mysql.table_stats`.

mod partitions;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_ddl::StatsScope;
use tidewater_stats::{ExtendedStats, StatsProvider, TableStats};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::from_ddl;
use crate::privileges::read_rows;
use crate::session::Session;
use crate::statements::quoted;

pub(crate) use partitions::{PartitionRecords, SampleRecord};

/// Tables whose statistics one query reads.
const LOADED_AT_ONCE: usize = 64;

/// What is known of tables. Those that were never analyzed have pseudo statistics.
#[derive(Default)]
pub(crate) struct StatsCache {
    tables: RwLock<HashMap<TableId, Arc<TableStats>>>,
    version: AtomicU64,
    /// What the newest statistics of each table have replaced.
    earlier: Mutex<HashMap<TableId, Arc<TableStats>>>,
    /// Rows that were changed since their table was analyzed.
    pub(crate) modified: Mutex<Modified>,
}

/// Counts of changed rows, by table and partition.
#[derive(Clone, Default)]
pub(crate) struct Modified {
    /// By transactions of this node, and not in the store yet.
    pub(crate) pending: BTreeMap<StatsScope, u64>,
    /// As the store had them at the last look.
    pub(crate) stored: BTreeMap<StatsScope, u64>,
}

impl Modified {
    pub(crate) fn of(&self, scope: StatsScope) -> u64 {
        [&self.pending, &self.stored].into_iter().filter_map(|counts| counts.get(&scope)).sum()
    }
}

impl StatsCache {
    /// Changes whenever statistics do.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    /// Adds the rows that a transaction has committed.
    pub(crate) fn count_modified(&self, changes: &BTreeMap<StatsScope, u64>) {
        let mut modified = self.modified.lock();
        for (scope, rows) in changes.iter().filter(|(scope, _)| !scope.table.is_temporary()) {
            *modified.pending.entry(*scope).or_default() += rows;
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

    /// The tables that had partitions when they were analyzed.
    pub(crate) fn partitioned_tables(&self) -> BTreeSet<TableId> {
        self.tables
            .read()
            .iter()
            .filter(|(_, stats)| !stats.partition_rows.is_empty())
            .map(|(id, _)| *id)
            .collect()
    }

    fn put(&self, table: TableId, stats: TableStats) {
        let version = stats.version;
        let replaced = self.tables.write().insert(table, Arc::new(stats));
        self.earlier.lock().extend(replaced.filter(|old| old.version != version).map(|old| (table, old)));
        self.version.fetch_add(1, Ordering::Relaxed);
    }

    /// Until all fit a quota, the largest statistics lose their values and keep their counts. 0 is no quota.
    pub(crate) fn shrink_to(&self, quota: usize) {
        if quota == 0 {
            return;
        }
        let mut tables = self.tables.write();
        let mut sizes: Vec<_> = tables.iter().map(|(table, stats)| (stats.memory_size(), *table)).collect();
        sizes.sort_unstable();
        let mut total: usize = sizes.iter().map(|(size, _)| size).sum();
        while total > quota
            && let Some((size, table)) = sizes.pop()
            && let Some(stats) = tables.get_mut(&table)
        {
            Arc::make_mut(stats).drop_values();
            total -= size - stats.memory_size();
            self.earlier.lock().remove(&table);
        }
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
    /// Reads the stored statistics that this node does not have yet.
    pub(crate) async fn load_statistics(self: &Arc<Self>) -> Result<(), SqlError> {
        self.load_locked_stats().await?;
        self.store_modified(BTreeMap::new()).await?;
        let (stats, mut session) = (self.stats(), self.internal_session()?);
        let stored = read_rows(&mut session, "SELECT table_id, version FROM mysql.table_stats").await?;
        let stored: BTreeMap<TableId, u64> = stored
            .iter()
            .filter_map(|row| Some((TableId(row[0].parse().ok()?), row[1].parse().ok()?)))
            .collect();
        stats.tables.write().retain(|table, _| stored.contains_key(table));
        stats.earlier.lock().retain(|table, _| stored.contains_key(table));
        let is_new = |(table, version): &(&TableId, &u64)| {
            stats.tables.read().get(table).is_none_or(|own| own.version != **version)
        };
        let wanted: Vec<String> = stored.iter().filter(is_new).map(|(table, _)| table.to_string()).collect();
        for tables in wanted.chunks(LOADED_AT_ONCE) {
            let sql = format!(
                "SELECT table_id, stats FROM mysql.table_stats WHERE table_id IN ({})",
                tables.join(", ")
            );
            for row in read_rows(&mut session, &sql).await? {
                match (row[0].parse(), TableStats::from_json(&row[1])) {
                    (Ok(table), Ok(loaded)) => self.take_stats(TableId(table), loaded).await?,
                    _ => tracing::warn!(table = row[0], "stored statistics cannot be read and are ignored"),
                }
            }
            self.fit_statistics();
        }
        session.close().await;
        stats.version.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Plans by a table's statistics from now on, and by the stored ones of the partitions that they count.
    async fn take_stats(self: &Arc<Self>, table: TableId, mut stats: TableStats) -> Result<(), SqlError> {
        if !stats.partition_rows.is_empty() {
            let known = self.stats().table_stats(table);
            stats.partitions = PartitionRecords::of(self, table)?.stats(&known.partitions).await?;
            // Their records keep dropped groups until they are analyzed.
            let is_declared = |own: &ExtendedStats| stats.extended.iter().any(|all| all.group == own.group);
            for part in stats.partitions.values_mut().filter(|part| !part.extended.iter().all(is_declared)) {
                Arc::make_mut(part).extended.retain(is_declared);
            }
        }
        self.stats().put(table, stats);
        Ok(())
    }

    /// Takes the changes that new statistics have seen off the counts: of this node, and of the store. They are of
    /// these partitions, and with `None` among them of the table as a whole.
    pub(crate) async fn forget_modified(
        &self,
        table: TableId,
        partitions: &BTreeSet<Option<PhysicalTableId>>,
        seen: &Modified,
    ) -> Result<(), SqlError> {
        let mut changes = BTreeMap::new();
        let [pending, stored] = [&seen.pending, &seen.stored].map(|counts| {
            let is_read = |scope: &StatsScope| scope.table == table && partitions.contains(&scope.partition);
            let mut read: Vec<_> =
                counts.iter().map(|(scope, rows)| (*scope, *rows)).filter(|own| is_read(&own.0)).collect();
            if !partitions.contains(&None) {
                read.push((table.into(), read.iter().map(|(_, rows)| rows).sum()));
            }
            read
        });
        changes.extend(stored.into_iter().map(|(scope, rows)| (scope, -(rows as i64))));
        let stats = self.stats();
        for (scope, rows) in pending {
            let mut modified = stats.modified.lock();
            let now = modified.pending.remove(&scope).unwrap_or(0);
            modified.pending.extend((now > rows).then(|| (scope, now - rows)));
            // Some may have gone to the store meanwhile.
            *changes.entry(scope).or_default() -= rows.saturating_sub(now) as i64;
        }
        changes.retain(|_, rows| *rows != 0);
        if changes.is_empty() { Ok(()) } else { self.store_modified(changes).await }
    }

    /// Keeps to `tidb_stats_cache_mem_quota`.
    pub(crate) fn fit_statistics(&self) {
        let quota = self.global_variable("tidb_stats_cache_mem_quota").and_then(|quota| quota.parse().ok());
        self.stats().shrink_to(quota.unwrap_or(0));
    }

    /// Adds to the store's counts of changed rows, or takes from them, and learns those of all nodes.
    pub(crate) async fn store_modified(&self, changes: BTreeMap<StatsScope, i64>) -> Result<(), SqlError> {
        let stored = self.ddl().count_modified_rows(changes).await.map_err(from_ddl)?;
        self.stats().modified.lock().stored = stored;
        Ok(())
    }
}

impl Session {
    /// Makes these the statistics of a table, on all nodes. Those of its partitions are stored before.
    pub(crate) async fn store_stats(
        &mut self,
        table: TableId,
        mut stats: TableStats,
    ) -> Result<(), SqlError> {
        stats.version = self.env.db.services.current_ts().await?.into_inner();
        let values = format!("{table}, {}, {}", stats.version, quoted(&stats.to_json()));
        let mut session = self.env.db.internal_session()?;
        session.query(&format!("REPLACE INTO mysql.table_stats VALUES ({values})")).await?;
        session.close().await;
        if !self.env.db.stats().table_stats(table).partition_rows.is_empty() {
            PartitionRecords::of(&self.env.db, table)?.keep_only(stats.partition_rows.keys()).await?;
        }
        self.env.db.take_stats(table, stats).await?;
        self.env.db.fit_statistics();
        self.env.db.notify(|notices| notices.statistics += 1).await
    }
}
