//! Sequences, global indexes and times to live, with several SQL nodes and the clock.

use std::time::Duration;

use futures::future::join_all;
use tidewater_codec::{Handle, IndexId, PhysicalTableId, physical_key};
use tokio::time::sleep;

use crate::harness::{Answer, Regions, account, code, open, root};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

async fn two_nodes(setup: &str) -> [Sql; 2] {
    let cluster = Cluster::new(1, calm()).await;
    let nodes = [cluster.sql(1).await, cluster.sql(2).await];
    must(&mut nodes[0].session(), setup).await;
    nodes
}

#[test]
fn rows_expire_unless_they_are_needed_or_jobs_are_off() {
    simulate(1, async {
        let setup = "SET GLOBAL tidb_ttl_job_enable = OFF, GLOBAL tidb_ttl_delete_batch_size = 2;
            CREATE TABLE t (k VARCHAR(9) COLLATE utf8mb4_general_ci PRIMARY KEY, seen DATETIME, KEY (seen))
                TTL = seen + INTERVAL 1 DAY;
            INSERT INTO t VALUES ('A''', 20200101), ('b', 20200101), ('c', 20200101), ('kept', 20200101),
                ('new', NOW()), ('none', NULL);
            CREATE TABLE child (k VARCHAR(9) COLLATE utf8mb4_general_ci, FOREIGN KEY (k) REFERENCES t (k));
            INSERT INTO child VALUES ('kept');
            CREATE TABLE heap (n INT, seen DATE) TTL = seen + INTERVAL 1 MONTH PARTITION BY HASH (n) PARTITIONS 2;
            INSERT INTO heap VALUES (1, 20200101), (2, 20200101), (3, NOW());
            CREATE TABLE off (seen DATE) TTL = seen + INTERVAL 1 DAY TTL_ENABLE = 'OFF';
            INSERT INTO off VALUES (20200101)";
        let nodes = two_nodes(setup).await;
        let mut session = nodes[1].session();
        sleep(Duration::from_secs(15)).await;
        assert_eq!(values(&mut session, "SELECT COUNT(*) FROM t").await, "6");
        must(&mut session, "SET GLOBAL foreign_key_checks = OFF, GLOBAL tidb_ttl_job_enable = ON").await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(
            values(&mut session, "ADMIN CHECK TABLE t; SELECT k FROM t ORDER BY k").await,
            "kept new none"
        );
        assert_eq!(values(&mut session, "SELECT n, off.seen FROM heap, off").await, "3 2020-01-01");
    });
}

