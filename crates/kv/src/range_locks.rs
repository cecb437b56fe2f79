//! Range locks, and the writes that they wait for. Both are volatile and kept by store, so a split moves nothing.
//!
//! ```text
//! reader:  read at f ── lock the ranges; reread if written after f ── confirm ── commit ── release
//! writer:  lock a key, or announce an *intention* to write it ── prewrite ── visible
//! ```
//!
//! # Invariants
//! * **No other transaction writes inside a range while it is held.** Every write is admitted under the mutex of this
//!   table: when its key is locked, when it is announced, or else at prewrite. A range is granted under the same
//!   mutex, and ends before the first admitted write. A prewrite stays in the table until the engine shows it.
//! * **Two ranges conflict only if one is exclusive and their overlap contains a key.** Two scans of the same rows
//!   queue, and two reads of an empty gap do not.
//! * **A reserved key has no lock or write of another transaction.** A reservation is an intention on a new key that
//!   also blocks these, at a fraction of the cost of a key lock.
//! * **A lease identifies an uninterrupted hold.** It changes whenever a part of a transaction's ranges is forgotten or
//!   passed to another leader. A commit whose lease is out of date has to show from the data that its ranges are
//!   unchanged, so safety never depends on a transfer.
//! * **A key that is still intended at prewrite was in no range of another transaction since its announcement**, also
//!   if the intention is [inherited].
//!
//! Backfills and imports write indexes and tables that statements cannot read yet, and ignore range locks. Entries
//! expire like [shared locks](crate::shared_locks).

mod inherited;
mod intended_keys;
mod intentions;
mod spans;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use smallvec::SmallVec;
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_meter::RequestTag;
use tidewater_proto::internal::command::VERIFIED_INTENTIONS_MAX;
use tidewater_proto::internal::rangelockpb::{HeldRange, Mode};

use self::inherited::Inherited;
pub(crate) use self::inherited::Intended;
use self::intentions::Intentions;
pub(crate) use self::spans::Span;
use self::spans::Spans;
use crate::concurrency::ConcurrencyManager;
use crate::lock_pages::LockSpace;
use crate::mvcc::DataKey;
use crate::shared_locks::Holder;

/// The modes in which ranges are kept, in the order of their protocol numbers, which serve as indexes.
const MODES: [Mode; 3] = [Mode::Shared, Mode::Exclusive, Mode::Gap];
const _: () = assert!(MODES[0] as usize == 0 && MODES[1] as usize == 1 && MODES[2] as usize == 2);

/// The range locks of one store.
pub(crate) struct RangeLocks {
    /// Its `max_ts` is the clock by which entries expire.
    concurrency: Arc<ConcurrencyManager>,
    space: Arc<LockSpace>,
    /// Distinguishes the leases of this process from earlier ones.
    pub opened_ts: TimeStamp,
    /// The number of transactions with ranges or reservations. Workloads without any skip most checks.
    holder_count: AtomicUsize,
    /// The number of grants so far.
    grants: AtomicU64,
    state: Mutex<State>,
}

/// What a request does to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// A shared lock.
    Read,
    /// An exclusive lock on an existing key, an update or a deletion.
    Write,
    /// An exclusive lock on a key that does not exist.
    Insert,
}

/// The transactions that block a request. [`Holder::to_lock`] reports each to the client.
pub(crate) type Blockers = SmallVec<[Holder; 1]>;

/// The result of [`RangeLocks::grant`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    Whole,
    /// The part before this key.
    Until(DataKey),
    /// Nothing, because a conflicting range has appeared whose overlap the caller has not checked.
    Outdated,
}

/// Keeps ranges from being granted over the keys of a prewrite until it is dropped.
pub(crate) struct Prewriting {
    locks: Arc<RangeLocks>,
    /// `None` once it is complete.
    number: Option<u64>,
}

#[derive(Default)]
struct State {
    ranges: BTreeMap<StartTs, Ranges>,
    intentions: Intentions,
    inherited: Inherited,
    /// The sorted keys of each prewrite in progress, in the order of their numbers. The first usually ends first.
    prewrites: VecDeque<(u64, StartTs, Vec<DataKey>)>,
    /// Numbers leases and prewrites.
    last_number: u64,
}

