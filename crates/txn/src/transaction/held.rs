//! The keys that a transaction has locked, in memory or in temporary files.

use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{Key, TimeStamp};

use crate::TxnError;
use crate::spill::{MapCursor, Spill, SpillMap};

/// The memory of one entry, with a key of typical length.
const ENTRY_BYTES: usize = 160;
/// Locks spill at this fraction of the threshold, because a transaction has several tables of them.
const THRESHOLD_DIVISOR: usize = 4;
/// The memory for the values of locked keys. When it is full, all of them are discarded.
const VALUES_BYTES_MAX: usize = 128 << 10;

/// A lock of the transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Held {
    /// Whether the key existed when it was locked, if known.
    pub(super) exists: Option<bool>,
    /// `false` while the request is under way, and after it was given up half-way.
    pub(super) sure: bool,
    /// The commit in spite of which the key was locked; zero if there is none. For a shared lock, the time after which
    /// the key has not been written.
    pub(super) conflict_ts: TimeStamp,
}

/// Locks by key. A key is either in memory or spilled, and only sure locks spill.
///
/// Changes concern memory only and cannot fail, so the outcome of a request is always recorded. The caller makes room
/// before a request, and recalls a key before it changes a lock that may have spilled.
#[derive(Default)]
pub(super) struct HeldLocks {
    recent: BTreeMap<Bytes, Held>,
    /// With the number of its keys, which is never zero.
    spilled: Option<Box<(SpillMap, usize)>>,
    /// The committed values that came with sure locks. Any change of a lock discards its value.
    values: BTreeMap<Bytes, Bytes>,
    values_bytes: usize,
}

/// A snapshot of [`HeldLocks`] in key order.
pub(super) struct HeldCursor {
    recent: Peekable<btree_map::IntoIter<Bytes, Held>>,
    spilled: Option<Box<Peekable<MapCursor>>>,
}

impl Held {
    pub(super) const SURE: Self = Self { exists: None, sure: true, conflict_ts: TimeStamp::ZERO };

    fn encode(self) -> Bytes {
        let exists = self.exists.map_or(2, u8::from);
        [&self.conflict_ts.into_inner().to_be_bytes()[..], &[exists]].concat().into()
    }

    fn decode(bytes: &[u8]) -> Self {
        let (ts, exists) = bytes.split_first_chunk().expect("a spilled lock starts with its timestamp");
        let exists = exists.first().filter(|exists| **exists < 2).map(|exists| *exists == 1);
        Self { exists, sure: true, conflict_ts: TimeStamp::new(u64::from_be_bytes(*ts)) }
    }
}

impl HeldLocks {
    pub(super) fn len(&self) -> usize {
        self.recent.len() + self.spilled.as_ref().map_or(0, |spilled| spilled.1)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.recent.is_empty() && self.spilled.is_none()
    }

    pub(super) fn has_spilled(&self) -> bool {
        self.spilled.is_some()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let spilled = self.spilled.as_ref().map_or(0, |spilled| spilled.0.memory_bytes());
        self.recent.len() * ENTRY_BYTES + self.values_bytes + spilled
    }

    /// All locks, unless some have spilled.
    pub(super) fn in_memory(&self) -> &BTreeMap<Bytes, Held> {
        &self.recent
    }

