//! Keeps many finished runs, each of which may be too small to spill by itself, in one file.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use super::{Run, SpillFile};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::operator::{BoxedOperator, Operator};

/// The runs in memory may take the statement's room divided by this.
const ROOM_DIVISOR: u64 = 4;

/// Runs that wait to be read once. The file lasts as long as the shelf or one of its scans.
#[derive(Default)]
pub struct Shelf {
    /// Of the runs that have stayed in memory.
    memory_bytes: u64,
    file: Option<Arc<Mutex<SpillFile>>>,
}

impl Shelf {
    /// Takes a run, and returns its scan.
    pub fn keep(&mut self, ctx: &ExecContext, run: Arc<Run>) -> Result<BoxedOperator, ExecError> {
        let memory_bytes = self.memory_bytes + run.memory.bytes();
        if run.file.is_some() || ctx.spill.is_none() || memory_bytes <= ctx.memory.room() / ROOM_DIVISOR {
            self.memory_bytes = memory_bytes;
            return Ok(run.scan(ctx));
        }
        // A failed write leaves a hole, so the file is put back only after success.
        let file = match self.file.take() {
            Some(file) => file,
            None => Arc::new(Mutex::new(SpillFile::create(ctx)?)),
        };
        let first = file.lock().ends.len();
        for chunk in &run.tail {
            ctx.kill.check()?;
            file.lock().append(chunk.clone(), &run.schema)?;
        }
        self.file = Some(Arc::clone(&file));
        let blocks = first..first + run.tail.len();
        Ok(Box::new(ShelfScan { ctx: ctx.clone(), file, blocks, schema: run.schema.clone() }))
    }
}

struct ShelfScan {
    ctx: ExecContext,
    file: Arc<Mutex<SpillFile>>,
    /// Those that are left to read.
    blocks: Range<usize>,
    schema: Vec<FieldType>,
}

#[async_trait]
impl Operator for ShelfScan {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.ctx.kill.check()?;
        let Some(block) = self.blocks.next() else { return Ok(None) };
        let chunk = self.file.lock().read(block)?;
        Ok(Some(chunk))
    }

    async fn close(&mut self) {
        self.blocks = Range::default();
    }
}
