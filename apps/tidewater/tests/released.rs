//! Data of released versions opens whole: a server's, a backup's, a cluster's.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Value};
use tempfile::TempDir;

use crate::cluster_process::{accepted, root_at};
use crate::server_process::ServerProcess;

/// The data that a release wrote.
struct Release {
    folder: &'static str,
    /// Scripts and their expected output. The last one selects the database of [`GO_ON`].
    checks: &'static [(&'static str, &'static str)],
}

const COMMON_CHECK: (&str, &str) = (include_str!("released/check.sql"), include_str!("released/check.out"));
/// Store format 1.
const FIRST: Release = Release { folder: "0.1", checks: &[COMMON_CHECK] };
/// Store format 2. The server was killed, so its last commits are only in the journal.
const SECOND: Release = Release {
    folder: "e2b79c0",
    checks: &[
        (include_str!("released/e2b79c0/check.sql"), include_str!("released/e2b79c0/check.out")),
        COMMON_CHECK,
    ],
};
/// Store formats 3 and 4, from a killed server, with column files, a vector index and a prepared XA branch.
const THIRD: Release = Release {
    folder: "d791e65",
    checks: &[
        (include_str!("released/d791e65/check.sql"), include_str!("released/d791e65/check.out")),
        (COMMON_CHECK.0, include_str!("released/d791e65/common.out")),
    ],
};
const RELEASES: [Release; 3] = [FIRST, SECOND, THIRD];

/// Rows found, changed and deleted by way of index entries that lack the primary key's text, beside entries that have
/// it.
const GO_ON: &[(&str, &str)] = &[
    ("SELECT name FROM named WHERE note = 'second'", "name\nada\n"),
    ("SELECT name, note FROM named WHERE note > '' ORDER BY note", "name\tnote\nAda\tfirst\nada\tsecond\n"),
    ("SELECT COUNT(*) FROM named WHERE note IS NOT NULL", "COUNT(*)\n2\n"),
    ("UPDATE named SET note = 'third' WHERE note = 'first'", ""),
    ("INSERT INTO named VALUES ('Zoë', '2001-01-01', 'new')", ""),
    ("UPDATE named SET name = 'ADA' WHERE note = 'second'", ""),
    (
        "SELECT name, note FROM named WHERE note > '' ORDER BY note",
        "name\tnote\nZoë\tnew\nADA\tsecond\nAda\tthird\n",
    ),
    (
        "SELECT a.name, b.name FROM named a JOIN named b ON a.note = b.note WHERE a.born > '1850-01-01' ORDER BY 1",
        "name\tname\nADA\tADA\nZoë\tZoë\n",
    ),
    ("DELETE FROM named WHERE note = 'second'", ""),
    ("SELECT COUNT(*) FROM named", "COUNT(*)\n3\n"),
    ("ADMIN CHECK TABLE kinds, many, named, plain", ""),
    // New indexes of old tables have all that readers want.
    ("ALTER TABLE named ADD INDEX by_day (born)", ""),
    ("SELECT name FROM named FORCE INDEX (by_day) WHERE born < '1900-01-01'", "name\nAda\n"),
    ("ADMIN CHECK TABLE named", ""),
    // The clustered key keeps the weights that it was written with; a new table has today's, and both compare.
    ("ALTER TABLE named MODIFY name VARCHAR(60) COLLATE utf8mb4_general_ci", ""),
    ("CREATE TABLE newer LIKE named", ""),
    ("INSERT INTO newer SELECT * FROM named", ""),
    ("SELECT COUNT(*) FROM named a JOIN newer b ON a.name = b.name AND a.born = b.born", "COUNT(*)\n3\n"),
    ("SELECT name FROM named WHERE name = 'ZOE'", "name\nZoë\n"),
    ("ADMIN CHECK TABLE named, newer", ""),
    // The system tables that came later are there.
    ("CREATE TABLE parts (id INT) PARTITION BY HASH (id) PARTITIONS 2", ""),
    ("SET GLOBAL tidewater_analyze_rows = OFF", ""),
    ("DELETE FROM mysql.partition_stats", ""),
    ("ANALYZE TABLE parts, named", ""),
    ("SELECT COUNT(*) FROM mysql.partition_stats", "COUNT(*)\n2\n"),
    ("DELETE FROM kinds WHERE id > 4", ""),
    ("INSERT INTO kinds (i) VALUES (1), (2)", ""),
    (
        "SELECT COUNT(DISTINCT id), MIN(id) > 5 FROM kinds WHERE id > 4",
        "COUNT(DISTINCT id)\tMIN(id) > 5\n2\t1\n",
    ),
];

