//! Once `read_only` is set, no change becomes durable.

use std::time::Duration;

use tokio::time::sleep;

use crate::harness::{Regions, account, code, open, root};
use crate::nodes::{Cluster, calm, must, simulate, values};

const FENCE: &str = "SET GLOBAL super_read_only = ON";

#[tokio::test]
async fn an_open_transaction_cannot_commit_by_any_route() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, "CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (0)").await;
    for (work, end, expected) in [
        ("INSERT INTO t VALUES (1)", "COMMIT", 1290),
        ("INSERT INTO t VALUES (1)", "BEGIN", 1290),
        ("INSERT INTO t VALUES (1)", "SET autocommit = 1", 1290),
        ("INSERT INTO t VALUES (1)", "LOCK TABLES t READ", 1290),
        ("INSERT INTO t VALUES (1)", "CHECK TABLE t", 1290),
        ("DO 0", "EXPLAIN ANALYZE DELETE FROM t", 1290),
        ("SELECT * FROM t FOR UPDATE", "COMMIT", 0),
        (
            "CREATE TEMPORARY TABLE x (a INT)",
            "INSERT INTO x VALUES (1); DELETE FROM x; COMMIT; DROP TABLE x",
            0,
        ),
    ] {
        let mut client = root(&database);
        must(&mut client, &format!("SET autocommit = 0; {work}")).await;
        must(&mut admin, FENCE).await;
        assert_eq!(code(&mut client, end).await, expected, "{work}; {end}");
        must(&mut admin, "SET GLOBAL read_only = OFF").await;
        must(&mut client, "COMMIT").await;
        assert_eq!(values(&mut admin, "SELECT a FROM t").await, "0", "{work}; {end}");
    }
}

#[test]
fn nothing_changes_after_the_statement_has_returned() {
    let state = "SELECT (SELECT COUNT(*) FROM t), COUNT(*) FROM information_schema.columns WHERE table_schema = 'test'";
    let inserts = "INSERT INTO t VALUES ();".repeat(300);
    for writes in [
        "INSERT INTO t VALUES (SLEEP(2))",
        "ALTER TABLE t ADD b INT",
        "CREATE TABLE u SELECT SLEEP(2) a",
        &inserts,
    ] {
        for other in [0, 1] {
            simulate(1, async {
                let cluster = Cluster::new(1, calm()).await;
                let nodes = [cluster.sql(1).await, cluster.sql(2).await];
                let mut admin = nodes[0].session();
                must(&mut admin, "CREATE TABLE t (a INT)").await;
                let _reader = nodes[0].spawn("BEGIN; SELECT * FROM t; DO SLEEP(3); COMMIT");
                sleep(Duration::from_millis(500)).await;
                let running = nodes[other].spawn(format!("DO SLEEP(0.5); {writes}"));
                sleep(Duration::from_millis(if writes == inserts { 500 } else { 1500 })).await;
                must(&mut admin, FENCE).await;
                let fenced = values(&mut admin, state).await;
                let outcome = running.await.unwrap().map_or_else(|error| error.code, |_| 0);
                assert!(matches!(outcome, 0 | 1290), "{outcome}");
                sleep(Duration::from_secs(1)).await;
                assert_eq!(values(&mut admin, state).await, fenced, "{writes:.40}");
            });
        }
    }
}

#[tokio::test]
async fn the_definer_of_a_function_does_not_lift_read_only() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let setup = "CREATE TABLE t (a INT); CREATE USER u; GRANT ALL ON test.* TO u;
        CREATE FUNCTION f() RETURNS INT BEGIN INSERT INTO t VALUES (1); RETURN 1; END;
        CREATE PROCEDURE p() DO f(); SET GLOBAL read_only = ON";
    must(&mut admin, setup).await;
    let mut user = account(&database, "u");
    for (sql, expected) in [("SELECT f()", 1290), ("SET @a = f()", 1290), ("CALL p()", 0)] {
        assert_eq!(code(&mut user, sql).await, expected, "{sql}");
    }
    assert_eq!(values(&mut admin, "DO f(); SELECT COUNT(*) FROM t").await, "2");
}

#[tokio::test]
async fn read_only_lets_a_prepared_transaction_commit() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, "CREATE TABLE t (a INT); CREATE USER u; GRANT ALL ON test.* TO u").await;
    let mut user = account(&database, "u");
    must(&mut user, "XA START 'x'; INSERT INTO t VALUES (1); XA END 'x'; XA PREPARE 'x'").await;
    must(&mut admin, "SET GLOBAL read_only = ON").await;
    assert_eq!(values(&mut user, "XA COMMIT 'x'; SELECT a FROM t").await, "1");
}

#[test]
fn the_statement_does_not_wait_for_what_the_read_lock_holds_back() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut admin = node.session();
        let setup =
            "CREATE TABLE t (a INT); XA START 'x'; INSERT INTO t VALUES (1); XA END 'x'; XA PREPARE 'x';
            CREATE EVENT early ON SCHEDULE AT NOW() + INTERVAL 1 SECOND DO DO 1;
            CREATE EVENT late ON SCHEDULE AT NOW() + INTERVAL 9 SECOND DO INSERT INTO t VALUES (2);
            FLUSH TABLES WITH READ LOCK";
        must(&mut admin, setup).await;
        let commit = node.spawn("XA COMMIT 'x'");
        sleep(Duration::from_secs(4)).await;
        must(&mut admin, &format!("{FENCE}; UNLOCK TABLES")).await;
        assert_eq!(commit.await.unwrap().unwrap_err().code, 1290);
        let state = "SELECT (SELECT COUNT(*) FROM t), COUNT(*) FROM information_schema.events";
        sleep(Duration::from_secs(10)).await;
        assert_eq!(values(&mut admin, state).await, "0 2");
        must(&mut admin, "SET GLOBAL super_read_only = OFF; XA COMMIT 'x'").await;
        sleep(Duration::from_secs(5)).await;
        assert_eq!(values(&mut admin, state).await, "2 0");
    });
}

#[test]
fn a_node_that_waits_for_a_schema_change_still_loads_settings() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let mut admin = nodes[0].session();
        must(&mut admin, "CREATE TABLE t (a INT); BEGIN; SELECT * FROM t").await;
        let _alter = nodes[1].spawn("ALTER TABLE t ADD b INT");
        sleep(Duration::from_secs(1)).await;
        let fence = nodes[0].spawn(FENCE);
        sleep(Duration::from_secs(3)).await;
        assert!(!fence.is_finished());
        let undo = nodes[0].spawn("SET GLOBAL read_only = OFF");
        sleep(Duration::from_secs(3)).await;
        assert!(undo.is_finished());
    });
}
