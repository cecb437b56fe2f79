//! Rows of a partition by position, in memory or on disk.
//!
//! Both ends of a frame move through a partition in order, so a few cached blocks serve nearly all reads of a file.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::UInt32Array;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;

use crate::buffer::{ChunkBuffer, HeldRows, check_row_count, row_bytes_max};
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::spill::{Run, RunWriter};

/// Two for each end of a frame, and the first one.
const CACHED_BLOCKS: usize = 5;

/// Takes rows until [`PagedRows::finish`], and gives them from then on.
pub(super) struct PagedRows {
    /// The types of the columns, if they may go to disk.
    schema: Option<Vec<FieldType>>,
    buffer: ChunkBuffer,
    writer: Option<RunWriter>,
    stored: Stored,
    rows: usize,
    row_bytes_max: usize,
}

enum Stored {
    Memory(HeldRows),
    /// With the blocks that were read last, the latest first.
    Disk(Arc<Run>, Vec<(Range<usize>, Chunk)>),
}

impl PagedRows {
    pub(super) fn new(ctx: &ExecContext, schema: Option<Vec<FieldType>>) -> PagedRows {
        let (buffer, stored) = (ChunkBuffer::new(ctx, "Window"), Stored::Memory(HeldRows::default()));
        PagedRows { schema, buffer, writer: None, stored, rows: 0, row_bytes_max: 0 }
    }

    pub(super) fn push(&mut self, ctx: &ExecContext, chunk: Chunk) -> Result<(), ExecError> {
        self.rows += chunk.num_rows();
        check_row_count(self.rows)?;
        self.row_bytes_max = self.row_bytes_max.max(row_bytes_max(&chunk));
        match (&mut self.writer, &self.schema) {
            (Some(writer), _) => writer.push(chunk),
            (None, Some(schema)) if self.buffer.must_spill(ctx, chunk.memory_size()) => {
                let writer = self.writer.insert(RunWriter::spilling(ctx, schema));
                self.buffer.drain().into_iter().chain([chunk]).try_for_each(|chunk| writer.push(chunk))
            }
            _ => self.buffer.push(chunk),
        }
    }

    pub(super) fn finish(&mut self) -> Result<(), ExecError> {
        self.stored = match self.writer.take() {
            Some(writer) => Stored::Disk(writer.finish()?, Vec::new()),
            None => Stored::Memory(self.buffer.take_all()),
        };
        Ok(())
    }

    pub(super) fn num_rows(&self) -> usize {
        self.rows
    }

    /// As [`HeldRows::rows_per_chunk`].
    pub(super) fn rows_per_chunk(&self, ctx: &ExecContext, rows: usize) -> usize {
        ctx.rows_per_chunk(rows, self.row_bytes_max)
    }

    /// The chunk that has a row, and the row's place in it.
    pub(super) fn locate(&mut self, position: usize) -> Result<(&Chunk, usize), ExecError> {
        let (run, cache) = match &mut self.stored {
            Stored::Memory(held) => return Ok(held.locate(position)),
            Stored::Disk(run, cache) => (run, cache),
        };
        if let Some(at) = cache.iter().position(|(rows, _)| rows.contains(&position)) {
            cache[..=at].rotate_right(1);
        } else {
            cache.truncate(CACHED_BLOCKS - 1);
            cache.insert(0, run.block_with(position)?);
        }
        let (rows, block) = &cache[0];
        Ok((block, position - rows.start))
    }

    /// The rows at these positions, of which there is at least one. No block is read twice.
    pub(super) fn take(&mut self, positions: &UInt32Array) -> Result<Chunk, ExecError> {
        if let Stored::Memory(held) = &self.stored {
            return Ok(held.take(positions));
        }
        let mut wanted: Vec<(u32, u32)> = positions.values().iter().copied().zip(0..).collect();
        wanted.sort_unstable_by_key(|(position, _)| *position);
        let (mut pieces, mut left) = (Vec::new(), wanted.as_slice());
        while let [(first, _), ..] = left {
            let (block, row) = self.locate(*first as usize)?;
            let rows = left.iter().map(|(position, _)| position - first + row as u32);
            let rows: Vec<u32> = rows.take_while(|row| (*row as usize) < block.num_rows()).collect();
            left = &left[rows.len()..];
            pieces.push(block.take(&rows.into()));
        }
        let mut order = vec![0; wanted.len()];
        for (sorted, (_, asked)) in (0..).zip(wanted) {
            order[asked as usize] = sorted;
        }
        Ok(Chunk::concat(&pieces).take(&order.into()))
    }
}
