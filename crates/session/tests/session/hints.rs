//! Hints reach their tables, or warn.

use std::collections::BTreeSet;

use tidewater_session::Session;

use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

async fn with_views() -> Session {
    let mut session = root(&open(Regions::One).await);
    let schema =
        "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, c INT, KEY ka (a), KEY kb (b), KEY kc (c));
        INSERT INTO t VALUES (1, 1, 2, 3), (2, 1, 1, 1), (3, 2, 1, NULL);
        CREATE VIEW v AS SELECT * FROM t x WHERE a = 1 UNION ALL SELECT * FROM t y WHERE a = 2;
        CREATE VIEW w AS SELECT * FROM (SELECT * FROM v LIMIT 9) d";
    must(&mut session, schema).await;
    session
}

#[tokio::test]
async fn hints_reach_the_blocks_of_views() {
    let mut session = with_views().await;
    for (path, table, from) in [
        ("v", "x", "v"),
        ("v@sel_1 .@sel_2", "y", "v"),
        ("other", "x", "v, v other"),
        ("v@sel_2", "x", "v, (SELECT * FROM v) d"),
        ("w .v@sel_2", "x", "w"),
        ("W@SEL_1 .v@SEL_2 .@SEL_2", "y", "w"),
    ] {
        let hinted = format!("SELECT /*+ QB_NAME(q, {path}) USE_INDEX({table}@q, kc) */ * FROM {from}");
        let plan = values(&mut session, &format!("EXPLAIN {hinted}")).await;
        assert_eq!(plan.matches(&format!("table:{table}, index:kc")).count(), 1, "{hinted}: {plan}");
        assert_eq!(values(&mut session, "SHOW WARNINGS").await, "", "{hinted}");
        must(&mut session, &format!("CREATE GLOBAL BINDING FOR SELECT * FROM {from} USING {hinted}")).await;
        assert_eq!(values(&mut session, &format!("EXPLAIN SELECT * FROM {from}")).await, plan);
        must(&mut session, &format!("DROP GLOBAL BINDING FOR SELECT * FROM {from}")).await;
    }
}

#[tokio::test]
async fn hints_that_cannot_be_followed_warn() {
    let mut session = with_views().await;
    for (hints, reason) in [
        ("QB_NAME(q, t) USE_INDEX(x@q, kc)", "no view 't'"),
        ("QB_NAME(q, v@sel_9) USE_INDEX(x@q, kc)", "query block 'q'"),
        ("QB_NAME(q, v .@sel_9) USE_INDEX(x@q, kc)", "query block 'sel_9'"),
        ("QB_NAME(q, v) USE_INDEX(y@q, kc)", "no table 'y'"),
        ("USE_INDEX_MERGE(t, ka, kz)", "no key 'kz'"),
        ("MAX_EXECUTION_TIME(-1)", "arguments are invalid"),
        ("USE_INDEX(t, ka", "arguments are invalid"),
        ("NTH_PLAN(0)", "start at 1"),
        ("NTH_PLAN(18446744073709551615)", "out of range"),
    ] {
        assert_eq!(values(&mut session, &format!("SELECT /*+ {hints} */ COUNT(*) FROM t, v")).await, "9");
        let warnings = values(&mut session, "SHOW WARNINGS").await;
        assert!(warnings.contains("1815") && warnings.contains(reason), "{hints}: {warnings}");
    }
}

#[tokio::test]
async fn an_index_merge_takes_the_listed_indexes() {
    let mut session = with_views().await;
    let query = "SELECT /*+ USE_INDEX_MERGE(t, ka, kc) */ * FROM t WHERE a = 1 AND b = 1 AND c = 1";
    let plan = values(&mut session, &format!("EXPLAIN {query}")).await;
    assert_eq!(["index:ka", "index:kb", "index:kc"].map(|index| plan.contains(index)), [true, false, true]);
    assert_eq!(values(&mut session, query).await, "2 1 1 1");
}

#[tokio::test]
async fn numbered_plans_differ_and_give_the_same_rows() {
    let mut session = with_views().await;
    let mut plans = BTreeSet::new();
    for number in 1..=48 {
        let query = format!(
            "SELECT /*+ NTH_PLAN({number}) */ x.id, y.c FROM t x JOIN t y ON y.id = x.b WHERE x.a = 1 ORDER BY 1"
        );
        assert_eq!(values(&mut session, &query).await, "1 1 2 3", "{query}");
        plans.insert(values(&mut session, &format!("EXPLAIN {query}")).await);
    }
    for part in ["HashJoin", "MergeJoin", "IndexJoin", "index:ka", "TableFullScan"] {
        assert!(plans.iter().any(|plan| plan.contains(part)), "{part}: {plans:#?}");
    }
}

#[tokio::test]
async fn mysqls_index_hints_without_names_mean_all_indexes() {
    let mut session = with_views().await;
    for (hint, uses_index) in [("INDEX(t)", true), ("NO_INDEX(t)", false), ("USE_INDEX(t)", false)] {
        let plan = values(&mut session, &format!("EXPLAIN SELECT /*+ {hint} */ a FROM t WHERE a = 2")).await;
        assert_eq!(plan.contains("index:ka"), uses_index, "{hint}: {plan}");
    }
}
