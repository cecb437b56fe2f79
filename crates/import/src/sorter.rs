//! An external merge sort of several streams of keys, which finds duplicates.
//!
//! One run is collected while the previous one is sorted and appended to the temporary file. The runs of a stream are
//! then merged in one pass. An entry is the lengths of its key and value, its origin, the key and the value.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{self, AtomicU64};

use tidewater_codec::Pairs;
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_resource::internal::memory::{Budget, Class, Consumer, Pressure, budget};
use tidewater_types::SqlError;

use crate::borders::Borders;
use crate::files::Scratch;
use crate::{Task, blocking};

const RUN_BYTES_MIN: u64 = 4 << 20;
const RUN_BYTES_MAX: u64 = 48 << 20;
const HEADER_BYTES: usize = 16;
const RESERVED_BYTES_MAX: usize = 1 << 20;
const WRITE_BYTES: usize = 256 << 10;
/// A merge keeps a block of every run in memory. With many runs the blocks are smaller.
const BLOCK_BYTES_MIN: u64 = 4 << 10;
const BLOCK_BYTES_MAX: u64 = 32 << 10;

/// Entries in one buffer.
#[derive(Clone, Default)]
pub(crate) struct Entries {
    bytes: Vec<u8>,
    expected: usize,
}

impl Entries {
    /// The first entry reserves room for `count` of about its size.
    pub(crate) fn expecting(count: usize) -> Self {
        Self { bytes: Vec::new(), expected: count }
    }

    pub(crate) fn push(&mut self, key: &[u8], value: &[u8], origin: u64) {
        if self.bytes.is_empty() {
            let typical = HEADER_BYTES + key.len() + value.len() * 3 / 2;
            self.bytes.reserve(RESERVED_BYTES_MAX.min(typical * self.expected));
        }
        let header = u128::from(origin) << 64 | (value.len() as u128) << 32 | key.len() as u128;
        self.bytes.extend_from_slice(&header.to_le_bytes());
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
    }

    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Removes the entries that were added since [`Self::size`] returned this.
    pub(crate) fn truncate(&mut self, size: usize) {
        self.bytes.truncate(size);
    }

    fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || Entry::first(rest).inspect(|entry| rest = &rest[entry.0.len()..]))
    }
}

/// Bytes that begin with an entry.
#[derive(Clone, Copy)]
struct Entry<'a>(&'a [u8]);

impl<'a> Entry<'a> {
    /// Returns exactly the first entry, if it is complete.
    fn first(bytes: &'a [u8]) -> Option<Self> {
        let header = u128::from_le_bytes(*bytes.first_chunk()?);
        bytes.get(..HEADER_BYTES + header as u32 as usize + (header >> 32) as u32 as usize).map(Self)
    }

    fn header(self) -> u128 {
        u128::from_le_bytes(*self.0.first_chunk().expect("an entry has a header"))
    }

    fn key(self) -> &'a [u8] {
        &self.0[HEADER_BYTES..][..self.header() as u32 as usize]
    }

    fn value(self) -> &'a [u8] {
        &self.0[HEADER_BYTES + self.key().len()..][..(self.header() >> 32) as u32 as usize]
    }

    fn origin(self) -> u64 {
        (self.header() >> 64) as u64
    }
}

pub(crate) struct Sorter {
    /// By batch, then by stream.
    collected: Vec<Vec<Entries>>,
    collected_bytes: Arc<RunBytes>,
    budget: &'static Budget,
    spilling: Task<Runs>,
}

/// The size of a run that is in memory.
#[derive(Default)]
struct RunBytes(AtomicU64);

impl RunBytes {
    fn register(budget: &Budget) -> Arc<Self> {
        let bytes = Arc::<Self>::default();
        budget.register("imports", Class::Work, Arc::<Self>::downgrade(&bytes));
        bytes
    }
}

impl Consumer for RunBytes {
    fn bytes(&self) -> u64 {
        self.0.load(atomic::Ordering::Relaxed)
    }
}

impl Sorter {
    pub(crate) fn new(scratch: Scratch, streams: usize, budget: &'static Budget) -> Self {
        let runs =
            Runs { scratch, extents: vec![Vec::new(); streams], entries: 0, borders: Borders::default() };
        Self {
            collected: Vec::new(),
            collected_bytes: RunBytes::register(budget),
            budget,
            spilling: Box::pin(async { Ok(runs) }),
        }
    }

