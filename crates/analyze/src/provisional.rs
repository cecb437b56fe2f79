//! Provisional statistics: those of a small table that was never analyzed, made when a statement is about to lock it.
//!
//! A statement locks the range that it scans, so a wrong guess between two indexes blocks other transactions however
//! small the table is. MySQL counts the entries of each range while it plans. The planner does no I/O, so it only
//! requests statistics; the session collects them and plans again. They are not stored, and no other plan uses them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_codec::{ColumnId, TableId};
use tidewater_parser::ast;
use tidewater_statement::Services;
use tidewater_stats::{BuildOptions, ColumnStats, TableStats};
use tidewater_types::{SqlError, TypeCode};

use crate::analyze::{query_of, sample_rows, stats_builder};
use crate::auto::OpenSession;
use crate::statistics::Statistics;

/// The first rows of a larger table would misrepresent it. It is left to automatic analysis.
const ROWS_MAX: u64 = 4096;
/// The scan takes no locks, but can wait for a long commit or an unavailable store.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The memory for the provisional statistics of all tables.
const BYTES_MAX: usize = 16 << 20;
/// A column without an index keeps its values only up to this average size.
const VALUE_BYTES_MAX: f64 = 64.0;

/// The tables whose provisional statistics a plan has requested.
#[derive(Default)]
pub(crate) struct Provisional {
    tables: RwLock<HashMap<TableId, Entry>>,
    /// Statements that start together share one scan.
    collecting: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Entry {
    /// `None` also if the table was empty or too large, or its scan failed.
    stats: Option<Arc<TableStats>>,
    bytes: usize,
    /// `None` until the first scan.
    scanned: Option<TableState>,
    /// Whether the last scan failed, or its result did not fit.
    has_failed: bool,
}

/// The result of a scan, or the reason why there is none.
type Scanned = Result<Option<TableStats>, String>;

/// The consequences of a scan.
struct Recorded {
    affects_plans: bool,
    /// The reason of a failure, unless the previous scan of the table failed too.
    new_failure: Option<String>,
}

#[derive(Clone, Copy)]
struct TableState {
    update_ts: u64,
    modified_rows: u64,
}

impl TableState {
    fn of(statistics: &Statistics, table: &TableInfo) -> Self {
        Self { update_ts: table.update_ts, modified_rows: statistics.modified_rows(table.id.into()) }
    }

    /// New statistics discard all cached plans, so the intervals between the scans of a table double.
    fn outdates(self, earlier: Self) -> bool {
        self.update_ts != earlier.update_ts || self.modified_rows > earlier.modified_rows.saturating_mul(2)
    }
}

impl Provisional {
    /// Returns what is known of a table, and keeps it up to date from now on.
    pub(crate) fn request(&self, table: TableId) -> Option<Arc<TableStats>> {
        if table.is_temporary() {
            return None;
        }
        self.tables.write().entry(table).or_default().stats.clone()
    }

    pub(crate) fn forget(&self, table: TableId) {
        self.tables.write().remove(&table);
    }

    pub(crate) fn retain(&self, is_kept: impl Fn(TableId) -> bool) {
        self.tables.write().retain(|table, _| is_kept(*table));
    }

