//! The memory limit of server processes.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use crate::cluster_process::{ClusterProcess, accepted};
use crate::refusals::refused_with;
use crate::server_process::ServerProcess;

const MIB: u64 = 1 << 20;

async fn number(conn: &mut Conn, sql: &str) -> u64 {
    conn.query_first(sql).await.unwrap().unwrap_or_else(|| panic!("no row: {sql}"))
}

async fn block_cache(conn: &mut Conn, column: &str) -> u64 {
    let sql =
        format!("SELECT {column} FROM information_schema.memory_consumers WHERE consumer = 'block cache'");
    number(conn, &sql).await
}

#[test]
fn a_limit_below_the_minimum_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (path, file) = (folder.path().to_str().unwrap(), folder.path().join("settings.toml"));
    std::fs::write(&file, "memory = '1MiB'").unwrap();
    for program in ["serve", "store", "sql", "pd"] {
        let said = refused_with(&[program, "--config", file.to_str().unwrap()]);
        assert!(said.contains("the memory limit must be at least"), "{program}: {said}");
    }
    assert!(refused_with(&["playground", "--dir", path, "--memory", "512MiB"]).contains("at least 576"));
}

#[tokio::test]
async fn a_cache_larger_than_the_limit_stays_within_it() {
    let data = tempfile::tempdir().unwrap();
    let options = ["--memory", "256MiB", "--cache-size", "1GiB", "--reserve-space", "0"];
    let server = ServerProcess::start_with(data.path(), &options);
    let mut conn = server.connect().await;
    assert_eq!(block_cache(&mut conn, "process_limit_bytes").await, 256 * MIB);
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY, v BLOB)").await.unwrap();
    // 300 MiB, which point reads then pass through the block cache.
    let value = "REPEAT(REPEAT('x', 1024), 30)";
    for first in (0..10_000).step_by(50) {
        let rows: Vec<_> = (first..first + 50).map(|id| format!("({id}, {value})")).collect();
        conn.query_drop(format!("INSERT INTO test.t VALUES {}", rows.join(","))).await.unwrap();
    }
    for first in (0..10_000).step_by(50) {
        let ids: Vec<_> = (first..first + 50).map(|id| format!("{id}")).collect();
        let sql = format!("SELECT v FROM test.t WHERE id IN ({})", ids.join(","));
        let values: Vec<Vec<u8>> = conn.query(sql).await.unwrap();
        assert_eq!(values.concat().len(), 50 * 30 * 1024);
    }
    assert!(block_cache(&mut conn, "capacity_bytes").await < 256 * MIB);
    assert!(block_cache(&mut conn, "bytes").await >= 8 * MIB);
    assert!(
        number(&mut conn, "SELECT SUM(bytes) FROM information_schema.memory_consumers").await < 256 * MIB
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn every_process_of_a_cluster_reports_its_memory() {
    let cluster = ClusterProcess::start(1);
    let sql = "SELECT CONCAT(type, ' ', consumer) FROM information_schema.cluster_memory_consumers
        WHERE consumer IN ('other', 'raft log', 'plan cache') AND process_limit_bytes > 0 ORDER BY 1";
    let rows: Vec<String> = accepted(&cluster.options()).await.query(sql).await.unwrap();
    assert_eq!(rows, ["pd other", "tidb other", "tidb plan cache", "tikv other", "tikv raft log"]);
}
