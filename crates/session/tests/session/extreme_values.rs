//! Legal statements at the ends of their ranges neither panic nor exhaust memory.

use crate::harness::{Regions, code, open, root};
use crate::nodes::{must, values};

#[tokio::test]
async fn nested_functions_that_repeat_their_operand_are_limited() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE TABLE t (a INT, b INT)").await;
    for (before, after) in [
        ("NULLIF(", ", 2)"),
        ("(", " BETWEEN 1 AND b)"),
        ("(", " IN (1, 'a', b))"),
        ("((", ", 1) IN ((1, 1), (b, 2)))"),
    ] {
        let nested = |depth| format!("SELECT {}a{} FROM t", before.repeat(depth), after.repeat(depth));
        assert_eq!(code(&mut session, &nested(5)).await, 0);
        assert_eq!(code(&mut session, &nested(40)).await, 1436);
    }
}

#[tokio::test]
async fn the_longest_lock_wait_does_not_overflow() {
    let database = open(Regions::One).await;
    let (mut holder, mut waiter) = (root(&database), root(&database));
    must(&mut holder, "CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (1); BEGIN; DELETE FROM t")
        .await;
    let query = format!("BEGIN; SELECT a FROM t WHERE a = 1 FOR UPDATE WAIT {}", i64::MAX);
    let release = async {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        must(&mut holder, "ROLLBACK").await;
    };
    assert_eq!(tokio::join!(values(&mut waiter, &query), release).0, "1");
}

#[tokio::test]
async fn stacked_expressions_are_not_copied_without_limit() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE TABLE t (a INT); INSERT INTO t VALUES (1)").await;
    let (branches, depth) = (" WHEN 1 THEN 2 WHEN 2 THEN 3 WHEN 3 THEN 1 END", 19);
    let nested = format!("SELECT {}a{} FROM t", "CASE ".repeat(depth), branches.repeat(depth));
    assert_eq!(values(&mut session, &nested).await, "2");
    let layers = format!("(SELECT CASE a{branches} a FROM ").repeat(depth);
    let stacked = format!("SELECT a FROM {layers}t{} WHERE a > 0", ") x".repeat(depth));
    assert_eq!(values(&mut session, &stacked).await, "2");
}
