//! Open and recently finished transactions, with their statements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_locks::internal::NodeWaits;
use tidewater_parser::{Normalized, mask_passwords, normalize};
use tidewater_types::{Datum, ErrorCode, SqlError, SqlMode};

use crate::cells::{optional, text, unsigned};
use crate::row_locks::{self, parties};
use crate::sessions::shortened;
use crate::table::columns;
use crate::{Columns, INFORMATION_SCHEMA, Row, Rows, Source, VirtualTable};

/// Shown for text that is not SQL, in which a password cannot be located reliably.
const INVALID_STATEMENT: &str = "(statement with a syntax error)";

const TRANSACTIONS: Columns = columns! {
    INSTANCE: Text(64), TRX_ID SESSION_ID: UInt, USER: Text(32), HOST: Text(255), DB: Text(64), STATE: Text(16),
    START_TIME END_TIME: DateTime6, SECONDS IDLE_SECONDS LOCK_WAIT_SECONDS: Double, ISOLATION_LEVEL: Text(16),
    IS_AUTOCOMMIT: Int, ROWS_MODIFIED WRITE_BYTES KEYS_LOCKED HAS_RANGE_LOCKS: UInt, TABLE_NAMES: Long,
    STATEMENT_COUNT: UInt, FIRST_SQL LAST_SQL: Long, LAST_ERROR: UInt,
};

const STATEMENTS: Columns = columns! {
    INSTANCE: Text(64), TRX_ID SESSION_ID ORDINAL: UInt, START_TIME: DateTime6, SECONDS LOCK_WAIT_SECONDS: Double,
    ERROR_CODE: UInt, DIGEST: Text(64), SQL_TEXT: Long,
};

/// A transaction as its session knows it.
#[derive(Debug, Clone)]
pub struct TransactionRecord {
    /// The connection id.
    pub session: u64,
    /// The user name.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// The default database.
    pub db: Option<String>,
    /// Identifies the transaction in locks.
    pub start_ts: u64,
    /// When it began.
    pub start_micros: i64,
    /// When and how it ended, unless it is open.
    pub end: Option<(i64, Ending)>,
    /// As `transaction_isolation` spells it.
    pub isolation: &'static str,
    /// Its size between two statements. An autocommit statement has none.
    pub size: Option<TransactionSize>,
    /// The time that its completed statements waited for row and range locks.
    pub lock_wait_ns: u64,
    /// Its first and its latest statements, in order.
    pub statements: Vec<StatementRun>,
}

/// What a transaction has written and locked.
#[derive(Debug, Clone, Copy)]
pub struct TransactionSize {
    /// The rows that it has changed.
    pub modified_rows: u64,
    /// The size of its write buffer.
    pub buffered_bytes: u64,
    /// Its locks on rows and index entries.
    pub locked_keys: u64,
    /// Whether it has locked a range.
    pub has_range_locks: bool,
}

/// How a transaction left its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// It committed.
    Committed,
    /// It was rolled back, or its session ended.
    RolledBack,
    /// Its commit returned an error, which may leave the outcome unknown.
    CommitFailed,
    /// `XA PREPARE` detached it.
    Prepared,
}

/// One execution of a top-level statement.
#[derive(Debug, Clone)]
pub struct StatementRun {
    /// Its position in the transaction, from 1.
    pub ordinal: u64,
    /// The text as sent, possibly truncated. It can contain passwords.
    pub sql: Arc<str>,
    /// The hash of the normalized text.
    pub fingerprint: u64,
    /// The mode in which it was parsed.
    pub sql_mode: SqlMode,
    /// Whether `tidb_redact_log` hides its literals.
    pub is_redacted: bool,
    /// When it began.
    pub start_micros: i64,
    /// `None` while it runs.
    pub end_micros: Option<i64>,
    /// The time that it waited for row and range locks; 0 while it runs.
    pub lock_wait_ns: u64,
    /// The number of its error.
    pub error: Option<u16>,
}

impl StatementRun {
    /// Returns the text that tables show. `redacts` is the global setting.
    pub(crate) fn shown(&self, redacts: bool) -> String {
        if self.is_invalid() {
            INVALID_STATEMENT.to_owned()
        } else if redacts || self.is_redacted {
            shortened(&self.normalized().text)
        } else {
            shortened(&mask_passwords(&self.sql, self.sql_mode))
        }
    }

    /// Masks first, because normalization keeps unquoted words.
    pub(crate) fn normalized(&self) -> Normalized {
        normalize(&mask_passwords(&self.sql, self.sql_mode), self.sql_mode)
    }

    fn is_invalid(&self) -> bool {
        self.fingerprint == 0 && self.error == Some(ErrorCode::ParseError.number())
    }
}

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table =
        |name, columns, rows| VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows).across_nodes();
    vec![
        table("TIDEWATER_TRANSACTIONS", TRANSACTIONS, Rows::fetched(transactions)),
        table("TIDEWATER_TRANSACTION_STATEMENTS", STATEMENTS, Rows::computed(statements)),
    ]
}

fn visible(source: &Source) -> Vec<TransactionRecord> {
    let mut records = source.node.host.transactions();
    records.retain(|record| {
        source.privileges.sees_process(&record.user)
            && source.filter.admits_int("TRX_ID", record.start_ts.into())
            && source.filter.admits_int("SESSION_ID", record.session.into())
    });
    records
}

