//! The rows of one read: the leading key ranges of a scan, as far as they lie in one block.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;
use bytes::Bytes;
use tidewater_proto::coprocessor::KeyRange;

use super::open_part::OpenPart;
use crate::columnar::{BLOCK_BYTES_MAX, Slot};

/// All appended rows belong to the last block of a file, so a window may have to end among them.
const CHANGED_ROWS_MAX: usize = if cfg!(test) { 8 } else { tidewater_columnar::BLOCK_ROWS };

#[derive(Default)]
pub(crate) struct Window {
    /// Does not exist in a file without rows.
    pub(super) block: usize,
    /// From the first to the last row of the block that is in a range.
    pub(super) run: Range<usize>,
    /// Which rows of `run` are in a range and unchanged, unless all are.
    pub(super) visible: Option<BooleanBuffer>,
    /// Their number.
    pub(crate) rows: usize,
    pub(crate) changed: ChangedRows,
    /// The number of ranges that it covers completely.
    pub(crate) ranges: usize,
    /// Whether it also covers the start of the next one.
    pub(crate) ends_inside_range: bool,
    /// Exclusive.
    pub(crate) end: Bytes,
}

/// Visible rows of a delta, in key order.
#[derive(Default)]
pub(crate) struct ChangedRows {
    /// Each with the row of the file's block that it precedes.
    pub(crate) rows: Vec<(Slot, u32)>,
    bytes: usize,
}

impl Window {
    /// `open` serves the start of the first range.
    pub(super) fn new(open: &OpenPart, ranges: &VecDeque<KeyRange>) -> io::Result<Self> {
        let (file, mut end) = (&open.part.file, &ranges[0].start[..]);
        let mut window = Self { block: file.block_of(end), ..Self::default() };
        let (at, block) = (window.block, file.blocks().get(window.block));
        let limit = block.map_or(open.end(), |block| block.end().min(open.end()));
        let first_row = block.map_or(0, |block| block.first_row()) as u32;
        let seek = |key, from| block.map_or(Ok(0), |_| file.seek(at, key, from));
        let (mut runs, mut replaced) = (Vec::<Range<usize>>::new(), Vec::new());
        for range in ranges {
            let start = &range.start[..];
            if start >= limit || start < end || window.changed.is_full() {
                break;
            }
            let range_end = (!range.end.is_empty()).then(|| start.max(&range.end));
            end = range_end.map_or(limit, |own| own.min(limit));
            let first = seek(start, runs.last().map_or(0, |run| run.end))?;
            let mut last = seek(end, first)?;
            for version in
                open.delta.visible((first_row + first as u32, start), (first_row + last as u32, end))
            {
                let position = version.position - first_row;
                if window.changed.is_full() {
                    (end, last) = (&version.key[..], position as usize);
                    break;
                }
                replaced.extend(version.replaces.then_some(position as usize));
                window.changed.rows.extend(version.slot.map(|slot| (slot, position)));
                window.changed.bytes += version.row_bytes as usize;
            }
            runs.push(first..last);
            if range_end != Some(end) {
                window.ends_inside_range = true;
                break;
            }
            window.ranges += 1;
        }
        window.end = Bytes::copy_from_slice(end);
        window.mask(&runs, &replaced);
        Ok(window)
    }

    /// Removes the keys that it covers from the ranges for which it was made.
    pub(crate) fn remove_from(&self, ranges: &mut VecDeque<KeyRange>) {
        ranges.drain(..self.ranges);
        if self.ends_inside_range {
            ranges[0].start = self.end.clone();
        }
    }

    fn mask(&mut self, runs: &[Range<usize>], replaced: &[usize]) {
        self.run = runs[0].start..runs[runs.len() - 1].end;
        self.rows = runs.iter().map(Range::len).sum::<usize>() - replaced.len();
        if self.rows < self.run.len() {
            let mut mask = BooleanBufferBuilder::new(self.run.len());
            for run in runs {
                mask.append_n(run.start - self.run.start - mask.len(), false);
                mask.append_n(run.len(), true);
            }
            replaced.iter().for_each(|row| mask.set_bit(row - self.run.start, false));
            self.visible = Some(mask.finish());
        }
    }
}

impl ChangedRows {
    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= CHANGED_ROWS_MAX || self.bytes >= BLOCK_BYTES_MAX
    }

    pub(super) fn append(&mut self, other: Self) {
        self.rows.extend(other.rows);
        self.bytes += other.bytes;
    }
}
