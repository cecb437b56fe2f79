//! Buffers the first rows of an input to find out whether it is small.

use std::collections::VecDeque;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};

/// The buffer cannot spill, so it takes no more than about this fraction of the remaining quota.
const QUOTA_DIVISOR: u64 = 16;

/// Returns the buffered rows and then the rest of the input.
pub(crate) struct ReadAhead {
    input: BoxedOperator,
    chunks: VecDeque<Chunk>,
    memory: MemoryReservation,
    is_complete: bool,
}

impl ReadAhead {
    /// Reads about `rows_max` rows of an open operator.
    pub(crate) async fn fill(
        ctx: &ExecContext,
        input: BoxedOperator,
        rows_max: usize,
    ) -> Result<Self, ExecError> {
        let mut ahead =
            Self { input, chunks: VecDeque::new(), memory: ctx.memory.reservation(), is_complete: false };
        let mut rows = 0;
        while rows < rows_max && !ahead.memory.is_under_pressure(ahead.memory.bytes() * QUOTA_DIVISOR) {
            let Some(chunk) = ahead.input.next().await? else {
                ahead.is_complete = true;
                break;
            };
            ahead.memory.grow(chunk.memory_size())?;
            rows += chunk.num_rows();
            ahead.chunks.push_back(chunk);
        }
        Ok(ahead)
    }

    /// Whether the buffer holds all rows of the input.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(crate) fn chunks(&mut self) -> &[Chunk] {
        self.chunks.make_contiguous()
    }
}

#[async_trait]
impl Operator for ReadAhead {
    fn schema(&self) -> &[FieldType] {
        self.input.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        match self.chunks.pop_front() {
            Some(chunk) => {
                self.memory.shrink(chunk.memory_size());
                Ok(Some(chunk))
            }
            None if self.is_complete => Ok(None),
            None => self.input.next().await,
        }
    }

    async fn close(&mut self) {
        self.chunks.clear();
        self.memory.free();
        self.input.close().await;
    }
}
