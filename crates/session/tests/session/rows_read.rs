//! Statements that MySQL answers from a few rows do not scan their tables, and give the results of a scan.

use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};

const ROWS: usize = 2_000;

/// The connection's collation differs from that of the tables.
const QUERIES: &[&str] = &[
    "WITH x AS (SELECT * FROM posts WHERE deleted IS NULL) \
     SELECT b.id FROM x a LEFT JOIN x b ON b.id = a.parent WHERE a.slug = 's8'",
    "SELECT id FROM posts p WHERE (SELECT v FROM meta WHERE post = p.id ORDER BY id DESC LIMIT 1) <> '' \
     ORDER BY id DESC LIMIT 3",
    "SELECT id FROM posts WHERE id IN (SELECT v FROM meta WHERE post IN (8, 9))",
    "SELECT id FROM posts WHERE slug IN (SELECT narrow FROM meta WHERE id < 5)",
    "SELECT id FROM posts WHERE slug = 'S5' OR parent = (SELECT id FROM posts WHERE slug = 's8')",
    "SELECT id FROM posts WHERE parent = 7 OR parent = (SELECT id FROM posts WHERE slug = 'none')",
    "SELECT id FROM posts WHERE id = COALESCE((SELECT post FROM meta WHERE id = 0), 9)",
    "SELECT slug FROM posts WHERE id BETWEEN (SELECT post FROM meta WHERE id = 6) \
     AND (SELECT MAX(id) FROM meta WHERE id < 9) FOR UPDATE",
    "SELECT * FROM posts WHERE parent > (SELECT parent FROM posts WHERE id = 1990)",
    "SELECT c.* FROM posts p JOIN posts c ON c.parent BETWEEN p.parent AND p.parent + 2 WHERE p.id = 50",
    "SELECT c.id FROM posts p JOIN posts c ON (c.parent = p.id AND c.deleted IS NULL) OR c.id = p.parent \
     WHERE p.id = 5",
    "SELECT parent FROM posts WHERE slug LIKE CONCAT((SELECT slug FROM posts WHERE id = 190), '%')",
    "SELECT m.post FROM posts p JOIN meta m ON m.k = 'REF' AND m.v = CONCAT(p.id, '') WHERE p.parent = 4",
    "SELECT m.id FROM posts p JOIN meta m ON m.title = p.slug WHERE p.id = 4",
    "SELECT n FROM (SELECT slug, SUM(parent) n FROM posts GROUP BY slug) x WHERE slug LIKE 'S199_%'",
    "SELECT * FROM (SELECT DISTINCT slug, parent FROM posts) x WHERE slug LIKE 'S19'",
    "SELECT COUNT(*) FROM (SELECT slug FROM posts UNION SELECT title FROM meta) x WHERE slug LIKE 's199%'",
];

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows,
        Ok(Answer::Ok(_)) => Vec::new(),
        Err(error) => panic!("{sql}: {error}"),
    }
}

