//! Buffers the first rows of an input to find out whether it is small, or to collect its join keys.

use std::collections::VecDeque;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::MemoryReservation;
use crate::operator::{BoxedOperator, Operator};
use crate::spill::RunWriter;

/// Rows beyond about this fraction of the remaining quota go to a file, since the join table needs the room.
const ROWS_QUOTA_DIVISOR: u64 = 16;
/// Their keys stay in memory, but only until the filters are made.
const KEYS_QUOTA_DIVISOR: u64 = 2;
const DISK_ROOM_MIN: u64 = 1 << 30;

/// Returns the buffered rows and then the rest of the input.
pub(crate) struct ReadAhead {
    input: BoxedOperator,
    chunks: VecDeque<Chunk>,
    memory: MemoryReservation,
    /// The rows that follow `chunks`.
    spilled: Option<BoxedOperator>,
    is_complete: bool,
}

/// The key columns of all rows of an input.
pub(crate) struct Keys {
    pub(crate) chunks: Vec<Chunk>,
    memory: MemoryReservation,
}

impl ReadAhead {
    /// Reads about `rows_max` rows of an open operator into memory.
    pub(crate) async fn fill(
        ctx: &ExecContext,
        input: BoxedOperator,
        rows_max: usize,
    ) -> Result<Self, ExecError> {
        Ok(Self::fill_for_keys(ctx, input, rows_max, &[]).await?.0)
    }

    /// Whether the buffer holds all rows of the input.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// All rows of the input, if they are in memory. Called before the first row is taken.
    pub(crate) fn all_rows(&self) -> Option<Vec<Chunk>> {
        (self.is_complete && self.spilled.is_none()).then(|| self.chunks.iter().cloned().collect())
    }

    /// Like [`Self::fill`], but spills if that lets it return the `key_columns` of all rows.
    pub(crate) async fn fill_for_keys(
        ctx: &ExecContext,
        mut input: BoxedOperator,
        rows_max: usize,
        key_columns: &[usize],
    ) -> Result<(Self, Option<Keys>), ExecError> {
        let exceeds =
            |memory: &MemoryReservation, divisor| memory.is_under_pressure(memory.bytes() * divisor);
        let (mut chunks, mut memory, mut file) = (VecDeque::new(), ctx.memory.reservation(), None);
        let mut keys = Keys { chunks: Vec::new(), memory: ctx.memory.reservation() };
        let (mut rows, mut is_complete) = (0, false);
        while rows < rows_max && !exceeds(&keys.memory, KEYS_QUOTA_DIVISOR) {
            let is_full = file.is_some() || exceeds(&memory, ROWS_QUOTA_DIVISOR);
            // A filter is optional, so it must not exhaust a limit on temporary files.
            let has_disk = || ctx.spill.as_ref().is_some_and(|spill| spill.disk.room() >= DISK_ROOM_MIN);
            if is_full && (key_columns.is_empty() || !has_disk()) {
                break;
            }
            let Some(chunk) = input.next().await? else {
                is_complete = true;
                break;
            };
            rows += chunk.num_rows();
            let mut own = chunk.project(key_columns);
            if is_full {
                // Without a copy, the keys could keep the buffer of a whole response alive.
                own = own.take(&(0..chunk.num_rows() as u32).collect());
                keys.memory.grow(own.memory_size())?;
                file.get_or_insert_with(|| RunWriter::spilling(ctx, input.schema())).push(chunk)?;
            } else {
                memory.grow(chunk.memory_size())?;
                chunks.push_back(chunk);
            }
            keys.chunks.push(own);
        }
        let spilled = file.map(RunWriter::finish).transpose()?.map(|run| run.scan(ctx));
        Ok((Self { input, chunks, memory, spilled, is_complete }, is_complete.then_some(keys)))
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
        if let Some(chunk) = self.chunks.pop_front() {
            self.memory.shrink(chunk.memory_size());
            return Ok(Some(chunk));
        }
        if let Some(spilled) = &mut self.spilled
            && let Some(chunk) = spilled.next().await?
        {
            return Ok(Some(chunk));
        }
        self.spilled = None;
        if self.is_complete { Ok(None) } else { self.input.next().await }
    }

    async fn close(&mut self) {
        self.chunks.clear();
        self.spilled = None;
        self.memory.free();
        self.input.close().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int64Array};

    use super::*;
    use crate::{MemoryTracker, SpillStore, collect};

    #[tokio::test]
    async fn rows_beyond_the_quota_keep_their_order_and_their_keys() {
        let numbers: ArrayRef = Arc::new(Int64Array::from_iter_values(0..10_000));
        let all = Chunk::new(vec![Arc::clone(&numbers); 8], numbers.len());
        let store =
            SpillStore { folder: std::env::temp_dir().into(), disk: MemoryTracker::unlimited("disk") };
        for (can_spill, rows_max, has_keys) in
            [(true, 20_000, true), (true, 5000, false), (false, 20_000, false)]
        {
            let mut ctx = ExecContext::default();
            let mut input = RunWriter::new(&ctx, &vec![FieldType::int(); 8]);
            for start in (0..10_000).step_by(500) {
                input.push(all.take(&(start..start + 500).collect())).unwrap();
            }
            let input = input.finish().unwrap().scan(&ctx);
            (ctx.memory, ctx.spill) =
                (MemoryTracker::with_quota("query", 512 << 10), can_spill.then(|| store.clone()));
            let (mut rows, keys) = ReadAhead::fill_for_keys(&ctx, input, rows_max, &[3]).await.unwrap();
            let keys = keys.map(|keys| Chunk::concat(&keys.chunks).into_columns());
            assert_eq!(keys, has_keys.then(|| vec![Arc::clone(&numbers)]));
            assert_eq!(Chunk::concat(&collect(&mut rows).await.unwrap()).columns(), all.columns());
            assert_eq!((ctx.memory.consumed(), store.disk.consumed()), (0, 0));
        }
    }
}
