//! Runtime filters and shared join tables change the rows that are read, but not the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{
    BoxedOperator, BuildSide, Exchange, ExecContext, ExecError, HashAggregate, HashJoin, HashJoinSpec,
    JoinFilter, JoinKey, JoinKind, Operator, Projection, RuntimeFilter, SortKey, TopN,
};
use tidewater_types::FieldType;

use crate::exchange::run;
use crate::support::{Row, int, nullable, sorted, values};

/// Applies all filters that it receives, and counts the rows that it returns.
struct Leaf {
    rows: BoxedOperator,
    filters: Vec<(usize, RuntimeFilter)>,
    is_open: bool,
    returned: Arc<AtomicUsize>,
}

pub fn leaf(rows: BoxedOperator, returned: &Arc<AtomicUsize>) -> BoxedOperator {
    Box::new(Leaf { rows, filters: Vec::new(), is_open: false, returned: Arc::clone(returned) })
}

#[async_trait]
impl Operator for Leaf {
    fn schema(&self) -> &[FieldType] {
        self.rows.schema()
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        assert!(!self.is_open, "filters precede open");
        self.filters.push((column, filter.clone()));
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        assert!(!std::mem::replace(&mut self.is_open, true), "an operator is opened once");
        self.rows.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        assert!(self.is_open, "open precedes next");
        while let Some(mut chunk) = self.rows.next().await? {
            for (column, filter) in &self.filters {
                if let Some(filter) = filter.current() {
                    chunk = chunk.filter(&filter.mask(chunk.column(*column)).into());
                }
            }
            self.returned.fetch_add(chunk.num_rows(), Ordering::Relaxed);
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {}
}

/// Enough for an exchange to start workers.
const MANY: i64 = 18_000;

fn numbers(ctx: &ExecContext, count: i64, step: i64) -> BoxedOperator {
    let row = |row: i64| vec![nullable((row % 97 != 5).then_some(row * 7919 % count * step))];
    values(ctx, &[FieldType::int()], &(0..count).map(row).collect::<Vec<Row>>())
}

fn join(
    ctx: &ExecContext,
    kind: JoinKind,
    left: BoxedOperator,
    column: usize,
    right: BoxedOperator,
) -> HashJoin {
    let keys = vec![JoinKey::equal(int(column), int(0))];
    let spec = HashJoinSpec {
        kind,
        build: BuildSide::Right,
        keys,
        null_aware_keys: vec![],
        other_conditions: vec![],
    };
    HashJoin::new(ctx, left, right, spec).unwrap()
}

fn in_workers(ctx: &ExecContext, join: HashJoin) -> BoxedOperator {
    Box::new(Exchange::in_turn(ctx, Box::new(join), 3, |_, [rows]| Ok(rows)).unwrap())
}

#[test]
fn chains_of_shared_and_filtered_joins_equal_plain_ones() {
    use JoinKind::{AntiSemi, Inner, LeftOuter, LeftOuterSemi, RightOuter};
    let ctx = &ExecContext::default();
    let inputs = || [numbers(ctx, MANY, 1), numbers(ctx, 300, 100), numbers(ctx, 200, 150)];
    for (kind, column) in [
        (Inner, 1),
        (LeftOuter, 0),
        (LeftOuter, 1),
        (RightOuter, 0),
        (RightOuter, 1),
        (AntiSemi, 0),
        (LeftOuterSemi, 1),
    ] {
        let [a, b, c] = inputs();
        let expected = sorted(
            run(Box::new(join(ctx, RightOuter, Box::new(join(ctx, kind, a, 0, b)), column, c))).unwrap(),
        );
        for filter in [JoinFilter::Neither, JoinFilter::Probe] {
            let [a, b, c] = inputs().map(|rows| leaf(rows, &Arc::default()));
            let lower = in_workers(ctx, join(ctx, kind, a, 0, b).with_filter(filter));
            let upper = in_workers(ctx, join(ctx, RightOuter, lower, column, c).with_filter(filter));
            assert_eq!(sorted(run(upper).unwrap()), expected, "{kind:?} {column} {filter:?}");
        }
    }
    assert_eq!(ctx.memory.consumed(), 0);
}

#[test]
fn probe_keys_reach_the_leaf_below_a_parallel_aggregation() {
    let (ctx, returned) = (&ExecContext::default(), Arc::default());
    let group = |ctx: &ExecContext, [rows]: [BoxedOperator; 1]| {
        let rows = Box::new(Projection::new(ctx, rows, vec![int(0), int(0)]));
        Ok(Box::new(HashAggregate::new(ctx, rows, vec![int(1)], vec![])?) as BoxedOperator)
    };
    let groups =
        Exchange::by_groups(ctx, leaf(numbers(ctx, MANY, 1), &returned), &[int(0)], 3, group).unwrap();
    let join = join(ctx, JoinKind::Semi, numbers(ctx, 4, 10), 0, Box::new(groups));
    let rows = run(Box::new(join.with_filter(JoinFilter::Build { probe_rows_max: 100 }))).unwrap();
    assert_eq!((rows.len(), returned.load(Ordering::Relaxed)), (4, 4));
}

#[test]
fn a_top_n_bounds_its_input() {
    let ctx = &ExecContext::default();
    for key in [SortKey::ascending(int(0)), SortKey::descending(int(0))] {
        let returned = Arc::default();
        let top = |rows| run(Box::new(TopN::new(ctx, rows, vec![key.clone()], 3, 300))).unwrap();
        assert_eq!(top(leaf(numbers(ctx, MANY, -1), &returned)), top(numbers(ctx, MANY, -1)));
        assert!(returned.load(Ordering::Relaxed) < MANY as usize / 2);
    }
}
