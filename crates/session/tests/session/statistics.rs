//! Statistics of partitions and of groups of columns, and what plans make of them.

use std::time::Duration;

use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::{Answer, Regions, account, code, open, root};
use crate::load_data::load;
use crate::nodes::{Cluster, calm, must, simulate, values};

/// 8,000 orders in four partitions, and an empty one. Only the last has open orders; a street has one zip code.
async fn fill(mut session: Session) -> Session {
    let row = |n: u32| {
        format!("({n}, {}, {}, {})", u8::from(n >= 6000 && !n.is_multiple_of(100)), n % 1000, n * 37 % 1000)
    };
    let rows: Vec<_> = (0..8000).map(row).collect();
    let partitions: Vec<_> =
        (0..5).map(|n| format!("PARTITION p{n} VALUES LESS THAN ({})", 2000 * n + 2000)).collect();
    let sql = format!(
        "SET GLOBAL tidb_enable_auto_analyze = OFF;
        CREATE TABLE t (id INT PRIMARY KEY, open INT, street INT, zip INT, KEY (open)) PARTITION BY RANGE (id) ({});
        INSERT INTO t VALUES {}; ANALYZE TABLE t",
        partitions.join(", "),
        rows.join(", ")
    );
    must(&mut session, &sql).await;
    session
}

async fn orders() -> Session {
    fill(root(&open(Regions::One).await)).await
}

/// One column of a result.
async fn column(session: &mut Session, sql: &str, position: usize) -> Vec<String> {
    let Answer::Rows(rows) = must(session, sql).await else { panic!("{sql} gives no rows") };
    rows.into_iter().map(|mut row| row.swap_remove(position)).collect()
}

async fn estimate(session: &mut Session, from: &str) -> f64 {
    estimate_of(session, &format!("SELECT street, zip FROM {from}")).await
}

async fn estimate_of(session: &mut Session, query: &str) -> f64 {
    column(session, &format!("EXPLAIN {query}"), 1).await[0].parse::<f64>().unwrap().round()
}

/// The rows that the last ANALYZE has read.
async fn rows_read(session: &mut Session, sql: &str) -> String {
    column(session, &format!("{sql}; SHOW ANALYZE STATUS"), 4).await.swap_remove(0)
}

async fn row_counts(session: &mut Session) -> String {
    column(session, "SHOW STATS_META LIKE 't'", 5).await.join(" ")
}

#[tokio::test]
async fn the_partitions_that_are_read_give_the_estimate() {
    let mut session = orders().await;
    let file = values(&mut session, "DUMP STATS t").await;
    for _ in 0..2 {
        for (from, rows) in [
            ("t WHERE open = 0", 6020.0),
            ("t PARTITION (p1)", 2000.0),
            ("t PARTITION (p3) WHERE open = 0", 20.0),
            ("t PARTITION (p0, p3) WHERE open = 0", 2020.0),
            ("t WHERE id >= 6000 AND open = 0", 20.0),
            ("t WHERE id >= 4000 AND open = 0", 2020.0),
            ("t WHERE id IN (1, 2001)", 2.0),
        ] {
            assert_eq!(estimate(&mut session, from).await, rows, "{from}");
        }
        // An empty partition may have filled since.
        for (partition, open, by_index) in [(3, 0, true), (0, 0, false), (4, 2, true)] {
            let sql = format!("EXPLAIN SELECT * FROM t PARTITION (p{partition}) WHERE open = {open}");
            assert_eq!(values(&mut session, &sql).await.contains("index:open"), by_index, "{sql}");
        }
        assert_eq!(
            values(&mut session, "DROP STATS t; SELECT COUNT(*) FROM mysql.partition_stats").await,
            "0"
        );
        load(&mut session, "LOAD STATS 'file'", &file).await.unwrap();
    }
    assert_eq!(column(&mut session, "SHOW STATS_META", 2).await.join(" "), "global p0 p1 p2 p3 p4");
}

