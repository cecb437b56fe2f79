//! Statements as drivers and ORMs write them find their few rows by an index, and the same rows as without one.

use tidewater_session::Session;

use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

/// Each reads `t` or `link` by a key. `u` is small.
const STATEMENTS: &str = "
    SELECT id FROM t WHERE id = @number
    SELECT id FROM t WHERE id IN (@digits, @number + 1) AND a > @number
    SELECT id FROM t WHERE s = @name
    SELECT id FROM t WHERE id = LAST_INSERT_ID()
    SELECT id FROM t WHERE id IN ('5', '6', 7.0, 8e0, NULL)
    SELECT id FROM t WHERE id IN (0x31, '2')
    SELECT id FROM t WHERE id = 'undefined'
    SELECT id FROM t WHERE id BETWEEN '4.5 m' AND '7 m'
    SELECT id FROM t WHERE id = 10 / 2 OR id IN (6.5, 7)
    SELECT id FROM t WHERE id > (SELECT MAX(tid) - 2.5 FROM u)
    SELECT id FROM t WHERE big IN ('9007199254740993', '9007199254740995')
    SELECT id FROM t WHERE price = '-1.25'
    SELECT id FROM t WHERE price IN (1.25e0, '2.5')
    SELECT id FROM t WHERE price BETWEEN -1.555 AND -1.001
    SELECT id FROM t WHERE price > -999999.995 AND price < -9
    SELECT id FROM t WHERE state = 'RARE'
    SELECT id FROM t WHERE state <> 'usual' OR state IS NULL
    SELECT id FROM t WHERE state = 2 AND a >= 0
    SELECT id FROM t WHERE s = BINARY 'Name7'
    SELECT id FROM t WHERE s IN (BINARY 'name7', BINARY 'name8')
    SELECT id FROM t WHERE s = 'Name7 ' COLLATE utf8mb4_bin
    SELECT id FROM t WHERE s LIKE BINARY 'Name17%'
    SELECT id FROM t WHERE s LIKE 'name17%' ESCAPE ''
    SELECT id FROM t WHERE (5 IS NULL OR a = 5) AND (NULL IS NULL OR s = NULL)
    SELECT id FROM t WHERE id = COALESCE(NULL, 5, id)
    SELECT id FROM t WHERE CASE WHEN 5 IS NULL THEN TRUE ELSE a = 5 END
    SELECT id FROM t WHERE (a = 5) IS TRUE OR (a = 6) = 1
    SELECT id FROM t WHERE NOT (id NOT IN (1, 2))
    SELECT u.id, t.id FROM u JOIN t ON t.id = u.text
    SELECT u.id, t.id FROM u JOIN t ON t.big = u.text
    SELECT u.id FROM u WHERE u.text IN (SELECT id FROM t)
    SELECT u.id, t.id FROM u JOIN t ON t.s = u.narrow
    SELECT u.id, t.id FROM u JOIN t ON t.at = u.day
    SELECT u.id, t.id FROM u JOIN t ON t.id <=> u.tid
    SELECT u.id, t.id FROM u JOIN t ON t.id IN (u.tid, u.id) WHERE u.id = 2
    SELECT u.id, t.id FROM u JOIN t ON t.id = u.tid OR t.id = u.id WHERE u.id = 2
    SELECT u.id, t.id FROM u LEFT JOIN t ON t.id = u.tid OR t.a = u.tid WHERE u.id = 2
    SELECT u.id, t.id FROM u LEFT JOIN t ON t.id BETWEEN u.tid AND u.tid + 2 WHERE u.id = 3
    SELECT u.id FROM u WHERE u.id = 2 AND EXISTS (SELECT 1 FROM t WHERE t.id BETWEEN u.tid AND u.tid + 2)
    SELECT u.id, x.one FROM u LEFT JOIN (SELECT id, a + 1 AS one FROM t) x ON x.id = u.tid
    SELECT u.id, t.id, link.id FROM u LEFT JOIN (t JOIN link ON link.tid = t.id) ON t.id = u.tid
    SELECT u.id, t.id, link.id FROM u LEFT JOIN (t LEFT JOIN link ON link.tid = t.id) ON t.a = u.tid
    SELECT id FROM u WHERE NOT EXISTS (SELECT 1 FROM link JOIN t ON t.id = link.tid WHERE link.id = u.tid)
    SELECT id, (SELECT COUNT(*) FROM t JOIN link ON link.tid = t.id WHERE t.a = u.tid) FROM u
    SELECT id, (SELECT SUM(z.a) FROM t JOIN link l ON l.tid = t.id JOIN t z ON z.id = l.id WHERE z.a = u.tid) FROM u
    SELECT u.id, n FROM u LEFT JOIN (SELECT a, SUM(id) + 1 AS n FROM t GROUP BY a HAVING n > 3) x ON x.a = u.tid
    SELECT x.id FROM u JOIN (SELECT id, a, MAX(id) OVER (PARTITION BY a) m FROM t) x ON x.a = u.tid AND m > x.id
    SELECT u.id, x.n FROM u JOIN (SELECT id, a AS n FROM t UNION ALL SELECT tid, id FROM link) x ON x.id = u.tid
    SELECT u.id, x.a FROM u LEFT JOIN (SELECT a FROM t UNION SELECT id FROM link UNION SELECT 7) x ON x.a = u.tid
    SELECT id FROM u WHERE tid IN (SELECT id FROM t WHERE a < 7 UNION ALL SELECT tid FROM link)
    WITH c AS (SELECT * FROM t) SELECT y.id FROM c x JOIN c y ON y.id = x.a WHERE x.id = 1007";

