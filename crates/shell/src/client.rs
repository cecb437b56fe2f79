//! The connection: logging in, running statements and canceling them.

use std::io;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use mysql_async::consts::StatusFlags;
use mysql_async::prelude::{FromRow, GlobalHandler, Queryable};
use mysql_async::{
    Conn, DriverError, Error, InfileData, LocalInfileError, OptsBuilder, QueryResult, TextProtocol,
};
use tidewater_parser::ast::Command;
use tidewater_parser::{ParserOptions, parse_command};
use tidewater_types::SqlMode;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::io::ReaderStream;

use crate::ShellError;
use crate::login::Login;
use crate::output::{Column, Printer, Records, Style, printable};
use crate::screen::{self, Screen};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN_DATABASE: u16 = 1049;
pub(crate) const UPLOAD_BYTES: usize = 64 << 10;

pub(crate) struct Client {
    pub connection: Conn,
    /// The running statement, for [`LocalFiles`].
    statement: watch::Sender<Vec<u8>>,
    /// The handshake has room for only 32 bits of it.
    pub id: u64,
    pub login: Login,
    pub database: Option<String>,
    status: StatusFlags,
}

impl Client {
    pub async fn connect(mut login: Login) -> Result<Self, ShellError> {
        let statement = watch::Sender::default();
        login.driver = login.driver.local_infile_handler(Some(LocalFiles(statement.subscribe())));
        let connection = match open(login.driver.clone(), login.timeout).await {
            Err(Error::Driver(DriverError::NoClientSslFlagFromServer)) if login.allows_plain_text => {
                login.driver = login.driver.ssl_opts(None);
                open(login.driver.clone(), login.timeout).await?
            }
            connection => connection?,
        };
        let mut client =
            Self { connection, statement, id: 0, login, database: None, status: StatusFlags::empty() };
        client.refresh().await?;
        Ok(client)
    }

    /// Opens a new connection to the current database, or to none if that was dropped.
    pub async fn reconnect(&mut self) -> Result<(), ShellError> {
        let to =
            |database: Option<String>| open(self.login.driver.clone().db_name(database), self.login.timeout);
        let connection = match to(self.database.clone()).await {
            Err(Error::Server(error)) if error.code == UNKNOWN_DATABASE => to(None).await?,
            connection => connection?,
        };
        let old = std::mem::replace(&mut self.connection, connection);
        let _ = timeout(CLOSE_TIMEOUT, old.disconnect()).await;
        self.refresh().await
    }

    /// Reads the connection ID and the current database.
    pub async fn refresh(&mut self) -> Result<(), ShellError> {
        let sql = "SELECT CONNECTION_ID(), CAST(DATABASE() AS BINARY) LIMIT 1";
        let (id, database): (u64, Option<Vec<u8>>) =
            self.connection.query_first(sql).await?.unwrap_or_default();
        (self.id, self.database) = (id, database.map(|name| String::from_utf8_lossy(&name).into_owned()));
        self.note_status();
        Ok(())
    }

    /// Finds out after an error, which carries no status, whether the connection and its transaction still exist.
    pub async fn probe(&mut self) {
        if self.connection.ping().await.is_ok() {
            self.note_status();
        }
    }

    pub fn is_in_transaction(&self) -> bool {
        self.status.contains(StatusFlags::SERVER_STATUS_IN_TRANS)
    }

    /// Records that the server has rolled back the transaction of a lost connection.
    pub fn forget_transaction(&mut self) {
        self.status.remove(StatusFlags::SERVER_STATUS_IN_TRANS);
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
        let options = self.login.driver.clone().db_name(None::<String>).init(Vec::<String>::new());
        let limit = self.login.timeout;
        Box::pin(async move {
            let mut connection = open(options, limit).await?;
            let rows = connection.query(sql).await;
            connection.disconnect().await?;
            Ok(rows?)
        })
    }

    /// Like [`Self::execute`]. Ctrl-C cancels the statement; a second Ctrl-C stops waiting for the server.
    pub async fn execute_interruptibly(
        &mut self,
        sql: Vec<u8>,
        style: Style,
        screen: Screen,
    ) -> Result<(), ShellError> {
        let kill = self.query_aside::<u8>(format!("KILL QUERY {}", self.id));
        let mut running = std::pin::pin!(self.execute(sql, style, screen));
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
    pub async fn execute(
        &mut self,
        sql: Vec<u8>,
        style: Style,
        mut screen: Screen,
    ) -> Result<(), ShellError> {
        self.statement.send_replace(if self.login.sends_files { sql.clone() } else { Vec::new() });
        let started = Instant::now();
        let mut results = self.connection.query_iter(sql).await?;
        while let Some(columns) = results.columns() {
            let (affected, info) = (results.affected_rows(), printable(results.info().as_bytes()));
            screen.begin_result();
            let printed = print(&mut results, &columns, style, &screen).await;
            let seconds = started.elapsed().as_secs_f64();
            screen.end_result()?;
            let summary = match printed? {
                _ if columns.is_empty() && !info.is_empty() => {
                    format!("Query OK, {} affected. {info}", rows(affected))
                }
                _ if columns.is_empty() => format!("Query OK, {} affected", rows(affected)),
                0 => "Empty set".to_owned(),
                count => format!("{} in set", rows(count)),
            };
            if style.has_summary {
                screen.note(style, &format!("{summary} ({seconds:.3} sec)\n"))?;
            }
        }
        // An error that follows the last result.
        results.next().await?;
        self.note_status();
        if style.has_warnings && self.connection.get_warnings() > 0 {
            let warnings: Vec<(String, u32, Vec<u8>)> = self.connection.query("SHOW WARNINGS").await?;
            for (level, code, message) in warnings {
                // With a summary, the form is that of `tidewater import`. Scripts expect that of `mysql`.
                let code = if style.has_summary { code.to_string() } else { format!("(Code {code})") };
                screen
                    .note(style, &printable(&[format!("{level} {code}: ").into_bytes(), message].concat()))?;
            }
        }
        Ok(())
    }

    pub async fn close(self) {
        let _ = timeout(CLOSE_TIMEOUT, self.connection.disconnect()).await;
    }

    fn note_status(&mut self) {
        self.status = self.connection.last_ok_packet().map_or(self.status, |packet| packet.status_flags());
    }
}

async fn open(options: OptsBuilder, limit: Duration) -> Result<Conn, Error> {
    timeout(limit, Conn::new(options)).await.map_err(io::Error::from)?
}

/// Prints the current result, and returns its number of rows.
async fn print(
    results: &mut QueryResult<'_, 'static, TextProtocol>,
    columns: &[mysql_async::Column],
    style: Style,
    screen: &Screen,
) -> Result<u64, ShellError> {
    let mut count = 0;
    if style.layout.is_for_programs() && !columns.is_empty() {
        let mut records = Records::new(screen.clone(), style, columns)?;
        while let Some(row) = results.next().await? {
            records.values(row.unwrap())?;
            count += 1;
        }
        return records.finish().map(|()| count);
    }
    let width = screen::size().filter(|_| style.is_terminal).map(|(width, _)| width);
    let mut printer = Printer::new(screen.clone(), style, columns.iter().map(Column::from).collect(), width);
    let end = loop {
        match results.next().await {
            Ok(Some(row)) => printer.values(row.unwrap())?,
            end => break end,
        }
        count += 1;
    };
    printer.finish()?;
    if printer.is_wide {
        screen.mark_wide();
    }
    end?;
    Ok(count)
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