/// `keys` are the indexes of the two tables. Texts such as '4' and '04' in `meta.v` are one number.
async fn load(session: &mut Session, database: &str, keys: [&str; 2]) {
    let numbers =
        format!("WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})");
    let [of_posts, of_meta] = keys;
    let setup = format!(
        "SET cte_max_recursion_depth = {ROWS};
         CREATE DATABASE {database} COLLATE utf8mb4_0900_ai_ci; USE {database};
         CREATE TABLE posts (id INT NOT NULL, parent INT, slug VARCHAR(20), deleted DATE {of_posts});
         CREATE TABLE meta (id INT NOT NULL, post INT, k CHAR(5), v VARCHAR(9), title TEXT,
                            narrow VARCHAR(9) CHARSET utf8mb3 {of_meta});
         INSERT INTO posts {numbers}
         SELECT i, i DIV 2, CONCAT('s', i), IF(i % 50 = 1, '2020-01-01', NULL) FROM n;
         INSERT INTO meta {numbers}
         SELECT i, i, 'ref', CONCAT(IF(i % 2, '0', ''), i DIV 2), CONCAT('S', i), CONCAT('S', i DIV 2) FROM n;
         ANALYZE TABLE posts, meta"
    );
    rows(session, &setup).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn selective_queries_read_few_rows() {
    let database = open(Regions::One).await;
    let [mut indexed, mut plain] = [(); 2].map(|()| root(&database));
    let keys = [
        ", PRIMARY KEY (id), KEY (parent), UNIQUE (slug)",
        ", PRIMARY KEY (id), KEY (post), KEY (k, v), KEY (title(9))",
    ];
    load(&mut indexed, "indexed", keys).await;
    // Without this key, the correlated subquery would take quadratic time.
    load(&mut plain, "plain", ["", ", KEY (post)"]).await;
    for sql in QUERIES {
        let [mut actual, mut expected] = [rows(&mut indexed, sql).await, rows(&mut plain, sql).await];
        actual.sort();
        expected.sort();
        assert!(!expected.is_empty() && actual == expected, "{sql}: {actual:?} instead of {expected:?}");
        let plan = rows(&mut indexed, &format!("EXPLAIN ANALYZE {sql}")).await;
        let scans = plan.iter().filter(|node| node[0].contains("Scan"));
        let read: usize = scans.map(|node| node[2].parse::<usize>().expect("a number of rows")).sum();
        let operators: Vec<_> = plan.iter().map(|node| &node[..3]).collect();
        assert!(read < ROWS / 8, "{sql} reads {read} rows: {operators:?}");
    }
    database.close().await;
}

async fn plan(session: &mut Session, sql: &str) -> String {
    rows(session, &format!("EXPLAIN {sql}")).await.concat().join(" ")
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn expression_indexes_serve_connections_of_any_character_set() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let setup = r#"CREATE DATABASE documents; USE documents;
        CREATE TABLE t (id INT PRIMARY KEY, j JSON, at DATETIME,
            KEY ((CAST(j->'$.tags' AS UNSIGNED ARRAY))),
            KEY ((CAST(JSON_EXTRACT(j, _latin1'$.links') AS UNSIGNED ARRAY))),
            KEY ((CAST(j->>'$.owner' AS SIGNED))),
            KEY ((EXTRACT(YEAR_MONTH FROM at))));
        INSERT INTO t VALUES (1, '{"tags": [5], "links": [6], "owner": 7}', '2024-03-01'),
            (2, '{"tags": [6], "links": [7], "owner": 5}', '2024-04-01')"#;
    rows(&mut session, setup).await;
    for names in ["utf8mb4", "utf8mb4 COLLATE utf8mb4_0900_ai_ci", "utf8mb3", "latin1"] {
        rows(&mut session, &format!("SET NAMES {names}")).await;
        for condition in [
            "5 MEMBER OF (j->'$.tags')",
            "5 MEMBER OF (JSON_EXTRACT(j, _utf8mb4'$.tags'))",
            "6 MEMBER OF (j->'$.links')",
            "CAST(j->>'$.owner' AS SIGNED) = 7",
            "EXTRACT(YEAR_MONTH FROM at) = 202403",
        ] {
            let sql = format!("SELECT id FROM t WHERE {condition}");
            assert_eq!(rows(&mut session, &sql).await, [["1"]], "{names}: {sql}");
            let plan = plan(&mut session, &sql).await;
            assert!(plan.contains("IndexRangeScan"), "{names}: {sql}: {plan}");
        }
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_timestamp_is_planned_like_a_datetime_where_clocks_are_never_set() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let setup = "CREATE DATABASE times; USE times; SET time_zone = '+02:00';
        CREATE TABLE t (id INT PRIMARY KEY, dt DATETIME, KEY (dt));
        CREATE TABLE u (id INT PRIMARY KEY, ts TIMESTAMP NULL, copy TIMESTAMP NULL, KEY (ts));
        INSERT INTO t WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 900)
        SELECT i, '2020-01-01' + INTERVAL i HOUR FROM n;
        INSERT INTO u SELECT id, dt, dt FROM t;
        CREATE TABLE once (ts TIMESTAMP NOT NULL PRIMARY KEY);
        ANALYZE TABLE t, u";
    rows(&mut session, setup).await;
    for (sql, expected, avoided) in [
        ("SELECT SUM(id) FROM t WHERE dt IN (SELECT ts FROM u WHERE id < 4)", "6", "FullScan"),
        ("SELECT SUM((SELECT COUNT(*) FROM u WHERE u.copy = t.dt)) FROM t", "900", "Apply"),
        ("SELECT COUNT(*) FROM t LEFT JOIN once ON once.ts = t.dt", "900", "Join"),
        (
            "SELECT SUM(id) FROM (SELECT id, dt FROM t UNION ALL SELECT id, ts FROM u) x WHERE dt = '2020-01-02'",
            "48",
            "FullScan",
        ),
    ] {
        assert_eq!(rows(&mut session, sql).await, [[expected]], "{sql}");
        let plan = plan(&mut session, sql).await;
        assert!(!plan.contains(avoided), "{sql}: {plan}");
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn expression_indexes_serve_conditions_that_repeat_them() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, "CREATE DATABASE texts; USE texts; SET NAMES utf8mb4 COLLATE utf8mb4_bin").await;
    for (expr, value) in [
        ("CHAR_LENGTH(HEX(s))", "2"),
        ("LENGTH(TO_BASE64(s))", "4"),
        ("CRC32(CONCAT(id, 'x'))", "CRC32('1x')"),
        ("ASCII(ELT(id, 'a', 'b'))", "97"),
        ("IF(id = 1, s, NULL)", "'a'"),
        ("id + 2 * 3", "7"),
    ] {
        let setup = format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT NOT NULL, s VARCHAR(9), KEY (({expr})));
             INSERT INTO t VALUES (1, 'a'), (2, 'abcd')"
        );
        rows(&mut session, &setup).await;
        let sql = format!("SELECT id FROM t WHERE {expr} = {value}");
        assert_eq!(rows(&mut session, &sql).await, [["1"]], "{sql}");
        let plan = plan(&mut session, &sql).await;
        assert!(plan.contains("IndexRangeScan"), "{sql}: {plan}");
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_virtual_column_is_searched_in_another_zone_unless_it_can_read_an_offset() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    rows(&mut session, "CREATE DATABASE zones; USE zones").await;
    for (expr, is_searched) in [
        ("COALESCE(dt, '9999-12-31')", true),
        ("IF(dt IS NULL, '9999-12-31 00:00:00', dt)", true),
        ("COALESCE(dt, s)", false),
        ("COALESCE(dt, '2030-01-01 00:00:00+01:00')", false),
        ("COALESCE(dt, '2030-01-01 00.00.00+01')", false),
    ] {
        let setup = format!(
            "SET time_zone = '+00:00'; DROP TABLE IF EXISTS t;
             CREATE TABLE t (id INT PRIMARY KEY, dt DATETIME, s VARCHAR(30), g DATETIME AS ({expr}), KEY (g));
             INSERT INTO t (id, dt) VALUES (1, '2020-01-01'), (2, '2020-01-02');
             SET time_zone = '+03:00'"
        );
        rows(&mut session, &setup).await;
        let sql = "SELECT id FROM t WHERE g = '2020-01-01'";
        assert_eq!(rows(&mut session, sql).await, [["1"]], "{expr}");
        let plan = plan(&mut session, sql).await;
        assert_eq!(plan.contains("IndexRangeScan"), is_searched, "{expr}: {plan}");
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_index_on_a_binary_digest_serves_utf8mb3_connections() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let setup = "CREATE DATABASE digests; USE digests;
        CREATE TABLE t (id INT PRIMARY KEY, s VARCHAR(9), KEY ((UNHEX(MD5(s)))));
        INSERT INTO t VALUES (1, 'a'), (2, 'b');
        SET NAMES utf8mb3";
    rows(&mut session, setup).await;
    let sql = "SELECT id FROM t WHERE UNHEX(MD5(s)) = UNHEX(MD5('a'))";
    assert_eq!(rows(&mut session, sql).await, [["1"]]);
    let plan = plan(&mut session, sql).await;
    assert!(plan.contains("IndexRangeScan"), "{plan}");
    database.close().await;
}