/// With values, and whether the plan is kept.
const PREPARED: &[(&str, &str, bool)] = &[
    ("id = ?", "@digits", true),
    ("id = ?", "@double", true),
    ("id IN (?, ?)", "@digits, @double", true),
    ("id = ? AND state = ?", "@number, @usual", true),
    ("a = ? AND s <> ?", "@number, @name", true),
    ("id = ? OR id = ?", "@number, @digits", true),
    ("id = ? OR a = ?", "@number, @number", true),
    ("a = ? AND id NOT IN (?, ?)", "@number, @number, @digits", true),
    ("a = ? AND id < ? OR a < ?", "@number, @number, @number", true),
    ("(? IS NULL OR a = ?)", "@number, @number", false),
    ("a <=> ?", "@number", true),
    ("(a, id) IN ((?, ?), (?, ?))", "@number, @number, @double, @digits", true),
    ("price = ?", "@digits", false),
    ("state = ?", "@rare", true),
];

/// The same rows in `test`, with indexes, and in `bare`.
async fn fill(session: &mut Session) {
    let row = |id: i64| {
        let state = ["'rare'", "NULL"].get(id as usize % 1000).unwrap_or(&"'usual'");
        let name = if id % 2 == 0 { "name" } else { "Name" };
        let (big, price) = ((1 << 53) - 10 + id, id as f64 / 4.0 - 10.0);
        format!(
            "({id}, {}, '{name}{}', {big}, {price}, {state}, '2000-01-01' + INTERVAL {id} HOUR)",
            id % 1000,
            id / 2
        )
    };
    let rows: Vec<String> = (0..4000).map(row).collect();
    let links: Vec<String> = (0..4000).map(|id| format!("({id}, {})", id / 2 * 3)).collect();
    let keys = ", PRIMARY KEY (id), KEY (a), KEY (s), KEY (big), KEY (price), KEY (state), KEY (at)";
    must(session, "SET GLOBAL tidb_enable_auto_analyze = OFF; CREATE DATABASE bare").await;
    for (database, keys, link_keys) in [("bare", "", ""), ("test", keys, ", PRIMARY KEY (id), KEY (tid)")] {
        let tables = format!(
            "USE {database};
            CREATE TABLE t (id INT NOT NULL, a INT, s VARCHAR(20), big BIGINT, price DECIMAL(8, 2),
                state ENUM('usual', 'rare'), at DATETIME {keys}) COLLATE utf8mb4_0900_ai_ci;
            CREATE TABLE link (id INT, tid INT {link_keys});
            CREATE TABLE u (id INT PRIMARY KEY, tid INT, text VARCHAR(20), narrow VARCHAR(9) CHARSET latin1, day DATE);
            INSERT INTO t VALUES {}; INSERT INTO link VALUES {};
            INSERT INTO u VALUES (1, 6, '7', 'NAME7', '2000-01-02'), (2, 7, '9007199254740993', 'name7', NULL),
                (3, NULL, '7.5', NULL, '1999-01-01'), (4, 3999, '9007199254740996', 'é', '2000-01-03');
            ANALYZE TABLE t, link, u",
            rows.join(", "),
            links.join(", ")
        );
        must(session, &tables).await;
    }
    let variables = "SET NAMES utf8mb4 COLLATE utf8mb4_0900_ai_ci;
        SET @number = 5, @digits = '6', @double = 7e0, @name = 'NAME7', @usual = 'usual', @rare = 'rare';
        DO LAST_INSERT_ID(9)";
    must(session, variables).await;
}

