//! Rows in two flat buffers.

use std::ops::Range;

use crate::Error;
use crate::text::trim_line_end;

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
    /// The indexes, in order, of the fields that the file marks as strings. Only inference needs them.
    pub(crate) strings: Vec<usize>,
    /// The text of each row in `bytes`, if rejected records are kept.
    records: Vec<Range<usize>>,
    rejected: Vec<Rejected>,
    rejected_bytes: usize,
}

/// A record that could not be split into the fields of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rejected {
    /// The line in which the record begins.
    pub line: u64,
    /// What is wrong with it.
    pub reason: String,
    /// The record without its line end, in UTF-8 except for bytes that could not be decoded.
    pub text: Vec<u8>,
}

/// The size of a batch before a record was appended.
#[derive(Clone, Copy)]
pub(crate) struct Mark {
    bytes: usize,
    pub(crate) fields: usize,
    strings: usize,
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

    /// Returns the malformed records among the rows. There are none without `Options::keep_rejected`.
    #[doc(hidden)]
    pub fn rejected(&self) -> &[Rejected] {
        &self.rejected
    }

    /// Returns the text of a row without its line end, if the file is text and `Options::keep_rejected` is set.
    #[doc(hidden)]
    pub fn raw(&self, row: usize) -> Option<&[u8]> {
        Some(&self.bytes[self.records.get(row)?.clone()])
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark { bytes: self.bytes.len(), fields: self.fields.len(), strings: self.strings.len() }
    }

    pub(crate) fn rewind(&mut self, mark: Mark) {
        self.bytes.truncate(mark.bytes);
        self.fields.truncate(mark.fields);
        self.strings.truncate(mark.strings);
    }

    /// Completes a row whose fields have been appended.
    pub(crate) fn accept(&mut self, line: u64, record: Option<&[u8]>) {
        self.lines.push(line);
        if let Some(record) = record {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(trim_line_end(record));
            self.records.push(start..self.bytes.len());
        }
    }

    /// Keeps a malformed record, or fails if its text is not wanted.
    pub(crate) fn reject(&mut self, line: u64, reason: String, record: Option<&[u8]>) -> Result<(), Error> {
        let Some(record) = record else { return Err(Error::Line(line, reason)) };
        self.rejected_bytes += record.len();
        self.rejected.push(Rejected { line, reason, text: trim_line_end(record).to_vec() });
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.rejected.is_empty()
    }

    pub(crate) fn values(&self, fields: Range<usize>) -> impl Iterator<Item = Option<&[u8]>> {
        self.fields[fields].iter().map(|field| field.clone().map(|range| &self.bytes[range]))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.lines.len() + self.rejected.len() >= ROWS_MAX
            || self.fields.len() >= FIELDS_MAX
            || self.bytes.len() + self.rejected_bytes >= BYTES_MAX
    }
}