    /// Must not be called again after an error.
    pub(crate) async fn add(&mut self, streams: Vec<Entries>) -> Result<(), SqlError> {
        let bytes = streams.iter().map(|entries| entries.bytes.capacity() as u64).sum();
        self.collected_bytes.0.fetch_add(bytes, atomic::Ordering::Relaxed);
        self.collected.push(streams);
        let run_bytes = match self.budget.pressure() >= Pressure::Spill {
            true => RUN_BYTES_MIN,
            false => self.budget.share(32, RUN_BYTES_MIN, RUN_BYTES_MAX),
        };
        if self.collected_bytes.bytes() >= run_bytes { self.spill().await } else { Ok(()) }
    }

    pub(crate) async fn finish(mut self) -> Result<Runs, SqlError> {
        self.spill().await?;
        self.spilling.await
    }

    async fn spill(&mut self) -> Result<(), SqlError> {
        let (mut runs, batches) = ((&mut self.spilling).await?, std::mem::take(&mut self.collected));
        let held = std::mem::replace(&mut self.collected_bytes, RunBytes::register(self.budget));
        self.spilling = blocking(move || {
            (0..runs.extents.len()).try_for_each(|stream| runs.append(stream, &batches))?;
            drop((batches, held));
            Ok(runs)
        });
        Ok(())
    }
}

/// The sorted runs in the temporary file.
pub(crate) struct Runs {
    scratch: Scratch,
    extents: Vec<Vec<Range<u64>>>,
    pub(crate) entries: u64,
    pub(crate) borders: Borders,
}

impl Runs {
    pub(crate) fn into_merges(self) -> Vec<Merge> {
        let merge = |unopened| Merge {
            file: self.scratch.file.at(0),
            unopened,
            heads: BinaryHeap::new(),
            last: None,
            origins: None,
            entries: 0,
        };
        self.extents.into_iter().map(merge).collect()
    }

    fn append(&mut self, stream: usize, batches: &[Vec<Entries>]) -> Result<(), SqlError> {
        let mut entries: Vec<_> =
            batches.iter().flat_map(|batch| batch[stream].iter()).map(|entry| (0, entry)).collect();
        let Some(mut prefix) = entries.first().map(|(_, entry)| entry.key()) else { return Ok(()) };
        for (_, entry) in &entries {
            while !entry.key().starts_with(prefix) {
                prefix = &prefix[..prefix.len() - 1];
            }
        }
        // The bytes after the common prefix decide most comparisons without a cache miss.
        for (head, entry) in &mut entries {
            *head = head_of(&entry.key()[prefix.len()..]);
        }
        entries
            .sort_unstable_by(|one, other| one.0.cmp(&other.0).then_with(|| one.1.key().cmp(other.1.key())));
        self.entries += entries.len() as u64;
        let (start, mut buffer) = (self.scratch.length, Vec::new());
        for (_, entry) in entries {
            self.borders.observe(entry.key(), entry.0.len());
            buffer.extend_from_slice(entry.0);
            if buffer.len() >= WRITE_BYTES {
                self.scratch.append(&buffer)?;
                buffer.clear();
            }
        }
        self.scratch.append(&buffer)?;
        self.extents[stream].push(start..self.scratch.length);
        Ok(())
    }
}

/// The first bytes of a key, as a number that sorts like them.
fn head_of(key: &[u8]) -> u128 {
    u128::from_be_bytes(key.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [0; 16];
        padded[..key.len()].copy_from_slice(key);
        padded
    }))
}

/// The entries of one stream in key order.
pub(crate) struct Merge {
    file: FileCursor,
    unopened: Vec<Range<u64>>,
    heads: BinaryHeap<Reverse<Box<Cursor>>>,
    /// The key and the origin of the previous entry.
    last: Option<(Vec<u8>, u64)>,
    /// If present, it receives the origin of each entry that is returned.
    pub(crate) origins: Option<Vec<u64>>,
    /// The number of entries returned.
    pub(crate) entries: u64,
}

#[derive(Debug)]
pub(crate) enum MergeError {
    /// The origins of two entries with the same key.
    Duplicate([u64; 2]),
    Io(io::Error),
}

