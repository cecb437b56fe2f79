//! What other sessions can see of a session's statements and transaction.
//!
//! Hot path: a transaction that is short and does not wait allocates nothing here, and takes only its session's mutex.

use std::sync::Arc;

use tidewater_rows::WriteTransaction;
use tidewater_sysvars::Isolation;
use tidewater_sysviews::internal::{Ending, StatementRun, TransactionRecord, TransactionSize};
use tidewater_sysviews::{SessionInfo, TransactionInfo};
use tidewater_types::SqlMode;

use super::history::Reason;
use super::{Process, ProcessInfo, ProcessList};

/// The first statements that are kept per transaction, as in TiDB.
const FIRST_STATEMENTS_MAX: usize = 50;
/// The latest statements that are kept in addition.
const LAST_STATEMENTS_MAX: usize = 10;
/// A longer text is truncated when its statement ends, so that idle sessions hold little memory.
const KEPT_TEXT_BYTES: usize = 4096;

#[derive(Default)]
pub(super) struct Activity {
    pub(super) info: ProcessInfo,
    attributes: Vec<(String, String)>,
    pub(super) tls: Option<(String, String)>,
    pub(super) fingerprint: u64,
    pub(super) sql_mode: SqlMode,
    pub(super) is_redacted: bool,
    /// The user and the time of the login.
    login: (String, i64),
    last_statement: Option<StatementRun>,
    transaction: Option<TransactionProgress>,
    /// A transaction that the running statement has ended, and when. It is retired with the outcome of that statement.
    ended: Option<(TransactionProgress, i64, Ending)>,
    /// Kept beside the transaction, so that its allocation is reused.
    transaction_statements: Vec<StatementRun>,
    transaction_lock_wait_ns: u64,
}

/// The outcome of a top-level statement.
#[derive(Clone, Copy)]
pub(crate) struct StatementEnd {
    pub(crate) micros: i64,
    pub(crate) lock_wait_ns: u64,
    pub(crate) error: Option<u16>,
}

#[derive(Clone, Copy)]
struct TransactionProgress {
    start_ts: u64,
    start_micros: i64,
    isolation: Isolation,
    is_read_only: bool,
    is_autocommit: bool,
    buffered_keys: usize,
    size: TransactionSize,
}

impl Activity {
    pub(super) fn new(info: ProcessInfo) -> Self {
        Self { login: (info.user.clone(), info.since_micros), info, ..Self::default() }
    }

    /// Forgets the previous client's last statement, which the next one must not see.
    pub(super) fn change_client(&mut self, options: &crate::SessionOptions, now_micros: i64) {
        self.attributes.clone_from(&options.attributes);
        self.tls.clone_from(&options.tls);
        self.last_statement = None;
        if self.login.0 != options.user {
            self.login = (options.user.clone(), now_micros);
        }
    }

    pub(super) fn end_statement(&mut self, process: &Process, end: StatementEnd) {
        self.last_statement = self.info.statement.take().map(|sql| StatementRun {
            end_micros: Some(end.micros),
            lock_wait_ns: end.lock_wait_ns,
            error: end.error,
            ..self.describe(truncated(sql, KEPT_TEXT_BYTES))
        });
        self.info.command = "Sleep".into();
        self.info.since_micros = end.micros;
        if self.transaction.is_none() && self.ended.is_none() {
            return;
        }
        self.transaction_lock_wait_ns += end.lock_wait_ns;
        if self.transaction_statements.len() == FIRST_STATEMENTS_MAX + LAST_STATEMENTS_MAX {
            self.transaction_statements.remove(FIRST_STATEMENTS_MAX);
        }
        self.transaction_statements.extend(self.last_statement.clone());
        self.retire(process, end.error);
    }

    /// Describes the current statement, as far as it is known while it runs.
    fn describe(&self, sql: Arc<str>) -> StatementRun {
        StatementRun {
            ordinal: self.transaction_statements.last().map_or(1, |last| last.ordinal + 1),
            sql,
            fingerprint: self.fingerprint,
            sql_mode: self.sql_mode,
            is_redacted: self.is_redacted,
            start_micros: self.info.since_micros,
            end_micros: None,
            lock_wait_ns: 0,
            error: None,
        }
    }

    fn running(&self) -> Option<StatementRun> {
        self.info.statement.clone().map(|sql| self.describe(sql))
    }

    /// Forgets the transaction that has ended, if there is one, and adds it to the history if it is of interest.
    fn retire(&mut self, process: &Process, error: Option<u16>) {
        let Some((progress, end_micros, ending)) = self.ended.take() else { return };
        let reason = Reason::of(end_micros - progress.start_micros, self.transaction_lock_wait_ns, error);
        if let Some(reason) = reason.filter(|_| process.recorder.is_some()) {
            process.history.add(reason, self.record(process.id, &progress, Some((end_micros, ending))));
        }
        self.transaction_statements.clear();
        self.transaction_lock_wait_ns = 0;
    }

    #[cold]
    fn record(
        &self,
        session: u64,
        progress: &TransactionProgress,
        end: Option<(i64, Ending)>,
    ) -> TransactionRecord {
        TransactionRecord {
            session,
            user: self.info.user.clone(),
            host: self.info.host.clone(),
            db: self.info.db.clone(),
            start_ts: progress.start_ts,
            start_micros: progress.start_micros,
            end,
            isolation: isolation_name(progress.isolation),
            size: (!progress.is_autocommit).then_some(progress.size),
            lock_wait_ns: self.transaction_lock_wait_ns,
            statements: self.transaction_statements.iter().cloned().chain(self.running()).collect(),
        }
    }
}

