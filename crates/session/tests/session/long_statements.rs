//! Statements that compute for as long as they like, on a runtime with one thread: others go on, and a KILL ends them.

use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use tidewater_executor::TimeSliced;

use crate::harness::{Answer, Regions, open, root, run};

/// Long after the last of these statements has ended; only a server that is stuck is so late.
const PATIENCE: Duration = Duration::from_secs(120);

/// None of them would end today.
const ENDLESS: &[&str] = &[
    // A join without a row.
    "SELECT COUNT(*) FROM t a, t b, t c, t d, t e WHERE a.v + b.v + c.v + d.v + e.v < 0",
    // One value.
    "SELECT BENCHMARK(1000000000000, SHA2('x', 512))",
    // An aggregation over a join with many rows.
    "SELECT COUNT(DISTINCT a.v + b.v + c.v) FROM t a, t b, t c, t d, t e",
    // Sorting, and a query for each row.
    "SELECT a.v FROM t a, t b, t c WHERE (SELECT COUNT(*) FROM t d, t e WHERE d.v + e.v = a.v) < 0 ORDER BY 1",
    // Writing.
    "INSERT INTO w SELECT a.v FROM t a, t b, t c, t d, t e WHERE a.v + b.v + c.v + d.v + e.v < 0",
];

#[test]
fn others_go_on_and_a_kill_gets_through() {
    let (done, finished) = mpsc::channel();
    // On threads of its own, so that a runtime that is stuck fails the test and does not hang it.
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let codes = runtime.block_on(async { tokio::spawn(kill_all()).await.expect("no panic") });
        done.send(codes).expect("the test waits");
        runtime.shutdown_background();
    });
    let codes = finished.recv_timeout(PATIENCE).expect("a statement keeps the only thread for itself");
    assert_eq!(codes, vec![1317; ENDLESS.len() + 1]);
}

/// The errors of the endless statements, each of which is killed once another session has had an answer beside it.
async fn kill_all() -> Vec<u16> {
    let database = open(Regions::One).await;
    let mut other = root(&database);
    let rows: Vec<String> = (1..=1000).map(|id| format!("({id})")).collect();
    for statement in [
        "CREATE TABLE t (v INT)",
        "CREATE TABLE w (v INT)",
        &format!("INSERT INTO t VALUES {}", rows.join(",")),
    ] {
        run(&mut other, statement).await.expect(statement);
    }
    let mut codes = Vec::new();
    // Unlike the others, it ends, but not within the test's patience.
    let check: &str = format!("ADMIN CHECK TABLE t{}", ", t".repeat(150_000)).leak();
    for statement in ENDLESS.iter().copied().chain([check]) {
        let mut session = root(&database);
        let process = Arc::clone(session.process());
        let running =
            tokio::spawn(TimeSliced::new(Box::pin(async move { run(&mut session, statement).await })));
        while process.info().statement.is_none() {
            tokio::task::yield_now().await;
        }
        for id in 1..=20 {
            let found = run(&mut other, &format!("SELECT v FROM t WHERE v = {id}")).await.expect("a row");
            assert_eq!(found, Answer::Rows(vec![vec![id.to_string()]]));
        }
        let killed = run(&mut other, &format!("KILL QUERY {}", process.id)).await;
        let outcome = running.await.expect("no panic");
        assert!(killed.is_ok(), "{statement:.60} ended with {outcome:?} before the kill: {killed:?}");
        codes.push(outcome.expect_err(statement).code);
    }
    codes
}