#[tokio::test]
async fn one_partition_is_read_and_merged_with_the_samples_of_the_others() {
    let mut session = orders().await;
    must(&mut session, "DELETE FROM t WHERE id < 500; UPDATE t SET open = 7 WHERE id >= 7000").await;
    assert_eq!(rows_read(&mut session, "ANALYZE TABLE t PARTITION p3").await, "2000");
    assert_eq!(estimate(&mut session, "t WHERE open = 7").await, 1000.0);
    assert_eq!(column(&mut session, "SHOW STATS_META", 4).await.join(" "), "500 500 0 0 0 0");
    // Each partition has all streets.
    assert_eq!(
        column(&mut session, "SHOW STATS_HISTOGRAMS WHERE column_name = 'street'", 6).await[0],
        "1000"
    );
    let damage = "UPDATE mysql.partition_stats SET sample = 'x' ORDER BY partition_id LIMIT 1";
    for (change, read, counts) in [
        (damage, "3500", "7500 1500 2000 2000 2000 0"),
        ("ALTER TABLE t DROP PARTITION p0", "2000", "6000 2000 2000 2000 0"),
        ("ALTER TABLE t TRUNCATE PARTITION p1", "2000", "4000 0 2000 2000 0"),
        ("ALTER TABLE t ADD KEY (zip)", "4000", "4000 0 2000 2000 0"),
        // Samples for a smaller one are too thin.
        ("ANALYZE TABLE t WITH 100 SAMPLES", "4000", "4000 0 2000 2000 0"),
    ] {
        assert_eq!(
            rows_read(&mut session, &format!("{change}; ANALYZE TABLE t PARTITION p3")).await,
            read,
            "{change}"
        );
        assert_eq!(row_counts(&mut session).await, counts, "{change}");
    }
    must(&mut session, "ALTER TABLE t REMOVE PARTITIONING; ANALYZE TABLE t").await;
    assert_eq!(values(&mut session, "SELECT COUNT(*) FROM mysql.partition_stats").await, "0");
}

#[tokio::test]
async fn a_locked_partition_keeps_its_statistics() {
    let mut session = orders().await;
    must(&mut session, "LOCK STATS t PARTITION p0; DELETE FROM t WHERE street < 100; ANALYZE TABLE t").await;
    assert!(values(&mut session, "SHOW WARNINGS").await.ends_with("test.t partition (p0)"));
    assert_eq!(values(&mut session, "SHOW STATS_LOCKED").await, "test t p0 locked");
    assert_eq!(row_counts(&mut session).await, "7400 2000 1800 1800 1800 0");
    assert_eq!(column(&mut session, "SHOW STATS_META", 4).await[1], "200");
    // Also where they are not in memory, and a new index needs a new sample.
    must(
        &mut session,
        "SET GLOBAL tidb_stats_cache_mem_quota = 1; ANALYZE TABLE t; SET GLOBAL tidb_stats_cache_mem_quota = 0;
        ALTER TABLE t ADD KEY (zip); ANALYZE TABLE t",
    )
    .await;
    assert_eq!(row_counts(&mut session).await, "7200 2000 1800 1800 1800 0");
    must(&mut session, "UNLOCK STATS t PARTITION (p0); ANALYZE TABLE t").await;
    assert_eq!(row_counts(&mut session).await, "7200 1800 1800 1800 1800 0");
    assert_eq!(code(&mut session, "LOCK STATS t PARTITION none").await, 1735);
}

#[test]
fn a_partition_that_fills_is_analyzed_alone_and_for_all_nodes() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut owner, mut other) = (fill(nodes[0].session()).await, nodes[1].session());
        must(&mut owner, "SET GLOBAL tidb_enable_auto_analyze = ON").await;
        for (change, read, counts) in [
            (
                "INSERT INTO t SELECT id + 8000, 1, 0, 0 FROM t WHERE id < 1200",
                "1200",
                "9200 2000 2000 2000 2000 1200",
            ),
            ("ALTER TABLE t DROP PARTITION p0", "0", "7200 2000 2000 2000 1200"),
            (
                "SET GLOBAL tidb_auto_analyze_ratio = 0.9; UPDATE t SET zip = zip + 1 WHERE id >= 8150",
                "0",
                "7200 2000 2000 2000 1200",
            ),
            ("SET GLOBAL tidb_auto_analyze_ratio = 0.5", "1200", "7200 2000 2000 2000 1200"),
        ] {
            must(&mut other, change).await;
            sleep(Duration::from_secs(30)).await;
            assert_eq!(rows_read(&mut owner, "DO 1").await, read);
            assert_eq!(row_counts(&mut other).await, counts);
        }
        must(&mut other, "DROP TABLE t").await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(values(&mut other, "SELECT COUNT(*) FROM mysql.partition_stats").await, "0");
        for node in nodes {
            node.database.close().await;
        }
    });
}

