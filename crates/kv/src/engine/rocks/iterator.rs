//! Iterators of the RocksDB engine.
//!
//! The bounds of a RocksDB iterator are fixed, so a reusable one has none and its keys are compared here. Beyond the
//! wanted range it could meet a long run of tombstones or a damaged block. It then fails, and the move is repeated with
//! a bounded iterator.

use std::mem::ManuallyDrop;
use std::sync::Arc;

use rocksdb::ReadOptions;
use tidewater_meter::count_engine_read;

use super::read_failed;
use super::snapshot::{HeldSnapshot, RawIterator};
use crate::{Cf, EngineError, EngineIterator, IteratorOptions, IteratorUse};

/// Passing this many hidden entries takes about as long as creating an iterator.
const SKIPPED_ENTRIES_MAX: u64 = 64;
/// A longer scan continues with a bounded iterator, whose steps are cheaper.
const UNBOUNDED_STEPS_MAX: u32 = 2048;

pub(super) struct RocksIterator {
    /// Released before `snapshot`, which it borrows.
    raw: ManuallyDrop<RawIterator>,
    /// Where the current key and value are, fetched once per move instead of once per question.
    entry: Option<Entry>,
    /// Present while `raw` is unbounded and can be reused.
    wanted: Option<IteratorOptions>,
    steps: u32,
    /// The key before the last step of an unbounded iterator.
    previous: Vec<u8>,
    snapshot: Arc<HeldSnapshot>,
}

struct Entry {
    key: *const [u8],
    value: *const [u8],
}

#[derive(Clone, Copy)]
enum Move<'k> {
    /// To the first entry at or after the key.
    AtOrAfter(&'k [u8]),
    AtOrBefore(&'k [u8]),
    Last,
    Next,
    Previous,
}

// SAFETY: the pointers lead into memory the iterator owns, and the iterator itself is `Send`.
unsafe impl Send for RocksIterator {}

fn read_options(options: IteratorOptions) -> ReadOptions {
    let mut read = ReadOptions::default();
    match options.usage {
        IteratorUse::Range => read.set_total_order_seek(true),
        IteratorUse::Versions => read.set_prefix_same_as_start(true),
    }
    read.fill_cache(options.fill_cache);
    if !options.lower.is_empty() {
        read.set_iterate_lower_bound(options.lower);
    }
    if let Some(upper) = options.upper {
        read.set_iterate_upper_bound(upper);
    }
    read
}

impl RocksIterator {
    pub(super) fn new(snapshot: Arc<HeldSnapshot>, cf: Cf, options: IteratorOptions) -> Self {
        let usage = options.usage;
        let unbounded = || {
            let mut read = read_options(IteratorOptions { usage, fill_cache: true, ..Default::default() });
            read.set_max_skippable_internal_keys(SKIPPED_ENTRIES_MAX);
            read
        };
        // SAFETY: this value holds the snapshot until `Drop` has released the iterator.
        let (raw, wanted) = unsafe {
            if cf == Cf::Write && options.fill_cache {
                (snapshot.take_idle(usage).unwrap_or_else(|| snapshot.open(cf, unbounded())), Some(options))
            } else {
                (snapshot.open(cf, read_options(options)), None)
            }
        };
        Self { raw: ManuallyDrop::new(raw), entry: None, wanted, steps: 0, previous: Vec::new(), snapshot }
    }

    #[inline(always)]
    fn go(&mut self, to: Move<'_>) -> Result<bool, EngineError> {
        match to {
            Move::Next | Move::Previous if self.entry.is_none() => {}
            _ if self.wanted.is_some() => return self.go_unbounded(to),
            _ => {
                to.apply(&mut self.raw);
                self.fetch_entry();
            }
        }
        if self.entry.is_none() {
            self.raw.status().map_err(read_failed(&self.snapshot.db, "iterate"))?;
        }
        Ok(self.entry.is_some())
    }

    #[inline(always)]
    fn fetch_entry(&mut self) {
        self.entry = self.raw.item().map(|(key, value)| Entry { key, value });
    }

    fn go_unbounded(&mut self, to: Move<'_>) -> Result<bool, EngineError> {
        let IteratorOptions { lower, upper, .. } = self.wanted.as_ref().expect("the iterator is unbounded");
        let (raw, lower, upper) = (&mut *self.raw, &lower[..], upper.as_deref());
        if let (Move::Next | Move::Previous, Some(entry)) = (to, &self.entry) {
            // SAFETY: as in `key`.
            unsafe { &*entry.key }.clone_into(&mut self.previous);
            self.steps += 1;
        }
        match (to, upper) {
            (Move::AtOrAfter(key), _) => raw.seek(key.max(lower)),
            (Move::AtOrBefore(key), Some(upper)) if key < upper => raw.seek_for_prev(key),
            (Move::AtOrBefore(_) | Move::Last, Some(upper)) => {
                raw.seek_for_prev(upper);
                if raw.key() == Some(upper) {
                    raw.prev();
                }
            }
            _ => to.apply(raw),
        }
        let item = raw.item();
        if self.steps > UNBOUNDED_STEPS_MAX || (item.is_none() && raw.status().is_err()) {
            return self.repeat_bounded(to);
        }
        let is_inside = |key: &[u8]| match to {
            Move::AtOrAfter(_) | Move::Next => upper.is_none_or(|upper| key < upper),
            Move::AtOrBefore(_) | Move::Last | Move::Previous => key >= lower,
        };
        self.entry = item.filter(|(key, _)| is_inside(key)).map(|(key, value)| Entry { key, value });
        Ok(self.entry.is_some())
    }

    #[cold]
    fn repeat_bounded(&mut self, to: Move<'_>) -> Result<bool, EngineError> {
        let wanted = self.wanted.take().expect("the iterator is unbounded");
        self.entry = None;
        // SAFETY: as in `new`.
        *self.raw = unsafe { self.snapshot.open(Cf::Write, read_options(wanted)) };
        let from = std::mem::take(&mut self.previous);
        let is_found = match to {
            Move::Next => self.seek(&from)?,
            Move::Previous => self.seek_for_prev(&from)?,
            _ => return self.go(to),
        };
        // Deleting a range removes files regardless of snapshots, so the entry may be gone.
        if is_found && self.key() == from { self.go(to) } else { Ok(is_found) }
    }
}

impl Move<'_> {
    #[inline(always)]
    fn apply(self, raw: &mut RawIterator) {
        match self {
            Self::AtOrAfter(key) => raw.seek(key),
            Self::AtOrBefore(key) => raw.seek_for_prev(key),
            Self::Last => raw.seek_to_last(),
            Self::Next => raw.next(),
            Self::Previous => raw.prev(),
        }
    }
}

