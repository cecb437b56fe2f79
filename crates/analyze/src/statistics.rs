//! Statistics of tables in memory, and their stored form in `mysql.table_stats`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::{Mutex, RwLock};
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_ddl::StatsScope;
use tidewater_resource::internal::memory::budget;
use tidewater_statement::Services;
use tidewater_statement::error::from_ddl;
use tidewater_stats::{ExtendedStats, StatsProvider, TableStats};
use tidewater_types::SqlError;

use crate::jobs::{AnalyzeJob, AnalyzeJobs};
use crate::locks::lock_id;
use crate::partition_records::PartitionRecords;
use crate::provisional::Provisional;

/// Tables whose statistics one query reads.
pub(crate) const LOADED_AT_ONCE: usize = 16;
/// Without a quota of their own, statistics get this fraction of the memory limit.
const MEMORY_DIVISOR: u64 = 8;

/// The statistics state of one SQL node. Tables that were never analyzed have pseudo statistics.
#[derive(Default)]
pub struct Statistics {
    tables: RwLock<HashMap<TableId, Arc<TableStats>>>,
    /// The memory size of `tables`. It changes under their write lock.
    bytes: AtomicUsize,
    version: AtomicU64,
    /// What the newest statistics of each table have replaced.
    earlier: Mutex<HashMap<TableId, Arc<TableStats>>>,
    /// Rows that were changed since their table was analyzed.
    pub(crate) modified: Mutex<Modified>,
    /// The tables and partitions of LOCK STATS, by [`lock_id`].
    locked: RwLock<BTreeSet<i64>>,
    pub(crate) jobs: AnalyzeJobs,
    pub(crate) provisional: Provisional,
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

impl Statistics {
    /// Changes whenever statistics do.
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Relaxed)
    }

    pub(crate) fn invalidate_plans(&self) {
        self.version.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds the rows that a transaction has committed.
    pub fn count_modified(&self, changes: &BTreeMap<StatsScope, u64>) {
        let mut modified = self.modified.lock();
        for (scope, rows) in changes.iter().filter(|(scope, _)| !scope.table.is_temporary()) {
            *modified.pending.entry(*scope).or_default() += rows;
        }
    }

    /// Returns the number of rows changed since the last ANALYZE.
    pub fn modified_rows(&self, scope: StatsScope) -> u64 {
        self.modified.lock().of(scope)
    }

    /// Whether LOCK STATS protects the statistics of a table or partition.
    pub fn is_locked(&self, scope: StatsScope) -> bool {
        self.locked.read().contains(&lock_id(scope))
    }

    /// Returns the latest runs of ANALYZE on this node, newest first.
    pub fn jobs(&self) -> Vec<AnalyzeJob> {
        self.jobs.list()
    }

    /// Rows of a table, if it was analyzed.
    pub fn row_count(&self, table: TableId) -> Option<u64> {
        self.tables.read().get(&table).map(|stats| stats.row_count.max(0.0) as u64)
    }

    /// Rows of one of its partitions.
    pub fn partition_rows(&self, table: TableId, partition: PhysicalTableId) -> Option<u64> {
        self.tables.read().get(&table)?.partition_rows.get(&partition).copied()
    }

    /// The tables that had at least this many rows when they were analyzed.
    pub(crate) fn tables_of_at_least(&self, rows: u64) -> Vec<TableId> {
        let tables = self.tables.read();
        tables.iter().filter(|(_, stats)| stats.row_count >= rows as f64).map(|(id, _)| *id).collect()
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
        let (version, size) = (stats.version, stats.memory_size());
        let mut tables = self.tables.write();
        let replaced = tables.insert(table, Arc::new(stats));
        self.bytes.fetch_add(size, Ordering::Relaxed);
        self.bytes.fetch_sub(replaced.as_ref().map_or(0, |old| old.memory_size()), Ordering::Relaxed);
        drop(tables);
        self.provisional.forget(table);
        self.earlier.lock().extend(replaced.filter(|old| old.version != version).map(|old| (table, old)));
        self.invalidate_plans();
    }

    fn retain(&self, is_kept: impl Fn(&TableId) -> bool) {
        for (_, removed) in self.tables.write().extract_if(|table, _| !is_kept(table)) {
            self.bytes.fetch_sub(removed.memory_size(), Ordering::Relaxed);
        }
        self.earlier.lock().retain(|table, _| is_kept(table));
    }

    /// If all exceed a quota, the largest statistics lose their values and keep their counts. Those of dropped tables
    /// go first.
    fn shrink_to(&self, quota: usize, is_dropped: impl Fn(TableId) -> bool) {
        if self.bytes.load(Ordering::Relaxed) <= quota {
            return;
        }
        let mut tables = self.tables.write();
        let mut sizes: Vec<_> =
            tables.iter().map(|(table, stats)| (is_dropped(*table), stats.memory_size(), *table)).collect();
        sizes.sort_unstable();
        let mut total: usize = sizes.iter().map(|(_, size, _)| size).sum();
        // The margin spares the next tables another pass over all.
        while total > quota - quota / 8
            && let Some((_, size, table)) = sizes.pop()
            && let Some(stats) = tables.get_mut(&table)
        {
            Arc::make_mut(stats).drop_values();
            total -= size - stats.memory_size();
            self.earlier.lock().remove(&table);
        }
        self.bytes.store(total, Ordering::Relaxed);
        self.invalidate_plans();
    }

    /// The newest statistics, those before them, or the guesses from before the first.
    pub fn of_version(&self, table: TableId, version: u64) -> Option<Arc<TableStats>> {
        let earlier = self.earlier.lock().get(&table).cloned();
        [self.table_stats(table), Arc::new(TableStats::pseudo())]
            .into_iter()
            .chain(earlier)
            .find(|stats| stats.version == version)
    }
}

