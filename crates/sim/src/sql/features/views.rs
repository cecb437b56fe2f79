//! Clients change two tables with materialized views. In every snapshot, a rewritten query must equal the plain one.

use std::time::Duration;

use rand::RngExt;
use tokio::time::sleep;

use super::{Client, ROWS, first_rows};
use crate::history::Outcome;

const GROUPS: usize = 4;
/// Of the views `m0`, `m1` and `m2`.
const QUERIES: [&str; 3] = [
    "SELECT g, COUNT(*) AS n, SUM(v) AS total, MIN(v) AS low, MAX(v) AS high FROM t GROUP BY g",
    "SELECT u.label, COUNT(*) AS n, SUM(t.v) AS total FROM t LEFT JOIN u ON t.g = u.g GROUP BY u.label",
    "SELECT t.id, t.v, u.label FROM t JOIN u ON t.g = u.g WHERE t.v > u.label",
];

pub(super) fn setup() -> Vec<String> {
    let mut statements = vec![
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, g INT, v INT, KEY (g))".to_owned(),
        "CREATE TABLE IF NOT EXISTS u (g INT PRIMARY KEY, label INT)".to_owned(),
        first_rows(|id| format!("{}, {id}", id % GROUPS)),
        "INSERT IGNORE INTO u VALUES (0, 0), (1, 1), (2, 1)".to_owned(),
    ];
    for (view, query) in QUERIES.iter().enumerate() {
        statements.push(format!("CREATE MATERIALIZED VIEW IF NOT EXISTS m{view} REFRESH FAST AS {query}"));
    }
    statements
}

pub(super) async fn step(client: &mut Client) -> Result<(), Outcome> {
    client.say("BEGIN PESSIMISTIC").await?;
    for _ in 0..client.rng.random_range(1..4) {
        let rng = &mut client.rng;
        let (id, g, v) =
            (rng.random_range(1..2 * ROWS), rng.random_range(0..GROUPS), rng.random_range(0..99));
        let sql = match rng.random_range(0..8) {
            0 => format!("DELETE FROM t WHERE id = {id}"),
            1 => format!("DELETE FROM u WHERE g = {g}"),
            2 | 3 => format!("REPLACE INTO u VALUES ({g}, {})", v % 3),
            4 => format!("UPDATE t SET v = v + 1 WHERE g = {g}"),
            _ => format!("REPLACE INTO t VALUES ({id}, {g}, {v})"),
        };
        client.say(&sql).await?;
    }
    client.commit("COMMIT").await;
    sleep(Duration::from_millis(client.rng.random_range(0..600))).await;

    let view = client.rng.random_range(0..QUERIES.len());
    compare_rewrite(client, view).await?;
    let sql = match client.rng.random_range(0..20) {
        0 => format!("REFRESH MATERIALIZED VIEW m{view} COMPLETE"),
        1..=6 => format!("REFRESH MATERIALIZED VIEW m{view}"),
        7..=12 => return client.say(&format!("ADMIN CHECK MATERIALIZED VIEW m{view}")).await.map(drop),
        _ => return Ok(()),
    };
    client.risk_crash(0.3);
    client.say(&sql).await.map(drop)
}

/// Each view must equal its query, have been maintained incrementally, and answer that query.
pub(super) async fn check(client: &mut Client) -> Result<(), Outcome> {
    for (view, query) in QUERIES.iter().enumerate() {
        client.say("SET tidewater_materialized_view_rewrite = OFF").await?;
        client.say(&format!("REFRESH MATERIALIZED VIEW m{view}")).await?;
        let (found, expected) =
            (client.say(&format!("SELECT * FROM m{view}")).await?, client.say(query).await?);
        client.expect("a refreshed view", found, expected);
        compare_rewrite(client, view).await?;
    }
    let sql = "SELECT SUM(fast_refreshes) FROM information_schema.materialized_views";
    for sql in [sql, "SHOW SESSION STATUS LIKE 'Materialized_view_rewrites'"] {
        let count = client.say(sql).await?.concat().pop().and_then(|count| count.parse::<u64>().ok());
        client.expect(&format!("{sql} is positive"), count > Some(0), true);
    }
    Ok(())
}

async fn compare_rewrite(client: &mut Client, view: usize) -> Result<(), Outcome> {
    client.say("BEGIN").await?;
    client.say("SET tidewater_materialized_view_rewrite = OFF").await?;
    let expected = client.say(QUERIES[view]).await?;
    // The view can advance beyond the snapshot meanwhile.
    sleep(Duration::from_millis(client.rng.random_range(0..2) * 700)).await;
    client.say("SET tidewater_materialized_view_rewrite = FORCE").await?;
    let found = client.say(QUERIES[view]).await?;
    client.expect("a rewritten query", found, expected);
    client.say("COMMIT").await.map(drop)
}