#[tokio::test]
async fn released_servers_open() {
    for release in RELEASES {
        let folder = unpacked(&release, "server");
        run_in(&folder, &["check", "data"]);
        let mut server = ServerProcess::start(&folder.path().join("data"));
        check(&release, server.connect().await).await;
        server.kill();
        run_in(&folder, &["check", "data"]);
    }
}

#[tokio::test]
async fn a_released_xa_branch_commits_after_the_upgrade_is_finalized() {
    let folder = unpacked(&THIRD, "server");
    let server = ServerProcess::start(&folder.path().join("data"));
    let mut conn = server.connect().await;
    assert_eq!(answer(&mut conn, "ADMIN FINALIZE UPGRADE").await, "");
    assert_eq!(answer(&mut conn, "SELECT n FROM third.stock").await, "n\n10\n");
    assert_eq!(answer(&mut conn, "XA COMMIT 'order-17'").await, "");
    assert_eq!(answer(&mut conn, "SELECT n FROM third.stock").await, "n\n9\n");
}

/// The formats are what release 0.1.1 checks before it opens a directory.
#[tokio::test]
async fn formats_rise_only_when_the_upgrade_is_finalized() {
    let folder = unpacked(&SECOND, "server");
    let data = folder.path().join("data");
    let pd_format = || std::fs::read(data.join("pd/pd.log")).expect("the log exists")[4];
    let mut server = ServerProcess::start(&data);
    let mut conn = server.connect().await;
    assert_eq!((active_version(&mut conn).await.as_str(), pd_format()), ("0.1.1", 1));
    for _ in 0..2 {
        assert_eq!(answer(&mut conn, "ADMIN FINALIZE UPGRADE").await, "");
    }
    server.kill();
    assert_eq!(pd_format(), 2);
    let mut server = ServerProcess::start(&data);
    let mut conn = server.connect().await;
    assert_eq!(active_version(&mut conn).await, "0.2");
    check(&SECOND, conn).await;
    server.kill();
    run_in(&folder, &["check", "data"]);
}

async fn active_version(conn: &mut Conn) -> String {
    let nodes: Vec<mysql_async::Row> =
        conn.query("ADMIN SHOW CLUSTER VERSION").await.expect("it is permitted");
    nodes[0].get("ACTIVE_VERSION").expect("the column exists")
}

#[tokio::test]
async fn released_servers_are_salvaged_without_their_placement_driver() {
    for release in RELEASES {
        let folder = unpacked(&release, "server");
        std::fs::remove_file(folder.path().join("data/pd/pd.log")).expect("the log exists");
        run_in(&folder, &["salvage", "--data", "data", "--to", "new"]);
        let server = ServerProcess::start(&folder.path().join("new"));
        check(&release, server.connect().await).await;
    }
}

#[tokio::test]
async fn released_backups_restore() {
    for release in RELEASES {
        let folder = unpacked(&release, "backup");
        run_in(&folder, &["check", "backup"]);
        run_in(&folder, &["restore", "--data", "new", "--from", "backup"]);
        let server = ServerProcess::start(&folder.path().join("new"));
        check(&release, server.connect().await).await;
    }
}

