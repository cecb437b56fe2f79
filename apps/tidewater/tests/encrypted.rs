//! Servers with a master key: what their files reveal, their backups, and their SQL.

mod backups;
mod marker;
mod statements;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};

use crate::server_process::ServerProcess;

/// A temporary directory, which is the working directory of every command.
struct Site(tempfile::TempDir);

const KEY: &str = "--encryption-key-file master.key";

impl Site {
    fn new() -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.write_keys("master.key", "1");
        fs::create_dir(site.path("tmp")).unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes one key for each digit.
    fn write_keys(&self, name: &str, digits: &str) {
        let keys: String = digits.chars().map(|digit| digit.to_string().repeat(64) + "\n").collect();
        fs::write(self.path(name), keys).unwrap();
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.current_dir(self.0.path()).env("TMPDIR", self.path("tmp")).args(arguments.split_whitespace());
        command
    }

    fn serve(&self, options: &str) -> ServerProcess {
        ServerProcess::spawn(
            &mut self.command(&format!("serve --port 0 --status-port 0 --log warn {options}")),
        )
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[track_caller]
    fn refuse(&self, arguments: &str, expected: &str) {
        let output = self.command(arguments).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && said.contains(expected), "{arguments}: {said}");
        assert!(!said.contains("damaged"), "{said}");
    }

    /// The quoted URL of an archive.
    fn archive(&self, name: &str) -> String {
        format!("'{}'", self.path(name).display())
    }
}

/// Runs statements that are separated by semicolons, and returns the rows of the last one as lines.
async fn run(conn: &mut Conn, statements: &str) -> String {
    let mut rows: Vec<Row> = Vec::new();
    for sql in statements.split(';') {
        rows = conn.query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    let cell = |value| mysql_async::from_value::<Option<String>>(value).unwrap_or_else(|| "NULL".to_owned());
    let line = |row: Row| Vec::from_iter(row.unwrap().into_iter().map(cell)).join(" ");
    Vec::from_iter(rows.into_iter().map(line)).join("\n")
}

async fn refuse(conn: &mut Conn, sql: &str, expected: &str) {
    let error = conn.query_drop(sql).await.expect_err(sql).to_string();
    assert!(error.contains(expected), "{sql}: {error}");
}
