//! Text and prepared statements behave the same whether their syntax trees and plans are cached or not.

use std::time::Duration;

use tidewater_session::Session;

use crate::harness::{Answer, Regions, account, code, open, root, run};
use crate::load_data::load;
use crate::nodes::{Cluster, calm, simulate};

const NUMBERS: &[&str] = &[
    "1",
    "69",
    "-1",
    "0",
    "300",
    "9223372036854775807",
    "2.0",
    "1.5",
    "1.5e0",
    "-1e0",
    "'1'",
    "'-1'",
    "'300'",
    "'1x'",
    "0x01",
    "x'45'",
];
const STRINGS: &[&str] = &[
    "'a'",
    "'B'",
    "'a '",
    "''",
    "'abcdef'",
    "'é'",
    "'😀'",
    "'a%'",
    "'%b_'",
    "'1'",
    "0",
    "1",
    "x'61'",
    "0xff",
    "x'6100'",
    "_binary'B'",
    "_binary x'ff'",
];
const TIMES: &[&str] = &[
    "'2020-01-02'",
    "'2020-01-03'",
    "'2020-01-02 03:04:05'",
    "'2020-01-02 03:04:05.6'",
    "'2020-01-02 03:04:05.678'",
    "'2020-02-30'",
    "'0000-00-00'",
    "'1900-01-01'",
    "'03:04:05'",
    "'x'",
    "20200102",
];
/// `$` and `#` stand for two values.
const STATEMENTS: &[&str] = &[
    "INSERT IGNORE INTO t (plain, keyed) VALUES ($, $)",
    "REPLACE INTO u VALUES ($)",
    "SELECT id FROM t WHERE plain = $ ORDER BY id",
    "SELECT id FROM t WHERE keyed >= $ ORDER BY id",
    "SELECT COUNT(*) FROM t WHERE keyed BETWEEN $ AND # AND plain NOT IN ($, #)",
    "SELECT k FROM u WHERE k IN (#, $, #) LIMIT 5",
    "SELECT id FROM t WHERE keyed LIKE $ ORDER BY id",
    "SELECT id FROM t WHERE keyed = $ OR id = 2 AND plain <> # ORDER BY id",
    "SELECT id FROM t WHERE (keyed, plain) >= ($, #) ORDER BY id",
    "SELECT id FROM t WHERE keyed = $ AND id < 3 OR keyed < # ORDER BY keyed DESC, id DESC LIMIT 2",
    "SELECT id, k FROM t LEFT JOIN u ON k = plain AND k <> # WHERE keyed = $ ORDER BY 1, 2",
    "UPDATE t SET plain = $, keyed = keyed + # WHERE id = 1",
    "SELECT id FROM t WHERE keyed = LOWER($) OR plain = UNHEX(#) ORDER BY id",
    "SELECT k FROM u WHERE k = BINARY $",
    "SELECT id FROM t WHERE plain BETWEEN COALESCE($, 1) AND 1.5e0 ORDER BY id",
    "SELECT id FROM t WHERE COALESCE(plain, keyed) >= $ GROUP BY id HAVING MAX(keyed) <> # ORDER BY id",
    "SELECT EXISTS (SELECT 1 FROM t WHERE keyed LIKE CONCAT($, '%')) AS found",
    "UPDATE IGNORE t SET plain = CASE WHEN keyed = $ THEN # ELSE COALESCE(plain, $) END WHERE id < 4",
    "SELECT id FROM t WHERE id = CASE keyed WHEN $ THEN id END ORDER BY id",
    "SELECT id FROM t WHERE (keyed, plain) IN (($, #), (#, $), ($, $)) ORDER BY id",
    "SELECT id FROM t ORDER BY FIELD(plain, $, #), CASE WHEN keyed = $ THEN 1 END, id",
    "SELECT id FROM t WHERE (SELECT COUNT(*) FROM u WHERE k >= $) > 1 ORDER BY id",
    "UPDATE IGNORE t SET plain = IF(keyed = $, #, plain) WHERE id < 4",
    "INSERT IGNORE INTO t (plain, keyed) SELECT $, # FROM t WHERE id = 1",
    "SET @v = $; UPDATE IGNORE t SET keyed = @v WHERE id = 2",
    "DELETE FROM u WHERE k = $",
];

async fn value(session: &mut Session, sql: &str) -> String {
    let Answer::Rows(rows) = run(session, sql).await.unwrap() else { panic!("{sql} returns no rows") };
    rows.concat().join(" ")
}

