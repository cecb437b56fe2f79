//! The connection: logging in, running statements and canceling them.

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use mysql_async::consts::StatusFlags;
use mysql_async::prelude::{FromRow, GlobalHandler, Queryable};
use mysql_async::{Conn, DriverError, Error, InfileData, LocalInfileError, OptsBuilder, Value};
use tidewater_parser::ast::Command;
use tidewater_parser::{ParserOptions, parse_command};
use tidewater_types::SqlMode;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::io::ReaderStream;

use crate::ShellError;
use crate::options::{Connection, SslMode};
use crate::output::{Column, Printer, Style, printable};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const UPLOAD_BYTES: usize = 64 << 10;

pub(crate) struct Client {
    pub connection: Conn,
    /// The running statement, for [`LocalFiles`].
    statement: watch::Sender<Vec<u8>>,
    /// The handshake has room for only 32 bits of it.
    id: u64,
    pub database: Option<String>,
    status: StatusFlags,
}

impl Client {
    pub async fn connect(
        options: &Connection,
        database: Option<&String>,
        password: Option<String>,
    ) -> Result<Self, ShellError> {
        let statement = watch::Sender::default();
        let driver = options
            .driver_options(database)?
            .pass(password)
            .local_infile_handler(Some(LocalFiles(statement.subscribe())));
        let connection = match open(driver.clone()).await {
            Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
                if options.ssl_mode() == SslMode::Preferred =>
            {
                open(driver.ssl_opts(None)).await?
            }
            connection => connection?,
        };
        let mut client = Self { connection, statement, id: 0, database: None, status: StatusFlags::empty() };
        client.refresh().await?;
        Ok(client)
    }

    /// Opens a new connection to the current database.
    pub async fn reconnect(&mut self) -> Result<(), ShellError> {
        self.connection = open(self.driver_options().db_name(self.database.clone())).await?;
        self.refresh().await
    }

    /// Reads the connection ID and the current database.
    pub async fn refresh(&mut self) -> Result<(), ShellError> {
        (self.id, self.database) = self
            .connection
            .query_first("SELECT CONNECTION_ID(), DATABASE() LIMIT 1")
            .await?
            .unwrap_or_default();
        self.note_status();
        Ok(())
    }

    pub fn is_disconnected(&self) -> bool {
        self.connection.is_disconnected()
    }

    pub fn has_backslash_escapes(&self) -> bool {
        !self.status.contains(StatusFlags::SERVER_STATUS_NO_BACKSLASH_ESCAPES)
    }

