//! An immutable sorted run, and positions in it.
//!
//! Records lie in blocks, and blocks in segments. Each segment has a directory in the file, with the first key of each
//! block and a filter of all its keys. Memory holds only the bounds of the segments, about 0.05% of the data, and
//! those directories that lookups have used and the cache has room for. A lookup reads at most a directory, a block and
//! a large value.
//!
//! ```text
//! payload in a block:     flags:u8, epoch:varint, value or extent of the value
//! payload in a directory: extent of the block
//! ```
//!
//! The versions of a key are adjacent, newest first, and in one block.

use std::ops::{Range, RangeInclusive};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::file::{Extent, TempFile};
use super::page::{KeyHash, Page, PageBuilder, put_varint, take_varint};
use super::{Spill, is_below};
use crate::TxnError;
use crate::buffer::{Extents, Locking, Presumption, Write, WriteKind};
use crate::scan::Direction;

const BLOCK_BYTES_MAX: usize = 8 << 10;
const SEGMENT_BLOCKS_MAX: usize = 32;
/// This many keys without a presumption end a span of [`Run::presumed`].
const PRESUMPTION_GAP_KEYS: usize = 4096;
/// What the reading of a page counts in [`Run::searches`].
const PAGE_READ_SEARCHES: usize = 8;

const HAS_VALUE: u8 = 1;
/// The value has an extent of its own, so that a cursor holds it only while it is used.
const IS_LARGE: u8 = 1 << 1;
/// The previous record is a newer version of the same key.
const IS_OLDER: u8 = 1 << 2;
const NOT_EXISTS: u8 = 1 << 3;
const AT_COMMIT: u8 = 1 << 4;
const GUARDED: u8 = 1 << 5;

#[derive(Debug)]
pub(super) struct Run {
    file: TempFile,
    segments: Vec<Segment>,
    /// The first and last keys of spans that include every write with a presumption.
    presumed: Vec<(Vec<u8>, Vec<u8>)>,
    /// Of all versions.
    extents: Extents,
    /// The directory and the block that were last read for a search, with their offsets.
    recent: [Mutex<Option<(u64, Page)>>; 2],
    /// What this run adds to [`Spill::index_bytes`].
    index_bytes: AtomicUsize,
    /// The last result of [`Self::segment_from`]. Keys often ascend, so it is tried first.
    recent_segment: AtomicUsize,
    /// See [`Self::searches`].
    searches: AtomicUsize,
}

#[derive(Debug)]
struct Segment {
    first: Box<[u8]>,
    last: Box<[u8]>,
    /// The least of its versions. A rollback to an earlier stage undoes them all.
    first_epoch: u64,
    /// The greatest of its versions. None of them was written since a later stage.
    last_epoch: u64,
    directory: Extent,
    cached: OnceLock<Page>,
}

#[derive(Clone, Copy)]
enum PageKind {
    Directory,
    Block,
}

impl Run {
    pub(super) fn spill(&self) -> &Arc<Spill> {
        self.file.spill()
    }

    pub(super) fn last_key(&self) -> &[u8] {
        &self.segments[self.segments.len() - 1].last
    }

    pub(super) fn extents(&self) -> &Extents {
        &self.extents
    }

    /// The work that readers have had with this run, in units of about the cost of copying one write.
    pub(super) fn searches(&self) -> usize {
        self.searches.load(Relaxed)
    }

    /// False if no version of a key has a presumption.
    pub(super) fn may_presume(&self, key: &[u8]) -> bool {
        let after = self.presumed.partition_point(|(first, _)| &first[..] <= key);
        self.presumed[..after].last().is_some_and(|(_, last)| key <= &last[..])
    }

    /// Whether a range has a key, if the bounds of the segments show it.
    pub(super) fn overlaps(&self, start: &[u8], end: &[u8]) -> Option<bool> {
        match self.segments.get(self.segment_from(start)) {
            Some(Segment { first, last, .. }) if is_below(first, end) => {
                (start <= &first[..] || is_below(last, end)).then_some(true)
            }
            _ => Some(false),
        }
    }

