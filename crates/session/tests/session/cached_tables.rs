//! `ALTER TABLE .. CACHE` with two SQL nodes, in paused time.

use std::time::Duration;

use tidewater_codec::{IndexId, physical_key};
use tidewater_session::Session;
use tidewater_txn::{TxnKind, TxnOptions};
use tokio::time::sleep;

use crate::nodes::{Cluster, calm, must, simulate, values};

const READS: [&str; 3] =
    ["SELECT n FROM t WHERE id = 1", "SELECT n FROM t WHERE name = 'a'", "SELECT SUM(n) FROM t"];

async fn hits(session: &mut Session) -> u64 {
    let line = values(session, "SHOW STATUS LIKE 'Table_cache_hits'").await;
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Reads often enough to take a lease, and gives whether the cache has answered in the end.
async fn read(session: &mut Session, expected: u32) -> bool {
    let mut are_cached = Vec::new();
    for _ in 0..3 {
        are_cached.clear();
        for sql in READS {
            let before = hits(session).await;
            assert_eq!(values(session, sql).await, expected.to_string(), "{sql}");
            are_cached.push(hits(session).await > before);
        }
        sleep(Duration::from_millis(100)).await;
    }
    !are_cached.contains(&false)
}

#[test]
fn readers_are_answered_from_memory_and_see_each_commit() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut writer, mut reader) = (nodes[0].session(), nodes[1].session());
        let create = "CREATE TABLE t (id INT PRIMARY KEY, name CHAR(1), n INT, KEY (name));
            INSERT INTO t VALUES (1, 'a', 0), (2, 'b', 0)";
        must(&mut writer, create).await;
        assert!(!read(&mut reader, 0).await);
        must(&mut writer, "ALTER TABLE t CACHE").await;
        assert!(values(&mut writer, "SHOW CREATE TABLE t").await.ends_with("/* CACHED ON */"));
        for n in 0..3 {
            assert!(read(&mut reader, n).await);
            must(&mut writer, "UPDATE t SET n = n + 1 WHERE id = 1").await;
            read(&mut reader, n + 1).await;
            sleep(Duration::from_secs(9)).await;
        }
        assert!(read(&mut reader, 3).await);
        must(&mut reader, "BEGIN; UPDATE t SET n = 4 WHERE id = 1").await;
        read(&mut reader, 4).await;
        must(&mut reader, "ROLLBACK").await;
        must(&mut writer, "ALTER TABLE t NOCACHE; UPDATE t SET n = 5 WHERE id = 1").await;
        assert!(!read(&mut reader, 5).await);
    });
}

#[test]
fn readers_see_the_repair_of_an_index() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut admin, mut reader) = (nodes[0].session(), nodes[1].session());
        let create =
            "CREATE TABLE t (id INT PRIMARY KEY, k INT, KEY (k)); INSERT INTO t VALUES (1, 1), (2, 2)";
        must(&mut admin, create).await;
        let table = nodes[0].database.services().schema().table("test", "t").unwrap().whole();
        let options = TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() };
        let mut txn = cluster.client().begin(options).await.unwrap();
        let (entry, _) =
            txn.scan(physical_key::index_range(table, IndexId(1))).collect(1).await.unwrap().remove(0);
        txn.delete(entry).unwrap();
        txn.commit().await.unwrap();
        must(&mut admin, "ALTER TABLE t CACHE").await;
        let count = "SELECT COUNT(*) FROM t FORCE INDEX (k) WHERE k > 0";
        for _ in 0..4 {
            assert_eq!(values(&mut reader, count).await, "1");
            sleep(Duration::from_millis(100)).await;
        }
        assert!(hits(&mut reader).await > 0);
        must(&mut admin, "ADMIN RECOVER INDEX t k").await;
        for _ in 0..10 {
            assert_eq!(values(&mut reader, count).await, "2");
            sleep(Duration::from_secs(1)).await;
        }
    });
}
