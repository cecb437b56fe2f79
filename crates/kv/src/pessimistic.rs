//! Pessimistic locks, in memory only.
//!
//! A pessimistic lock keeps other writers off a key until its transaction prewrites it. Losing it (with the process)
//! costs at most a retry: the prewrite then finds no lock and succeeds only if nobody has written the key since the
//! transaction began. So it need not be written to the engine, which saves a batch and an fsync per locked row (as
//! TiKV's in-memory pessimistic locks).
//!
//! So a lock may always be lost, and must never be kept too long: a transaction that finds its own does not look
//! whether somebody has written the key. Of replicated regions there are locks here only for keys that no other store
//! can have led since they were locked: see `replicas::serving`.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::RwLock;
use tidewater_codec::{
    DecodeError, StartTs,
    mvcc::{Lock, LockType},
};
use tidewater_meter::RequestTag;
use tidewater_proto::diagnosticspb::LockOwner;

use crate::{
    concurrency::ConcurrencyManager,
    lock_wait::LockMode,
    mvcc::{DataKey, PessimisticChange},
    range_locks::{RangeLocks, Span},
    shared_locks::{Holder, SharedLocks},
};

/// Follows the record of a shared lock that is sent to another store.
const SHARED_MARK: u8 = b'H';

pub(crate) struct PessimisticLocks {
    /// Added and forgotten through this table, under the same rules as exclusive locks.
    pub shared: Arc<SharedLocks>,
    /// Forgotten through this table. Their mutex is taken before those of the key locks.
    pub ranges: Arc<RangeLocks>,
    count: AtomicUsize,
    /// Each lock with the statement that took it.
    locks: RwLock<BTreeMap<DataKey, (Box<Lock>, RequestTag)>>,
}

impl PessimisticLocks {
    pub(crate) fn new(concurrency: Arc<ConcurrencyManager>) -> Self {
        let shared = Arc::new(SharedLocks::new(concurrency.clone()));
        let ranges = Arc::new(RangeLocks::new(concurrency));
        Self { shared, ranges, count: AtomicUsize::new(0), locks: RwLock::default() }
    }

    /// The shared locks on a key, followed by the exclusive one.
    pub(crate) fn all_on(&self, key: &DataKey) -> Vec<(DataKey, Lock)> {
        let shared = self.shared.holders(key).into_iter().map(|holder| holder.to_lock(key));
        shared.chain(self.get(key)).map(|lock| (key.clone(), lock)).collect()
    }

    /// The exclusive lock on a key.
    pub(crate) fn get(&self, key: &DataKey) -> Option<Lock> {
        // Relaxed is enough: whoever writes this key holds its latch, as the caller does.
        if self.count.load(Ordering::Relaxed) == 0 {
            return None;
        }
        self.locks.read().get(key).map(|(lock, _)| Lock::clone(lock))
    }

    /// The holders of shared locks on a key, followed by that of the exclusive one.
    pub(crate) fn owners(&self, key: &DataKey) -> Vec<LockOwner> {
        let exclusive = self
            .locks
            .read()
            .get(key)
            .map(|(lock, tag)| lock_owner(lock.start_ts, *tag, LockMode::Exclusive));
        let shared = self.shared.holders(key).into_iter();
        shared
            .map(|holder| lock_owner(holder.start_ts, holder.tag, LockMode::Shared))
            .chain(exclusive)
            .collect()
    }

