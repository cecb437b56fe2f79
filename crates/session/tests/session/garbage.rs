//! Garbage collection and reads of the past, with one SQL node and with two.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_ddl::Meta;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_txn::{TxnConfig, TxnOptions};
use tokio::time::sleep;

use crate::harness::{Answer, run};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

/// Rounds of garbage collection begin and end in this time.
const SOME_ROUNDS: Duration = Duration::from_secs(400);

/// Nodes that collect often and keep little.
async fn open(count: u64) -> (Cluster, Vec<Sql>) {
    let mut cluster = Cluster::new(1, calm()).await;
    cluster.gc = true;
    // Others read the settings when they start.
    let first = cluster.sql(0).await;
    let mut on_first = first.session();
    must(&mut on_first, "SET GLOBAL tidb_gc_run_interval = '1m'").await;
    must(&mut on_first, "SET GLOBAL tidb_gc_life_time = '2m'").await;
    first.database.close().await;
    let mut nodes = Vec::new();
    for number in 1..=count {
        nodes.push(cluster.sql(number).await);
    }
    (cluster, nodes)
}

/// The first node collects, the last one has the oldest transaction.
async fn read_and_write_for_long(count: u64) {
    let (_cluster, nodes) = open(count).await;
    let (mut on_first, mut on_last) = (nodes[0].session(), nodes[nodes.len() - 1].session());
    must(&mut on_first, "CREATE TABLE t (id INT PRIMARY KEY, v INT)").await;
    must(&mut on_first, "INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)").await;
    must(&mut on_last, "START TRANSACTION WITH CONSISTENT SNAPSHOT").await;
    let Answer::Rows(then) = must(&mut on_last, "SELECT @@tidb_current_ts").await else { panic!("rows") };
    must(&mut on_last, "SELECT v FROM t WHERE id = 3 FOR UPDATE").await;
    must(&mut on_first, "UPDATE t SET v = 10 WHERE id = 1").await;
    must(&mut on_first, "DELETE FROM t WHERE id = 2").await;
    sleep(SOME_ROUNDS).await;
    let sum = must(&mut on_last, "SELECT SUM(v) FROM t").await;
    assert_eq!(sum, Answer::Rows(vec![vec!["6".to_owned()]]));
    must(&mut on_last, "UPDATE t SET v = 4 WHERE id = 3").await;
    must(&mut on_last, "COMMIT").await;
    let sum = must(&mut on_first, "SELECT SUM(v) FROM t").await;
    assert_eq!(sum, Answer::Rows(vec![vec!["14".to_owned()]]));
    // Nobody needs it any more.
    sleep(SOME_ROUNDS).await;
    for node in &nodes {
        let mut session = node.session();
        let error = run(&mut session, &format!("SET tidb_snapshot = '{}'", then[0][0])).await;
        assert_eq!(error.expect_err("it was collected").code, 9006);
        must(&mut session, "INSERT INTO t VALUES (5, 5)").await;
        must(&mut session, "DELETE FROM t WHERE id = 5").await;
    }
    for node in nodes {
        node.database.close().await;
    }
}

#[test]
fn what_a_transaction_reads_is_not_collected() {
    simulate(1, read_and_write_for_long(1));
}

#[test]
fn what_a_transaction_on_another_node_reads_is_not_collected() {
    simulate(1, read_and_write_for_long(2));
}

#[test]
fn the_past_is_kept_while_a_session_names_it() {
    simulate(1, async {
        let (_cluster, nodes) = open(1).await;
        let (mut session, mut other) = (nodes[0].session(), nodes[0].session());
        must(&mut other, "CREATE TABLE t (id INT PRIMARY KEY, v INT)").await;
        must(&mut other, "INSERT INTO t VALUES (1, 1)").await;
        sleep(Duration::from_secs(100)).await;
        must(&mut session, "SET tidb_snapshot = NOW(3) - INTERVAL 90 SECOND").await;
        must(&mut other, "UPDATE t SET v = 2").await;
        sleep(SOME_ROUNDS).await;
        let rows = must(&mut session, "SELECT v FROM t").await;
        assert_eq!(rows, Answer::Rows(vec![vec!["1".to_owned()]]));
        nodes[0].database.close().await;
    });
}

/// A reader in the future would have all commits of the cluster go there.
#[test]
fn the_future_cannot_be_named() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let mut session = node.session();
        must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, v INT)").await;
        for time in ["2099-01-01 00:00:00", "18446744073709551615", "18446744073709551614"] {
            let error = run(&mut session, &format!("SET tidb_snapshot = '{time}'")).await;
            assert_eq!(error.expect_err(time).code, 1105, "{time}");
            must(&mut session, "INSERT INTO t (v) VALUES (1)").await;
        }
        // Zero is no time.
        must(&mut session, "SET tidb_snapshot = '0'").await;
        must(&mut session, "INSERT INTO t (v) VALUES (1)").await;
        must(&mut session, "ALTER TABLE t ADD COLUMN w INT").await;
        node.database.close().await;
    });
}

