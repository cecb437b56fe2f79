//! The causes of slow and failed statements. The oracle of `RECOMMEND REWRITE` is to follow its advice, and to count
//! the rows that are read.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Session;

use crate::harness::{Answer, Regions, code, login, open, root, run};
use crate::nodes::values;

const ROWS: u64 = 1500;

const CAUSE: usize = 0;
const REWRITTEN: usize = 7;
const CREATE_INDEX: usize = 8;
const DIFFERENCE: usize = 9;

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error}")) {
        Answer::Rows(rows) => rows,
        Answer::Ok(_) => Vec::new(),
    }
}

async fn create_tables(session: &mut Session) {
    let script = format!(
        "SET GLOBAL tidb_enable_auto_analyze = OFF; SET cte_max_recursion_depth = {ROWS}, time_zone = '+05:30';
        CREATE TABLE t (id INT PRIMARY KEY, phone VARCHAR(20), email VARCHAR(40) COLLATE utf8mb4_general_ci,
            code VARCHAR(20), made DATETIME(3), day DATE, seen TIMESTAMP, n INT, plain DATETIME, kind VARCHAR(9),
            latin VARCHAR(40) CHARACTER SET latin1, KEY (latin),
            KEY (phone), KEY (email), KEY (code), KEY (made), KEY (day), KEY (seen), KEY (n), KEY (kind));
        INSERT INTO t WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {ROWS}),
            d AS (SELECT i, TIMESTAMP '2000-01-01 00:00:00' + INTERVAL i * 7 % {ROWS} * 204 HOUR AS at FROM s)
            SELECT i, 5550000 + i, CONCAT('User', i, '@h', i % 300, '.org'), CONCAT('Ab', i * 7 % {ROWS}),
                at - INTERVAL i % 3 * 1000 MICROSECOND, DATE(at), at, NULLIF(i * 11 % {ROWS}, 5), at, 'New',
                CONCAT('User', i, '@h', i % 300, '.org') FROM d;
        CREATE TABLE u (id INT PRIMARY KEY, number INT, email VARCHAR(40) COLLATE utf8mb4_bin);
        INSERT INTO u SELECT id, phone, IF(id % 2, email, LOWER(email)) FROM t WHERE id <= 6;
        ANALYZE TABLE t, u"
    );
    session.query(&script).await.unwrap();
}

async fn causes(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    rows(session, &format!("RECOMMEND REWRITE FOR '{}'", sql.replace('\\', "\\\\").replace('\'', "''"))).await
}

/// Returns the sorted result, and the number of rows that were read.
async fn measure(session: &mut Session, sql: &str) -> (Vec<Vec<String>>, u64) {
    rows(session, "FLUSH STATUS").await;
    let mut result = rows(session, sql).await;
    result.sort();
    let counters = rows(session, "SHOW STATUS LIKE 'Handler_read%'").await;
    (result, counters.iter().map(|row| row[1].parse::<u64>().unwrap()).sum())
}

