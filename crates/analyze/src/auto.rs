//! Analyzes the tables and partitions whose rows have changed enough, and tables that have a new index or other
//! partitions, the neediest first.
//!
//! Every SQL node adds its changes to counts in the store. The node that owns schema changes reads these, and analyzes
//! one table at a time with one request at a time, within a window of the day and while the node is not busy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::TableInfo;
use tidewater_codec::TableId;
use tidewater_ddl::StatsScope;
use tidewater_statement::{Services, StatementContext};
use tidewater_stats::StatsProvider;
use tidewater_sysvars::minute_of_day;
use tidewater_types::SqlError;

use crate::analyze::{AnalyzeHost, analyze_one};
use crate::partition_records::PartitionRecords;
use crate::statistics::{Modified, Statistics};

/// A table with fewer changed rows is analyzed only if it is small and its database has a large table.
const MODIFIED_ROWS_MIN: u64 = 1000;
/// A join with a table of this size is slow if the sizes of the small tables in it are guessed.
const LARGE_TABLE_ROWS: u64 = 10_000;
/// Fewer are added to the store's count only in every so many intervals.
const STORED_ROWS_MIN: u64 = 100;
const STORE_ALL_INTERVALS: u32 = 20;
/// A table that is still being written, as by a load, is left alone for so many intervals. So is a busy node.
const BUSY_INTERVALS_MAX: u32 = 100;
const MINUTES_OF_DAY: i64 = 24 * 60;

/// Opens an internal session that shows a statement in the process list and sends one request at a time.
pub type OpenSession<'a> =
    dyn Fn(&str) -> Result<(StatementContext, Box<dyn AnalyzeHost>), SqlError> + Sync + 'a;

/// What automatic ANALYZE remembers between rounds.
#[derive(Default)]
pub struct AutoAnalyzer {
    queue: Queue,
    altered: Altered,
    /// The small tables that were once analyzed without delay. Those that are only updated then wait like any other.
    hastened: BTreeSet<TableId>,
    interval: u32,
    busy_intervals: u32,
}

impl AutoAnalyzer {
    /// The pause between rounds.
    pub const INTERVAL: Duration = Duration::from_secs(3);

    /// Runs one round, on every node. `is_busy` says that clients occupy all threads. A step that fails does not
    /// stop the others, and a later round repeats it. Returns the first failure.
    pub fn round<'a>(
        &'a mut self,
        services: &'a Services,
        stats: &'a Statistics,
        is_busy: bool,
        open: &'a OpenSession<'_>,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let Self { queue, altered, hastened, interval, busy_intervals } = self;
            let rows_min = if *interval == 0 { 1 } else { STORED_ROWS_MIN };
            *interval = (*interval + 1) % STORE_ALL_INTERVALS;
            let mut outcome = store_counts(services, stats, rows_min)
                .await
                .map_err(|error| failed("store the counts of changed rows", error));
            if !services.ddl.is_owner() {
                return outcome;
            }
            let (mut changed, mut need) = (BTreeMap::new(), BTreeMap::new());
            for (scope, rows) in outdated(services, stats) {
                *changed.entry(scope.table).or_default() += rows;
                let most: &mut f64 = need.entry(scope.table).or_default();
                *most = most.max(changed_share(stats, scope));
            }
            let refreshed = altered.refresh(services, stats).await;
            outcome = outcome
                .and(refreshed.map_err(|error| failed("delete the samples of a dropped table", error)));
            // They count as being written while their description changes.
            altered.tables.iter().for_each(|(table, when)| _ = changed.entry(*table).or_insert(*when));
            // Plans that scan a table of a few rows would go on scanning it for as long as it is being filled.
            let outgrown: Vec<_> = changed
                .keys()
                .copied()
                .filter(|table| may_be_outgrown(stats, *table) && !hastened.contains(table))
                .collect();
            let mut due = queue.due(changed);
            // A schema change uses all cores, and may outdate the statistics again.
            let is_busy = is_busy || services.ddl.has_awaited_jobs();
            *busy_intervals = if is_busy { *busy_intervals + 1 } else { 0 };
            if !is_in_window(services) {
                return outcome;
            }
            if (1..BUSY_INTERVALS_MAX).contains(busy_intervals) {
                due.clear();
            }
            due.sort_by_key(|table| std::cmp::Reverse(need.get(table).map(|share| share.to_bits())));
            let schema = services.schema();
            hastened.retain(|table| schema.table_by_id(*table).is_some());
            hastened.extend(&outgrown);
            due.retain(|table| !outgrown.contains(table));
            for table in outgrown.into_iter().chain(due) {
                let analyzed = analyze(services, stats, table, open).await;
                outcome = outcome
                    .and(analyzed.map_err(|error| failed(&format!("analyze table {}", table.0), error)));
            }
            outcome
        })
    }
}