async fn rows(session: &mut Session, database: &str, sql: &str) -> Vec<Vec<String>> {
    must(session, &format!("USE {database}")).await;
    let Ok(crate::harness::Answer::Rows(mut rows)) = crate::harness::run(session, sql).await else {
        panic!("{sql}")
    };
    rows.sort();
    rows
}

fn scans_all(plan: &str) -> bool {
    let tables = plan.split("FullScan").skip(1).filter_map(|scan| scan.split_once("table:"));
    tables.into_iter().any(|(_, table)| !table.starts_with('u'))
}

#[tokio::test]
async fn statements_find_their_rows_by_keys() {
    let mut session = root(&open(Regions::One).await);
    fill(&mut session).await;
    let mut scans = Vec::new();
    for sql in STATEMENTS.trim().lines() {
        let expected = rows(&mut session, "bare", sql).await;
        assert!(!expected.is_empty(), "{sql}");
        assert_eq!(rows(&mut session, "test", sql).await, expected, "{sql}");
        let plan = values(&mut session, &format!("EXPLAIN {sql}")).await;
        scans.extend(scans_all(&plan).then(|| format!("{sql}: {plan}")));
    }
    assert!(scans.is_empty(), "{scans:#?}");
    // Rows that the transaction has written reach the inner sides, too.
    must(&mut session, "BEGIN").await;
    for database in ["bare", "test"] {
        let changes = "UPDATE t SET a = 6 WHERE id IN (7, 9); DELETE FROM link WHERE id = 4;
            INSERT INTO link VALUES (5000, 7)";
        must(&mut session, &format!("USE {database}; {changes}")).await;
    }
    for sql in STATEMENTS.trim().lines().filter(|sql| sql.contains("FROM u")) {
        assert_eq!(rows(&mut session, "test", sql).await, rows(&mut session, "bare", sql).await, "{sql}");
    }
}

#[tokio::test]
async fn a_page_behind_a_subquery_is_read_in_the_order_of_its_key() {
    let mut session = root(&open(Regions::Many).await);
    fill(&mut session).await;
    for (sql, expected) in [
        ("SELECT id FROM t WHERE id > (SELECT MIN(tid) FROM u) ORDER BY id LIMIT 1, 1", "8"),
        ("SELECT id FROM t WHERE id < (SELECT MAX(tid) FROM u) ORDER BY id DESC LIMIT 1", "3998"),
    ] {
        assert_eq!(values(&mut session, sql).await, expected);
        let plan = values(&mut session, &format!("EXPLAIN {sql}")).await;
        assert!(plan.contains("Apply") && !plan.contains("TopN"), "{sql}: {plan}");
    }
}

#[tokio::test]
async fn a_page_in_index_order_examines_few_rows() {
    let mut session = root(&open(Regions::One).await);
    fill(&mut session).await;
    let examined = "SELECT SUM(sum_rows_examined) FROM performance_schema.events_statements_summary_by_digest
        WHERE schema_name = 'test' AND digest_text LIKE 'select t.id%'";
    let mut before = 0;
    for (rest, is_short) in [
        ("WHERE state = 'usual' ORDER BY at DESC LIMIT 10", true),
        ("JOIN link ON link.id = t.a WHERE state = 'usual' ORDER BY at DESC LIMIT 3, 10", true),
        (
            "WHERE at = '2000-03-01' AND id < 1440 OR at < '2000-03-01' ORDER BY at DESC, id DESC LIMIT 1",
            true,
        ),
        ("WHERE id > 5 AND state = 'usual' ORDER BY at LIMIT 1 FOR UPDATE SKIP LOCKED", true),
        // The first entries do not suffice.
        ("WHERE big % 97 = 0 ORDER BY at DESC LIMIT 10", false),
        ("JOIN link ON link.id = t.a AND link.tid % 50 = 0 ORDER BY at LIMIT 10", false),
    ] {
        let sql = format!("SELECT t.id, t.s FROM t {rest}");
        assert_eq!(rows(&mut session, "bare", &sql).await, rows(&mut session, "test", &sql).await, "{sql}");
        let after: u64 = values(&mut session, examined).await.parse().unwrap();
        assert!(!is_short || after - before < 100, "{sql}: {}", after - before);
        before = after;
    }
}

