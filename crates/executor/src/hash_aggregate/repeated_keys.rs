//! Computes the keys of a chunk once for each distinct combination of the columns that they read.

use std::sync::Arc;

use arrow::array::{ArrayRef, NullArray};
use tidewater_chunk::Chunk;
use tidewater_expr::{AggregateCall, EvalContext, Expr};

use crate::aggregate_states::AggregatePlan;
use crate::context::ExecContext;
use crate::group_table::{CombinationFinder, Combinations};
use crate::runtime_filter::can_skip_rows;

#[derive(Default)]
pub(super) struct RepeatedKeys {
    finder: CombinationFinder,
    /// The columns that the keys read. Empty if the keys are computed for each row.
    inputs: Vec<usize>,
    /// Those that no aggregate reads.
    undecoded: Vec<usize>,
}

impl RepeatedKeys {
    pub(super) fn new(plan: &AggregatePlan) -> Self {
        // The group table finds repeated numbers itself.
        let is_number = |key: &Expr| matches!(key, Expr::Column(column) if !column.field_type.is_string());
        if plan.group_by.iter().all(is_number) || !can_skip_rows(plan.operands()) {
            return Self::default();
        }
        let mut inputs = Vec::new();
        plan.group_by.iter().for_each(|key| key.columns(&mut |column| inputs.push(column.index)));
        let mut undecoded = inputs.clone();
        for input in plan.aggregates.iter().flat_map(AggregateCall::inputs) {
            input.columns(&mut |column| undecoded.retain(|index| *index != column.index));
        }
        Self { finder: CombinationFinder::default(), inputs, undecoded }
    }

    /// The columns that are of more use as dictionaries.
    pub(super) fn dictionary_columns(&self) -> &[usize] {
        if self.finder.has_given_up() { &[] } else { &self.undecoded }
    }

    /// The keys of each combination, or `None` if they have to be computed for each row.
    pub(super) fn find(
        &mut self,
        ctx: &ExecContext,
        plan: &AggregatePlan,
        chunk: &Chunk,
    ) -> Option<(Vec<ArrayRef>, Combinations)> {
        let width = self.inputs.iter().max().filter(|_| self.finder.would_search(chunk.num_rows()))? + 1;
        let mut columns = vec![Arc::new(NullArray::new(chunk.num_rows())) as ArrayRef; width];
        for index in &self.inputs {
            columns[*index] = chunk.columns().get(*index)?.clone();
        }
        let found = self.finder.find(&columns, chunk.num_rows())?;
        let distinct = Chunk::new(found.values(&columns), found.firsts.len());
        // Each row raises its own warning, so an attempt that raises any is discarded.
        let eval = EvalContext { warnings: Default::default(), ..ctx.eval.clone() };
        let keys = plan.group_by.iter().map(|key| key.eval(&eval, &distinct).ok()).collect::<Option<_>>()?;
        (eval.warnings.count() == 0).then_some((keys, found))
    }
}