/// The result or error message, and the codes of the warnings.
async fn outcome(session: &mut Session, sql: &str) -> (Result<Answer, String>, Vec<String>) {
    let answer = run(session, sql).await.map_err(|error| error.message.replace("other", "test"));
    let Ok(Answer::Rows(warnings)) = run(session, "SHOW WARNINGS").await else { panic!("no warning list") };
    let mut codes: Vec<_> = warnings.into_iter().map(|warning| warning[1].clone()).collect();
    // How far a scan reads beyond its limit depends on the caches of the store.
    if sql.contains("LIMIT") {
        codes.dedup();
    }
    (answer, codes)
}

async fn is_cached(session: &mut Session, sql: &str) -> bool {
    value(session, &format!("{sql}; SELECT @@last_plan_from_cache")).await == "1"
}

async fn compare(types: &[&str], values: &[&str]) {
    let database = open(Regions::One).await;
    let (mut cached, mut planned) = (root(&database), root(&database));
    run(&mut cached, "SET tidb_enable_non_prepared_plan_cache = ON").await.unwrap();
    run(&mut planned, "SET tidb_enable_prepared_plan_cache = OFF").await.unwrap();
    run(&mut planned, "SET tidewater_cache_repeated_statements = OFF; CREATE DATABASE other; USE other")
        .await
        .unwrap();
    for own in types {
        let mut script = vec![format!(
            "DROP TABLE IF EXISTS t, u; CREATE TABLE u (k {own} PRIMARY KEY);
             CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, plain {own}, keyed {own}, KEY (keyed))"
        )];
        for statement in STATEMENTS {
            let pairs = values.iter().zip(values.iter().cycle().skip(1));
            script.extend(pairs.map(|(first, second)| statement.replace('$', first).replace('#', second)));
        }
        for condition in ["k IN (?, ?)", "k BETWEEN ? AND ? ORDER BY k"] {
            let prepare = format!("PREPARE s FROM 'SELECT k FROM u WHERE {condition}'");
            let execute =
                |pair: &[&str]| format!("SET @a = {}, @b = {}; EXECUTE s USING @a, @b", pair[0], pair[1]);
            // After the statements that fill the tables.
            let at = 1 + 2 * values.len();
            script.splice(at..at, [prepare].into_iter().chain(values.windows(2).map(execute)));
        }
        script.push("SELECT * FROM t ORDER BY id".to_owned());
        for sql in script {
            assert_eq!(outcome(&mut cached, &sql).await, outcome(&mut planned, &sql).await, "{own}: {sql}");
        }
    }
    let hits = value(&mut cached, "SHOW GLOBAL STATUS LIKE 'Plan_cache_hits'").await;
    assert!(hits.split_once(' ').unwrap().1.parse::<usize>().unwrap() > types.len() * values.len(), "{hits}");
}

#[tokio::test]
async fn numbers_give_the_same_results() {
    compare(&["TINYINT", "BIGINT UNSIGNED", "DECIMAL(4, 1)", "FLOAT", "YEAR", "BIT(8)"], NUMBERS).await;
}

#[tokio::test]
async fn strings_give_the_same_results() {
    compare(&["VARCHAR(3)", "CHAR(3) CHARSET latin1", "BINARY(2)", "ENUM('b', 'a', '1')"], STRINGS).await;
}

#[tokio::test]
async fn times_give_the_same_results() {
    compare(&["DATE", "DATETIME(1)", "TIMESTAMP", "TIME"], TIMES).await;
}

#[tokio::test]
async fn a_frequent_value_gets_its_own_plan() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, k INT, v INT, KEY (k));
        INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 900)
        SELECT n, IF(n < 200, n, 0), n FROM s; ANALYZE TABLE t";
    run(session, setup).await.unwrap();
    for (k, expected) in [(1, false), (2, false), (3, false), (4, true), (0, false), (0, true), (5, true)] {
        assert_eq!(is_cached(session, &format!("SELECT v FROM t WHERE k = {k}")).await, expected, "{k}");
    }
    run(session, "PREPARE s FROM 'SELECT v FROM t WHERE k = ?'").await.unwrap();
    let (watcher, explain) = (&mut root(&database), format!("EXPLAIN FOR CONNECTION {}", session.id()));
    for (k, operator) in [(1, "IndexLookUp"), (0, "TableFullScan")].repeat(2) {
        for sql in [format!("SELECT v FROM t WHERE k = {k}"), format!("SET @k = {k}; EXECUTE s USING @k")] {
            run(session, &sql).await.unwrap();
            assert!(value(watcher, &explain).await.contains(operator), "{sql}");
        }
    }
}