    /// The position of a key, if the run has it.
    pub(super) fn find(&self, key: &[u8], hash: KeyHash) -> Result<Option<Position>, TxnError> {
        if key > self.last_key() {
            return Ok(None);
        }
        let index = self.segment_from(key);
        let segment = &self.segments[index];
        if key < &segment.first[..] {
            return Ok(None);
        }
        let may_exist = match segment.cached.get() {
            Some(directory) => hash.may_be_in(directory.trailer()),
            None => hash.may_be_in(self.cache_directory(segment)?.trailer()),
        };
        if !may_exist {
            return Ok(None);
        }
        Ok(self.seek_in(index, key)?.filter(|position| position.key() == key))
    }

    /// The position of the first key that is not below `start`.
    pub(super) fn seek(&self, start: &[u8]) -> Result<Option<Position>, TxnError> {
        let segment = self.segment_from(start);
        if segment == self.segments.len() { Ok(None) } else { self.seek_in(segment, start) }
    }

    /// The position of the last key below `end`, which is unbounded if it is empty.
    pub(super) fn seek_below(&self, end: &[u8]) -> Result<Option<Position>, TxnError> {
        let is_before = |key: &[u8]| is_below(key, end);
        let after = self.segments.partition_point(|segment| is_before(&segment.first));
        let Some(segment) = after.checked_sub(1) else { return Ok(None) };
        let mut position = self.open(segment, |directory| directory.partition_point(is_before) - 1)?;
        position.rewind(position.block.partition_point(is_before) - 1);
        Ok(Some(position))
    }

    /// Moves to the next key in a direction; false at the end of the run.
    pub(super) fn step(&self, at: &mut Position, direction: Direction) -> Result<bool, TxnError> {
        match direction {
            Direction::Forward => {
                let next = (at.record + 1..at.block.count()).find(|record| !at.is_older(*record));
                if next.is_none() {
                    if at.block_index + 1 < at.directory.count() {
                        self.read_block(at, at.block_index + 1)?;
                    } else if at.segment + 1 < self.segments.len() {
                        *at = self.open(at.segment + 1, |_| 0)?;
                    } else {
                        return Ok(false);
                    }
                }
                at.point_at(next.unwrap_or(0));
            }
            Direction::Backward => {
                let previous = at.record.checked_sub(1);
                if previous.is_none() {
                    if at.block_index > 0 {
                        self.read_block(at, at.block_index - 1)?;
                    } else if at.segment > 0 {
                        *at = self.open(at.segment - 1, |directory| directory.count() - 1)?;
                    } else {
                        return Ok(false);
                    }
                }
                at.rewind(previous.unwrap_or(at.block.count() - 1));
            }
        }
        Ok(true)
    }

    /// Moves past the segments whose versions are all before or all after some epochs; false at the end.
    #[inline]
    pub(super) fn skip_outside(
        &self,
        at: &mut Position,
        epochs: RangeInclusive<u64>,
        direction: Direction,
    ) -> Result<bool, TxnError> {
        let is_wanted = |segment: &usize| {
            let segment = &self.segments[*segment];
            segment.first_epoch <= *epochs.end() && segment.last_epoch >= *epochs.start()
        };
        if is_wanted(&at.segment) {
            return Ok(true);
        }
        let next = match direction {
            Direction::Forward => (at.segment..self.segments.len())
                .find(is_wanted)
                .map(|next| self.seek(&self.segments[next].first)),
            Direction::Backward => {
                (0..at.segment).rfind(is_wanted).map(|next| self.seek_below(&self.segments[next + 1].first))
            }
        };
        Ok(next.transpose()?.flatten().map(|next| *at = next).is_some())
    }

    /// The first segment that does not end below a key.
    fn segment_from(&self, key: &[u8]) -> usize {
        let is_before = |segment: &Segment| &segment.last[..] < key;
        let recent = self.recent_segment.load(Relaxed);
        if self.segments[..recent].last().is_none_or(is_before)
            && !self.segments.get(recent).is_some_and(is_before)
        {
            return recent;
        }
        let found = self.segments.partition_point(is_before);
        self.recent_segment.store(found, Relaxed);
        self.searches.fetch_add(1, Relaxed);
        found
    }

    fn seek_in(&self, segment: usize, start: &[u8]) -> Result<Option<Position>, TxnError> {
        let block = |directory: &Page| directory.partition_point(|first| first <= start).saturating_sub(1);
        let mut position = self.open(segment, block)?;
        let record = position.block.partition_point(|key| key < start);
        position.point_at(record.min(position.block.count() - 1));
        let is_found = record < position.block.count() || self.step(&mut position, Direction::Forward)?;
        Ok(is_found.then_some(position))
    }

