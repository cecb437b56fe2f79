//! Writes a marker through every kind of file, and searches the raw bytes for it.
//!
//! The run without a key shows that the search would find it, whatever the compression or encoding of each kind.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::StreamExt;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use regex::bytes::Regex;
use tokio::time::{Instant, sleep};

use super::{KEY, Site, run};
use crate::server_process::ServerProcess;

/// Also four valid floats.
const MARKER: &str = "Zq7BxK2Cw9fAjT4D";
const PASSWORD: &str = "Hu3nTe8rPa55Wd0x";
/// More than the transactions of other statements spill.
const TEMPORARY_BYTES_MIN: u64 = 50_000;
const TIMEOUT: Duration = Duration::from_secs(120);

/// The kinds of files in which a run without a key has the marker.
const KINDS: [&str; 15] = [
    "archive",
    "audit log",
    "backup",
    "column file",
    "general log",
    "journal",
    "lock pages",
    "log backup",
    "slow log",
    "sort",
    "summary",
    "table file",
    "transaction",
    "upload",
    "vector index",
];

struct Search<'a> {
    site: &'a Site,
    pattern: Regex,
    /// How the paths of the column files with vectors and their index begin.
    vector_files: String,
    found: BTreeSet<String>,
}

impl Search<'_> {
    fn examine(&mut self, kind: &str, file: &Path) {
        // A running server removes files.
        if fs::read(file).is_ok_and(|bytes| self.pattern.is_match(&bytes)) {
            self.found.insert(kind.to_owned());
        }
    }

    fn named_files(&mut self) {
        for file in files_below(self.site.0.path()) {
            let name = file.strip_prefix(self.site.0.path()).unwrap().to_str().unwrap();
            let kind = match name {
                _ if name.starts_with("archive/") => "archive",
                _ if name.starts_with("backup/") => "backup",
                _ if name.starts_with("continuous/") => "log backup",
                _ if name.starts_with(&self.vector_files) => "vector index",
                _ if name.starts_with("data/kv/columnar/") => "column file",
                _ if name.ends_with(".sst") => "table file",
                _ if name.starts_with("data/kv/") => "journal",
                _ if name.ends_with(".summary") => "summary",
                "logs/audit.log" => "audit log",
                "logs/tidewater-general.log" => "general log",
                "logs/tidewater-slow.log" => "slow log",
                other => other,
            };
            self.examine(kind, &file);
        }
    }

    /// Waits until the server has written enough to files without a name in the directory, and searches all of those.
    async fn unlinked_files(&mut self, server: &ServerProcess, directory: &str, kind: &str) {
        let (deadline, directory) =
            (Instant::now() + TIMEOUT, self.site.path(directory).canonicalize().unwrap());
        let is_wanted = |link: &PathBuf| {
            let is_unlinked = |path: PathBuf| path.starts_with(&directory) && !path.exists();
            link.read_link().is_ok_and(is_unlinked)
        };
        loop {
            let links = fs::read_dir(format!("/proc/{}/fd", server.id())).unwrap();
            let links: Vec<_> = links.filter_map(|link| Some(link.ok()?.path())).filter(is_wanted).collect();
            let bytes: u64 = links.iter().filter_map(|link| Some(link.metadata().ok()?.len())).sum();
            if bytes > TEMPORARY_BYTES_MIN {
                return links.iter().for_each(|link| self.examine(kind, link));
            }
            assert!(Instant::now() < deadline, "there is no temporary file for: {kind}");
            sleep(Duration::from_millis(20)).await;
        }
    }
}

pub(super) fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

async fn load(root: &mut Conn) {
    let floats = MARKER.as_bytes().as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
    let vector = format!("{:?}", Vec::from_iter(floats));
    let rows = Vec::from_iter((0..600).map(|id| format!("('{MARKER}{id:03}', '{id}{MARKER}')"))).join(", ");
    let sql = format!(
        "SET GLOBAL general_log = ON; SET GLOBAL slow_query_log = ON; SET long_query_time = 0; USE test;
         CREATE TABLE t (id VARBINARY(40) PRIMARY KEY, s VARCHAR(40), KEY (s)); INSERT INTO t VALUES {rows};
         CREATE TABLE v (id INT PRIMARY KEY, e VECTOR(4) NOT NULL, VECTOR INDEX ((VEC_L2_DISTANCE(e))));
         INSERT INTO v SELECT s + 0, '{vector}' FROM (SELECT LEFT(s, LENGTH(s) - 16) AS s FROM t) AS numbers;
         ALTER TABLE t SET COLUMNAR REPLICA 1; ALTER TABLE t COMPACT; ALTER TABLE v COMPACT;
         CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PASSWORD = '{PASSWORD}'"
    );
    run(root, &sql).await;
}

