//! Queries that are answered from materialized views. The oracle is the same query with the rewrite off. Time is
//! paused, so a view is refreshed only when a test asks for it, and has pending changes otherwise.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tidewater_session::{ResultField, Session, StatementResult};

use crate::harness::{Answer, Regions, account, code, login, open, root, run, text};

const TABLES: &str = "SET GLOBAL tidb_enable_auto_analyze = OFF; SET time_zone = '+02:00';
    CREATE TABLE t (id INT PRIMARY KEY, k INT, name VARCHAR(9) COLLATE utf8mb4_general_ci, at TIMESTAMP NULL,
        n INT, big BIGINT UNSIGNED NOT NULL, price DECIMAL(9, 2), u INT) PARTITION BY HASH (id) PARTITIONS 2;
    CREATE TABLE u (id INT PRIMARY KEY, kind INT);
    INSERT INTO u VALUES (0, 1), (1, 1), (2, NULL)";

const VIEWS: [&str; 5] = [
    "SELECT k, DATE(at) d, SUM(n) a, SUM(big) b, AVG(price) c, MIN(n) e, MAX(price) f \
     FROM t WHERE id > 2 GROUP BY 1, 2",
    "SELECT name, COUNT(n) a FROM t GROUP BY name",
    "SELECT SUM(price * n) a FROM t",
    "SELECT kind, SUM(n) a FROM t LEFT JOIN u ON u.id = t.u GROUP BY kind",
    "SELECT t.id, n, kind FROM t JOIN u ON u.id = t.u WHERE n >= 0",
];

const QUERIES: [&str; 13] = [
    "SELECT k, DATE(at), COUNT(*), SUM(n), AVG(n), SUM(big), AVG(big) FROM t WHERE id > 2 GROUP BY 1, 2",
    "SELECT k + 1 AS next, COUNT(price), SUM(price), AVG(price) * 3 FROM t AS x WHERE id > 2 GROUP BY k",
    "SELECT COUNT(*), SUM(n), AVG(price) FROM t WHERE id > 2 AND k = 1",
    "SELECT k % 2, MIN(n), MAX(price), MAX(k) FROM t WHERE id > 2 AND DATE(at) < '2020-01-03' GROUP BY 1",
    "SELECT MONTH(DATE(at)), SUM(n) AS s FROM t WHERE id > 2 GROUP BY 1 HAVING s > 0 ORDER BY 2 DESC, 1 LIMIT 2",
    "SELECT DISTINCT k FROM t WHERE id > 2",
    "SELECT LOWER(name), c FROM (SELECT name, COUNT(n) AS c FROM t WHERE name <> 'b' GROUP BY name) AS x",
    "SELECT id, (SELECT SUM(price * n) FROM t) FROM u",
    "SELECT AVG(price * n), COUNT(*) FROM t",
    "SELECT kind, COUNT(*), AVG(n) FROM u RIGHT JOIN t ON t.u = u.id GROUP BY kind",
    "SELECT t.id, n + kind FROM u, t WHERE t.u = u.id AND n > 3",
    "SELECT kind, COUNT(DISTINCT n), SUM(n) FROM t JOIN u ON u.id = t.u WHERE n IN (1, 2, 5) GROUP BY kind",
    "SELECT COUNT(*) FROM t WHERE id > 2 AND k > 99",
];

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error}")) {
        Answer::Rows(rows) => rows,
        Answer::Ok(_) => Vec::new(),
    }
}

async fn counter(session: &mut Session, name: &str) -> u64 {
    rows(session, &format!("SHOW SESSION STATUS LIKE 'Materialized_view_{name}'")).await[0][1]
        .parse()
        .unwrap()
}

async fn result(session: &mut Session, mode: &str, sql: &str) -> (Vec<ResultField>, Vec<Vec<String>>) {
    rows(session, &format!("SET tidewater_materialized_view_rewrite = '{mode}'")).await;
    let Ok(StatementResult::Rows(mut result)) = session.execute(sql).await else { panic!("{sql}") };
    let (fields, mut found) = (result.fields().to_vec(), Vec::<Vec<String>>::new());
    while let Some(chunk) = result.next().await.unwrap() {
        for row in 0..chunk.num_rows() {
            let types = fields.iter().map(|field| &field.field_type).enumerate();
            found.push(types.map(|(column, own)| text(&chunk.datum(row, column, own), own)).collect());
        }
    }
    found.sort();
    (fields, found)
}