#[test]
fn analyze_resets_the_changes_that_another_node_has_stored() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut owner, mut other) = (nodes[0].session(), nodes[1].session());
        must(&mut owner, "CREATE TABLE t (id INT)").await;
        sleep(Duration::from_secs(10)).await;
        must(&mut owner, &format!("INSERT INTO t VALUES {}", ["(1)"; 200].join(", "))).await;
        sleep(Duration::from_secs(10)).await;
        must(&mut other, "ANALYZE TABLE t").await;
        sleep(Duration::from_secs(10)).await;
        assert_eq!(column(&mut owner, "SHOW STATS_META LIKE 't'", 4).await, ["0"]);
        for node in nodes {
            node.database.close().await;
        }
    });
}

#[test]
fn small_tables_are_analyzed_beside_a_large_one_and_at_once_when_they_grow() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let (mut owner, mut other) = (nodes[0].session(), nodes[1].session());
        let digits = "(id INT) SELECT * FROM (VALUES ROW(0), ROW(1), ROW(2), ROW(3), ROW(4)) AS v (id)";
        let sql = format!(
            "CREATE TABLE near {digits}; CREATE DATABASE elsewhere; CREATE TABLE elsewhere.alone {digits};
            CREATE TABLE large SELECT a.id FROM near a, near b, near c, near d, near e, near f WHERE a.id < 4"
        );
        must(&mut owner, &sql).await;
        must(&mut other, &format!("CREATE TABLE remote {digits}")).await;
        let sizes = async |session: &mut Session| {
            let Answer::Rows(rows) = must(session, "SHOW STATS_META").await else { panic!("no rows") };
            let mut sizes: Vec<_> = rows.iter().map(|row| format!("{} {}", row[1], row[5])).collect();
            sizes.sort();
            sizes.join(", ")
        };
        sleep(Duration::from_secs(30)).await;
        assert!(sizes(&mut owner).await.starts_with("large 12500, near 5"));

        must(&mut other, "INSERT INTO near VALUES (5), (6), (7)").await;
        sleep(Duration::from_secs(70)).await;
        assert_eq!(sizes(&mut other).await, "large 12500, near 8, remote 5");

        // The writes never pause, which defers the analysis of other tables for minutes.
        for _ in 0..16 {
            must(&mut other, "INSERT INTO near SELECT id FROM large LIMIT 110").await;
            sleep(Duration::from_secs(1)).await;
        }
        assert!(estimate_of(&mut other, "SELECT * FROM near").await >= 1000.0);
        for node in nodes {
            node.database.close().await;
        }
    });
}

#[tokio::test]
async fn declared_groups_count_combinations() {
    let mut session = orders().await;
    let (equal, grouped) = ("t WHERE street = 3 AND zip = 111", "t GROUP BY zip, street");
    assert!(estimate(&mut session, equal).await < 2.0 && estimate(&mut session, grouped).await > 5000.0);
    must(
        &mut session,
        "SET tidb_enable_extended_stats = ON; ALTER TABLE t ADD STATS_EXTENDED `it's` DEPENDENCY(street, zip);
        ALTER TABLE t ADD STATS_EXTENDED late CORRELATION(id, open); ANALYZE TABLE t",
    )
    .await;
    let file = values(&mut session, "DUMP STATS t").await;
    load(&mut session, "LOAD STATS 'file'", &file).await.unwrap();
    assert_eq!(estimate(&mut session, equal).await, 8.0);
    assert!((950.0..1050.0).contains(&estimate(&mut session, grouped).await));
    assert!(values(&mut session, "SHOW STATS_EXTENDED").await.contains("late [id,open] correlation 0.74"));
    must(&mut session, "ALTER TABLE t DROP STATS_EXTENDED `IT'S`").await;
    assert!(estimate(&mut session, equal).await < 2.0);
    // Loaded again, it has no declaration.
    load(&mut session, "LOAD STATS 'file'", &file).await.unwrap();
    assert_eq!(estimate(&mut session, equal).await, 8.0);
    must(&mut session, "ALTER TABLE t DROP STATS_EXTENDED `it's`").await;
    assert!(estimate(&mut session, equal).await < 2.0);
    must(&mut session, "ALTER TABLE t DROP open; ANALYZE TABLE t").await;
    assert_eq!(values(&mut session, "SHOW STATS_EXTENDED").await, "");
}

