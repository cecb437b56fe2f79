//! Rows held by a blocking operator, and their way out again.
//!
//! Chunks that come in are gathered into *segments* of a few hundred chunks. One column of a segment stays far below
//! the 2 GiB that Arrow's offsets reach, and gathering needs no more memory beside the rows than one segment.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, BinaryArray, NullArray, UInt32Array, new_empty_array};
use arrow::compute::interleave;
use arrow::datatypes::DataType;
use tidewater_chunk::{Chunk, concat_arrays, longest_text};

use crate::context::{ChunkSizer, ExecContext};
use crate::error::ExecError;
use crate::kill::KillFlag;
use crate::memory::MemoryReservation;
use crate::take::take_rows;

/// Full chunks of a segment.
const SEGMENT_CHUNKS: usize = 256;
/// A segment that holds more is closed early.
const SEGMENT_BYTES_MAX: usize = 64 << 20;
/// Rows are worked on in such pieces between two looks at the kill flag.
const PIECE_ROWS: usize = 16 * 1024;

/// Buffered input of a sort or a join's build side, charged to the statement.
pub(crate) struct ChunkBuffer {
    kill: KillFlag,
    memory: MemoryReservation,
    segment_rows: usize,
    held: HeldRows,
    /// Chunks of the segment under construction.
    open: Vec<Chunk>,
    open_rows: usize,
    open_bytes: usize,
}

impl ChunkBuffer {
    /// An empty buffer of the operator with this name.
    pub(crate) fn new(ctx: &ExecContext, operator: &'static str) -> ChunkBuffer {
        ChunkBuffer {
            kill: ctx.kill.clone(),
            memory: ctx.memory.child(operator).reservation(),
            segment_rows: ctx.max_chunk_rows.max(1) * SEGMENT_CHUNKS,
            held: HeldRows::default(),
            open: Vec::new(),
            open_rows: 0,
            open_bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, chunk: Chunk) -> Result<(), ExecError> {
        self.kill.check()?;
        let bytes = chunk.memory_size();
        self.memory.grow(bytes)?;
        if self.open_bytes + bytes > SEGMENT_BYTES_MAX {
            self.close_segment();
        }
        self.open_rows += chunk.num_rows();
        self.open_bytes += bytes;
        self.open.push(chunk);
        check_row_count(self.rows())?;
        if self.open_rows >= self.segment_rows {
            self.close_segment();
        }
        Ok(())
    }

    fn close_segment(&mut self) {
        if self.open_rows > 0 {
            self.held.add(Chunk::concat(&self.open));
        }
        self.open.clear();
        (self.open_rows, self.open_bytes) = (0, 0);
    }

    pub(crate) fn rows(&self) -> usize {
        self.held.rows + self.open_rows
    }

    /// All rows; the buffer is empty afterwards, its charge covers them.
    pub(crate) fn take_all(&mut self) -> HeldRows {
        self.close_segment();
        let mut held = std::mem::take(&mut self.held);
        held.unify();
        held
    }

    /// Puts some of the rows that were taken in the place of all.
    pub(crate) fn keep(&mut self, rows: &HeldRows, positions: &UInt32Array) -> Result<(), ExecError> {
        self.memory.free();
        for start in (0..positions.len()).step_by(PIECE_ROWS) {
            let length = PIECE_ROWS.min(positions.len() - start);
            self.push(rows.take(&positions.slice(start, length)))?;
        }
        Ok(())
    }

    /// Whether the rows have to go to disk, when `more` bytes are needed beside them. A first chunk is always taken.
    pub(crate) fn must_spill(&self, ctx: &ExecContext, more: usize) -> bool {
        self.rows() > 0 && ctx.must_spill(&self.memory, more)
    }

    /// Whether rows that were taken and are only being read have to go to disk.
    pub(crate) fn must_give_back(&self, ctx: &ExecContext) -> bool {
        ctx.spill.is_some() && self.memory.is_wanted_back()
    }

    /// All rows, a segment at a time, with their charge given back.
    pub(crate) fn drain(&mut self) -> Vec<Chunk> {
        let mut chunks = std::mem::take(&mut self.held.segments);
        chunks.append(&mut self.open);
        self.free();
        chunks
    }

    /// Charges for something beside the chunks.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), ExecError> {
        self.memory.grow(bytes)
    }