#[tokio::test]
async fn short_reads_of_a_large_table_are_cached() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let setup = "SET tidb_enable_non_prepared_plan_cache = ON;
        CREATE TABLE t (id INT PRIMARY KEY, k INT, v INT, KEY (k));
        INSERT INTO t VALUES (1, 9, 1), (2, 8, 2), (3, 7, 1), (4, 6, 2)";
    run(session, setup).await.unwrap();
    // The values from "1" to "1000000".
    let column = r#"{"histogram": {"ndv": 1000000,
        "buckets": [{"count": 1000000, "lower_bound": "MQ==", "upper_bound": "MTAwMDAwMA=="}]}}"#;
    let dump = format!(
        r#"{{"database_name": "test", "table_name": "t", "count": 1000000, "indices": {{}},
            "columns": {{"id": {column}, "k": {column}}}}}"#
    );
    for replica in ["DO 0", "ALTER TABLE t SET TIFLASH REPLICA 1; ALTER TABLE t COMPACT"] {
        run(session, replica).await.unwrap();
        load(session, "LOAD STATS 'f'", &dump).await.unwrap();
        for (template, expected, is_kept) in [
            ("SELECT id FROM t ORDER BY k LIMIT $", "4 3", true),
            ("SELECT id FROM t WHERE id > $ ORDER BY id LIMIT 1", "3", true),
            ("SELECT MIN(k), MAX(id) FROM t WHERE 2 > 1 LIMIT $", "6 4", true),
            ("SELECT a.id FROM t a JOIN t b ON b.id = a.v WHERE a.id > $ ORDER BY a.id LIMIT 5", "3 4", true),
            ("SELECT SUM(v) FROM t WHERE id > $", "3", false),
        ] {
            let sql = template.replace('$', "2");
            assert_eq!(value(session, &sql).await, expected, "{sql}");
            assert_eq!(is_cached(session, &sql).await, is_kept, "{sql} after {replica}");
            assert_eq!(value(session, &sql).await, expected, "{sql}");
        }
    }
}

const EVENTS: &str = "SET time_zone = '+00:00', tidb_enable_non_prepared_plan_cache = ON;
    CREATE TABLE t (id BIGINT UNSIGNED PRIMARY KEY, at DATETIME(3), KEY (at));
    INSERT INTO t VALUES (1, '2001-01-01'), (2, '2011-02-01'), (18446744073709551615, '2021-03-01')";

#[tokio::test]
async fn cached_plans_read_the_time_and_settings_of_each_execution() {
    let session = &mut root(&open(Regions::One).await);
    run(session, EVENTS).await.unwrap();
    let times = ["timestamp = 1000000000", "timestamp = 1500000000.25"];
    for (sql, settings, expected) in [
        ("SELECT NOW(2)", times, ["2001-09-09 01:46:40.00", "2017-07-14 02:40:00.25"]),
        ("SELECT YEAR(CURDATE()), UNIX_TIMESTAMP()", times, ["2001 1000000000", "2017 1500000000"]),
        ("SELECT id FROM t WHERE at < NOW() - INTERVAL 1 DAY ORDER BY at", times, ["1", "1 2"]),
        (
            "SELECT MONTHNAME(at) FROM t WHERE id = 1",
            ["lc_time_names = 'de_DE'", "lc_time_names = 'en_US'"],
            ["Januar", "January"],
        ),
        ("REPLACE INTO t VALUES (3, NOW()); SELECT YEAR(at) FROM t WHERE id = 3", times, ["2001", "2017"]),
    ] {
        for (setting, expected) in settings.into_iter().zip(expected) {
            assert_eq!(value(session, &format!("SET {setting}; {sql}")).await, expected, "{sql}");
        }
        assert!(is_cached(session, sql.split(';').next().unwrap()).await, "{sql}");
    }
}

