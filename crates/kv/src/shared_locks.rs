//! Shared locks, and the commit timestamps of their holders. Neither is durable.
//!
//! A shared lock never reaches the engine, so holders commit concurrently and leave no records on a hot key. Two rules
//! keep this safe when memory is lost:
//!
//! ```text
//! holder:  lock shared ── prewrite ── commit timestamp c ── confirm(key, c) ── commit at c ── release
//! writer:  read at f ── lock exclusively; if a holder was confirmed with c > f, read again
//! ```
//!
//! 1. A holder *confirms* each lock once its commit timestamp is known. This succeeds if the lock is still held, or if
//!    no other transaction has locked or written the key since. Later writers commit above `c`.
//! 2. The store remembers `c` for the key, and treats it like a newer version for writers that read below it. A
//!    transaction that deletes a parent row therefore sees every child. Timestamps that were evicted, or recorded by
//!    another leader or before a restart, are bounded by the *horizon*.
//!
//! A shared lock has no primary key. Its holder renews it by a heartbeat to each region, and it counts as absent as
//! soon as the store has seen a timestamp beyond its time to live.

use std::{
    collections::{BTreeMap, HashMap},
    hash::BuildHasher,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use smallvec::SmallVec;
use tidewater_codec::{
    StartTs, TimeStamp,
    mvcc::{Lock, LockType},
};
use tidewater_meter::RequestTag;

use crate::lock_pages::{LockSpace, Overflow, PagedMap, number, tagged, untagged};
use crate::{concurrency::ConcurrencyManager, error::CommandError, mvcc::DataKey};

/// Keys in each of the two generations of commit timestamps.
const GENERATION_KEYS_MAX: usize = 100_000;
/// Expired locks are purged whenever the table has doubled, from this size on.
const PURGE_KEYS_MIN: usize = 1_024;

/// The shared locks of one store.
pub(crate) struct SharedLocks {
    /// Its `max_ts` is the clock by which locks expire.
    concurrency: Arc<ConcurrencyManager>,
    space: Arc<LockSpace>,
    /// This flag and `newest_commit` let workloads without shared locks bypass the mutex.
    has_locks: AtomicBool,
    newest_commit: AtomicU64,
    horizon: AtomicU64,
    state: Mutex<State>,
}

/// One transaction's lock on a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Holder {
    pub start_ts: StartTs,
    pub ttl_ms: u64,
    /// The key has not been written after this timestamp.
    pub locked_ts: TimeStamp,
    /// The statement that took the lock.
    pub tag: RequestTag,
}

/// A shared lock that a committing transaction relies on.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub key: DataKey,
    pub locked_ts: TimeStamp,
}

#[derive(Default)]
struct State {
    holders: BTreeMap<DataKey, SmallVec<[Holder; 1]>>,
    purge_at: usize,
    /// The transactions whose locks are not in `holders`.
    large: BTreeMap<StartTs, Large>,
    overflow: Overflow,
    /// Commit timestamps by key hash: the current generation and the previous one.
    commits: [HashMap<u64, TimeStamp, foldhash::fast::FixedState>; 2],
}

/// The locks of a large transaction, which expire together.
struct Large {
    lease: Holder,
    /// The tag and the `locked_ts` of each lock.
    keys: PagedMap,
}

impl Large {
    fn holder(&self, key: &DataKey) -> Option<Holder> {
        self.keys.get(key.as_bytes(), |value| {
            let (tag, locked_ts) = untagged(value);
            Holder { tag, locked_ts: TimeStamp::new(number(locked_ts)), ..self.lease }
        })
    }

    fn put(&mut self, key: &DataKey, holder: Holder) {
        let tag = self.holder(key).map_or(holder.tag, |held| held.tag);
        self.keys.insert(key.as_bytes(), &tagged(tag, &holder.locked_ts.into_inner().to_le_bytes()));
        self.lease.ttl_ms = self.lease.ttl_ms.max(holder.ttl_ms);
    }

    fn keys_in(&self, range: &Range<&DataKey>, limit: usize) -> Vec<DataKey> {
        let mut keys = Vec::new();
        self.keys.scan(range.start.as_bytes(), &mut |key, _| {
            let goes_on = keys.len() < limit && key < range.end.as_bytes();
            keys.extend(goes_on.then(|| DataKey::from_engine(key)));
            goes_on
        });
        keys
    }
}

