//! The concurrency manager: what keeps readers and async-commit writers out of each other's way without a timestamp
//! from PD.
//!
//! An async-commit or one-phase writer picks its own commit timestamp, which must be above every timestamp that was
//! read at. So every reader raises `max_ts` *before* it looks for locks, and such a writer publishes its locks in
//! memory *before* it reads `max_ts`. Of two that race, at least one sees the other: either the writer commits above
//! the reader, or the reader meets the lock. (The same argument as in TiKV's async-commit design.) The in-memory locks
//! go when the writes are visible in the engine.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    hash::BuildHasher,
    ops::{Bound, RangeBounds},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use foldhash::fast::FixedState;
use parking_lot::RwLock;
use smallvec::SmallVec;
use tidewater_codec::{CommitTs, StartTs, TimeStamp, mvcc::Lock};

use crate::{
    error::CommandError,
    mvcc::{DataKey, PassableLocks, check_memory_lock},
};

/// A commit with at least this many keys always uses a [`ListedLock`], which avoids one map entry per key.
const LISTED_KEYS_MIN: usize = 256;
/// Every reader checks every list, so a smaller commit uses one only while fewer than this many exist.
const LISTS_MAX: usize = 8;

/// The locks on a key: one, but for the case above.
type Published = SmallVec<[(u64, Arc<Lock>); 1]>;

/// One lock that stands for those of all keys of a commit.
struct ListedLock {
    guard: u64,
    /// The union of the [bits](bit_of) of the keys, by which most readers of one key skip the list.
    bits: u64,
    /// Ascending.
    keys: Vec<DataKey>,
    lock: Lock,
}

#[derive(Default)]
struct Locks {
    /// Each lock is stored with the number of its guard. A lock remains if the outcome of its write is unknown, so a
    /// later write of the same key can add a second one.
    by_key: BTreeMap<DataKey, Published>,
    lists: Vec<ListedLock>,
}

#[derive(Default)]
pub(crate) struct ConcurrencyManager {
    /// The greatest safe point for which garbage collection has begun.
    collected: AtomicU64,
    max_ts: AtomicU64,
    /// How many locks there are: readers look at the maps only when there are any.
    lock_count: AtomicUsize,
    locks: RwLock<Locks>,
    guards: AtomicU64,
    /// Readers do not look: a fault that simulations make.
    is_blind: bool,
}

impl ConcurrencyManager {
    pub(crate) fn note_collection(&self, safe_point: TimeStamp) {
        self.collected.fetch_max(safe_point.into_inner(), Ordering::SeqCst);
    }

    /// Deletions up to here may be gone.
    pub(crate) fn collected(&self) -> TimeStamp {
        TimeStamp::new(self.collected.load(Ordering::SeqCst))
    }

    pub(crate) fn new(max_ts: TimeStamp) -> Arc<Self> {
        Arc::new(Self { max_ts: AtomicU64::new(max_ts.into_inner()), ..Self::default() })
    }

    /// One whose readers do not look at locks, for simulations of that fault.
    pub(crate) fn blind(max_ts: TimeStamp) -> Arc<Self> {
        Arc::new(Self { max_ts: AtomicU64::new(max_ts.into_inner()), is_blind: true, ..Self::default() })
    }

    /// Notes that someone reads at `ts`. `u64::MAX` (read the newest) promises nothing and is not noted.
    pub(crate) fn note_read(&self, ts: TimeStamp) {
        // Most reads need not write the shared word.
        if !ts.is_max() && self.max_ts() < ts {
            self.max_ts.fetch_max(ts.into_inner(), Ordering::SeqCst);
        }
    }

    /// A transaction commits at `ts`, which the placement driver gave it: what is committed here from now on without a
    /// timestamp of its own commits above.
    ///
    /// So all that is ever noted was given out before, and what this store makes up is at most one tick above that:
    /// whoever asks the driver afterwards gets no less.
    pub(crate) fn note_commit(&self, ts: CommitTs) {
        self.note_read(ts.0);
    }

    pub(crate) fn max_ts(&self) -> TimeStamp {
        TimeStamp::new(self.max_ts.load(Ordering::SeqCst))
    }