/// Checks the result of a query, and returns whether a view has answered it.
async fn is_answered(session: &mut Session, sql: &str) -> bool {
    let before = counter(session, "rewrites").await;
    let expected = result(session, "OFF", sql).await;
    assert_eq!(counter(session, "rewrites").await, before);
    assert_eq!(result(session, "FORCE", sql).await, expected, "{sql}");
    counter(session, "rewrites").await > before
}

fn random_write(random: &mut StdRng) -> String {
    let id = random.random_range(0..24);
    let mut pick = |values: &[&'static str]| *values.choose(random).unwrap();
    let (k, name) = (pick(&["0", "1", "2", "NULL"]), pick(&["'a'", "'A'", "'b'", "'c'", "NULL"]));
    let at = pick(&["'2020-01-01 01:00:00'", "'2020-01-02 23:00:00'", "'2020-02-01'", "NULL"]);
    let (n, big) = (pick(&["-7", "1", "2", "5", "9", "NULL"]), pick(&["0", "3", "18446744073709551615"]));
    let (price, u) = (pick(&["0.01", "-3.50", "9999999.99", "NULL"]), pick(&["0", "1", "2", "3", "NULL"]));
    match pick(&["replace", "replace", "replace", "update", "delete"]) {
        "replace" => format!("REPLACE INTO t VALUES ({id}, {k}, {name}, {at}, {n}, {big}, {price}, {u})"),
        "update" => format!("UPDATE t SET n = {n}, u = {u} WHERE id BETWEEN {id} AND {id} + 2"),
        _ => format!("DELETE FROM t WHERE id BETWEEN {id} AND {id} + 3"),
    }
}

#[tokio::test(start_paused = true)]
async fn views_give_the_result_of_the_snapshot_under_random_writes() {
    let (database, mut random) = (open(Regions::One).await, StdRng::seed_from_u64(57));
    let session = &mut root(&database);
    session.query(TABLES).await.unwrap();
    for (number, query) in VIEWS.iter().enumerate() {
        rows(session, &format!("CREATE MATERIALIZED VIEW v{number} REFRESH FAST AS {query}")).await;
    }
    let mut with_changes = [0; QUERIES.len()];
    for round in 0..16 {
        for _ in 0..random.random_range(1..6) {
            rows(session, &random_write(&mut random)).await;
        }
        if round % 7 == 6 {
            rows(session, "UPDATE u SET kind = 1 - kind WHERE id = 0").await;
        }
        let is_current = round % 4 == 0;
        for number in (0..VIEWS.len()).filter(|_| is_current) {
            rows(session, &format!("REFRESH MATERIALIZED VIEW v{number}")).await;
        }
        for (query, count) in QUERIES.iter().zip(&mut with_changes) {
            let before = counter(session, "changes_added").await;
            assert!(is_answered(session, query).await || !is_current, "{query}");
            *count += usize::from(counter(session, "changes_added").await > before);
        }
    }
    // Only the two queries on the ungrouped view need it to be current.
    assert_eq!(with_changes.iter().filter(|count| **count == 0).count(), 2, "{with_changes:?}");
}

async fn create_small_view(session: &mut Session) {
    let script =
        "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(9) COLLATE utf8mb4_general_ci, n INT, f DOUBLE);
        INSERT INTO t VALUES (1, 'a', 1, 0.1), (2, 'a', 2, 0.2), (3, 'b', 3, 0.3), (4, 'B', 4, 0.4);
        CREATE MATERIALIZED VIEW v REFRESH FAST AS
            SELECT name, SUM(n) s, MIN(n) m, SUM(f) f, SUM(n / 3) q FROM t WHERE n < 99 GROUP BY name;
        REFRESH MATERIALIZED VIEW v";
    session.query(script).await.unwrap();
}

const SUM: &str = "SELECT SUM(n) FROM t WHERE n < 99";

#[tokio::test(start_paused = true)]
async fn a_removed_extreme_or_spelling_sends_the_query_to_the_table() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_small_view(session).await;
    let least = "SELECT MIN(n) FROM t WHERE n < 99";
    let named = |name| format!("SELECT name, SUM(n) FROM t WHERE n < 99 AND name = '{name}' GROUP BY name");
    session.query("UPDATE t SET f = 7 WHERE id = 1; DELETE FROM t WHERE id IN (2, 3)").await.unwrap();
    assert!(is_answered(session, least).await);
    assert!(is_answered(session, &named("a")).await);
    assert!(!is_answered(session, &named("b")).await);
    session.query("DELETE FROM t WHERE id = 1").await.unwrap();
    assert!(!is_answered(session, least).await);
    assert_eq!(counter(session, "fallbacks").await, 2);
    session.query("DELETE FROM t").await.unwrap();
    assert!(is_answered(session, SUM).await);
}