fn seconds(start_micros: i64, end_micros: i64) -> Datum {
    Datum::Double((end_micros - start_micros).max(0) as f64 / 1e6)
}

/// Returns the transactions that wait for a row, and the sessions that wait for a table.
async fn waiting(source: &Source, records: &[TransactionRecord]) -> Result<[BTreeSet<u64>; 2], SqlError> {
    let is_running = |record: &TransactionRecord| {
        record.end.is_none() && record.statements.last().is_some_and(|last| last.end_micros.is_none())
    };
    if !source.filter.reads("STATE") || !records.iter().any(is_running) {
        return Ok(Default::default());
    }
    let for_rows = row_locks::waits(source).await?.iter().map(|wait| parties(wait)[0].start_ts).collect();
    let NodeWaits { pending, tables, .. } = NodeWaits::of(&source.node.locks);
    let for_tables =
        pending.iter().map(|(lock, _)| lock.connection).chain(tables.iter().map(|wait| wait.waiter.0));
    Ok([for_rows, for_tables.collect()])
}

/// Returns the tables on which each session has a metadata lock.
fn used_tables(source: &Source) -> BTreeMap<u64, Vec<String>> {
    let mut tables = BTreeMap::<u64, Vec<String>>::new();
    for lock in source.node.locks.report().held {
        if let Some((database, table)) = source.schema.located_table(lock.table)
            && source.privileges.sees_table(database.lower(), table.name.lower())
        {
            tables.entry(lock.connection).or_default().push(format!(
                "{}.{}",
                database.as_str(),
                table.name.as_str()
            ));
        }
    }
    tables
}

async fn transactions(source: Source) -> Result<Vec<Row>, SqlError> {
    let (records, tables, redacts) = (visible(&source), used_tables(&source), source.redacts());
    let [for_rows, for_tables] = waiting(&source, &records).await?;
    let row = |record: &TransactionRecord| {
        let (last, size, is_open) = (record.statements.last(), record.size, record.end.is_none());
        let idle_since = last.and_then(|last| last.end_micros).filter(|_| is_open);
        let state = match record.end {
            Some((_, Ending::Committed)) => "Committed",
            Some((_, Ending::RolledBack)) => "Rolled back",
            Some((_, Ending::CommitFailed)) => "Commit failed",
            Some((_, Ending::Prepared)) => "Prepared",
            None if idle_since.is_some() => "Idle",
            None if for_rows.contains(&record.start_ts) || for_tables.contains(&record.session) => "Waiting",
            None => "Running",
        };
        let end_micros = record.end.map(|(micros, _)| micros);
        vec![
            Datum::Null,
            Datum::UInt(record.start_ts),
            Datum::UInt(record.session),
            text(&record.user),
            text(&record.host),
            optional(record.db.as_ref()),
            text(state),
            source.precise_time(record.start_micros),
            source.precise_time(end_micros.unwrap_or(0)),
            seconds(record.start_micros, end_micros.unwrap_or(source.now_micros)),
            idle_since.map_or(Datum::Null, |since| seconds(since, source.now_micros)),
            Datum::Double(record.lock_wait_ns as f64 / 1e9),
            text(record.isolation),
            Datum::Int(size.is_none().into()),
            unsigned(size.map(|size| size.modified_rows)),
            unsigned(size.map(|size| size.buffered_bytes)),
            unsigned(size.map(|size| size.locked_keys)),
            unsigned(size.map(|size| size.has_range_locks.into())),
            optional(tables.get(&record.session).filter(|_| is_open).map(|names| names.join(", "))),
            Datum::UInt(last.map_or(0, |last| last.ordinal)),
            optional(
                record
                    .statements
                    .first()
                    .filter(|_| source.filter.reads("FIRST_SQL"))
                    .map(|first| first.shown(redacts)),
            ),
            optional(last.filter(|_| source.filter.reads("LAST_SQL")).map(|last| last.shown(redacts))),
            unsigned(last.and_then(|last| last.error).map(u64::from)),
        ]
    };
    Ok(records.iter().map(row).collect())
}

fn statements(source: &Source) -> Vec<Row> {
    let (redacts, mut rows) = (source.redacts(), Vec::new());
    for record in visible(source) {
        rows.extend(record.statements.iter().map(|statement| {
            // A stored program may go on after it has ended the transaction.
            let end_micros = statement.end_micros.or(record.end.map(|(micros, _)| micros));
            let has_digest = source.filter.reads("DIGEST") && !statement.is_invalid();
            vec![
                Datum::Null,
                Datum::UInt(record.start_ts),
                Datum::UInt(record.session),
                Datum::UInt(statement.ordinal),
                source.precise_time(statement.start_micros),
                seconds(statement.start_micros, end_micros.unwrap_or(source.now_micros)),
                statement
                    .end_micros
                    .map_or(Datum::Null, |_| Datum::Double(statement.lock_wait_ns as f64 / 1e9)),
                unsigned(statement.error.map(u64::from)),
                optional(has_digest.then(|| statement.normalized().digest)),
                optional(source.filter.reads("SQL_TEXT").then(|| statement.shown(redacts))),
            ]
        }));
    }
    rows
}
