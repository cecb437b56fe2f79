//! HashAggregate: GROUP BY through a hash table of groups.
//!
//! Each chunk's key columns become group numbers (see [`GroupTable`]), the aggregates' states take whole columns with
//! those numbers. Groups come out in order of first appearance.
//!
//! When memory runs short the table takes no new groups. Their rows go to partitions on disk, each of which is a pass
//! of its own afterwards. A group is whole in one pass, so no state is ever written out or merged.
//!
//! The first of two phases stops grouping if it finds mostly new keys, and passes each row on as a group of its own.

mod repeated_keys;

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray};
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::ExprError;
use tidewater_expr::internal::Pieces;
use tidewater_expr::{AggregateCall, AggregateFunction, AggregateMode, Expr};
use tidewater_types::FieldType;

use self::repeated_keys::RepeatedKeys;
use crate::aggregate_states::{AggregatePlan, AggregateStates, Groups};
use crate::context::{ChunkSizer, ExecContext};
use crate::error::ExecError;
use crate::group_table::{GroupTable, decoded};
use crate::handover::Handover;
use crate::keys::KeyKind;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::partitions::Partitions;
use crate::projection::project;
use crate::runtime_filter::{GroupFilters, RuntimeFilter, can_skip_rows};
use crate::spill::Run;

/// The group table may trade this fraction of the remaining quota for speed.
const SPARE_MEMORY_DIVISOR: u64 = 10;
/// Larger chunks are aggregated in slices, so that intermediate columns stay in the processor's cache.
const SLICE_ROWS: usize = 2048;
/// A first phase is judged once it has this many groups, and again whenever it has as many more.
const JUDGED_GROUPS: usize = 12_000;
/// It stops grouping if more than this percentage of the rows since the last judgement began a group.
const NEW_GROUPS_PERCENT_MAX: usize = 70;

/// Gives the aggregates' results, then the group-by columns (of each group's first row).
///
/// Without group-by columns there is exactly one row, even for no input. Partial mode gives partial columns.
pub struct HashAggregate {
    ctx: ExecContext,
    child: BoxedOperator,
    plan: AggregatePlan,
    filters: GroupFilters,
    memory: MemoryReservation,
    output: Option<Output>,
    /// Rows whose groups had no room, with the level of their pass.
    spilled: Vec<(u32, Arc<Run>)>,
    done: bool,
    groups_max: usize,
    grouping: Grouping,
    ungrouped: Pieces,
}

#[derive(PartialEq)]
enum Grouping {
    Required,
    Optional,
    Abandoned,
}

struct Output {
    groups: Groups,
    sizer: ChunkSizer,
}

impl HashAggregate {
    /// Groups `child` by `group_by`.
    pub fn new(
        ctx: &ExecContext,
        child: BoxedOperator,
        group_by: Vec<Expr>,
        aggregates: Vec<AggregateCall>,
    ) -> Result<HashAggregate, ExecError> {
        let memory = ctx.memory.child("HashAgg").reservation();
        let plan = AggregatePlan::new(group_by, aggregates);
        Ok(HashAggregate {
            ctx: ctx.clone(),
            child,
            plan,
            filters: GroupFilters::default(),
            memory,
            output: None,
            spilled: Vec::new(),
            done: false,
            groups_max: usize::MAX,
            grouping: Grouping::Required,
            ungrouped: Pieces::default(),
        })
    }

    /// Declares that a later aggregation merges the result, so that a group may come out more than once.
    pub(crate) fn first_phase(self) -> HashAggregate {
        // Over a network, even a small reduction is worth more than the time to find it.
        let is_optional = Handover::current().is_some()
            && self.plan.aggregates.iter().all(|call| call.mode != AggregateMode::Complete && !call.distinct);
        HashAggregate { grouping: if is_optional { Grouping::Optional } else { Grouping::Required }, ..self }
    }

    /// Stops reading once this many groups are known, if further rows cannot change them.
    pub(crate) fn limited_to(mut self, groups: u64) -> HashAggregate {
        let is_distinct =
            self.plan.aggregates.iter().all(|call| call.function == AggregateFunction::FirstRow)
                && can_skip_rows(self.plan.operands());
        let groups_max = usize::try_from(groups).ok().filter(|_| is_distinct).unwrap_or(usize::MAX);
        if is_distinct {
            self.child.expect_rows(groups);
        }
        HashAggregate { groups_max, ..self }
    }