#[tokio::test]
async fn prepared_limits_and_lists_are_shared_between_connections() {
    let database = open(Regions::One).await;
    run(&mut root(&database), EVENTS).await.unwrap();
    for (clause, cases) in [
        ("ORDER BY id LIMIT ?, ?", [(0, 2, "1 2"), (1, 1, "2"), (0, 1, "1")]),
        ("WHERE id IN (?, ?)", [(2, 1, "1 2"), (-1, 2, "2"), (1, 1, "1")]),
        ("WHERE id > ? AND id = ?", [(0, 1, "1"), (1, 1, ""), (1, 2, "2")]),
        ("WHERE id >= ? AND id <= ?", [(-1, 1, "1"), (2, 9, "2"), (1, 2, "1 2")]),
    ] {
        for (a, b, expected) in cases {
            let sql = format!(
                "PREPARE s FROM 'SELECT id FROM t {clause}'; SET @a = {a}, @b = {b}; EXECUTE s USING @a, @b"
            );
            assert_eq!(value(&mut root(&database), &sql).await, expected, "{sql}");
            assert!(is_cached(&mut root(&database), &sql).await, "{sql}");
        }
    }
}

const NUMBERED: &str =
    "CREATE TABLE t (id INT PRIMARY KEY, k INT, name VARCHAR(40), uid BINARY(2), at DATETIME,
        doc JSON, KEY (k), UNIQUE (name), UNIQUE (uid));
    INSERT INTO t (id, k, name) WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 300)
    SELECT n, n * 7 % 300, CONCAT('n', n) FROM s; ANALYZE TABLE t";

#[tokio::test]
async fn pages_of_a_query_share_a_plan() {
    let database = open(Regions::One).await;
    let (cached, planned) = (&mut root(&database), &mut root(&database));
    run(cached, NUMBERED).await.unwrap();
    run(cached, "CREATE VIEW few AS SELECT id FROM t ORDER BY k LIMIT 80").await.unwrap();
    run(planned, "SET tidewater_cache_repeated_statements = OFF").await.unwrap();
    for (query, is_shared) in [
        ("SELECT id FROM t ORDER BY id", true),
        ("SELECT name FROM t WHERE k > 5 ORDER BY k", true),
        ("SELECT id FROM t ORDER BY name DESC", true),
        ("SELECT t.id, u.k FROM t LEFT JOIN t AS u ON u.id = t.k ORDER BY t.id", true),
        ("SELECT id FROM t UNION ALL SELECT k FROM t ORDER BY 1", true),
        ("SELECT id FROM t WHERE EXISTS (SELECT 1 FROM t) ORDER BY id FOR UPDATE SKIP LOCKED", true),
        // These have other limits, which equal the first one that is planned.
        ("SELECT id FROM few ORDER BY id", false),
        ("SELECT id FROM (SELECT id FROM t ORDER BY k LIMIT 80) AS s ORDER BY id", false),
        (
            "SELECT id FROM (SELECT id, ROW_NUMBER() OVER (ORDER BY id) n FROM t) s WHERE n <= 80 ORDER BY id",
            false,
        ),
    ] {
        let (query, lock) = query.split_at(query.find(" FOR ").unwrap_or(query.len()));
        for offset in [0, 3] {
            let counts = [0, 1, 2, 3, 1, 2, 3, 80 - offset].into_iter().chain((64..240).step_by(7));
            for count in counts {
                let sql = format!("{query} LIMIT {offset}, {count}{lock}");
                assert_eq!(value(cached, &sql).await, value(planned, &sql).await, "{sql}");
            }
        }
        let sql = format!("{query} LIMIT 17, 100{lock}");
        assert_eq!(is_cached(cached, &sql).await, is_shared, "{sql}");
        assert_eq!(value(cached, &sql).await, value(planned, &sql).await, "{sql}");
    }
}

#[tokio::test]
async fn computed_and_binary_values_do_not_prevent_caching() {
    let session = &mut root(&open(Regions::One).await);
    run(session, NUMBERED).await.unwrap();
    for statement in [
        "INSERT INTO t (id, uid, at) VALUES ($, x'$', FROM_UNIXTIME($))",
        "SELECT id FROM t WHERE uid = 0x$",
        "SELECT id FROM t WHERE uid = UNHEX('$')",
        "SELECT /* request $ */ id FROM t WHERE name = LOWER('N$')",
        "SELECT id FROM t WHERE id = $ AND at > NOW() - INTERVAL $ SECOND AND doc->>'~.a' = '$'",
        "SELECT EXISTS (SELECT 1 FROM t WHERE name = 'n$') AS found",
        "UPDATE t SET k = COALESCE(k, 0) + $, doc = JSON_SET('{}', '~.a', '$') WHERE id = $",
        "UPDATE t SET k = CASE WHEN id = $ THEN $ ELSE k END WHERE id IN ($, 1)",
        "UPDATE t SET k = CASE id WHEN $ THEN $ WHEN 1 THEN 7 END WHERE id IN ($, 1)",
        "UPDATE t SET k = GREATEST(k - $, 0) WHERE id = $",
        "SET @name = 'v$'; UPDATE t SET name = @name WHERE id = $",
        "WITH RECURSIVE up AS (SELECT k FROM t WHERE id = $ UNION SELECT t.k FROM up JOIN t ON id = up.k) TABLE up",
        "SELECT id FROM t WHERE (id, name) IN (($, 'n$'), (1, 'n1'))",
        "SELECT name FROM t WHERE id IN ($, 1) ORDER BY FIELD(id, $, 1)",
        "UPDATE t SET k = IF(k < $, $, k) WHERE id = $",
        "UPDATE t SET k = (SELECT MAX(u.k) FROM (SELECT k FROM t WHERE id = $) AS u) WHERE id = $",
        "INSERT INTO t (id, name) SELECT $, 'n$' FROM t WHERE id = -$",
        "DELETE FROM t WHERE uid = _binary x'$'",
    ] {
        for number in 1000..1010 {
            let sql = statement.replace('$', &number.to_string()).replace('~', "$");
            assert!(is_cached(session, &sql).await || number < 1009, "{sql}");
        }
    }
    assert_eq!(value(session, "SELECT COUNT(*) FROM t").await, "300");
}

