//! What every operator of one statement shares.

use tidewater_chunk::{INITIAL_CHUNK_ROWS, MAX_CHUNK_ROWS};
use tidewater_expr::EvalContext;

use crate::kill::KillFlag;
use crate::memory::{MemoryReservation, MemoryTracker};
use crate::spill::SpillStore;

/// Bounds of [`ExecContext::chunk_bytes_max`].
pub(crate) const CHUNK_BYTES_MIN: usize = 1 << 20;
const CHUNK_BYTES_MAX: usize = 32 << 20;
/// Each operator above holds a chunk and values computed from it, none of which is charged.
const CHUNKS_IN_ROOM: u64 = 16;

/// The statement's surroundings; cheap to clone.
#[derive(Clone)]
pub struct ExecContext {
    /// For expressions.
    pub eval: EvalContext,
    /// The statement's memory tracker; operators hang their own below it.
    pub memory: MemoryTracker,
    /// Takes the rows that the quota has no room for; without it the statement fails at its quota.
    pub spill: Option<SpillStore>,
    /// Asked once per chunk by every loop.
    pub kill: KillFlag,
    /// Rows of the first chunk an operator produces.
    pub initial_chunk_rows: usize,
    /// Rows of a full chunk.
    pub max_chunk_rows: usize,
}

impl ExecContext {
    /// A context with the default chunk sizes; its expressions stop when `kill` says so.
    pub fn new(mut eval: EvalContext, memory: MemoryTracker, kill: KillFlag) -> ExecContext {
        eval.kill = kill.expression_flag();
        ExecContext {
            eval,
            memory,
            kill,
            spill: None,
            initial_chunk_rows: INITIAL_CHUNK_ROWS,
            max_chunk_rows: MAX_CHUNK_ROWS,
        }
    }

    /// Whether the owner of `held`, which is about to need `more` bytes, has to move its rows to disk.
    pub(crate) fn must_spill(&self, held: &MemoryReservation, more: usize) -> bool {
        self.spill.is_some() && held.is_under_pressure(more as u64)
    }

    /// The size at which an operator that copies rows ends a chunk.
    pub(crate) fn chunk_bytes_max(&self) -> usize {
        (self.memory.room() / CHUNKS_IN_ROOM).clamp(CHUNK_BYTES_MIN as u64, CHUNK_BYTES_MAX as u64) as usize
    }

    /// How many of `rows` rows fit into a chunk if none is larger than `row_bytes_max`; at least one.
    pub(crate) fn rows_per_chunk(&self, rows: usize, row_bytes_max: usize) -> usize {
        if rows.saturating_mul(row_bytes_max) <= CHUNK_BYTES_MIN {
            return rows.max(1);
        }
        rows.min(self.chunk_bytes_max() / row_bytes_max).max(1)
    }

    /// A sizer that starts small.
    pub fn chunk_sizer(&self) -> ChunkSizer {
        ChunkSizer { next: self.initial_chunk_rows.max(1), max: self.max_chunk_rows.max(1) }
    }
}

impl Default for ExecContext {
    fn default() -> ExecContext {
        ExecContext::new(EvalContext::default(), MemoryTracker::unlimited("statement"), KillFlag::new())
    }
}

/// Chunk sizes of one producer: they double from the initial to the full size, so that `LIMIT 1` stays cheap.
#[derive(Clone, Copy, Debug)]
pub struct ChunkSizer {
    next: usize,
    max: usize,
}

impl ChunkSizer {
    /// Rows of the next chunk.
    pub fn advance(&mut self) -> usize {
        let rows = self.next.min(self.max);
        self.next = rows.saturating_mul(2).min(self.max);
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_rows_and_a_small_quota_shorten_a_chunk() {
        let unlimited = ExecContext::default();
        let rows = [0, 100, 8 << 20, 1 << 30].map(|bytes| unlimited.rows_per_chunk(1024, bytes));
        assert_eq!(rows, [1024, 1024, 4, 1]);
        let limited = ExecContext { memory: MemoryTracker::with_quota("statement", 32 << 20), ..unlimited };
        assert_eq!([100, 1 << 20].map(|bytes| limited.rows_per_chunk(1024, bytes)), [1024, 2]);
    }
}
