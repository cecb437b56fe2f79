//! A node that was disconnected does not act on what has changed meanwhile, and its jobs do not bypass locks.

use std::time::Duration;

use tokio::time::sleep;

use crate::harness::{account, run};
use crate::nodes::{Cluster, calm, fill, must, simulate, values, wait_for_backfill};

const SETUP: &str = "CREATE TABLE t (a INT PRIMARY KEY); CREATE TABLE s (a INT); INSERT INTO s VALUES (1);
    CREATE USER u; GRANT ALL ON test.* TO u; CREATE VIEW v AS SELECT 1 x FROM s;
    CREATE PROCEDURE p() INSERT INTO t VALUES (1); CREATE FUNCTION f() RETURNS INT RETURN 1";
const FENCE: &str = "SET GLOBAL super_read_only = ON";

#[test]
fn a_reconnected_node_obeys_what_it_has_missed() {
    let written = "BEGIN; INSERT INTO t VALUES (1)";
    let branch = "XA START 'x'; INSERT INTO t VALUES (1); XA END 'x'";
    let revoke = "REVOKE ALL ON test.* FROM u";
    for (before, change, after, expected) in [
        (written, FENCE, "COMMIT", 1290),
        (branch, FENCE, "XA COMMIT 'x' ONE PHASE", 1290),
        (branch, FENCE, "XA PREPARE 'x'", 1290),
        ("DO 0", FENCE, "INSERT INTO t VALUES (1)", 1290),
        (written, "SET GLOBAL wait_timeout = 999", "DELETE FROM t; COMMIT", 0),
        ("DO 0", revoke, "INSERT INTO t VALUES (1)", 1142),
        ("DO 0", "DROP USER u", "DROP TABLE t", 1142),
        ("BEGIN; SELECT * FROM s", revoke, "SELECT * FROM s", 1142),
        ("CALL p(); DELETE FROM t", "DROP PROCEDURE p", "CALL p()", 1305),
        ("DO f()", "DROP FUNCTION f", "DO f()", 1305),
        ("SELECT x FROM v", "ALTER VIEW v AS SELECT 1 y FROM s", "SELECT x FROM v", 1054),
    ] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (live, behind) = (cluster.sql(0).await, cluster.sql(1).await);
            let mut admin = live.session();
            must(&mut admin, SETUP).await;
            let mut user = account(&behind.database, "u");
            must(&mut user, before).await;
            behind.plug(false);
            must(&mut admin, change).await;
            let statement = tokio::spawn(async move { run(&mut user, after).await });
            sleep(Duration::from_millis(100)).await;
            behind.plug(true);
            let outcome = statement.await.unwrap().map_or_else(|error| error.code, |_| 0);
            assert_eq!(outcome, expected, "{change}; {after}");
            assert_eq!(values(&mut admin, "SELECT COUNT(*) FROM t").await, "0", "{change}; {after}");
        });
    }
}

/// The commit begins at each second of the outage, with or without a lease.
#[test]
fn a_commit_that_waits_for_the_lease_does_not_pass_read_only() {
    for seconds in 4..9 {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (live, behind) = (cluster.sql(0).await, cluster.sql(1).await);
            let (mut admin, mut writer) = (live.session(), behind.session());
            must(&mut admin, "CREATE TABLE t (a INT PRIMARY KEY)").await;
            must(&mut writer, "BEGIN OPTIMISTIC; INSERT INTO t VALUES (1)").await;
            behind.plug(false);
            let commit = tokio::spawn(async move {
                sleep(Duration::from_secs(seconds)).await;
                run(&mut writer, "COMMIT").await
            });
            must(&mut admin, FENCE).await;
            behind.plug(true);
            assert!(commit.await.unwrap().is_err(), "{seconds}");
            assert_eq!(values(&mut admin, "SELECT COUNT(*) FROM t").await, "0", "{seconds}");
        });
    }
}

#[test]
fn a_job_of_a_lost_node_ends_before_a_lock_or_read_only_takes_effect() {
    let columns = "SELECT COUNT(*) FROM information_schema.columns WHERE table_name = 't'";
    for fence in ["FLUSH TABLES WITH READ LOCK", "LOCK TABLES t READ", FENCE] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (live, lost) = (cluster.sql(0).await, cluster.sql(1).await);
            let mut admin = live.session();
            must(&mut admin, "CREATE TABLE t (a INT)").await;
            let _reader = live.spawn("BEGIN; SELECT * FROM t; DO SLEEP(20); COMMIT");
            sleep(Duration::from_secs(1)).await;
            let _alter = lost.spawn("ALTER TABLE t ADD b INT");
            sleep(Duration::from_secs(1)).await;
            lost.plug(false);
            must(&mut admin, fence).await;
            assert_eq!(values(&mut live.session(), columns).await, "2", "{fence}");
        });
    }
}

#[test]
fn a_killed_job_that_waits_for_a_reader_delays_no_lock() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(0).await;
        let (mut admin, mut reader) = (node.session(), node.session());
        fill(&mut admin, 10_000).await;
        let (alter, ddl) = (node.spawn("CREATE INDEX by_a ON t (a)"), &node.database.services().ddl);
        wait_for_backfill(&mut admin).await;
        must(&mut reader, "BEGIN; SELECT * FROM t LIMIT 1").await;
        node.database.processes().list().iter().for_each(|process| process.kill_query());
        assert_eq!(alter.await.unwrap().unwrap_err().code, 1317);
        assert_eq!(ddl.jobs(0).await.unwrap().len(), 1);
        let locks = format!("SET lock_wait_timeout = 3; LOCK TABLES t READ; UNLOCK TABLES; {FENCE}");
        run(&mut admin, &locks).await.unwrap();
    });
}

#[test]
fn a_damaged_grant_table_can_be_repaired_on_a_reconnected_node() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (live, behind) = (cluster.sql(0).await, cluster.sql(1).await);
        let mut admin = live.session();
        behind.plug(false);
        must(&mut admin, "RENAME TABLE mysql.password_history TO test.moved").await;
        assert!(run(&mut admin, "FLUSH PRIVILEGES").await.is_err());
        must(&mut admin, "SET GLOBAL read_only = ON").await;
        behind.plug(true);
        let mut repairer = behind.session();
        run(&mut repairer, "RENAME TABLE test.moved TO mysql.password_history").await.unwrap();
        assert_eq!(values(&mut repairer, "SELECT @@read_only").await, "1");
    });
}