    /// Hands the charge to the new owner of the rows.
    pub(crate) fn take_charge(&mut self) -> MemoryReservation {
        self.memory.take()
    }

    /// Takes back a part of what was charged.
    pub(crate) fn refund(&mut self, bytes: usize) {
        self.memory.shrink(bytes);
    }

    pub(crate) fn free(&mut self) {
        self.held = HeldRows::default();
        self.open = Vec::new();
        (self.open_rows, self.open_bytes) = (0, 0);
        self.memory.free();
    }
}

/// Row positions are 32 bits wide, the all-ones one is "none".
pub(crate) fn check_row_count(rows: usize) -> Result<(), ExecError> {
    if rows >= u32::MAX as usize {
        return Err(ExecError::InvalidPlan {
            reason: "an operator cannot hold more than 4,294,967,295 rows",
        });
    }
    Ok(())
}

/// Rows by position, in segments.
#[derive(Default)]
pub(crate) struct HeldRows {
    segments: Vec<Chunk>,
    /// The position of each segment's first row.
    starts: Vec<usize>,
    rows: usize,
    /// No row holds more.
    row_bytes_max: usize,
}

impl HeldRows {
    fn add(&mut self, segment: Chunk) {
        self.row_bytes_max = self.row_bytes_max.max(row_bytes_max(&segment));
        self.starts.push(self.rows);
        self.rows += segment.num_rows();
        self.segments.push(segment);
    }

    /// Gives a DECIMAL column that is wide in one segment the same width in all.
    fn unify(&mut self) {
        let Some(first) = self.segments.first() else { return };
        for column in 0..first.num_columns() {
            let types = || self.segments.iter().map(|segment| segment.column(column).data_type());
            let Some(wide) = types().find(|data_type| matches!(data_type, DataType::Decimal256(..))).cloned()
            else {
                continue;
            };
            if types().all(|data_type| *data_type == wide) {
                continue;
            }
            let nothing = new_empty_array(&wide);
            for segment in &mut self.segments {
                let rows = segment.num_rows();
                let mut columns = segment.columns().to_vec();
                columns[column] = concat_arrays(&[columns[column].as_ref(), nothing.as_ref()]);
                *segment = Chunk::new(columns, rows);
            }
        }
    }

    pub(crate) fn num_rows(&self) -> usize {
        self.rows
    }

    /// How many of these rows may stand in one chunk, whichever they are; `rows` at most, and one at least.
    pub(crate) fn rows_per_chunk(&self, ctx: &ExecContext, rows: usize) -> usize {
        ctx.rows_per_chunk(rows, self.row_bytes_max)
    }

    /// The rows at these positions, in this order.
    pub(crate) fn take(&self, positions: &UInt32Array) -> Chunk {
        self.take_columns(positions, &[])
    }

    /// Like [`take_columns`].
    pub(crate) fn take_columns(&self, positions: &UInt32Array, unread: &[bool]) -> Chunk {
        if let [only] = self.segments.as_slice() {
            return take_columns(only, positions, unread);
        }
        let Some(first) = positions.values().first() else {
            return self.segments.first().map_or_else(|| Chunk::rows_only(0), |segment| segment.slice(0, 0));
        };
        let (segment, row) = self.locate(*first as usize);
        let within: UInt32Array = positions.unary(|position| position.wrapping_sub(first - row as u32));
        if within.values().iter().all(|row| (*row as usize) < segment.num_rows()) {
            return take_columns(segment, &within, unread);
        }
        let places: Vec<(usize, usize)> =
            positions.values().iter().map(|position| self.place(*position as usize)).collect();
        gather(segment.num_columns(), places.len(), unread, &|index| {
            let arrays: Vec<&dyn Array> =
                self.segments.iter().map(|segment| segment.column(index).as_ref()).collect();
            interleave(&arrays, &places).expect("segments have one type, and outputs are small")
        })
    }

    pub(crate) fn segments(&self) -> &[Chunk] {
        &self.segments
    }

    /// The segment that has a row, and the row's place in it.
    pub(crate) fn locate(&self, position: usize) -> (&Chunk, usize) {
        let (segment, row) = self.place(position);
        (&self.segments[segment], row)
    }

    /// Segment and row of a position.
    fn place(&self, position: usize) -> (usize, usize) {
        let segment = self.starts.partition_point(|start| *start <= position) - 1;
        (segment, position - self.starts[segment])
    }