    fn put(&self, table: TableId, state: TableState, scanned: Scanned) -> Recorded {
        let mut tables = self.tables.write();
        let replaced = tables.remove(&table).unwrap_or_default();
        let used: usize = tables.values().map(|entry| entry.bytes).sum();
        let (stats, failure) = match scanned {
            Ok(Some(stats)) if used + stats.memory_size() > BYTES_MAX => {
                (None, Some(format!("those of all tables would exceed {} MiB", BYTES_MAX >> 20)))
            }
            Ok(stats) => (stats, None),
            Err(reason) => (None, Some(reason)),
        };
        let affects_plans = replaced.stats.is_some() || stats.is_some();
        let (bytes, has_failed) = (stats.as_ref().map_or(0, TableStats::memory_size), failure.is_some());
        tables.insert(table, Entry { stats: stats.map(Arc::new), bytes, scanned: Some(state), has_failed });
        Recorded { affects_plans, new_failure: failure.filter(|_| !replaced.has_failed) }
    }
}

/// Returns whether provisional statistics of the table have been requested, and are missing or outdated.
pub fn needs_provisional(services: &Services, statistics: &Statistics, table: TableId) -> bool {
    let scanned = statistics.provisional.tables.read().get(&table).map(|entry| entry.scanned);
    let Some(scanned) = scanned else { return false };
    let schema = services.schema();
    let Some(info) = schema.table_by_id(table) else { return false };
    scanned.is_none_or(|scanned| TableState::of(statistics, info).outdates(scanned))
        && statistics.row_count(table).is_none()
        && !statistics.is_locked(table.into())
        && services.variables.is_on("tidb_enable_auto_analyze")
}

/// Collects provisional statistics of those of the tables that need them. It reads the committed rows in sessions of
/// its own, so the caller's snapshot, locks and privileges play no part. After a failure, plans rest on guesses.
pub async fn collect_provisional(
    services: &Services,
    statistics: &Statistics,
    tables: &[TableId],
    open: &OpenSession<'_>,
) {
    let deadline = tokio::time::Instant::now() + WAIT_MAX;
    let Ok(_turn) = tokio::time::timeout_at(deadline, statistics.provisional.collecting.lock()).await else {
        return;
    };
    let schema = services.schema();
    for &id in tables {
        let Some((home, table)) = schema.located_table(id) else { continue };
        if !needs_provisional(services, statistics, id) {
            continue;
        }
        let state = TableState::of(statistics, table);
        let scanned = match tokio::time::timeout_at(deadline, scan(home.as_str(), table, open)).await {
            Ok(scanned) => scanned.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the table was not read within {WAIT_MAX:?}")),
        };
        // Dropped tables must not take the memory that this one needs.
        statistics.provisional.retain(|table| services.schema().table_by_id(table).is_some());
        let recorded = statistics.provisional.put(id, state, scanned);
        if recorded.affects_plans {
            statistics.invalidate_plans();
        }
        if let Some(reason) = recorded.new_failure {
            tracing::warn!(
                database = %home,
                table = %table.name,
                %reason,
                "no provisional statistics; statements may lock wider ranges until the table is analyzed"
            );
        }
    }
}

/// Returns `None` if the table is empty or too large.
async fn scan(
    database: &str,
    table: &TableInfo,
    open: &OpenSession<'_>,
) -> Result<Option<TableStats>, SqlError> {
    let (cx, mut host) = open(&format!("ANALYZE TABLE {database}.{} /* provisional */", table.name))?;
    let columns = columns_to_read(table);
    let mut query = query_of(database, table, None, &columns);
    let count = ast::Expr::Literal(ast::Literal::Int(ROWS_MAX.cast_signed() + 1));
    query.limit = Some(ast::Limit { count, offset: None });
    let query = ast::Statement::Query(Box::new(query));
    let mut builder = stats_builder(table, &columns, BuildOptions::default(), host.next_seed());
    sample_rows(&cx, &mut *host, &query, &mut builder, 1.0, |_| {}).await?;
    let rows = builder.sample().row_count;
    if !(1..=ROWS_MAX).contains(&rows) {
        return Ok(None);
    }
    let mut stats = builder.finish();
    drop_long_values(&mut stats, |id| table.column_by_id(id).is_some_and(|column| is_indexed(table, column)));
    Ok(Some(stats))
}

/// Long values without an index decide no range, and those of a few small tables would take the memory of all.
fn drop_long_values(stats: &mut TableStats, has_index: impl Fn(ColumnId) -> bool) {
    for (id, column) in &mut stats.columns {
        if column.avg_size > VALUE_BYTES_MAX && !has_index(*id) {
            *column = ColumnStats { ndv: column.ndv, avg_size: column.avg_size, ..ColumnStats::default() };
        }
    }
}

fn is_indexed(table: &TableInfo, column: &ColumnInfo) -> bool {
    table.ordered_indices().flat_map(|index| &index.columns).any(|part| part.offset == column.offset)
}

/// Large values are left out unless they have an index.
fn columns_to_read(table: &TableInfo) -> Vec<&ColumnInfo> {
    let is_wanted = |column: &&ColumnInfo| {
        let is_large = column.field_type.is_blob() || column.field_type.code == TypeCode::Json;
        !is_large || is_indexed(table, column)
    };
    table.public_columns().filter(is_wanted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATE: TableState = TableState { update_ts: 1, modified_rows: 10 };

    fn of_size(bytes: usize) -> TableStats {
        let mut stats = TableStats::pseudo();
        let cells = vec![0; bytes - stats.memory_size() - size_of::<ColumnStats>()];
        stats.columns.insert(ColumnId(1), ColumnStats { cells, ..ColumnStats::default() });
        stats
    }

    #[test]
    fn a_series_of_failures_is_reported_once() {
        let provisional = Provisional::default();
        let put = |scanned: Scanned| {
            let recorded = provisional.put(TableId(1), STATE, scanned);
            (recorded.affects_plans, recorded.new_failure)
        };
        assert_eq!(put(Err("first".to_owned())), (false, Some("first".to_owned())));
        assert_eq!(put(Err("second".to_owned())), (false, None));
        assert_eq!(put(Ok(Some(TableStats::pseudo()))), (true, None));
        assert_eq!(put(Err("third".to_owned())), (true, Some("third".to_owned())));
        assert_eq!(put(Ok(None)), (false, None), "an empty or large table is no failure");
    }

    #[test]
    fn all_tables_share_one_limit_of_memory() {
        let provisional = Provisional::default();
        let put = |table: TableId, bytes: usize| {
            let recorded = provisional.put(table, STATE, Ok(Some(of_size(bytes))));
            (provisional.request(table).is_some(), recorded.new_failure.is_some())
        };
        let (one, other, half) = (TableId(1), TableId(2), BYTES_MAX / 2);
        assert_eq!(put(one, half), (true, false));
        assert_eq!(put(other, half + 1), (false, true));
        assert_eq!(put(other, half), (true, false));
        assert_eq!(put(other, half), (true, false), "replaced statistics do not count");
        provisional.retain(|table| table != one);
        assert_eq!(put(other, BYTES_MAX), (true, false));
    }

    #[test]
    fn long_values_are_kept_only_for_an_index() {
        let column = |avg_size| ColumnStats { ndv: 7.0, avg_size, cells: vec![0], ..ColumnStats::default() };
        let mut stats = TableStats::pseudo();
        stats.columns =
            [(ColumnId(1), column(64.0)), (ColumnId(2), column(65.0)), (ColumnId(3), column(65.0))].into();
        drop_long_values(&mut stats, |id| id == ColumnId(3));
        let kept: Vec<_> = stats.columns.values().map(|column| (column.ndv, column.cells.len())).collect();
        assert_eq!(kept, [(7.0, 1), (7.0, 0), (7.0, 1)]);
    }

    #[test]
    fn a_scan_is_outdated_by_a_new_definition_or_twice_the_changes() {
        let outdates = |update_ts, modified_rows| TableState { update_ts, modified_rows }.outdates(STATE);
        assert_eq!([outdates(1, 20), outdates(1, 21), outdates(2, 10)], [false, true, true]);
    }
}
