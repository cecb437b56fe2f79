//! Long scans by table, from which the server decides on automatic columnar replicas.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_codec::TableId;
use tidewater_meter::{ReadKind, TableRead};
use tidewater_plan::{PhysicalPlan, ScanMethod};
use tidewater_planner::Reader;
use tidewater_types::ErrorCode;

use crate::{StatementKind, StatementRecord};

/// A statement is a report if its scans read this many rows.
const REPORT_ROWS_MIN: u64 = 50_000;
/// The optimizer never reads a shorter range from a replica.
pub const SHORT_RANGE_ROWS_MAX: u64 = 1000;
/// With a replica, a join could scan a table instead of looking up this many rows.
const LOOKUP_ROWS_MIN: u64 = 10_000;
const TABLES_MAX: usize = 1024;
const STATEMENTS_MAX: usize = 32;

/// The executions of a statement, and their total time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The number of executions.
    pub count: u64,
    /// The sum of their times.
    pub micros: u64,
}

impl Timing {
    /// Adds other executions.
    pub fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.micros = self.micros.saturating_add(other.micros);
    }
}

/// Timings by statement fingerprint, for a bounded number of statements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timings(pub BTreeMap<u64, Timing>);

impl Timings {
    /// The key of the statements that did not fit or did not finish. Their times cannot be compared.
    pub const OTHERS: u64 = 0;

    /// Adds executions, and returns the entry that holds them.
    pub fn add(&mut self, statement: u64, timing: Timing) -> &mut Timing {
        let fits = self.0.len() < STATEMENTS_MAX || self.0.contains_key(&statement);
        let entry = self.0.entry(if fits { statement } else { Self::OTHERS }).or_default();
        entry.add(timing);
        entry
    }

    /// Returns the sum over all statements.
    pub fn total(&self) -> Timing {
        let mut total = Timing::default();
        self.0.values().for_each(|timing| total.add(*timing));
        total
    }
}

/// The reports on one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableScans {
    /// When the first one ended, in microseconds since the Unix epoch.
    pub first_micros: i64,
    /// When the last one ended.
    pub last_micros: i64,
    /// The most rows that one of them read from the table.
    pub rows_max: u64,
    /// Those that read the row store.
    pub from_rows: Timings,
    /// Those that read the columnar replica.
    pub from_columns: Timings,
}

/// The reports of a node that have not been taken yet.
#[derive(Default)]
pub struct Scans(Mutex<BTreeMap<TableId, TableScans>>);

impl Scans {
    /// Removes and returns all entries if `is_due` accepts any of them.
    pub fn take_if(&self, is_due: &dyn Fn(TableId, &TableScans) -> bool) -> BTreeMap<TableId, TableScans> {
        let mut tables = self.0.lock();
        let is_due = tables.iter().any(|(table, scans)| is_due(*table, scans));
        if is_due { std::mem::take(&mut *tables) } else { BTreeMap::new() }
    }

    #[inline]
    pub(crate) fn record(&self, record: &StatementRecord<'_>) {
        if record.usage.rows_examined >= REPORT_ROWS_MIN || record.usage.columnar_rows > 0 {
            self.record_long(record);
        }
    }

    #[cold]
    fn record_long(&self, record: &StatementRecord<'_>) {
        let statement = match record.error {
            None => record.statement.fingerprint,
            Some(error) if error.is(ErrorCode::QueryTimeout) => Timings::OTHERS,
            Some(_) => return,
        };
        let waited = record.usage.throttled_ns + record.usage.memory_wait_ns + record.usage.lock_wait_ns;
        let timing = Timing { count: 1, micros: record.cost.total_nanos.saturating_sub(waited) / 1000 };
        let (found, now) = (reported_tables(record), record.end_micros());
        let mut tables = self.0.lock();
        for (table, Read { rows, uses_columns }) in found {
            if tables.len() >= TABLES_MAX && !tables.contains_key(&table) {
                continue;
            }
            let scans =
                tables.entry(table).or_insert_with(|| TableScans { first_micros: now, ..Default::default() });
            (scans.last_micros, scans.rows_max) = (now, scans.rows_max.max(rows));
            let timings = if uses_columns { &mut scans.from_columns } else { &mut scans.from_rows };
            timings.add(statement, timing);
        }
    }
}