#[tokio::test]
async fn prepared_statements_find_their_rows_by_keys() {
    let database = open(Regions::One).await;
    let (mut session, mut watcher) = (root(&database), root(&database));
    fill(&mut session).await;
    let explain = format!("EXPLAIN FOR CONNECTION {}", session.id());
    let mut unexpected = Vec::new();
    for (condition, arguments, is_kept) in PREPARED {
        let run = format!("EXECUTE s USING {arguments}");
        let prepared = format!("PREPARE s FROM 'SELECT id FROM t WHERE {condition}'; {run}");
        let expected = rows(&mut session, "bare", &prepared).await;
        assert!(!expected.is_empty(), "{condition}");
        assert_eq!(rows(&mut session, "test", &prepared).await, expected, "{condition}");
        must(&mut session, &run).await;
        let plan = values(&mut watcher, &explain).await;
        assert!(!scans_all(&plan), "{condition}: {plan}");
        let was_kept = values(&mut session, "SELECT @@last_plan_from_cache").await == "1";
        unexpected.extend((was_kept != *is_kept).then_some((condition, was_kept)));
    }
    assert!(unexpected.is_empty(), "{unexpected:?}");
}

#[tokio::test]
async fn distinct_values_of_an_index_are_found_without_reading_all_entries() {
    for regions in [Regions::One, Regions::Many] {
        let mut session = root(&open(regions).await);
        // `b` begins with 300 NULLs in each group; the last groups are short.
        let row = |n: i32| {
            let b = if n % 2000 < 300 { "NULL".to_owned() } else { (n % 2000 - 1000).to_string() };
            format!(
                "({n}, {}, {b}, '{}')",
                if n < 6000 { n / 2000 } else { n / 10 },
                ["x", "y"][n as usize % 2]
            )
        };
        let all: Vec<String> = (0..6100).map(row).collect();
        let table =
            "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, s CHAR(1), KEY ab (a, b), KEY sab (s, a, b))";
        must(&mut session, &format!("{table}; INSERT INTO t VALUES {}; ANALYZE TABLE t", all.join(", ")))
            .await;
        for (sql, is_loose) in [
            ("SELECT DISTINCT a FROM t", true),
            ("SELECT a, MIN(b), MAX(b) FROM t FORCE INDEX (ab) GROUP BY a", true),
            ("SELECT a, MAX(b) FROM t FORCE INDEX (ab) WHERE a IN (0, 2) AND b < 900 GROUP BY a", true),
            ("SELECT s, MIN(a), MAX(b) FROM t FORCE INDEX (sab) GROUP BY s", true),
            ("SELECT DISTINCT a FROM t FORCE INDEX (sab)", true),
            ("SELECT a, MAX(b), COUNT(*) FROM t FORCE INDEX (ab) GROUP BY a", false),
            ("SELECT DISTINCT a FROM t FORCE INDEX (ab) WHERE b = 500", false),
            ("SELECT a, MAX(ABS(b - 400)), MIN(ABS(b)) FROM t FORCE INDEX (ab) GROUP BY a", false),
        ] {
            let whole = sql
                .replace("FORCE INDEX (ab)", "")
                .replace("FORCE INDEX (sab)", "")
                .replace("FROM t", "FROM t USE INDEX ()");
            assert_eq!(
                rows(&mut session, "test", sql).await,
                rows(&mut session, "test", &whole).await,
                "{sql}"
            );
            if matches!(regions, Regions::One) {
                let plan = rows(&mut session, "test", &format!("EXPLAIN ANALYZE {sql}")).await;
                let scan = plan.iter().find(|row| row[0].contains("Scan")).expect("a scan");
                assert_eq!(scan[2].parse::<u32>().unwrap() < 3000, is_loose, "{sql}: {scan:?}");
            }
        }
    }
}

#[tokio::test]
async fn an_index_on_an_expression_gives_its_order() {
    let mut session = root(&open(Regions::One).await);
    must(
        &mut session,
        "CREATE TABLE e (id INT, name VARCHAR(9), v INT AS (-id), KEY (v), KEY ((LOWER(name))))",
    )
    .await;
    for (order, is_sorted) in [("LOWER(name) DESC", true), ("v", true), ("UPPER(name)", false)] {
        let plan = values(&mut session, &format!("EXPLAIN SELECT id FROM e ORDER BY {order} LIMIT 3")).await;
        assert_eq!(plan.contains("keep order:true") && !plan.contains("TopN"), is_sorted, "{plan}");
    }
}