impl StatsProvider for Statistics {
    fn is_unchanged(&self, table: TableId) -> bool {
        self.modified_rows(table.into()) == 0
    }

    fn written_rows(&self, table: TableId) -> u64 {
        self.modified_rows(table.into())
    }

    fn provisional_stats(&self, table: TableId) -> Option<Arc<TableStats>> {
        self.provisional.request(table)
    }

    fn table_stats(&self, table: TableId) -> Arc<TableStats> {
        match self.tables.read().get(&table) {
            Some(stats) => Arc::clone(stats),
            None => Arc::new(TableStats::pseudo()),
        }
    }
}

impl Statistics {
    /// Reads the locks now if another node may have just changed them.
    pub(crate) async fn catch_up_with_locks(&self, services: &Services) -> Result<(), SqlError> {
        if services.ddl.is_one_of_several() { self.reload_locks(services).await } else { Ok(()) }
    }

    /// Returns the counts of changed rows, with those that other nodes have stored since the last look.
    pub(crate) async fn current_modified(&self, services: &Services) -> Result<Modified, SqlError> {
        if services.ddl.is_one_of_several() {
            self.store_modified(services, BTreeMap::new()).await?;
        }
        Ok(self.modified.lock().clone())
    }

    async fn reload_locks(&self, services: &Services) -> Result<(), SqlError> {
        let locked = services.system_sql()?.query("SELECT table_id FROM mysql.stats_table_locked").await?;
        *self.locked.write() = locked.iter().filter_map(|row| row[0].parse().ok()).collect();
        Ok(())
    }

