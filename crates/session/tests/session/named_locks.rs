//! `GET_LOCK()` and its relatives with clients of several SQL nodes.

use std::sync::Arc;
use std::time::Duration;

use tidewater_expr::Sleeper;
use tidewater_session::Session;

use crate::harness::{Answer, run};
use crate::nodes::{Cluster, calm};

/// Blocks the thread, as a server does, while the runtime goes on with others.
struct Blocking;

impl Sleeper for Blocking {
    fn sleep(&self, slice: Duration) {
        tokio::task::block_in_place(|| std::thread::park_timeout(slice));
    }
}

async fn value(session: &mut Session, expression: &str) -> String {
    match run(session, &format!("SELECT {expression}")).await {
        Ok(Answer::Rows(rows)) => rows[0][0].clone(),
        other => panic!("{expression}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_lock_holds_on_all_nodes_and_ends_with_its_session() {
    let mut cluster = Cluster::new(1, calm()).await;
    cluster.sleeper = Some(Arc::new(Blocking));
    let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
    let (mut on_a, mut on_b) = (a.session(), b.session());
    let holder = value(&mut on_a, "CONNECTION_ID()").await;
    for (expected, expression) in [("1", "GET_LOCK('Migrate', 0)"), ("1", "GET_LOCK('migrate', 0)")] {
        assert_eq!(value(&mut on_a, expression).await, expected, "{expression}");
    }
    for (expected, expression) in [
        ("0", "GET_LOCK('migrate', 0)"),
        ("0", "IS_FREE_LOCK('migrate')"),
        (holder.as_str(), "IS_USED_LOCK('migrate')"),
        ("0", "RELEASE_LOCK('migrate')"),
        ("NULL", "RELEASE_LOCK('other')"),
        ("1", "GET_LOCK('other', 0)"),
    ] {
        assert_eq!(value(&mut on_b, expression).await, expected, "{expression}");
    }
    // It is given back as often as it was taken.
    assert_eq!(value(&mut on_a, "RELEASE_LOCK('migrate')").await, "1");
    assert_eq!(value(&mut on_b, "GET_LOCK('migrate', 0)").await, "0");
    assert_eq!(value(&mut on_a, "RELEASE_LOCK('migrate')").await, "1");
    assert_eq!(value(&mut on_b, "GET_LOCK('migrate', 0)").await, "1");
    on_b.close().await;
    assert_eq!(value(&mut on_a, "GET_LOCK('migrate', 10) + GET_LOCK('other', 10)").await, "2");
    assert_eq!(value(&mut on_a, "RELEASE_ALL_LOCKS()").await, "2");
    on_a.close().await;
    a.database.close().await;
    b.database.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deadlock_across_nodes_has_one_victim() {
    let mut cluster = Cluster::new(2, calm()).await;
    cluster.sleeper = Some(Arc::new(Blocking));
    let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
    let (mut on_a, mut on_b) = (a.session(), b.session());
    assert_eq!(value(&mut on_a, "GET_LOCK('a', 0)").await, "1");
    assert_eq!(value(&mut on_b, "GET_LOCK('b', 0)").await, "1");
    let waits = [(on_a, "DO GET_LOCK('b', 60)"), (on_b, "DO GET_LOCK('a', 60)")]
        .map(|(mut session, sql)| tokio::spawn(async move { run(&mut session, sql).await.err() }));
    let errors = futures::future::try_join_all(waits).await.unwrap();
    assert_eq!(errors.into_iter().flatten().map(|error| error.code).collect::<Vec<_>>(), [3058]);
    a.database.close().await;
    b.database.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_connection_that_lost_its_lock_is_closed() {
    let mut cluster = Cluster::new(3, calm()).await;
    cluster.sleeper = Some(Arc::new(Blocking));
    let (a, b) = (cluster.sql(1).await, cluster.sql(2).await);
    let (mut loser, mut keeper, mut other) = (a.session(), a.session(), b.session());
    assert_eq!(value(&mut loser, "GET_LOCK('lost', 0)").await, "1");
    assert_eq!(value(&mut keeper, "GET_LOCK('kept', 0)").await, "1");
    a.plug(false);
    assert_eq!(value(&mut other, "GET_LOCK('lost', 60)").await, "1");
    a.plug(true);
    assert!(run(&mut loser, "SELECT GET_LOCK('lost', 0)").await.is_err());
    assert!(loser.process().is_connection_killed());
    loser.close().await;
    assert_eq!(value(&mut keeper, "IS_USED_LOCK('kept') = CONNECTION_ID()").await, "1");
    assert_eq!(value(&mut other, "IS_USED_LOCK('lost') = CONNECTION_ID()").await, "1");
    a.database.close().await;
    b.database.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_that_was_interrupted_does_not_take_the_lock() {
    let mut cluster = Cluster::new(1, calm()).await;
    cluster.sleeper = Some(Arc::new(Blocking));
    cluster.compute = Some(tokio::runtime::Handle::current());
    let node = cluster.sql(1).await;
    let (mut holder, mut waiter) = (node.session(), node.session());
    for is_dropped in [false, true] {
        assert_eq!(value(&mut holder, "GET_LOCK('l', 0)").await, "1");
        if is_dropped {
            let waiting = run(&mut waiter, "SELECT GET_LOCK('l', 60)");
            assert!(tokio::time::timeout(Duration::from_millis(50), waiting).await.is_err());
        } else {
            let waited = run(&mut waiter, "SELECT /*+ MAX_EXECUTION_TIME(50) */ GET_LOCK('l', 60)").await;
            assert_eq!(waited.expect_err("the limit ends it").code, 3024);
        }
        // Any command lowers the kill flag, also one that runs no statement.
        match is_dropped {
            true => assert_eq!(value(&mut waiter, "GET_LOCK('l', 0)").await, "0"),
            false => drop(waiter.use_database("test").await.expect("the database exists")),
        }
        assert_eq!(value(&mut holder, "RELEASE_LOCK('l')").await, "1");
        // Longer than a waiter pauses.
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert_eq!(value(&mut holder, "IS_FREE_LOCK('l')").await, "1");
    }
    node.database.close().await;
}