impl State {
    fn holders<'s>(&'s self, key: &'s DataKey) -> impl Iterator<Item = Holder> + 's {
        let large = self.large.values().filter_map(|own| own.holder(key));
        self.holders.get(key).into_iter().flatten().copied().chain(large)
    }
}

impl SharedLocks {
    pub(crate) fn new(concurrency: Arc<ConcurrencyManager>, space: Arc<LockSpace>) -> Self {
        Self {
            horizon: AtomicU64::new(concurrency.max_ts().into_inner()),
            concurrency,
            space,
            has_locks: AtomicBool::new(false),
            newest_commit: AtomicU64::new(0),
            state: Mutex::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_locks.load(Ordering::SeqCst)
    }

    /// The keys that small transactions have locked.
    pub(crate) fn keys_in_table(&self) -> usize {
        self.state.lock().holders.len()
    }

    /// See [`PagedMap::make_room`].
    pub(crate) fn make_room(&self, start_ts: StartTs) -> io::Result<()> {
        self.state.lock().large.get(&start_ts).map_or(Ok(()), |own| own.keys.make_room())
    }

    /// The live holders of a key.
    pub(crate) fn holders(&self, key: &DataKey) -> Vec<Holder> {
        if self.is_empty() {
            return Vec::new();
        }
        self.state.lock().holders(key).filter(|holder| self.is_live(holder)).collect()
    }

    /// The keys of a range that have holders, at most `limit`.
    pub(crate) fn keys(&self, range: Range<&DataKey>, limit: usize) -> Vec<DataKey> {
        let state = self.state.lock();
        let small = state.holders.range::<DataKey, _>(range.clone()).take(limit).map(|(key, _)| key.clone());
        let mut keys: Vec<_> =
            small.chain(state.large.values().flat_map(|own| own.keys_in(&range, limit))).collect();
        keys.sort_unstable();
        keys.dedup();
        keys.truncate(limit);
        keys
    }

    /// The first key of a range that another transaction holds.
    pub(crate) fn first_of_others(&self, range: Range<&DataKey>, start_ts: StartTs) -> Option<DataKey> {
        if self.is_empty() {
            return None;
        }
        let is_other = |holder: &Holder| holder.start_ts != start_ts && self.is_live(holder);
        let state = self.state.lock();
        let mut held = state.holders.range::<DataKey, _>(range.clone());
        let small = held.find(|(_, holders)| holders.iter().any(is_other)).map(|(key, _)| key.clone());
        let large = state.large.values().filter(|own| is_other(&own.lease));
        large.flat_map(|own| own.keys_in(&range, 1)).chain(small).min()
    }

    pub(crate) fn insert(&self, key: DataKey, mut holder: Holder) {
        let state = &mut *self.state.lock();
        self.has_locks.store(true, Ordering::SeqCst);
        state.large.retain(|_, own| self.is_live(&own.lease));
        if let Some(own) = state.large.get_mut(&holder.start_ts) {
            return own.put(&key, holder);
        }
        if state.holders.len() >= state.purge_at {
            state.holders.retain(|_, holders| holders.iter().any(|holder| self.is_live(holder)));
            state.purge_at = PURGE_KEYS_MIN.max(state.holders.len() * 2);
        }
        let holders = state.holders.entry(key).or_default();
        holder.tag =
            holders.iter().find(|held| held.start_ts == holder.start_ts).map_or(holder.tag, |held| held.tag);
        holders.retain(|other| other.start_ts != holder.start_ts && self.is_live(other));
        holders.push(holder);
        self.move_largest(state);
    }

    /// Moves the locks of the largest transactions to pages if the table has too many.
    fn move_largest(&self, state: &mut State) {
        let owners = state.holders.values().flatten().map(|holder| holder.start_ts);
        let moved = state.overflow.select(&self.space, state.holders.len(), owners);
        if moved.is_empty() {
            return;
        }
        state.holders.retain(|key, holders| {
            for holder in
                holders.iter().filter(|holder| moved.contains(&holder.start_ts) && self.is_live(holder))
            {
                let new = || Large { lease: *holder, keys: PagedMap::new(&self.space) };
                state.large.entry(holder.start_ts).or_insert_with(new).put(key, *holder);
            }
            holders.retain(|holder| !moved.contains(&holder.start_ts));
            !holders.is_empty()
        });
    }

    pub(crate) fn remove(&self, key: &DataKey, start_ts: StartTs) {
        let state = &mut *self.state.lock();
        if let Some(own) = state.large.get_mut(&start_ts) {
            own.keys.remove(key.as_bytes());
        } else if let Some(holders) = state.holders.get_mut(key) {
            holders.retain(|holder| holder.start_ts != start_ts && self.is_live(holder));
            if holders.is_empty() {
                state.holders.remove(key);
            }
        }
        self.note_removal(state);
    }

    pub(crate) fn forget(&self, range: Range<&DataKey>) {
        let state = &mut *self.state.lock();
        let keys: Vec<_> =
            state.holders.range::<DataKey, _>(range.clone()).map(|(key, _)| key.clone()).collect();
        for key in &keys {
            state.holders.remove(key);
        }
        for own in state.large.values_mut() {
            own.keys.remove_range(range.start.as_bytes(), range.end.as_bytes());
        }
        self.note_removal(state);
    }

    fn note_removal(&self, state: &mut State) {
        state.large.retain(|_, own| !own.keys.is_empty() && self.is_live(&own.lease));
        self.has_locks.store(!state.holders.is_empty() || !state.large.is_empty(), Ordering::SeqCst);
    }

    /// Extends a transaction's locks in a range. An expired lock stays expired: its key may have been written since.
    pub(crate) fn renew(&self, range: Range<&DataKey>, start_ts: StartTs, ttl_ms: u64) {
        let state = &mut *self.state.lock();
        let large = state.large.get_mut(&start_ts).map(|own| &mut own.lease);
        for holder in
            state.holders.range_mut::<DataKey, _>(range).flat_map(|(_, holders)| holders).chain(large)
        {
            if holder.start_ts == start_ts && self.is_live(holder) {
                holder.ttl_ms = holder.ttl_ms.max(ttl_ms);
            }
        }
    }

    /// Records a commit if all its locks are still held. This is atomic and needs no latches: a writer that finds no
    /// holder afterwards finds the timestamp.
    pub(crate) fn confirm_held(&self, claims: &[Claim], start_ts: StartTs, commit_ts: TimeStamp) -> bool {
        let mut state = self.state.lock();
        let are_held = claims.iter().all(|claim| {
            // A delayed duplicate of the request may have restored a lost lock over a newer version.
            let covers = |holder: &Holder| holder.start_ts == start_ts && holder.locked_ts <= claim.locked_ts;
            state.holders(&claim.key).any(|holder| covers(&holder) && self.is_live(&holder))
        });
        if are_held {
            claims.iter().for_each(|claim| self.record(&mut state, &claim.key, commit_ts));
        }
        are_held
    }

    /// Records a commit whose lock was lost. The caller holds the latch and has verified that the key is unchanged.
    pub(crate) fn confirm_lost(&self, key: &DataKey, commit_ts: TimeStamp) {
        self.record(&mut self.state.lock(), key, commit_ts);
    }

    /// The newest recorded commit of a holder of the key, if it is above `ts`.
    pub(crate) fn commit_after(&self, key: &DataKey, ts: TimeStamp) -> Option<TimeStamp> {
        if self.newest_commit.load(Ordering::SeqCst) <= ts.into_inner() {
            return None;
        }
        let (hash, state) = (hash(key), self.state.lock());
        state
            .commits
            .iter()
            .filter_map(|commits| commits.get(&hash).copied())
            .max()
            .filter(|commit| *commit > ts)
    }

    /// As [`Self::commit_after`], but also covers the commits of which this store has no record.
    pub(crate) fn possible_commit_after(&self, key: &DataKey, ts: TimeStamp) -> Option<TimeStamp> {
        // In this order, because eviction moves timestamps to the horizon.
        let recorded = self.commit_after(key, ts);
        let horizon = TimeStamp::new(self.horizon.load(Ordering::SeqCst));
        recorded.max((horizon > ts).then_some(horizon))
    }

    /// Notes that holders may have committed up to `ts` without a record here.
    pub(crate) fn raise_horizon(&self, ts: TimeStamp) {
        self.horizon.fetch_max(ts.into_inner(), Ordering::SeqCst);
    }

    fn record(&self, state: &mut State, key: &DataKey, commit_ts: TimeStamp) {
        let [current, previous] = &mut state.commits;
        if current.len() >= GENERATION_KEYS_MAX {
            self.raise_horizon(previous.drain().map(|(_, ts)| ts).max().unwrap_or_default());
            std::mem::swap(current, previous);
        }
        let newest = current.entry(hash(key)).or_default();
        *newest = commit_ts.max(*newest);
        self.newest_commit.fetch_max(commit_ts.into_inner(), Ordering::SeqCst);
    }

    fn is_live(&self, holder: &Holder) -> bool {
        holder.is_live_at(self.concurrency.max_ts())
    }
}

impl Holder {
    pub(crate) fn of(lock: &Lock, tag: RequestTag) -> Self {
        Self { start_ts: lock.start_ts, ttl_ms: lock.ttl_ms, locked_ts: lock.for_update_ts, tag }
    }

