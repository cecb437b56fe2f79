//! A read-only session on one server, in which every statement has a time limit.

use std::time::Duration;

use tidewater_binlog_client::{ClientError, ConnectOptions, Connection};
use tidewater_types::SqlMode;
use tokio::time::{Instant, timeout};

use super::rows::{Retention, Rows};
use super::shape::Shape;
use super::tokens::{Dialect, Encoding};
use crate::error::{MigrateError, Result};

/// How long the server has to enforce the time limit itself.
const GRACE: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The errors of MySQL and MariaDB for a statement that has exceeded its time limit.
const TIME_LIMIT_ERRORS: [u16; 2] = [3024, 1969];
const IDENTITY: &str = "SELECT CONNECTION_ID(), @@hostname, @@port LIMIT 1";
/// The client's error number for a lost connection.
const CONNECTION_LOST: u16 = 2013;
/// Tidewater executes versioned comments up to the end of the 8.4 series.
const TIDEWATER_COMMENT_VERSION: u32 = 80_499;

pub(super) struct Endpoint {
    role: &'static str,
    options: ConnectOptions,
    time_limit: Duration,
    /// `None` once it is in an unknown state.
    connection: Option<Connection>,
    /// The connection ID, host name and port that the server reports.
    identity: [String; 3],
    pub version: String,
    pub state: State,
}

/// The settings of the session that affect how statements are read and compared.
#[derive(Default)]
pub(super) struct State {
    pub dialect: Dialect,
    /// MariaDB's modes for other database systems change the grammar.
    pub has_foreign_grammar: bool,
    pub limits_rows: bool,
    pub group_concat_bytes_max: usize,
}

#[derive(Clone)]
pub(super) struct Rejection {
    pub code: u16,
    pub message: String,
}

pub(super) enum Run {
    Rows(Box<Rows>, Duration),
    Rejected(Rejection),
    TimedOut,
}

impl Endpoint {
    pub(super) async fn connect(
        role: &'static str,
        options: &ConnectOptions,
        time_limit: Duration,
    ) -> Result<Self> {
        let (identity, version, state) = Default::default();
        let mut endpoint =
            Self { role, options: options.clone(), time_limit, connection: None, identity, version, state };
        endpoint.reconnect().await?;
        Ok(endpoint)
    }

    pub(super) fn describe(&self) -> String {
        format!("{} ({})", self.options, self.version)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Starts a new session.
    pub(super) async fn reconnect(&mut self) -> Result<()> {
        self.disconnect().await;
        let mut connection = Connection::open(&self.options).await.map_err(|error| self.failure(error))?;
        connection.set_read_timeout(self.time_limit + SILENCE_MAX);
        let limit = match connection.is_mariadb() {
            true => format!("max_statement_time = {}", self.time_limit.as_secs()),
            false => format!("max_execution_time = {}", self.time_limit.as_millis()),
        };
        (self.version, self.connection) = (connection.server_version().to_owned(), Some(connection));
        // Under SERIALIZABLE, a plain query locks rows.
        self.require::<0>("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
        self.require::<0>(&format!(
            "SET {limit}, lock_wait_timeout = 5, autocommit = 1, wait_timeout = 2000000"
        ))
        .await?;
        self.identity = self.require(IDENTITY).await?.pop().unwrap_or_default();
        self.read_state().await
    }

    pub(super) async fn disconnect(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.quit().await;
        }
    }

    pub(super) async fn read_state(&mut self) -> Result<()> {
        // The casts and the limit make this independent of `character_set_results` and `sql_select_limit`.
        let variables = ["sql_mode", "character_set_client", "sql_select_limit", "group_concat_max_len"];
        let columns = variables.map(|name| format!("CAST(@@session.{name} AS BINARY)")).join(", ");
        let Some([modes, charset, limit, concat]) =
            self.require(&format!("SELECT {columns} LIMIT 1")).await?.pop()
        else {
            return Err(self.failure(ClientError::Malformed("result row")));
        };
        let dialect = Dialect {
            version: comment_version(&self.version),
            is_mariadb: self.version.contains("MariaDB"),
            mode: modes
                .split(',')
                .filter_map(|mode| mode.parse().ok())
                .fold(SqlMode::empty(), SqlMode::union),
            encoding: match charset.as_str() {
                "utf8" | "utf8mb3" | "utf8mb4" => Encoding::Utf8,
                "big5" | "cp932" | "euckr" | "gb18030" | "gbk" | "sjis" => Encoding::Other,
                _ => Encoding::Latin1,
            },
        };
        self.state = State {
            dialect,
            has_foreign_grammar: modes.split(',').any(|mode| matches!(mode, "ORACLE" | "MSSQL"))
                || charset == "swe7",
            limits_rows: limit.parse::<u32>().is_ok(),
            group_concat_bytes_max: concat.parse().unwrap_or(usize::MAX),
        };
        Ok(())
    }

    /// Runs a statement that returns no rows.
    pub(super) async fn execute(&mut self, sql: &[u8]) -> Result<Result<(), Rejection>> {
        let result = self.connection()?.execute(sql).await.map(drop);
        self.separate(result)
    }

    /// Returns the first `N` values of each row.
    pub(super) async fn query<const N: usize>(
        &mut self,
        sql: &str,
    ) -> Result<Result<Vec<[String; N]>, Rejection>> {
        let result = Box::pin(self.connection()?.query(sql)).await;
        let first =
            |row: Vec<String>| std::array::from_fn(|index| row.get(index).cloned().unwrap_or_default());
        self.separate(result.map(|rows| rows.into_iter().map(first).collect()))
    }

    /// Like [`Self::query`], but a rejection ends the rehearsal.
    pub(super) async fn require<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let result = self.query(sql).await?;
        result.map_err(|Rejection { code, message }| self.failure(ClientError::Server { code, message }))
    }

