//! What only the owner of the sessions knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use tidewater_accounts::Accounts;
use tidewater_codec::TableId;
use tidewater_meter::{CpuByStore, Usage};
use tidewater_observe::SessionRecorder;
use tidewater_parser::Normalized;
use tidewater_statement::Row;
use tidewater_types::{SqlError, SqlMode};

use crate::transaction_history::{StatementRun, TransactionRecord};

/// Snapshots of a SQL node's state. Each is taken only when a table needs it.
#[async_trait]
pub trait Host: Send + Sync {
    /// Returns the node's sessions, by connection id.
    fn sessions(&self) -> Vec<SessionInfo>;

    /// Returns the node's open transactions and the finished ones that it has recorded.
    #[doc(hidden)]
    fn transactions(&self) -> Vec<TransactionRecord> {
        Vec::new()
    }

    /// Returns the number of the node that assigned a connection id.
    fn node_number(&self, connection: u64) -> Option<u16>;

    /// Returns the rows of `information_schema.plan_history`.
    fn plan_history(&self) -> Vec<Row>;

    /// Returns the rows of `information_schema.plan_regressions`.
    fn plan_regressions(&self) -> Vec<Row>;

    /// Returns the status variables of a connection, or the global ones, by name.
    fn status(&self, connection: Option<u64>) -> Vec<(String, String)>;

    /// Returns the node's background jobs.
    fn jobs(&self) -> Vec<BackgroundJob>;

    /// Returns the rows that extensions add to `information_schema.plugins`.
    fn plugins(&self) -> Vec<Row> {
        Vec::new()
    }

    /// Returns the names and values of the global variables that extensions declare.
    fn extension_variables(&self) -> Vec<Row> {
        Vec::new()
    }

    /// Returns the current accounts.
    fn accounts(&self) -> Arc<Accounts>;

    /// Returns when tables were last written on any node, in seconds since the epoch.
    async fn update_times(&self) -> Result<BTreeMap<TableId, i64>, SqlError>;
}

/// A session. Its JSON form extends the one that earlier releases exchange.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct SessionInfo {
    /// The connection id.
    pub id: u64,
    /// The resource group of a client's session or its running statement.
    pub resource_group: Option<String>,
    /// The user name.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// The default database.
    pub db: Option<String>,
    /// `Sleep`, `Query`, `Execute` and so on.
    pub command: String,
    /// When the command began.
    pub since_micros: i64,
    /// The state in the process list.
    pub state: String,
    /// The running statement. The tables mask its passwords.
    pub statement: Option<Arc<str>>,
    /// The last statement that ended.
    #[serde(skip)]
    pub last_statement: Option<Arc<str>>,
    /// The running statement, or else the last one.
    #[doc(hidden)]
    #[serde(skip)]
    pub latest: Option<StatementRun>,
    /// When the current user logged in.
    #[doc(hidden)]
    #[serde(skip)]
    pub login_micros: i64,
    /// The fingerprint of the running statement.
    pub fingerprint: u64,
    /// The mode in which the statements were parsed.
    #[serde(skip)]
    pub sql_mode: SqlMode,
    /// What the running or last statement has used.
    #[serde(skip)]
    pub usage: Usage,
    /// The stores on which it has used CPU time.
    #[serde(skip)]
    pub cpu_by_store: CpuByStore,
    /// The session's counters and profiles.
    #[serde(skip)]
    pub recorder: Option<Arc<SessionRecorder>>,
    /// The number of statements that the session has begun.
    pub statement_count: u64,
    /// The tracked memory.
    pub memory_bytes: u64,
    /// The peak of `memory_bytes`.
    pub memory_bytes_max: u64,
    /// The connection attributes.
    #[serde(skip)]
    pub attributes: Vec<(String, String)>,
    /// The open transaction, including that of an autocommit statement that writes or locks.
    pub transaction: Option<TransactionInfo>,
}

impl SessionInfo {
    /// Returns the client's address without the port.
    pub(crate) fn client_host(&self) -> &str {
        if self.host.parse::<std::net::IpAddr>().is_ok() {
            return &self.host;
        }
        self.host.rsplit_once(':').map_or(&self.host, |(host, _)| host.trim_matches(['[', ']']))
    }

    /// Masks first, because normalization keeps unquoted words.
    pub(crate) fn normalize(&self, sql: &str) -> Normalized {
        tidewater_parser::normalize(&tidewater_parser::mask_passwords(sql, self.sql_mode), self.sql_mode)
    }
}

/// An open transaction.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TransactionInfo {
    /// The start timestamp, which identifies the transaction in locks.
    pub start_ts: u64,
    /// The isolation level, as `transaction_isolation` spells it.
    pub isolation: String,
    /// Whether it was started `READ ONLY`.
    pub is_read_only: bool,
    /// Whether it ends with its statement.
    pub is_autocommit: bool,
    /// The keys in the write buffer when the last statement ended.
    pub buffered_keys: u64,
    /// Their size with the values.
    pub buffered_bytes: u64,
    /// The rows that its completed statements changed.
    pub modified_rows: Option<u64>,
    /// Its first statements.
    #[serde(skip)]
    pub statements: Vec<Arc<str>>,
}

/// The state of a periodic job.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct BackgroundJob {
    /// The job's name.
    pub name: String,
    /// Whether only the DDL owner runs it.
    pub is_owner_only: bool,
    /// The time between rounds.
    pub interval: Duration,
    /// Whether a round is in progress.
    pub is_running: bool,
    /// The rounds that have ended.
    pub runs: u64,
    /// The rounds that have failed.
    pub failures: u64,
    /// When the latest round began; 0 before the first.
    pub last_start_micros: i64,
    /// How long the last completed round took.
    pub last_duration: Option<Duration>,
    /// The latest error.
    pub last_error: Option<String>,
}
