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

mod view;
mod writes;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::Key;

pub use view::{BufferView, WrittenValues};
pub use writes::Writes;

use crate::TxnError;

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
    depth: usize,
    id: u64,
}

/// An ordered buffer of writes with nested stages.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    entries: BTreeMap<Bytes, Tracked>,
    /// Sizes of all keys and values.
    bytes: usize,
    undo: Vec<Undo>,
    stages: Vec<OpenStage>,
    stages_opened: u64,
    writes_undone: u64,
    copy: Mutex<Copied>,
}

/// What readers were last given.
#[derive(Debug, Default)]
struct Copied {
    /// Absent until somebody reads.
    view: Option<BufferView>,
    /// Written since.
    late: Vec<Bytes>,
}

impl Copied {
    /// A key is not any more as it was copied.
    fn outdate(&mut self, key: &Bytes, written: usize) {
        if self.view.is_none() {
            return;
        }
        if self.late.len() > written {
            // To copy everything costs less, if anybody ever wants it again.
            *self = Self::default();
            return;
        }
        self.late.push(key.clone());
    }
}

#[derive(Debug, Clone)]
struct Tracked {
    write: Write,
    /// The stage whose undo log has this key's previous state; zero if none.
    logged_in: u64,
}

#[derive(Debug)]
struct Undo {
    key: Bytes,
    previous: Option<Tracked>,
}

#[derive(Debug)]
struct OpenStage {
    id: u64,
    undo_start: usize,
}