/// The release rounded the first row of `expressions.sql` to the next day, and indexed it there.
#[tokio::test]
async fn expression_indexes_follow_corrected_results() {
    let folder = unpacked(&SECOND, "expressions");
    run_in(&folder, &["restore", "--data", "new", "--from", "backup"]);
    let server = ServerProcess::start(&folder.path().join("new"));
    let mut conn = server.connect().await;
    let query =
        "SELECT id FROM test.visits FORCE INDEX (`by day`) WHERE CAST(at AS DATE) = '2024-12-31' ORDER BY id";
    assert_eq!(answer(&mut conn, query).await, "id\n1\n2\n");
    assert_eq!(answer(&mut conn, "ADMIN CHECK TABLE test.visits").await, "");
}

#[tokio::test]
async fn released_clusters_open() {
    for release in RELEASES {
        let folder = unpacked(&release, "cluster");
        run_in(&folder, &["check", "play"]);
        let cluster = Playground::start(&folder.path().join("play"));
        check(&release, accepted(&root_at(cluster.port)).await).await;
        drop(cluster);
        run_in(&folder, &["check", "play"]);
    }
}

fn run_in(folder: &TempDir, arguments: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let output = command.args(arguments).current_dir(folder).output().expect("the program runs");
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

/// A copy of one of the files, in a folder of its own.
fn unpacked(release: &Release, name: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let archive = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"))
        .join(format!("tests/released/{}/{name}.tar.gz", release.folder));
    let status = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(folder.path()).status();
    assert!(status.expect("tar runs").success(), "{} unpacks", archive.display());
    folder
}

async fn check(release: &Release, mut conn: Conn) {
    for (script, expected) in release.checks {
        let mut answers = String::new();
        for statement in script.split(";\n").map(str::trim).filter(|statement| !statement.is_empty()) {
            answers.push_str(&answer(&mut conn, statement).await);
        }
        assert_eq!(answers, *expected, "{}", release.folder);
    }
    for (statement, expected) in GO_ON {
        assert_eq!(answer(&mut conn, statement).await, *expected, "{statement}");
    }
    conn.disconnect().await.expect("a polite end");
}

/// What a client prints in batch mode.
async fn answer(conn: &mut Conn, statement: &str) -> String {
    let mut result = conn.query_iter(statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    let names = result.columns().map(|columns| {
        columns.iter().map(|column| column.name_str().into_owned()).collect::<Vec<_>>().join("\t")
    });
    let rows: Vec<mysql_async::Row> =
        result.collect().await.unwrap_or_else(|error| panic!("{statement}: {error}"));
    let mut text = String::new();
    for row in rows {
        if text.is_empty() {
            text.push_str(names.as_deref().unwrap_or_default());
            text.push('\n');
        }
        let values: Vec<String> = row.unwrap().iter().map(shown).collect();
        text.push_str(&values.join("\t"));
        text.push('\n');
    }
    text
}

fn shown(value: &Value) -> String {
    match value {
        Value::NULL => "NULL".to_owned(),
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("the text protocol has no {other:?}"),
    }
}

/// `tidewater playground` with its processes, ended when dropped.
struct Playground {
    child: Child,
    port: u16,
}

impl Playground {
    fn start(folder: &Path) -> Playground {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        command.args(["playground", "--stores", "3", "--pds", "3", "--port", "0", "--log-level", "warn"]);
        command.arg("--stop-with-stdin").arg("--dir").arg(folder);
        let mut child =
            command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the built program starts");
        let mut lines =
            BufReader::new(child.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
        let mut said = String::new();
        let port = loop {
            let line = lines.next().unwrap_or_else(|| panic!("the cluster did not start:\n{said}"));
            let mut words = line.split_whitespace().skip_while(|word| *word != "-P").skip(1);
            if let Some(port) = words.next().and_then(|port| port.parse().ok()) {
                break port;
            }
            said.push_str(&line);
            said.push('\n');
        };
        // The processes would block on a full pipe.
        std::thread::spawn(move || lines.for_each(|line| eprintln!("playground: {line}")));
        Playground { child, port }
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        // The end of its standard input stops all processes.
        drop(self.child.stdin.take());
        let _ = self.child.wait();
    }
}