/// Conditions that keep few rows but read all, each with its cause.
fn conditions(random: &mut StdRng) -> Vec<(&'static str, String)> {
    let (id, year, month) =
        (random.random_range(20..ROWS), random.random_range(2001..2034), random.random_range(1..10));
    let (phone, date) = (5_550_000 + id, format!("{year}-0{month}-{}", random.random_range(10..29)));
    let mut pick = |choices: &[&'static str]| choices[random.random_range(0..choices.len())];
    let (time, below, above) = (pick(&["made", "day", "seen"]), pick(&["<", "<="]), pick(&[">", ">="]));
    let clock = pick(&["", " 00:00:00", " 12:00:00"]);
    let (conversion, function) = ("type conversion", "function on column");
    vec![
        (conversion, format!("t.phone = {phone}")),
        (conversion, format!("{phone} <=> phone OR phone IN ({phone} - 1, '5550001')")),
        (conversion, format!("phone + 0 BETWEEN {phone} AND {phone} + 3")),
        (conversion, "phone IN (SELECT number FROM u)".to_owned()),
        (conversion, format!("{time} LIKE '{year}-0{month}%'")),
        ("collation mismatch", format!("t.email = 'user{id}@h{}.org' COLLATE utf8mb4_unicode_ci", id % 300)),
        (function, format!("DATE({time}) IN ('{date}', '2000-01-09', DATE '2000-01-18')")),
        (function, format!("DATE({time}) {below} '2000-02-04{clock}'")),
        (function, format!("'2034-10-01{clock}' {below} CAST(made AS DATE)")),
        (function, format!("DATE({time}) {above} '{date}{clock}' AND DATE({time}) {below} '{year}-12-31'")),
        (function, format!("YEAR({time}) = {year} AND MONTH({time}) = {month}")),
        (function, format!("DATE(plain) BETWEEN '{date}' AND '{date}' + INTERVAL 20 DAY")),
        (function, format!("DATE_FORMAT({time}, '%Y-%m') = '{year}-0{month}'")),
        (function, format!("DATEDIFF('2000-06-01', {time}) {above} 14{month}")),
        (function, format!("{time} + INTERVAL {month} DAY {below} '2000-02-13{clock}'")),
        (function, format!("UNIX_TIMESTAMP({time}) {below} 950000000")),
        (function, format!("LOWER(t.email) = 'user{id}@h{}.org'", id % 300)),
        (function, format!("LOWER(code) = 'ab{id}'")),
        (function, format!("SUBSTRING(code, 3) IN ('{id}', 'it''s')")),
        (function, format!("n - {month} {below} 3 OR 2 * n = {}", id * 2)),
        ("leading wildcard", format!("t.email LIKE '%@H{}.org'", id % 300)),
    ]
}

/// Follows the advice, which must keep the result and halve the work, and then undoes it.
async fn follow(session: &mut Session, sql: &str, expected: &str) {
    let found = causes(session, sql).await;
    assert!(!found.is_empty() && found.iter().all(|row| row[CAUSE] == expected), "{sql}: {found:?}");
    let (result, read_before) = measure(session, sql).await;
    let indexes: Vec<_> = found.iter().map(|row| &row[CREATE_INDEX]).filter(|sql| *sql != "NULL").collect();
    for index in &indexes {
        rows(session, index).await;
    }
    let rewritten = Some(found[0][REWRITTEN].as_str()).filter(|sql| *sql != "NULL").unwrap_or(sql);
    let (same, read_after) = measure(session, rewritten).await;
    assert_eq!(same, result, "{sql}\n{rewritten}");
    assert!(read_after * 2 < read_before, "{sql}\n{rewritten}: read {read_before}, then {read_after}");
    assert_eq!(causes(session, rewritten).await, Vec::<Vec<String>>::new(), "{rewritten}");
    for index in indexes {
        rows(session, &format!("DROP INDEX {} ON t", index.split(' ').nth(2).unwrap())).await;
    }
}

#[tokio::test]
async fn advice_keeps_the_result_and_reads_fewer_rows() {
    let session = &mut root(&open(Regions::One).await);
    create_tables(session).await;
    for seed in 0..if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 12 } else { 1 } {
        let random = &mut StdRng::seed_from_u64(seed);
        for (cause, condition) in conditions(random) {
            let sql = match random.random_range(0..3) {
                0 => format!("SELECT SQL_NO_CACHE * FROM t WHERE {condition}"),
                1 => format!(
                    "SELECT SQL_NO_CACHE COUNT(*), SUM(n) FROM t WHERE ({condition}) AND LOWER(kind) = 'new'"
                ),
                _ => {
                    format!("WITH c AS (SELECT id, n FROM t WHERE {condition}) SELECT SQL_NO_CACHE * FROM c")
                }
            };
            follow(session, &sql, cause).await;
            // The condition is not to blame if another finds the rows, or if all must be read anyway.
            for other in ["AND id = 7", "AND id < 9", "OR plain IS NULL OR id + n > 0"] {
                let sql = format!("SELECT * FROM t WHERE ({condition}) {other}");
                assert_eq!(causes(session, &sql).await, Vec::<Vec<String>>::new(), "{sql}");
            }
        }
    }
    for (cause, on) in
        [("type conversion", "t.phone = u.number"), ("collation mismatch", "u.email = t.latin")]
    {
        follow(session, &format!("SELECT SQL_NO_CACHE t.id, t.n FROM u LEFT JOIN t ON {on}"), cause).await;
        assert!(
            causes(session, &format!("SELECT t.id, t.n FROM t LEFT JOIN u ON {on}")).await.is_empty(),
            "{on}"
        );
    }
    // The planner finds equal bytes through an index of any collation.
    assert!(causes(session, "SELECT t.n FROM u JOIN t ON u.email = t.email").await.is_empty());
    for most in ["YEAR(made) > 2001", "LOWER(kind) = 'new'", "email LIKE '%.org'", "n % 2 = 0", "n + 1 = id"]
    {
        assert!(causes(session, &format!("SELECT * FROM t WHERE {most}")).await.is_empty(), "{most}");
    }
    for changed in ["code LIKE '%b123%'", "phone < 5550009"] {
        let found = causes(session, &format!("DELETE FROM t WHERE {changed}")).await;
        assert!(found[0][DIFFERENCE].contains("differ"), "{found:?}");
    }
}

