//! Columnar replicas in real processes: SIGKILL, damaged files, bulk loads, and the loss of a store under MPP.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use tokio::time::{Instant, sleep};

use crate::cluster_process::{ClusterProcess, Part, accepted, free_port};
use crate::server_process::ServerProcess;

const TIMEOUT: Duration = Duration::from_secs(120);
const CHECKSUM: &str = "SELECT SQL_NO_CACHE COUNT(*), SUM(CRC32(CONCAT(id, ' ', v, s))) FROM test.t";
const CREATE: &str = "CREATE TABLE test.t (id INT PRIMARY KEY, v INT, s TEXT)";
const REPLICATE: &str = "ALTER TABLE test.t SET COLUMNAR REPLICA 1";
const ONLY_FILES: &str = "delta_rows:0, fallback_rows:0";

/// Receives a file and its contents.
type Damage = fn(&Path, Vec<u8>) -> std::io::Result<()>;

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_has_every_commit_after_sigkill() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start(folder.path());
    create_replicated(&mut server.connect().await, 900).await;
    for round in 0..crate::kill::rounds() {
        let (mut writer, (acknowledge, mut acknowledged)) =
            (server.connect().await, tokio::sync::watch::channel(0));
        let writing = tokio::spawn(async move {
            for step in 0.. {
                let id = (round * 101 + step * 37) % 1000;
                let sql = match step % 4 {
                    0 => format!("DELETE FROM test.t WHERE id = {id}"),
                    // Some rounds end during a build.
                    1 if round % 2 == 1 => "ALTER TABLE test.t COMPACT".to_owned(),
                    _ => format!("REPLACE INTO test.t VALUES ({id}, {step}, REPEAT('x', {id}))"),
                };
                if writer.query_drop(sql).await.is_err() {
                    return;
                }
                acknowledge.send_replace(step);
            }
        });
        acknowledged.wait_for(|step| *step >= 12).await.expect("the writes succeed");
        server.kill();
        writing.await.unwrap();
        let files = column_files(folder.path());
        server = ServerProcess::start(folder.path());
        let conn = &mut server.connect().await;
        assert_eq!(checksum(conn, "tikv").await, checksum(conn, "tiflash").await);
        assert!(profile(conn, CHECKSUM).await.contains("fallback_rows:0"));
        assert!(
            round > 0 || files.iter().any(|file| file.exists()),
            "the file was rebuilt instead of recovered"
        );
    }
}

