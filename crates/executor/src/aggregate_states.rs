//! The aggregates of one GROUP BY: evaluates their inputs, feeds their states, and collects output columns.

use std::collections::VecDeque;

use arrow::array::{ArrayRef, UInt32Array};
use tidewater_chunk::Chunk;
use tidewater_expr::ExprError;
use tidewater_expr::{AggregateCall, AggregateFunction, AggregateMode, Aggregator, Expr};
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::distinct_args::DistinctArgs;
use crate::error::ExecError;
use crate::memory::MemoryReservation;
use crate::take::take_rows;

/// What an aggregation computes; shared by its hash and stream forms.
pub(crate) struct AggregatePlan {
    pub(crate) group_by: Vec<Expr>,
    pub(crate) aggregates: Vec<AggregateCall>,
    /// The aggregates' results (in partial mode their partial columns), then the group-by columns.
    pub(crate) schema: Vec<FieldType>,
}

impl AggregatePlan {
    pub(crate) fn new(group_by: Vec<Expr>, mut aggregates: Vec<AggregateCall>) -> AggregatePlan {
        // COUNT(*) needs no column of ones.
        for call in &mut aggregates {
            if call.function == AggregateFunction::Count
                && call.mode != AggregateMode::Final
                && !call.distinct
            {
                call.args.retain(|arg| !matches!(arg, Expr::Literal { value, .. } if !value.is_null()));
            }
        }
        let mut schema = Vec::new();
        for call in &aggregates {
            match call.mode {
                AggregateMode::Partial => schema.extend(call.partial_types()),
                AggregateMode::Complete | AggregateMode::Final => schema.push(call.field_type.clone()),
            }
        }
        schema.extend(group_by.iter().map(Expr::field_type));
        AggregatePlan { group_by, aggregates, schema }
    }

    /// What is computed of each row: the keys, then the aggregates' inputs.
    pub(crate) fn operands(&self) -> impl Iterator<Item = &Expr> {
        self.group_by.iter().chain(self.aggregates.iter().flat_map(AggregateCall::inputs))
    }

