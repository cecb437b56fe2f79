//! The writes of a transaction before its commit: an ordered map with nested stages.
//!
//! A *stage* is a point to go back to: the session opens one per statement and one per `SAVEPOINT`. While a stage is
//! open, the first change of a key within it puts the key's previous state on an undo log; going back replays the log
//! backwards, keeping the changes only forgets where the stage began. So a transaction without savepoints pays one log
//! entry per key and statement, and nothing is copied.
//!
//! Keys and values are shared with the requests that will carry them.
//!
//! A statement reads what the transaction wrote before it while it writes itself, so it is given a copy: a
//! [`BufferView`].
//!
//! The buffer of a SQL transaction moves its entries and its undo log to temporary files when they grow large; see
//! [`crate::spill`]. The entries in memory then override the spilled ones, and the methods that lend references panic
//! rather than answer from a part of the writes.

mod entry_key;
mod extents;
mod gaps;
mod packer;
mod search;
mod view;
mod writes;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::Key;

pub(crate) use extents::{Extents, WriteKind};
pub use search::{IndexPage, SecondaryIndex};
pub use view::{BufferView, WrittenValues};
pub use writes::Writes;
pub(crate) use writes::{Overlay, live_value};

use self::entry_key::EntryKey;
use self::packer::Packer;
use crate::TxnError;
use crate::scan::Direction;
use crate::spill::{Account, Layers, RunWriter, Spill, Tiers, contains};

/// The memory of an entry besides its key and value: its part of a tree node, and the headers of two shared buffers.
const ENTRY_BYTES: usize = 224;
/// The copies that are kept up to date for statements that run within each other.
const COPIES_MAX: usize = 3;

/// What a transaction does to a key, and how it is to be checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The new value; `None` deletes the key.
    pub value: Option<Bytes>,
    /// What is assumed about the key before the transaction.
    pub presumption: Presumption,
    /// Whether the write needs a lock of its own while the statement runs.
    pub locking: Locking,
}

/// What a transaction assumes about a key it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Presumption {
    /// Nothing.
    #[default]
    None,
    /// The key does not exist; checked when it is locked, or at commit.
    NotExists,
}

/// What keeps others from a key until the commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Locking {
    /// A pessimistic transaction locks the key when the statement that writes it ends.
    #[default]
    WithStatement,
    /// The key is locked at commit only: nobody else knows of it (a row with a new hidden id).
    AtCommit,
    /// Another key of the same transaction guards it (an entry of a non-unique index, and its row): whoever writes the
    /// one writes the other. It is locked at commit only, and nobody looks for newer versions of it.
    Guarded,
}

/// A point to go back to. Stages nest: the last opened is the first released or rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "a stage that is neither released nor rolled back stays open"]
pub struct Stage {
    id: u64,
}

/// An ordered buffer of writes with nested stages.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    entries: BTreeMap<EntryKey, Tracked>,
    /// Sizes of the keys and values in `entries`.
    bytes: usize,
    /// The changes of `entries` since the last spill. A key without a previous entry may have a spilled write.
    undo: Vec<Undo>,
    /// Sizes of the previous values in `undo`.
    undo_bytes: usize,
    /// By ascending id.
    stages: Vec<OpenStage>,
    stages_opened: u64,
    writes_undone: u64,
    copies: Mutex<Copies>,
    /// Absent if the buffer never spills.
    account: Option<Account>,
    spilled: Tiers,
    /// Has the small keys and values that were written since the last spill, if there was one.
    packer: Packer,
}

/// What readers were last given. While a statement reads one copy, the functions that it calls need another.
#[derive(Debug, Default)]
struct Copies(Vec<Copied>);

#[derive(Debug)]
struct Copied {
    view: BufferView,
    /// Written since.
    late: Vec<Bytes>,
}

impl Copies {
    /// A key is not any more as it was copied.
    #[inline]
    fn outdate(&mut self, key: &Bytes, written: usize) {
        // To copy everything costs less, if anybody ever wants it again.
        self.0.retain(|copy| copy.late.len() <= written);
        self.0.iter_mut().for_each(|copy| copy.late.push(key.clone()));
    }
}