    /// Reads the block that `choose` picks from the directory of a segment. The caller selects a record.
    fn open(&self, segment: usize, choose: impl FnOnce(&Page) -> usize) -> Result<Position, TxnError> {
        self.searches.fetch_add(1, Relaxed);
        let directory = match self.segments[segment].cached.get() {
            Some(directory) => directory.clone(),
            None => self.recent_page(PageKind::Directory, self.segments[segment].directory)?,
        };
        let block_index = choose(&directory);
        let block = self.recent_page(PageKind::Block, take_extent(directory.payload(block_index)))?;
        Ok(Position { segment, directory, block_index, block, record: 0, key: 0..0 })
    }

    fn read_block(&self, at: &mut Position, index: usize) -> Result<(), TxnError> {
        tidewater_types::checkpoint();
        at.block = Page::new(self.file.read(take_extent(at.directory.payload(index)))?);
        at.block_index = index;
        Ok(())
    }

    fn recent_page(&self, kind: PageKind, extent: Extent) -> Result<Page, TxnError> {
        let mut recent = self.recent[kind as usize].lock();
        match &*recent {
            Some((offset, page)) if *offset == extent.offset => Ok(page.clone()),
            _ => {
                self.searches.fetch_add(PAGE_READ_SEARCHES, Relaxed);
                Ok(recent.insert((extent.offset, Page::new(self.file.read(extent)?))).1.clone())
            }
        }
    }

    /// Nothing is evicted: for lookups at random, any part of the directories serves as well as another.
    fn cache_directory(&self, segment: &Segment) -> Result<Page, TxnError> {
        let directory = self.recent_page(PageKind::Directory, segment.directory)?;
        if self.spill().may_cache_directory() && segment.cached.set(directory.clone()).is_ok() {
            self.charge(segment.directory.len);
        }
        Ok(directory)
    }

    fn charge(&self, bytes: usize) {
        self.index_bytes.fetch_add(bytes, Relaxed);
        self.spill().index_bytes.fetch_add(bytes, Relaxed);
    }

    #[cfg(test)]
    pub(super) fn handle(&self) -> &std::fs::File {
        self.file.handle()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.spill().index_bytes.fetch_sub(self.index_bytes.load(Relaxed), Relaxed);
    }
}

/// A key of a run.
#[derive(Debug)]
pub(super) struct Position {
    segment: usize,
    directory: Page,
    block_index: usize,
    block: Page,
    /// The newest version.
    record: usize,
    key: Range<usize>,
}

impl Position {
    pub(super) fn key(&self) -> &[u8] {
        &self.block.bytes()[self.key.clone()]
    }

    /// A key that keeps its block in memory.
    pub(super) fn shared_key(&self) -> Bytes {
        self.block.bytes().slice(self.key.clone())
    }

    /// The versions of the key, newest first.
    pub(super) fn versions<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = Version<'a>> {
        let records = (self.record..self.block.count()).map(move |record| {
            let payload = self.block.payload(record);
            let (flags, mut body) = (payload[0], &payload[1..]);
            (record, Version { epoch: take_varint(&mut body), flags, body, block: &self.block, run })
        });
        records.map_while(|(record, version)| {
            (record == self.record || version.flags & IS_OLDER != 0).then_some(version)
        })
    }

    fn is_older(&self, record: usize) -> bool {
        self.block.payload(record)[0] & IS_OLDER != 0
    }

    fn point_at(&mut self, record: usize) {
        (self.record, self.key) = (record, self.block.key_span(record));
    }

    /// Points at the newest version of the key of a record.
    fn rewind(&mut self, mut record: usize) {
        while self.is_older(record) {
            record -= 1;
        }
        self.point_at(record);
    }
}

/// One write of a key.
pub(super) struct Version<'a> {
    /// The innermost stage that includes the write; zero if there is none.
    pub(super) epoch: u64,
    flags: u8,
    body: &'a [u8],
    block: &'a Page,
    run: &'a Run,
}

