//! What other sessions can see of a session's statements and transaction.

use std::sync::Arc;

use tidewater_rows::WriteTransaction;
use tidewater_sysvars::Isolation;
use tidewater_sysviews::{SessionInfo, TransactionInfo};
use tidewater_types::SqlMode;

use super::{Process, ProcessInfo};

/// The statements that are kept per transaction, as in TiDB.
const TRANSACTION_STATEMENTS_MAX: usize = 50;
/// A longer text is truncated when its statement ends, so that idle sessions hold little memory.
const KEPT_TEXT_BYTES: usize = 4096;

#[derive(Default)]
pub(super) struct Activity {
    pub(super) info: ProcessInfo,
    attributes: Vec<(String, String)>,
    pub(super) tls: Option<(String, String)>,
    pub(super) fingerprint: u64,
    pub(super) sql_mode: SqlMode,
    last_statement: Option<Arc<str>>,
    transaction: Option<TransactionProgress>,
    /// Kept beside the transaction, so that its allocation is reused.
    transaction_statements: Vec<Arc<str>>,
}

#[derive(Clone, Copy)]
struct TransactionProgress {
    start_ts: u64,
    isolation: Isolation,
    is_read_only: bool,
    is_autocommit: bool,
    buffered_keys: usize,
    buffered_bytes: usize,
    modified_rows: u64,
}

impl Activity {
    pub(super) fn new(info: ProcessInfo) -> Self {
        Self { info, ..Self::default() }
    }

    /// Forgets the previous client's last statement, which the next one must not see.
    pub(super) fn change_client(&mut self, options: &crate::SessionOptions) {
        self.attributes.clone_from(&options.attributes);
        self.tls.clone_from(&options.tls);
        self.last_statement = None;
    }

    pub(super) fn end_statement(&mut self, now_micros: i64) {
        self.info.command = "Sleep".into();
        self.info.since_micros = now_micros;
        self.last_statement = self.info.statement.take().map(|sql| match sql.len() {
            ..=KEPT_TEXT_BYTES => sql,
            _ => sql[..(0..=KEPT_TEXT_BYTES).rfind(|&end| sql.is_char_boundary(end)).unwrap_or(0)].into(),
        });
        if self.transaction.is_some() && self.transaction_statements.len() < TRANSACTION_STATEMENTS_MAX {
            self.transaction_statements.extend(self.last_statement.clone());
        }
    }
}

/// Lists a transaction with its process until it is dropped.
pub(crate) struct ListedTransaction {
    process: Arc<Process>,
    start_ts: u64,
    is_autocommit: bool,
}

impl ListedTransaction {
    pub(crate) fn new(process: &Arc<Process>, transaction: &WriteTransaction, is_autocommit: bool) -> Self {
        let listed = Self {
            process: Arc::clone(process),
            start_ts: transaction.txn.start_ts().into_inner(),
            is_autocommit,
        };
        listed.update(transaction);
        listed
    }

    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    pub(crate) fn update(&self, transaction: &WriteTransaction) {
        self.process.activity.lock().transaction = Some(TransactionProgress {
            start_ts: self.start_ts,
            isolation: transaction.isolation,
            is_read_only: transaction.read_only,
            is_autocommit: self.is_autocommit,
            buffered_keys: transaction.txn.buffer().len(),
            buffered_bytes: transaction.txn.buffer().bytes(),
            modified_rows: transaction
                .modified
                .iter()
                .filter(|(scope, _)| scope.partition.is_none())
                .map(|(_, rows)| rows)
                .sum(),
        });
    }
}

impl Drop for ListedTransaction {
    fn drop(&mut self) {
        let mut activity = self.process.activity.lock();
        // LOAD DATA begins its next transaction while this one commits.
        if activity.transaction.take_if(|listed| listed.start_ts == self.start_ts).is_some() {
            activity.transaction_statements.clear();
        }
    }
}

/// Describes a session for the system tables.
pub(crate) fn session_info(process: &Process) -> SessionInfo {
    let (info, mut session) = (process.info(), SessionInfo::default());
    let (last, transaction, statements) = {
        let activity = process.activity.lock();
        (session.fingerprint, session.sql_mode) = (activity.fingerprint, activity.sql_mode);
        session.attributes.clone_from(&activity.attributes);
        (activity.last_statement.clone(), activity.transaction, activity.transaction_statements.clone())
    };
    session.id = process.id;
    session.user = info.user;
    session.host = info.host;
    session.db = info.db;
    session.command = info.command.into_owned();
    session.since_micros = info.since_micros;
    session.state = info.state.into_owned();
    session.statement = info.statement;
    session.last_statement = last;
    (session.usage, session.cpu_by_store) =
        process.meter.read_at(tokio::time::Instant::now(), |usage, _, stores| (*usage, stores.clone()));
    session.recorder.clone_from(&process.recorder);
    session.statement_count = process.statement_count();
    session.memory_bytes = process.memory.consumed();
    session.memory_bytes_max = process.memory.consumed_max();
    session.transaction = transaction.map(|progress| {
        let mut shown = TransactionInfo::default();
        shown.start_ts = progress.start_ts;
        shown.isolation = match progress.isolation {
            Isolation::ReadCommitted => "READ-COMMITTED",
            Isolation::RepeatableRead => "REPEATABLE-READ",
            Isolation::Serializable => "SERIALIZABLE",
        }
        .to_owned();
        shown.is_read_only = progress.is_read_only;
        shown.is_autocommit = progress.is_autocommit;
        shown.buffered_keys = progress.buffered_keys as u64;
        shown.buffered_bytes = progress.buffered_bytes as u64;
        shown.modified_rows = Some(progress.modified_rows);
        shown.statements = statements.into_iter().chain(session.statement.clone()).collect();
        shown
    });
    session
}