/// Each statement is held up while its temporary files are searched.
async fn spill(server: &ServerProcess, root: &mut Conn, search: &mut Search<'_>) {
    let mut other = server.connect().await;
    run(root, "DO GET_LOCK('gate', 0)").await;
    let sorting = run(
        &mut other,
        "USE test; SET tidb_mem_quota_query = 1000000;
         SELECT COUNT(*), SUM(n), SUM(gate) > 0 FROM (SELECT n, GET_LOCK('gate', 600) AS gate FROM (
             SELECT ROW_NUMBER() OVER (ORDER BY CONCAT(a.s, b.s)) AS n FROM t a, t b WHERE b.s LIKE '1%') AS w) AS g",
    );
    let searching = async {
        search.unlinked_files(server, "tmp", "sort").await;
        run(root, "DO RELEASE_LOCK('gate')").await;
    };
    assert_eq!(tokio::join!(sorting, searching).0, "66600 2217813300 1");

    let (resume, paused) = tokio::sync::oneshot::channel::<()>();
    let lines: String = (0..20_000).map(|id| format!("{id},{MARKER}\n")).collect();
    let end = futures::stream::once(paused).map(|_| String::new());
    let pieces = futures::stream::iter([lines]).chain(end).map(|text| Ok(text.into()));
    other.set_infile_handler(async move { Ok(pieces.boxed()) });
    let importing = run(
        &mut other,
        "SET tidb_mem_quota_query = DEFAULT; CREATE TABLE u (id INT PRIMARY KEY, s TEXT);
         IMPORT INTO u FROM LOCAL 'rows.csv'; SELECT COUNT(*), MAX(s) FROM u",
    );
    let searching = async {
        search.unlinked_files(server, "tmp", "upload").await;
        drop(resume);
    };
    assert_eq!(tokio::join!(importing, searching).0, format!("20000 {MARKER}"));

    run(root, "BEGIN; UPDATE t SET s = CONCAT(s, '!')").await;
    search.unlinked_files(server, "tmp", "transaction").await;
    search.unlinked_files(server, "data/kv", "lock pages").await;
    run(root, "COMMIT").await;
}

/// Returns the kinds of files that contain the marker or the password.
async fn leaks(site: &Site, key: &str) -> BTreeSet<String> {
    let options =
        format!("--data data --log-dir logs --plugin-load audit --disable-shortcuts writes-in-memory {key}");
    let mut server = site.serve(&options);
    let root = &mut server.connect().await;
    run(root, &format!("BACKUP LOGS TO {}", site.archive("continuous"))).await;
    load(root).await;
    let id = run(root, "SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 'v'").await;
    // Keys and column files divide strings into groups of eight bytes.
    let pattern = Regex::new(&format!("{}|{PASSWORD}", &MARKER[..8])).unwrap();
    let search = &mut Search {
        site,
        pattern,
        vector_files: format!("data/kv/columnar/{id}-"),
        found: BTreeSet::new(),
    };
    spill(&server, root, search).await;
    site.run("backup --data data --to backup");
    run(root, &format!("BACKUP DATABASE * TO {}", site.archive("archive"))).await;
    if !key.is_empty() {
        site.write_keys("master.key", "2");
        run(root, "ALTER INSTANCE ROTATE INNODB MASTER KEY").await;
    }
    run(root, &format!("INSERT INTO t VALUES ('last', '{MARKER}'); FLUSH BACKUP LOGS; FLUSH LOGS")).await;
    server.kill();
    search.named_files();

    // The crash has torn an entry.
    let slow_log = fs::File::options().append(true).open(site.path("logs/tidewater-slow.log"));
    slow_log.unwrap().write_all(b"# Encrypted 1: AAAA").unwrap();
    let mut server = site.serve(&options);
    let root = &mut server.connect().await;
    let marked = format!("LIKE '%{MARKER}%'");
    for engine in ["tikv", "tiflash"] {
        let sql = format!(
            "SET tidb_isolation_read_engines = '{engine}, tidb'; SELECT COUNT(*) FROM test.t WHERE s {marked}"
        );
        assert_eq!(run(root, &sql).await, "601");
    }
    let slow = format!(
        "SELECT COUNT(*) FROM information_schema.slow_query WHERE query LIKE 'INSERT%' AND query {marked}"
    );
    assert_eq!(run(root, &slow).await, "2");
    root.query_drop(format!("SELECT '{MARKER}' AS summarized")).await.unwrap();
    assert!(server.stop());
    search.named_files();

    let server = site.serve(&options);
    let summaries = format!(
        "SELECT COUNT(*) FROM information_schema.statements_summary_history
         WHERE digest_text LIKE '%summarized%' AND query_sample_text {marked}"
    );
    assert_eq!(run(&mut server.connect().await, &summaries).await, "1");
    std::mem::take(&mut search.found)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_key_every_kind_of_file_has_the_marker() {
    assert_eq!(Vec::from_iter(leaks(&Site::new(), "").await), KINDS);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_key_no_file_has_the_marker() {
    let site = Site::new();
    assert_eq!(leaks(&site, KEY).await, BTreeSet::new());
    for log in ["audit.log", "tidewater-general.log"] {
        let printed = site.run(&format!("encryption print logs/{log} --data data {KEY}"));
        assert!(printed.contains(MARKER) && !printed.contains(PASSWORD), "{log}");
    }
    let torn = site
        .command(&format!("encryption print logs/tidewater-slow.log --data data {KEY}"))
        .output()
        .unwrap();
    assert!(!torn.status.success() && String::from_utf8_lossy(&torn.stdout).contains(MARKER));
    site.refuse("encryption print logs/audit.log --data data", "no encryption key");
}