    async fn aggregate(&mut self) -> Result<Groups, ExecError> {
        if self.plan.group_by.is_empty() {
            let mut states = AggregateStates::new(&self.ctx, &self.plan)?;
            states.add_only_group();
            while let Some(chunk) = self.child.next().await? {
                self.ctx.kill.check()?;
                let (mut pieces, inputs) =
                    (Pieces::of(chunk), |piece: &Chunk| self.plan.inputs(&self.ctx, piece));
                while let Some((piece, inputs)) = pieces.next(&self.ctx.eval, inputs)? {
                    states.update_all(&inputs, piece.num_rows())?;
                    states.charge(&self.ctx, &mut self.memory, 0)?;
                }
            }
            return states.into_groups(&self.plan);
        }
        let mut pass = Pass::new(&self.ctx, &self.plan, &mut self.memory, 0)?;
        let mut repeated = RepeatedKeys::new(&self.plan);
        self.child.allow_dictionaries(repeated.dictionary_columns());
        while pass.table.len() < self.groups_max
            && let Some(chunk) = self.child.next().await?
        {
            self.ctx.kill.check()?;
            match repeated.find(&self.ctx, &self.plan, &chunk).filter(|_| pass.overflow.is_none()) {
                Some((keys, found)) => {
                    let groups = pass.assign(&keys, found.firsts.len());
                    pass.push_grouped(&chunk, &found.spread(&groups))?;
                }
                None => in_slices(
                    &self.ctx,
                    &Chunk::new(chunk.columns().iter().map(decoded).collect(), chunk.num_rows()),
                    |piece| project(&self.ctx, self.plan.operands(), piece),
                    |_, operands| pass.push(operands),
                )?,
            }
            self.child.allow_dictionaries(repeated.dictionary_columns());
            if self.grouping == Grouping::Optional && pass.is_futile() {
                self.grouping = Grouping::Abandoned;
                self.child.allow_dictionaries(&[]);
                break;
            }
        }
        pass.finish(&mut self.spilled)
    }

    /// The next rows of the input as groups of one row.
    async fn next_ungrouped(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            let operands = |piece: &Chunk| project(&self.ctx, self.plan.operands(), piece);
            if let Some((_, operands)) = self.ungrouped.next(&self.ctx.eval, operands)? {
                return AggregateStates::of_single_rows(&self.ctx, &self.plan, &operands).map(Some);
            }
            let Some(chunk) = self.child.next().await? else { return Ok(None) };
            self.ungrouped.begin(chunk);
        }
    }

    /// The groups of the next pass.
    async fn next_groups(&mut self) -> Result<Option<Groups>, ExecError> {
        if !std::mem::replace(&mut self.done, true) {
            return self.aggregate().await.map(Some);
        }
        let Some((level, run)) = self.spilled.pop() else { return Ok(None) };
        let mut rows = run.scan(&self.ctx);
        let mut pass = Pass::new(&self.ctx, &self.plan, &mut self.memory, level)?;
        while let Some(operands) = rows.next().await? {
            pass.push(operands)?;
        }
        pass.finish(&mut self.spilled).map(Some)
    }
}

/// Passes each part of a chunk to `consume`, as its length and the result of `compute`.
fn in_slices<T>(
    ctx: &ExecContext,
    chunk: &Chunk,
    compute: impl Fn(&Chunk) -> Result<T, ExprError>,
    mut consume: impl FnMut(usize, T) -> Result<(), ExecError>,
) -> Result<(), ExecError> {
    let (rows, mut pieces) = (chunk.num_rows(), Pieces::default());
    let step = rows.div_ceil(rows.div_ceil(SLICE_ROWS).max(1)).max(1);
    for start in (0..rows).step_by(step) {
        pieces.begin(chunk.slice(start, step.min(rows - start)));
        while let Some((piece, computed)) = pieces.next(&ctx.eval, &compute)? {
            consume(piece.num_rows(), computed)?;
        }
    }
    Ok(())
}

/// Aggregates as many groups as memory has room for.
struct Pass<'a> {
    ctx: &'a ExecContext,
    plan: &'a AggregatePlan,
    memory: &'a mut MemoryReservation,
    table: GroupTable,
    states: AggregateStates,
    level: u32,
    /// Takes the rows of new groups once the table is full.
    overflow: Option<Partitions>,
    judged_groups: usize,
    unjudged_rows: usize,
}