#[tokio::test]
async fn declarations_are_checked() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    must(&mut session, "CREATE TABLE t (a INT, b INT, c INT); CREATE USER ann; GRANT SELECT ON t TO ann")
        .await;
    let add = "ALTER TABLE test.t ADD STATS_EXTENDED s CARDINALITY(a, b, c)";
    assert_eq!(code(&mut session, add).await, 1105);
    assert_eq!(code(&mut account(&database, "ann"), add).await, 1142);
    must(&mut session, &format!("SET tidb_enable_extended_stats = ON; {add}; ANALYZE TABLE t")).await;
    for (action, error) in [
        ("ADD STATS_EXTENDED s CORRELATION(a, b)", 1105),
        ("ADD STATS_EXTENDED x CORRELATION(a, b, c)", 1105),
        ("ADD STATS_EXTENDED x CARDINALITY(a)", 1105),
        ("ADD STATS_EXTENDED x CARDINALITY(a, A)", 1060),
        ("ADD STATS_EXTENDED x CARDINALITY(a, z)", 1054),
        ("DROP STATS_EXTENDED x", 1105),
    ] {
        assert_eq!(code(&mut session, &format!("ALTER TABLE t {action}")).await, error, "{action}");
    }
    for action in [
        "ADD STATS_EXTENDED IF NOT EXISTS s CORRELATION(a, b)",
        "DROP STATS_EXTENDED IF EXISTS x",
        "ADD stats_extended TEXT",
        "DROP stats_extended",
    ] {
        must(&mut session, &format!("ALTER TABLE t {action}")).await;
    }
    assert_eq!(column(&mut session, "SHOW STATS_EXTENDED", 3).await, ["[a,b,c]"]);
    assert_eq!(column(&mut session, "ANALYZE TABLE t DROP HISTOGRAM ON a; SHOW WARNINGS", 1).await, ["1235"]);
}

#[tokio::test]
async fn a_limit_does_not_scan_an_order_in_which_its_rows_come_last() {
    let mut session = orders().await;
    must(
        &mut session,
        "CREATE TABLE log (id INT PRIMARY KEY, day INT, spread INT, KEY (day), KEY (spread));
        INSERT INTO log SELECT id, id DIV 8, zip FROM t; ANALYZE TABLE log",
    )
    .await;
    for (adjusted, rest, by_index) in [
        ("ON", "day > 980 ORDER BY id", true),
        ("ON", "day < 20 ORDER BY id DESC", true),
        ("ON", "day > 980 ORDER BY id DESC", false),
        ("ON", "spread > 980 ORDER BY id", false),
        ("OFF", "day > 980 ORDER BY id", false),
    ] {
        must(&mut session, &format!("SET tidb_opt_enable_correlation_adjustment = {adjusted}")).await;
        let plan = values(&mut session, &format!("EXPLAIN SELECT * FROM log WHERE {rest} LIMIT 1")).await;
        assert_eq!(plan.contains("IndexRangeScan"), by_index, "{rest}: {plan}");
    }
}

