//! Sort: all rows in order.
//!
//! Rows are collected column-wise, the ORDER BY columns become byte strings whose order is the wanted one, and only
//! positions are sorted; each output chunk is one gather. When memory runs short the rows so far go to disk as a sorted
//! run, and the runs are merged at the end (Knuth, volume 3, 5.4.1).

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_expr::internal::Pieces;
use tidewater_types::FieldType;

use crate::buffer::{ChunkBuffer, OrderedOutput};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::EncodedRows;
use crate::memory::budget_share;
use crate::merge::Merge;
use crate::operator::{BoxedOperator, Operator};
use crate::sort_key::{SortKey, SortKeys};
use crate::sort_order::{ENTRY_BYTES, smallest};
use crate::spill::{Run, RunWriter};

/// So many runs of one size are merged into one, which bounds the open files and the blocks in memory.
const FAN_IN: usize = 32;
/// A merge reads fewer runs at a time if their blocks would take more memory than this.
const MERGE_BYTES_MAX: u64 = 32 << 20;
/// A merge holds each block, its keys, which may be twice as long, and a part of the output.
const COPIES_PER_BLOCK: usize = 4;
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
    /// The size of the largest keys that were computed together. A merge computes them again for each run.
    key_bytes_max: usize,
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
            key_bytes_max: 0,
            runs: Vec::new(),
            state: State::Unsorted,
        }
    }

    /// Adds rows before those of the child.
    pub(crate) async fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        let mut pieces = Pieces::of(chunk);
        while let Some((piece, keys)) = self.keys.next_piece(&self.ctx, &mut pieces)? {
            // The keys' arena may double.
            let more = piece.memory_size() + keys.memory_size() + self.encoded.memory_size();
            if self.buffer.must_spill(&self.ctx, more) {
                self.spill().await?;
            }
            self.key_bytes_max = self.key_bytes_max.max(keys.memory_size());
            let before = self.encoded.memory_size();
            self.encoded.append(&keys);
            self.buffer.charge(self.encoded.memory_size() - before + piece.num_rows() * POSITION_BYTES)?;
            self.buffer.push(piece)?;
        }
        Ok(())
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
        Ok(State::Merging(self.merge_from(0).await?))
    }

    fn sort_buffer(&mut self) -> Result<OrderedOutput, ExecError> {
        let rows = self.buffer.take_all();
        let keys = std::mem::take(&mut self.encoded);
        let order = smallest(&keys, keys.len(), &self.ctx.kill)?;
        Ok(OrderedOutput::new(&self.ctx, rows, order))
    }

    async fn spill(&mut self) -> Result<(), ExecError> {
        let sorted = self.sort_buffer()?;
        let run = self.write(sorted)?;
        self.runs.push((0, run));
        let mut merges = 0;
        while let Some(first) =
            self.runs.len().checked_sub(FAN_IN).filter(|first| self.runs[*first].0 == merges)
        {
            let run = RunWriter::spilling(&self.ctx, self.child.schema());
            let run = run.drain(&mut self.merge_from(first).await?).await?;
            merges += 1;
            self.runs.push((merges, run));
        }
        Ok(())
    }

    /// Moves the buffer's sorted rows to a file.
    fn write(&mut self, mut sorted: OrderedOutput) -> Result<Arc<Run>, ExecError> {
        let mut run = RunWriter::spilling(&self.ctx, self.child.schema());
        std::iter::from_fn(move || sorted.next()).try_for_each(|chunk| run.push(chunk))?;
        self.buffer.free();
        run.finish()
    }

    /// Merges the last runs. If they are too many to be read at once, neighbors are merged first, in passes.
    async fn merge_from(&mut self, first: usize) -> Result<BoxedOperator, ExecError> {
        let mut runs: Vec<_> = self.runs.drain(first..).map(|(_, run)| run).collect();
        let block_bytes = runs.iter().map(|run| run.block_bytes_max()).fold(1, usize::max);
        let allowed = budget_share(&self.ctx.memory).min(MERGE_BYTES_MAX) as usize;
        let key_bytes = if self.keys.computes_strings() { self.key_bytes_max } else { 0 };
        let (fan_in, mut at) =
            ((allowed / (COPIES_PER_BLOCK * block_bytes).max(key_bytes)).clamp(2, FAN_IN), 0);
        while runs.len() > fan_in {
            if at + 2 > runs.len() {
                at = 0;
            }
            let count = fan_in.min(runs.len() - fan_in + 1).min(runs.len() - at);
            let mut merged = self.merge(runs.drain(at..at + count).collect());
            let writer = RunWriter::spilling(&self.ctx, self.child.schema());
            runs.insert(at, writer.drain(&mut merged).await?);
            at += 1;
        }
        Ok(self.merge(runs))
    }

    fn merge(&self, runs: Vec<Arc<Run>>) -> BoxedOperator {
        let runs = runs.iter().map(|run| run.scan(&self.ctx)).collect();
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
        // A slow reader would keep the rows in memory for a long time.
        if matches!(self.state, State::InMemory(_))
            && self.buffer.must_give_back(&self.ctx)
            && let State::InMemory(rest) = std::mem::replace(&mut self.state, State::Done)
        {
            self.state = State::Merging(self.write(rest)?.scan(&self.ctx));
        }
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
