//! Sessions on the source and the target, and the quoting of what is sent to them.

use tidewater_binlog_client::{ClientError, ConnectOptions, Connection, Row};
use tidewater_types::internal::outage::is_outage;

use crate::error::{MigrateError, Result};
use crate::options::Plan;

/// Values are stored as the source has them, including zero and invalid dates.
pub(crate) const SETTINGS: &str = "SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', time_zone = '+00:00', \
     character_set_client = utf8mb4, character_set_results = utf8mb4, collation_connection = utf8mb4_general_ci, \
     autocommit = 1, foreign_key_checks = 0, sql_select_limit = 18446744073709551615, wait_timeout = 2000000, \
     net_write_timeout = 3600";

/// A connection whose errors name the server.
pub(crate) struct Server {
    pub(crate) connection: Connection,
    /// Whether databases and tables whose names differ in case are different objects.
    pub(crate) has_case_sensitive_names: bool,
    label: String,
}

/// A statement that the server has rejected.
pub(crate) struct Rejection {
    pub(crate) code: u16,
    pub(crate) message: String,
}

impl Server {
    pub(crate) async fn source(plan: &Plan) -> Result<Self> {
        let mut server = Self::open("source", &plan.source).await?;
        server.run("SET SESSION TRANSACTION READ ONLY").await?;
        // A lock request that waits blocks the application's statements behind it.
        server.run("SET lock_wait_timeout = 10").await?;
        Ok(server)
    }

    /// A session that may configure replication on the source. Only `--way-back` opens one.
    pub(crate) async fn source_administrator(plan: &Plan) -> Result<Self> {
        Self::open("source", &plan.source).await
    }

    pub(crate) async fn target(plan: &Plan) -> Result<Self> {
        Self::open("target", &plan.target).await
    }

    async fn open(role: &str, options: &ConnectOptions) -> Result<Self> {
        let label = format!("{role} {options}");
        let connection = Connection::open(options).await.map_err(|error| failure(&label, error))?;
        let time_limit = if connection.is_mariadb() { "max_statement_time" } else { "max_execution_time" };
        let mut server = Self { connection, has_case_sensitive_names: false, label };
        server.run(&format!("{SETTINGS}, {time_limit} = 0")).await?;
        server.run("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await?;
        server.run("SET sql_quote_show_create = 1").await?;
        server.has_case_sensitive_names = server.row::<1>("SELECT @@lower_case_table_names").await? == ["0"];
        Ok(server)
    }

    pub(crate) fn is_tidewater(&self) -> bool {
        self.connection.server_version().contains("Tidewater")
    }

    pub(crate) fn is_mysql(&self) -> bool {
        !self.is_tidewater() && !self.connection.is_mariadb()
    }

    /// Returns the major, minor and patch version. Tidewater counts as the MySQL whose statements it has.
    pub(crate) fn version(&self) -> [u32; 3] {
        let mut numbers =
            self.connection.server_version().split(['.', '-']).map(|part| part.parse().unwrap_or(0));
        if self.is_tidewater() { [8, 4, 0] } else { std::array::from_fn(|_| numbers.next().unwrap_or(0)) }
    }

    pub(crate) async fn run(&mut self, sql: &str) -> Result<()> {
        self.rows::<0>(sql).await.map(drop)
    }

    /// Returns the first `N` values of each row. NULL and missing columns are empty.
    pub(crate) async fn rows<const N: usize>(&mut self, sql: &str) -> Result<Vec<[String; N]>> {
        let rows = Box::pin(self.connection.query(sql)).await.map_err(|error| failure(&self.label, error))?;
        Ok(rows
            .iter()
            .map(|row| std::array::from_fn(|index| row.get(index).cloned().unwrap_or_default()))
            .collect())
    }

    /// Returns the first row, or empty values.
    pub(crate) async fn row<const N: usize>(&mut self, sql: &str) -> Result<[String; N]> {
        Ok(self.rows(sql).await?.into_iter().next().unwrap_or([const { String::new() }; N]))
    }

    /// Starts a statement, and returns the names of its columns.
    pub(crate) async fn execute(&mut self, sql: &[u8]) -> Result<Vec<String>> {
        self.connection.execute(sql).await.map_err(|error| failure(&self.label, error))
    }

    pub(crate) async fn next_row(&mut self) -> Result<Option<Row<'_>>> {
        self.connection.next_row().await.map_err(|error| failure(&self.label, error))
    }

    /// Begins a snapshot in which strings are read as they are stored.
    pub(crate) async fn begin_snapshot(&mut self) -> Result<()> {
        self.run("SET character_set_results = binary").await?;
        self.run("START TRANSACTION WITH CONSISTENT SNAPSHOT").await
    }
}

/// Separates the rejection of a statement from a failure of the connection or of the server, after which the statement
/// may have taken effect or may succeed later.
pub(crate) fn rejection<T>(result: Result<T>) -> Result<Result<T, Rejection>> {
    match result {
        Err(MigrateError::Server { error: ClientError::Server { code, message }, .. })
            if !is_outage(code) =>
        {
            Ok(Err(Rejection { code, message }))
        }
        result => result.map(Ok),
    }
}

fn failure(label: &str, error: ClientError) -> MigrateError {
    MigrateError::Server { server: label.to_owned(), error }
}

pub(crate) fn identifier(name: &str) -> String {
    tidewater_parser::ast::Ident::new(name).to_string()
}

pub(crate) fn qualified(database: &str, name: &str) -> String {
    format!("{}.{}", identifier(database), identifier(name))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub(crate) fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_not_a_rejection() {
        let is_rejection = |code| {
            let error = failure("the target", ClientError::Server { code, message: String::new() });
            rejection::<()>(Err(error)).is_ok()
        };
        assert_eq!(
            [1062, 1524, 1053, 8027, 8501, 9005].map(is_rejection),
            [true, true, false, false, false, false]
        );
    }
}