    /// Whether a lock in memory is in the way of a reader; call after [`Self::note_read`].
    pub(crate) fn check_key(
        &self,
        key: &DataKey,
        read_ts: TimeStamp,
        passable: &PassableLocks,
    ) -> Result<(), CommandError> {
        if self.is_blind || self.lock_count.load(Ordering::SeqCst) == 0 {
            return Ok(());
        }
        let (bit, locks) = (bit_of(key), self.locks.read());
        for list in
            locks.lists.iter().filter(|list| list.bits & bit != 0 && list.keys.binary_search(key).is_ok())
        {
            check_memory_lock(&list.lock, key.raw().as_bytes(), read_ts, passable)?;
        }
        match locks.by_key.get(key) {
            Some(published) => {
                let raw = key.raw();
                published
                    .iter()
                    .try_for_each(|(_, lock)| check_memory_lock(lock, raw.as_bytes(), read_ts, passable))
            }
            None => Ok(()),
        }
    }

    /// [`Self::check_key`] for `start..end`; an empty end is unbounded.
    pub(crate) fn check_range(
        &self,
        start: &[u8],
        end: &[u8],
        read_ts: TimeStamp,
        passable: &PassableLocks,
    ) -> Result<(), CommandError> {
        if self.is_blind || self.lock_count.load(Ordering::SeqCst) == 0 {
            return Ok(());
        }
        let start = DataKey::from_raw(start);
        let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(DataKey::from_raw(end)) };
        if let Bound::Excluded(end) = &end
            && *end <= start
        {
            return Ok(());
        }
        let (range, locks) = ((Bound::Included(start), end), self.locks.read());
        for ListedLock { keys, lock, .. } in &locks.lists {
            let first = keys.partition_point(|key| !(range.0.as_ref(), Bound::Unbounded).contains(key));
            // Of two keys one is not the primary, for which some readers do not wait.
            for key in keys[first..].iter().take(2).filter(|key| range.contains(key)) {
                check_memory_lock(lock, key.raw().as_bytes(), read_ts, passable)?;
            }
        }
        for (key, published) in locks.by_key.range(range) {
            for (_, lock) in published {
                check_memory_lock(lock, key.raw().as_bytes(), read_ts, passable)?;
            }
        }
        Ok(())
    }

    /// The start of the oldest transaction with a lock in memory.
    pub(crate) fn oldest_lock(&self) -> Option<StartTs> {
        let locks = self.locks.read();
        let listed = locks.lists.iter().map(|list| list.lock.start_ts);
        locks.by_key.values().flatten().map(|(_, lock)| lock.start_ts).chain(listed).min()
    }

    /// Publishes locks, then returns `max_ts` as it was when all of them could be seen, and a guard that withdraws
    /// them.
    ///
    /// `finish` gives each lock its `min_commit_ts` before readers get at it.
    pub(crate) fn publish(
        self: &Arc<Self>,
        mut locks: Vec<(DataKey, Lock)>,
        finish: impl FnOnce(TimeStamp) -> TimeStamp,
    ) -> (TimeStamp, MemoryLockGuard) {
        let mut table = self.locks.write();
        let (min_commit_ts, mut guard) = self.announce(locks.len(), finish);
        guard.keys = locks.iter().map(|(key, _)| key.clone()).collect();
        for (key, mut lock) in locks.drain(..) {
            lock.min_commit_ts = min_commit_ts;
            table.by_key.entry(key).or_default().push((guard.guard, Arc::new(lock)));
        }
        (min_commit_ts, guard)
    }

    /// [`Self::publish`] of the same lock on several keys.
    pub(crate) fn publish_same(
        self: &Arc<Self>,
        mut keys: Vec<DataKey>,
        lock: Lock,
        finish: impl FnOnce(TimeStamp) -> TimeStamp,
    ) -> (TimeStamp, MemoryLockGuard) {
        keys.sort_unstable();
        let is_large = keys.len() >= LISTED_KEYS_MIN;
        let bits = if is_large { u64::MAX } else { keys.iter().fold(0, |bits, key| bits | bit_of(key)) };
        let mut table = self.locks.write();
        let is_listed = is_large || table.lists.len() < LISTS_MAX;
        let (min_commit_ts, mut guard) = self.announce(if is_listed { 1 } else { keys.len() }, finish);
        let lock = Lock { min_commit_ts, ..lock };
        if is_listed {
            guard.is_listed = true;
            table.lists.push(ListedLock { guard: guard.guard, bits, keys, lock });
            return (min_commit_ts, guard);
        }
        let lock = Arc::new(lock);
        for key in &keys {
            table.by_key.entry(key.clone()).or_default().push((guard.guard, lock.clone()));
        }
        guard.keys = keys;
        (min_commit_ts, guard)
    }

    /// The caller holds the table that the locks go into: readers that see the count wait for it.
    fn announce(
        self: &Arc<Self>,
        locks: usize,
        finish: impl FnOnce(TimeStamp) -> TimeStamp,
    ) -> (TimeStamp, MemoryLockGuard) {
        self.lock_count.fetch_add(locks, Ordering::SeqCst);
        let max_ts = self.max_ts();
        let min_commit_ts = finish(max_ts);
        assert!(min_commit_ts > max_ts, "a commit at {min_commit_ts} would change what was read at {max_ts}");
        let guard = self.guards.fetch_add(1, Ordering::Relaxed);
        (min_commit_ts, MemoryLockGuard { manager: self.clone(), guard, keys: Vec::new(), is_listed: false })
    }
}