impl Version<'_> {
    pub(super) fn presumption(&self) -> Presumption {
        if self.flags & NOT_EXISTS == 0 { Presumption::None } else { Presumption::NotExists }
    }

    /// The write, whose value keeps its block in memory.
    pub(super) fn shared(&self) -> Result<Write, TxnError> {
        self.write(|value| self.block.bytes().slice_ref(value))
    }

    /// The write, for callers that keep few values of a block.
    pub(super) fn copied(&self) -> Result<Write, TxnError> {
        self.write(Bytes::copy_from_slice)
    }

    fn write(&self, small: impl FnOnce(&[u8]) -> Bytes) -> Result<Write, TxnError> {
        let value = match self.flags & (HAS_VALUE | IS_LARGE) {
            0 => None,
            HAS_VALUE => Some(small(self.body)),
            _ => Some(self.run.file.read(take_extent(self.body))?),
        };
        let locking = match self.flags & (AT_COMMIT | GUARDED) {
            0 => Locking::WithStatement,
            AT_COMMIT => Locking::AtCommit,
            _ => Locking::Guarded,
        };
        Ok(Write { value, presumption: self.presumption(), locking })
    }
}

/// The versions of one epoch in a run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tally {
    pub(super) epoch: u64,
    pub(super) writes: usize,
    /// The sizes of their keys and values.
    pub(super) bytes: usize,
}

/// Writes a run. Of the versions of a key, it keeps only the newest and those that a rollback can restore.
#[derive(Debug)]
pub(crate) struct RunWriter {
    run: Run,
    /// The ids of the open stages, ascending.
    stages: Vec<u64>,
    /// One for the writes outside of all stages, and one for each stage.
    tallies: Vec<Tally>,
    /// The position in `tallies` of the previous version of the current key.
    newer: Option<usize>,
    block_bytes: usize,
    block: PageBuilder,
    directory: PageBuilder,
    hashes: Vec<KeyHash>,
    /// Of the segment that is being written.
    first_epoch: u64,
    last_epoch: u64,
    keys_since_presumption: usize,
    written_bytes: usize,
}

impl RunWriter {
    pub(crate) fn new(spill: &Arc<Spill>, stages: &[u64], expected_bytes: usize) -> Result<Self, TxnError> {
        let run = Run {
            file: TempFile::create(spill)?,
            segments: Vec::new(),
            presumed: Vec::new(),
            extents: Extents::default(),
            recent: Default::default(),
            index_bytes: AtomicUsize::new(0),
            recent_segment: AtomicUsize::new(0),
            searches: AtomicUsize::new(0),
        };
        Ok(Self {
            run,
            stages: stages.to_vec(),
            tallies: [0].iter().chain(stages).map(|&epoch| Tally { epoch, writes: 0, bytes: 0 }).collect(),
            newer: None,
            // Small runs have the structure of large ones, so that tests with few keys cover it.
            block_bytes: (expected_bytes / SEGMENT_BLOCKS_MAX).clamp(64, BLOCK_BYTES_MAX),
            block: PageBuilder::default(),
            directory: PageBuilder::default(),
            hashes: Vec::new(),
            first_epoch: u64::MAX,
            last_epoch: 0,
            keys_since_presumption: PRESUMPTION_GAP_KEYS,
            written_bytes: 0,
        })
    }

    /// Precedes the versions of each key. Keys must ascend, and their versions follow from the newest.
    pub(crate) fn next_key(&mut self) {
        self.newer = None;
    }

    pub(crate) fn add(&mut self, key: &[u8], epoch: u64, write: &Write) -> Result<(), TxnError> {
        let presumption = if write.presumption == Presumption::NotExists { NOT_EXISTS } else { 0 };
        let locking = match write.locking {
            Locking::WithStatement => 0,
            Locking::AtCommit => AT_COMMIT,
            Locking::Guarded => GUARDED,
        };
        let has_value = if write.value.is_some() { HAS_VALUE } else { 0 };
        self.add_record(
            key,
            epoch,
            presumption | locking | has_value,
            write.value.as_deref().unwrap_or_default(),
        )
    }

    pub(super) fn copy(&mut self, key: &[u8], version: &Version<'_>) -> Result<(), TxnError> {
        if version.flags & IS_LARGE == 0 {
            return self.add_record(key, version.epoch, version.flags & !IS_OLDER, version.body);
        }
        self.add(key, version.epoch, &version.shared()?)
    }

    /// The sizes of the keys and values so far.
    pub(super) fn written_bytes(&self) -> usize {
        self.written_bytes
    }

