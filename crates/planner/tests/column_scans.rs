//! Plans that depend on whether a table is expected in the column cache.

use std::sync::Arc;

use tidewater_stats::TableStats;

use crate::fixture::Fixture;
use crate::print_plan;

const MANY_KEYS: &str = "SELECT SUM(l_tax) FROM part JOIN lineitem ON l_orderkey = p_partkey";

fn analyzed(change: fn(&mut TableStats)) -> Fixture {
    let mut fixture = Fixture::new();
    for stats in fixture.stats.values_mut().map(Arc::make_mut) {
        stats.pseudo = false;
        change(stats);
    }
    fixture
}

fn plan(fixture: &Fixture, sql: &str) -> String {
    print_plan(&fixture.plan("tpch", sql).unwrap())
}

#[test]
fn a_scan_replaces_many_lookups_only_in_cached_columns() {
    let mut fixture = analyzed(|_| {});
    assert!(plan(&fixture, MANY_KEYS).contains("HashJoin"));
    let few_keys = "SELECT SUM(l_tax) FROM nation JOIN lineitem ON l_orderkey = n_nationkey";
    assert!(plan(&fixture, few_keys).contains("IndexJoin"));
    fixture.vars.cost_factors = fixture.vars.cost_factors.with_column_cache(1 << 20);
    assert!(plan(&fixture, MANY_KEYS).contains("IndexJoin"));
    let written = analyzed(|stats| stats.modify_count = stats.row_count / 100.0);
    assert!(plan(&written, MANY_KEYS).contains("IndexJoin"));
}

#[test]
fn frequent_null_keys_are_dropped_unless_the_join_keeps_them() {
    let fixture =
        analyzed(|stats| stats.columns.values_mut().for_each(|own| own.null_count = stats.row_count / 2.0));
    let dropped = |join: &str, operator: &str| {
        let sql =
            format!("SELECT s_name FROM supplier {join} customer ON s_nationkey {operator} c_nationkey");
        plan(&fixture, &sql).matches("─Selection").count()
    };
    assert_eq!([dropped("JOIN", "="), dropped("LEFT JOIN", "="), dropped("JOIN", "<=>")], [2, 1, 0]);
}

#[test]
fn many_groups_in_key_order_need_no_hash_table() {
    let fixture = analyzed(|_| {});
    let streams = |key: &str| {
        plan(&fixture, &format!("SELECT SUM(l_tax) FROM lineitem GROUP BY {key}")).contains("data:StreamAgg")
    };
    assert_eq!([streams("l_orderkey"), streams("l_partkey")], [true, false]);
}