fn bit_of(key: &DataKey) -> u64 {
    1 << (FixedState::default().hash_one(key.as_bytes()) >> 58)
}

/// Locks readers see in memory until the writes they stand for are visible.
pub(crate) struct MemoryLockGuard {
    manager: Arc<ConcurrencyManager>,
    guard: u64,
    keys: Vec<DataKey>,
    is_listed: bool,
}

impl Drop for MemoryLockGuard {
    fn drop(&mut self) {
        let mut table = self.manager.locks.write();
        if self.is_listed {
            let at = table.lists.iter().position(|list| list.guard == self.guard);
            let _withdrawn = table.lists.swap_remove(at.expect("a list stays until its guard is dropped"));
            self.manager.lock_count.fetch_sub(1, Ordering::SeqCst);
            // Its keys are freed after the table is open again.
            drop(table);
            return;
        }
        let count = self.keys.len();
        for key in self.keys.drain(..) {
            // A request may have named a key twice.
            if let Entry::Occupied(mut published) = table.by_key.entry(key) {
                published.get_mut().retain(|(guard, _)| *guard != self.guard);
                if published.get().is_empty() {
                    published.remove();
                }
            }
        }
        self.manager.lock_count.fetch_sub(count, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use tidewater_codec::mvcc::LockType;

    use super::*;

    #[test]
    fn published_locks_stop_later_readers_until_they_are_withdrawn() {
        let manager = ConcurrencyManager::new(TimeStamp::new(5));
        let passable = PassableLocks::default();
        let ts = TimeStamp::new;
        manager.note_read(ts(20));
        manager.note_read(TimeStamp::MAX);
        assert_eq!(manager.max_ts(), ts(20));
        let lock = Lock::new(LockType::Put, b"k".to_vec(), StartTs::new(10), 0);
        let locks = vec![(DataKey::from_raw(b"k"), lock)];
        let (min_commit_ts, guard) = manager.publish(locks, |max_ts| max_ts.next());
        assert_eq!(min_commit_ts, ts(21));
        assert!(
            manager.check_key(&DataKey::from_raw(b"k"), ts(20), &passable).is_ok(),
            "it will commit above"
        );
        assert!(manager.check_key(&DataKey::from_raw(b"k"), ts(21), &passable).is_err());
        assert!(manager.check_key(&DataKey::from_raw(b"other"), ts(21), &passable).is_ok());
        for (start, end, stops) in [
            ("a", "z", true),
            ("", "", true),
            ("k", "k\0", true),
            ("l", "", false),
            ("a", "k", false),
            ("z", "a", false),
        ] {
            assert_eq!(
                manager.check_range(start.as_bytes(), end.as_bytes(), ts(30), &passable).is_err(),
                stops,
                "{start}..{end}"
            );
        }
        drop(guard);
        assert!(manager.check_key(&DataKey::from_raw(b"k"), ts(21), &passable).is_ok());
        assert_eq!(manager.lock_count.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn a_shared_lock_stops_the_readers_of_its_keys_only() {
        let (manager, passable) = (ConcurrencyManager::new(TimeStamp::new(5)), PassableLocks::default());
        let lock = Lock::new(LockType::Put, b"b".to_vec(), StartTs::new(4), 0);
        let keys = [b"d", b"b"].map(|key| DataKey::from_raw(key)).to_vec();
        let (_, guard) = manager.publish_same(keys, lock, |max_ts| max_ts.next());
        let stops = |start: &str, end: &str, ts| {
            manager.check_range(start.as_bytes(), end.as_bytes(), ts, &passable).is_err()
        };
        let now = TimeStamp::new(9);
        assert_eq!(
            [stops("a", "b", now), stops("b", "c", now), stops("c", "d", now), stops("c", "", now)],
            [false, true, false, true]
        );
        assert!(stops("", "", TimeStamp::MAX) && !stops("", "", TimeStamp::new(5)));
        assert_eq!(
            [b"c", b"d"].map(|key| manager.check_key(&DataKey::from_raw(key), now, &passable).is_err()),
            [false, true]
        );
        assert_eq!(manager.oldest_lock(), Some(StartTs::new(4)));
        drop(guard);
        assert!(!stops("", "", now));
    }

    #[test]
    fn the_locks_of_more_commits_than_lists_stop_the_same_readers() {
        let (manager, passable) = (ConcurrencyManager::new(TimeStamp::new(5)), PassableLocks::default());
        let mut guards = BTreeMap::new();
        // Each step begins or ends one commit. Neighbors share a key, and every fifth commit is large.
        for commit in (0..200u16).map(|step| step * 7 % 24 * (1 + step / 50) % 24) {
            let padding = (0..if commit % 5 == 0 { LISTED_KEYS_MIN as u16 } else { 0 }).map(|at| 1000 + at);
            let keys = padding.chain([commit + 1, commit]).map(|key| DataKey::from_raw(&key.to_be_bytes()));
            let lock = Lock::new(LockType::Put, b"k".to_vec(), StartTs::new(4), 0);
            if guards.remove(&commit).is_none() {
                guards.insert(commit, manager.publish_same(keys.collect(), lock, |max_ts| max_ts.next()).1);
            }
            for key in 0..26u16 {
                let is_locked = guards.range(key.saturating_sub(1)..=key).next().is_some();
                let (start, end, now) = (key.to_be_bytes(), (key + 1).to_be_bytes(), TimeStamp::new(9));
                assert_eq!(manager.check_key(&DataKey::from_raw(&start), now, &passable).is_err(), is_locked);
                assert_eq!(manager.check_range(&start, &end, now, &passable).is_err(), is_locked);
            }
        }
        drop(guards);
        assert_eq!((manager.lock_count.load(Ordering::SeqCst), manager.oldest_lock()), (0, None));
    }

    #[test]
    fn a_lock_stays_when_a_later_one_of_the_same_key_is_withdrawn() {
        let manager = ConcurrencyManager::new(TimeStamp::new(5));
        let publish = || {
            let lock = Lock::new(LockType::Put, b"k".to_vec(), StartTs::new(10), 0);
            manager.publish(vec![(DataKey::from_raw(b"k"), lock)], |max_ts| max_ts.next()).1
        };
        let is_locked = || {
            let passable = PassableLocks::default();
            manager.check_key(&DataKey::from_raw(b"k"), TimeStamp::new(30), &passable).is_err()
        };
        // The outcome of the first write is not known; its client sends it again, and that is refused.
        let (unknown, refused) = (publish(), publish());
        drop(refused);
        assert!(is_locked());
        drop(unknown);
        assert!(!is_locked());
    }
}