    /// Runs a statement of the log.
    pub(super) async fn replay(&mut self, sql: &[u8], shape: &Shape, retention: Retention) -> Result<Run> {
        self.require::<0>("START TRANSACTION READ ONLY").await?;
        let (time_limit, connection, started) = (self.time_limit, self.connection()?, Instant::now());
        let read = async {
            let names = connection.execute(sql).await?;
            let mut rows = Box::new(Rows::new(names, connection.column_types(), shape, retention));
            while let Some(row) = connection.next_row().await? {
                rows.add(&row);
            }
            Ok(rows)
        };
        let (result, elapsed) = (timeout(time_limit + GRACE, read).await, started.elapsed());
        let run = match result {
            Ok(Ok(rows)) => Run::Rows(rows, elapsed),
            Ok(Err(ClientError::Server { code, .. })) if TIME_LIMIT_ERRORS.contains(&code) => Run::TimedOut,
            Ok(Err(ClientError::Server { code, message })) => Run::Rejected(Rejection { code, message }),
            Ok(Err(error)) => {
                self.connection = None;
                return Ok(Run::Rejected(Rejection { code: CONNECTION_LOST, message: error.to_string() }));
            }
            Err(_) => {
                self.cancel().await?;
                return Ok(Run::TimedOut);
            }
        };
        // This releases the metadata locks. Some errors close the connection.
        if !matches!(self.execute(b"ROLLBACK").await, Ok(Ok(()))) {
            self.connection = None;
        }
        Ok(run)
    }

    /// Ends a statement that the server's own limit does not cover, as in MySQL one that calls a stored function.
    async fn cancel(&mut self) -> Result<()> {
        let (_running, [id, place @ ..]) = (self.connection.take(), self.identity.clone());
        self.reconnect().await?;
        // Behind a load balancer, the same ID can be that of an application's connection to another server.
        if self.identity[1..] == place
            && let Ok(id) = id.parse::<u64>()
        {
            // The statement may have ended meanwhile.
            self.execute(format!("KILL QUERY {id}").as_bytes()).await?.ok();
        }
        self.disconnect().await;
        Ok(())
    }

    fn connection(&mut self) -> Result<&mut Connection> {
        let server = || format!("{} {}", self.role, self.options);
        let error = || ClientError::Io(std::io::ErrorKind::NotConnected.into());
        self.connection.as_mut().ok_or_else(|| MigrateError::Server { server: server(), error: error() })
    }

    fn separate<T>(&self, result: Result<T, ClientError>) -> Result<Result<T, Rejection>> {
        match result {
            Err(ClientError::Server { code, message }) => Ok(Err(Rejection { code, message })),
            result => result.map(Ok).map_err(|error| self.failure(error)),
        }
    }

    fn failure(&self, error: ClientError) -> MigrateError {
        MigrateError::Server { server: format!("{} {}", self.role, self.options), error }
    }
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "error {}: {}", self.code, self.message)
    }
}

fn comment_version(version: &str) -> u32 {
    if version.contains("Tidewater") {
        return TIDEWATER_COMMENT_VERSION;
    }
    // MariaDB 10 prefixes its version for old clients.
    let version = version.strip_prefix("5.5.5-").unwrap_or(version);
    let parts = version.split(|character: char| !character.is_ascii_digit()).take(3);
    parts.fold(0, |number, part| number * 100 + u32::from(part.parse::<u8>().unwrap_or(0)))
}