    /// A waiter that a request must not overtake. It is reported as a shared lock that does not expire, which clients
    /// wait for without resolving it.
    pub(crate) fn of_waiter(start_ts: StartTs) -> Self {
        Self { start_ts, ttl_ms: u64::from(u32::MAX), locked_ts: start_ts.0, tag: RequestTag::default() }
    }

    pub(crate) fn is_live_at(&self, now: TimeStamp) -> bool {
        self.start_ts.0.physical_ms().saturating_add(self.ttl_ms) > now.physical_ms()
    }

    /// The error of a request that this holder blocks.
    pub(crate) fn refusal(self, key: &DataKey) -> CommandError {
        CommandError::Locked { key: key.raw(), lock: Box::new(self.to_lock(key)) }
    }

    pub(crate) fn to_lock(self, key: &DataKey) -> Lock {
        let lock = Lock::new(LockType::Shared, key.raw().into_bytes(), self.start_ts, self.ttl_ms);
        Lock { for_update_ts: self.locked_ts, ..lock }
    }
}

fn hash(key: &DataKey) -> u64 {
    foldhash::quality::FixedState::default().hash_one(key.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_lock_is_neither_renewed_nor_confirmed() {
        let clock = ConcurrencyManager::new(TimeStamp::ZERO);
        let (locks, start_ts) = (SharedLocks::new(clock.clone(), Arc::default()), StartTs::new(1));
        let [key, end] = [b"a", b"b"].map(|key| DataKey::from_raw(key));
        let claims = [Claim { key: key.clone(), locked_ts: start_ts.0 }];
        locks.insert(
            key.clone(),
            Holder { start_ts, ttl_ms: 10, locked_ts: start_ts.0, tag: RequestTag::default() },
        );
        for (now_ms, is_held) in [(5, true), (14, true), (24, false)] {
            let now = TimeStamp::compose(now_ms, 0);
            clock.note_read(now);
            locks.renew(&key..&end, start_ts, now_ms + 10);
            assert_eq!(locks.confirm_held(&claims, start_ts, now), is_held, "at {now_ms} ms");
        }
        assert_eq!(locks.commit_after(&key, start_ts.0), Some(TimeStamp::compose(14, 0)));
    }

    #[test]
    fn evicted_commits_raise_the_horizon() {
        let locks = SharedLocks::new(ConcurrencyManager::new(TimeStamp::ZERO), Arc::default());
        let key = |number: usize| DataKey::from_raw(&number.to_be_bytes());
        (0..=2 * GENERATION_KEYS_MAX).for_each(|number| locks.confirm_lost(&key(number), TimeStamp::new(7)));
        assert_eq!(locks.commit_after(&key(0), TimeStamp::new(6)), None);
        assert_eq!(locks.possible_commit_after(&key(0), TimeStamp::new(6)), Some(TimeStamp::new(7)));
        assert_eq!(locks.possible_commit_after(&key(0), TimeStamp::new(7)), None);
    }
}
