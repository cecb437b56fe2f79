//! A disconnected node loses the ownership of the background work. What it has begun must not take effect later.

use std::time::Duration;

use tidewater_codec::{Key, meta_key};
use tidewater_session::RowApplier;
use tidewater_table::AutoIdKind;
use tidewater_txn::{TxnKind, TxnOptions};
use tokio::time::sleep;

use crate::harness::{Regions, code, open, root};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

/// The owner and a second node.
async fn nodes() -> (Cluster, Sql, Sql) {
    let cluster = Cluster::new(1, calm()).await;
    let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
    assert!(owner.database.services().ddl.is_owner());
    (cluster, owner, other)
}

async fn reconnect_after(node: &Sql, seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
    node.plug(true);
    sleep(Duration::from_secs(15)).await;
}

const CREATE_EVENT: &str =
    "CREATE EVENT once ON SCHEDULE AT NOW() + INTERVAL 3 SECOND DO INSERT INTO test.runs VALUES (1)";
const RUNS_AND_EVENTS: &str = "SELECT COUNT(*), (SELECT COUNT(*) FROM information_schema.events) FROM runs";

async fn schedule_event(node: &Sql) {
    let mut session = node.session();
    for sql in ["SET GLOBAL event_scheduler = ON", "CREATE TABLE runs (a INT)", CREATE_EVENT] {
        must(&mut session, sql).await;
    }
}

#[test]
fn an_event_that_the_next_owner_has_run_and_dropped_does_not_run_again() {
    simulate(1, async {
        let (_cluster, owner, other) = nodes().await;
        schedule_event(&owner).await;
        owner.plug(false);
        reconnect_after(&owner, 20).await;
        assert_eq!(values(&mut other.session(), RUNS_AND_EVENTS).await, "1 0");
    });
}

#[test]
fn an_event_that_was_due_during_an_outage_runs_afterward() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql_behind(0, crate::outages::impatient(), |connector| connector).await;
        schedule_event(&node).await;
        node.plug(false);
        reconnect_after(&node, 30).await;
        assert_eq!(values(&mut node.session(), RUNS_AND_EVENTS).await, "1 0");
    });
}

#[test]
fn a_branch_whose_expiry_was_removed_is_not_dropped() {
    simulate(1, async {
        let (_cluster, owner, other) = nodes().await;
        let mut session = other.session();
        must(&mut session, "CREATE DATABASE b CLONE test EXPIRE AFTER 15 SECOND").await;
        sleep(Duration::from_secs(2)).await;
        owner.plug(false);
        must(&mut session, "ALTER DATABASE b EXPIRE NEVER").await;
        reconnect_after(&owner, 15).await;
        assert_eq!(values(&mut session, "SHOW DATABASES LIKE 'b'").await, "b");
    });
}

#[tokio::test]
async fn a_superseded_applier_cannot_change_the_schema_or_the_accounts() {
    let database = open(Regions::One).await;
    let key: Key = meta_key::hash_key(b"Test", b"epoch");
    let store = async |value: &'static str| {
        let options = TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() };
        let mut txn = database.services().client.begin(options).await.unwrap();
        txn.put(key.clone(), value.as_bytes().to_vec()).unwrap();
        txn.commit().await.unwrap();
    };
    let mut applier = RowApplier::new(&database).unwrap();
    applier.set_checkpoint(key.clone(), "1".into(), "done".into());
    store("1").await;
    assert_eq!(code(applier.session(), "CREATE TABLE test.t (a INT)").await, 0);
    store("2").await;
    assert_eq!(code(applier.session(), "DROP TABLE test.t").await, 1105);
    assert_eq!(code(applier.session(), "CREATE USER ann").await, 1105);
    assert_eq!(values(&mut root(&database), "SHOW TABLES").await, "t");
    store("1").await;
    assert_eq!(code(applier.session(), "CREATE USER ann").await, 0);
    // That statement has advanced the checkpoint.
    assert_eq!(code(applier.session(), "DROP USER ann").await, 1105);
}

#[test]
fn two_nodes_never_both_say_that_they_are_the_owner() {
    simulate(1, async {
        let (_cluster, owner, other) = nodes().await;
        let roles = || [&owner, &other].map(|node| node.database.services().ddl.is_owner());
        owner.plug(false);
        for _ in 0..150 {
            sleep(Duration::from_millis(100)).await;
            assert_ne!(roles(), [true, true]);
        }
        assert_eq!(roles(), [false, true]);
    });
}

