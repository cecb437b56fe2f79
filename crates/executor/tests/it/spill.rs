//! Under a quota that its rows pass many times, an operator gives what it gives in memory.

use futures::executor::block_on;
use tidewater_executor::internal::Pool;
use tidewater_executor::{
    BoxedOperator, BuildSide, ExecContext, ExecError, HashAggregate, HashJoin, HashJoinSpec, JoinKey,
    JoinKind, MemoryTracker, Projection, RecursionSpec, RecursiveUnion, Run, SharedScan, SharedTable, Sort,
    SortKey, SpillStore, StreamAggregate, TopN, Window, WindowSpec,
};
use tidewater_expr::{AggregateCall, AggregateFunction, Expr, Frame, FrameBound, SortItem, WindowCall};
use tidewater_resource::internal::memory::{Budget, Pressure};
use tidewater_types::{Datum, Decimal, FieldType};

use crate::support::{Row, call, column, context, int, nullable, run, sorted, try_run, values};

const QUOTA: u64 = 12_000;

/// A key with so many values, of which 0 is NULL; the row's number; the key as a text.
fn input(ctx: &ExecContext, count: i64, keys: i64) -> BoxedOperator {
    let row = |number: i64| {
        let key = (number * 7919 + 1) % keys;
        vec![
            nullable((key != 0).then_some(key)),
            Datum::Int(number),
            Datum::Bytes(format!("key {key}").into_bytes()),
        ]
    };
    values(
        ctx,
        &[FieldType::int(), FieldType::int(), FieldType::string()],
        &(0..count).map(row).collect::<Vec<_>>(),
    )
}

fn tight(folder: &std::path::Path, disk: &MemoryTracker) -> ExecContext {
    let spill = Some(SpillStore { folder: folder.into(), disk: disk.clone() });
    ExecContext { memory: MemoryTracker::with_quota("test", QUOTA), spill, ..context() }
}

/// The rows in memory, and with spilling.
fn both(operator: impl Fn(&ExecContext) -> BoxedOperator) -> (Vec<Row>, Vec<Row>) {
    let (folder, disk) = (tempfile::tempdir().unwrap(), MemoryTracker::unlimited("disk"));
    let ctx = tight(folder.path(), &disk);
    let spilled = run(operator(&ctx));
    assert!(disk.consumed_max() > 0, "nothing was spilled");
    assert_eq!(
        (ctx.memory.consumed(), disk.consumed(), folder.path().read_dir().unwrap().count()),
        (0, 0, 0)
    );
    (run(operator(&context())), spilled)
}

#[test]
fn sorts_stay_stable_through_merges_of_merges() {
    let keys = || vec![SortKey::descending(int(0))];
    let (plain, spilled) = both(|ctx| Box::new(Sort::new(ctx, input(ctx, 4000, 50), keys())));
    assert_eq!(plain, spilled);
    let (_, top) = both(|ctx| Box::new(TopN::new(ctx, input(ctx, 4000, 50), keys(), 700, 900)));
    assert_eq!(plain[700..1600], top);
}

/// A context without a quota, in a process that has 8 MiB.
fn budgeted(folder: &std::path::Path, level: Pressure) -> (ExecContext, &'static Budget, MemoryTracker) {
    let budget: &'static Budget = Box::leak(Box::default());
    budget.set_limit(8 << 20);
    budget.observe(budget.threshold(level));
    let (memory, disk) =
        (Pool::new("test", u64::MAX, budget).tracker().clone(), MemoryTracker::unlimited("disk"));
    let spill = Some(SpillStore { folder: folder.into(), disk: disk.clone() });
    (ExecContext { memory, spill, ..ExecContext::default() }, budget, disk)
}

fn sort(ctx: &ExecContext, count: i64) -> BoxedOperator {
    Box::new(Sort::new(ctx, input(ctx, count, 50), vec![SortKey::descending(int(0))]))
}