#[tokio::test]
async fn names_keep_their_backslashes_whatever_the_global_mode_is() {
    let mut session = root(&open(Regions::One).await);
    must(
        &mut session,
        r"SET GLOBAL sql_mode = 'NO_BACKSLASH_ESCAPES'; SET tidb_enable_extended_stats = ON; CREATE USER `a\b`;
        CREATE TABLE t (a INT, b INT); ALTER TABLE t ADD STATS_EXTENDED `a\b` CARDINALITY(a, b); ANALYZE TABLE t",
    )
    .await;
    assert_eq!(column(&mut session, "SHOW STATS_EXTENDED", 2).await, [r"a\b"]);
    assert_eq!(values(&mut session, "SELECT User FROM mysql.user WHERE User <> 'root'").await, r"a\b");
}

#[tokio::test]
async fn many_partitions_are_coarser_than_their_table() {
    let mut session = orders().await;
    must(&mut session, "ALTER TABLE t PARTITION BY HASH (id) PARTITIONS 64; ANALYZE TABLE t WITH 8 BUCKETS")
        .await;
    for (name, buckets) in [("global", 8), ("p1", 4)] {
        let sql = format!("SHOW STATS_BUCKETS WHERE column_name = 'id' AND partition_name = '{name}'");
        assert_eq!(column(&mut session, &sql, 0).await.len(), buckets);
    }
}

#[tokio::test]
async fn a_filter_on_a_calendar_selects_from_the_days_in_use() {
    let mut session = orders().await;
    let calendar = "CREATE TABLE days AS SELECT id AS n, id DIV 100 AS season, id % 10 AS shift FROM t";
    must(&mut session, &format!("{calendar}; ANALYZE TABLE days")).await;
    // Each keeps a tenth of the orders, but only the second keeps a tenth of the days.
    for condition in ["season = 3", "shift = 3"] {
        let rows = estimate(&mut session, &format!("t JOIN days ON n = zip WHERE {condition}")).await;
        assert!((500.0..1200.0).contains(&rows), "{condition}: {rows}");
    }
}

#[tokio::test]
async fn absent_values_of_a_not_in_list_exclude_no_rows() {
    let mut session = orders().await;
    assert_eq!(estimate(&mut session, "t WHERE open NOT IN (1, 7, 8)").await, 6020.0);
}

#[test]
fn statistics_follow_exchanged_rows_and_converted_columns() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let node = cluster.sql(1).await;
        let mut session = fill(node.session()).await;
        let setup = "CREATE TABLE u LIKE t; ALTER TABLE u REMOVE PARTITIONING; ANALYZE TABLE u;
            SET GLOBAL tidb_enable_auto_analyze = ON; ALTER TABLE t EXCHANGE PARTITION p0 WITH TABLE u";
        must(&mut session, setup).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(estimate(&mut session, "u").await, 2000.0);
        must(&mut session, "ALTER TABLE u MODIFY zip DOUBLE").await;
        sleep(Duration::from_secs(30)).await;
        assert!(estimate(&mut session, "u WHERE zip > 5").await > 1900.0);
        node.database.close().await;
    });
}

#[tokio::test]
async fn a_declared_group_outlasts_truncate_and_a_change_of_type() {
    let mut session = orders().await;
    let changes = "SET tidb_enable_extended_stats = ON;
        ALTER TABLE t ADD STATS_EXTENDED place CARDINALITY (street, zip);
        CREATE TABLE saved SELECT * FROM t; TRUNCATE t; ALTER TABLE t MODIFY zip DOUBLE;
        INSERT INTO t SELECT * FROM saved; ANALYZE TABLE t";
    must(&mut session, changes).await;
    assert_eq!(estimate(&mut session, "t WHERE street = 1 AND zip = 37").await, 8.0);
}

#[tokio::test]
async fn a_range_that_starts_at_null_counts_the_rows_with_null() {
    let mut session = orders().await;
    must(&mut session, "UPDATE t SET zip = NULL WHERE id < 4000; ANALYZE TABLE t").await;
    let rows = estimate(&mut session, "t WHERE zip IS NULL OR zip < 10").await;
    assert!((3900.0..4300.0).contains(&rows), "{rows}");
}

#[tokio::test]
async fn a_pattern_of_only_wildcards_keeps_all_rows() {
    let mut session = orders().await;
    assert_eq!(estimate(&mut session, "t WHERE street LIKE '%%' AND zip LIKE '%'").await, 8000.0);
}