#[test]
fn expiry_tells_keys_in_a_repeated_hour_apart() {
    simulate(1, async {
        let setup = "SET GLOBAL tidb_ttl_job_enable = OFF, GLOBAL time_zone = 'Europe/Berlin';
            CREATE TABLE t (k TIMESTAMP PRIMARY KEY, seen TIMESTAMP) TTL = seen + INTERVAL 1 HOUR;
            INSERT INTO t VALUES ('2024-10-27 00:20:00+00:00', NOW()), ('2024-10-27 01:20:00+00:00', 20200101),
                ('2024-10-27 00:30:00+00:00', 20200101), ('2024-10-27 01:30:00+00:00', NOW());
            SET GLOBAL tidb_ttl_job_enable = ON";
        let nodes = two_nodes(setup).await;
        sleep(Duration::from_secs(45)).await;
        let left = values(&mut nodes[1].session(), "SELECT UNIX_TIMESTAMP(k) FROM t ORDER BY k").await;
        assert_eq!(left, "1729988400 1729992600");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sequence_gives_no_value_twice() {
    let nodes = two_nodes("CREATE SEQUENCE s CACHE 3; CREATE TABLE t (n INT DEFAULT NEXTVAL(s))").await;
    for done in
        join_all((0..10).map(|client| nodes[client % 2].spawn("INSERT INTO t VALUES (), (), (), ()"))).await
    {
        done.unwrap().unwrap();
    }
    assert_eq!(values(&mut nodes[1].session(), "SELECT COUNT(DISTINCT n) FROM t").await, "40");
}

#[test]
fn a_global_index_stays_unique_and_whole_while_partitions_change() {
    simulate(2, async {
        let setup =
            "CREATE TABLE t (a INT, b INT, c INT, UNIQUE KEY (b) GLOBAL) PARTITION BY HASH (a) PARTITIONS 3";
        let nodes = two_nodes(setup).await;
        let changes = nodes[0].spawn(
            "ALTER TABLE t ADD KEY (c) GLOBAL; ALTER TABLE t TRUNCATE PARTITION p1;
            ALTER TABLE t ADD PARTITION PARTITIONS 2; ALTER TABLE t MODIFY c CHAR(9)",
        );
        let (nodes, running) = (&nodes, &changes);
        join_all((0..4).map(|client| async move {
            let mut session = nodes[client % 2].session();
            for step in (client..).take_while(|_| !running.is_finished()) {
                let b = step * 7 % 10;
                let sql = match step % 3 {
                    0 => format!("INSERT INTO t VALUES ({step}, {b}, {client})"),
                    1 => format!("UPDATE t SET a = a + 1 WHERE b = {b}"),
                    _ => format!("REPLACE INTO t VALUES ({client}, {b}, {step})"),
                };
                let code = code(&mut session, &sql).await;
                assert!(matches!(code, 0 | 1062 | 1213), "{sql}: {code}");
                sleep(Duration::from_millis(40)).await;
            }
        }))
        .await;
        changes.await.unwrap().unwrap();
        let unique =
            "ADMIN CHECK TABLE t; SELECT COUNT(*) > 0, COUNT(*) - COUNT(DISTINCT b) FROM t USE INDEX ()";
        assert_eq!(values(&mut nodes[1].session(), unique).await, "1 0");
    });
}

#[test]
fn a_damaged_index_is_repaired() {
    simulate(3, async {
        let cluster = Cluster::new(3, calm()).await;
        let node = cluster.sql(1).await;
        let mut session = node.session();
        let setup = "CREATE TABLE t (id INT PRIMARY KEY, k INT, KEY (k)); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3);
            SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 't'";
        let table = PhysicalTableId(values(&mut session, setup).await.parse().unwrap());
        let options =
            tidewater_txn::TxnOptions { kind: tidewater_txn::TxnKind::Optimistic, ..Default::default() };
        let mut txn = cluster.client().begin(options).await.unwrap();
        let (entry, _) =
            txn.scan(physical_key::index_range(table, IndexId(1))).collect(1).await.unwrap().remove(0);
        txn.delete(entry).unwrap();
        txn.delete(physical_key::row_key(table, &Handle::Int(3))).unwrap();
        txn.commit().await.unwrap();
        must(&mut session, "CREATE INDEX intact ON t (k, id)").await;
        for (index, expected) in [("K", 8003), ("intact", 0), ("missing", 1176)] {
            assert_eq!(code(&mut session, &format!("ADMIN CHECK INDEX t {index}")).await, expected);
        }
        must(
            &mut session,
            "CREATE USER reader, writer; GRANT SELECT ON t TO reader; GRANT INSERT ON t TO writer",
        )
        .await;
        for (user, detail) in [("reader", "handle:1"), ("writer", "require the SELECT privilege")] {
            let report = values(&mut account(&node.database, user), "CHECK TABLE t").await;
            assert!(report.contains(" error ") && report.ends_with(detail), "{report}");
        }
        for (repair, counts) in [("ADMIN CLEANUP INDEX t k", "1"), ("ADMIN RECOVER INDEX t k", "1 2")] {
            assert_eq!(code(&mut session, "ADMIN CHECK TABLE t").await, 8003);
            assert_eq!(values(&mut session, repair).await, counts);
        }
        assert_eq!(values(&mut session, "ADMIN CHECK TABLE t; SELECT k FROM t ORDER BY k").await, "1 2");
    });
}

#[test]
fn a_paused_job_waits_while_clients_write() {
    simulate(4, async {
        let nodes = two_nodes("CREATE TABLE t (v INT); INSERT INTO t VALUES (1)").await;
        let mut admin = nodes[1].session();
        for (verb, outcome) in [("CANCEL", Some(1317)), ("RESUME", None)] {
            let (change, mut job) = (nodes[0].spawn("CREATE INDEX v ON t (v)"), String::new());
            while job.is_empty() {
                job = values(&mut admin, "ADMIN SHOW DDL JOBS 0").await.split(' ').take(1).collect();
            }
            must(&mut admin, &format!("ADMIN PAUSE DDL JOBS {job}")).await;
            sleep(Duration::from_secs(5)).await;
            let listed =
                values(&mut admin, "INSERT INTO t VALUES (2); ADMIN SHOW DDL JOBS WHERE state = 'paused'")
                    .await;
            assert!(listed.starts_with(&job) && listed.ends_with("paused"), "{listed}");
            must(&mut admin, &format!("ADMIN {verb} DDL JOBS {job}")).await;
            assert_eq!(change.await.unwrap().err().map(|error| error.code), outcome);
        }
        assert_eq!(
            values(&mut admin, "ADMIN CHECK TABLE t; SELECT v FROM t FORCE INDEX (v) ORDER BY v").await,
            "1 2 2"
        );
    });
}

#[tokio::test]
async fn definitions_are_shown_with_the_quotes_of_the_sql_mode() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "SET sql_mode = 'ANSI_QUOTES'; CREATE TABLE t (a INT)").await;
    let shown = values(&mut session, "SHOW CREATE TABLE t").await;
    assert!(shown.contains("CREATE TABLE \"t\" (\n  \"a\" int"), "{shown}");
}

#[tokio::test]
async fn new_partitions_are_split_like_a_new_table() {
    let mut session = root(&open(Regions::One).await);
    let changes = "CREATE TABLE t (a INT) SHARD_ROW_ID_BITS = 4 PRE_SPLIT_REGIONS = 2
            PARTITION BY LIST (a) (PARTITION p0 VALUES IN (0));
        ALTER TABLE t ADD PARTITION (PARTITION p1 VALUES IN (1)); ALTER TABLE t TRUNCATE PARTITION p0";
    must(&mut session, changes).await;
    let Answer::Rows(regions) = must(&mut session, "SHOW TABLE t REGIONS").await else { panic!("no rows") };
    assert_eq!(regions.len(), 8);
}
