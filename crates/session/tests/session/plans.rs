//! Statistics at work: estimates, and plans that they have made worse.

use std::sync::Arc;
use std::time::Duration;

use tidewater_session::{ResultCache, Session};

use crate::harness::{Regions, open, open_with, root};
use crate::nodes::{must, values};

async fn filled() -> Session {
    fill(root(&open(Regions::One).await)).await
}

/// 3,000 rows: `a` tells them apart, `b` is the same in all, a city has one land, and `other` has to do with neither.
pub(crate) async fn fill(mut session: Session) -> Session {
    let rows: Vec<_> = (0..3000).map(|n| format!("({n}, 1, {}, {}, {})", n % 50, n % 10, n % 7)).collect();
    let table = "SET GLOBAL tidb_enable_auto_analyze = OFF;
        CREATE TABLE t (a INT, b INT, city INT, land INT, other INT, KEY (a), KEY (b))";
    must(&mut session, &format!("{table}; INSERT INTO t VALUES {}; ANALYZE TABLE t", rows.join(", "))).await;
    session
}

#[tokio::test]
async fn estimates_know_which_columns_go_together() {
    let mut session = filled().await;
    for (condition, rows) in [
        ("city = 13 AND land = 3", 50.0..70.0),
        ("city < 5 AND land > 4", 0.0..3.0),
        ("land = 3 AND other = 3", 35.0..50.0),
    ] {
        let plan = values(&mut session, &format!("EXPLAIN SELECT * FROM t WHERE {condition}")).await;
        assert!(rows.contains(&plan.split(' ').nth(1).unwrap().parse::<f64>().unwrap()), "{plan}");
    }
}

#[tokio::test]
async fn a_plan_that_got_worse_is_undone_by_its_third_run() {
    let cache = Arc::new(ResultCache::keeping_from(Duration::ZERO));
    let mut session =
        fill(root(&open_with(Regions::One, Default::default(), Some(Arc::clone(&cache))).await)).await;
    // Both bad runs must send the same fragments to hit the result cache, so both use the generic plan.
    must(&mut session, "SET tidb_enable_non_prepared_plan_cache = ON").await;
    let statements = [
        "SELECT city FROM t WHERE a = 1 AND b = 1",
        "SELECT SQL_NO_CACHE land FROM t WHERE a = 1 AND b = 1",
        "SELECT city FROM t WHERE a = 1 AND b = 1 FOR UPDATE",
        "UPDATE t SET land = land + 1 WHERE a = 1 AND b = 1",
        "DELETE FROM t WHERE a = 1 AND b = 1 AND city = 2",
    ];
    for sql in statements {
        must(&mut session, &sql.replace("a = 1", "a = 3")).await;
    }
    // Two versions of statistics from a moment in which the columns were the other way round.
    let swap = "UPDATE t SET other = a, a = b, b = other";
    must(&mut session, &format!("{swap}; ANALYZE TABLE t; ANALYZE TABLE t; {swap}")).await;
    let reports = "SELECT COUNT(*) FROM information_schema.plan_regressions WHERE good_plan LIKE '%index:a%'";
    for (earlier, sql) in statements.into_iter().enumerate() {
        for is_undone in [false, false, true, true] {
            must(&mut session, sql).await;
            assert_eq!(
                values(&mut session, reports).await,
                (earlier + usize::from(is_undone)).to_string(),
                "{sql}"
            );
            let plan = values(&mut session, &format!("EXPLAIN FORMAT = 'brief' {sql}")).await;
            assert_eq!(plan.contains("index:a"), is_undone, "{sql}: {plan}");
        }
    }
    assert!(cache.hits() > 0);
    assert_eq!(values(&mut session, statements[1]).await, "5");
}

#[tokio::test]
async fn more_data_is_no_regression() {
    let mut session = filled().await;
    let query = "SELECT SQL_NO_CACHE COUNT(city) FROM t WHERE a = 1";
    must(&mut session, query).await;
    must(&mut session, "UPDATE t SET a = 1; ANALYZE TABLE t").await;
    for _ in 0..4 {
        assert_eq!(values(&mut session, query).await, "3000");
    }
    assert_eq!(values(&mut session, "SELECT COUNT(*) FROM information_schema.plan_regressions").await, "0");
}

#[tokio::test]
async fn indexes_are_intersected_where_each_leaves_many_rows() {
    let mut session = root(&open(Regions::One).await);
    let rows: Vec<_> = (0..40_000).map(|n| format!("({}, {}, {n})", n % 40, n % 41)).collect();
    must(&mut session, "CREATE TABLE t (a INT, b INT, c INT, KEY (a), KEY (b))").await;
    // Small commits take one phase. The deleted locks of a large one would slow every scan of the memory engine.
    for batch in rows.chunks(50) {
        must(&mut session, &format!("INSERT INTO t VALUES {}", batch.join(", "))).await;
    }
    must(&mut session, "ANALYZE TABLE t").await;
    let query = "SELECT COUNT(c), MIN(c) FROM t WHERE a = 1 AND b = 2";
    let plan = format!("{:?}", crate::harness::run(&mut session, &format!("EXPLAIN {query}")).await);
    assert!(plan.contains("index:a(a)") && plan.contains("index:b(b)"), "{plan}");
    assert_eq!(values(&mut session, query).await, "24 1601");
}

#[tokio::test]
async fn an_index_on_a_json_function_serves_every_connection_collation() {
    let mut session = root(&open(Regions::One).await);
    for (expression, value) in [
        ("JSON_VALUE(j, '$.a')", "'1'"),
        ("JSON_VALUE(j, '$.a' RETURNING UNSIGNED)", "1"),
        ("JSON_VALUE(j, '$.a' RETURNING CHAR(9) DEFAULT 'x' ON EMPTY)", "'1'"),
        ("CAST(JSON_EXTRACT(j, '$.a') AS UNSIGNED)", "1"),
    ] {
        let create = format!("DROP TABLE IF EXISTS t; CREATE TABLE t (j JSON, KEY k (({expression})))");
        crate::harness::run(&mut session, &create).await.unwrap();
        for collation in ["utf8mb4_0900_ai_ci", "utf8mb4_general_ci", "utf8mb4_bin"] {
            crate::harness::run(&mut session, &format!("SET NAMES utf8mb4 COLLATE {collation}"))
                .await
                .unwrap();
            let explain = format!("EXPLAIN SELECT j FROM t WHERE {expression} = {value}");
            let plan = format!("{:?}", crate::harness::run(&mut session, &explain).await);
            assert!(plan.contains("IndexRangeScan"), "{expression} under {collation}: {plan}");
        }
    }
}

#[tokio::test]
async fn an_equality_of_three_inputs_is_a_join_key_in_any_written_order() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE TABLE a (k INT); CREATE TABLE b (k INT); CREATE TABLE c (k INT)").await;
    for tables in ["a JOIN b", "b JOIN a"] {
        let explain = format!("EXPLAIN SELECT * FROM {tables} ON a.k = b.k + (SELECT MAX(k) FROM c)");
        let plan = values(&mut session, &explain).await;
        assert!(plan.contains("equal:[eq("), "{plan}");
    }
}