#[test]
fn pressure_makes_a_sort_spill_below_its_quota() {
    let (folder, plain) = (tempfile::tempdir().unwrap(), run(sort(&ExecContext::default(), 9000)));
    for level in [Pressure::None, Pressure::Spill] {
        let (ctx, _, disk) = budgeted(folder.path(), level);
        // Few rows at a time, so that there are more runs than one merge may read.
        let ctx = ExecContext { max_chunk_rows: 300, ..ctx };
        assert_eq!(run(sort(&ctx, 9000)), plain);
        assert_eq!(disk.consumed_max() > 0, level == Pressure::Spill);
        assert!(level == Pressure::None || ctx.memory.consumed_max() < 128 << 10);
    }
}

#[test]
fn sorts_that_are_read_slowly_stay_within_the_budget_and_give_way() {
    let folder = tempfile::tempdir().unwrap();
    let (ctx, budget, disk) = budgeted(folder.path(), Pressure::None);
    let read = |sort: &mut BoxedOperator| block_on(sort.next()).unwrap().map_or(0, |chunk| chunk.num_rows());
    let mut sorts: Vec<_> = (0..8).map(|_| sort(&ctx, 9000)).collect();
    for sort in &mut sorts {
        block_on(sort.open()).unwrap();
    }
    let mut rows: usize = sorts.iter_mut().map(read).sum();
    assert!(disk.consumed() > 0 && (1..budget.room() / 2).contains(&ctx.memory.consumed()));
    budget.observe(budget.threshold(Pressure::Spill));
    rows += sorts.iter_mut().map(read).sum::<usize>();
    assert_eq!(ctx.memory.consumed(), 0);
    while let more @ 1.. = sorts.iter_mut().map(read).sum::<usize>() {
        rows += more;
    }
    assert_eq!(rows, 8 * 9000);
}

#[test]
fn long_computed_strings_come_in_chunks_that_fit_the_budget() {
    let folder = tempfile::tempdir().unwrap();
    let (ctx, ..) = budgeted(folder.path(), Pressure::None);
    let repeated = |ctx: &ExecContext| -> BoxedOperator {
        let text = call(ctx, "repeat", vec![column(2, FieldType::string()), Expr::int(500)]);
        Box::new(Projection::new(ctx, input(ctx, 1000, 50), vec![int(1), text]))
    };
    let chunks = block_on(tidewater_executor::collect(repeated(&ctx).as_mut())).unwrap();
    assert!(chunks.iter().all(|chunk| chunk.memory_size() < 300 << 10));
    assert!(run(repeated(&ctx)) == run(repeated(&ExecContext::default())));
}

#[test]
fn groups_are_whole_with_every_layout_of_keys() {
    for keys in [vec![int(0)], vec![int(0), int(0)], vec![column(2, FieldType::string())]] {
        let (plain, spilled) = both(|ctx| {
            let calls = [AggregateFunction::Sum, AggregateFunction::FirstRow]
                .map(|function| AggregateCall::new(function, vec![int(1)], false, &ctx.eval).unwrap());
            Box::new(HashAggregate::new(ctx, input(ctx, 3000, 1200), keys.clone(), calls.to_vec()).unwrap())
        });
        assert_eq!(sorted(plain), sorted(spilled));
    }
}

