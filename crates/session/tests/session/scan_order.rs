//! A scan whose order is visible returns its rows in key order, however many pages and regions they fill.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tidewater_session::Session;

use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

const ROWS: u32 = 8700;

/// The first region has more rows than the first page of a scan.
async fn two_regions() -> Session {
    let mut session = root(&open(Regions::One).await);
    let setup = format!(
        "SET cte_max_recursion_depth = {ROWS};
        CREATE TABLE t (id INT PRIMARY KEY, k INT);
        INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < {ROWS})
            SELECT n, 0 FROM s;
        SPLIT TABLE t BY (8600)"
    );
    must(&mut session, &setup).await;
    session
}

#[tokio::test]
async fn rows_are_numbered_and_replaced_in_key_order() {
    let mut session = two_regions().await;
    let tables = "CREATE TABLE numbered (n INT AUTO_INCREMENT PRIMARY KEY, id INT);
        CREATE TABLE latest (k INT PRIMARY KEY, id INT)";
    must(&mut session, tables).await;
    for (statement, expected) in [
        ("INSERT INTO numbered (id) SELECT id FROM t; SELECT SUM(n <> id) FROM numbered", "0"),
        (
            "CREATE TABLE copied (n INT AUTO_INCREMENT PRIMARY KEY) SELECT id FROM t;
            SELECT SUM(n <> id) FROM copied",
            "0",
        ),
        ("REPLACE INTO latest SELECT k, id FROM t; SELECT id FROM latest", "8700"),
        ("SELECT SUM(n <> id) FROM (SELECT id, ROW_NUMBER() OVER () AS n FROM t) AS d", "0"),
        ("SET @n = 0; SELECT SUM(n <> id) FROM (SELECT id, @n := @n + 1 AS n FROM t) AS d", "0"),
        ("SELECT MAX(id) FROM (SELECT id FROM t WHERE k <= SLEEP(0) LIMIT 8500) AS d", "8500"),
        ("SELECT JSON_EXTRACT(JSON_ARRAYAGG(id), '$[8499]') + 0 FROM t", "8500"),
        ("SET @n = 0; UPDATE t SET k = (@n := @n + 1); SELECT SUM(k <> id) FROM t", "0"),
    ] {
        assert_eq!(values(&mut session, statement).await, expected, "{statement}");
    }
}

#[tokio::test]
async fn pages_of_a_query_follow_the_primary_key() {
    let mut session = two_regions().await;
    // The changed rows are not in the column files.
    let replica =
        "ALTER TABLE t SET TIFLASH REPLICA 1; ALTER TABLE t COMPACT; UPDATE t SET k = 1 WHERE id % 97 = 0";
    must(&mut session, replica).await;
    let mut rng = SmallRng::seed_from_u64(1);
    for _ in 0..24 {
        let divisor = rng.random_range(50..200);
        let mut expected: Vec<u32> = (1..=ROWS).filter(|id| id % divisor != 0).collect();
        // A store cannot evaluate the second filter.
        let filter = ["", "+ SLEEP(0)"].choose(&mut rng).unwrap();
        let mut query = format!("SELECT id FROM t WHERE (id + k * {divisor}) % {divisor} {filter} <> 0");
        if rng.random_bool(0.8) {
            let (offset, count) = (rng.random_range(7900..8500), rng.random_range(1..400));
            query += &format!(" LIMIT {count} OFFSET {offset}");
            expected = expected.into_iter().skip(offset).take(count).collect();
        }
        let (engine, before, after) = [
            ("tikv", "", ""),
            ("tikv", "", " FOR SHARE"),
            ("tikv", "UPDATE t SET k = 2 WHERE id IN (5, 8400, 8650);", ""),
            ("tiflash", "", ""),
        ]
        .choose(&mut rng)
        .unwrap();
        let script = format!("SET tidb_isolation_read_engines = '{engine}'; BEGIN; {before} {query}{after}");
        let expected: Vec<String> = expected.iter().map(u32::to_string).collect();
        assert!(values(&mut session, &script).await == expected.join(" "), "{script}");
        must(&mut session, "ROLLBACK").await;
    }
}

#[tokio::test]
async fn an_update_that_sets_a_variable_follows_the_index_that_it_scans() {
    let mut session = root(&open(Regions::One).await);
    let script =
        "CREATE TABLE t (id INT PRIMARY KEY, list INT, position INT, n INT, KEY sorted (list, position));
        INSERT INTO t VALUES (1, 1, 30, 0), (2, 1, 10, 0), (3, 2, 5, 0), (4, 1, 20, 0);
        SET @n = 0;
        UPDATE t FORCE INDEX (sorted) SET n = (@n := @n + 1) WHERE list = 1;
        SELECT n FROM t ORDER BY id";
    assert_eq!(values(&mut session, script).await, "3 1 0 2");
}
