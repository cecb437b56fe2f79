//! The choice between rows, columns and MPP. Whole plans are in `golden/mpp.test`.

use std::sync::Arc;

use tidewater_catalog::{ColumnarReplica, InfoSchemaBuilder};
use tidewater_codec::TableId;
use tidewater_planner::{fingerprint, hints_of};
use tidewater_types::{Datum, FieldType};

use crate::fixture::{Fixture, TPCH};
use crate::print_plan;

const SUM: &str = "SELECT SUM(o_totalprice) FROM orders";
const JOIN: &str = "SELECT SUM(o_totalprice) FROM orders JOIN lineitem ON l_orderkey = o_orderkey";

/// Every table with statistics has a replica, and has been written since it was analyzed.
pub fn with_replicas(stores: usize) -> Fixture {
    let mut fixture = Fixture::new();
    let (mut schema, mut replica) =
        (InfoSchemaBuilder::from_schema(&fixture.schema), ColumnarReplica::new(1));
    (replica.available, replica.store_count) = (true, stores);
    for (table, stats) in &mut fixture.stats {
        let stats = Arc::make_mut(stats);
        (stats.pseudo, stats.modify_count) = (stats.columns.is_empty(), 1.0);
        schema.set_columnar_replica(*table, Some(replica.clone()));
    }
    schema.set_columnar_replica(TableId(901), Some(replica));
    schema.set_columnar_replica(TableId(101), Some(ColumnarReplica::new(1)));
    fixture.schema = schema.build(2);
    fixture.vars.engines_mut().has_remote_stores = stores > 1;
    fixture
}

pub fn warnings(fixture: &Fixture) -> String {
    fixture
        .eval
        .warnings
        .take()
        .iter()
        .map(|own| format!("warning {}: {}\n", own.code, own.message))
        .collect()
}

/// Asserts that the plan, a warning or the error contains a text.
#[track_caller]
fn check(fixture: &Fixture, sql: &str, expected: &str) {
    let text = crate::show(fixture.plan("tpch", sql), print_plan) + &warnings(fixture);
    assert!(text.contains(expected), "{sql}: expected {expected}\n{text}");
}

fn hinted(sql: &str, hints: &str) -> String {
    sql.replacen("SELECT", &format!("SELECT /*+ {hints} */"), 1)
}

#[test]
fn long_scans_read_columns_and_short_reads_do_not() {
    let fixture = with_replicas(1);
    for (sql, expected) in [
        (SUM, "cop[tiflash]"),
        (JOIN, "cop[tiflash]  table:lineitem"),
        ("SELECT COUNT(*) FROM test.parts", "cop[tiflash]"),
        ("SELECT * FROM orders WHERE o_custkey = 7 LIMIT 10", "cop[tiflash]"),
        ("SELECT * FROM orders WHERE o_orderkey = 7", "Point_Get"),
        ("SELECT * FROM orders LIMIT 10", "the row store is cheaper"),
        ("SELECT * FROM orders ORDER BY o_orderkey DESC LIMIT 10", "the row store is cheaper"),
        ("SELECT c FROM test.sbtest1 WHERE k = 7", "IndexLookUp"),
        ("SELECT c FROM test.sbtest1 WHERE id BETWEEN 7 AND 106", "the row store is cheaper"),
        ("SELECT l_tax FROM nation JOIN lineitem ON l_orderkey = n_nationkey", "IndexJoin"),
        ("SELECT SUM(k) FROM test.sbtest1 FORCE INDEX (k_1)", "a hint selects an index"),
        ("SELECT SUM(v) FROM test.u", "still being built"),
        ("SELECT * FROM orders FOR UPDATE", "changes or locks the rows"),
        ("DELETE FROM orders WHERE o_custkey = 7", "changes or locks the rows"),
    ] {
        check(&fixture, sql, expected);
    }
}

#[test]
fn a_write_prefers_an_index_to_a_scan_that_locks_the_table() {
    let search = "SELECT SUM(id) FROM test.sbtest1 WHERE k > 7";
    let join = "SELECT SUM(o_totalprice) FROM orders JOIN test.sbtest1 ON id = o_custkey WHERE k > 7";
    for stores in [1, 4] {
        let mut fixture = with_replicas(stores);
        for query in [search, join] {
            fixture.eval.in_dml = false;
            check(&fixture, query, "[tiflash]  table:sbtest1");
            fixture.eval.in_dml = true;
            check(&fixture, &format!("INSERT INTO test.heap (x) {query}"), "index:k_1");
        }
        check(&fixture, &format!("INSERT INTO test.heap (x) {SUM}"), "[tiflash]  table:orders");
    }
}