struct Ranges {
    holder: Holder,
    lease: u64,
    /// In the order of [`MODES`].
    spans: [Spans; 3],
}

impl RangeLocks {
    pub(crate) fn new(concurrency: Arc<ConcurrencyManager>, space: Arc<LockSpace>) -> Self {
        Self {
            opened_ts: concurrency.max_ts(),
            concurrency,
            space,
            holder_count: AtomicUsize::new(0),
            grants: AtomicU64::new(0),
            state: Mutex::default(),
        }
    }

    pub(crate) fn has_ranges(&self) -> bool {
        self.holder_count.load(Ordering::SeqCst) > 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_ranges() && {
            let state = self.state.lock();
            state.intentions.is_empty() && state.inherited.is_empty()
        }
    }

    /// See [`PagedMap::make_room`](crate::lock_pages::PagedMap::make_room).
    pub(crate) fn make_room(&self, start_ts: StartTs) -> io::Result<()> {
        let state = self.state.lock();
        let mut spans = state.ranges.get(&start_ts).into_iter().flat_map(|own| &own.spans);
        spans.try_for_each(|spans| spans.0.make_room())?;
        state.intentions.of(start_ts).map_or(Ok(()), |own| own.keys.make_room())
    }

    /// To be read before keys are checked with [`Self::blockers`], and passed to [`Self::admit_locks`].
    pub(crate) fn generation(&self) -> u64 {
        self.grants.load(Ordering::SeqCst)
    }

    /// The other transactions whose ranges or reservations exclude an access to a key.
    pub(crate) fn blockers(&self, key: &DataKey, start_ts: StartTs, access: Access) -> Blockers {
        if !self.has_ranges() {
            return Blockers::new();
        }
        self.blockers_in(&self.state.lock(), key, start_ts, access)
    }

    /// The other transactions that have announced a write of a key without reserving it.
    pub(crate) fn intenders(&self, key: &DataKey, start_ts: StartTs) -> Blockers {
        let state = self.state.lock();
        let others = state.intentions.iter().filter(|own| self.is_other(&own.holder, start_ts));
        others.filter(|own| own.keys.is_reserved(key) == Some(false)).map(|own| own.holder).collect()
    }

    /// How a transaction holds a key through a range or an intention, and the statement that requested that.
    pub(crate) fn hold_on(&self, key: &DataKey, start_ts: StartTs) -> Option<(Mode, RequestTag)> {
        let state = self.state.lock();
        let intentions = state.intentions.of(start_ts).filter(|own| own.keys.contains(key));
        intentions.map(|own| (Mode::Exclusive, own.holder.tag)).or_else(|| {
            let ranges = state.ranges.get(&start_ts)?;
            let tag = |mode| Some((mode, ranges.of(mode).tag_at(key)?));
            [Mode::Exclusive, Mode::Shared, Mode::Gap].into_iter().find_map(tag)
        })
    }

    /// Whether a transaction has an intention on a key, at this store or inherited.
    pub(crate) fn is_intended(&self, key: &DataKey, start_ts: StartTs) -> bool {
        let state = self.state.lock();
        let own = state.intentions.of(start_ts).filter(|own| self.is_live(&own.holder));
        own.is_some_and(|own| own.keys.contains(key)) || state.inherited.contains(key, start_ts)
    }

    /// Whether a range of a transaction contains the key. Intentions do not count.
    pub(crate) fn covers(&self, key: &DataKey, start_ts: StartTs) -> bool {
        let state = self.state.lock();
        let ranges = state.ranges.get(&start_ts);
        ranges.is_some_and(|ranges| MODES.into_iter().any(|mode| ranges.of(mode).tag_at(key).is_some()))
    }