#[test]
fn distinct_values_of_few_groups_go_to_disk() {
    use AggregateFunction::{ApproxCountDistinct, Count, Sum};
    let text = || column(2, FieldType::string());
    let calls = [(Count, vec![int(0), text()]), (Sum, vec![int(0)]), (ApproxCountDistinct, vec![text()])]
        .map(|(function, args)| AggregateCall::new(function, args, true, &context().eval).unwrap());
    let expected = [Datum::Int(699), Datum::Decimal(Decimal::from_i64(699 * 350)), Datum::Int(700)];
    for keys in [vec![], vec![call(&context(), "gt", vec![int(1), Expr::int(1000)])]] {
        let rows = |ctx: &ExecContext| input(ctx, 2000, 700);
        let (plain, hashed) =
            both(|ctx| Box::new(HashAggregate::new(ctx, rows(ctx), keys.clone(), calls.to_vec()).unwrap()));
        let (_, streamed) =
            both(|ctx| Box::new(StreamAggregate::new(ctx, rows(ctx), keys.clone(), calls.to_vec()).unwrap()));
        assert_eq!((&hashed, &streamed), (&plain, &plain));
        assert_eq!(plain[keys.len()][..3], expected);
    }
}

#[test]
fn group_concat_holds_little_more_than_its_result() {
    let ctx = ExecContext { memory: MemoryTracker::with_quota("test", 8 * QUOTA), ..context() };
    let mut concat =
        AggregateCall::new(AggregateFunction::GroupConcat, vec![int(1)], false, &ctx.eval).unwrap();
    concat.order_by.push(SortItem { expr: int(0), descending: true });
    let rows =
        run(Box::new(HashAggregate::new(&ctx, input(&ctx, 20_000, 500), Vec::new(), vec![concat]).unwrap()));
    let mut numbers: Vec<i64> = (0..20_000).rev().collect();
    numbers.sort_by_key(|number| -((number * 7919 + 1) % 500));
    let whole = numbers.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
    assert_eq!(rows, [[Datum::Bytes(whole[..1024].into())]]);
}

#[test]
fn a_recursion_ends_at_rows_that_are_on_disk() {
    let (plain, spilled) = both(|ctx| {
        let next = call(ctx, "least", vec![call(ctx, "plus", vec![int(1), Expr::int(7)]), Expr::int(1400)]);
        let (of_round, next) = (ctx.clone(), vec![int(0), next, column(2, FieldType::string())]);
        let factory = Box::new(move |rows: std::sync::Arc<Run>| {
            Ok(Box::new(Projection::new(&of_round, rows.scan(&of_round), next.clone())) as BoxedOperator)
        });
        let first = input(ctx, 14, 7);
        let spec = RecursionSpec { schema: first.schema().to_vec(), distinct: true, rounds_max: 1000 };
        Box::new(RecursiveUnion::new(ctx, first, factory, spec))
    });
    assert_eq!((plain.len(), plain), (1407, spilled));
}

#[test]
fn frames_reach_rows_that_are_on_disk() {
    let (ctx, text) = (context(), || column(2, FieldType::string()));
    let by = |distance| FrameBound::Value {
        key: int(1),
        limit: call(&ctx, "plus", vec![int(1), Expr::int(distance)]),
    };
    let aggregate = |function, arg, start, end| {
        WindowCall::Aggregate(
            AggregateCall::new(function, vec![arg], false, &ctx.eval).unwrap(),
            Frame { start, end },
        )
    };
    for call in [
        aggregate(AggregateFunction::Avg, int(0), FrameBound::Rows(-2900), FrameBound::Unbounded),
        aggregate(AggregateFunction::Max, text(), by(-9), by(5)),
        WindowCall::LastValue(text(), Frame { start: by(-300), end: by(-200) }),
        WindowCall::Shifted { value: text(), offset: 1000, default: text() },
    ] {
        let spec = WindowSpec {
            partition_by: Vec::new(),
            order_by: vec![SortKey::ascending(int(1))],
            calls: vec![call],
        };
        let (plain, spilled) = both(|ctx| Box::new(Window::new(ctx, input(ctx, 4000, 900), spec.clone())));
        assert_eq!(plain, spilled);
    }
}

fn check_join(spec: &HashJoinSpec, left: (i64, i64), right: (i64, i64)) {
    let (plain, spilled) = both(|ctx| {
        Box::new(
            HashJoin::new(ctx, input(ctx, left.0, left.1), input(ctx, right.0, right.1), spec.clone())
                .unwrap(),
        )
    });
    assert_eq!(sorted(plain), sorted(spilled), "{spec:?}");
}