#[tokio::test(start_paused = true)]
async fn a_view_answers_only_what_it_can_answer_exactly() {
    let database = open(Regions::Many).await;
    let (session, other) = (&mut root(&database), &mut root(&database));
    create_small_view(session).await;
    for query in [
        "SELECT SUM(n) FROM t",
        "SELECT SUM(n) FROM t WHERE n < 3",
        "SELECT SUM(n) FROM t WHERE n < 99 AND BINARY name = 'b'",
        "SELECT HEX(name), SUM(n) FROM t WHERE n < 99 GROUP BY 1",
        "SELECT MIN(CAST(name AS BINARY)) FROM t WHERE n < 99",
        "SELECT SUM(f) FROM t WHERE n < 99",
        "SELECT SUM(n / 3) FROM t WHERE n < 99",
        "SELECT SUM(DISTINCT n) FROM t WHERE n < 99",
        "SELECT SUM(n) FROM t WHERE n < 99 AND RAND() < 2",
        "SELECT SUM(n) FROM t FORCE INDEX (PRIMARY) WHERE n < 99",
        "SELECT SUM(n) FROM t WHERE n < 99 FOR UPDATE",
    ] {
        assert!(!is_answered(session, query).await, "{query}");
    }
    for (change, undo) in [
        ("SET sql_mode = ''", "SET sql_mode = DEFAULT"),
        ("SET time_zone = '+03:00'", "SET time_zone = DEFAULT"),
        ("SET div_precision_increment = 7", "SET div_precision_increment = DEFAULT"),
        ("BEGIN; UPDATE t SET n = 9 WHERE id = 1", "ROLLBACK"),
        ("CREATE TEMPORARY TABLE t (n INT)", "DROP TEMPORARY TABLE t"),
        ("ALTER MATERIALIZED VIEW v DISABLE QUERY REWRITE", "ALTER MATERIALIZED VIEW v ENABLE QUERY REWRITE"),
    ] {
        session.query(change).await.unwrap();
        assert!(!is_answered(session, SUM).await, "{change}");
        session.query(undo).await.unwrap();
        assert!(is_answered(session, SUM).await, "{undo}");
    }
    // The snapshot of a transaction has neither later writes nor the later refresh.
    session.query("UPDATE t SET n = 10 WHERE id = 1; BEGIN; SELECT * FROM t").await.unwrap();
    other.query("UPDATE t SET n = 20; REFRESH MATERIALIZED VIEW v").await.unwrap();
    assert!(is_answered(session, SUM).await);
    assert_eq!(rows(session, SUM).await, [["19"]]);
    session.query("COMMIT; TRUNCATE t; INSERT INTO t VALUES (1, 'z', 5, 0)").await.unwrap();
    is_answered(session, SUM).await;
    assert_eq!(rows(session, SUM).await, [["5"]]);
}