fn failed(step: &str, error: SqlError) -> SqlError {
    SqlError { message: format!("failed to {step}: {}", error.message), ..error }
}

/// Moves this node's counts of at least so many rows to the store.
async fn store_counts(services: &Services, stats: &Statistics, rows_min: u64) -> Result<(), SqlError> {
    let mut moved = BTreeMap::<StatsScope, u64>::new();
    // The counts of partitions follow that of their table, and move with it.
    stats.modified.lock().pending.retain(|scope, rows| {
        let moves = *rows >= rows_min || moved.contains_key(&scope.table.into());
        moved.extend(moves.then_some((*scope, *rows)));
        !moves
    });
    let hears_of_others = services.ddl.is_one_of_several() && services.ddl.is_owner();
    if moved.is_empty() && !hears_of_others {
        return Ok(());
    }
    let stored = stats
        .store_modified(services, moved.iter().map(|(table, rows)| (*table, *rows as i64)).collect())
        .await;
    stored.inspect_err(|_| stats.count_modified(&moved))
}

/// Changed rows for each row that the statistics know of.
fn changed_share(stats: &Statistics, scope: StatsScope) -> f64 {
    let modified = stats.modified.lock().of(scope);
    let rows =
        scope.partition.map_or(stats.row_count(scope.table), |id| stats.partition_rows(scope.table, id));
    modified as f64 / rows.unwrap_or(0).max(1) as f64
}

/// The tables and partitions whose statistics are outdated and not locked, each with its changed rows.
fn outdated(services: &Services, stats: &Statistics) -> BTreeMap<StatsScope, u64> {
    let ratio =
        services.global_variable("tidb_auto_analyze_ratio").and_then(|text| text.parse().ok()).unwrap_or(0.5);
    let schema = services.schema();
    let home = |table| schema.located_table(table).map(|(home, _)| home.lower());
    // ANALYZE itself writes to the system tables, so they would be outdated again after every round.
    let with_large: BTreeSet<_> = stats
        .tables_of_at_least(LARGE_TABLE_ROWS)
        .into_iter()
        .filter_map(home)
        .filter(|home| *home != "mysql")
        .collect();
    let is_small_beside_large = |scope: &StatsScope| {
        scope.partition.is_none()
            && stats.row_count(scope.table) < Some(MODIFIED_ROWS_MIN)
            && home(scope.table).is_some_and(|home| with_large.contains(home))
    };
    let Modified { stored: mut counts, pending } = stats.modified.lock().clone();
    // Small counts reach the store only once a minute. That limits how often a small table is analyzed, but should not
    // delay its first statistics.
    for (scope, rows) in pending {
        if is_small_beside_large(&scope) && stats.row_count(scope.table).is_none() {
            *counts.entry(scope).or_default() += rows;
        }
    }
    counts.retain(|scope, rows| {
        (*rows >= MODIFIED_ROWS_MIN || (*rows > 0 && is_small_beside_large(scope)))
            && changed_share(stats, *scope) >= ratio
            && !stats.is_locked(*scope)
    });
    counts
}

/// Whether a table was small when it was analyzed, and has had enough changes to be large now.
fn may_be_outgrown(stats: &Statistics, table: TableId) -> bool {
    stats.row_count(table).is_some_and(|rows| rows < MODIFIED_ROWS_MIN)
        && stats.modified_rows(table.into()) >= MODIFIED_ROWS_MIN
}

/// Whether an analyzed table of some size has an index that was not there then, a column of another type, or other
/// partitions.
fn is_altered(stats: &Statistics, table: &TableInfo) -> bool {
    stats.row_count(table.id) >= Some(MODIFIED_ROWS_MIN) && {
        let stats = stats.table_stats(table.id);
        let is_new = |index: &tidewater_catalog::IndexInfo| !stats.indices.contains_key(&index.id);
        let partitions = || table.partitions().iter().map(|own| own.id).collect::<BTreeSet<_>>();
        // A change of type replaces the column.
        let is_retyped = || {
            stats.columns.keys().any(|id| table.column_by_id(*id).is_none())
                && table.public_columns().any(|column| Some(&column.id) > stats.columns.keys().next_back())
        };
        stats.version < table.update_ts
            && (table.ordered_indices().any(is_new)
                || is_retyped()
                || partitions().iter().ne(stats.partition_rows.keys()))
    }
}

/// What schema changes have done to analyzed tables, found anew when the schema or the statistics have changed.
#[derive(Default)]
struct Altered {
    versions: (i64, u64),
    /// Each with the time of its last change.
    tables: BTreeMap<TableId, u64>,
    /// Dropped tables whose samples are deleted.
    purged: BTreeSet<TableId>,
}