#[tokio::test]
async fn a_damaged_file_is_rebuilt_while_queries_read_rows() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start(folder.path());
    let expected = create_replicated(&mut server.connect().await, 900).await;
    // The first is found by a scan, the others when the file is opened.
    let damages: [Damage; 3] = [
        |file, mut bytes| {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(file, bytes)
        },
        |file, bytes| fs::write(file, &bytes[..bytes.len() / 2]),
        |file, _| fs::remove_file(file),
    ];
    for damage in damages {
        assert!(server.stop());
        let files = column_files(folder.path());
        for file in &files {
            damage(file, fs::read(file).unwrap()).unwrap();
        }
        server = ServerProcess::start(folder.path());
        let conn = &mut server.connect().await;
        wait_until("the file is replaced", async || {
            assert_eq!(checksum(conn, "tiflash").await, expected);
            files.iter().all(|file| !file.exists()) && profile(conn, CHECKSUM).await.contains(ONLY_FILES)
        })
        .await;
        assert_eq!(checksum(conn, "tiflash").await, expected);
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_bulk_load_does_not_accumulate_in_memory() {
    const BATCHES: usize = 48;
    const BATCH_ROWS: usize = 256;
    const ROW_BYTES: usize = 32 << 10;
    let mut peaks = Vec::new();
    for engine in ["tikv", "tiflash"] {
        let folder = tempfile::tempdir().unwrap();
        let server = ServerProcess::start_with(folder.path(), &["--cache-size", "16MiB"]);
        let conn = &mut server.connect().await;
        match engine {
            "tikv" => conn.query_drop(CREATE).await.unwrap(),
            _ => drop(create_replicated(conn, 1).await),
        }
        for first in (0..BATCHES).map(|batch| batch * BATCH_ROWS) {
            use_engine(conn, "tikv").await;
            insert(conn, first..first + BATCH_ROWS, &format!("REPEAT(MD5(id % 2), {})", ROW_BYTES / 32))
                .await;
            // Scans are what loads changed rows into memory.
            use_engine(conn, engine).await;
            let bytes =
                conn.query_first(format!("SELECT SUM(LENGTH(s)) FROM test.t WHERE id >= {first}")).await;
            assert_eq!(bytes.unwrap(), Some(BATCH_ROWS * ROW_BYTES));
        }
        if engine == "tiflash" {
            wait_for_files(conn, "SELECT SQL_NO_CACHE SUM(v) FROM test.t").await;
        }
        peaks.push(server.peak_resident_bytes());
    }
    let loaded = BATCHES * BATCH_ROWS * ROW_BYTES;
    assert!(peaks[1] < peaks[0] + loaded * 2 / 3, "peak memory without and with a replica: {peaks:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_a_store_never_shortens_an_mpp_result() {
    const JOIN: &str = "SELECT /*+ SHUFFLE_JOIN(a, b) */ SQL_NO_CACHE COUNT(*), SUM(a.id) \
                        FROM test.t a JOIN test.t b ON a.v = b.id";
    let mut cluster = ClusterProcess::start(3);
    let mut conn = accepted(&cluster.options()).await;
    create_replicated(&mut conn, 300).await;
    conn.query_drop("SET tidb_enforce_mpp = ON").await.unwrap();
    wait_until("MPP is used", async || profile(&mut conn, JOIN).await.contains("sent_bytes:")).await;
    let (succeed, mut successes) = tokio::sync::mpsc::channel(1);
    let querying = tokio::spawn(async move {
        while !succeed.is_closed() {
            if let Ok(result) = conn.query_first(JOIN).await {
                assert_eq!(result, Some((300, 300 * 299 / 2)));
                let _ = succeed.send(()).await;
            }
        }
    });
    let mut await_successes = async || {
        for _ in 0..4 {
            let success = tokio::time::timeout(TIMEOUT, successes.recv()).await;
            success.expect("queries succeed again").expect("the results are complete");
        }
    };
    for store in &mut cluster.stores[..2] {
        await_successes().await;
        store.kill();
        store.restart();
    }
    await_successes().await;
    drop(successes);
    querying.await.unwrap();
}

#[tokio::test]
async fn a_dedicated_store_builds_and_serves_a_replica() {
    let (cluster, folder) = (ClusterProcess::start(1), tempfile::tempdir().unwrap());
    let (address, pd) = (format!("127.0.0.1:{}", free_port()), cluster.pd_address());
    let place =
        ["--addr", &address, "--status-addr", "127.0.0.1:0", "--data-dir", folder.path().to_str().unwrap()];
    let _store = Part::start(
        "columnar",
        &[&["store", "--labels", "engine=tiflash", "--pd", &pd], &place[..]].concat(),
    );
    let conn = &mut accepted(&cluster.options()).await;
    let expected = create_replicated(conn, 300).await;
    // SQL nodes notice a new store within seconds.
    let files = folder.path().join("kv/columnar");
    wait_until("the store has files", async || {
        fs::read_dir(&files).is_ok_and(|mut all| all.next().is_some())
    })
    .await;
    wait_for_files(conn, CHECKSUM).await;
    assert_eq!(checksum(conn, "tiflash").await, expected);
}

/// Returns the checksum of the rows, and leaves the session reading columns.
async fn create_replicated(conn: &mut Conn, rows: usize) -> (u64, u64) {
    conn.query_drop(CREATE).await.unwrap();
    insert(conn, 0..rows, "SHA2(id, 512)").await;
    let expected = checksum(conn, "tikv").await;
    conn.query_drop(REPLICATE).await.unwrap();
    let available = "SELECT available FROM information_schema.tiflash_replica";
    wait_until("the replica is available", async || conn.query_first(available).await.unwrap() == Some(1))
        .await;
    use_engine(conn, "tiflash").await;
    wait_for_files(conn, CHECKSUM).await;
    expected
}

async fn insert(conn: &mut Conn, ids: std::ops::Range<usize>, text: &str) {
    let ids = format!("SELECT {} UNION ALL SELECT id + 1 FROM ids WHERE id + 1 < {}", ids.start, ids.end);
    let sql =
        format!("REPLACE INTO test.t WITH RECURSIVE ids (id) AS ({ids}) SELECT id, id % 97, {text} FROM ids");
    conn.query_drop(sql).await.unwrap();
}

async fn wait_for_files(conn: &mut Conn, query: &str) {
    conn.query_drop("ALTER TABLE test.t COMPACT").await.unwrap();
    wait_until("all rows come from files", async || profile(conn, query).await.contains(ONLY_FILES)).await;
}

async fn use_engine(conn: &mut Conn, engine: &str) {
    conn.query_drop(format!("SET tidb_isolation_read_engines = '{engine},tidb'")).await.unwrap();
}

async fn checksum(conn: &mut Conn, engine: &str) -> (u64, u64) {
    use_engine(conn, engine).await;
    conn.query_first(CHECKSUM).await.unwrap().expect("an aggregate returns a row")
}

async fn profile(conn: &mut Conn, query: &str) -> String {
    let plan: Vec<Row> = conn.query(format!("EXPLAIN ANALYZE {query}")).await.unwrap();
    plan.iter().filter_map(|row| row.get::<String, _>("execution info")).collect()
}

fn column_files(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("kv/columnar")).unwrap();
    let files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty());
    files
}

async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        sleep(Duration::from_millis(50)).await;
    }
}
