//! Rows in two flat buffers.

use std::ops::Range;

const ROWS_MAX: usize = 2048;
const FIELDS_MAX: usize = 64 << 10;
const BYTES_MAX: usize = 1 << 20;

/// Consecutive rows of a file, all with the same number of fields.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) bytes: Vec<u8>,
    /// Row by row; `None` is NULL.
    pub(crate) fields: Vec<Option<Range<usize>>>,
    pub(crate) lines: Vec<u64>,
}

impl Batch {
    /// Returns the line in which each row begins, and its fields. Parquet has row numbers instead of lines.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = (u64, impl Iterator<Item = Option<&[u8]>>)> {
        let width = self.fields.len() / self.lines.len().max(1);
        self.lines
            .iter()
            .enumerate()
            .map(move |(row, line)| (*line, self.values(row * width..(row + 1) * width)))
    }

    pub(crate) fn values(&self, fields: Range<usize>) -> impl Iterator<Item = Option<&[u8]>> {
        self.fields[fields].iter().map(|field| field.clone().map(|range| &self.bytes[range]))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.lines.len() >= ROWS_MAX || self.fields.len() >= FIELDS_MAX || self.bytes.len() >= BYTES_MAX
    }
}
