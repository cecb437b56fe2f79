//! A cluster is backed up while money moves, and restored into a server of one process, which is backed up while it
//! serves.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use tidewater::{KeyValueStore, OpenOptions};
use tidewater_backup::{BackupError, Manifest, RestoreOptions, restore};

use crate::cluster_process::ClusterProcess;
use crate::refusals::refused;
use crate::server_process::ServerProcess;

const ACCOUNTS: i64 = 40;

fn tidewater(arguments: &[&str], folder: &Path) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let output = command.args(arguments).arg(folder).output().expect("the program runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(text(&output.stderr)),
    }
}

/// Uses a runtime of its own, whose end closes the data directory.
fn restore_unverified(backup: &Path, data: &Path) -> Result<Manifest, BackupError> {
    let run = async {
        let options = OpenOptions { path: Some(data.to_owned()), ..OpenOptions::default() };
        let store = KeyValueStore::open(options).await.expect("a new store");
        restore(&store.client, &RestoreOptions::new(backup), &|_| {}).await
    };
    tokio::task::block_in_place(|| tokio::runtime::Runtime::new().expect("a runtime").block_on(run))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_under_load_becomes_a_directory_and_then_a_server() {
    let cluster = ClusterProcess::start(1);
    let mut conn = Conn::new(cluster.options()).await.expect("root is let in");
    for statement in [
        "CREATE DATABASE bank",
        "CREATE TABLE bank.account (id INT PRIMARY KEY, name VARCHAR(20), balance INT, KEY by_name (name))",
        "CREATE USER teller IDENTIFIED BY 'secret'",
    ] {
        conn.query_drop(statement).await.expect(statement);
    }
    let rows: Vec<_> = (0..ACCOUNTS).map(|id| format!("({id}, 'name {id}', 100)")).collect();
    conn.query_drop(format!("INSERT INTO bank.account VALUES {}", rows.join(", "))).await.expect("rows");
    let stop = Arc::new(AtomicBool::new(false));
    let mover = {
        let stop = stop.clone();
        tokio::spawn(async move {
            for round in 0.. {
                if stop.load(Ordering::Relaxed) {
                    return round;
                }
                let (from, to) = (round * 7 % ACCOUNTS, (round * 11 + 1) % ACCOUNTS);
                let change = format!(
                    "UPDATE bank.account SET balance = balance + IF(id = {from}, -1, 1) WHERE id IN ({from}, {to})"
                );
                if from != to {
                    conn.query_drop(change).await.expect("money moves");
                }
            }
            0
        })
    };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (to, data) = (folder.path().join("backup"), folder.path().join("data"));
    let pd = cluster.pd_address();
    let made = tidewater(&["backup", "--pd", &pd, "--to"], &to).expect("a backup is made");
    assert!(made.contains("pairs"), "{made}");
    stop.store(true, Ordering::Relaxed);
    assert!(mover.await.expect("the mover is well") > 0);
    let said = tidewater(&["restore", "--pd", &pd, "--from"], &to).expect_err("the cluster is not empty");
    assert!(said.contains("not empty"), "{said}");

    let data_text = data.to_str().expect("a plain path");
    // A restore that does not come to its end leaves nothing that could be served.
    let files = std::fs::read_dir(&to).expect("the backup").map(|file| file.expect("a file").path());
    let pairs = files.filter(|path| path.extension().is_some_and(|extension| extension == "pairs"));
    let (lost, away) = (pairs.max().expect("files"), folder.path().join("away"));
    std::fs::rename(&lost, &away).expect("a file is away");
    tidewater(&["restore", "--data", data_text, "--from"], &to).expect_err("a file is away");
    assert!(!data.exists(), "the damage is found before anything is written");
    restore_unverified(&to, &data).expect_err("it stops at the missing file");
    let said = refused(&data, 0);
    assert!(said.contains("--resume"), "{said}");
    std::fs::rename(&away, &lost).expect("it is back");
    tidewater(&["restore", "--data", data_text, "--resume", "--from"], &to).expect("it is restored");
    let server = ServerProcess::start(&data);
    let mut conn = server.connect().await;
    let sum: Option<i64> = conn.query_first("SELECT SUM(balance) FROM bank.account").await.expect("a sum");
    assert_eq!(sum, Some(ACCOUNTS * 100));
    let named: Option<i64> = conn
        .query_first("SELECT id FROM bank.account USE INDEX (by_name) WHERE name = 'name 17'")
        .await
        .expect("a row by its name");
    assert_eq!(named, Some(17));
    conn.query_drop("ADMIN CHECK TABLE bank.account").await.expect("index and rows agree");
    conn.query_drop("INSERT INTO bank.account VALUES (1000, 'new', 0)").await.expect("it goes on");
    let users: Option<i64> =
        conn.query_first("SELECT COUNT(*) FROM mysql.user WHERE user = 'teller'").await.expect("users");
    assert_eq!(users, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_backs_itself_up_while_it_serves() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // A socket's address has no room for this path.
    let data = folder.path().join("data".repeat(30));
    let data_text = data.to_str().expect("a plain path").to_owned();
    let back_up = |name: &str| {
        let to = folder.path().join(name);
        tidewater(&["backup", "--data", &data_text, "--to"], &to).map(|_| to)
    };
    let mut server = ServerProcess::start(&data);
    let mut conn = server.connect().await;
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.expect("a table");
    conn.query_drop("INSERT INTO test.t VALUES (1), (2)").await.expect("rows");
    let socket = data.join("control.sock");
    let mode = std::fs::metadata(&socket).expect("the socket").permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "nobody else may ask for the data");
    let to = back_up("online").expect("the server makes a backup");
    let said = back_up("online").expect_err("there is one already");
    assert!(said.contains("is not empty"), "{said}");
    conn.query_drop("INSERT INTO test.t VALUES (3)").await.expect("it goes on");

    // What a killed server leaves behind is in nobody's way.
    drop(conn);
    server.kill();
    assert!(socket.exists());
    back_up("after a kill").expect("nobody serves: the folder is opened");
    let mut server = ServerProcess::start(&data);
    back_up("after a restart").expect("the server makes a backup");
    assert!(server.stop());
    assert!(!socket.exists());

    let other = folder.path().join("other");
    tidewater(&["restore", "--data", other.to_str().expect("a plain path"), "--from"], &to)
        .expect("it is restored");
    let server = ServerProcess::start(&other);
    let count: Option<i64> =
        server.connect().await.query_first("SELECT COUNT(*) FROM test.t").await.expect("a count");
    assert_eq!(count, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn log_backup_survives_a_kill_and_restores_a_server_to_a_point_in_time() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let [source, archive, target] = ["source", "archive", "target"].map(|name| folder.path().join(name));
    let mut server = ServerProcess::start(&source);
    let mut conn = server.connect().await;
    conn.query_drop(format!("BACKUP LOGS TO '{}'", archive.display())).await.expect("it starts");
    conn.query_drop("CREATE TABLE test.t SELECT 42 AS answer").await.expect("a table");
    let time: Option<String> = conn
        .query_first("SELECT CONCAT(UTC_TIMESTAMP(3) + INTERVAL 1000 MICROSECOND, 'Z')")
        .await
        .expect("a time");
    server.kill();

    let server = ServerProcess::start(&source);
    for statement in ["DROP TABLE test.t", "STOP BACKUP LOGS"] {
        server.connect().await.query_drop(statement).await.expect(statement);
    }
    let (time, target_text) = (time.expect("a row"), target.to_str().expect("a plain path"));
    tidewater(&["restore", "--data", target_text, "--at", &time, "--from"], &archive)
        .expect("it is restored");
    let restored = ServerProcess::start(&target);
    let answer: Option<i64> =
        restored.connect().await.query_first("SELECT * FROM test.t").await.expect("the table");
    assert_eq!(answer, Some(42));
}