impl Drop for RocksIterator {
    fn drop(&mut self) {
        // SAFETY: the field is not used again.
        let raw = unsafe { ManuallyDrop::take(&mut self.raw) };
        if let Some(wanted) = &self.wanted {
            self.snapshot.keep_idle(wanted.usage, raw);
        }
    }
}

impl EngineIterator for RocksIterator {
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        count_engine_read();
        self.go(Move::AtOrAfter(key))
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError> {
        count_engine_read();
        self.go(Move::AtOrBefore(key))
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        count_engine_read();
        self.go(Move::Last)
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        self.go(Move::Next)
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        self.go(Move::Previous)
    }

    fn valid(&self) -> bool {
        self.entry.is_some()
    }

    fn key(&self) -> &[u8] {
        // SAFETY: RocksDB keeps key and value in place until the iterator moves, and every move replaces `entry`.
        self.entry.as_ref().map_or(&[], |entry| unsafe { &*entry.key })
    }

    fn value(&self) -> &[u8] {
        // SAFETY: as in `key`.
        self.entry.as_ref().map_or(&[], |entry| unsafe { &*entry.value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, Engine, RocksEngine, WriteBatch};

    fn key(number: u32) -> Vec<u8> {
        [&number.to_be_bytes()[..], &[0; 8]].concat()
    }

    fn scan(engine: &RocksEngine, start: u32, end: u32, is_forward: bool) -> Vec<Vec<u8>> {
        let mut cursor =
            engine.snapshot().iterator(Cf::Write, IteratorOptions::range(key(start), Some(key(end))));
        if is_forward { cursor.seek(b"") } else { cursor.seek_for_prev(&key(u32::MAX)) }.unwrap();
        let mut keys = Vec::new();
        while cursor.valid() {
            keys.push(cursor.key().to_vec());
            if is_forward { cursor.next() } else { cursor.prev() }.unwrap();
        }
        assert!(!cursor.next().unwrap() && !cursor.prev().unwrap());
        keys
    }

    #[test]
    fn reused_iterators_keep_their_bounds_across_tombstones_and_long_scans() {
        let directory = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(directory.path()).unwrap();
        let mut batch = WriteBatch::new();
        (0..4000).for_each(|number| batch.put(Cf::Write, key(number), vec![1]));
        engine.write(batch, Durability::Sync).unwrap();
        engine.flush().unwrap();
        for deleted in [0..0, 100..110, 100..400] {
            let mut batch = WriteBatch::new();
            deleted.clone().for_each(|number| batch.delete(Cf::Write, key(number)));
            engine.write(batch, Durability::Sync).unwrap();
            for (start, end) in [(90, 100), (90, 410), (200, 300), (400, 402), (0, 5000), (7, 7), (95, 105)] {
                let mut expected: Vec<_> =
                    (start..end.min(4000)).filter(|at| !deleted.contains(at)).map(key).collect();
                assert_eq!(scan(&engine, start, end, true), expected);
                expected.reverse();
                assert_eq!(scan(&engine, start, end, false), expected);
            }
        }
    }
}