/// A node reuses the plan, the view's rows and the changes that it has read.
#[tokio::test(start_paused = true)]
async fn a_repeated_query_sees_its_own_values_and_snapshot() {
    let database = open(Regions::One).await;
    let (session, older) = (&mut root(&database), &mut root(&database));
    create_small_view(session).await;
    let named = |name: &str| format!("SELECT SUM(n) FROM t WHERE n < 99 AND name = {name}");
    for round in 0..8 {
        rows(session, "UPDATE t SET n = n + 1 WHERE id = 1").await;
        older.query("COMMIT; BEGIN; SELECT * FROM t").await.unwrap();
        rows(session, &format!("UPDATE t SET n = n + 2 WHERE id <= 2; SET @name = CHAR(97 + {round} % 2)"))
            .await;
        for name in ["'a'", "'b'", "CONVERT(@name USING utf8mb4) COLLATE utf8mb4_general_ci"] {
            assert!(is_answered(session, &named(name)).await || !name.starts_with('\''));
        }
        assert!(is_answered(older, &named("'a'")).await);
        assert!(is_answered(session, SUM).await);
        assert!(!is_answered(session, "SELECT SUM(n) FROM t WHERE n < 5").await);
        if round % 3 == 2 {
            rows(session, "REFRESH MATERIALIZED VIEW v").await;
            assert!(is_answered(session, SUM).await && is_answered(older, SUM).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn privileges_are_those_of_the_tables() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_small_view(session).await;
    session.query("CREATE USER a, b; GRANT SELECT (n) ON t TO a; GRANT SELECT ON v TO b").await.unwrap();
    assert!(is_answered(&mut account(&database, "a"), SUM).await);
    let denied = &mut account(&database, "b");
    rows(denied, "SET tidewater_materialized_view_rewrite = 'FORCE'").await;
    assert_eq!(code(denied, SUM).await, 1142);
}

#[tokio::test(start_paused = true)]
async fn a_recommended_view_answers_its_query_by_cost() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let script = "SET GLOBAL tidb_enable_auto_analyze = OFF; SET cte_max_recursion_depth = 6000;
        CREATE TABLE t (id INT PRIMARY KEY, k INT, shop VARCHAR(9), n INT);
        INSERT INTO t WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 6000)
            SELECT i, i % 5, CONCAT('s', i % 3), i FROM s;
        ANALYZE TABLE t";
    session.query(script).await.unwrap();
    let query = |shop| {
        format!("SELECT k AS kind, SUM(n) / COUNT(*) FROM t WHERE shop = 's{shop}' GROUP BY kind ORDER BY 1")
    };
    let mut expected = Vec::new();
    for shop in 0..3 {
        expected.push(rows(session, &query(shop)).await);
        rows(session, "SELECT id, SUM(n) FROM t GROUP BY id ORDER BY 2 LIMIT 1").await;
        rows(session, "SELECT COUNT(DISTINCT n) FROM t").await;
    }
    rows(session, "SELECT MAX(n) FROM t").await;
    assert!(rows(&mut login(&database, "nobody"), "RECOMMEND MATERIALIZED VIEW").await.is_empty());
    let [advice] = &rows(session, "RECOMMEND MATERIALIZED VIEW").await[..] else {
        panic!("expected one view")
    };
    rows(session, &advice[2]).await;
    for (shop, expected) in expected.iter().enumerate() {
        assert_eq!(rows(session, &query(shop as i32)).await, *expected);
    }
    assert_eq!(counter(session, "rewrites").await, 3);
    assert!(rows(session, "RECOMMEND MATERIALIZED VIEW").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_view_does_not_answer_for_a_join_or_a_type_that_it_has_changed() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, k INT NOT NULL, n INT, b BINARY(3));
        INSERT INTO t VALUES (1, 1, 10, 'a'), (2, 1, 20, 'b');
        CREATE MATERIALIZED VIEW m REFRESH FAST ON DEMAND AS
            SELECT COUNT(*) c, SUM(a.n) s FROM t a LEFT JOIN t b ON b.k = a.k;
        CREATE MATERIALIZED VIEW j AS SELECT id, COALESCE(b, b) x FROM t;
        REFRESH MATERIALIZED VIEW m";
    rows(&mut session, setup).await;
    assert!(!is_answered(&mut session, "SELECT JSON_ARRAY(COALESCE(b, b)) FROM t").await);
    rows(&mut session, "DELETE FROM t WHERE id = 2; ALTER TABLE t ADD UNIQUE (k)").await;
    assert!(!is_answered(&mut session, "SELECT COUNT(*), SUM(n) FROM t").await);
}
