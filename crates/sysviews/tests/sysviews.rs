//! The registry, filters and built-in views against the planner. `tidewater-session` tests the rows.

use tidewater_catalog::{InfoSchema, InfoSchemaBuilder};
use tidewater_expr::EvalContext;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_planner::{PhysicalPlan, Plan, PlanContext};
use tidewater_sysviews::{Filter, Registry, Rows, VirtualTable};
use tidewater_types::TimeZone;

fn schema() -> InfoSchema {
    let mut builder = InfoSchemaBuilder::new();
    Registry::built_in().add_to(&mut builder);
    builder.build(1)
}

fn plan(sql: &str, eval: &EvalContext) -> Plan {
    let statement =
        parse_one(sql, &ParserOptions::default()).unwrap_or_else(|error| panic!("{sql}: {error}")).statement;
    let context = PlanContext {
        current_db: Some("information_schema"),
        eval,
        info_schema: &schema(),
        stats: &tidewater_stats::PseudoStats,
        vars: Default::default(),
        param_types: &[],
        system_variable: &|_, _| None,
        dirty_tables: &|_| false,
    };
    tidewater_planner::plan(&statement, &context).unwrap_or_else(|error| panic!("{sql}: {error}"))
}

fn filter(sql: &str) -> Filter {
    let mut eval = EvalContext::new(0);
    eval.time_zone = TimeZone::parse("Europe/Berlin").unwrap();
    let plan = plan(sql, &eval);
    let mut node: &PhysicalPlan = &plan.root;
    loop {
        match node {
            PhysicalPlan::VirtualTableScan(scan) => return Filter::of_scan(scan, &eval),
            parent => node = parent.children()[0],
        }
    }
}

#[test]
fn text_filters_follow_the_collation_and_ignore_other_conditions() {
    for (condition, expected) in [
        ("table_name = 'a'", "a A ä"),
        ("'B ' = table_name", "b"),
        ("table_name IN ('c', NULL, 'b')", "b c"),
        ("table_name IN ('c', 'b') AND table_name IN ('a', 'b')", "b"),
        ("table_name = 'b' OR table_schema = 'x'", "a A ä b c"),
        ("table_name NOT IN ('a', 'b')", "a A ä b c"),
        ("table_name IN ('b', table_schema)", "a A ä b c"),
        ("table_name = 0", "a A ä b c"),
    ] {
        let filter = filter(&format!("SELECT data_type FROM columns WHERE {condition}"));
        let admitted =
            ["a", "A", "ä", "b", "c"].into_iter().filter(|name| filter.admits_text("TABLE_NAME", name));
        assert_eq!(admitted.collect::<Vec<_>>().join(" "), expected, "{condition}");
        assert!(filter.reads("data_type") && filter.reads("table_name") && !filter.reads("extra"));
    }
}

#[test]
fn integer_filters_survive_the_transfer_to_another_node() {
    let sent = filter("SELECT 1 FROM processlist WHERE id IN (18446744073709551615, 7)");
    let received: Filter = serde_json::from_str(&serde_json::to_string(&sent).unwrap()).unwrap();
    assert_eq!(
        [7, 8, -1, u64::MAX.into()].map(|id| received.admits_int("ID", id)),
        [true, false, false, true]
    );
}

#[test]
fn time_ranges_cover_both_readings_of_an_ambiguous_local_time() {
    let seconds = |condition: &str| {
        let range = filter(&format!("SELECT 1 FROM cluster_log WHERE {condition}")).time_range("TIME");
        [range.start() / 1_000_000, range.end() / 1_000_000]
    };
    assert_eq!(
        seconds("time BETWEEN '2024-01-01 01:00:00' AND '2024-01-01 01:00:09'"),
        [1_704_067_200, 1_704_067_209]
    );
    assert_eq!(seconds("time = '2024-10-27 02:30:00'"), [1_729_989_000, 1_729_992_600]);
    assert_eq!(seconds("NOW() + INTERVAL 1 MINUTE < time"), [60, i64::MAX / 1_000_000]);
}

#[test]
fn built_in_databases_list_only_views_and_all_are_valid() {
    let schema = schema();
    for table in schema.tables("sys").chain(schema.tables("metrics_schema")) {
        let view = table.view.as_ref().expect("a dump would copy the rows of a table");
        let columns = plan(&view.select, &EvalContext::default()).root.field_types();
        assert_eq!(columns.len(), table.columns.len(), "{}", table.name);
    }
    assert!(
        schema.table("sys", "x$statement_analysis").is_some() && schema.table("sys", "x$version").is_none()
    );
}

#[test]
#[should_panic = "registered twice"]
fn a_name_cannot_be_registered_twice() {
    let table = VirtualTable::new("information_schema", "cluster_tidb_trx", &[], Rows::Empty);
    Registry::clone(&Registry::built_in()).register(table);
}