impl Altered {
    async fn refresh(&mut self, services: &Services, stats: &Statistics) -> Result<(), SqlError> {
        if self.versions == (services.schema().version(), stats.version()) {
            return Ok(());
        }
        // In this order no table is newer than the schema.
        let (version, partitioned, schema) = (stats.version(), stats.partitioned_tables(), services.schema());
        let tables = schema.databases().flat_map(|home| schema.tables(home.name.lower()));
        self.tables = tables
            .filter(|table| is_altered(stats, table))
            .map(|table| (table.id, table.update_ts))
            .collect();
        let dropped: BTreeSet<_> =
            partitioned.into_iter().filter(|id| schema.table_by_id(*id).is_none()).collect();
        for table in dropped.difference(&self.purged) {
            PartitionRecords::of(services, *table)?.clear().await?;
        }
        (self.versions, self.purged) = ((schema.version(), version), dropped);
        Ok(())
    }
}

fn is_in_window(services: &Services) -> bool {
    let [start, end] = ["tidb_auto_analyze_start_time", "tidb_auto_analyze_end_time"]
        .map(|name| services.global_variable(name).as_deref().and_then(minute_of_day));
    let now = services.clock.now_micros() / 60_000_000;
    start.zip(end).is_none_or(|(start, end)| is_between(now, start, end))
}

/// A window may span midnight.
fn is_between(minute: i64, start: i64, end: i64) -> bool {
    (minute - start).rem_euclid(MINUTES_OF_DAY) <= (end - start).rem_euclid(MINUTES_OF_DAY)
}

async fn analyze(
    services: &Services,
    stats: &Statistics,
    table: TableId,
    open: &OpenSession<'_>,
) -> Result<(), SqlError> {
    let schema = services.schema();
    let Some((home, table)) = schema.located_table(table) else { return Ok(()) };
    // A client may have analyzed it while it waited for its turn.
    let scopes: Vec<_> =
        outdated(services, stats).into_keys().filter(|scope| scope.table == table.id).collect();
    let is_wanted = services.variables.is_on("tidb_enable_auto_analyze")
        && !stats.is_locked(table.id.into())
        && (!scopes.is_empty() || is_altered(stats, table));
    if !is_wanted || services.ddl.is_stopped() {
        return Ok(());
    }
    let (cx, mut host) = open(&format!("ANALYZE TABLE {home}.{} /* automatic */", table.name))?;
    // `None` if the table as a whole is outdated.
    let partitions: Option<BTreeSet<_>> = scopes.iter().map(|scope| scope.partition).collect();
    analyze_one(
        &cx,
        stats,
        &mut *host,
        home.as_str(),
        table,
        partitions.as_ref().filter(|_| table.partition.is_some()),
        &[],
    )
    .await
}

/// For each outdated table its changed rows at the last look, and for how many looks it has waited.
#[derive(Default)]
struct Queue(BTreeMap<TableId, (u64, u32)>);

impl Queue {
    fn due(&mut self, outdated: BTreeMap<TableId, u64>) -> Vec<TableId> {
        let (before, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for (table, rows) in outdated {
            match before.get(&table).copied().unwrap_or_default() {
                (known, waited) if known == rows || waited == BUSY_INTERVALS_MAX => {
                    due.push(table);
                    // It stays due until it is analyzed.
                    self.0.insert(table, (rows, waited));
                }
                (_, waited) => drop(self.0.insert(table, (rows, waited + 1))),
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_told_in_any_zone_and_may_span_midnight() {
        let [start, end] = ["00:30 +0130", "2:00"].map(|text| minute_of_day(text).unwrap());
        assert_eq!((start, end), (23 * 60, 120));
        let inside =
            [22 * 60, 23 * 60, 0, 120, 121].map(|minute| is_between(5 * MINUTES_OF_DAY + minute, start, end));
        assert_eq!(inside, [false, true, true, true, false]);
        assert!(["24:00", "1:60", "noon", "1:00 +9999", ""].iter().all(|text| minute_of_day(text).is_none()));
    }

    #[test]
    fn a_table_is_due_when_its_writes_pause_or_after_a_while() {
        let (quiet, busy, mut queue) = (TableId(1), TableId(2), Queue::default());
        assert_eq!(queue.due([(quiet, 5000), (busy, 5000)].into()), []);
        assert_eq!(queue.due([(quiet, 5000), (busy, 5001)].into()), [quiet]);
        let waited = (2..1000).find(|look| !queue.due([(busy, 5000 + u64::from(*look))].into()).is_empty());
        assert_eq!(waited, Some(BUSY_INTERVALS_MAX));
    }
}