    /// The keys of requests whose outcome is unknown.
    pub(super) fn unsure(&self) -> Vec<Bytes> {
        self.recent.iter().filter(|(_, held)| !held.sure).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Held>, TxnError> {
        match (self.recent.get(key), &self.spilled) {
            (None, Some(spilled)) => Ok(spilled.0.get(key)?.map(|bytes| Held::decode(&bytes))),
            (held, _) => Ok(held.copied()),
        }
    }

    pub(super) fn is_sure(&self, key: &[u8]) -> Result<bool, TxnError> {
        Ok(self.get(key)?.is_some_and(|held| held.sure))
    }

    /// Sets the lock of a key that has not spilled.
    pub(super) fn insert(&mut self, key: Bytes, held: Held) {
        self.discard_value(&key);
        self.recent.insert(key, held);
    }

    /// Removes the lock of a key that has not spilled.
    pub(super) fn remove(&mut self, key: &[u8]) {
        self.discard_value(key);
        self.recent.remove(key);
    }

    /// Keeps the committed value of a key, if its lock is sure and has not spilled.
    pub(super) fn keep_value(&mut self, key: &Bytes, value: &[u8]) {
        let bytes = ENTRY_BYTES + value.len();
        if bytes > VALUES_BYTES_MAX || !self.recent.get(key).is_some_and(|held| held.sure) {
            return;
        }
        self.discard_value(key);
        if self.values_bytes + bytes > VALUES_BYTES_MAX {
            (self.values, self.values_bytes) = Default::default();
        }
        // The value may be a slice of a message with many responses.
        self.values.insert(key.clone(), Bytes::copy_from_slice(value));
        self.values_bytes += bytes;
    }

    pub(super) fn value(&self, key: &[u8]) -> Option<&Bytes> {
        self.values.get(key)
    }

    #[inline]
    fn discard_value(&mut self, key: &[u8]) {
        if let Some(value) = self.values.remove(key) {
            self.values_bytes -= ENTRY_BYTES + value.len();
        }
    }

    /// Removes the sure locks.
    pub(super) fn clear_sure(&mut self) {
        self.spilled = None;
        (self.values, self.values_bytes) = Default::default();
        self.recent.retain(|_, held| !held.sure);
    }

    /// Notes keys that need no request, whether or not they are known.
    pub(super) fn add(&mut self, keys: Vec<Bytes>, spill: Option<&Arc<Spill>>) -> Result<(), TxnError> {
        self.make_room(spill)?;
        for key in keys {
            if self.spilled.is_none() || self.get(&key)?.is_none() {
                self.insert(key, Held::SURE);
            }
        }
        Ok(())
    }

    /// Moves the lock of a key into memory, if it has spilled.
    pub(super) fn recall(&mut self, key: &Bytes) -> Result<(), TxnError> {
        let Some((map, len)) = self.spilled.as_deref_mut() else { return Ok(()) };
        let Some(bytes) = map.get(key)? else { return Ok(()) };
        map.remove(key)?;
        *len -= 1;
        if *len == 0 {
            self.spilled = None;
        }
        self.recent.insert(key.clone(), Held::decode(&bytes));
        Ok(())
    }

    /// Spills the sure locks if memory has too many.
    pub(super) fn make_room(&mut self, spill: Option<&Arc<Spill>>) -> Result<(), TxnError> {
        let bytes = self.recent.len() * ENTRY_BYTES;
        match spill {
            Some(spill) if bytes > 0 && bytes * THRESHOLD_DIVISOR > spill.threshold() => self.spill(spill),
            _ => Ok(()),
        }
    }

    #[cold]
    fn spill(&mut self, spill: &Arc<Spill>) -> Result<(), TxnError> {
        let mut spilled = self.spilled.take().unwrap_or_else(|| Box::new((SpillMap::new(spill), 0)));
        let mut result = Ok(());
        self.recent.retain(|key, held| {
            if !held.sure || result.is_err() {
                return true;
            }
            result = spilled.0.insert(key.clone(), held.encode());
            spilled.1 += usize::from(result.is_ok());
            result.is_err()
        });
        self.spilled = Some(spilled).filter(|spilled| spilled.1 > 0);
        result
    }

    pub(super) fn cursor(&self) -> HeldCursor {
        HeldCursor::new(self.recent.clone(), self.spilled_from(&[]))
    }

    pub(super) fn into_cursor(self) -> HeldCursor {
        let spilled = self.spilled_from(&[]);
        HeldCursor::new(self.recent, spilled)
    }

    /// The first key at or after `start`.
    pub(super) fn first_from(&self, start: &Bytes) -> Result<Option<Bytes>, TxnError> {
        let spilled = self.spilled_from(start).and_then(|mut cursor| cursor.next()).transpose()?;
        let recent = self.recent.range(start.clone()..).next().map(|(key, _)| key.clone());
        Ok(spilled.map(|(key, _)| key).into_iter().chain(recent).min())
    }

    fn spilled_from(&self, start: &[u8]) -> Option<MapCursor> {
        self.spilled.as_ref().map(|spilled| spilled.0.range(&(Key::new(start)..Key::default())))
    }
}

impl HeldCursor {
    fn new(recent: BTreeMap<Bytes, Held>, spilled: Option<MapCursor>) -> Self {
        Self { recent: recent.into_iter().peekable(), spilled: spilled.map(|map| Box::new(map.peekable())) }
    }

    /// The next keys, at most `count`; `None` at the end.
    pub(super) fn next_keys(&mut self, count: usize) -> Result<Option<Vec<Bytes>>, TxnError> {
        let keys = self.take(count).map(|lock| lock.map(|(key, _)| key)).collect::<Result<Vec<_>, _>>()?;
        Ok(Some(keys).filter(|keys| !keys.is_empty()))
    }
}

impl Iterator for HeldCursor {
    type Item = Result<(Bytes, Held), TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        let recent = self.recent.peek();
        let goes_first = |pair: &Result<(Bytes, Bytes), TxnError>| match (pair, recent) {
            (Ok((spilled, _)), Some((recent, _))) => spilled < recent,
            _ => true,
        };
        match self.spilled.as_mut().and_then(|spilled| spilled.next_if(goes_first)) {
            Some(pair) => Some(pair.map(|(key, bytes)| (key, Held::decode(&bytes)))),
            None => self.recent.next().map(Ok),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"key");

    #[test]
    fn a_value_lasts_only_as_long_as_its_lock() {
        let changes: [fn(&mut HeldLocks); 3] =
            [|locks| locks.remove(&KEY), |locks| locks.insert(KEY, Held::default()), HeldLocks::clear_sure];
        for change in changes {
            let mut locks = HeldLocks::default();
            locks.insert(KEY, Held::SURE);
            locks.keep_value(&KEY, b"old");
            assert_eq!(locks.value(&KEY), Some(&Bytes::from("old")));
            change(&mut locks);
            locks.keep_value(&KEY, b"unlocked");
            assert_eq!((locks.value(&KEY), locks.values_bytes), (None, 0));
        }
    }

    #[test]
    fn values_take_bounded_memory() {
        let mut locks = HeldLocks::default();
        for number in 0..300_usize {
            let (key, value) = (Bytes::from(number.to_string()), vec![0; number * 500]);
            locks.insert(key.clone(), Held::SURE);
            locks.keep_value(&key, &value);
            assert_eq!(locks.value(&key).is_some(), ENTRY_BYTES + value.len() <= VALUES_BYTES_MAX);
            assert!(locks.values.values().map(Bytes::len).sum::<usize>() <= VALUES_BYTES_MAX);
        }
    }
}