impl<'a> Pass<'a> {
    fn new(
        ctx: &'a ExecContext,
        plan: &'a AggregatePlan,
        memory: &'a mut MemoryReservation,
        level: u32,
    ) -> Result<Self, ExecError> {
        let table =
            GroupTable::new(plan.group_by.iter().map(|expr| KeyKind::of(expr.field_type_ref())).collect());
        Ok(Pass {
            ctx,
            plan,
            memory,
            table,
            states: AggregateStates::new(ctx, plan)?,
            level,
            overflow: None,
            judged_groups: 0,
            unjudged_rows: 0,
        })
    }

    /// Whether hashing has lately combined too few rows to repay its cost.
    fn is_futile(&mut self) -> bool {
        let groups = self.table.len() - self.judged_groups;
        if groups < JUDGED_GROUPS || self.overflow.is_some() {
            return false;
        }
        self.judged_groups += groups;
        groups * 100 > std::mem::take(&mut self.unjudged_rows) * NEW_GROUPS_PERCENT_MAX
            && !self.table.is_dense()
    }

    fn push(&mut self, mut operands: Chunk) -> Result<(), ExecError> {
        self.unjudged_rows += operands.num_rows();
        if let Some(overflow) = &mut self.overflow {
            let key_count = self.plan.group_by.len();
            let known = BooleanArray::from(
                self.table.contains(&operands.columns()[..key_count], operands.num_rows()),
            );
            let others = operands.filter(&BooleanArray::new(!known.values(), None));
            overflow.push(&others, &self.table.encode(&others.columns()[..key_count], others.num_rows()))?;
            operands = operands.filter(&known);
        }
        let (keys, inputs) = self.plan.split(&operands);
        let group_ids = self.assign(keys, operands.num_rows());
        self.states.update(&inputs, &group_ids)?;
        self.charge()
    }

    /// Aggregates rows of the input whose groups are known.
    fn push_grouped(&mut self, rows: &Chunk, mut group_ids: &[u32]) -> Result<(), ExecError> {
        self.unjudged_rows += rows.num_rows();
        let (ctx, plan) = (self.ctx, self.plan);
        let inputs = |piece: &Chunk| plan.inputs(ctx, piece);
        in_slices(ctx, rows, inputs, |count, inputs| {
            let (own, rest) = group_ids.split_at(count);
            self.states.update(&inputs, own)?;
            group_ids = rest;
            self.charge()
        })
    }

    /// The group of each key, which is added if it is new.
    fn assign(&mut self, keys: &[ArrayRef], rows: usize) -> Vec<u32> {
        let (mut group_ids, mut first_rows) = (Vec::with_capacity(rows), Vec::new());
        self.table.offer_memory(self.ctx.memory.room() / SPARE_MEMORY_DIVISOR);
        self.table.assign(keys, rows, &mut group_ids, &mut first_rows);
        self.states.add_groups(keys, &first_rows);
        group_ids
    }

    fn charge(&mut self) -> Result<(), ExecError> {
        self.states.charge(self.ctx, self.memory, self.table.memory_size())?;
        // Table and states grow by doubling.
        if self.overflow.is_none() && self.ctx.must_spill(self.memory, 2 * self.memory.bytes() as usize) {
            let schema: Vec<FieldType> = self.plan.operands().map(Expr::field_type).collect();
            self.overflow = Some(Partitions::new(self.ctx, &schema, self.level));
        }
        Ok(())
    }

    fn finish(self, spilled: &mut Vec<(u32, Arc<Run>)>) -> Result<Groups, ExecError> {
        if let Some(overflow) = self.overflow {
            spilled.extend(overflow.finish()?.into_iter().map(|run| (self.level + 1, run)));
        }
        drop(self.table);
        let groups = self.states.into_groups(self.plan)?;
        self.memory.resize(groups.memory_size())?;
        Ok(groups)
    }
}