/// Lists a transaction with its process until it is dropped.
pub(crate) struct ListedTransaction {
    process: Arc<Process>,
    start_ts: u64,
    /// The timestamp of a stale read does not say when its transaction began.
    start_micros: i64,
    is_autocommit: bool,
    /// How the transaction has ended if it is dropped now.
    pub(crate) ending: Ending,
}

impl ListedTransaction {
    pub(crate) fn new(process: &Arc<Process>, transaction: &WriteTransaction, is_autocommit: bool) -> Self {
        let listed = Self {
            process: Arc::clone(process),
            start_ts: transaction.txn.start_ts().into_inner(),
            start_micros: process.history.now_micros(),
            is_autocommit,
            ending: Ending::RolledBack,
        };
        listed.update(transaction);
        listed
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    pub(crate) fn update(&self, transaction: &WriteTransaction) {
        let (locked_keys, has_range_locks) = tidewater_txn::internal::lock_counts(&transaction.txn);
        let modified = transaction.modified.iter().filter(|(scope, _)| scope.partition.is_none());
        let progress = TransactionProgress {
            start_ts: self.start_ts,
            start_micros: self.start_micros,
            isolation: transaction.isolation,
            is_read_only: transaction.read_only,
            is_autocommit: self.is_autocommit,
            buffered_keys: transaction.txn.buffer().len(),
            size: TransactionSize {
                modified_rows: modified.map(|(_, rows)| rows).sum(),
                buffered_bytes: transaction.txn.buffer().bytes() as u64,
                locked_keys: locked_keys as u64,
                has_range_locks,
            },
        };
        let mut activity = self.process.activity.lock();
        // One statement, such as BEGIN or CALL, can end a transaction and begin the next.
        activity.retire(&self.process, None);
        activity.transaction = Some(progress);
    }
}

impl Drop for ListedTransaction {
    fn drop(&mut self) {
        let mut activity = self.process.activity.lock();
        // LOAD DATA begins its next transaction while this one commits.
        if let Some(progress) = activity.transaction.take_if(|listed| listed.start_ts == self.start_ts) {
            activity.ended = Some((progress, self.process.history.now_micros(), self.ending));
            if activity.info.statement.is_none() {
                activity.retire(&self.process, None);
            }
        }
    }
}

pub(super) fn truncated(sql: Arc<str>, bytes_max: usize) -> Arc<str> {
    if sql.len() <= bytes_max {
        return sql;
    }
    sql[..(0..=bytes_max).rfind(|&end| sql.is_char_boundary(end)).unwrap_or(0)].into()
}

fn isolation_name(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::ReadCommitted => "READ-COMMITTED",
        Isolation::RepeatableRead => "REPEATABLE-READ",
        Isolation::Serializable => "SERIALIZABLE",
    }
}

/// Returns the recorded and the open transactions of a node.
pub(crate) fn transaction_records(processes: &ProcessList) -> Vec<TransactionRecord> {
    // The history is read first, so that a transaction that ends meanwhile does not appear twice.
    let mut records = processes.history.list();
    for process in processes.list() {
        let activity = process.activity.lock();
        records.extend(activity.transaction.map(|progress| activity.record(process.id, &progress, None)));
    }
    records
}

/// Describes a session for the system tables.
pub(crate) fn session_info(process: &Process) -> SessionInfo {
    let (info, mut session) = (process.info(), SessionInfo::default());
    let (transaction, statements) = {
        let activity = process.activity.lock();
        (session.fingerprint, session.sql_mode) = (activity.fingerprint, activity.sql_mode);
        session.attributes.clone_from(&activity.attributes);
        session.login_micros = activity.login.1;
        session.last_statement = activity.last_statement.as_ref().map(|last| Arc::clone(&last.sql));
        session.latest = activity.running().or_else(|| activity.last_statement.clone());
        let first = activity.transaction_statements.iter().take(FIRST_STATEMENTS_MAX);
        (activity.transaction, first.map(|statement| Arc::clone(&statement.sql)).collect::<Vec<_>>())
    };
    session.id = process.id;
    session.user = info.user;
    session.host = info.host;
    session.db = info.db;
    session.command = info.command.into_owned();
    session.since_micros = info.since_micros;
    session.state = info.state.into_owned();
    session.statement = info.statement;
    (session.usage, session.cpu_by_store) =
        process.meter.read_at(tokio::time::Instant::now(), |usage, _, stores| (*usage, stores.clone()));
    session.recorder.clone_from(&process.recorder);
    session.statement_count = process.statement_count();
    session.memory_bytes = process.memory.consumed();
    session.memory_bytes_max = process.memory.consumed_max();
    session.transaction = transaction.map(|progress| {
        let mut shown = TransactionInfo::default();
        shown.start_ts = progress.start_ts;
        shown.isolation = isolation_name(progress.isolation).to_owned();
        shown.is_read_only = progress.is_read_only;
        shown.is_autocommit = progress.is_autocommit;
        shown.buffered_keys = progress.buffered_keys as u64;
        shown.buffered_bytes = progress.size.buffered_bytes;
        shown.modified_rows = Some(progress.size.modified_rows);
        shown.statements = statements.into_iter().chain(session.statement.clone()).collect();
        shown
    });
    session
}
