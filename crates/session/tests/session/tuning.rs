//! What goes from one session, node or server to another: plans, statistics, and counts of changes.

use std::time::Duration;

use tidewater_session::Session;
use tokio::time::sleep;

use crate::harness::{Answer, Regions, account, code, open, root};
use crate::load_data::load;
use crate::nodes::{Cluster, calm, must, simulate, values};
use crate::plans::fill;

const QUERY: &str = "SELECT * FROM t JOIN v ON v.a = t.other WHERE t.city = 13 AND t.a BETWEEN 100 AND 700";

async fn with_view() -> Session {
    let mut session = fill(root(&open(Regions::Many).await)).await;
    must(&mut session, "CREATE VIEW v AS SELECT a FROM t WHERE land < 3").await;
    session
}

#[tokio::test]
async fn a_replay_gives_the_same_plan_on_an_empty_server() {
    let (mut here, mut there) = (with_view().await, root(&open(Regions::One).await));
    must(&mut here, "SET tidb_opt_index_join_cost_factor = 50").await;
    let file = values(&mut here, &format!("PLAN REPLAYER DUMP EXPLAIN {QUERY}")).await;
    load(&mut there, "PLAN REPLAYER LOAD 'file'", &file).await.unwrap();
    let explain = format!("EXPLAIN FORMAT = 'verbose' {QUERY}");
    assert_eq!(values(&mut there, &explain).await, values(&mut here, &explain).await);
    assert_eq!(
        values(&mut there, "SELECT COUNT(*), @@tidb_opt_index_join_cost_factor + 0 FROM t").await,
        "0 50"
    );
    // It replaces nothing, and runs nothing but definitions.
    assert_eq!(load(&mut there, "PLAN REPLAYER LOAD 'file'", &file).await.unwrap_err().code, 1050);
    let dropping = file.replacen("CREATE TABLE `t`", "DROP TABLE `t` -- \",\"", 1);
    for file in [dropping.as_str(), &file.replacen("CREATE DATABASE", "DROP DATABASE test -- ", 1), "{", ""] {
        assert_eq!(load(&mut there, "PLAN REPLAYER LOAD 'file'", file).await.unwrap_err().code, 1105);
    }
    assert_eq!(values(&mut there, "SHOW TABLES").await, "t v");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_replay_includes_columnar_replicas() {
    let (mut here, mut there) = (root(&open(Regions::One).await), root(&open(Regions::One).await));
    must(&mut here, "CREATE TABLE t (a INT); ALTER TABLE t SET TIFLASH REPLICA 1; ALTER TABLE t COMPACT")
        .await;
    must(&mut here, "SET tidb_isolation_read_engines = 'tiflash'").await;
    let file = values(&mut here, "PLAN REPLAYER DUMP EXPLAIN SELECT a FROM t").await;
    load(&mut there, "PLAN REPLAYER LOAD 'file'", &file).await.unwrap();
    assert!(values(&mut there, "ALTER TABLE t COMPACT; EXPLAIN SELECT a FROM t").await.contains("[tiflash]"));
}

#[tokio::test]
async fn dumped_statistics_load_again() {
    let mut session = with_view().await;
    let explain = format!("EXPLAIN {QUERY}");
    let (plan, file) = (values(&mut session, &explain).await, values(&mut session, "DUMP STATS t").await);
    must(&mut session, "DROP STATS t").await;
    assert_ne!(values(&mut session, &explain).await, plan);
    assert_eq!(code(&mut session, "DUMP STATS t").await, 1105);
    load(&mut session, "LOAD STATS 'file'", &file).await.unwrap();
    assert_eq!(values(&mut session, &explain).await, plan);
}

#[tokio::test]
async fn statistics_and_plans_are_shown_only_with_the_right_to_read() {
    let database = open(Regions::One).await;
    let mut session = fill(root(&database)).await;
    must(&mut session, "CREATE USER ann; GRANT INSERT ON test.* TO ann; SELECT COUNT(*) FROM t WHERE a < 9")
        .await;
    let mut ann = account(&database, "ann");
    for sql in [
        "DUMP STATS test.t",
        "TRACE PLAN SELECT * FROM test.t",
        "PLAN REPLAYER DUMP EXPLAIN SELECT * FROM test.t",
        "HANDLER test.t OPEN",
    ] {
        assert_eq!(code(&mut ann, sql).await, 1142, "{sql}");
    }
    assert_eq!(code(&mut ann, &format!("EXPLAIN FOR CONNECTION {}", session.id())).await, 1227);
    assert_eq!(values(&mut ann, "SELECT COUNT(*) FROM information_schema.plan_history").await, "0");
    let plan = values(&mut root(&database), &format!("EXPLAIN FOR CONNECTION {}", session.id())).await;
    assert!(plan.contains("index:a(a)"), "{plan}");
}

#[tokio::test]
async fn a_binding_from_history_brings_a_plan_back() {
    let mut session = fill(root(&open(Regions::One).await)).await;
    let query = "SELECT SQL_NO_CACHE t.city FROM t JOIN t u ON u.a = t.other WHERE t.a < 5";
    let hints = format!("EXPLAIN FORMAT = 'hint' {query}");
    must(&mut session, "SET tidb_opt_index_join_cost_factor = 1e9").await;
    let first = values(&mut session, &hints).await;
    must(&mut session, &format!("{query}; SET tidb_opt_index_join_cost_factor = 1")).await;
    assert_ne!(values(&mut session, &hints).await, first);
    let seen = "SELECT plan_digest FROM information_schema.plan_history WHERE digest_text LIKE '%join%'";
    let digest = values(&mut session, seen).await;
    must(&mut session, &format!("CREATE BINDING FROM HISTORY USING PLAN DIGEST '{digest}'")).await;
    assert_eq!(values(&mut session, "SHOW WARNINGS").await, "");
    assert_eq!(values(&mut session, &hints).await, first);
    assert_eq!(code(&mut session, "CREATE BINDING FROM HISTORY USING PLAN DIGEST 'none'").await, 1105);
}

#[tokio::test]
async fn repeated_queries_without_hints_are_captured_once() {
    let session = &mut fill(root(&open(Regions::One).await)).await;
    let query = "SELECT t.city FROM t JOIN t u ON u.a = t.other WHERE t.a < 5";
    let hints = format!("EXPLAIN FORMAT = 'hint' {query}");
    must(session, "SET tidb_opt_index_join_cost_factor = 1e9; SELECT MIN(city) FROM t").await;
    let first = values(session, &hints).await;
    for sql in [query, "SELECT /*+ MAX_EXECUTION_TIME(60000) */ MAX(city) FROM t"].repeat(2) {
        must(session, sql).await;
    }
    must(session, "SET tidb_opt_index_join_cost_factor = 1; ADMIN CAPTURE BINDINGS").await;
    assert_eq!(values(session, "SELECT source FROM mysql.bind_info").await, "capture");
    assert_eq!(values(session, &hints).await, first);
    must(session, &format!("DROP GLOBAL BINDING FOR {query}; ADMIN CAPTURE BINDINGS")).await;
    assert_ne!(values(session, &hints).await, first);
}

#[tokio::test]
async fn sessions_share_plans_but_not_rights_or_temporary_tables() {
    let database = open(Regions::One).await;
    let mut first = fill(root(&database)).await;
    let run =
        "PREPARE s FROM 'SELECT city FROM test.t WHERE a > ? AND a < 9'; SET @a = 7; EXECUTE s USING @a";
    let hit = "SELECT @@last_plan_from_cache";
    must(&mut first, "CREATE USER ann; GRANT SELECT (a) ON test.t TO ann").await;
    must(&mut first, &format!("SET GLOBAL tidb_enable_instance_plan_cache = ON; {run}")).await;
    assert_eq!(values(&mut first, hit).await, "0");
    let mut second = root(&database);
    assert_eq!(values(&mut second, run).await, "8");
    assert_eq!(values(&mut second, hit).await, "1");
    assert_eq!(values(&mut second, "SHOW STATUS LIKE 'Plan_cache_hits'").await, "Plan_cache_hits 1");
    assert_eq!(code(&mut account(&database, "ann"), run).await, 1143);
    let mut third = root(&database);
    must(&mut third, "CREATE TEMPORARY TABLE t (a INT, city INT); INSERT INTO t VALUES (8, 80)").await;
    assert_eq!(values(&mut third, run).await, "80");
    must(&mut first, "ANALYZE TABLE t; EXECUTE s USING @a").await;
    assert_eq!(
        values(&mut first, "SELECT @@tidewater_last_plan_cache_miss").await,
        "statistics have changed"
    );
}

#[test]
fn the_changes_of_all_nodes_and_new_indexes_have_a_table_analyzed() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let nodes = [cluster.sql(1).await, cluster.sql(2).await];
        let mut sessions = [fill(nodes[0].session()).await, nodes[1].session()];
        must(&mut sessions[0], "SET GLOBAL tidb_enable_auto_analyze = ON").await;
        let estimate = "EXPLAIN FORMAT = 'brief' SELECT a FROM t WHERE b = 2";
        // Each node changes less than half of the rows.
        for (session, cities) in sessions.iter_mut().zip(["city < 15", "city >= 35"]) {
            assert!(!values(session, estimate).await.contains(" 900.00 "));
            must(session, &format!("UPDATE t SET b = 2 WHERE {cities}")).await;
            sleep(Duration::from_secs(30)).await;
        }
        for session in &mut sessions {
            assert!(values(session, estimate).await.contains(" 1800.00 "));
        }
        let indexes = "SHOW STATS_HISTOGRAMS WHERE is_index";
        must(&mut sessions[1], "CREATE INDEX by_place ON t (land, city)").await;
        sleep(Duration::from_secs(30)).await;
        assert!(values(&mut sessions[0], indexes).await.contains("by_place"));
        for node in nodes {
            node.database.close().await;
        }
    });
}