#[tokio::test]
async fn a_deep_page_continues_after_the_previous_one() {
    let session = &mut root(&open(Regions::One).await);
    create_tables(session).await;
    for (order, key) in [("id", "id"), ("day DESC", "day, id")] {
        let page = |limit: &str| format!("SELECT SQL_NO_CACHE {key} FROM t ORDER BY {order} LIMIT {limit}");
        let found = causes(session, &page("1400, 10")).await;
        assert_eq!(found[0][CAUSE], "deep offset");
        let previous = rows(session, &page("1399, 1")).await.remove(0);
        let next = previous
            .iter()
            .fold(found[0][REWRITTEN].clone(), |sql, key| sql.replacen('?', &format!("'{key}'"), 1));
        let (before, after) = (measure(session, &page("1400, 10")).await, measure(session, &next).await);
        assert!(before.0 == after.0 && after.1 * 2 < before.1, "{next}: {before:?}, then {after:?}");
    }
    for innocent in
        ["t ORDER BY id LIMIT 20, 10", "t ORDER BY plain LIMIT 1400, 10", "u ORDER BY id LIMIT 9000, 10"]
    {
        assert!(causes(session, &format!("SELECT * FROM {innocent}")).await.is_empty(), "{innocent}");
    }
}

#[tokio::test]
async fn advice_needs_privileges_and_has_no_side_effects() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    create_tables(session).await;
    let script =
        "CREATE USER reader, watcher; GRANT SELECT ON test.* TO reader; GRANT PROCESS ON *.* TO watcher;
        PREPARE s FROM 'SELECT * FROM t WHERE phone = ?'; SET @p = 5550021; EXECUTE s USING @p";
    session.query(script).await.unwrap();
    let (reader, watcher) = (&mut login(&database, "reader"), &mut login(&database, "watcher"));
    rows(reader, "SELECT * FROM test.t WHERE YEAR(made) = 2003").await;
    for (session, expected) in [
        (&mut *session, &["function on column", "type conversion"][..]),
        (reader, &["function on column"]),
        (watcher, &[]),
    ] {
        let mut found: Vec<_> =
            rows(session, "RECOMMEND REWRITE").await.into_iter().map(|row| row[CAUSE].clone()).collect();
        found.sort();
        assert_eq!(found, expected);
    }
    let watcher = &mut login(&database, "watcher");
    assert_eq!(code(watcher, "RECOMMEND REWRITE FOR 'SELECT * FROM t' WITH db = 'test'").await, 1142);
    for invalid in ["FOR 'SELECT ?'", "FOR 'DROP TABLE t'", "WITH db = 'test'", "WITH max_num_index = 1"] {
        assert_eq!(code(session, &format!("RECOMMEND REWRITE {invalid}")).await, 1210, "{invalid}");
    }
    causes(session, "SELECT * FROM t WHERE n + 1 = (@p := 1) OR LOWER(code) = GET_LOCK('a', 0)").await;
    assert_eq!(values(session, "SELECT @p, IS_FREE_LOCK('a')").await, "5550021 1");
}

