//! A node calls its own store and PD member directly while they lead, and over gRPC otherwise.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::Instant;

use super::{Node, PATIENCE, word_after};
use crate::status_port::request;

const TABLES: &str =
    "CREATE TABLE test.counter (id INT PRIMARY KEY, n INT); INSERT INTO test.counter VALUES (1, 0);
    CREATE TABLE test.log (n INT PRIMARY KEY, KEY (n DESC))";

/// The gRPC requests that a node has sent to stores, except for Raft's, and to PD for timestamps.
fn requests(node: &Node) -> [u64; 2] {
    let page = request(&format!("127.0.0.1:{}", node.ports[1]), "GET /metrics", "");
    assert!(page.contains("tidewater_txn_"), "{page}");
    ["tidewater_rpc_request_duration_seconds_count", "tidewater_rpc_timestamp_requests_total"].map(|name| {
        let lines = page.lines().filter(|line| line.starts_with(name) && !line.contains("\"raft\""));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    })
}

/// Runs a transaction on two tables, and checks that it sees exactly the `count` transactions before it.
async fn transact(conn: &mut Conn, count: &mut u64) {
    let (begun, next) = (Instant::now(), *count + 1);
    let attempt = async |conn: &mut Conn| -> mysql_async::Result<()> {
        conn.query_drop("ROLLBACK").await?;
        let latest: u64 = conn.query_first("SELECT n FROM test.counter WHERE id = 1").await?.unwrap();
        // The previous attempt may have committed although it reported an error.
        if latest == next {
            return Ok(());
        }
        conn.query_drop("BEGIN").await?;
        let logged: u64 = conn.query_first("SELECT COUNT(*) FROM test.log").await?.unwrap();
        assert_eq!((latest, logged), (next - 1, next - 1));
        conn.query_drop("UPDATE test.counter SET n = n + 1 WHERE id = 1").await?;
        conn.query_drop(format!("INSERT INTO test.log VALUES ({next}); COMMIT")).await
    };
    // Statements can fail during elections.
    while let Err(error) = attempt(conn).await {
        assert!(begun.elapsed() < PATIENCE, "{error}");
    }
    *count = next;
}

/// Whether a series of transactions makes a node send requests to stores, and to PD.
async fn uses_grpc(node: &Node, conn: &mut Conn, count: &mut u64) -> [bool; 2] {
    let before = requests(node);
    for _ in 0..10 {
        transact(conn, count).await;
    }
    let after = requests(node);
    [after[0] > before[0], after[1] > before[1]]
}

/// Runs transactions until the leaders have followed them to the node.
async fn await_local_calls(node: &Node, conn: &mut Conn, count: &mut u64) {
    let begun = Instant::now();
    while let used @ ([true, _] | [_, true]) = uses_grpc(node, conn, count).await {
        assert!(begun.elapsed() < PATIENCE, "the node still sends requests to stores and to PD: {used:?}");
    }
}

async fn region_count(conn: &mut Conn) -> u64 {
    let sql =
        "SELECT COUNT(DISTINCT region_id) FROM information_schema.tikv_region_status WHERE db_name = 'test'";
    conn.query_first(sql).await.unwrap().unwrap()
}

fn signal(node: &Node, signal: Signal) {
    kill_process(Pid::from_child(&node.process.as_ref().unwrap().0), signal).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_beside_its_leaders_sends_no_requests_and_notices_when_they_have_left() {
    let root = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Node::new(root.path().join(name)));
    a.spawn_on_new_ports(&["--new-cluster"]);
    let greeting = a.started().unwrap();
    let (password, token) = (word_after(&greeting, "password: "), word_after(&greeting, "--join "));
    a.ctl(&["config", "set", "low-space-ratio", "1.0"]);
    b.spawn_on_new_ports(&["--join", token, "--disable-shortcuts", "local-calls"]);
    c.spawn_on_new_ports(&["--join", token]);
    b.started().unwrap();
    c.started().unwrap();
    let (mut at_a, mut at_b) =
        (a.login("root", password).await.unwrap(), b.login("root", password).await.unwrap());
    at_a.query_drop(TABLES).await.unwrap();
    assert_eq!(region_count(&mut at_a).await, 1);
    a.await_redundancy().await;
    let count = &mut 0;
    await_local_calls(&a, &mut at_a, count).await;

    // The node resumes with its roles and caches as they were. Only its leases tell it that others lead.
    signal(&a, Signal::STOP);
    assert_eq!(uses_grpc(&b, &mut at_b, count).await, [true, true]);
    signal(&a, Signal::CONT);
    assert_eq!(uses_grpc(&a, &mut at_a, count).await, [true, true]);

    await_local_calls(&a, &mut at_a, count).await;
    transact(&mut at_b, count).await;

    // Tables that share a region still get their own on request.
    let sql = "SET tidb_wait_split_region_finish = OFF; SPLIT TABLE test.log BY (15);
        CREATE TABLE test.sharded (n INT) SHARD_ROW_ID_BITS = 2 PRE_SPLIT_REGIONS = 2";
    at_a.query_drop(sql).await.unwrap();
    let begun = Instant::now();
    while region_count(&mut at_a).await < 6 {
        assert!(begun.elapsed() < PATIENCE, "the tables were not split");
    }
    transact(&mut at_a, count).await;
    transact(&mut at_b, count).await;
}