#[derive(Default)]
struct Read {
    rows: u64,
    uses_columns: bool,
}

/// Returns the tables whose replica a statement has read, and those for which a replica might have helped it.
fn reported_tables(record: &StatementRecord<'_>) -> BTreeMap<TableId, Read> {
    use StatementKind::{CallProcedure, CreateTable, InsertSelect, ReplaceSelect, Select};
    let mut plan = PlanReads::default();
    record.plan.into_iter().for_each(|root| plan.add(root));
    let is_scan = |read: &TableRead| match read.kind {
        ReadKind::Point => false,
        _ => read.rows > read.seeks.max(1).saturating_mul(SHORT_RANGE_ROWS_MAX),
    };
    let scanned: u64 = record.reads.iter().filter(|read| is_scan(read)).map(|read| read.rows).sum();
    let is_report = scanned >= REPORT_ROWS_MIN
        && !plan.takes_locks
        && matches!(
            record.statement.kind,
            Select | InsertSelect | ReplaceSelect | CreateTable | CallProcedure
        );
    let mut found = BTreeMap::<TableId, Read>::new();
    for read in record.reads.iter().filter(|read| !TableId(read.table_id).is_of_session()) {
        let table = TableId(read.table_id);
        let (uses_columns, could_scan) = match plan.uses_columns.get(&table) {
            Some(uses) => (*uses, read.kind == ReadKind::FullScan || read.rows >= LOOKUP_ROWS_MIN),
            // The plans of stored programs are not reported, and their short reads add up.
            None => (
                is_scan(read) && read.index_id.is_none() && record.usage.columnar_rows > 0 && is_report,
                false,
            ),
        };
        if uses_columns || (is_report && (could_scan || is_scan(read))) {
            let own = found.entry(table).or_default();
            own.rows += read.rows;
            own.uses_columns |= uses_columns;
        }
    }
    found
}

#[derive(Default)]
struct PlanReads {
    uses_columns: BTreeMap<TableId, bool>,
    takes_locks: bool,
}

impl PlanReads {
    fn add(&mut self, plan: &PhysicalPlan) {
        self.takes_locks |= matches!(plan, PhysicalPlan::SelectLock(_));
        if let Some(reader) = Reader::of(plan) {
            *self.uses_columns.entry(reader.table.info.id).or_default() |=
                !matches!(reader.method, ScanMethod::Rows | ScanMethod::RowsBecause(_));
        }
        plan.children().into_iter().for_each(|child| tidewater_types::deeper(|| self.add(child)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records a statement that read table 7, and returns whether that counted.
    fn counts(kind: StatementKind, how: ReadKind, seeks: u64, rows: u64) -> bool {
        let (scans, reads) = (Scans::default(), [TableRead::new(7, None, how, seeks, rows)]);
        let mut record = StatementRecord { reads: &reads, ..Default::default() };
        (record.statement.kind, record.usage.rows_examined) = (kind, rows);
        scans.record(&record);
        scans.take_if(&|_, _| true).contains_key(&TableId(7))
    }

    #[test]
    fn only_long_scans_of_queries_count() {
        use StatementKind::{Analyze, CallProcedure, Select, Update};
        assert!(counts(Select, ReadKind::FullScan, 1, 50_000));
        assert!(counts(CallProcedure, ReadKind::Range, 4, 80_000));
        assert!(!counts(Select, ReadKind::FullScan, 1, 49_999));
        assert!(!counts(Select, ReadKind::Point, 1, 1_000_000));
        // A procedure that runs many short transactions.
        assert!(!counts(CallProcedure, ReadKind::Range, 10_000, 4_000_000));
        assert!(!counts(Update, ReadKind::FullScan, 1, 1_000_000));
        assert!(!counts(Analyze, ReadKind::FullScan, 1, 1_000_000));
    }

    #[test]
    fn timings_are_bounded_and_lose_no_execution() {
        let mut timings = Timings::default();
        (1..=1000).for_each(|statement| _ = timings.add(statement, Timing { count: 1, micros: 2 }));
        assert_eq!(timings.0.len(), STATEMENTS_MAX + 1);
        assert_eq!(timings.total(), Timing { count: 1000, micros: 2000 });
    }
}