#[async_trait]
impl Operator for HashAggregate {
    fn schema(&self) -> &[FieldType] {
        &self.plan.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.filters.push(&self.plan, self.child.as_mut(), column, filter);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.kill.check()?;
            if let Some(output) = &mut self.output
                && !output.groups.is_empty()
            {
                let rows = self.filters.apply(output.groups.take(output.sizer.advance()));
                if rows.is_empty() {
                    continue;
                }
                return Ok(Some(rows));
            }
            self.output = None;
            self.memory.free();
            if self.grouping == Grouping::Abandoned {
                return self.next_ungrouped().await;
            }
            let Some(groups) = self.next_groups().await? else { return Ok(None) };
            self.output = Some(Output { groups, sizer: self.ctx.chunk_sizer() });
        }
    }

    async fn close(&mut self) {
        self.output = None;
        self.memory.free();
        self.spilled.clear();
        self.ungrouped.clear();
        self.child.close().await;
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::Datum;

    use super::*;
    use crate::Values;

    async fn rows_of(mut operator: HashAggregate) -> Vec<Vec<Datum>> {
        let mut rows = Vec::new();
        operator.open().await.unwrap();
        while let Some(chunk) = operator.next().await.unwrap() {
            rows.extend((0..chunk.num_rows()).map(|row| chunk.row(row, operator.schema())));
        }
        rows
    }

    #[tokio::test]
    async fn a_first_phase_passes_on_distinct_keys_and_the_second_merges_them() {
        let (ctx, column) = (ExecContext::default(), |at| Expr::column(at, FieldType::int(), "c"));
        let average = AggregateCall::new(AggregateFunction::Avg, vec![column(1)], false, &ctx.eval).unwrap();
        let (partial, merge) = average.split(0);
        for (run, partial_rows) in [(1, 32_000), (2, 16_000)] {
            let group = |call: &AggregateCall| {
                let row = |row: i64| {
                    vec![
                        Datum::Int((row / run % 16_000) << 20),
                        if row % 3 == 0 { Datum::Null } else { Datum::Int(row) },
                    ]
                };
                let rows = Values::from_rows(&ctx, vec![FieldType::int(); 2], (0..32_000).map(row).collect());
                HashAggregate::new(&ctx, Box::new(rows), vec![column(0)], vec![call.clone()]).unwrap()
            };
            let first = Handover::default().scope(async { group(&partial).first_phase() }).await;
            let (schema, rows) = (first.schema().to_vec(), rows_of(first).await);
            assert_eq!(rows.len(), partial_rows);
            let rows = Box::new(Values::from_rows(&ctx, schema, rows));
            let second = HashAggregate::new(&ctx, rows, vec![column(2)], vec![merge.clone()]).unwrap();
            assert!(rows_of(second).await == rows_of(group(&average)).await);
        }
    }

    #[tokio::test]
    async fn dictionary_keys_give_the_groups_and_warnings_of_plain_keys() {
        use arrow::array::{BinaryArray, DictionaryArray, Int64Array, UInt16Array};

        let text = FieldType::varchar(9).with_collation(tidewater_types::Collation::Utf8mb4GeneralCi);
        let values = Arc::new(BinaryArray::from_opt_vec(vec![Some(b"a"), None, Some(b"A "), Some(b"1")]));
        let codes = UInt16Array::from_iter_values((0..5_000).map(|row| row % 7 % 4));
        let dictionary: ArrayRef = Arc::new(DictionaryArray::new(codes, values));
        let column = Expr::column(0, text.clone(), "c");
        for key in [column.clone(), tidewater_expr::build_cast(column, FieldType::int())] {
            let mut results = Vec::new();
            for keys in [decoded(&dictionary), dictionary.clone()] {
                let ctx = ExecContext::default();
                let rows = Chunk::new(vec![keys, Arc::new(Int64Array::from_iter_values(0..5_000))], 5_000);
                let rows = Values::new(
                    &ctx,
                    vec![text.clone(), FieldType::int()],
                    vec![rows.clone(), rows.slice(1, 9)],
                );
                let number = Expr::column(1, FieldType::int(), "n");
                let sum = AggregateCall::new(AggregateFunction::Sum, vec![number], false, &ctx.eval).unwrap();
                let groups =
                    rows_of(HashAggregate::new(&ctx, Box::new(rows), vec![key.clone()], vec![sum]).unwrap())
                        .await;
                assert_eq!(groups.len(), 3);
                results.push((groups, ctx.eval.warnings.count()));
            }
            assert_eq!(results[0], results[1]);
        }
    }
}