#[tokio::test]
async fn analyze_keeps_to_its_options_and_statistics_to_their_quota() {
    let mut session = fill(root(&open(Regions::Many).await)).await;
    must(&mut session, "ANALYZE TABLE t WITH 4 BUCKETS, 0 TOPN, 100 SAMPLES").await;
    let status = values(&mut session, "SHOW ANALYZE STATUS").await;
    assert!(status.starts_with("test t "), "{status}");
    assert!(
        status.contains("with 4 buckets, 0 topn, 100 samples 3000 ") && status.contains(" finished "),
        "{status}"
    );
    let Answer::Rows(buckets) = must(&mut session, "SHOW STATS_BUCKETS WHERE column_name = 'city'").await
    else {
        panic!("no rows")
    };
    assert!((1..=4).contains(&buckets.len()), "{buckets:?}");
    must(&mut session, "SET GLOBAL tidb_stats_cache_mem_quota = 1; ANALYZE TABLE t").await;
    assert_eq!(values(&mut session, "SHOW STATS_BUCKETS").await, "");
    // The numbers of rows and of distinct values stay.
    let plan = values(&mut session, "EXPLAIN SELECT * FROM t WHERE city = 3").await;
    assert_eq!(plan.split(' ').nth(1), Some("60.00"), "{plan}");
}

