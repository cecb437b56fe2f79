//! No order of two transactions' steps leaves a child without its parent.

use std::sync::Arc;
use std::time::Duration;

use tidewater_session::Database;

use crate::harness::{Answer, Regions, open, root, run};

/// Begins, writes and commits at these seconds, or as soon after as locks allow; gives whether it committed.
async fn transaction(database: &Arc<Database>, kind: &str, write: &str, seconds: [u64; 3]) -> bool {
    let (mut session, start) = (root(database), tokio::time::Instant::now());
    let begin = format!("BEGIN {kind}; SELECT COUNT(*) FROM child");
    for (sql, second) in [&begin, write, "COMMIT"].into_iter().zip(seconds) {
        tokio::time::sleep_until(start + Duration::from_secs(second)).await;
        if let Err(error) = run(&mut session, sql).await {
            assert!([1451, 1452, 9007].contains(&error.code), "{sql}: {error}");
            session.close().await;
            return false;
        }
    }
    true
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_new_child_and_the_end_of_its_parent() {
    const KINDS: [&str; 2] = ["PESSIMISTIC", "OPTIMISTIC"];
    let orders = [[0, 1, 2], [0, 1, 5], [0, 1, 7], [0, 5, 5], [0, 5, 7], [0, 7, 8]];
    for (action, removal) in [
        ("RESTRICT", "DELETE FROM parent"),
        ("CASCADE", "DELETE FROM parent"),
        ("CASCADE", "UPDATE parent SET code = 2"),
    ] {
        let database = open(Regions::Many).await;
        let mut session = root(&database);
        let tables = format!(
            "CREATE TABLE parent (id INT PRIMARY KEY, code INT UNIQUE);
             CREATE TABLE child (code INT, FOREIGN KEY (code) REFERENCES parent (code) ON DELETE {action})"
        );
        run(&mut session, &tables).await.unwrap();
        for (adder, remover) in KINDS.into_iter().flat_map(|adder| KINDS.map(|remover| (adder, remover))) {
            for order in orders {
                run(&mut session, "DELETE FROM child; REPLACE INTO parent VALUES (1, 1)").await.unwrap();
                let (added, removed) = tokio::join!(
                    transaction(&database, adder, "INSERT INTO child VALUES (1)", order),
                    transaction(&database, remover, removal, [0, 4, 6])
                );
                let orphans =
                    run(&mut session, "SELECT * FROM child WHERE code NOT IN (SELECT code FROM parent)")
                        .await;
                assert_eq!(
                    (orphans.unwrap(), added || removed),
                    (Answer::Rows(Vec::new()), true),
                    "{action}, {removal}: {adder} at {order:?}, {remover}"
                );
            }
        }
        database.close().await;
    }
}