#[test]
fn a_transaction_that_garbage_collection_has_passed_cannot_commit() {
    simulate(1, async {
        let (_cluster, nodes) = open(1).await;
        let (mut old, mut other) = (nodes[0].session(), nodes[0].session());
        must(&mut other, "SET GLOBAL tidb_gc_max_wait_time = 600").await;
        must(&mut other, "CREATE TABLE t (id INT PRIMARY KEY, k INT UNIQUE, v INT)").await;
        must(&mut other, "INSERT INTO t VALUES (1, 1, 1)").await;
        must(&mut old, "BEGIN OPTIMISTIC").await;
        must(&mut old, "UPDATE t SET v = 2 WHERE id = 1").await;
        must(&mut other, "DELETE FROM t").await;
        sleep(2 * SOME_ROUNDS).await;
        assert_eq!(run(&mut old, "COMMIT").await.map_err(|error| error.code), Err(9006));
        assert_eq!(must(&mut other, "SELECT v FROM t").await, Answer::Rows(Vec::new()));
        nodes[0].database.close().await;
    });
}

#[test]
fn the_statistics_of_a_dropped_table_last_as_long_as_its_rows() {
    simulate(1, async {
        let (_cluster, nodes) = open(1).await;
        let mut session = nodes[0].session();
        for name in ["kept", "dropped", "truncated", "restored"] {
            let create = format!("CREATE TABLE {name} (a INT) PARTITION BY HASH (a) PARTITIONS 2");
            must(&mut session, &format!("{create}; INSERT INTO {name} VALUES (1); ANALYZE TABLE {name}"))
                .await;
        }
        must(&mut session, "DROP TABLE dropped; TRUNCATE truncated").await;
        sleep(SOME_ROUNDS).await;
        must(&mut session, "DROP TABLE restored").await;
        sleep(Duration::from_secs(90)).await;
        must(&mut session, "FLASHBACK TABLE restored").await;
        sleep(SOME_ROUNDS).await;
        let stored = "SELECT COUNT(DISTINCT table_id) FROM mysql.partition_stats UNION ALL
            SELECT COUNT(*) FROM mysql.table_stats";
        assert_eq!(values(&mut session, stored).await, "2 2");
        let analyzed = "SELECT table_name FROM information_schema.tables WHERE table_rows = 1
            AND table_schema = 'test' ORDER BY 1";
        assert_eq!(values(&mut session, analyzed).await, "kept restored");
    });
}

/// Counts the requests to destroy a range.
struct Counting<T: ?Sized>(Arc<T>, Arc<AtomicUsize>);

#[async_trait]
impl StoreConnector for Counting<dyn StoreConnector> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Counting(self.0.connect(address).await?, Arc::clone(&self.1))))
    }
}

#[async_trait]
impl StoreService for Counting<dyn StoreService> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let destroys = matches!(request, StoreRequest::UnsafeDestroyRange(_));
        self.1.fetch_add(usize::from(destroys), Ordering::Relaxed);
        self.0.call(request).await
    }
}

#[test]
fn the_partitions_of_a_dropped_table_are_destroyed_together() {
    simulate(1, async {
        let (cluster, _) = open(0).await;
        let requests = Arc::<AtomicUsize>::default();
        let wrap = |inner: Arc<dyn StoreConnector>| -> Arc<dyn StoreConnector> {
            Arc::new(Counting(inner, Arc::clone(&requests)))
        };
        let node = cluster.sql_behind(1, TxnConfig::default(), wrap).await;
        let mut session = node.session();
        let partitions: Vec<_> = (0..40).map(|n| format!("PARTITION p{n} VALUES IN ({n})")).collect();
        let rows: Vec<_> = (0..40).map(|n| format!("({n})")).collect();
        must(
            &mut session,
            &format!("CREATE TABLE t (a INT) PARTITION BY LIST (a) ({})", partitions.join(", ")),
        )
        .await;
        must(&mut session, &format!("INSERT INTO t VALUES {}", rows.join(", "))).await;
        let dropped: Vec<_> = (1..39).filter(|n| *n != 20).map(|n| format!("p{n}")).collect();
        must(&mut session, &format!("ALTER TABLE t DROP PARTITION {}", dropped.join(", "))).await;
        sleep(SOME_ROUNDS).await;
        assert_eq!(values(&mut session, "SELECT a FROM t ORDER BY a").await, "0 20 39");
        // A run also ends where the last byte of the IDs wraps around.
        let requests = requests.load(Ordering::Relaxed);
        assert!((2..=3).contains(&requests), "{requests} requests");
        let client = cluster.client();
        let mut txn = client.begin(TxnOptions::default()).await.unwrap();
        assert!(Meta::new(&mut txn).delete_ranges().await.unwrap().is_empty());
    });
}
