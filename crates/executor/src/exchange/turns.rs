//! An input of which any worker may get any chunk. It has no task of its own: a worker that has nothing to do reads it
//! for a while, so that a chunk stays on the core that made it.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;
use tokio::sync::Mutex;

use super::{Failure, Input};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};

/// Chunks that a worker takes at once: to wait for another costs as much as to filter a chunk.
const CHUNKS_PER_TURN: usize = 16;

/// One worker's view of the input.
pub(super) struct Turns {
    source: Arc<Mutex<Source>>,
    schema: Vec<FieldType>,
    taken: std::vec::IntoIter<Chunk>,
}

struct Source {
    ctx: ExecContext,
    input: Input,
    first: std::vec::IntoIter<Chunk>,
    failure: Failure,
    has_failed: bool,
}

impl Turns {
    pub(super) fn new(ctx: &ExecContext, mut input: Input, failure: Failure) -> Self {
        let (schema, first) = (input.operator.schema().to_vec(), input.take_first().into_iter());
        let source = Source { ctx: ctx.clone(), input, first, failure, has_failed: false };
        Turns { source: Arc::new(Mutex::new(source)), schema, taken: Default::default() }
    }

    pub(super) fn of_a_worker(&self) -> BoxedOperator {
        Box::new(Turns {
            source: Arc::clone(&self.source),
            schema: self.schema.clone(),
            taken: Default::default(),
        })
    }
}

impl Source {
    /// None at the end.
    async fn take(&mut self) -> Result<Vec<Chunk>, ExecError> {
        if !self.has_failed {
            match self.read().await {
                Ok(chunks) => return Ok(chunks),
                // Before any worker can report what follows from it.
                Err(error) => self.failure.report(error),
            }
            self.has_failed = true;
        }
        Err(ExecError::InvalidPlan { reason: "an input ended early" })
    }

    async fn read(&mut self) -> Result<Vec<Chunk>, ExecError> {
        let mut chunks: Vec<Chunk> = self.first.by_ref().take(CHUNKS_PER_TURN).collect();
        while chunks.len() < CHUNKS_PER_TURN && !self.input.is_finished {
            self.ctx.kill.check()?;
            let Some(chunk) = self.input.operator.next().await? else {
                self.input.is_finished = true;
                self.input.operator.close().await;
                break;
            };
            chunks.push(chunk);
        }
        Ok(chunks)
    }
}

#[async_trait]
impl Operator for Turns {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if self.taken.as_slice().is_empty() {
            self.taken = self.source.lock().await.take().await?.into_iter();
        }
        Ok(self.taken.next())
    }

    async fn close(&mut self) {
        self.taken = Default::default();
    }
}