#[tokio::test]
async fn a_list_of_rows_reads_only_its_keys() {
    let database = open(Regions::One).await;
    let (cached, planned) = (&mut root(&database), &mut root(&database));
    let setup = "CREATE TABLE t (a INT, b VARCHAR(3), c INT UNSIGNED, PRIMARY KEY (a, b), UNIQUE (c, b))
            COLLATE utf8mb4_general_ci;
        INSERT INTO t VALUES (1, 'a', 1), (1, 'b', 1), (2, 'a', 2), (2, 'b', 2), (-1, 'a', 0), (3, 'b', NULL)";
    run(cached, &format!("{setup}; SET tidb_enable_non_prepared_plan_cache = ON")).await.unwrap();
    run(planned, "SET tidewater_cache_repeated_statements = OFF, tidb_enable_prepared_plan_cache = OFF")
        .await
        .unwrap();
    let plan = value(planned, "EXPLAIN SELECT * FROM t WHERE (a, b) IN ((1, 'a'), (2, 'b'), (3, 'c'))").await;
    assert!(plan.contains("Batch_Point_Get_1 3.00"), "{plan}");
    for condition in [
        "(a, b) IN ((?, ?), (?, ?))",
        "(c, b) IN ((?, ?), (?, ?))",
        "a = 1 AND (a, b) IN ((?, ?), (?, ?))",
        "a > 1 AND (a, b) IN ((?, ?), (?, ?))",
        "a = ? AND b = ? OR a = ? AND b = ?",
        "(a, b) NOT IN ((?, ?), (?, ?))",
    ] {
        let query = format!("SELECT * FROM t WHERE {condition} ORDER BY a, b");
        let unindexed = query.replace("FROM t", "FROM (SELECT * FROM t LIMIT 9) AS t");
        let text = |query: &str, values: [&str; 4]| {
            values.iter().fold(query.to_owned(), |sql, value| sql.replacen('?', value, 1))
        };
        let prepared = |[a, b, c, d]: [&str; 4]| {
            let set = format!("SET @a = {a}, @b = {b}, @c = {c}, @d = {d}");
            format!("PREPARE s FROM '{query}'; {set}; EXECUTE s USING @a, @b, @c, @d")
        };
        for values in [
            ["2", "'b'", "1", "'a'"],
            ["1", "'A'", "1", "'a '"],
            ["-1", "'a'", "2", "'abcd'"],
            ["4294967297", "'a'", "3", "'b'"],
            ["'2'", "'a'", "1.0", "'b'"],
            ["1.5", "'a'", "2e0", "'b'"],
            ["NULL", "'b'", "2", "NULL"],
        ] {
            let expected = value(planned, &text(&unindexed, values)).await;
            for sql in [text(&query, values), prepared(values)] {
                assert_eq!(value(planned, &sql).await, expected, "{sql}");
                assert_eq!(value(cached, &sql).await, expected, "{sql}");
            }
        }
        if condition.starts_with("(a, b) IN") {
            let values = ["2", "'a'", "3", "'b'"];
            assert!(is_cached(cached, &prepared(values)).await);
        }
    }
}

