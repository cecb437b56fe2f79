//! An external merge sort of encoded changes into the order in which they can be replayed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use tidewater_codec::{CommitTs, StartTs, feed::Change, meta_key::META_PREFIX};
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_resource::internal::memory::budget;

use crate::FeedError;

/// This many runs of one level are merged into one of the next, so a record is rewritten only a few times.
const MERGED_RUNS: usize = if cfg!(test) { 4 } else { 64 };
const BUFFER_BYTES: usize = 32 << 10;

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

/// The directory of a stream's temporary files, and their quota.
pub(crate) struct SortSpace {
    directory: Arc<Path>,
    bytes: AtomicU64,
    pub bytes_max: AtomicU64,
}

impl SortSpace {
    pub(crate) fn unlimited(directory: Arc<Path>) -> Arc<Self> {
        Arc::new(Self { directory, bytes: AtomicU64::new(0), bytes_max: AtomicU64::new(u64::MAX) })
    }
}

/// The part of the quota that a file takes.
struct Charge {
    space: Arc<SortSpace>,
    bytes: u64,
}

impl Charge {
    fn grow(&mut self, bytes: u64) -> std::io::Result<()> {
        self.bytes += bytes;
        if self.space.bytes.fetch_add(bytes, Relaxed) + bytes > self.space.bytes_max.load(Relaxed) {
            let message = "the files exceed tidewater_tmp_storage_quota";
            return Err(std::io::Error::new(std::io::ErrorKind::QuotaExceeded, message));
        }
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.space.bytes.fetch_sub(self.bytes, Relaxed);
    }
}

/// A priority queue that spills to temporary files. Records can be added while others are being removed.
pub(crate) struct Sorter {
    pub space: Arc<SortSpace>,
    /// In descending order if `is_sorted`.
    memory: Vec<Record>,
    is_sorted: bool,
    memory_bytes: usize,
    memory_bytes_max: usize,
    /// Levels never increase along it.
    runs: Vec<Run>,
    /// The next record of each unfinished run.
    heads: Heads,
    /// The commit timestamps of the schema changes among the records that were pushed.
    pub schema_changes: Vec<CommitTs>,
}

struct Run {
    file: BufReader<FileCursor>,
    /// The number of merges that led to it.
    level: u32,
    _charge: Charge,
}

type Heads = BinaryHeap<Reverse<(Record, usize)>>;

impl Sorter {
    pub(crate) fn new(space: Arc<SortSpace>) -> Self {
        Self {
            space,
            memory: Vec::new(),
            is_sorted: true,
            memory_bytes: 0,
            memory_bytes_max: if cfg!(test) { 1024 } else { budget().share(64, 4 << 20, 64 << 20) as usize },
            runs: Vec::new(),
            heads: BinaryHeap::new(),
            schema_changes: Vec::new(),
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(Arc::clone(&self.space));
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes + self.runs.len() * BUFFER_BYTES
    }

    pub(crate) fn push(&mut self, mut page: Bytes) -> Result<(), FeedError> {
        self.is_sorted = false;
        while !page.is_empty() {
            let record = Record::split_from(&mut page)?;
            self.memory_bytes += record.bytes.len() + size_of::<Record>();
            self.schema_changes.extend(record.is_schema.then_some(record.commit_ts));
            self.memory.push(record);
        }
        if self.memory_bytes > self.memory_bytes_max { self.spill() } else { Ok(()) }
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
            self.heads.extend(self.runs[run].next()?.map(|next| Reverse((next, run))));
            if self.heads.is_empty() {
                self.runs.clear();
            }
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
        let mut run = Run::write(&self.space, 0, &mut || Ok(self.memory.pop()))?;
        self.memory_bytes = 0;
        loop {
            self.heads.extend(run.next()?.map(|head| Reverse((head, self.runs.len()))));
            let level = run.level;
            self.runs.push(run);
            match self.runs.len().checked_sub(MERGED_RUNS).filter(|first| self.runs[*first].level == level) {
                Some(first) => run = self.merge(first)?,
                None => return Ok(()),
            }
        }
    }

    /// Removes the runs from `first` on, and returns one with their remaining records.
    fn merge(&mut self, first: usize) -> Result<Run, FeedError> {
        let (mut heads, others): (Heads, Heads) = self.heads.drain().partition(|head| head.0.1 >= first);
        self.heads = others;
        let mut runs = self.runs.split_off(first);
        Run::write(&self.space, runs[0].level + 1, &mut || {
            let Some(Reverse((record, run))) = heads.pop() else { return Ok(None) };
            heads.extend(runs[run - first].next()?.map(|next| Reverse((next, run))));
            Ok(Some(record))
        })
    }
}

impl Run {
    fn write(
        space: &Arc<SortSpace>,
        level: u32,
        next: &mut dyn FnMut() -> Result<Option<Record>, FeedError>,
    ) -> Result<Self, FeedError> {
        let mut file = BufWriter::with_capacity(
            BUFFER_BYTES,
            FileCursor::temporary(tempfile::tempfile_in(&space.directory)?)?,
        );
        let mut charge = Charge { space: Arc::clone(space), bytes: 0 };
        while let Some(record) = next()? {
            tidewater_types::checkpoint();
            charge.grow((size_of::<usize>() + record.bytes.len()) as u64)?;
            file.write_all(&record.bytes.len().to_ne_bytes())?;
            file.write_all(&record.bytes)?;
        }
        let mut file = file.into_inner().map_err(std::io::Error::from)?;
        file.rewind()?;
        Ok(Self { file: BufReader::with_capacity(BUFFER_BYTES, file), level, _charge: charge })
    }