    /// Returns the run, unless it is empty, and its tallies by ascending epoch.
    pub(super) fn finish(mut self) -> Result<Option<(Run, Vec<Tally>)>, TxnError> {
        if self.block.count() == 0 {
            return Ok(None);
        }
        self.end_segment()?;
        let Self { mut run, mut tallies, .. } = self;
        run.file.finish()?;
        run.segments.shrink_to_fit();
        let size = |segment: &Segment| size_of::<Segment>() + segment.first.len() + segment.last.len();
        run.charge(run.segments.iter().map(size).sum());
        tallies.retain(|tally| tally.writes > 0);
        tallies.shrink_to_fit();
        Ok(Some((run, tallies)))
    }

    fn add_record(&mut self, key: &[u8], epoch: u64, mut flags: u8, value: &[u8]) -> Result<(), TxnError> {
        let depth = self.stages.partition_point(|stage| *stage <= epoch);
        match self.newer {
            // Every rollback that undoes the newer version undoes this one too.
            Some(newer) if newer <= depth => return Ok(()),
            Some(_) => flags |= IS_OLDER,
            None => self.begin_key(key)?,
        }
        self.newer = Some(depth);
        if flags & NOT_EXISTS != 0 {
            self.note_presumption(key);
        }
        let kind = match flags & (AT_COMMIT | GUARDED | NOT_EXISTS) {
            0 => WriteKind::Existing,
            NOT_EXISTS => WriteKind::New,
            _ => WriteKind::Unlocked,
        };
        self.run.extents.push(kind, key);
        let tally = &mut self.tallies[depth];
        self.first_epoch = self.first_epoch.min(tally.epoch);
        self.last_epoch = self.last_epoch.max(tally.epoch);
        tally.writes += 1;
        tally.bytes += key.len() + value.len();
        self.written_bytes += key.len() + value.len();
        let large = (value.len() > self.block_bytes / 2).then(|| self.run.file.append(value)).transpose()?;
        let payload = self.block.push(key);
        payload.push(if large.is_some() { flags | IS_LARGE } else { flags });
        put_varint(payload, tally.epoch);
        match large {
            Some(extent) => put_extent(payload, extent),
            None => payload.extend_from_slice(value),
        }
        Ok(())
    }

    fn begin_key(&mut self, key: &[u8]) -> Result<(), TxnError> {
        if self.block.size() >= self.block_bytes {
            assert!(self.block.last_key() < key, "the keys of a run ascend");
            // Long keys make longer segments, so that their bounds take no larger share of memory.
            let blocks = (SEGMENT_BLOCKS_MAX * self.block_bytes / BLOCK_BYTES_MAX).max(key.len() / 16).max(3);
            if self.directory.count() + 1 >= blocks { self.end_segment()? } else { self.end_block()? }
        }
        self.hashes.push(KeyHash::of(key));
        self.keys_since_presumption += 1;
        Ok(())
    }

    fn note_presumption(&mut self, key: &[u8]) {
        match self.run.presumed.last_mut() {
            Some((_, last)) if self.keys_since_presumption < PRESUMPTION_GAP_KEYS => key.clone_into(last),
            _ => self.run.presumed.push((key.to_vec(), key.to_vec())),
        }
        self.keys_since_presumption = 0;
    }

    fn end_block(&mut self) -> Result<(), TxnError> {
        let extent = self.run.file.append(self.block.finish(&[]))?;
        put_extent(self.directory.push(self.block.first_key()), extent);
        self.block.clear();
        Ok(())
    }

    fn end_segment(&mut self) -> Result<(), TxnError> {
        let last = self.block.last_key().into();
        self.end_block()?;
        let directory = self.run.file.append(self.directory.finish(&KeyHash::filter(&self.hashes)))?;
        let first = self.directory.first_key().into();
        let first_epoch = std::mem::replace(&mut self.first_epoch, u64::MAX);
        let (last_epoch, cached) = (std::mem::take(&mut self.last_epoch), OnceLock::new());
        self.run.segments.push(Segment { first, last, first_epoch, last_epoch, directory, cached });
        self.directory.clear();
        self.hashes.clear();
        Ok(())
    }
}

fn put_extent(bytes: &mut Vec<u8>, extent: Extent) {
    put_varint(bytes, extent.offset);
    put_varint(bytes, extent.len as u64);
}

fn take_extent(mut bytes: &[u8]) -> Extent {
    Extent { offset: take_varint(&mut bytes), len: take_varint(&mut bytes) as usize }
}