#[tokio::test]
async fn the_rows_with_a_word_are_counted_by_their_index_entries() {
    let mut session = root(&open(Regions::One).await);
    for (key, collation, counts) in [
        ("id INT PRIMARY KEY", "utf8mb4_0900_ai_ci", ["3", "2", "0", "2"]),
        ("id VARCHAR(9) PRIMARY KEY", "utf8mb4_general_ci", ["3", "2", "0", "2"]),
        ("id INT", "utf8mb4_bin", ["2", "1", "0", "1"]),
    ] {
        let table = format!(
            "DROP TABLE IF EXISTS d;
            CREATE TABLE d ({key}, a VARCHAR(40), b TEXT, FULLTEXT (a, b), FULLTEXT (a)) COLLATE {collation};
            INSERT INTO d VALUES (1, 'tide, tide', 'Tide café'), (2, NULL, 'low tide'), (3, 'TIDE', 'cafe'),
                (4, 'tides', NULL), (5, 'tide', NULL);
            DELETE FROM d WHERE id = '5'"
        );
        must(&mut session, &table).await;
        let searches = [("a, b", "tide"), ("b, a", "cafe"), ("a, b", "ebb"), ("a", "tide")];
        for ((columns, word), count) in searches.into_iter().zip(counts) {
            let sql = format!("SELECT COUNT(*) FROM d WHERE MATCH ({columns}) AGAINST ('{word}')");
            assert_eq!(values(&mut session, &sql).await, count, "{collation}: {sql}");
            let plan = values(&mut session, &format!("EXPLAIN {sql}")).await;
            assert!(!plan.contains("IndexLookUp"), "{sql}: {plan}");
        }
    }
    let count = |search: &str| format!("SELECT COUNT(*) FROM d WHERE MATCH (a, b) AGAINST ({search})");
    for (search, expected) in [
        ("'tide low'", "2"),
        ("'tide*' IN BOOLEAN MODE", "3"),
        ("'-tide' IN BOOLEAN MODE", "0"),
        ("'\"tide tide\"' IN BOOLEAN MODE", "1"),
    ] {
        assert_eq!(values(&mut session, &count(search)).await, expected, "{search}");
    }
    let ranked = "EXPLAIN SELECT id FROM d WHERE MATCH (a, b) AGAINST ('low tide')";
    assert_eq!(values(&mut session, ranked).await.matches("IndexLookUp").count(), 1);
    must(&mut session, "BEGIN; INSERT INTO d VALUES (6, 'tide', NULL)").await;
    assert_eq!(values(&mut session, &count("'tide'")).await, "3");
}

#[tokio::test]
async fn a_page_of_a_partitioned_table_reads_the_first_rows_of_each_partition() {
    let mut session = root(&open(Regions::One).await);
    fill(&mut session).await;
    let table =
        "CREATE TABLE p (id INT PRIMARY KEY, a INT, s VARCHAR(20), KEY (a)) COLLATE utf8mb4_0900_ai_ci
        PARTITION BY RANGE (id) (
            PARTITION p0 VALUES LESS THAN (1500), PARTITION p1 VALUES LESS THAN (3000),
            PARTITION p2 VALUES LESS THAN (4000), PARTITION p3 VALUES LESS THAN MAXVALUE);
        INSERT INTO p SELECT id, a, s FROM t; ANALYZE TABLE p";
    must(&mut session, table).await;
    let pages = [
        ("ORDER BY id DESC LIMIT 3", true),
        ("ORDER BY a, id LIMIT 2, 5", true),
        ("WHERE id > 100 AND s <> 'name60' ORDER BY id LIMIT 30", true),
        ("ORDER BY LENGTH(s), id LIMIT 3", false),
        ("WHERE a = 7 ORDER BY id LIMIT 3", false),
    ];
    for (rest, is_in_order) in pages {
        let plan = values(&mut session, &format!("EXPLAIN SELECT id, s FROM p {rest}")).await;
        assert_eq!(plan.contains("keep order:true"), is_in_order, "{rest}: {plan}");
    }
    for change in
        ["BEGIN", "INSERT INTO $ (id, a, s) VALUES (5000, 0, 'x')", "DELETE FROM $ WHERE id IN (1000, 3999)"]
    {
        for table in ["t", "p"] {
            must(&mut session, &change.replace('$', table)).await;
        }
        for (rest, _) in pages {
            let expected = values(&mut session, &format!("SELECT id FROM t {rest}")).await;
            let sql = format!("SELECT id FROM p {rest}");
            assert_eq!(values(&mut session, &sql).await, expected, "{change}: {sql}");
        }
    }
}