    /// The keys and each aggregate's inputs among the columns of [`AggregatePlan::operands`].
    pub(crate) fn split<'c>(&self, operands: &'c Chunk) -> (&'c [ArrayRef], Vec<Vec<ArrayRef>>) {
        let (keys, inputs) = operands.columns().split_at(self.group_by.len());
        let mut inputs = inputs.iter().cloned();
        (
            keys,
            self.aggregates
                .iter()
                .map(|call| inputs.by_ref().take(call.inputs().count()).collect())
                .collect(),
        )
    }

    /// The group-by columns of a chunk.
    pub(crate) fn keys(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<ArrayRef>, ExprError> {
        let mut keys = Vec::with_capacity(self.group_by.len());
        for expr in &self.group_by {
            keys.push(expr.eval(&ctx.eval, chunk)?);
        }
        Ok(keys)
    }

    /// The aggregates' inputs, evaluated over a chunk.
    pub(crate) fn inputs(&self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<Vec<ArrayRef>>, ExprError> {
        let mut inputs = Vec::with_capacity(self.aggregates.len());
        for call in &self.aggregates {
            let mut columns = Vec::with_capacity(call.args.len());
            for expr in call.inputs() {
                columns.push(expr.eval(&ctx.eval, chunk)?);
            }
            inputs.push(columns);
        }
        Ok(inputs)
    }
}

/// An aggregate, and the DISTINCT before it.
type State = (Box<dyn Aggregator>, Option<Box<DistinctArgs>>);

/// The states of some groups.
pub(crate) struct AggregateStates {
    states: Vec<State>,
    /// Key columns of the groups' first rows, in pieces.
    keys: Vec<Chunk>,
    groups: usize,
    key_bytes: usize,
}

impl AggregateStates {
    pub(crate) fn new(ctx: &ExecContext, plan: &AggregatePlan) -> Result<AggregateStates, ExecError> {
        let mut states = Vec::with_capacity(plan.aggregates.len());
        for call in &plan.aggregates {
            states.push(match DistinctArgs::split(call, !plan.group_by.is_empty()) {
                Some((distinct, plain)) => (plain.aggregator(&ctx.eval)?, Some(Box::new(distinct))),
                None => (call.aggregator(&ctx.eval)?, None),
            });
        }
        Ok(AggregateStates { states, keys: Vec::new(), groups: 0, key_bytes: 0 })
    }

    /// The results if each row is a group.
    pub(crate) fn of_single_rows(
        ctx: &ExecContext,
        plan: &AggregatePlan,
        operands: &Chunk,
    ) -> Result<Chunk, ExecError> {
        let ((keys, inputs), groups) = (plan.split(operands), operands.num_rows());
        let keys = vec![Chunk::new(keys.to_vec(), groups)];
        let mut states = AggregateStates { keys, groups, ..Self::new(ctx, plan)? };
        states.update(&inputs, &(0..groups as u32).collect::<Vec<_>>())?;
        states.finish(plan)
    }

    pub(crate) fn groups(&self) -> usize {
        self.groups
    }

    /// Remembers the keys of new groups: those of `first_rows`.
    pub(crate) fn add_groups(&mut self, keys: &[ArrayRef], first_rows: &[u32]) {
        self.groups += first_rows.len();
        if first_rows.is_empty() {
            return;
        }
        let rows = UInt32Array::from(first_rows.to_vec());
        let keys: Vec<_> = keys.iter().map(|key| take_rows(key, &rows)).collect();
        self.key_bytes += keys.iter().map(|key| key.get_buffer_memory_size()).sum::<usize>();
        self.keys.push(Chunk::new(keys, rows.len()));
    }

    /// Makes the one group of an aggregation without GROUP BY.
    pub(crate) fn add_only_group(&mut self) {
        self.groups = 1;
        for (state, _) in &mut self.states {
            state.resize(1);
        }
    }

    /// Feeds rows; row `i` belongs to `group_ids[i]`.
    pub(crate) fn update(&mut self, inputs: &[Vec<ArrayRef>], group_ids: &[u32]) -> Result<(), ExecError> {
        for ((state, distinct), columns) in self.states.iter_mut().zip(inputs) {
            match distinct {
                Some(distinct) => distinct.update(state.as_mut(), columns, group_ids, self.groups)?,
                None => state.update(columns, group_ids, self.groups)?,
            }
        }
        Ok(())
    }

    /// Feeds rows of the only group.
    pub(crate) fn update_all(&mut self, inputs: &[Vec<ArrayRef>], rows: usize) -> Result<(), ExecError> {
        for ((state, distinct), columns) in self.states.iter_mut().zip(inputs) {
            match distinct {
                Some(distinct) => distinct.update(state.as_mut(), columns, &vec![0; rows], 1)?,
                None => state.update_all(columns, rows)?,
            }
        }
        Ok(())
    }

    /// Sets `memory` to the states' bytes and those `beside` them. Under pressure new DISTINCT values go to disk.
    pub(crate) fn charge(
        &mut self,
        ctx: &ExecContext,
        memory: &mut MemoryReservation,
        beside: usize,
    ) -> Result<(), ExecError> {
        let sizes = self.states.iter().flat_map(|(_, distinct)| distinct).map(|args| args.seen.memory_size());
        let (sets, seen) = sizes.fold((0, 0), |(sets, bytes), size| (sets + 1, bytes + size));
        let states: usize = self.states.iter().map(|(state, _)| state.memory_size()).sum();
        memory.resize(beside + self.key_bytes + states + seen)?;
        // The sets grow by doubling. One that is much smaller than the others is not worth a file yet.
        if seen > 0 && ctx.must_spill(memory, seen) {
            let all = self.states.iter_mut().flat_map(|(_, distinct)| distinct).map(|args| &mut args.seen);
            all.filter(|set| set.memory_size() * sets * 16 >= seen).try_for_each(|set| set.spill(ctx))?;
        }
        Ok(())
    }

    /// The results, one row per group.
    pub(crate) fn finish(self, plan: &AggregatePlan) -> Result<Chunk, ExecError> {
        Ok(self.into_groups(plan)?.take(usize::MAX))
    }

    pub(crate) fn into_groups(self, plan: &AggregatePlan) -> Result<Groups, ExecError> {
        let mut columns: Vec<ArrayRef> = Vec::with_capacity(plan.schema.len());
        for ((mut state, _), call) in self.states.into_iter().zip(&plan.aggregates) {
            state.resize(self.groups);
            match call.mode {
                AggregateMode::Partial => columns.extend(state.finish_partial()?),
                AggregateMode::Complete | AggregateMode::Final => columns.push(state.finish()?),
            }
        }
        Ok(Groups { results: Chunk::new(columns, self.groups), keys: self.keys.into() })
    }
}

/// Finished groups. Their keys are joined a few pieces at a time, so that they are never in memory twice.
pub(crate) struct Groups {
    results: Chunk,
    keys: VecDeque<Chunk>,
}

impl Groups {
    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty()
    }

    pub(crate) fn memory_size(&self) -> usize {
        self.keys.iter().chain([&self.results]).map(Chunk::memory_size).sum()
    }

    /// Removes up to `rows` groups.
    pub(crate) fn take(&mut self, rows: usize) -> Chunk {
        let rows = rows.min(self.results.num_rows());
        let (mut pieces, mut missing) = (Vec::new(), rows);
        while missing > 0
            && let Some(mut piece) = self.keys.pop_front()
        {
            if piece.num_rows() > missing {
                self.keys.push_front(piece.slice(missing, piece.num_rows() - missing));
                piece = piece.slice(0, missing);
            }
            missing -= piece.num_rows();
            pieces.push(piece);
        }
        let mut columns = self.results.slice(0, rows).into_columns();
        columns.extend(Chunk::concat(&pieces).into_columns());
        self.results = match self.results.num_rows() - rows {
            0 => Chunk::rows_only(0),
            left => self.results.slice(rows, left),
        };
        Chunk::new(columns, rows)
    }
}
