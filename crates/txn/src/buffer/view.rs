//! The copy of a write buffer that statements read, and secondary indexes over it.
//!
//! Statements that follow each other share one copy: each brings it up to date with what was written since the last. A
//! transaction that reads a thousand times between its writes copies each of them once. An index is built by its first
//! search, and follows the writes in the same way. Spilled writes are immutable, and shared instead of copied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::Key;

use super::gaps::{GAP_DELETIONS, Gaps};
use super::{Locking, Overlay, Presumption, Write, bounds_of, live_value};
use crate::TxnError;
use crate::scan::Direction;
use crate::spill::{Layers, contains};

/// The values of all writes at one moment; `None` is a deletion.
pub type WrittenValues = BTreeMap<Bytes, Option<Bytes>>;

/// The writes of a transaction at one moment. Later writes do not show in it.
#[derive(Debug, Clone)]
pub struct BufferView {
    values: Arc<WrittenValues>,
    indexes: Arc<Mutex<BTreeMap<Vec<u8>, Index>>>,
    gaps: Arc<Mutex<Gaps>>,
    /// The writes that `values` overrides.
    pub(super) spilled: Layers,
}

/// A secondary key, and the key of its value.
pub(super) type Entry = (Bytes, Bytes);

/// The values of a range of keys, by secondary keys.
#[derive(Debug)]
struct Index {
    indexed: Range<Key>,
    entries: BTreeSet<Entry>,
    secondary_keys: BTreeMap<Bytes, Vec<Bytes>>,
    /// Keys that were written since their entries were made.
    stale: BTreeSet<Bytes>,
}

impl BufferView {
    pub(super) fn new(values: WrittenValues, spilled: Layers) -> Self {
        Self { values: Arc::new(values), indexes: Arc::default(), gaps: Arc::default(), spilled }
    }

    /// All writes, by their keys.
    pub fn values(&self) -> &Arc<WrittenValues> {
        self.assert_in_memory();
        &self.values
    }

    /// The keys within `indexed` whose values have a secondary key in one of the ranges.
    ///
    /// `secondary_keys` is called once for each key and value. Searches with the same `name` share its results, so they
    /// have to pass the same function and the same `indexed`.
    pub fn search<E>(
        &self,
        name: Vec<u8>,
        indexed: Range<Key>,
        ranges: &[Range<Key>],
        secondary_keys: impl FnMut(&[u8], &[u8]) -> Result<Vec<Key>, E>,
    ) -> Result<BTreeSet<Bytes>, E> {
        self.assert_in_memory();
        self.search_memory(name, indexed, ranges, secondary_keys)
    }

    /// The write to a key, in memory or spilled: a value, or `None` for a deletion.
    pub(crate) fn lookup(&self, key: &[u8]) -> Result<Option<Option<Bytes>>, TxnError> {
        match self.values.get(key) {
            Some(value) => Ok(Some(value.clone())),
            None => Ok(self.spilled.get(key)?.map(|(write, _)| write.value)),
        }
    }

    /// Whether a range has a write. It is also true if a read error hides the answer.
    pub(crate) fn has_writes(&self, range: &Range<Key>) -> bool {
        self.values.range::<[u8], _>(bounds_of(range)).next().is_some() || self.spilled.has_any(range)
    }

