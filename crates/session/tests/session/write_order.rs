//! A write takes the rows of a scan in key order, also if they come in several pages from several regions.

use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};

async fn value(session: &mut Session, sql: &str) -> String {
    let Answer::Rows(rows) = run(session, sql).await.unwrap() else { panic!("{sql} returns no rows") };
    rows.concat().join(" ")
}

#[tokio::test]
async fn rows_are_numbered_and_replaced_in_key_order() {
    let mut session = root(&open(Regions::One).await);
    // The first region has more rows than the first page of a scan.
    let setup = "SET cte_max_recursion_depth = 10000;
        CREATE TABLE t (id INT PRIMARY KEY, k INT);
        INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 8400) SELECT n, 0 FROM s;
        SPLIT TABLE t BY (8300);
        CREATE TABLE numbered (n INT AUTO_INCREMENT PRIMARY KEY, id INT);
        CREATE TABLE latest (k INT PRIMARY KEY, id INT)";
    run(&mut session, setup).await.unwrap();
    for (write, check, expected) in [
        ("INSERT INTO numbered (id) SELECT id FROM t", "SELECT SUM(n <> id) FROM numbered", "0"),
        (
            "CREATE TABLE copied (n INT AUTO_INCREMENT PRIMARY KEY) SELECT id FROM t",
            "SELECT SUM(n <> id) FROM copied",
            "0",
        ),
        ("REPLACE INTO latest SELECT k, id FROM t", "SELECT id FROM latest", "8400"),
        ("SET @n = 0; UPDATE t SET k = (@n := @n + 1)", "SELECT SUM(k <> id) FROM t", "0"),
    ] {
        run(&mut session, write).await.unwrap();
        assert_eq!(value(&mut session, check).await, expected, "{write}");
    }
}

#[tokio::test]
async fn an_update_that_sets_a_variable_follows_the_index_that_it_scans() {
    let mut session = root(&open(Regions::One).await);
    let script =
        "CREATE TABLE t (id INT PRIMARY KEY, list INT, position INT, n INT, KEY sorted (list, position));
        INSERT INTO t VALUES (1, 1, 30, 0), (2, 1, 10, 0), (3, 2, 5, 0), (4, 1, 20, 0);
        SET @n = 0;
        UPDATE t FORCE INDEX (sorted) SET n = (@n := @n + 1) WHERE list = 1";
    run(&mut session, script).await.unwrap();
    assert_eq!(value(&mut session, "SELECT n FROM t ORDER BY id").await, "3 1 0 2");
}
