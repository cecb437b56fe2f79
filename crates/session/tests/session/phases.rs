//! Which statements let other connections run between their phases.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::mpsc;
use std::task::Poll;

use futures::FutureExt;
use tidewater_session::Session;
use tidewater_session::internal::counted;
use tidewater_types::internal::Shortcuts;

use crate::harness::{Regions, open, root, run};
use crate::metadata_locks::ok;

/// Runs a statement, and returns how often it was suspended.
async fn suspensions(session: &mut Session, sql: &str) -> usize {
    let (mut statement, mut count) = (pin!(tokio::task::unconstrained(run(session, sql))), 0);
    let counting = poll_fn(|cx| {
        let poll = statement.poll_unpin(cx);
        count += usize::from(poll.is_pending());
        poll
    });
    counting.await.unwrap();
    count
}

/// Like [`suspensions`], while another connection is ready on this thread.
async fn suspensions_beside_another(session: &mut Session, sql: &str) -> usize {
    let (sender, wakers) = mpsc::channel();
    let other = pin!(poll_fn(|cx| {
        sender.send(cx.waker().clone()).unwrap();
        Poll::Pending
    }));
    let mut other = pin!(counted(Shortcuts::ALL, other));
    assert!(other.as_mut().now_or_never().is_none());
    wakers.recv().unwrap().wake();
    suspensions(session, sql).await
}

#[tokio::test]
async fn programs_and_pessimistic_transactions_are_not_divided() {
    const QUERY: &str = "SELECT v FROM t WHERE id = 1";
    const WRITE: &str = "UPDATE t SET v = v + 1 WHERE id = 1";
    let database = open(Regions::One).await;
    let mut session = root(&database);
    ok(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 0)").await;
    ok(&mut session, &format!("CREATE PROCEDURE p() {WRITE}")).await;
    for (before, sql, expected) in [
        ("DO 1", QUERY, 1),
        ("DO 1", WRITE, 2),
        ("DO 1", "CALL p()", 0),
        ("BEGIN", WRITE, 0),
        ("DO 1", QUERY, 0),
    ] {
        ok(&mut session, &format!("{before}; {sql}")).await;
        let alone = suspensions(&mut session, sql).await;
        assert_eq!(suspensions_beside_another(&mut session, sql).await, alone + expected, "{before}; {sql}");
    }
}