    /// Reads the stored statistics that this node does not have yet.
    pub async fn reload(&self, services: &Services) -> Result<(), SqlError> {
        self.reload_locks(services).await?;
        let mut session = services.system_sql()?;
        self.store_modified(services, BTreeMap::new()).await?;
        let stored = session.query("SELECT table_id, version FROM mysql.table_stats").await?;
        let stored: BTreeMap<TableId, u64> = stored
            .iter()
            .filter_map(|row| Some((TableId(row[0].parse().ok()?), row[1].parse().ok()?)))
            .collect();
        self.retain(|table| stored.contains_key(table));
        let is_new = |(table, version): &(&TableId, &u64)| {
            self.tables.read().get(table).is_none_or(|own| own.version != **version)
        };
        let wanted: Vec<String> = stored.iter().filter(is_new).map(|(table, _)| table.to_string()).collect();
        for tables in wanted.chunks(LOADED_AT_ONCE) {
            let sql = format!(
                "SELECT table_id, stats FROM mysql.table_stats WHERE table_id IN ({})",
                tables.join(", ")
            );
            for row in session.query(&sql).await? {
                match (row[0].parse(), TableStats::from_json(&row[1])) {
                    (Ok(table), Ok(loaded)) => self.take_stats(services, TableId(table), loaded).await?,
                    _ => tracing::warn!(table = row[0], "ignoring unreadable stored statistics"),
                }
            }
            self.fit_statistics(services);
        }
        self.invalidate_plans();
        Ok(())
    }

    /// Forgets the provisional statistics of the other tables, and the requests for them.
    #[doc(hidden)]
    pub fn retain_provisional(&self, is_kept: impl Fn(TableId) -> bool) {
        self.provisional.retain(is_kept);
    }

    /// Frees the statistics of dropped tables once garbage collection has deleted the stored ones.
    #[doc(hidden)]
    pub async fn release_dropped(&self, services: &Services) -> Result<(), SqlError> {
        let schema = services.schema();
        let mut dropped: BTreeSet<_> =
            self.tables.read().keys().copied().filter(|table| schema.table_by_id(*table).is_none()).collect();
        if !dropped.is_empty() {
            for row in services.system_sql()?.query("SELECT table_id FROM mysql.table_stats").await? {
                dropped.remove(&TableId(row[0].parse().unwrap_or_default()));
            }
            self.retain(|table| !dropped.contains(table));
        }
        Ok(())
    }

    /// Plans by a table's statistics from now on, and by the stored ones of the partitions that they count.
    pub(crate) async fn take_stats(
        &self,
        services: &Services,
        table: TableId,
        mut stats: TableStats,
    ) -> Result<(), SqlError> {
        if !stats.partition_rows.is_empty() {
            let known = self.table_stats(table);
            stats.partitions = PartitionRecords::of(services, table)?.stats(&known.partitions).await?;
            // Their records keep dropped groups until they are analyzed.
            let is_declared = |own: &ExtendedStats| stats.extended.iter().any(|all| all.group == own.group);
            for part in stats.partitions.values_mut().filter(|part| !part.extended.iter().all(is_declared)) {
                Arc::make_mut(part).extended.retain(is_declared);
            }
        }
        self.put(table, stats);
        Ok(())
    }

    /// Takes the changes that new statistics have seen off the counts: of this node, and of the store. They are of
    /// these partitions, and with `None` among them of the table as a whole.
    pub(crate) async fn forget_modified(
        &self,
        services: &Services,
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

        for (scope, rows) in pending {
            let mut modified = self.modified.lock();
            let now = modified.pending.remove(&scope).unwrap_or(0);
            modified.pending.extend((now > rows).then(|| (scope, now - rows)));
            // Some may have gone to the store meanwhile.
            *changes.entry(scope).or_default() -= rows.saturating_sub(now) as i64;
        }
        changes.retain(|_, rows| *rows != 0);
        if changes.is_empty() { Ok(()) } else { self.store_modified(services, changes).await }
    }