    /// The values in a range, without deletions.
    pub(crate) fn scan<'a>(
        &'a self,
        range: &Range<Key>,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes), TxnError>> + use<'a> {
        let is_forward = direction == Direction::Forward;
        let limit = if is_forward { range.end.clone() } else { range.start.clone() };
        let mut writes = self.writes(range, direction);
        std::iter::from_fn(move || {
            let (mut first, mut deletions) = (None::<Bytes>, 0_usize);
            loop {
                let key = match writes.next()? {
                    Ok((key, Write { value: None, .. })) => key,
                    other => return live_value(other),
                };
                let first = first.get_or_insert_with(|| key.clone());
                deletions += 1;
                if deletions < GAP_DELETIONS {
                    continue;
                }
                deletions = 0;
                let (low, high) = if is_forward { (&first[..], &key[..]) } else { (&key[..], &first[..]) };
                let passed = Key::new(low)..Key::new(high).next();
                let gap = self.gaps.lock().join(passed.clone());
                if is_forward && gap.end > passed.end {
                    writes = self.writes(&(gap.end..limit.clone()), direction);
                } else if !is_forward && gap.start < passed.start {
                    // An empty end would be unbounded.
                    if gap.start.is_empty() {
                        continue;
                    }
                    writes = self.writes(&(limit.clone()..gap.start), direction);
                }
            }
        })
    }

    fn writes<'a>(&'a self, range: &Range<Key>, direction: Direction) -> Overlay<'a> {
        let memory = self.values.range::<[u8], _>(bounds_of(range)).map(|(key, value)| {
            let (presumption, locking) = (Presumption::default(), Locking::default());
            (key.clone(), Write { value: value.clone(), presumption, locking })
        });
        Overlay::new(memory, self.spilled.scan(range, direction, 0), direction)
    }

    #[track_caller]
    fn assert_in_memory(&self) {
        assert!(self.spilled.is_empty(), "a buffer that has spilled cannot lend its writes");
    }

    /// [`Self::search`] for the writes that have not spilled.
    pub(super) fn search_memory<E>(
        &self,
        name: Vec<u8>,
        indexed: Range<Key>,
        ranges: &[Range<Key>],
        secondary_keys: impl FnMut(&[u8], &[u8]) -> Result<Vec<Key>, E>,
    ) -> Result<BTreeSet<Bytes>, E> {
        self.read_index(name, indexed, secondary_keys, |entries| {
            ranges
                .iter()
                .flat_map(|range| entries_within(entries, range))
                .map(|(_, key)| key.clone())
                .collect()
        })
    }

    /// Brings an index of the writes that have not spilled up to date, and reads it.
    pub(super) fn read_index<T, E>(
        &self,
        name: Vec<u8>,
        indexed: Range<Key>,
        mut secondary_keys: impl FnMut(&[u8], &[u8]) -> Result<Vec<Key>, E>,
        read: impl FnOnce(&BTreeSet<Entry>) -> T,
    ) -> Result<T, E> {
        let written = self.values.range(start_of(&indexed)..).map(|(key, _)| key);
        let mut written = written.take_while(|key| contains(&indexed, key)).peekable();
        if written.peek().is_none() {
            return Ok(read(&BTreeSet::new()));
        }
        let mut indexes = self.indexes.lock();
        let index = indexes.entry(name).or_insert_with(|| Index {
            indexed: indexed.clone(),
            entries: BTreeSet::new(),
            secondary_keys: BTreeMap::new(),
            stale: written.cloned().collect(),
        });
        while let Some(key) = index.stale.first().cloned() {
            let value = self.values.get(&key).and_then(Option::as_ref);
            index.renew(key.clone(), value.map_or(Ok(Vec::new()), |value| secondary_keys(&key, value))?);
            if !self.values.contains_key(&key) {
                index.secondary_keys.remove(&key);
            }
        }
        Ok(read(&index.entries))
    }

    /// Takes in the current writes of some keys and empties their list; `false` if a statement still reads this view.
    pub(super) fn update(
        &mut self,
        keys: &mut Vec<Bytes>,
        write: impl Fn(&Bytes) -> Option<Option<Bytes>>,
    ) -> bool {
        let Some(values) = Arc::get_mut(&mut self.values) else { return false };
        let mut indexes = self.indexes.lock();
        indexes.retain(|_, index| {
            index.stale.extend(keys.iter().filter(|key| contains(&index.indexed, key)).cloned());
            // To build it again would cost no more, and it may never be searched again.
            index.stale.len() < index.secondary_keys.len()
        });
        let mut gaps = self.gaps.lock();
        for key in std::mem::take(keys) {
            let current = write(&key);
            // Without a write in memory, a spilled value can show again.
            if current.as_ref().map_or(!self.spilled.is_empty(), Option::is_some) {
                gaps.split(&key);
            }
            match current {
                Some(value) => drop(values.insert(key, value)),
                None => drop(values.remove(&key)),
            }
        }
        true
    }
}