    /// Whether there are none at the moment.
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0 && self.shared.is_empty() && self.ranges.is_empty()
    }

    /// Makes changes; locks are put in only if they still may be. That is asked while nobody else changes the table:
    /// who first ends the right to lock and then removes the locks leaves none behind.
    pub(crate) fn apply(
        &self,
        changes: Vec<PessimisticChange>,
        tag: RequestTag,
        may_lock: impl FnOnce() -> bool,
    ) {
        if changes.is_empty() {
            return;
        }
        let mut locks = self.locks.write();
        let may_lock = may_lock();
        for change in changes {
            match change {
                PessimisticChange::Put(key, lock) if may_lock && lock.lock_type == LockType::Shared => {
                    self.shared.insert(key, Holder::of(&lock, tag));
                }
                PessimisticChange::RemoveShared(key, start_ts) => self.shared.remove(&key, start_ts),
                PessimisticChange::Put(key, lock) if may_lock => {
                    // Any other must survive this process.
                    assert_eq!(lock.lock_type, LockType::Pessimistic, "the lock on {}", key.raw());
                    match locks.entry(key) {
                        // A heartbeat or a later statement only renews the lock.
                        Entry::Occupied(mut held) if held.get().0.start_ts == lock.start_ts => {
                            held.get_mut().0 = lock
                        }
                        Entry::Occupied(mut held) => *held.get_mut() = (lock, tag),
                        Entry::Vacant(free) => {
                            free.insert((lock, tag));
                        }
                    }
                }
                PessimisticChange::Put(..) => {}
                PessimisticChange::Remove(key) => drop(locks.remove(&key)),
            }
        }
        self.count.store(locks.len(), Ordering::Relaxed);
    }

    /// Forgets the locks on data keys `lower..upper`.
    pub(crate) fn forget(&self, lower: &[u8], upper: &[u8]) {
        if lower >= upper {
            return;
        }
        let (lower, upper) = (DataKey::from_engine(lower), DataKey::from_engine(upper));
        self.ranges.forget(&(lower.clone()..upper.clone()));
        let mut locks = self.locks.write();
        self.shared.forget(&lower..&upper);
        let keys: Vec<_> = locks.range(lower..upper).map(|(key, _)| key.clone()).collect();
        keys.iter().for_each(|key| drop(locks.remove(key)));
        self.count.store(locks.len(), Ordering::Relaxed);
    }

    /// The locked data keys in `lower..upper`, at most `limit`.
    pub(crate) fn keys(&self, lower: &[u8], upper: &[u8], limit: usize) -> Vec<DataKey> {
        let (lower, upper) = (DataKey::from_engine(lower), DataKey::from_engine(upper));
        let mut keys = self.shared.keys(&lower..&upper, limit);
        keys.extend(self.range(&lower, Some(&upper), limit, |_| true).into_iter().map(|(key, _)| key));
        keys.sort_unstable();
        keys.dedup();
        keys.truncate(limit);
        keys
    }

    /// The first key of a span on which another transaction has a lock that conflicts with `mode`.
    pub(crate) fn first_blocking(&self, span: &Span, start_ts: StartTs, mode: LockMode) -> Option<DataKey> {
        let exclusive = self.range(&span.start, Some(&span.end), 1, |lock| lock.start_ts != start_ts).pop();
        let exclusive = exclusive.map(|(key, _)| key);
        let end = exclusive.as_ref().unwrap_or(&span.end);
        let shared =
            (mode == LockMode::Exclusive).then(|| self.shared.first_of_others(&span.start..end, start_ts));
        shared.flatten().or(exclusive)
    }

    /// Exclusive locks on data keys `lower..upper` that satisfy `wanted`, in key order, at most `limit`.
    pub(crate) fn range(
        &self,
        lower: &DataKey,
        upper: Option<&DataKey>,
        limit: usize,
        wanted: impl Fn(&Lock) -> bool,
    ) -> Vec<(DataKey, Lock)> {
        if upper.is_some_and(|upper| upper <= lower) {
            return Vec::new();
        }
        let range = (Bound::Included(lower), upper.map_or(Bound::Unbounded, Bound::Excluded));
        let locks = self.locks.read();
        locks
            .range::<DataKey, _>(range)
            .filter(|(_, (lock, _))| wanted(lock))
            .take(limit)
            .map(|(key, (lock, _))| (key.clone(), Lock::clone(lock)))
            .collect()
    }
}

pub(crate) fn lock_owner(start_ts: StartTs, tag: RequestTag, mode: LockMode) -> LockOwner {
    LockOwner {
        start_ts: start_ts.into_inner(),
        fingerprint: tag.fingerprint,
        connection_id: tag.connection_id,
        shared: mode == LockMode::Shared,
    }
}

/// Encodes an in-memory lock for another store. A release without shared locks stops at the mark and reads an exclusive
/// lock.
pub(crate) fn encode_for_peer(lock: Lock) -> Vec<u8> {
    let mark = (lock.lock_type == LockType::Shared).then_some(SHARED_MARK);
    let mut bytes = Lock { lock_type: LockType::Pessimistic, ..lock }.to_bytes();
    bytes.extend(mark);
    bytes
}

/// The inverse of [`encode_for_peer`].
pub(crate) fn decode_from_peer(bytes: &[u8]) -> Result<Lock, DecodeError> {
    let mut lock = Lock::decode(bytes)?;
    if bytes.get(lock.to_bytes().len()) == Some(&SHARED_MARK) {
        lock.lock_type = LockType::Shared;
    }
    Ok(lock)
}