    /// Returns a query on a connection of its own, which leaves the user's transaction and warnings alone.
    pub fn query_aside<T: FromRow + Send + 'static>(
        &self,
        sql: String,
    ) -> BoxFuture<'static, Result<Vec<T>, ShellError>> {
        let options = self.driver_options().db_name(None::<String>);
        Box::pin(async move {
            let mut connection = open(options).await?;
            let rows = connection.query(sql).await;
            connection.disconnect().await?;
            Ok(rows?)
        })
    }

    /// Like [`Self::execute`]. Ctrl-C cancels the statement; a second Ctrl-C stops waiting for the server.
    pub async fn execute_interruptibly(&mut self, sql: Vec<u8>, style: Style) -> Result<(), ShellError> {
        let kill = self.query_aside::<u8>(format!("KILL QUERY {}", self.id));
        let mut running = std::pin::pin!(self.execute(sql, style));
        tokio::select! {
            biased;
            signal = tokio::signal::ctrl_c() => signal?,
            outcome = &mut running => return outcome,
        }
        eprintln!(" Canceling the statement. Press Ctrl-C again to quit.");
        let cancel = async {
            if let Err(error) = kill.await {
                eprintln!("Cannot cancel the statement: {error}");
            }
            running.await?;
            // An error, so that the rest of a script does not run.
            Err(ShellError::Usage("Interrupted, but the statement completed.".to_owned()))
        };
        tokio::select! {
            outcome = cancel => outcome,
            _ = tokio::signal::ctrl_c() => Err(io::Error::from(io::ErrorKind::Interrupted).into()),
        }
    }

    /// Runs a statement and prints all its results.
    pub async fn execute(&mut self, sql: Vec<u8>, style: Style) -> Result<(), ShellError> {
        self.statement.send_replace(sql.clone());
        let started = Instant::now();
        let mut results = self.connection.query_iter(sql).await?;
        while let Some(columns) = results.columns() {
            let (affected, info) = (results.affected_rows(), printable(results.info().as_bytes()));
            let column = |column: &mysql_async::Column| Column {
                name: column.name_ref().to_vec(),
                is_number: column.column_type().is_numeric_type(),
            };
            let mut printer =
                Printer::new(BufWriter::new(io::stdout()), style, columns.iter().map(column).collect());
            let end = loop {
                match results.next().await {
                    Ok(Some(row)) => printer.row(&row.unwrap().into_iter().map(text).collect::<Vec<_>>())?,
                    end => break end,
                }
            };
            let summary = match printer.finish()? {
                _ if columns.is_empty() && !info.is_empty() => {
                    format!("Query OK, {} affected. {info}", rows(affected))
                }
                _ if columns.is_empty() => format!("Query OK, {} affected", rows(affected)),
                0 => "Empty set".to_owned(),
                count => format!("{} in set", rows(count)),
            };
            end?;
            if style.has_summary {
                writeln!(io::stdout(), "{summary} ({:.3} sec)\n", started.elapsed().as_secs_f64())?;
            }
        }
        // An error that follows the last result.
        results.next().await?;
        self.note_status();
        if style.has_summary && self.connection.get_warnings() > 0 {
            for (level, code, message) in
                self.connection.query::<(String, u32, Vec<u8>), _>("SHOW WARNINGS").await?
            {
                writeln!(io::stdout(), "{level} {code}: {}", printable(&message))?;
            }
        }
        Ok(())
    }

    pub async fn close(self) {
        let _ = timeout(Duration::from_secs(1), self.connection.disconnect()).await;
    }

    fn note_status(&mut self) {
        self.status = self.connection.last_ok_packet().map_or(self.status, |packet| packet.status_flags());
    }

    fn driver_options(&self) -> OptsBuilder {
        OptsBuilder::from_opts(self.connection.opts().clone())
    }
}

async fn open(options: OptsBuilder) -> Result<Conn, Error> {
    timeout(CONNECT_TIMEOUT, Conn::new(options)).await.map_err(io::Error::from)?
}

fn text(value: Value) -> Vec<u8> {
    match value {
        Value::Bytes(bytes) => bytes,
        other => other.as_sql(true).into_bytes(),
    }
}

fn rows(count: u64) -> String {
    format!("{count} {}", if count == 1 { "row" } else { "rows" })
}

/// Sends files for `LOAD DATA LOCAL`. The protocol lets a server request any file at any time, so only a file that the
/// running LOAD or IMPORT statement names is sent.
struct LocalFiles(watch::Receiver<Vec<u8>>);

impl GlobalHandler for LocalFiles {
    fn handle(&self, name: &[u8]) -> BoxFuture<'static, Result<InfileData, LocalInfileError>> {
        let name = String::from_utf8_lossy(name).into_owned();
        let is_named = loads_file(&String::from_utf8_lossy(&self.0.borrow()), &name);
        async move {
            if !is_named {
                return Err(LocalInfileError::PathIsNotInTheWhiteList(name));
            }
            Ok(ReaderStream::with_capacity(tokio::fs::File::open(name).await?, UPLOAD_BYTES).boxed())
        }
        .boxed()
    }
}

fn loads_file(sql: &str, name: &str) -> bool {
    let imports = |sql_mode| {
        let parsed = parse_command(sql, &ParserOptions { sql_mode });
        let Ok(Command::Import(import)) = parsed.as_ref().map(|parsed| &parsed.command) else { return false };
        import.local && import.path == name
    };
    if imports(SqlMode::empty()) || imports(SqlMode::NO_BACKSLASH_ESCAPES) {
        return true;
    }
    let Some((head, rest)) = sql.split_once(['\'', '"']) else { return false };
    head.split_whitespace().any(|word| word.eq_ignore_ascii_case("LOAD"))
        && rest.strip_prefix(name).is_some_and(|rest| rest.starts_with(['\'', '"']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_file_of_a_load_statement_is_sent() {
        let load = "load data local infile 'a.csv' INTO TABLE t SET origin = 'b.csv'";
        assert!(loads_file(load, "a.csv"));
        assert!(
            !loads_file(load, "a") && !loads_file(load, "b.csv") && !loads_file("SELECT 'a.csv'", "a.csv")
        );
    }
}
