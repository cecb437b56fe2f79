//! Pessimistic locks. They are kept in memory, or in a [temporary file](crate::lock_pages), and are never durable.
//!
//! A pessimistic lock keeps other writers off a key until its transaction prewrites it. Losing it (with the process)
//! costs at most a retry: the prewrite then finds no lock and succeeds only if nobody has written the key since the
//! transaction began. So it need not be written to the engine, which saves a batch and an fsync per locked row (as
//! TiKV's in-memory pessimistic locks).
//!
//! So a lock may always be lost, and must never be kept too long: a transaction that finds its own does not look
//! whether somebody has written the key. Of replicated regions there are locks here only for keys that no other store
//! can have led since they were locked: see `replicas::serving`.

mod exclusive;

use std::{
    path::Path,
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
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tidewater_types::internal::Shortcuts;

use self::exclusive::ExclusiveLocks;
use crate::{
    EngineError,
    concurrency::ConcurrencyManager,
    lock_pages::{LockSpace, PagedMap},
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
    concurrency: Arc<ConcurrencyManager>,
    space: Arc<LockSpace>,
    /// See [`ExclusiveLocks::entries`].
    count: AtomicUsize,
    locks: RwLock<ExclusiveLocks>,
}

impl Consumer for PessimisticLocks {
    fn bytes(&self) -> u64 {
        let keys = self.count.load(Ordering::Relaxed) + self.shared.keys_in_table();
        (keys * LockSpace::LOCK_BYTES + self.space.resident_bytes()) as u64
    }
}

impl PessimisticLocks {
    /// The locks of large transactions spill to `directory`.
    pub(crate) fn open(
        concurrency: Arc<ConcurrencyManager>,
        directory: Option<&Path>,
        shortcuts: Shortcuts,
    ) -> Arc<Self> {
        let space = Arc::new(LockSpace::new(directory, shortcuts));
        let shared = Arc::new(SharedLocks::new(concurrency.clone(), space.clone()));
        let ranges = Arc::new(RangeLocks::new(concurrency.clone(), space.clone()));
        let (count, locks) = Default::default();
        let table = Arc::new(Self { shared, ranges, concurrency, space, count, locks });
        budget().register("store locks", Class::Work, Arc::<Self>::downgrade(&table));
        table
    }

    /// Fails if the locks of a transaction no longer fit in memory, and cannot be written to the temporary file.
    pub(crate) fn check_room(&self, start_ts: StartTs) -> Result<(), EngineError> {
        if !self.space.has_failed() {
            return Ok(());
        }
        let exclusive = self.locks.read().pages_of(start_ts).map_or(Ok(()), PagedMap::make_room);
        exclusive
            .and_then(|()| self.shared.make_room(start_ts))
            .and_then(|()| self.ranges.make_room(start_ts))
            .map_err(|error| EngineError::Failed { operation: "spill locks", reason: error.to_string() })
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
        self.locks.read().get(key).map(|(lock, _)| lock)
    }

    /// The holders of shared locks on a key, followed by that of the exclusive one.
    pub(crate) fn owners(&self, key: &DataKey) -> Vec<LockOwner> {
        let exclusive =
            self.locks.read().get(key).map(|(lock, tag)| lock_owner(lock.start_ts, tag, LockMode::Exclusive));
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
                    locks.put(key, lock, tag);
                }
                PessimisticChange::Put(..) => {}
                PessimisticChange::Remove(key) => locks.remove(&key, || self.concurrency.max_ts()),
            }
        }
        locks.make_room(&self.space);
        self.count.store(locks.entries(), Ordering::Relaxed);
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
        locks.forget(&lower, &upper);
        self.count.store(locks.entries(), Ordering::Relaxed);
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

    /// Exclusive locks on data keys `lower..upper` that satisfy `wanted`, in key order, at most `limit`. It must
    /// give the same result for all locks of a transaction.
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
        self.locks.read().range(lower, upper, limit, &wanted)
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