    /// Keeps to `tidb_stats_cache_mem_quota` or, if that is 0, to a share of the memory limit.
    pub(crate) fn fit_statistics(&self, services: &Services) {
        let quota =
            services.global_variable("tidb_stats_cache_mem_quota").and_then(|quota| quota.parse().ok());
        let quota =
            quota.filter(|quota| *quota > 0).unwrap_or_else(|| budget().share(MEMORY_DIVISOR, 0, u64::MAX));
        let schema = services.schema();
        self.shrink_to(usize::try_from(quota).unwrap_or(usize::MAX), |id| schema.table_by_id(id).is_none());
    }

    /// Adds to the store's counts of changed rows, or takes from them, and learns those of all nodes.
    pub(crate) async fn store_modified(
        &self,
        services: &Services,
        changes: BTreeMap<StatsScope, i64>,
    ) -> Result<(), SqlError> {
        let stored = services.ddl.count_modified_rows(changes).await.map_err(from_ddl)?;
        self.modified.lock().stored = stored;
        Ok(())
    }

    /// Makes these the statistics of a table, on all nodes. Those of its partitions are stored before.
    pub(crate) async fn store_stats(
        &self,
        services: &Services,
        table: TableId,
        mut stats: TableStats,
    ) -> Result<(), SqlError> {
        stats.version = services.current_ts().await?.into_inner();
        let sql = format!("REPLACE INTO mysql.table_stats VALUES ({table}, {}, ?)", stats.version);
        services.system_sql()?.execute(&sql, &[Some(stats.to_json())]).await?;
        if !self.table_stats(table).partition_rows.is_empty() {
            PartitionRecords::of(services, table)?.keep_only(stats.partition_rows.keys()).await?;
        }
        self.take_stats(services, table, stats).await?;
        self.fit_statistics(services);
        services.notify(|notices| notices.statistics += 1).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn analyzed(version: u64, row_count: f64) -> TableStats {
        TableStats { version, row_count, pseudo: false, ..TableStats::pseudo() }
    }

    #[test]
    fn one_earlier_version_is_kept_and_survives_a_reload() {
        let (statistics, table) = (Statistics::default(), TableId(1));
        assert_eq!(statistics.row_count(table), None);
        for version in [1, 2, 3, 3] {
            statistics.put(table, analyzed(version, 10.0 * version as f64));
        }
        let rows = [1, 2, 3].map(|version| Some(statistics.of_version(table, version)?.row_count));
        assert_eq!(rows, [None, Some(20.0), Some(30.0)]);
    }

    #[test]
    fn the_size_follows_replaced_and_removed_tables() {
        let (statistics, size) = (Statistics::default(), analyzed(1, 1.0).memory_size());
        [1, 2, 2, 3].into_iter().for_each(|table| statistics.put(TableId(table), analyzed(1, 1.0)));
        statistics.retain(|table| *table != TableId(3));
        assert_eq!(statistics.bytes.load(Ordering::Relaxed), 2 * size);
        let version = statistics.version();
        statistics.shrink_to(2 * size, |_| false);
        assert_eq!(statistics.version(), version, "statistics that fit invalidate no plan");
    }

    #[test]
    fn modified_rows_include_stored_counts_and_exclude_temporary_tables() {
        let (statistics, scopes) =
            (Statistics::default(), [TableId(1), TableId(2).temporary()].map(StatsScope::from));
        statistics.modified.lock().stored.insert(scopes[0], 100);
        statistics.count_modified(&scopes.map(|scope| (scope, 7)).into());
        assert_eq!(scopes.map(|scope| statistics.modified_rows(scope)), [107, 0]);
        assert_eq!(scopes.map(|scope| statistics.is_unchanged(scope.table)), [false, true]);
    }

    #[test]
    fn a_locked_partition_does_not_lock_the_table_that_has_its_id() {
        let (statistics, partition) =
            (Statistics::default(), StatsScope::partition(TableId(1), PhysicalTableId(2)));
        statistics.locked.write().insert(lock_id(partition));
        let scopes = [partition, TableId(1).into(), TableId(2).into()];
        assert_eq!(scopes.map(|scope| statistics.is_locked(scope)), [true, false, false]);
    }
}