fn join(kind: JoinKind) -> HashJoinSpec {
    let other_conditions = vec![call(&context(), "gt", vec![int(1), int(4)])];
    HashJoinSpec {
        kind,
        build: BuildSide::Right,
        keys: vec![JoinKey::equal(int(0), int(0))],
        null_aware_keys: Vec::new(),
        other_conditions,
    }
}

#[test]
fn joins_of_every_kind_split_by_keys() {
    use JoinKind::*;
    for kind in [Inner, LeftOuter, RightOuter, Semi, AntiSemi, LeftOuterSemi] {
        check_join(&join(kind), (600, 900), (2500, 700));
    }
}

#[test]
fn joins_split_where_keys_do_not() {
    for kind in [JoinKind::Inner, JoinKind::LeftOuter, JoinKind::RightOuter] {
        check_join(&join(kind), (20, 3), (600, 2));
        check_join(&HashJoinSpec { keys: Vec::new(), ..join(kind) }, (20, 3), (300, 2));
    }
}

#[test]
fn a_semi_join_holds_one_row_of_a_key() {
    let spec = HashJoinSpec { other_conditions: Vec::new(), ..join(JoinKind::LeftOuterSemi) };
    check_join(&spec, (9, 9), (3000, 3));
    let pair = [int(0), column(2, FieldType::string())].map(|key| JoinKey::equal(key.clone(), key));
    for (null_aware_keys, matches) in [(pair.to_vec(), 2), (Vec::new(), 9)] {
        let ctx = ExecContext { memory: MemoryTracker::with_quota("test", QUOTA), ..context() };
        let spec = HashJoinSpec { keys: Vec::new(), null_aware_keys, ..spec.clone() };
        let rows = run(Box::new(HashJoin::new(&ctx, input(&ctx, 9, 9), input(&ctx, 3000, 3), spec).unwrap()));
        assert_eq!(rows.iter().filter(|row| row[3] == Datum::Int(1)).count(), matches);
    }
}

#[test]
fn not_in_knows_of_a_null_in_another_partition() {
    let plain = join(JoinKind::AntiLeftOuterSemi);
    let spec =
        HashJoinSpec { keys: Vec::new(), null_aware_keys: plain.keys, other_conditions: Vec::new(), ..plain };
    check_join(&spec, (900, 900), (500, 500));
    check_join(&spec, (900, 900), (500, i64::MAX));
}

#[test]
fn windows_and_common_tables_keep_their_rows_on_disk() {
    let spec =
        WindowSpec { partition_by: Vec::new(), order_by: Vec::new(), calls: vec![WindowCall::Ntile(7)] };
    let (plain, spilled) = both(|ctx| Box::new(Window::new(ctx, input(ctx, 2000, 9), spec.clone())));
    assert_eq!(plain, spilled);
    let (plain, spilled) = both(|ctx| {
        Box::new(SharedScan::new(
            ctx,
            SharedTable::new(ctx, input(ctx, 2000, 9)),
            vec![1],
            vec![FieldType::int()],
        ))
    });
    assert_eq!(plain, spilled);
}

#[test]
fn a_full_or_missing_disk_is_an_error() {
    let (folder, disk) = (tempfile::tempdir().unwrap(), MemoryTracker::with_quota("disk", 5000));
    let sort = |ctx: ExecContext| {
        try_run(Box::new(Sort::new(&ctx, input(&ctx, 2000, 9), vec![SortKey::ascending(int(0))])))
    };
    assert!(matches!(sort(tight(folder.path(), &disk)), Err(ExecError::DiskQuotaExceeded)));
    assert!(matches!(sort(tight(&folder.path().join("missing"), &disk)), Err(ExecError::Spill(_))));
    assert_eq!(disk.consumed(), 0);
}
