//! Columnar replicas: equal results from rows and columns, several nodes, privileges.

use std::time::Duration;

use tidewater_session::{PushdownTarget, Session, StoreProtocol};

use crate::harness::{Answer, Regions, account, code, open, open_with, root};
use crate::nodes::{Cluster, calm, must, simulate, values};

const COLUMNS_ONLY: &str = "SET tidb_isolation_read_engines = 'tiflash'";
const BUILD: &str = "ALTER TABLE t SET TIFLASH REPLICA 1; ALTER TABLE t COMPACT";

/// Each type with three values in ascending order.
const TYPES: &[(&str, [&str; 3])] = &[
    ("TINYINT", ["-128", "0", "127"]),
    ("MEDIUMINT UNSIGNED", ["0", "7", "16777215"]),
    ("BIGINT", ["-9223372036854775808", "1", "9223372036854775807"]),
    ("BIGINT UNSIGNED", ["0", "9223372036854775808", "18446744073709551615"]),
    ("DECIMAL(10, 2)", ["-99999999.99", "0.01", "5"]),
    ("DECIMAL(38, 4)", ["-1e33", "0.5", "1e33"]),
    ("DECIMAL(65, 30)", ["-1e34", "0.000000000000000000000000000001", "1e34"]),
    ("FLOAT", ["-1e38", "0.5", "1.1"]),
    ("DOUBLE", ["-1e308", "0", "1e-300"]),
    ("BIT(64)", ["0", "5", "18446744073709551615"]),
    ("YEAR", ["0", "1901", "2155"]),
    ("DATE", ["'1000-01-01'", "'2024-02-29'", "'9999-12-31'"]),
    ("DATETIME(6)", ["'1000-01-01'", "'2024-02-29 01:02:03.000004'", "'9999-12-31 23:59:59.999999'"]),
    ("TIMESTAMP(3)", ["'1970-01-02'", "'2024-02-29 23:00:00.5'", "'2038-01-18'"]),
    ("TIME(2)", ["'-838:59:59'", "'00:00:00.01'", "'838:59:59'"]),
    ("ENUM('z', 'a', 'm')", ["'z'", "'a'", "'m'"]),
    ("SET('z', 'a')", ["''", "'a'", "'z,a'"]),
    ("CHAR(4)", ["''", "'é '", "'😀'"]),
    ("BINARY(3)", ["''", "x'610000'", "x'7f'"]),
    ("TEXT", ["''", "'b'", "REPEAT('xy', 20000)"]),
    ("BLOB", ["''", "x'00'", "REPEAT('z', 300)"]),
    ("JSON", ["'null'", "'1.5'", "JSON_OBJECT('a', JSON_ARRAY(1))"]),
    ("VECTOR(2)", ["'[-1,0]'", "'[0,0]'", "'[1,2.5]'"]),
    ("POINT", ["POINT(0, 0)", "POINT(1, 2)", "POINT(3, 4)"]),
];

/// Asserts that both engines return the same rows.
async fn compare(session: &mut Session, query: &str) {
    let mut results = Vec::new();
    for engine in ["tikv", "tiflash"] {
        let sql = format!("SET tidb_isolation_read_engines = '{engine}'; {query}");
        let Answer::Rows(mut rows) = must(session, &sql).await else { panic!("{query} returns no rows") };
        rows.sort();
        results.push(rows);
    }
    must(session, "SET tidb_isolation_read_engines = DEFAULT").await;
    assert_eq!(results[0], results[1], "{query}");
}

async fn assert_scan(session: &mut Session, expected: &str) {
    let plan = values(session, "EXPLAIN ANALYZE SELECT /*+ READ_FROM_STORAGE(TIFLASH[t]) */ * FROM t").await;
    assert!(plan.contains(expected), "{plan}");
}

async fn wait_for(session: &mut Session, query: &str, expected: &str) {
    let wait = async {
        while values(session, query).await != expected {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), wait).await.expect(query);
}