    fn next(&mut self) -> Result<Option<Record>, FeedError> {
        if self.file.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut len = [0; size_of::<usize>()];
        self.file.read_exact(&mut len)?;
        let mut bytes = vec![0; usize::from_ne_bytes(len)];
        self.file.read_exact(&mut bytes)?;
        Record::split_from(&mut bytes.into()).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spilled_and_merged_runs_are_returned_in_order() {
        let mut sorter = Sorter::new(SortSpace::unlimited(std::env::temp_dir().into()));
        for number in 0..3001 {
            let (commit_ts, mut page) = (CommitTs::new(number * 7 % 3001), Vec::new());
            Change { commit_ts, start_ts: StartTs::new(0), key: b"t", value: None, old_value: None }
                .write(&mut page);
            sorter.push(page.into()).unwrap();
        }
        assert!(sorter.runs[0].level >= 3 && sorter.runs.len() < 4 * MERGED_RUNS);
        assert!(
            std::iter::from_fn(|| sorter.pop().unwrap())
                .map(|record| record.commit_ts.into_inner())
                .eq(0..3001)
        );
        assert!(sorter.runs.is_empty() && sorter.space.bytes.load(Relaxed) == 0);
    }

    #[test]
    fn a_spill_beyond_the_quota_fails() {
        let (space, mut page) = (SortSpace::unlimited(std::env::temp_dir().into()), Vec::new());
        space.bytes_max.store(5000, Relaxed);
        let (commit_ts, start_ts) = (CommitTs::new(2), StartTs::new(1));
        Change { commit_ts, start_ts, key: b"t", value: None, old_value: None }.write(&mut page);
        let mut sorter = Sorter::new(Arc::clone(&space));
        let error = (0..1000).find_map(|_| sorter.push(page.clone().into()).err()).unwrap();
        assert!(error.to_string().contains("tidewater_tmp_storage_quota"), "{error}");
        drop(sorter);
        assert_eq!(space.bytes.load(Relaxed), 0);
    }

    #[test]
    fn records_can_be_removed_between_spills() {
        let (mut sorter, mut model) =
            (Sorter::new(SortSpace::unlimited(std::env::temp_dir().into())), BinaryHeap::new());
        for number in 0..4000_u64 {
            let (commit_ts, mut page) = (CommitTs::new(number * 7919 % 1009), Vec::new());
            Change { commit_ts, start_ts: StartTs::new(0), key: b"t", value: None, old_value: None }
                .write(&mut page);
            sorter.push(page.into()).unwrap();
            model.push(Reverse(commit_ts));
            for _ in 0..if number % 500 == 499 { number / 5 } else { 0 } {
                assert_eq!(sorter.pop().unwrap().map(|record| Reverse(record.commit_ts)), model.pop());
            }
        }
    }
}