impl WriteBuffer {
    /// An empty buffer.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many keys are written.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether nothing is written.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Sizes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The write of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Write> {
        self.entries.get(key).map(|tracked| &tracked.write)
    }

    /// Writes a value.
    pub fn put(&mut self, key: Bytes, value: Bytes, locking: Locking) {
        // What was presumed of the key before the transaction holds on: an insert may be overwritten and is still an
        // insert.
        let presumption = self.presumption(&key);
        self.set(key, Write { value: Some(value), presumption, locking });
    }

    /// Writes a value to a key that must not exist before the transaction, or that the transaction itself deleted.
    pub fn insert(&mut self, key: Bytes, value: Bytes, locking: Locking) {
        // A key that the transaction deleted is known not to exist from here on, whatever it was before.
        let presumption = match self.get(&key) {
            Some(known) => known.presumption,
            None => Presumption::NotExists,
        };
        self.set(key, Write { value: Some(value), presumption, locking });
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: Bytes, locking: Locking) {
        let presumption = self.presumption(&key);
        self.set(key, Write { value: None, presumption, locking });
    }

    /// The presumption about a key was checked: it need not be checked again. Survives going back to a stage only if
    /// the write does.
    pub fn presumption_checked(&mut self, key: &[u8]) {
        if let Some(tracked) = self.entries.get_mut(key) {
            tracked.write.presumption = Presumption::None;
        }
    }

    /// The values as they are now, for somebody who reads them while more is written.
    pub fn values(&self) -> Arc<WrittenValues> {
        Arc::clone(self.view().values())
    }

    /// [`Self::values`] for a reader that also searches them by secondary keys.
    pub fn view(&self) -> BufferView {
        let mut copy = self.copy.lock();
        let late = std::mem::take(&mut copy.late);
        let write = |key: &Bytes| self.entries.get(key).map(|tracked| tracked.write.value.clone());
        if let Some(view) = &mut copy.view
            && (late.is_empty() || view.update(late, write))
        {
            return view.clone();
        }
        let all = self.entries.iter().map(|(key, tracked)| (key.clone(), tracked.write.value.clone()));
        copy.view.insert(BufferView::new(all.collect())).clone()
    }

    /// Opens a stage.
    pub fn stage(&mut self) -> Stage {
        self.stages_opened += 1;
        let id = self.stages_opened;
        self.stages.push(OpenStage { id, undo_start: self.undo.len() });
        Stage { depth: self.stages.len() - 1, id }
    }

    /// Closes a stage and those within it, keeping their writes.
    pub fn release(&mut self, stage: Stage) {
        if self.is_open(stage) {
            self.stages.truncate(stage.depth);
            if self.stages.is_empty() {
                self.undo.clear();
            }
        }
    }

    /// Undoes all writes since a stage was opened, and closes it and those within it.
    pub fn rollback_to(&mut self, stage: Stage) {
        if !self.is_open(stage) {
            return;
        }
        let undo_start = self.stages[stage.depth].undo_start;
        while self.undo.len() > undo_start {
            if let Some(Undo { key, previous }) = self.undo.pop() {
                self.replace(key, previous);
                self.writes_undone += 1;
            }
        }
        self.stages.truncate(stage.depth);
    }

    /// The number of writes that rollbacks have undone.
    pub fn writes_undone(&self) -> u64 {
        self.writes_undone
    }

    /// Whether a stage may still be released or rolled back.
    pub fn is_open(&self, stage: Stage) -> bool {
        self.stages.get(stage.depth).is_some_and(|open| open.id == stage.id)
    }

    /// The keys written since a stage was opened, in order.
    pub fn written_since(&self, stage: Stage) -> Vec<Bytes> {
        if !self.is_open(stage) {
            return Vec::new();
        }
        let mut keys: Vec<_> =
            self.undo[self.stages[stage.depth].undo_start..].iter().map(|undo| undo.key.clone()).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// All writes in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Bytes, &Write)> {
        self.entries.iter().map(|(key, tracked)| (key, &tracked.write))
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
        // A map panics on a range that ends before it starts.
        let upper = match end {
            [] => Bound::Unbounded,
            end if end < start => Bound::Excluded(start),
            end => Bound::Excluded(end),
        };
        let lower = if start.is_empty() { Bound::Unbounded } else { Bound::Included(start) };
        self.entries.range::<[u8], _>((lower, upper)).map(|(key, tracked)| (key, &tracked.write))
    }

    /// The write of a key, in memory or spilled.
    pub(crate) fn lookup(&self, key: &[u8]) -> Result<Option<Write>, TxnError> {
        Ok(self.get(key).cloned())
    }

    /// A snapshot of the writes to a range; an empty end is unbounded. It copies the entries that are in memory.
    pub(crate) fn writes(&self, range: &Range<Key>) -> Writes {
        Writes::new(self.range(range).map(|(key, write)| (key.clone(), write.clone())).collect())
    }

    /// A snapshot of the current writes to the keys that were written since a stage was opened.
    pub(crate) fn writes_since(&self, stage: Stage) -> Writes {
        let with_write = |key: Bytes| self.get(&key).cloned().map(|write| (key, write));
        Writes::new(self.written_since(stage).into_iter().filter_map(with_write).collect())
    }

    /// Whether a range has a write. It is also true if a read error hides the answer.
    pub(crate) fn has_writes(&self, range: &Range<Key>) -> bool {
        self.range(range).next().is_some()
    }

    /// Whether some writes are in temporary files.
    pub(crate) fn has_spilled(&self) -> bool {
        false
    }

    /// The memory of the writes and the undo log.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.entries.len() * 192
    }

    /// False if all writes lie below a range. This is much cheaper than a search.
    pub(crate) fn may_overlap(&self, range: &Range<Key>) -> bool {
        self.entries.last_key_value().is_some_and(|(last, _)| &last[..] >= range.start.as_bytes())
    }

    /// Removes the writes to a range as if they had never been made.
    pub(crate) fn forget(&mut self, range: &Range<Key>) {
        let keys: Vec<Bytes> = self.range(range).map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.replace(key, None);
        }
        let (start, end) = (range.start.as_bytes(), range.end.as_bytes());
        let is_gone = |undo: &Undo| &undo.key[..] >= start && &undo.key[..] < end;
        for stage in &mut self.stages {
            stage.undo_start -= self.undo[..stage.undo_start].iter().filter(|undo| is_gone(undo)).count();
        }
        self.undo.retain(|undo| !is_gone(undo));
    }

    /// Forgets all writes but those to a range, and all stages.
    pub(crate) fn keep_only(&mut self, range: &Range<Key>) {
        if self.range(range).next().is_none() {
            *self = Self { stages_opened: self.stages_opened, ..Self::default() };
            return;
        }
        let start = range.start.as_bytes();
        let before = self.entries.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(start)));
        let after = self.range_bytes(range.end.as_bytes(), &[]);
        let others: Vec<Bytes> =
            before.map(|(key, _)| key).chain(after.map(|(key, _)| key)).cloned().collect();
        for key in others {
            self.replace(key, None);
        }
        self.stages.clear();
        self.undo.clear();
    }

    fn presumption(&self, key: &[u8]) -> Presumption {
        self.get(key).map_or(Presumption::None, |write| write.presumption)
    }

    fn set(&mut self, key: Bytes, write: Write) {
        let current = self.stages.last().map_or(0, |stage| stage.id);
        let added = write_bytes(&key, &write);
        let tracked = Tracked { write, logged_in: current };
        self.copy.get_mut().outdate(&key, self.entries.len());
        match self.entries.entry(key) {
            Entry::Occupied(mut entry) => {
                self.bytes -= write_bytes(entry.key(), &entry.get().write);
                let key = entry.key().clone();
                let previous = entry.insert(tracked);
                if current != 0 && previous.logged_in != current {
                    self.undo.push(Undo { key, previous: Some(previous) });
                }
            }
            Entry::Vacant(entry) => {
                if current != 0 {
                    self.undo.push(Undo { key: entry.key().clone(), previous: None });
                }
                entry.insert(tracked);
            }
        }
        self.bytes += added;
    }

    fn replace(&mut self, key: Bytes, tracked: Option<Tracked>) {
        self.copy.get_mut().outdate(&key, self.entries.len());
        if let Some(old) = self.entries.get(&key) {
            self.bytes -= write_bytes(&key, &old.write);
        }
        match tracked {
            Some(tracked) => {
                self.bytes += write_bytes(&key, &tracked.write);
                self.entries.insert(key, tracked);
            }
            None => drop(self.entries.remove(&key)),
        }
        assert!(self.bytes == 0 || !self.entries.is_empty(), "{} bytes of nothing", self.bytes);
    }
}

fn write_bytes(key: &Bytes, write: &Write) -> usize {
    key.len() + write.value.as_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests;