#[derive(Debug, Clone)]
struct Tracked {
    write: Write,
    /// The stage that can restore this key's previous state; zero if none. It is the epoch of the write in a run.
    logged_in: u64,
}

#[derive(Debug)]
struct Undo {
    key: Bytes,
    previous: Option<Tracked>,
}

impl Undo {
    fn bytes(&self) -> usize {
        self.previous.as_ref().and_then(|previous| previous.write.value.as_ref()).map_or(0, Bytes::len)
    }
}

#[derive(Debug)]
struct OpenStage {
    id: u64,
    undo_start: usize,
    /// Whether the buffer has spilled since. All entries in memory were then made within the stage, so their epochs
    /// identify its writes, and its new keys need no undo log.
    spans_spill: bool,
}

impl WriteBuffer {
    /// An empty buffer.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many keys are written. A key that is written again after a SQL transaction has spilled may count twice.
    pub fn len(&self) -> usize {
        self.entries.len() + self.layers().writes()
    }

    /// Whether nothing is written.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && !self.has_spilled()
    }

    /// Sizes of all keys and values, counted like [`Self::len`].
    pub fn bytes(&self) -> usize {
        self.bytes + self.layers().bytes()
    }

    /// The write of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Write> {
        self.assert_in_memory();
        self.entries.get(key).map(|tracked| &tracked.write)
    }

    /// Writes a value.
    pub fn put(&mut self, key: Bytes, value: Bytes, locking: Locking) {
        self.write_in_memory(key, Write { value: Some(value), presumption: Presumption::None, locking });
    }

    /// Writes a value to a key that must not exist before the transaction, or that the transaction itself deleted.
    pub fn insert(&mut self, key: Bytes, value: Bytes, locking: Locking) {
        self.write_in_memory(key, Write { value: Some(value), presumption: Presumption::NotExists, locking });
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: Bytes, locking: Locking) {
        self.write_in_memory(key, Write { value: None, presumption: Presumption::None, locking });
    }

    /// The presumption about a key was checked: it need not be checked again. Survives going back to a stage only if
    /// the write does.
    pub fn presumption_checked(&mut self, key: &[u8]) {
        if let Some(tracked) = self.entries.get_mut(key) {
            tracked.write.presumption = Presumption::None;
        } else if self.layers().may_presume(key) {
            // After an error the presumption stays, and is checked again.
            drop(self.override_presumption(key));
        }
    }

    /// The values as they are now, for somebody who reads them while more is written.
    pub fn values(&self) -> Arc<WrittenValues> {
        Arc::clone(self.view().values())
    }

    /// [`Self::values`] for a reader that also searches them by secondary keys.
    pub fn view(&self) -> BufferView {
        let mut guard = self.copies.lock();
        let copies = &mut guard.0;
        if let Some(current) = copies.iter().find(|copy| copy.late.is_empty()) {
            return current.view.clone();
        }
        let write = |key: &Bytes| self.entries.get(&key[..]).map(|tracked| tracked.write.value.clone());
        for copy in copies.iter_mut() {
            if copy.view.update(&mut copy.late, write) {
                return copy.view.clone();
            }
        }
        let all = self.entries.iter().map(|(key, tracked)| (key.bytes.clone(), tracked.write.value.clone()));
        let view = BufferView::new(all.collect(), self.layers().clone());
        copies.truncate(COPIES_MAX - 1);
        copies.push(Copied { view: view.clone(), late: Vec::new() });
        view
    }

    /// Opens a stage.
    pub fn stage(&mut self) -> Stage {
        self.stages_opened += 1;
        let id = self.stages_opened;
        self.stages.push(OpenStage { id, undo_start: self.undo.len(), spans_spill: false });
        Stage { id }
    }

    /// Closes a stage and those within it, keeping their writes.
    pub fn release(&mut self, stage: Stage) {
        if let Some(depth) = self.depth(stage) {
            self.stages.truncate(depth);
            if self.stages.is_empty() {
                self.undo.clear();
                self.undo_bytes = 0;
            }
        }
    }

    /// Undoes all writes since a stage was opened, and closes it and those within it.
    pub fn rollback_to(&mut self, stage: Stage) {
        let Some(depth) = self.depth(stage) else { return };
        let undo_start = self.stages[depth].undo_start;
        while self.undo.len() > undo_start {
            if let Some(undo) = self.undo.pop() {
                self.undo_bytes -= undo.bytes();
                self.replace(undo.key, undo.previous);
                self.writes_undone += 1;
            }
        }
        if self.stages[depth].spans_spill {
            let before = self.len();
            self.spilled.roll_back(stage.id);
            // Only entries of `override_presumption` can have an earlier epoch.
            self.entries.retain(|_, tracked| tracked.logged_in < stage.id);
            self.bytes =
                self.entries.iter().map(|(key, tracked)| write_bytes(&key.bytes, &tracked.write)).sum();
            self.writes_undone += (before - self.len()) as u64;
            *self.copies.get_mut() = Copies::default();
        }
        self.stages.truncate(depth);
        self.report_memory();
    }

    /// The number of writes that rollbacks have undone.
    pub fn writes_undone(&self) -> u64 {
        self.writes_undone
    }

    /// Whether a stage may still be released or rolled back.
    pub fn is_open(&self, stage: Stage) -> bool {
        self.depth(stage).is_some()
    }

    /// The keys written since a stage was opened, in order.
    pub fn written_since(&self, stage: Stage) -> Vec<Bytes> {
        self.assert_in_memory();
        self.logged_since(stage)
    }

    /// All writes in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Bytes, &Write)> {
        self.range_bytes(&[], &[])
    }

    /// The writes to a range of keys, in order; an empty end is unbounded.
    pub fn range<'a>(
        &'a self,
        range: &Range<Key>,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Write)> + use<'a> {
        self.range_bytes(range.start.as_bytes(), range.end.as_bytes())
    }

    pub(crate) fn range_bytes<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Write)> + use<'a> {
        self.assert_in_memory();
        self.entries.range::<[u8], _>(bounds(start, end)).map(|(key, tracked)| (&key.bytes, &tracked.write))
    }

    /// The write of a key, in memory or spilled.
    #[inline]
    pub(crate) fn lookup(&self, key: &[u8]) -> Result<Option<Write>, TxnError> {
        // Rows often arrive in key order, and a key beyond the last is the most expensive to search for.
        let may_be_in_memory = self.entries.last_key_value().is_some_and(|(last, _)| key <= &last.bytes[..]);
        match may_be_in_memory.then(|| self.entries.get(key)).flatten() {
            Some(tracked) => Ok(Some(tracked.write.clone())),
            None if self.has_spilled() => Ok(self.layers().get(key)?.map(|(write, _)| write)),
            None => Ok(None),
        }
    }

    /// A snapshot of the writes to a range; an empty end is unbounded. It copies the entries that are in memory.
    pub(crate) fn writes(&self, range: &Range<Key>) -> Writes {
        Writes::new(self.in_memory(range).collect(), self.layers().clone(), range.clone(), 0)
    }

    /// A snapshot of the current writes to the keys that were written since a stage was opened.
    pub(crate) fn writes_since(&self, stage: Stage) -> Writes {
        let (memory, layers) = if self.depth(stage).is_some_and(|depth| self.stages[depth].spans_spill) {
            let since = self.entries.iter().filter(|(_, tracked)| tracked.logged_in >= stage.id);
            (
                since.map(|(key, tracked)| (key.bytes.clone(), tracked.write.clone())).collect(),
                self.layers().clone(),
            )
        } else {
            let with_write =
                |key: Bytes| self.entries.get(&key[..]).map(|tracked| (key, tracked.write.clone()));
            (self.logged_since(stage).into_iter().filter_map(with_write).collect(), Layers::default())
        };
        Writes::new(memory, layers, Range::default(), stage.id)
    }

    /// The writes to a range, without a copy.
    pub(crate) fn scan(&self, range: &Range<Key>, direction: Direction) -> Overlay<'_> {
        Overlay::new(self.in_memory(range), self.layers().scan(range, direction, 0), direction)
    }

    /// Whether a range has a write. It is also true if a read error hides the answer.
    pub(crate) fn has_writes(&self, range: &Range<Key>) -> bool {
        self.entries.range::<[u8], _>(bounds_of(range)).next().is_some() || self.layers().has_any(range)
    }

    /// Whether some writes are in temporary files.
    #[inline]
    pub(crate) fn has_spilled(&self) -> bool {
        !self.layers().is_empty()
    }

    /// The memory of the writes and the undo log.
    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        let data = (self.bytes + self.undo_bytes).max(self.packer.bytes());
        data + self.entries.len() * ENTRY_BYTES + self.undo.len() * size_of::<Undo>()
    }

    /// False if all writes lie below a range. This is much cheaper than a search.
    pub(crate) fn may_overlap(&self, range: &Range<Key>) -> bool {
        let start = range.start.as_bytes();
        self.entries.last_key_value().is_some_and(|(last, _)| &last.bytes[..] >= start)
            || self.layers().reaches(start)
    }

    pub(crate) fn enable_spill(&mut self, spill: &Arc<Spill>) {
        self.account = Some(Account::new(spill));
    }

    pub(crate) fn spill(&self) -> Option<&Arc<Spill>> {
        self.account.as_ref().map(Account::spill)
    }

    /// Makes a write, unless it fails. Its presumption applies only if the key has no write yet: an insert that is
    /// overwritten is still an insert, and a key that the transaction deleted may have existed before.
    pub(crate) fn write(&mut self, mut key: Bytes, mut write: Write) -> Result<(), TxnError> {
        self.spill_if_due()?;
        if self.has_spilled() {
            key = self.packer.pack(key);
            write.value = write.value.map(|value| self.packer.pack(value));
        }
        let current = self.stages.last().map_or(0, |stage| stage.id);
        let added = write_bytes(&key, &write);
        self.copies.get_mut().outdate(&key, self.entries.len());
        match self.entries.entry(key.into()) {
            Entry::Occupied(mut entry) => {
                self.bytes -= write_bytes(&entry.key().bytes, &entry.get().write);
                write.presumption = entry.get().write.presumption;
                let previous = entry.insert(Tracked { write, logged_in: current });
                if current != 0 && previous.logged_in != current {
                    let undo = Undo { key: entry.key().bytes.clone(), previous: Some(previous) };
                    self.undo_bytes += undo.bytes();
                    self.undo.push(undo);
                }
            }
            Entry::Vacant(entry) => {
                let (key, layers) = (&entry.key().bytes, self.spilled.layers());
                // Entries of non-unique indexes arrive in random order, and need no search of the runs.
                if layers.reaches(key) && (write.presumption != Presumption::None || layers.may_presume(key))
                {
                    write.presumption = layers.presumption(key)?.unwrap_or(write.presumption);
                }
                if self.stages.last().is_some_and(|stage| !stage.spans_spill) {
                    self.undo.push(Undo { key: key.clone(), previous: None });
                }
                entry.insert(Tracked { write, logged_in: current });
            }
        }
        self.bytes += added;
        Ok(())
    }

    /// Closes a stage, but not those within it. Its writes become those of the stage around it.
    pub(crate) fn dissolve(&mut self, stage: Stage) {
        let Some(depth) = self.depth(stage) else { return };
        self.stages.remove(depth);
        let unreachable = self.stages.first().map_or(self.undo.len(), |outermost| outermost.undo_start);
        if unreachable > 0 {
            self.undo_bytes -= self.undo.drain(..unreachable).map(|undo| undo.bytes()).sum::<usize>();
            self.stages.iter_mut().for_each(|open| open.undo_start -= unreachable);
        }
    }

    /// Removes a key from a buffer that has no stages and has not spilled.
    pub(crate) fn erase(&mut self, key: Bytes) {
        assert!(self.stages.is_empty() && !self.has_spilled(), "only a deletion overrides an earlier write");
        self.replace(key, None);
    }

    /// Keys in a range that were deleted within the open stages, or at any time if there are none. A key can
    /// occur twice. After a spill it returns none, since their deletions may override spilled values.
    pub(crate) fn erasable_deletions(&self, range: &Range<Key>) -> Vec<Bytes> {
        if self.has_spilled() {
            return Vec::new();
        }
        let is_deleted = |key: &&Bytes| {
            contains(range, key) && self.entries.get(&key[..]).is_some_and(|own| own.write.value.is_none())
        };
        if self.stages.is_empty() {
            self.range(range).filter(|(_, write)| write.value.is_none()).map(|(key, _)| key.clone()).collect()
        } else {
            self.undo.iter().map(|undo| &undo.key).filter(is_deleted).cloned().collect()
        }
    }

    /// Removes the writes to a range as if they had never been made.
    pub(crate) fn forget(&mut self, range: &Range<Key>) {
        let (first, mut removed) = (self.first_logged(range), Vec::new());
        for (position, undo) in (first..).zip(self.undo.split_off(first)) {
            if contains(range, &undo.key) {
                self.undo_bytes -= undo.bytes();
                removed.push(position);
            } else {
                self.undo.push(undo);
            }
        }
        for stage in self.stages.iter_mut().rev().take_while(|stage| stage.undo_start > first) {
            stage.undo_start -= removed.partition_point(|position| *position < stage.undo_start);
        }
        self.remove_ranges(std::slice::from_ref(range));
    }

    /// Forgets all writes but those to a range with both bounds, and all stages.
    pub(crate) fn keep_only(&mut self, range: &Range<Key>) {
        if !self.has_writes(range) {
            *self =
                Self { stages_opened: self.stages_opened, account: self.account.take(), ..Self::default() };
            return self.report_memory();
        }
        self.stages.clear();
        self.undo.clear();
        self.undo_bytes = 0;
        self.remove_ranges(&[Key::default()..range.start.clone(), range.end.clone()..Key::default()]);
    }

    /// Moves all entries and the undo log to a new run, if spilling is enabled. After an error no write is lost.
    #[cold]
    pub(crate) fn spill_now(&mut self) -> Result<(), TxnError> {
        let Some(spill) = self.spill().filter(|_| !self.entries.is_empty()) else { return Ok(()) };
        let stages = self.stage_ids();
        let mut writer = RunWriter::new(spill, &stages, self.bytes)?;
        let mut older: Vec<_> =
            self.undo.iter().rev().filter_map(|undo| Some((&undo.key, undo.previous.as_ref()?))).collect();
        // The sort is stable, so the versions of a key stay newest first.
        older.sort_by_key(|(key, _)| *key);
        let mut older = older.into_iter().peekable();
        for (EntryKey { bytes: key, .. }, tracked) in &self.entries {
            writer.next_key();
            writer.add(key, tracked.logged_in, &tracked.write)?;
            while let Some((_, tracked)) = older.next_if(|(older, _)| *older == key) {
                writer.add(key, tracked.logged_in, &tracked.write)?;
            }
        }
        assert!(older.next().is_none(), "every key in the undo log has an entry");
        drop(older);
        let spilled_bytes = self.spilled.push(writer)?;
        (self.entries, self.bytes, self.undo, self.undo_bytes) = Default::default();
        for stage in &mut self.stages {
            (stage.undo_start, stage.spans_spill) = (0, true);
        }
        *self.copies.get_mut() = Copies::default();
        self.report_memory();
        self.spilled.merge(&stages, spilled_bytes)
    }

    #[inline]
    pub(crate) fn layers(&self) -> &Layers {
        self.spilled.layers()
    }

    #[inline]
    fn spill_if_due(&mut self) -> Result<(), TxnError> {
        let memory = self.memory_bytes();
        let is_due =
            self.account.as_mut().is_some_and(|account| account.update(memory, self.spilled.layers()));
        if is_due { self.spill_now() } else { Ok(()) }
    }

    fn report_memory(&mut self) {
        if self.entries.is_empty() {
            self.packer = Packer::default();
        }
        let memory = self.memory_bytes();
        if let Some(account) = &mut self.account {
            account.update(memory, self.spilled.layers());
        }
    }

    #[track_caller]
    fn assert_in_memory(&self) {
        assert!(!self.has_spilled(), "a buffer that has spilled cannot lend its writes");
    }

    fn write_in_memory(&mut self, key: Bytes, write: Write) {
        self.write(key, write).expect("a buffer that callers can change has no files");
    }

    /// Overrides a spilled write with a copy that has no presumption. Both have one epoch, and are undone together.
    fn override_presumption(&mut self, key: &[u8]) -> Result<(), TxnError> {
        if let Some((write, logged_in)) = self.layers().get(key)?
            && write.presumption != Presumption::None
        {
            self.spill_if_due()?;
            let write = Write { presumption: Presumption::None, ..write };
            self.replace(Bytes::copy_from_slice(key), Some(Tracked { write, logged_in }));
        }
        Ok(())
    }

    fn in_memory<'a>(
        &'a self,
        range: &Range<Key>,
    ) -> impl DoubleEndedIterator<Item = (Bytes, Write)> + use<'a> {
        self.entries
            .range::<[u8], _>(bounds_of(range))
            .map(|(key, tracked)| (key.bytes.clone(), tracked.write.clone()))
    }

    /// The keys in memory that were written since a stage was opened, in order.
    fn logged_since(&self, stage: Stage) -> Vec<Bytes> {
        let Some(open) = self.depth(stage).map(|depth| &self.stages[depth]) else { return Vec::new() };
        if open.spans_spill {
            let since = self.entries.iter().filter(|(_, tracked)| tracked.logged_in >= stage.id);
            return since.map(|(key, _)| key.bytes.clone()).collect();
        }
        let mut keys: Vec<_> = self.undo[open.undo_start..].iter().map(|undo| undo.key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// A position in the undo log before which it has no key of a range. The search goes back only to the creation of
    /// the range's entries, because a long transaction may create and drop a temporary table many times.
    fn first_logged(&self, range: &Range<Key>) -> usize {
        let mut left = self.entries.range::<[u8], _>(bounds_of(range)).count();
        let mut position = self.undo.len();
        while left > 0 && position > 0 {
            position -= 1;
            let undo = &self.undo[position];
            left -= usize::from(undo.previous.is_none() && contains(range, &undo.key));
        }
        position
    }

    /// The position of an open stage in `stages`.
    #[inline]
    fn depth(&self, stage: Stage) -> Option<usize> {
        self.stages.binary_search_by_key(&stage.id, |open| open.id).ok()
    }

    fn stage_ids(&self) -> Vec<u64> {
        self.stages.iter().map(|stage| stage.id).collect()
    }

    fn remove_ranges(&mut self, ranges: &[Range<Key>]) {
        let entries = ranges.iter().flat_map(|range| self.entries.range::<[u8], _>(bounds_of(range)));
        for key in entries.map(|(key, _)| key.bytes.clone()).collect::<Vec<_>>() {
            self.replace(key, None);
        }
        if self.has_spilled() {
            let stages = self.stage_ids();
            if self.spilled.forget(ranges, &stages) {
                *self.copies.get_mut() = Copies::default();
            }
        }
        self.report_memory();
    }

    fn replace(&mut self, key: Bytes, tracked: Option<Tracked>) {
        self.copies.get_mut().outdate(&key, self.entries.len());
        if let Some(old) = self.entries.get(&key[..]) {
            self.bytes -= write_bytes(&key, &old.write);
        }
        match tracked {
            Some(tracked) => {
                self.bytes += write_bytes(&key, &tracked.write);
                self.entries.insert(key.into(), tracked);
            }
            None => drop(self.entries.remove(&key[..])),
        }
        assert!(self.bytes == 0 || !self.entries.is_empty(), "{} bytes of nothing", self.bytes);
    }
}

/// Bounds for a map, which panics on a range that ends before it starts. An empty end is unbounded.
fn bounds<'a>(start: &'a [u8], end: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    let lower = if start.is_empty() { Bound::Unbounded } else { Bound::Included(start) };
    (lower, if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end.max(start)) })
}

fn bounds_of(range: &Range<Key>) -> (Bound<&[u8]>, Bound<&[u8]>) {
    bounds(range.start.as_bytes(), range.end.as_bytes())
}

fn write_bytes(key: &Bytes, write: &Write) -> usize {
    key.len() + write.value.as_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests;