impl Merge {
    /// Returns about this many bytes of pairs, and none at the end.
    pub(crate) fn next_pairs(&mut self, bytes: usize) -> Result<Pairs, MergeError> {
        let runs = self.unopened.len() as u64;
        for unread in self.unopened.drain(..) {
            let block_bytes = budget().share(32 * runs, BLOCK_BYTES_MIN, BLOCK_BYTES_MAX);
            let mut cursor = Box::new(Cursor { unread, block_bytes, buffer: Vec::new(), position: 0 });
            cursor.load(&self.file)?;
            self.heads.push(Reverse(cursor));
        }
        let mut pairs =
            Pairs::with_capacity(if self.heads.is_empty() { 0 } else { bytes + BLOCK_BYTES_MAX as usize });
        while pairs.size() < bytes {
            let Some(mut head) = self.heads.peek_mut() else { break };
            let entry = head.0.entry();
            let (key, value, origin) = (entry.key(), entry.value(), entry.origin());
            if let Some((_, other)) = self.last.as_ref().filter(|(last, _)| last == key) {
                return Err(MergeError::Duplicate([origin.min(*other), origin.max(*other)]));
            }
            let last = self.last.get_or_insert_default();
            key.clone_into(&mut last.0);
            last.1 = origin;
            pairs.push(key, value);
            if let Some(origins) = &mut self.origins {
                origins.push(origin);
            }
            self.entries += 1;
            let length = HEADER_BYTES + key.len() + value.len();
            head.0.position += length;
            let loaded = head.0.load(&self.file);
            if !matches!(loaded, Ok(true)) {
                PeekMut::pop(head);
                loaded?;
            }
        }
        Ok(pairs)
    }
}

/// A position in a run, ordered by the key there.
struct Cursor {
    unread: Range<u64>,
    block_bytes: u64,
    buffer: Vec<u8>,
    position: usize,
}

impl Cursor {
    fn entry(&self) -> Entry<'_> {
        Entry(&self.buffer[self.position..])
    }

    /// Reads until the current entry is complete. Returns false at the end of the run.
    fn load(&mut self, file: &FileCursor) -> Result<bool, MergeError> {
        while Entry::first(&self.buffer[self.position..]).is_none() {
            if self.unread.is_empty() {
                return Ok(false);
            }
            self.buffer.drain(..std::mem::take(&mut self.position));
            let (kept, length) =
                (self.buffer.len(), (self.unread.end - self.unread.start).min(self.block_bytes));
            self.buffer.resize(kept + length as usize, 0);
            file.read_exact_at(&mut self.buffer[kept..], self.unread.start).map_err(MergeError::Io)?;
            self.unread.start += length;
        }
        Ok(true)
    }
}

impl Ord for Cursor {
    fn cmp(&self, other: &Self) -> Ordering {
        self.entry().key().cmp(other.entry().key())
    }
}

impl PartialOrd for Cursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[tokio::test]
    async fn merged_runs_equal_a_sorted_map_and_reveal_distant_duplicates() {
        let scratch =
            Scratch { file: FileCursor::plain(tempfile::tempfile().unwrap()), length: 0, quota: u64::MAX };
        let budget = Box::leak(Box::new(Budget::new()));
        budget.set_limit(64 << 20);
        let (mut sorter, mut model) = (Sorter::new(scratch, 2, budget), BTreeMap::new());
        for n in 0..5000u64 {
            let key = format!("{}{}", "prefix".repeat(1 + n as usize % 5), n * 7919 % 5003).into_bytes();
            let (value, mut streams) =
                (vec![n as u8; if n % 1000 == 0 { 70_000 } else { 3000 }], vec![Entries::default(); 2]);
            streams[0].push(&key, &value, n);
            streams[1].push(&(n % 4999).to_be_bytes(), b"", n);
            sorter.add(streams).await.unwrap();
            model.insert(key, value);
        }
        let (mut merges, mut merged) = (sorter.finish().await.unwrap().into_merges(), Vec::new());
        assert!(merges[0].unopened.len() >= 4, "the limit shortens the runs");
        while let Some(pairs) = Some(merges[0].next_pairs(1000).unwrap()).filter(|pairs| pairs.size() > 0) {
            merged.extend(pairs.iter().map(|(key, value)| (key.to_vec(), value.to_vec())));
        }
        assert!(merged.into_iter().eq(model));
        merges[1].next_pairs(1).unwrap();
        assert!(matches!(merges[1].next_pairs(1), Err(MergeError::Duplicate([0, 4999]))));
    }
}
