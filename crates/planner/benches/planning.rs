//! How long planning takes.

#[path = "../tests/fixture.rs"]
mod fixture;
#[path = "../tests/statements.rs"]
mod statements;

use criterion::{Criterion, criterion_group, criterion_main};
use fixture::Fixture;

/// The server's allocator: planning is mostly small allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn planning(criterion: &mut Criterion) {
    let fixture = Fixture::new();
    let statements: Vec<_> = fixture::TPCH.iter().map(|sql| fixture::parse(sql)).collect();
    criterion.bench_function("tpch_plan_all_22", |bencher| {
        bencher.iter(|| {
            fixture.with_context("tpch", |context| {
                for statement in &statements {
                    std::hint::black_box(tidewater_planner::plan(statement, context).expect("it has a plan"));
                }
            })
        });
    });
    let mut group = criterion.benchmark_group("tpch");
    for (number, statement) in (1..).zip(&statements) {
        group.bench_function(format!("q{number:02}"), |bencher| {
            bencher
                .iter(|| fixture.with_context("tpch", |context| tidewater_planner::plan(statement, context)));
        });
    }
    group.finish();
    for (name, sql) in [
        ("point_select", "SELECT c FROM sbtest1 WHERE id = 5"),
        ("point_update", "UPDATE sbtest1 SET k = k + 1 WHERE id = 5"),
    ] {
        let statement = fixture::parse(sql);
        criterion.bench_function(name, |bencher| {
            bencher.iter(|| {
                fixture.with_context("test", |context| tidewater_planner::point_plan(&statement, context))
            });
        });
    }
    let range = fixture::parse("SELECT c FROM sbtest1 WHERE id BETWEEN 10 AND 109 ORDER BY c");
    criterion.bench_function("range_select", |bencher| {
        bencher.iter(|| fixture.with_context("test", |context| tidewater_planner::plan(&range, context)));
    });
}

/// Each shape in two sizes: the second has ten times the members (or all that MySQL allows).
fn long_statements(criterion: &mut Criterion) {
    let fixture = Fixture::new();
    let mut group = criterion.benchmark_group("long_statements");
    group.sample_size(10);
    for (name, sql) in [
        ("left_join_6", statements::joins(6, "LEFT JOIN")),
        ("left_join_60", statements::joins(60, "LEFT JOIN")),
        ("inner_join_6", statements::joins(6, "JOIN")),
        ("inner_join_10", statements::joins(10, "JOIN")),
        ("inner_join_60", statements::joins(60, "JOIN")),
        ("where_join_60", statements::comma_joins(60)),
        ("in_list_10000", statements::in_list("id", 10_000)),
        ("in_list_100000", statements::in_list("id", 100_000)),
        ("in_list_of_index_100000", statements::in_list("a", 100_000)),
        ("and_1000", statements::conditions(1000, " AND ", |n| format!("a <> {n}"))),
        ("and_10000", statements::conditions(10_000, " AND ", |n| format!("a <> {n}"))),
        ("or_1000", statements::conditions(1000, " OR ", |n| format!("a = {n} AND b = {n}"))),
        ("or_10000", statements::conditions(10_000, " OR ", |n| format!("a = {n} AND b = {n}"))),
        ("union_300", statements::unions(300)),
        ("union_3000", statements::unions(3000)),
        ("subqueries_100", format!("SELECT {}", statements::nested(100, "(SELECT ", "1", ")"))),
    ] {
        let statement = fixture::parse(&sql);
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                fixture.with_context("test", |context| tidewater_planner::plan(&statement, context))
            });
        });
    }
}

criterion_group!(benches, planning, long_statements);
criterion_main!(benches);