    /// Runs `publish`, which makes key locks visible, unless a range that was granted since `generation` excludes one.
    pub(crate) fn admit_locks<'k>(
        &self,
        generation: u64,
        start_ts: StartTs,
        access: Access,
        mut keys: impl Iterator<Item = &'k DataKey>,
        publish: impl FnOnce(),
    ) -> bool {
        let state = self.state.lock();
        let is_admitted = generation == self.generation()
            || keys.all(|key| self.blockers_in(&state, key, start_ts, access).is_empty());
        if is_admitted {
            publish();
        }
        is_admitted
    }

    /// Records intentions in order, up to the first that a range excludes, whose position is returned. `may_keep` is
    /// asked under the mutex, so a region that is no longer served leaves no entries behind.
    pub(crate) fn intend(
        &self,
        holder: Holder,
        writes: &[(DataKey, Access)],
        may_keep: impl FnOnce() -> bool,
    ) -> Option<usize> {
        let state = &mut *self.state.lock();
        let blocked = writes
            .iter()
            .position(|(key, access)| self.refuses(state, key, holder.start_ts, *access).is_some());
        let admitted = &writes[..blocked.unwrap_or(writes.len())];
        if admitted.is_empty() || !may_keep() {
            return blocked;
        }
        let keys = &mut admitted.iter().map(|(key, _)| key);
        state.intentions.add(&self.space, self.concurrency.max_ts(), holder, keys, 0);
        self.count_holders(state);
        blocked
    }

    /// Reserves all keys, or none if another transaction's entry is in the way. The caller holds their latches, and has
    /// found neither a lock nor a recent write.
    pub(crate) fn reserve(
        &self,
        holder: Holder,
        keys: &[DataKey],
        reservation: u64,
        may_keep: impl FnOnce() -> bool,
    ) -> bool {
        let (state, start_ts) = (&mut *self.state.lock(), holder.start_ts);
        let is_blocked =
            state.intentions.iter().any(|own| self.is_other(&own.holder, start_ts) && own.keys.has_any(keys))
                || keys.iter().any(|key| !self.blockers_in(state, key, start_ts, Access::Insert).is_empty());
        if is_blocked || !may_keep() {
            return false;
        }
        state.intentions.add(&self.space, self.concurrency.max_ts(), holder, &mut keys.iter(), reservation);
        self.count_holders(state);
        self.grants.fetch_add(1, Ordering::SeqCst);
        true
    }

    /// Admits a prewrite. A key has no access if the transaction holds its lock. Fails with the first excluded key.
    pub(crate) fn admit_prewrite<'k>(
        self: &Arc<Self>,
        start_ts: StartTs,
        writes: impl Iterator<Item = (&'k DataKey, Option<Access>)> + Clone,
    ) -> Result<Prewriting, (DataKey, Holder)> {
        let mut keys: Vec<DataKey> = writes.clone().map(|(key, _)| key.clone()).collect();
        keys.sort_unstable();
        let state = &mut *self.state.lock();
        for (key, access) in writes {
            if let Some(holder) = access.and_then(|access| self.refuses(state, key, start_ts, access)) {
                return Err((key.clone(), holder));
            }
        }
        state.last_number += 1;
        state.prewrites.push_back((state.last_number, start_ts, keys));
        Ok(Prewriting { locks: Arc::clone(self), number: Some(state.last_number) })
    }

    /// The parts of a span that other transactions hold in a conflicting mode.
    pub(crate) fn overlaps(&self, span: &Span, start_ts: StartTs, mode: Mode) -> Spans {
        if !self.has_ranges() {
            return Spans::new(&self.space);
        }
        self.overlaps_in(&self.state.lock(), span, start_ts, mode)
    }

    /// Locks a span up to the first key that another transaction is writing or has locked. The caller has found no key
    /// in the overlaps `checked`. `first_key_lock` and `may_keep`, which receives the end of the free part, are asked
    /// under the mutex.
    pub(crate) fn grant(
        &self,
        holder: Holder,
        (span, mode): (&Span, Mode),
        checked: &Spans,
        first_key_lock: impl FnOnce() -> Option<DataKey>,
        may_keep: impl FnOnce(&DataKey) -> bool,
    ) -> Grant {
        let (state, start_ts) = (&mut *self.state.lock(), holder.start_ts);
        let mut blocked = None;
        if mode != Mode::Gap {
            if !self.overlaps_in(state, span, start_ts, mode).iter().all(|(part, _)| checked.covers(&part)) {
                return Grant::Outdated;
            }
            let others = state.intentions.iter().filter(|own| self.is_other(&own.holder, start_ts));
            let intended = others.filter_map(|own| own.keys.first_in(span));
            let written = intended.chain(state.first_prewrite(span, start_ts).cloned()).min();
            blocked = written.into_iter().chain(first_key_lock()).min();
        }
        let end = blocked.as_ref().unwrap_or(&span.end);
        if mode != Mode::Gap && !state.inherited.is_empty() {
            state.inherited.forget(&(span.start.clone()..end.clone()), Some(start_ts));
        }
        if mode != Mode::Probe && span.start < *end && may_keep(end) {
            self.insert(state, span.start.clone()..end.clone(), mode, holder);
        }
        blocked.map_or(Grant::Whole, Grant::Until)
    }

    /// The lease of a transaction, if it holds all these spans.
    pub(crate) fn lease(&self, start_ts: StartTs, spans: &[Span], mode: Mode) -> Option<u64> {
        let state = self.state.lock();
        let own = state.ranges.get(&start_ts).filter(|own| self.is_live(&own.holder))?;
        own.lease().filter(|_| spans.iter().all(|span| own.of(mode).covers(span)))
    }

    /// The lease of a transaction, if it holds any range.
    pub(crate) fn current_lease(&self, start_ts: StartTs) -> Option<u64> {
        self.state.lock().ranges.get(&start_ts).filter(|own| self.is_live(&own.holder))?.lease()
    }

    /// Whether a transaction has kept all its ranges since it was given a lease.
    pub(crate) fn is_held(&self, start_ts: StartTs, lease: u64) -> bool {
        self.current_lease(start_ts) == Some(lease)
    }

    /// A key of a span on which another transaction has an intention, at this store or inherited.
    pub(crate) fn first_intended(&self, span: &Span, start_ts: StartTs) -> Option<DataKey> {
        let state = self.state.lock();
        let mut others = state.intentions.iter().filter(|own| self.is_other(&own.holder, start_ts));
        let inherited = || state.inherited.within(span).find(|(_, owner)| *owner != start_ts);
        others.find_map(|own| own.keys.first_in(span)).or_else(|| inherited().map(|(key, _)| key.clone()))
    }

    /// The first key of a span that another transaction is prewriting.
    pub(crate) fn first_prewrite(&self, span: &Span, start_ts: StartTs) -> Option<DataKey> {
        self.state.lock().first_prewrite(span, start_ts).cloned()
    }

    /// Extends a transaction's entries. An expired range stays expired, because it may have been written since.
    pub(crate) fn renew(&self, start_ts: StartTs, ttl_ms: u64) {
        let state = &mut *self.state.lock();
        let ranges = state.ranges.get_mut(&start_ts).map(|own| &mut own.holder);
        let intentions = state.intentions.holder_mut(start_ts);
        for holder in ranges.into_iter().chain(intentions).filter(|holder| self.is_live(holder)) {
            holder.ttl_ms = holder.ttl_ms.max(ttl_ms);
        }
    }

    /// Removes intentions; only those of one reservation if that is not zero.
    pub(crate) fn withdraw(&self, start_ts: StartTs, keys: &[DataKey], reservation: u64) {
        let state = &mut *self.state.lock();
        state.intentions.withdraw(start_ts, keys, reservation);
        self.count_holders(state);
    }

    /// Returns the lease that the transaction had.
    pub(crate) fn release(&self, start_ts: StartTs) -> Option<u64> {
        let mut state = self.state.lock();
        let released = (state.ranges.remove(&start_ts), state.intentions.remove(start_ts));
        self.count_holders(&state);
        // Freeing many keys must not delay other requests.
        drop(state);
        released.0.map(|own| own.lease)
    }

    /// Forgets all entries in a span, because another store may write there.
    pub(crate) fn forget(&self, span: &Span) {
        let state = &mut *self.state.lock();
        for own in state.ranges.values_mut() {
            if own.spans.iter_mut().map(|spans| spans.remove(span)).filter(|was_held| *was_held).count() > 0 {
                state.last_number += 1;
                own.lease = state.last_number;
            }
        }
        state.ranges.retain(|_, own| !own.spans.iter().all(Spans::is_empty));
        state.intentions.forget(span);
        state.inherited.forget(span, None);
        self.count_holders(state);
    }

    /// At most `limit` ranges. Each owner names the statement that locked the range.
    pub(crate) fn list(&self, limit: usize) -> Vec<HeldRange> {
        let state = self.state.lock();
        let mut listed = Vec::new();
        for own in state.ranges.values().filter(|own| self.is_live(&own.holder)) {
            for mode in MODES {
                let spans = own.of(mode).iter().take(limit - listed.len());
                listed.extend(
                    spans.map(|(span, tag)| wire::to_wire(&span, mode, Holder { tag, ..own.holder })),
                );
            }
        }
        listed
    }

    /// At most `limit` ranges within a region, for its next leader. Their leases end, which tells their transactions
    /// to release them wherever the region is led.
    pub(crate) fn hand_over(&self, region: &Span, limit: usize) -> Vec<HeldRange> {
        let (state, mut handed) = (&mut *self.state.lock(), Vec::new());
        for own in state.ranges.values_mut().filter(|own| self.is_live(&own.holder)) {
            let before = handed.len();
            for mode in MODES {
                let spans = own.of(mode).within(region).take(limit - handed.len());
                handed.extend(spans.map(|span| wire::to_wire(&span, mode, own.holder)));
            }
            if handed.len() > before {
                state.last_number += 1;
                own.lease = state.last_number;
            }
        }
        handed
    }

    /// At most `limit` intentions within a region, for its next leader. Those of large transactions are left out.
    pub(crate) fn intentions_in(&self, region: &Span, limit: usize) -> Vec<Intended> {
        let state = self.state.lock();
        let live = state.intentions.iter().filter(|own| self.is_live(&own.holder));
        let recorded = live.flat_map(|own| {
            let keys = own.keys.few_in(region, VERIFIED_INTENTIONS_MAX);
            keys.into_iter().map(|key| (key, own.holder.start_ts))
        });
        recorded.chain(state.inherited.within(region).cloned()).take(limit).collect()
    }

    pub(crate) fn has_inherited(&self, region: &Span) -> bool {
        self.state.lock().inherited.within(region).next().is_some()
    }

    /// Takes over the intentions of a region's previous leader. No other store may have led it in between.
    pub(crate) fn inherit_intentions(&self, region: &Span, intended: Vec<Intended>) {
        let inside = intended.into_iter().filter(|(key, _)| region.contains(key));
        self.state.lock().inherited.add(inside, self.concurrency.max_ts());
    }

    /// Takes over the ranges of a region's previous leader.
    pub(crate) fn inherit(&self, region: &Span, handed: &[HeldRange]) {
        let state = &mut *self.state.lock();
        for (span, mode, holder) in handed.iter().filter_map(wire::from_wire) {
            let span = span.start.max(region.start.clone())..span.end.min(region.end.clone());
            if !span.is_empty() {
                self.insert(state, span, mode, holder);
            }
        }
    }

    fn insert(&self, state: &mut State, span: Span, mode: Mode, holder: Holder) {
        state.ranges.retain(|_, own| self.is_live(&own.holder));
        state.last_number += 1;
        let new =
            || Ranges { holder, lease: state.last_number, spans: MODES.map(|_| Spans::new(&self.space)) };
        let own = state.ranges.entry(holder.start_ts).or_insert_with(new);
        own.holder.ttl_ms = own.holder.ttl_ms.max(holder.ttl_ms);
        own.spans[mode as usize].insert(span, holder.tag);
        // In this order: a request that has read the new generation must not skip its checks.
        self.count_holders(state);
        self.grants.fetch_add(1, Ordering::SeqCst);
    }

    fn count_holders(&self, state: &State) {
        self.holder_count.store(state.ranges.len() + state.intentions.reservers().len(), Ordering::SeqCst);
    }

    /// The transaction that excludes a write, unless the write was admitted earlier as an intention.
    fn refuses(&self, state: &State, key: &DataKey, start_ts: StartTs, access: Access) -> Option<Holder> {
        let blocker = self.blockers_in(state, key, start_ts, access).first().copied()?;
        let own = state.intentions.of(start_ts).filter(|own| self.is_live(&own.holder));
        own.is_none_or(|own| !own.keys.contains(key)).then_some(blocker)
    }

    fn blockers_in(&self, state: &State, key: &DataKey, start_ts: StartTs, access: Access) -> Blockers {
        let modes: &[Mode] = match access {
            Access::Read => &[Mode::Exclusive],
            Access::Write => &[Mode::Exclusive, Mode::Shared],
            Access::Insert => &MODES,
        };
        let others = state.ranges.values().filter(|own| self.is_other(&own.holder, start_ts));
        let excludes = |own: &&Ranges| modes.iter().any(|mode| own.of(*mode).tag_at(key).is_some());
        let mut blockers: Blockers = others.filter(excludes).map(|own| own.holder).collect();
        for own in state.intentions.reservers().filter(|own| self.is_other(&own.holder, start_ts)) {
            let is_listed = blockers.iter().any(|holder| holder.start_ts == own.holder.start_ts);
            blockers.extend((!is_listed && own.keys.is_reserved(key) == Some(true)).then_some(own.holder));
        }
        blockers
    }

    fn overlaps_in(&self, state: &State, span: &Span, start_ts: StartTs, mode: Mode) -> Spans {
        let modes: &[Mode] = match mode {
            Mode::Exclusive => &[Mode::Exclusive, Mode::Shared],
            Mode::Shared | Mode::Probe => &[Mode::Exclusive],
            Mode::Gap => &[],
        };
        let mut overlaps = Spans::new(&self.space);
        for own in state.ranges.values().filter(|own| self.is_other(&own.holder, start_ts)) {
            for part in modes.iter().flat_map(|mode| own.of(*mode).within(span)) {
                overlaps.insert(part, RequestTag::default());
            }
        }
        overlaps
    }

    fn is_other(&self, holder: &Holder, start_ts: StartTs) -> bool {
        holder.start_ts != start_ts && self.is_live(holder)
    }

    fn is_live(&self, holder: &Holder) -> bool {
        holder.is_live_at(self.concurrency.max_ts())
    }
}