/// Builds a table of these columns, and compares the engines on files, on own writes and on committed changes.
async fn check_columns(session: &mut Session, columns: &[(&str, [&str; 3])]) {
    let definitions: Vec<_> =
        columns.iter().enumerate().map(|(at, (kind, _))| format!("c{at} {kind}")).collect();
    let row = |id: usize| {
        let cells: Vec<_> = columns.iter().map(|(_, cells)| *cells.get(id / 5).unwrap_or(&"NULL")).collect();
        format!("({id}, {})", cells.join(", "))
    };
    let rows: Vec<_> = (0..20).map(row).collect();
    must(session, &format!("CREATE TABLE t (id INT PRIMARY KEY, {})", definitions.join(", "))).await;
    must(session, &format!("INSERT INTO t VALUES {}; {BUILD}; SET time_zone = '+05:30'", rows.join(", ")))
        .await;
    assert_scan(session, "columnar_rows:20, delta_rows:0, fallback_rows:0").await;
    for change in ["DO 0", "BEGIN; UPDATE t SET id = -id WHERE id = 6", "COMMIT"] {
        must(session, change).await;
        compare(session, "SELECT * FROM t").await;
        for (at, (kind, [_, middle, _])) in columns.iter().enumerate() {
            for operator in if *kind == "POINT" { &["="][..] } else { &["=", ">"] } {
                compare(session, &format!("SELECT id FROM t WHERE c{at} {operator} {middle}")).await;
            }
            compare(session, &format!("SELECT MIN(id), COUNT(*) FROM t GROUP BY c{at}")).await;
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn every_type_reads_the_same_from_columns() {
    check_columns(&mut root(&open(Regions::One).await), TYPES).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn every_collation_reads_the_same_from_columns() {
    let mut session = root(&open(Regions::One).await);
    let names = values(&mut session, "SELECT collation_name FROM information_schema.collations").await;
    let kinds: Vec<_> = names.split(' ').map(|name| format!("VARCHAR(5) COLLATE `{name}`")).collect();
    let step = if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 1 } else { 11 };
    let columns: Vec<_> =
        kinds.iter().step_by(step).map(|kind| (kind.as_str(), ["'A '", "'a'", "'B'"])).collect();
    check_columns(&mut session, &columns).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn files_follow_schema_changes() {
    let mut session = root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (id INT NOT NULL, a INT, s VARCHAR(9) NOT NULL); SET time_zone = '-03:00';
        INSERT INTO t VALUES (1, 10, 'x'), (2, NULL, 'Y '), (3, 30, 'z')";
    must(&mut session, &format!("{setup}; {BUILD}")).await;
    for change in [
        "ADD b INT NOT NULL DEFAULT 7",
        "ALTER b SET DEFAULT 8",
        "ADD at TIMESTAMP DEFAULT '2020-01-01 00:00:00' FIRST",
        "ADD v INT AS (id * 2), ADD e ENUM('p', 'q') NOT NULL",
        "MODIFY a BIGINT",
        "MODIFY a VARCHAR(9)",
        "MODIFY e ENUM('p', 'q', 'r') NOT NULL",
        "DROP b",
        "ADD PRIMARY KEY (s, id) CLUSTERED",
        "PARTITION BY HASH (id) PARTITIONS 3",
        "COALESCE PARTITION 1",
        "REMOVE PARTITIONING",
    ] {
        must(&mut session, &format!("ALTER TABLE t {change}")).await;
        compare(&mut session, "SELECT * FROM t").await;
        wait_for(&mut session, "SELECT progress FROM information_schema.tiflash_replica", "1").await;
        must(&mut session, "ALTER TABLE t COMPACT").await;
        compare(&mut session, "SELECT * FROM t").await;
        assert_scan(&mut session, "columnar_rows:3, delta_rows:0, fallback_rows:0").await;
    }
}

#[test]
fn compaction_covers_a_commit_whose_locks_remain() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let (mut admin, mut writer) = (owner.session(), other.session());
        must(&mut admin, &format!("CREATE TABLE t (id INT PRIMARY KEY); SPLIT TABLE t BY (10); {BUILD}"))
            .await;
        must(&mut writer, "INSERT INTO t VALUES (1), (2), (11), (12)").await;
        other.plug(false);
        must(&mut admin, "ALTER TABLE t COMPACT").await;
        let rows = "SELECT total_stable_rows, total_delta_rows FROM information_schema.tiflash_tables";
        assert_eq!(values(&mut admin, rows).await, "4 0");
    });
}

#[test]
fn every_node_sees_a_replica_come_and_go() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let (mut reader, mut admin, mut writer) = (owner.session(), other.session(), owner.session());
        must(&mut admin, "CREATE TABLE t (a INT); INSERT INTO t VALUES (1), (2)").await;
        // The request neither waits for an open transaction nor makes it fail.
        must(&mut writer, "BEGIN; INSERT INTO t VALUES (4)").await;
        must(&mut admin, "ALTER TABLE t SET COLUMNAR REPLICA 1").await;
        assert_eq!(code(&mut writer, "COMMIT").await, 0);
        wait_for(&mut reader, "SELECT available, progress FROM information_schema.tiflash_replica", "1 1")
            .await;
        must(&mut reader, &format!("{COLUMNS_ONLY}; PREPARE s FROM 'SELECT SUM(a) FROM t'")).await;
        assert_eq!(values(&mut reader, "EXECUTE s").await, "7");
        assert_scan(&mut cluster.sql(2).await.session(), "fallback_rows:0").await;
        must(&mut admin, "ALTER TABLE t SET COLUMNAR REPLICA 0").await;
        assert_eq!(code(&mut reader, "EXECUTE s").await, 1815);
    });
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn replicas_need_privileges_and_a_writable_server() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let setup = "CREATE TABLE t (a INT); CREATE TABLE own (a INT); CREATE USER u; GRANT ALTER ON own TO u";
    must(&mut admin, &format!("{setup}; {BUILD}")).await;
    let mut user = account(&database, "u");
    for (sql, expected) in [
        ("ALTER TABLE t SET TIFLASH REPLICA 0", 1142),
        ("ALTER TABLE t COMPACT", 1142),
        ("ALTER DATABASE test SET TIFLASH REPLICA 1", 1044),
        ("SELECT * FROM information_schema.tiflash_tables", 1227),
        ("ALTER TABLE own SET TIFLASH REPLICA 1", 0),
    ] {
        assert_eq!(code(&mut user, sql).await, expected, "{sql}");
    }
    assert_eq!(values(&mut user, "SELECT table_name FROM information_schema.tiflash_replica").await, "own");
    must(&mut admin, "SET GLOBAL read_only = ON").await;
    assert_eq!(code(&mut user, "ALTER TABLE own SET TIFLASH REPLICA 0").await, 1290);
}

#[tokio::test]
async fn tikv_stores_have_no_replicas() {
    let protocol = StoreProtocol { target: PushdownTarget::Tikv, ..Default::default() };
    let mut session = root(&open_with(Regions::One, protocol, None).await);
    assert_eq!(code(&mut session, &format!("CREATE TABLE t (a INT); {BUILD}")).await, 8200);
}