/// The expected warnings are those of MySQL 8.4.
#[tokio::test]
async fn explain_warns_of_conversions() {
    let session = &mut root(&open(Regions::One).await);
    let script =
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, a VARCHAR(9), b VARCHAR(9), c VARCHAR(9), KEY a (a),
            KEY nb (n, b)) COLLATE utf8mb4_0900_ai_ci;
        CREATE TABLE u (n INT, a VARCHAR(9) COLLATE utf8mb4_bin)";
    session.query(script).await.unwrap();
    for (sql, expected) in [
        ("SELECT * FROM t WHERE a = 5", "ref 'a', range 'a'"),
        ("SELECT * FROM t WHERE a = DATE '2020-01-01'", "ref 'a', range 'a'"),
        ("SELECT * FROM t WHERE a BETWEEN 1 AND 2", "range 'a'"),
        ("SELECT * FROM t WHERE a = 5 AND id = 1", "ref 'a'"),
        ("SELECT * FROM t WHERE b = 5", "range 'nb'"),
        ("SELECT * FROM t WHERE a = 'x' COLLATE utf8mb4_bin", "ref 'a'"),
        ("SELECT * FROM t WHERE a LIKE 'x%' COLLATE utf8mb4_general_ci", "range 'a'"),
        ("SELECT * FROM u JOIN t ON t.a = u.n", "ref 'a', range 'a'"),
        ("SELECT * FROM u LEFT JOIN t ON t.a = u.n", "ref 'a'"),
        ("SELECT * FROM u JOIN t ON t.a = u.a", "ref 'a'"),
        ("DELETE FROM t WHERE a = 5", "range 'a'"),
        ("SELECT * FROM t LEFT JOIN u ON t.a = u.n", ""),
        ("SELECT * FROM t IGNORE INDEX (a) WHERE a = 5", ""),
        ("SELECT a = 5 FROM t WHERE c = 5 OR n = '5' OR a = n OR a = '5'", ""),
        ("SELECT * FROM t WHERE CAST(a AS DOUBLE) = 5", ""),
    ] {
        rows(session, &format!("EXPLAIN {sql}")).await;
        let warnings = rows(session, "SHOW WARNINGS").await;
        let words =
            warnings.iter().filter(|row| row[1] == "1739").map(|row| Vec::from_iter(row[2].split(' ')));
        assert_eq!(
            Vec::from_iter(words.map(|words| format!("{} {}", words[2], words[6]))).join(", "),
            expected,
            "{sql}"
        );
    }
}

#[tokio::test]
async fn errors_are_visible_with_their_statements() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let script =
        "CREATE TABLE t (a VARCHAR(9) PRIMARY KEY); INSERT INTO t VALUES ('secret'); CREATE USER ann";
    session.query(script).await.unwrap();
    let (other, ann) = (&mut root(&database), &mut login(&database, "ann"));
    let insert = "INSERT INTO test.t VALUES ('secret')";
    assert_eq!(
        [code(session, insert).await, code(other, insert).await, code(other, insert).await],
        [1062; 3]
    );
    assert_eq!(code(ann, insert).await, 1142);
    let totals = "SELECT error_number, SUM(error_count), MAX(sample_message) \
        FROM information_schema.cluster_statement_errors GROUP BY digest, 1 ORDER BY 1";
    assert!(
        values(session, totals)
            .await
            .starts_with("1062 3 Duplicate entry 'secret' for key 't.PRIMARY' 1142 1 ")
    );
    assert!(values(ann, totals).await.starts_with("1142 1 INSERT command denied"));

    rows(session, "SET tidb_redact_log = ON").await;
    code(session, insert).await;
    rows(session, "SET tidb_redact_log = OFF").await;
    assert_eq!(code(session, "CREATE USER bob IDENTIFIED BX 'secret'").await, 1064);
    let texts = "SELECT sample_message, query_sample_text FROM information_schema.statement_errors WHERE user = 'root'";
    let texts = values(session, texts).await;
    assert!(texts.contains("Duplicate entry '?'") && !texts.contains("secret"), "{texts}");
}

#[tokio::test]
async fn sizes_are_null_until_a_table_is_analyzed() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let script = "SET GLOBAL tidb_enable_auto_analyze = OFF; CREATE USER ann;
        CREATE TABLE t (a INT PRIMARY KEY, b INT, KEY b (b)); INSERT INTO t VALUES (1, 1), (2, 2)";
    session.query(script).await.unwrap();
    let sizes = "SELECT index_name, estimated_rows, estimated_bytes > 0, analyze_time IS NOT NULL, modified_rows \
        FROM information_schema.table_sizes WHERE table_schema = 'test' ORDER BY 1";
    assert_eq!(values(session, sizes).await, "NULL NULL NULL 0 2 b NULL NULL 0 2");
    session.query("ANALYZE TABLE t; DELETE FROM t WHERE a = 1").await.unwrap();
    assert_eq!(values(session, sizes).await, "NULL 2 1 1 1 b 2 1 1 1");
    assert_eq!(values(&mut login(&database, "ann"), sizes).await, "");
}
