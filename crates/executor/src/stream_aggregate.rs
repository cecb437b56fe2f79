//! StreamAggregate: GROUP BY over input that arrives ordered by the keys.
//!
//! Groups are runs of rows with equal keys. All runs that end inside a chunk are finished with it; only the last one
//! stays open, so the memory held is that of one chunk and one group.

use arrow::array::{Array, ArrayRef};
use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_expr::{AggregateCall, Expr};
use tidewater_types::FieldType;

use crate::aggregate_states::{AggregatePlan, AggregateStates};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::{EncodedRows, KeyBatch, KeyKind};
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::{GroupFilters, RuntimeFilter};

/// As [`HashAggregate`](crate::HashAggregate), for ordered input.
pub struct StreamAggregate {
    ctx: ExecContext,
    child: BoxedOperator,
    plan: AggregatePlan,
    filters: GroupFilters,
    kinds: Vec<KeyKind>,
    memory: MemoryReservation,
    /// The open group, and its key.
    open: Option<(AggregateStates, Vec<u8>)>,
    done: bool,
    pieces: Pieces,
}

impl StreamAggregate {
    /// Groups `child`, whose rows with equal keys are neighbours.
    pub fn new(
        ctx: &ExecContext,
        child: BoxedOperator,
        group_by: Vec<Expr>,
        aggregates: Vec<AggregateCall>,
    ) -> Result<StreamAggregate, ExecError> {
        let kinds = group_by.iter().map(|expr| KeyKind::of(expr.field_type_ref())).collect();
        let memory = ctx.memory.child("StreamAgg").reservation();
        let plan = AggregatePlan::new(group_by, aggregates);
        Ok(StreamAggregate {
            ctx: ctx.clone(),
            child,
            plan,
            filters: GroupFilters::default(),
            kinds,
            memory,
            open: None,
            done: false,
            pieces: Pieces::default(),
        })
    }

    fn filtered(&self, groups: Option<Chunk>) -> Option<Chunk> {
        groups.map(|groups| self.filters.apply(groups)).filter(|groups| !groups.is_empty())
    }

    /// Takes a chunk in; gives the groups that ended in it.
    fn take_in(
        &mut self,
        rows: usize,
        columns: Vec<ArrayRef>,
        inputs: Vec<Vec<ArrayRef>>,
    ) -> Result<Option<Chunk>, ExecError> {
        if let (Some((states, _)), []) = (&mut self.open, &columns[..]) {
            states.update_all(&inputs, rows)?;
            return states.charge(&self.ctx, &mut self.memory, 0).map(|()| None);
        }
        let key_of = |row: usize| {
            let row: Vec<_> = columns.iter().map(|column| column.slice(row, 1)).collect();
            EncodedRows::equality(&self.kinds, &row, 1).row(0).to_vec()
        };
        let keys = KeyBatch::encode(&self.kinds, &columns, rows);
        let mut starts = keys.run_starts();
        let continues = self.open.as_ref().is_some_and(|(_, open)| *open == key_of(0));
        let last_key = key_of(rows - 1);
        if !continues {
            starts.insert(0, 0);
        }
        // Rows before the last start complete groups; the rest opens (or continues) one.
        let Some(last_start) = starts.last().copied() else {
            self.feed(&inputs, &columns, 0, rows, &[])?;
            return Ok(None);
        };
        let mut finished = None;
        if last_start > 0 {
            self.feed(&inputs, &columns, 0, last_start, &starts[..starts.len() - 1])?;
        }
        if let Some((states, _)) = self.open.take() {
            finished = Some(states.finish(&self.plan)?);
        }
        self.feed(&inputs, &columns, last_start, rows, &[last_start])?;
        if let Some((_, key)) = &mut self.open {
            *key = last_key;
        }
        Ok(finished)
    }

    /// Feeds rows `start .. end` to the open states; a group begins at each of `starts`.
    fn feed(
        &mut self,
        inputs: &[Vec<ArrayRef>],
        keys: &[ArrayRef],
        start: usize,
        end: usize,
        starts: &[usize],
    ) -> Result<(), ExecError> {
        let part = |columns: &[ArrayRef]| -> Vec<ArrayRef> {
            columns.iter().map(|column| column.slice(start, end - start)).collect()
        };
        let keys = part(keys);
        let inputs: Vec<Vec<ArrayRef>> = inputs.iter().map(|columns| part(columns)).collect();
        let (states, _) = match &mut self.open {
            Some(open) => open,
            None => self.open.insert((AggregateStates::new(&self.ctx, &self.plan)?, Vec::new())),
        };
        let first_rows: Vec<u32> = starts.iter().map(|row| (*row - start) as u32).collect();
        let mut group = states.groups() as u32;
        states.add_groups(&keys, &first_rows);
        // A running sum needs no branch on the lengths of the groups.
        let mut group_ids = vec![0; end - start];
        first_rows.iter().for_each(|row| group_ids[*row as usize] = 1);
        for id in &mut group_ids {
            group += *id;
            *id = group.saturating_sub(1);
        }
        states.update(&inputs, &group_ids)?;
        states.charge(&self.ctx, &mut self.memory, 0)
    }
}

#[async_trait]
impl Operator for StreamAggregate {
    fn schema(&self) -> &[FieldType] {
        &self.plan.schema
    }

    fn expect_rows(&mut self, rows: u64) {
        if !self.plan.group_by.is_empty() {
            // A group ends only with the first row of the next.
            self.child.expect_rows(rows.saturating_add(1));
        }
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.filters.push(&self.plan, self.child.as_mut(), column, filter);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await?;
        if self.plan.group_by.is_empty() {
            let mut states = AggregateStates::new(&self.ctx, &self.plan)?;
            states.add_only_group();
            self.open = Some((states, Vec::new()));
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while !self.done {
            self.ctx.kill.check()?;
            let (ctx, plan) = (&self.ctx, &self.plan);
            let operands = |piece: &Chunk| Ok((plan.keys(ctx, piece)?, plan.inputs(ctx, piece)?));
            if let Some((piece, (keys, inputs))) = self.pieces.next(&ctx.eval, operands)? {
                let ended = self.take_in(piece.num_rows(), keys, inputs)?;
                match self.filtered(ended) {
                    Some(groups) => return Ok(Some(groups)),
                    None => continue,
                }
            }
            match self.child.next().await? {
                Some(chunk) => self.pieces.begin(chunk),
                None => {
                    self.done = true;
                    self.memory.free();
                    let last = self.open.take().map(|(states, _)| states.finish(&self.plan)).transpose()?;
                    return Ok(self.filtered(last));
                }
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {
        self.open = None;
        self.pieces.clear();
        self.memory.free();
        self.child.close().await;
    }
}
