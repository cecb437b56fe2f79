//! Sort: all rows in order.
//!
//! Rows are collected column-wise, the ORDER BY columns become byte strings whose order is the wanted one, and only
//! positions are sorted; each output chunk is one gather. When memory runs short the rows so far go to disk as a sorted
//! run, and the runs are merged at the end (Knuth, volume 3, 5.4.1).

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::buffer::{ChunkBuffer, OrderedOutput};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::EncodedRows;
use crate::merge::Merge;
use crate::operator::{BoxedOperator, Operator};
use crate::pieces::in_pieces;
use crate::sort_key::{SortKey, SortKeys};
use crate::sort_order::{ENTRY_BYTES, smallest};
use crate::spill::{Run, RunWriter};

/// So many runs of one size are merged into one, which bounds the open files and the blocks in memory.
const FAN_IN: usize = 32;
/// The positions under work, and those that stay.
const POSITION_BYTES: usize = ENTRY_BYTES + size_of::<u32>();

/// ORDER BY; equal rows keep their input order.
pub struct Sort {
    ctx: ExecContext,
    child: BoxedOperator,
    keys: SortKeys,
    buffer: ChunkBuffer,
    /// The keys of the buffer's rows, unless they depend on all rows.
    encoded: EncodedRows,
    /// Sorted runs, oldest first, each with the number of merges that it has been through.
    runs: Vec<(u32, Arc<Run>)>,
    state: State,
}

enum State {
    Unsorted,
    InMemory(OrderedOutput),
    Merging(BoxedOperator),
    Done,
}

impl Sort {
    /// The child's rows sorted by `keys`.
    pub fn new(ctx: &ExecContext, child: BoxedOperator, keys: Vec<SortKey>) -> Sort {
        Sort {
            ctx: ctx.clone(),
            child,
            keys: SortKeys::new(ctx, keys),
            buffer: ChunkBuffer::new(ctx, "Sort"),
            encoded: EncodedRows::default(),
            runs: Vec::new(),
            state: State::Unsorted,
        }
    }

    /// Adds rows before those of the child.
    pub(crate) async fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        // The keys' arena may double.
        if self.buffer.must_spill(&self.ctx, chunk.memory_size() + self.encoded.memory_size()) {
            self.spill().await?;
        }
        in_pieces(chunk.clone(), |piece| {
            let before = self.encoded.memory_size();
            self.encoded.append(&self.keys.encode(&self.ctx, &piece)?);
            self.buffer.charge(self.encoded.memory_size() - before)
        })?;
        self.buffer.charge(chunk.num_rows() * POSITION_BYTES)?;
        self.buffer.push(chunk)
    }

    async fn sort(&mut self) -> Result<State, ExecError> {
        while let Some(chunk) = self.child.next().await? {
            tidewater_meter::record(|usage| usage.sorted_rows += chunk.num_rows() as u64);
            self.push(chunk).await?;
        }
        if self.runs.is_empty() {
            return Ok(State::InMemory(self.sort_buffer()?));
        }
        self.spill().await?;
        Ok(State::Merging(self.merge_from(0)))
    }

    fn sort_buffer(&mut self) -> Result<OrderedOutput, ExecError> {
        let rows = self.buffer.take_all();
        let keys = std::mem::take(&mut self.encoded);
        let order = smallest(&keys, keys.len(), &self.ctx.kill)?;
        Ok(OrderedOutput::new(&self.ctx, rows, order))
    }

    async fn spill(&mut self) -> Result<(), ExecError> {
        let mut run = RunWriter::spilling(&self.ctx, self.child.schema());
        let mut sorted = self.sort_buffer()?;
        std::iter::from_fn(move || sorted.next()).try_for_each(|chunk| run.push(chunk))?;
        self.buffer.free();
        self.runs.push((0, run.finish()?));
        let mut merges = 0;
        while let Some(first) =
            self.runs.len().checked_sub(FAN_IN).filter(|first| self.runs[*first].0 == merges)
        {
            let run = RunWriter::spilling(&self.ctx, self.child.schema());
            let run = run.drain(&mut self.merge_from(first)).await?;
            merges += 1;
            self.runs.push((merges, run));
        }
        Ok(())
    }

    fn merge_from(&mut self, first: usize) -> BoxedOperator {
        let runs = self.runs.drain(first..).map(|(_, run)| run.scan(&self.ctx)).collect();
        Box::new(Merge::new(&self.ctx, self.child.schema().to_vec(), runs, self.keys.items().to_vec()))
    }
}

#[async_trait]
impl Operator for Sort {
    fn schema(&self) -> &[FieldType] {
        self.child.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if matches!(self.state, State::Unsorted) {
            self.state = self.sort().await?;
        }
        self.ctx.kill.check()?;
        let chunk = match &mut self.state {
            State::InMemory(output) => output.next(),
            State::Merging(runs) => runs.next().await?,
            State::Unsorted | State::Done => None,
        };
        if chunk.is_none() {
            self.state = State::Done;
            self.buffer.free();
        }
        Ok(chunk)
    }

    async fn close(&mut self) {
        self.state = State::Done;
        self.encoded = EncodedRows::default();
        self.runs.clear();
        self.buffer.free();
        self.child.close().await;
    }
}