#[test]
fn a_cached_plan_reads_columns_unless_its_parameters_select_keys() {
    let mut fixture = with_replicas(1);
    fixture.vars.keep_parameters = true;
    fixture.param_types = vec![FieldType::int(); 2];
    fixture.eval.params = vec![Datum::Int(1), Datum::Int(100)].into();
    check(&fixture, &format!("{SUM} WHERE o_custkey > ?"), "cop[tiflash]");
    let short = "SELECT c FROM test.sbtest1 WHERE id BETWEEN ? AND ?";
    check(&fixture, short, "the row store is cheaper");
    assert!(fixture.plan("test", short).unwrap().cacheable);
    assert!(!fixture.plan("test", "SELECT c FROM sbtest1 WHERE id > ?").unwrap().cacheable);
    assert!(
        fixture.plan("test", "SELECT c FROM sbtest1 WHERE id > ? ORDER BY id LIMIT 9").unwrap().cacheable
    );
}

#[test]
fn a_long_or_is_not_evaluated_on_all_rows_if_an_index_has_its_ranges() {
    let ranges = Vec::from_iter((0..500).map(|at| format!("k BETWEEN {0} AND {0} + 3", at * 50)));
    let sql = format!("SELECT COUNT(*) FROM test.sbtest1 WHERE {}", ranges.join(" OR "));
    check(&with_replicas(1), &sql, "index:k_1");
}

#[test]
fn storage_hints_take_effect_or_warn() {
    let fixture = with_replicas(1);
    for (sql, engines, expected) in [
        (JOIN, "tiflash[orders], tikv[lineitem]", "a hint selects the row store"),
        ("SELECT * FROM orders WHERE o_orderkey = 7", "tiflash[orders]", "cop[tiflash]"),
        ("SELECT * FROM test.t", "tiflash[t]", "ignored: the table has no columnar replica"),
        (SUM, "tiflash[orders], tikv[orders]", "excludes the row store"),
        (SUM, "tiflash[other]", "there is no table 'other'"),
        (SUM, "disk[orders]", "not a storage engine"),
    ] {
        check(&fixture, &hinted(sql, &format!("READ_FROM_STORAGE({engines})")), expected);
    }
}

#[test]
fn isolation_leaves_only_the_listed_engines() {
    let mut fixture = with_replicas(1);
    fixture.vars.engines_mut().reads_rows = false;
    check(&fixture, "SELECT * FROM orders WHERE o_orderkey = 7", "cop[tiflash]");
    check(&fixture, "SELECT l_tax FROM nation JOIN lineitem ON l_orderkey = n_nationkey", "HashJoin");
    check(&fixture, "SELECT * FROM test.t", "error 1815: Internal : No access path for table 't'");
    check(&fixture, "UPDATE test.t SET a = 1 WHERE id = 1", "Point_Get");
    fixture.vars.engines_mut().reads_columns = false;
    check(&fixture, SUM, "valid values can be 'tikv, tiflash'");
    fixture.vars.engines_mut().reads_rows = true;
    check(&fixture, SUM, "tidb_isolation_read_engines excludes the replica");
}

#[test]
fn mpp_is_chosen_for_large_joins_on_several_stores() {
    let mut fixture = with_replicas(4);
    check(&fixture, JOIN, "mpp[tiflash]");
    check(&fixture, SUM, "cop[tiflash]");
    check(&fixture, "SELECT n_name FROM nation JOIN region ON n_regionkey = r_regionkey", "root  inner join");
    fixture.vars.engines_mut().allows_mpp = false;
    check(&fixture, JOIN, "cop[tiflash]");
    check(&fixture, &hinted(JOIN, "SHUFFLE_JOIN(orders)"), "tidb_allow_mpp is off");
}

#[test]
fn own_writes_are_merged_on_the_sql_node() {
    let mut fixture = with_replicas(1);
    fixture.vars.engines_mut().enforces_mpp = true;
    fixture.dirty = fixture.plan("tpch", SUM).unwrap().scanned_tables();
    for expected in ["UnionScan", "cop[tiflash]  table:orders", "mpp[tiflash]  table:lineitem", "has written"]
    {
        check(&fixture, JOIN, expected);
    }
}

#[test]
fn all_joins_of_tpch_can_run_on_the_stores() {
    let mut fixture = with_replicas(4);
    fixture.vars.engines_mut().enforces_mpp = true;
    fixture.vars.inline_common_tables = true;
    for sql in TPCH {
        let text = print_plan(&fixture.plan("tpch", sql).unwrap());
        assert_eq!(text.matches(" root  data:").count(), 1, "{text}");
        assert_eq!(warnings(&fixture), "");
    }
}

#[test]
fn the_hints_of_a_plan_reproduce_its_engines_and_exchanges() {
    let fixture = with_replicas(1);
    let root = |hints: &str| fixture.plan("tpch", &hinted(JOIN, hints)).unwrap().root;
    let mut seen = vec![fingerprint(&root(""))];
    for hints in ["SHUFFLE_JOIN(orders)", "BROADCAST_JOIN(orders)", "READ_FROM_STORAGE(tikv[orders])"] {
        let plan = root(hints);
        assert_eq!(fingerprint(&root(&hints_of(&plan))), fingerprint(&plan), "{hints}");
        assert!(!seen.contains(&fingerprint(&plan)), "{hints}");
        seen.push(fingerprint(&plan));
    }
}
