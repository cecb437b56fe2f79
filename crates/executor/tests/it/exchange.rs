//! An exchange gives what the operator would give alone, whatever the workers do at once.

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{
    BoxedOperator, BuildSide, Exchange, ExecContext, ExecError, HashAggregate, HashJoin, HashJoinSpec,
    JoinKey, JoinKind, Operator, Sort, SortKey, collect,
};
use tidewater_expr::{AggregateCall, AggregateFunction};
use tidewater_types::{Datum, FieldType};

use crate::support::{Row, int, sorted, values};

/// More than an exchange only collects.
const MANY_ROWS: i64 = 40_000;

fn rows(count: i64, distinct: i64) -> Vec<Row> {
    let key = |number: i64| if number % 97 == 0 { Datum::Null } else { Datum::Int(number % distinct) };
    (0..count).map(|number| vec![key(number), Datum::Int(number)]).collect()
}

pub fn run(mut operator: BoxedOperator) -> Result<Vec<Row>, ExecError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(3).enable_time().build();
    let schema = operator.schema().to_vec();
    let chunks = runtime.expect("a runtime").block_on(collect(&mut *operator))?;
    Ok(chunks.iter().flat_map(|chunk| (0..chunk.num_rows()).map(|row| chunk.row(row, &schema))).collect())
}

fn input(ctx: &ExecContext, rows: &[Row]) -> BoxedOperator {
    values(ctx, &[FieldType::int(), FieldType::int()], rows)
}

fn counts(ctx: &ExecContext) -> Vec<AggregateCall> {
    vec![AggregateCall::new(AggregateFunction::Count, vec![int(1)], false, &ctx.eval).expect("well typed")]
}

fn count_groups(ctx: &ExecContext, [child]: [BoxedOperator; 1]) -> Result<BoxedOperator, ExecError> {
    Ok(Box::new(HashAggregate::new(ctx, child, vec![int(0)], counts(ctx))?))
}

#[test]
fn groups_are_whole() {
    let ctx = ExecContext::default();
    for (count, distinct) in [(MANY_ROWS, 1_000), (MANY_ROWS, 1), (100, 10), (0, 1)] {
        let rows = rows(count, distinct);
        let alone = count_groups(&ctx, [input(&ctx, &rows)]).unwrap();
        let shared = Exchange::by_groups(&ctx, input(&ctx, &rows), &[int(0)], 3, count_groups).unwrap();
        assert_eq!(sorted(run(Box::new(shared)).unwrap()), sorted(run(alone).unwrap()), "{count} rows");
    }
    assert_eq!(ctx.memory.consumed(), 0);
}

fn join(kind: JoinKind, build: BuildSide) -> HashJoinSpec {
    let keys = vec![JoinKey::equal(int(0), int(0))];
    HashJoinSpec { kind, build, keys, null_aware_keys: Vec::new(), other_conditions: Vec::new() }
}

#[test]
fn joins_find_the_same_pairs() {
    let ctx = ExecContext::default();
    let (large, small) = (rows(MANY_ROWS, 30_000), rows(500, 400));
    for kind in
        [JoinKind::Inner, JoinKind::LeftOuter, JoinKind::RightOuter, JoinKind::Semi, JoinKind::AntiSemi]
    {
        for (left, right) in [(&large, &small), (&small, &large)] {
            let spec = join(kind, BuildSide::Right);
            let sides = || (input(&ctx, left), input(&ctx, right));
            let alone = HashJoin::new(&ctx, sides().0, sides().1, spec.clone()).unwrap();
            let inner = spec.clone();
            let worker = move |ctx: &ExecContext, [left, right]: [BoxedOperator; 2]| {
                Ok(Box::new(HashJoin::new(ctx, left, right, inner.clone())?) as BoxedOperator)
            };
            let shared = Exchange::by_join_keys(&ctx, sides().0, sides().1, &spec, 3, worker).unwrap();
            assert_eq!(
                sorted(run(Box::new(shared)).unwrap()),
                sorted(run(Box::new(alone)).unwrap()),
                "{kind:?}"
            );
        }
    }
}

#[test]
fn sorted_parts_are_merged() {
    let ctx = ExecContext::default();
    for count in [MANY_ROWS, 50, 0] {
        let rows = rows(count, 700);
        let keys = || vec![SortKey::descending(int(0)), SortKey::ascending(int(1))];
        assert!(Exchange::can_merge_by(&keys()));
        let alone = Sort::new(&ctx, input(&ctx, &rows), keys());
        let worker = move |ctx: &ExecContext, [rows]: [BoxedOperator; 1]| {
            Ok(Box::new(Sort::new(ctx, rows, keys())) as BoxedOperator)
        };
        let shared = Exchange::in_turn(&ctx, input(&ctx, &rows), 3, worker).unwrap().merged_by(keys());
        assert_eq!(run(Box::new(shared)).unwrap(), run(Box::new(alone)).unwrap(), "{count} rows");
    }
}

/// Fails after the rows of its child.
struct Failing(BoxedOperator);

#[async_trait]
impl Operator for Failing {
    fn schema(&self) -> &[FieldType] {
        self.0.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.0.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.0.next().await?.map_or(Err(ExecError::MoreThanOneRow), |chunk| Ok(Some(chunk)))
    }

    async fn close(&mut self) {
        self.0.close().await;
    }
}

#[test]
fn an_input_that_fails_gives_its_error_and_no_short_answer() {
    let ctx = ExecContext::default();
    let failing = || Box::new(Failing(input(&ctx, &rows(MANY_ROWS, 10))));
    let by_keys = Exchange::by_groups(&ctx, failing(), &[int(0)], 3, count_groups);
    for shared in [by_keys, Exchange::in_turn(&ctx, failing(), 3, count_groups)] {
        assert!(matches!(run(Box::new(shared.unwrap())), Err(ExecError::MoreThanOneRow)));
    }
}

#[test]
fn a_kill_reaches_all_workers() {
    let ctx = ExecContext::default();
    let worker = |ctx: &ExecContext, inputs| {
        ctx.kill.kill_query();
        count_groups(ctx, inputs)
    };
    let shared = Exchange::by_groups(&ctx, input(&ctx, &rows(MANY_ROWS, 10)), &[int(0)], 3, worker).unwrap();
    assert!(matches!(run(Box::new(shared)), Err(ExecError::Killed)));
}