impl Index {
    fn renew(&mut self, key: Bytes, secondary_keys: Vec<Key>) {
        let new: Vec<Bytes> =
            secondary_keys.into_iter().map(|secondary| secondary.into_bytes().into()).collect();
        for old in self.secondary_keys.remove(&key).into_iter().flatten() {
            self.entries.remove(&(old, key.clone()));
        }
        self.entries.extend(new.iter().map(|secondary| (secondary.clone(), key.clone())));
        self.stale.remove(&key);
        self.secondary_keys.insert(key, new);
    }
}

pub(super) fn entries_within<'a>(
    entries: &'a BTreeSet<Entry>,
    range: &Range<Key>,
) -> impl DoubleEndedIterator<Item = &'a Entry> + use<'a> {
    let first_of = |secondary: &[u8]| (Bytes::copy_from_slice(secondary), Bytes::new());
    let (start, end) = bounds_of(range);
    entries.range((start.map(first_of), end.map(first_of)))
}

fn start_of(range: &Range<Key>) -> Bytes {
    Bytes::copy_from_slice(range.start.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::WriteBuffer;

    fn put(buffer: &mut WriteBuffer, key: u8, value: u8) {
        buffer.put(vec![b'r', key].into(), vec![value].into(), Locking::default());
    }

    /// The keys that have a value. It fails when `budget` values are indexed.
    fn search(view: &BufferView, value: u8, budget: &Cell<usize>) -> Result<Vec<u8>, ()> {
        let range = |byte: u8| Key::new(vec![byte])..Key::new(vec![byte + 1]);
        let found = view.search(Vec::new(), range(b'r'), &[range(value)], |_, value| {
            budget.set(budget.get().checked_sub(1).ok_or(())?);
            Ok(vec![Key::new(value.to_vec())])
        })?;
        Ok(found.iter().map(|key| key[1]).collect())
    }

    #[test]
    fn a_scan_notes_the_deletions_that_it_passes_until_one_is_undone() {
        let mut buffer = WriteBuffer::new();
        (0..100).for_each(|key| put(&mut buffer, key, 0));
        let first = |buffer: &WriteBuffer| {
            let view = buffer.view();
            let pair = view.scan(&Range::default(), Direction::Forward).next();
            pair.unwrap().unwrap().0[1]
        };
        let mut stages = Vec::new();
        for key in 0..90 {
            assert_eq!(first(&buffer), key);
            stages.push(buffer.stage());
            buffer.delete(vec![b'r', key].into(), Locking::default());
        }
        let gap = buffer.view().gaps.lock().join(Key::new([b'r', 0])..Key::new([b'r', 1]));
        assert!(gap.end > Key::new([b'r', 80]), "{gap:?}");
        buffer.rollback_to(stages[70]);
        assert_eq!(first(&buffer), 70);
        put(&mut buffer, 30, 0);
        assert_eq!(first(&buffer), 30);
    }

    #[test]
    fn searches_between_writes_index_each_write_about_once() {
        let (mut buffer, budget) = (WriteBuffer::new(), Cell::new(210));
        for key in 0..200 {
            put(&mut buffer, key, 200 - key);
            assert_eq!(search(&buffer.view(), 200 - key, &budget), Ok(vec![key]));
        }
    }

    #[test]
    fn an_index_follows_changes_and_rollbacks_but_not_in_a_view_that_is_held() {
        let (mut buffer, budget) = (WriteBuffer::new(), Cell::new(1000));
        (0..20).for_each(|key| put(&mut buffer, key, key / 2));
        assert_eq!(search(&buffer.view(), 1, &Cell::new(3)), Err(()));
        assert_eq!(search(&buffer.view(), 1, &budget), Ok(vec![2, 3]));
        let stage = buffer.stage();
        put(&mut buffer, 2, 7);
        put(&mut buffer, 30, 1);
        buffer.delete(vec![b'r', 3].into(), Locking::default());
        assert_eq!(search(&buffer.view(), 1, &budget), Ok(vec![30]));
        buffer.rollback_to(stage);
        let held = buffer.view();
        put(&mut buffer, 9, 1);
        assert_eq!(search(&buffer.view(), 1, &budget), Ok(vec![2, 3, 9]));
        assert_eq!(search(&held, 1, &budget), Ok(vec![2, 3]));
    }
}