#[tokio::test]
async fn a_trace_shows_the_rules_that_ran() {
    let mut session = fill(root(&open(Regions::One).await)).await;
    let trace = "TRACE PLAN SELECT MAX(a) FROM t";
    assert!(values(&mut session, trace).await.contains("eliminate_max_min"));
    must(&mut session, "SET tidewater_opt_disabled_rules = 'eliminate_max_min'").await;
    let steps = values(&mut session, trace).await;
    assert!(steps.starts_with("bind ") && !steps.contains("eliminate_max_min"), "{steps}");
}

#[tokio::test]
async fn a_new_index_is_estimated_by_its_columns_from_its_first_use() {
    let mut session = fill(root(&open(Regions::One).await)).await;
    must(&mut session, "CREATE INDEX by_place ON t (land, city)").await;
    for (condition, rows) in [("land = 3", 300.0), ("land = 3 AND city = 13", 60.0), ("land > 7", 600.0)] {
        let plan = values(&mut session, &format!("EXPLAIN SELECT city FROM t WHERE {condition}")).await;
        let (_, scan) = plan.rsplit_once("IndexRangeScan").unwrap_or_else(|| panic!("{plan}"));
        let expected: f64 = scan.split(' ').nth(1).unwrap().parse().unwrap();
        assert!((0.8..1.25).contains(&(expected / rows)), "{plan}");
    }
}

#[tokio::test]
async fn beyond_the_threshold_joins_are_ordered_greedily() {
    let mut session = fill(root(&open(Regions::One).await)).await;
    let joins: String = (1..7).map(|n| format!(" JOIN t t{n} ON t{n}.a = t0.a")).collect();
    let mut groups = Vec::new();
    for threshold in [7, 6] {
        must(&mut session, &format!("SET tidb_opt_join_reorder_threshold = {threshold}")).await;
        let trace = values(&mut session, &format!("TRACE PLAN SELECT 1 FROM t t0{joins}")).await;
        let (_, search) = trace.split_once("7 inputs, ").unwrap_or_else(|| panic!("{trace}"));
        groups.push(search.split(' ').next().unwrap().parse::<u32>().unwrap());
    }
    assert!(groups[0] > groups[1], "{groups:?}");
}

#[tokio::test]
async fn a_search_out_of_budget_takes_the_best_plan_so_far() {
    let mut session = fill(root(&open(Regions::One).await)).await;
    let joins: String = (1..7).map(|n| format!(" JOIN t t{n} ON t{n}.a = t0.a")).collect();
    for (limit, is_spent) in [("groups = 1000", false), ("groups = 20", true), ("time = 0", true)] {
        let query = format!("SELECT COUNT(*) FROM t t0{joins}");
        must(
            &mut session,
            &format!("SET tidewater_opt_search_groups = DEFAULT, tidewater_opt_search_{limit}"),
        )
        .await;
        let trace = values(&mut session, &format!("TRACE PLAN {query}")).await;
        assert_eq!(trace.contains("out of budget"), is_spent, "{trace}");
        assert_eq!(values(&mut session, &query).await, "3000");
    }
}
