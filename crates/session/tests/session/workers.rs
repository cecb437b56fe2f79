//! Statements whose operators run in several workers give what one worker gives.

use crate::harness::{Answer, Regions, open, root, run};
use crate::nodes::{must, values};

/// More rows than an exchange only collects; `k` has NULLs, and `name` equal texts in two cases.
const FILL: &str = "
    CREATE TABLE digits (d INT);
    INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
    CREATE TABLE t (id INT PRIMARY KEY, k INT, g INT, name VARCHAR(9) COLLATE utf8mb4_general_ci);
    INSERT INTO t SELECT n, NULLIF(n % 9000, 7), n % 50, CONCAT(IF(n % 3, 'n', 'N'), n % 8000)
        FROM (SELECT a.d + 10 * b.d + 100 * c.d + 1000 * d.d + 10000 * e.d AS n
              FROM digits a, digits b, digits c, digits d, digits e WHERE e.d < 2) numbers;
    CREATE TABLE u AS SELECT id, k + 3000 AS k, g, CAST(name AS CHAR) COLLATE utf8mb4_bin AS name FROM t WHERE g < 9;
    ANALYZE TABLE t, u";

/// Each gives columns `x` and `y`, beside what its plan has to say of workers.
const QUERIES: &[(&str, &str)] = &[
    ("SELECT t.k x, SUM(t.g * u.g) y FROM t JOIN t u ON t.k = u.k GROUP BY t.k", "whole groups"),
    ("SELECT t.k x, SUM(t.g * u.g) y FROM t LEFT JOIN t u ON t.k = u.k GROUP BY t.k", "whole groups"),
    (
        "SELECT u.k x, COUNT(t.g + IFNULL(u.g, 0)) y FROM t LEFT JOIN u ON t.k = u.k GROUP BY u.k",
        "workers:hash(",
    ),
    (
        "SELECT UPPER(t.name) x, SUM(t.g * u.g) y FROM t JOIN u ON t.name = u.name GROUP BY t.name",
        "workers:hash(",
    ),
    ("SELECT t.g x, SUM(t.k * u.g) y FROM t JOIN u ON t.k = u.k GROUP BY t.g", "workers:broadcast"),
    ("SELECT COUNT(*) x, SUM(t.k * u.g) y FROM t LEFT JOIN u ON t.k = u.k", "workers:as input"),
    ("SELECT id x, RANK() OVER (PARTITION BY k ORDER BY g) y FROM t", "workers:hash("),
    ("SELECT id x, SUM(g) OVER (PARTITION BY name ORDER BY id) y FROM t", "workers:hash("),
    ("SELECT id x, LAG(id) OVER (PARTITION BY g % 20 ORDER BY id) y FROM t", "workers:hash("),
    (
        "SELECT RANK() OVER (PARTITION BY g ORDER BY id) x, SUM(id) OVER (PARTITION BY g, k) y FROM t",
        "as input",
    ),
    ("SELECT RANK() OVER (PARTITION BY g ORDER BY id) x, SUM(id) OVER (ORDER BY g) y FROM t", "merged"),
    ("SELECT id x, g y FROM t WHERE id + CONNECTION_ID() * 0 > 5 AND BIT_COUNT(id) > 2", ""),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn workers_change_no_answer() {
    let mut session = root(&open(Regions::Alone).await);
    must(&mut session, FILL).await;
    must(&mut session, "SET sql_mode = '', tidb_opt_index_join_cost_factor = 1000").await;
    for (query, shared) in QUERIES {
        let digest = format!("SELECT COUNT(*), SUM(CRC32(CONCAT_WS(' ', x, y))) FROM ({query}) q");
        must(&mut session, "SET tidb_executor_concurrency = 1").await;
        let alone = values(&mut session, &digest).await;
        must(&mut session, "SET tidb_executor_concurrency = 3").await;
        assert_eq!(values(&mut session, &digest).await, alone, "{query}");
        let plan = values(&mut session, &format!("EXPLAIN FORMAT = 'verbose' {digest}")).await;
        assert!(plan.contains(shared), "{query}: {plan}");
    }

    let join = "EXPLAIN ANALYZE SELECT t.id + u.id FROM t JOIN t u ON t.k = u.k";
    for name in ["tidb_hash_join_concurrency", "tidb_projection_concurrency"] {
        for (value, cores) in [(2, "cores:2"), (-1, "cores:3")] {
            let measured = values(&mut session, &format!("SET {name} = {value}; {join}")).await;
            assert!(measured.contains(cores), "{name}: {measured}");
        }
    }

    let ordered = "SELECT g, id, RANK() OVER (PARTITION BY g ORDER BY id DESC) FROM t ORDER BY g, id DESC";
    let shared = values(&mut session, ordered).await;
    let measured = values(&mut session, &format!("EXPLAIN ANALYZE {ordered}")).await;
    assert!(measured.contains("cores:3"), "{measured}");
    must(&mut session, "SET tidb_executor_concurrency = 1").await;
    assert!(shared == values(&mut session, ordered).await);
}

#[tokio::test]
async fn distinct_stops_reading_at_its_limit() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let setup = "CREATE TABLE t (a INT PRIMARY KEY);
        INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 200) SELECT n FROM s";
    run(session, setup).await.unwrap();
    for (limit, returned, joined) in
        [("3", 3, 3..=5_000), ("2, 8", 8, 10..=5_000), ("11", 10, 40_000..=40_000)]
    {
        let sql = format!("EXPLAIN ANALYZE SELECT DISTINCT (x.a + y.a) % 10 FROM t x, t y LIMIT {limit}");
        let Ok(Answer::Rows(plan)) = run(session, &sql).await else { panic!("{sql} returns no plan") };
        let rows =
            |name: &str| plan.iter().find(|row| row[0].contains(name)).unwrap()[2].parse::<u32>().unwrap();
        assert!(rows("Limit") == returned && joined.contains(&rows("Join")), "{plan:#?}");
    }
}