impl State {
    fn remove_prewrite(&mut self, number: u64) -> Option<(StartTs, Vec<DataKey>)> {
        let at = self.prewrites.binary_search_by_key(&number, |(number, ..)| *number).ok()?;
        self.prewrites.remove(at).map(|(_, start_ts, keys)| (start_ts, keys))
    }

    fn first_prewrite(&self, span: &Span, start_ts: StartTs) -> Option<&DataKey> {
        let others = self.prewrites.iter().filter(|(_, writer, _)| *writer != start_ts);
        let firsts = others.filter_map(|(.., keys)| keys.get(keys.partition_point(|key| *key < span.start)));
        firsts.filter(|key| **key < span.end).min()
    }
}

impl Ranges {
    /// There is none once a part of the ranges could not be read.
    fn lease(&self) -> Option<u64> {
        (!self.spans.iter().any(|spans| spans.0.has_lost())).then_some(self.lease)
    }

    fn of(&self, mode: Mode) -> &Spans {
        &self.spans[mode as usize]
    }
}

impl Prewriting {
    /// The engine shows the keys, so their intentions are no longer needed. Returns the transaction if it had any.
    pub(crate) fn complete(mut self) -> Option<StartTs> {
        let state = &mut *self.locks.state.lock();
        let (start_ts, keys) = state.remove_prewrite(self.number.take()?)?;
        debug_assert!(
            keys.iter().all(|key| self.locks.blockers_in(state, key, start_ts, Access::Write).is_empty()),
            "the transaction of {start_ts} has written inside a range that another holds"
        );
        state.inherited.remove(&keys, start_ts);
        let had_intentions = state.intentions.withdraw(start_ts, &keys, 0);
        if had_intentions {
            self.locks.count_holders(state);
        }
        had_intentions.then_some(start_ts)
    }
}

impl Drop for Prewriting {
    fn drop(&mut self) {
        let keys = self.number.and_then(|number| self.locks.state.lock().remove_prewrite(number));
        drop(keys);
    }
}