#[test]
fn an_owner_whose_lease_lapses_continues_its_job() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let owner = cluster.sql(0).await;
        let mut holder = owner.session();
        for sql in ["CREATE TABLE t (a INT)", "BEGIN", "INSERT INTO t VALUES (1)"] {
            must(&mut holder, sql).await;
        }
        let alter = owner.spawn("ALTER TABLE t ADD INDEX (a)");
        sleep(Duration::from_secs(1)).await;
        owner.plug(false);
        reconnect_after(&owner, 12).await;
        must(&mut holder, "ROLLBACK").await;
        alter.await.unwrap().unwrap();
    });
}

#[test]
fn a_job_that_outlives_its_node_is_not_reported_as_failed() {
    simulate(1, async {
        let (_cluster, owner, other) = nodes().await;
        let mut holder = owner.session();
        for sql in ["CREATE TABLE t (a INT)", "BEGIN", "INSERT INTO t VALUES (1)"] {
            must(&mut holder, sql).await;
        }
        let alter = other.spawn("ALTER TABLE t ADD b INT");
        sleep(Duration::from_secs(1)).await;
        other.database.close().await;
        let error = alter.await.unwrap().unwrap_err();
        must(&mut holder, "COMMIT").await;
        sleep(Duration::from_secs(15)).await;
        assert_eq!((error.code, &*values(&mut holder, "SELECT * FROM t").await), (8501, "1 NULL"), "{error}");
    });
}

#[test]
fn a_change_without_a_job_that_outlives_its_node_is_not_reported_as_failed() {
    simulate(1, async {
        let (_cluster, owner, other) = nodes().await;
        must(&mut owner.session(), "CREATE DATABASE b CLONE test EXPIRE AFTER 1000 SECOND").await;
        other.plug(false);
        let alter = owner.spawn("ALTER DATABASE b EXPIRE NEVER");
        sleep(Duration::from_secs(1)).await;
        owner.database.close().await;
        let error = alter.await.unwrap().unwrap_err();
        assert_eq!(error.code, 8501, "{error}");
    });
}

#[tokio::test]
async fn a_counter_is_not_lowered_below_values_that_were_taken_meanwhile() {
    let database = open(Regions::One).await;
    must(&mut root(&database), "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY)").await;
    let schema = database.services().schema();
    let (home, table) = (schema.database("test").unwrap(), schema.table("test", "t").unwrap());
    let counter = database.services().auto_ids.counter(home.id, table.id, AutoIdKind::of_column(table));
    counter.rebase(100).await.unwrap();
    let reserved = counter.reserved().await.unwrap();
    counter.restart_unless_advanced(7, reserved - 1).await.unwrap();
    assert_eq!(counter.reserved().await.unwrap(), reserved);
    counter.restart_unless_advanced(7, reserved).await.unwrap();
    assert_eq!(counter.reserved().await.unwrap(), 7);
}

#[test]
fn a_changed_or_recovered_event_neither_loses_nor_repeats_a_run() {
    let daily = "EVERY 1 DAY DO INSERT INTO test.runs VALUES (1)";
    let pending = "AT NOW() + INTERVAL 1 SECOND DISABLE DO INSERT INTO test.runs VALUES (1)";
    let slow = "EVERY 1 SECOND DO BEGIN INSERT INTO test.runs VALUES (1); DELETE FROM test.gate; END";
    for (schedule, change) in [
        (daily, "DROP DATABASE d; FLASHBACK DATABASE d"),
        (pending, "ALTER EVENT d.e ENABLE"),
        (slow, "ALTER EVENT d.e COMMENT 'changed'"),
    ] {
        simulate(1, async {
            let node = Cluster::new(1, calm()).await.sql(0).await;
            let mut session = node.session();
            let setup = "SET GLOBAL event_scheduler = ON; CREATE TABLE runs (a INT); CREATE DATABASE d";
            let mut holder = node.session();
            must(&mut holder, "CREATE TABLE gate (a INT); LOCK TABLES gate READ").await;
            must(&mut session, &format!("{setup}; CREATE EVENT d.e ON SCHEDULE {schedule}")).await;
            sleep(Duration::from_secs(5)).await;
            must(&mut session, change).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(values(&mut session, "SELECT COUNT(*) FROM runs").await, "1", "{change}");
        });
    }
}
