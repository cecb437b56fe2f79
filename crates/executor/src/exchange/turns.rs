//! An input of which any worker may get any chunk. It has no task of its own: a worker that has nothing to do reads it
//! for a while, so that a chunk stays on the core that made it.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_plan::FEW_ROWS;
use tidewater_types::FieldType;
use tokio::sync::Mutex;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};
use crate::read_ahead::ReadAhead;

/// Chunks that a worker takes at once: to wait for another costs as much as to filter a chunk.
const CHUNKS_PER_TURN: usize = 16;
const ROWS_PER_TURN: usize = 16 * 1024;

/// Divides an open operator among at most `workers` open ones. Returns one if there are few rows.
pub(crate) async fn divide(
    ctx: &ExecContext,
    mut input: BoxedOperator,
    workers: usize,
) -> Result<Vec<BoxedOperator>, ExecError> {
    let mut parts = input.share(workers).await?;
    if parts.len() > 1 {
        return Ok(parts);
    }
    // An operator with little input may still have much output.
    let input = ReadAhead::fill(ctx, parts.pop().unwrap_or(input), FEW_ROWS).await?;
    if input.is_complete() || workers <= 1 {
        return Ok(vec![Box::new(input)]);
    }
    let schema = input.schema().to_vec();
    let source = Arc::new(Mutex::new(Source { ctx: ctx.clone(), input: Some(input) }));
    let turns = || Turns { source: Arc::clone(&source), schema: schema.clone(), taken: Default::default() };
    Ok((0..workers).map(|_| Box::new(turns()) as BoxedOperator).collect())
}

/// One worker's view of the input.
struct Turns {
    source: Arc<Mutex<Source>>,
    schema: Vec<FieldType>,
    taken: std::vec::IntoIter<Chunk>,
}

struct Source {
    ctx: ExecContext,
    /// `None` after the end or an error. The worker that receives the error fails the exchange.
    input: Option<ReadAhead>,
}

impl Source {
    /// Returns no chunks at the end.
    async fn take(&mut self) -> Result<Vec<Chunk>, ExecError> {
        let Some(mut input) = self.input.take() else { return Ok(Vec::new()) };
        let (mut chunks, mut rows) = (Vec::with_capacity(CHUNKS_PER_TURN), 0);
        while chunks.len() < CHUNKS_PER_TURN && rows < ROWS_PER_TURN {
            self.ctx.kill.check()?;
            let Some(chunk) = input.next().await? else {
                input.close().await;
                return Ok(chunks);
            };
            rows += chunk.num_rows();
            chunks.push(chunk);
        }
        self.input = Some(input);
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
