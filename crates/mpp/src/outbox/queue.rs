//! The rows that wait for one receiver. Their order is not kept.

use std::collections::VecDeque;

use futures::FutureExt;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, MemoryReservation, RunWriter};
use tidewater_types::FieldType;

pub(super) struct Queue {
    chunks: VecDeque<Chunk>,
    memory: MemoryReservation,
    /// The rows beyond the window, which go to a file if memory is short.
    overflow: Option<RunWriter>,
    /// An earlier overflow that is being sent.
    draining: Option<BoxedOperator>,
}

impl Queue {
    pub(super) fn new(ctx: &ExecContext) -> Self {
        Self { chunks: VecDeque::new(), memory: ctx.memory.reservation(), overflow: None, draining: None }
    }

    /// Whether at least `bytes` are waiting. An overflow counts as any amount.
    pub(super) fn holds(&self, bytes: usize) -> bool {
        self.memory.bytes() >= bytes as u64 || self.overflow.is_some() || self.draining.is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.holds(1)
    }

    pub(super) fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        self.memory.grow(size(&chunk))?;
        self.chunks.push_back(chunk);
        Ok(())
    }

    pub(super) fn push_overflow(
        &mut self,
        ctx: &ExecContext,
        types: &[FieldType],
        chunk: Chunk,
    ) -> Result<(), ExecError> {
        self.overflow.get_or_insert_with(|| RunWriter::new(ctx, types)).push(chunk)
    }

    /// Removes about `credit` bytes, and at least one row if there is any.
    pub(super) fn take(&mut self, ctx: &ExecContext, credit: usize) -> Result<Vec<Chunk>, ExecError> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < credit
            && let Some(mut chunk) = self.pop(ctx)?
        {
            let fitting = (chunk.num_rows() * credit / chunk.memory_size().max(1)).max(1);
            if fitting < chunk.num_rows() {
                self.push(chunk.slice(fitting, chunk.num_rows() - fitting))?;
                chunk = chunk.slice(0, fitting);
            }
            bytes += size(&chunk);
            taken.push(chunk);
        }
        Ok(taken)
    }

    fn pop(&mut self, ctx: &ExecContext) -> Result<Option<Chunk>, ExecError> {
        if let Some(chunk) = self.chunks.pop_front() {
            self.memory.resize(self.memory.bytes() as usize - size(&chunk))?;
            return Ok(Some(chunk));
        }
        loop {
            if let Some(run) = &mut self.draining
                && let Some(chunk) = run.next().now_or_never().expect("reading a run never waits")?
            {
                return Ok(Some(chunk));
            }
            self.draining = None;
            let Some(overflow) = self.overflow.take() else { return Ok(None) };
            self.draining = Some(overflow.finish()?.scan(ctx));
        }
    }
}

/// Includes the headers, which outweigh the values of tiny chunks.
fn size(chunk: &Chunk) -> usize {
    const COLUMN_HEADER_BYTES: usize = 128;
    size_of::<Chunk>() + chunk.num_columns() * COLUMN_HEADER_BYTES + chunk.memory_size()
}