    /// Calls `work` with all rows, a piece at a time, so that a long run can be stopped.
    pub(crate) fn for_each_piece(
        &self,
        kill: &KillFlag,
        mut work: impl FnMut(&Chunk) -> Result<(), ExecError>,
    ) -> Result<(), ExecError> {
        for segment in &self.segments {
            for start in (0..segment.num_rows()).step_by(PIECE_ROWS) {
                kill.check()?;
                work(&segment.slice(start, PIECE_ROWS.min(segment.num_rows() - start)))?;
            }
        }
        Ok(())
    }
}

/// Returns the rows at these positions. Columns marked in `unread` are replaced by placeholders without a type.
pub(crate) fn take_columns(chunk: &Chunk, positions: &UInt32Array, unread: &[bool]) -> Chunk {
    gather(chunk.num_columns(), positions.len(), unread, &|index| take_rows(chunk.column(index), positions))
}

fn gather(width: usize, rows: usize, unread: &[bool], take: &dyn Fn(usize) -> ArrayRef) -> Chunk {
    let column = |index: usize| match unread.get(index) {
        Some(true) => Arc::new(NullArray::new(rows)) as ArrayRef,
        _ => take(index),
    };
    Chunk::new((0..width).map(column).collect(), rows)
}

/// A bound for the bytes of one row: the longest values of all columns together.
pub(crate) fn row_bytes_max(chunk: &Chunk) -> usize {
    let longest = |array: &ArrayRef| match array.as_any().downcast_ref::<BinaryArray>() {
        Some(array) => longest_text(array),
        None => size_of::<u64>(),
    };
    chunk.columns().iter().map(longest).sum()
}

/// Gives held rows out in order of a permutation.
pub(crate) struct OrderedOutput {
    rows: HeldRows,
    order: UInt32Array,
    position: usize,
    sizer: ChunkSizer,
    rows_max: usize,
}

impl OrderedOutput {
    pub(crate) fn new(ctx: &ExecContext, rows: HeldRows, order: Vec<u32>) -> OrderedOutput {
        let rows_max = rows.rows_per_chunk(ctx, ctx.max_chunk_rows.min(order.len()));
        OrderedOutput {
            rows,
            order: UInt32Array::from(order),
            position: 0,
            sizer: ctx.chunk_sizer(),
            rows_max,
        }
    }

    pub(crate) fn skip(&mut self, rows: usize) {
        self.position = rows.min(self.order.len());
    }

    pub(crate) fn next(&mut self) -> Option<Chunk> {
        let left = self.order.len() - self.position;
        if left == 0 {
            return None;
        }
        let rows = self.sizer.advance().min(left).min(self.rows_max);
        let chunk = self.rows.take(&self.order.slice(self.position, rows));
        self.position += rows;
        Some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use tidewater_chunk::ChunkBuilder;
    use tidewater_types::{Datum, Decimal, FieldType};

    use super::*;

    #[test]
    fn rows_of_all_segments_are_found_and_have_one_type() {
        let ctx = ExecContext { max_chunk_rows: 1, ..ExecContext::default() };
        let types = [FieldType::decimal(65, 0), FieldType::string()];
        let mut buffer = ChunkBuffer::new(&ctx, "test");
        let value = |row: u32| match row {
            // Beyond 38 digits a column is wide; the others stay narrow.
            700 => "9".repeat(60),
            row => row.to_string(),
        };
        for row in 0..1000 {
            let mut chunk = ChunkBuilder::new(&types, 1);
            let number: Decimal = value(row).parse().expect("a number");
            chunk.push_row(&[Datum::Decimal(number), Datum::Bytes(value(row).into_bytes())]);
            buffer.push(chunk.finish()).expect("no quota");
        }
        let held = buffer.take_all();
        assert_eq!((held.num_rows(), held.segments.len()), (1000, 4));
        let positions = [999, 0, 700, 256, 255];
        let taken = held.take(&UInt32Array::from(positions.to_vec()));
        for (row, position) in positions.into_iter().enumerate() {
            let [number, text] = &taken.row(row, &types)[..] else { panic!("two columns") };
            assert_eq!(number.to_string(), value(position));
            assert_eq!(*text, Datum::Bytes(value(position).into_bytes()));
        }
    }
}