#[tokio::test]
async fn a_cached_recursive_query_follows_the_recursion_limit() {
    let session = &mut root(&open(Regions::One).await);
    let query =
        "WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 5) SELECT MAX(n) FROM s";
    for _ in 0..8 {
        assert_eq!(value(session, query).await, "5");
    }
    assert!(is_cached(session, query).await);
    assert_eq!(code(session, &format!("SET cte_max_recursion_depth = 2; {query}")).await, 3636);
}

#[tokio::test]
async fn found_rows_follow_the_values_of_a_cached_query() {
    let session = &mut root(&open(Regions::One).await);
    run(session, EVENTS).await.unwrap();
    for id in 0..3 {
        let sql = format!("SELECT SQL_CALC_FOUND_ROWS id FROM t WHERE id > {id} LIMIT 1");
        assert_eq!(value(session, &format!("{sql}; SELECT FOUND_ROWS()")).await, (3 - id).to_string());
        assert!(is_cached(session, &sql).await);
    }
}

#[tokio::test]
async fn a_bound_that_overflows_fails_instead_of_matching_all_rows() {
    let session = &mut root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1);
        PREPARE s FROM 'DELETE FROM t WHERE id > ? + 1'; SET @a = 9223372036854775806; EXECUTE s USING @a";
    run(session, setup).await.unwrap();
    assert_eq!(code(session, "SET @a = 9223372036854775807; EXECUTE s USING @a").await, 1690);
}

#[tokio::test]
async fn a_shared_plan_respects_the_state_of_each_session() {
    let database = open(Regions::One).await;
    let (first, second) = (&mut root(&database), &mut root(&database));
    run(
        first,
        "CREATE TABLE t (a INT); INSERT INTO t VALUES (1); CREATE USER guest; GRANT INSERT ON t TO guest",
    )
    .await
    .unwrap();
    let query = "SELECT * FROM test.t WHERE a > 0 ORDER BY a";
    for _ in 0..3 {
        assert_eq!(value(first, query).await, "1");
    }
    assert!(is_cached(second, query).await);
    assert_eq!(code(&mut account(&database, "guest"), query).await, 1142);
    for (change, own, other) in [
        ("BEGIN; INSERT INTO t VALUES (2)", "1 2", "1"),
        ("ROLLBACK; CREATE TEMPORARY TABLE t SELECT 3 AS a", "3", "1"),
        ("DROP TEMPORARY TABLE t; ALTER TABLE t ADD b INT DEFAULT 7", "1 7", "1 7"),
        ("SET sql_select_limit = 0", "", "1 7"),
    ] {
        run(second, change).await.unwrap();
        assert_eq!([value(second, query).await, value(first, query).await], [own, other], "{change}");
    }
}

#[test]
fn a_cached_plan_follows_changes_on_another_node() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (here, there) = tokio::join!(cluster.sql(1), cluster.sql(2));
        let admin = &mut there.session();
        let setup = "CREATE TABLE t (a INT, KEY (a)); INSERT INTO t VALUES (1);
            CREATE USER guest; GRANT SELECT ON t TO guest";
        run(admin, setup).await.unwrap();
        // Schema changes are visible at once, privileges after a reload. The clock is simulated.
        let reload = || tokio::time::sleep(Duration::from_secs(2));
        reload().await;
        let guest = &mut account(&here.database, "guest");
        let query = "SELECT * FROM test.t WHERE a > 0 ORDER BY a";
        let cache = async |session: &mut Session| {
            for _ in 0..4 {
                value(session, query).await;
            }
            assert!(is_cached(session, query).await);
        };
        for (change, expected) in [
            ("ALTER TABLE t DROP KEY a; INSERT INTO t VALUES (2)", "1 2"),
            ("ALTER TABLE t ADD b INT DEFAULT 7", "1 7 2 7"),
            ("TRUNCATE t; INSERT INTO t VALUES (3, 4)", "3 4"),
            ("CREATE TABLE u SELECT 5 AS a; RENAME TABLE t TO former, u TO t", "5"),
        ] {
            cache(guest).await;
            run(admin, change).await.unwrap();
            assert_eq!(value(guest, query).await, expected, "{change}");
        }
        cache(guest).await;
        run(admin, "REVOKE SELECT ON t FROM guest").await.unwrap();
        reload().await;
        assert_eq!(code(guest, query).await, 1142);
        run(admin, "GRANT SELECT ON t TO guest").await.unwrap();
        reload().await;
        cache(guest).await;
        run(admin, "DROP TABLE t").await.unwrap();
        assert_eq!(code(guest, query).await, 1146);
        tokio::join!(here.database.close(), there.database.close());
    });
}
