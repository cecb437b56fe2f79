//! An external merge sort of encoded changes into the order in which they can be replayed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{CommitTs, StartTs, feed::Change, meta_key::META_PREFIX};

use crate::FeedError;

const MEMORY_BYTES_MAX: usize = if cfg!(test) { 1024 } else { 64 << 20 };
/// More runs are merged into one, which bounds the open files.
const RUNS_MAX: usize = 128;

/// The order within a transaction. Values of unique keys are freed before they are taken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Delete,
    Update,
    Insert,
}

/// An encoded [`Change`]. The order of the fields is the sort order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Record {
    pub commit_ts: CommitTs,
    /// Rows that commit at the same timestamp as a schema change were written without it.
    pub is_schema: bool,
    pub start_ts: StartTs,
    pub phase: Phase,
    pub bytes: Bytes,
}

impl Record {
    fn split_from(page: &mut Bytes) -> Result<Self, FeedError> {
        let mut rest = &page[..];
        let Change { commit_ts, start_ts, key, value, old_value } = Change::read(&mut rest)?;
        let phase = match (old_value, value) {
            (_, None) => Phase::Delete,
            (Some(_), Some(_)) => Phase::Update,
            (None, Some(_)) => Phase::Insert,
        };
        let (is_schema, len) = (key.first() == Some(&META_PREFIX), page.len() - rest.len());
        Ok(Self { commit_ts, is_schema, start_ts, phase, bytes: page.split_to(len) })
    }
}

/// A priority queue that spills to temporary files. Records can be added while others are being removed.
pub(crate) struct Sorter {
    directory: Arc<Path>,
    /// In descending order if `is_sorted`.
    memory: Vec<Record>,
    is_sorted: bool,
    memory_bytes: usize,
    runs: Vec<BufReader<File>>,
    /// The next record of each unfinished run.
    heads: BinaryHeap<Reverse<(Record, usize)>>,
}

impl Sorter {
    pub(crate) fn new(directory: Arc<Path>) -> Self {
        Self {
            directory,
            memory: Vec::new(),
            is_sorted: true,
            memory_bytes: 0,
            runs: Vec::new(),
            heads: BinaryHeap::new(),
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.directory.clone());
    }

    pub(crate) fn push(&mut self, mut page: Bytes) -> Result<(), FeedError> {
        self.is_sorted = false;
        while !page.is_empty() {
            let record = Record::split_from(&mut page)?;
            self.memory_bytes += record.bytes.len() + size_of::<Record>();
            self.memory.push(record);
        }
        if self.memory_bytes > MEMORY_BYTES_MAX { self.spill() } else { Ok(()) }
    }

    pub(crate) fn peek(&mut self) -> Option<&Record> {
        self.sort();
        self.memory.last().into_iter().chain(self.heads.peek().map(|head| &head.0.0)).min()
    }

    pub(crate) fn pop(&mut self) -> Result<Option<Record>, FeedError> {
        self.sort();
        if self.heads.peek().is_some_and(|head| self.memory.last().is_none_or(|last| head.0.0 < *last))
            && let Some(Reverse((record, run))) = self.heads.pop()
        {
            self.advance(run)?;
            return Ok(Some(record));
        }
        let record = self.memory.pop();
        if self.memory.is_empty() {
            (self.memory, self.memory_bytes) = (Vec::new(), 0);
        }
        Ok(record)
    }

    fn sort(&mut self) {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.memory.sort_unstable_by(|one, other| other.cmp(one));
        }
    }

    fn spill(&mut self) -> Result<(), FeedError> {
        self.sort();
        let merges = self.runs.len() >= RUNS_MAX;
        let mut file = BufWriter::with_capacity(1 << 16, tempfile::tempfile_in(&self.directory)?);
        while let Some(record) = if merges { self.pop()? } else { self.memory.pop() } {
            file.write_all(&record.bytes.len().to_ne_bytes())?;
            file.write_all(&record.bytes)?;
        }
        let mut file = file.into_inner().map_err(std::io::Error::from)?;
        file.rewind()?;
        self.memory_bytes = 0;
        self.runs.push(BufReader::with_capacity(1 << 16, file));
        self.advance(self.runs.len() - 1)
    }

    fn advance(&mut self, run: usize) -> Result<(), FeedError> {
        let file = &mut self.runs[run];
        if !file.fill_buf()?.is_empty() {
            let mut len = [0; size_of::<usize>()];
            file.read_exact(&mut len)?;
            let mut bytes = vec![0; usize::from_ne_bytes(len)];
            file.read_exact(&mut bytes)?;
            self.heads.push(Reverse((Record::split_from(&mut bytes.into())?, run)));
        } else if self.heads.is_empty() {
            self.runs.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spilled_and_merged_runs_are_returned_in_order() {
        let mut sorter = Sorter::new(std::env::temp_dir().into());
        for number in 0..3001 {
            let (commit_ts, mut page) = (CommitTs::new(number * 7 % 3001), Vec::new());
            Change { commit_ts, start_ts: StartTs::new(0), key: b"t", value: None, old_value: None }
                .write(&mut page);
            sorter.push(page.into()).unwrap();
        }
        assert!((2..=RUNS_MAX).contains(&sorter.runs.len()));
        assert!(
            std::iter::from_fn(|| sorter.pop().unwrap())
                .map(|record| record.commit_ts.into_inner())
                .eq(0..3001)
        );
        assert!(sorter.runs.is_empty());
    }
}
