//! The newest committed version of keys that are read one by one, outside of the engine.
//!
//! An LSM engine finds a key by looking into every sorted run; for keys that are asked for again and again that is most
//! of what a point read costs. This cache holds the newest version of such keys, fed by readers that missed and kept
//! right by writers.
//!
//! # Why it is never stale
//! * The cache observes all applied changes, also in regions that this store does not lead. Entries change after a
//!   write is visible and before its latches open. Sorted runs and changes of whole ranges only remove entries.
//! * A reader takes a [`Ticket`] *before* its snapshot and offers what it found *after*. The offer is declined when any
//!   write to the key's slot was under way or has finished since: its snapshot may be older.
//! * An entry is served only while no lock of a transaction lies on the key. Locks in memory (one-phase and async
//!   commit) have been looked at by the reader before it comes here; a transaction that shows neither commits after the
//!   reader's timestamp.
//! * While a write to a key is under way its entry is not served. A reader that has met the write in the engine, before
//!   the entry changed, must not meet the old version here afterwards.
//! * A reader whose timestamp is below the entry's commit goes to the engine.
//!
//! HOT: a hit is one uncontended lock, one hash and one reference count; [`RowCache::begin`] is one lock and one hash
//! per write.

mod tables;

use std::hash::BuildHasher;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::{OptionsBuilder, Weighter, unsync};
use smallvec::SmallVec;
use tidewater_codec::{
    CommitTs, StartTs, TimeStamp,
    mvcc::{Lock, WriteType},
};
use tidewater_executor::internal::prefetch;
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use self::tables::TableSet;
use crate::{
    Cf, WriteBatch, WriteOp,
    apply::{ApplyObserver, RegionEvent},
    mvcc::{DataKey, WriteRef, data_range, split_ts},
    range_locks::Span,
    replication::Outcome,
};

const STRIPES: usize = 64;
/// Writes are tracked by slot. With few slots, concurrent commits would keep most rows out of the cache.
const SLOTS_PER_STRIPE: usize = 32;
/// Longer values stay in the engine.
const VALUE_LEN_MAX: usize = 4096;
/// Enough for the key of a row with an integer handle.
const INLINE_KEY_BYTES: usize = 32;
/// What an entry takes besides its value and a longer key, including its share of the records of evicted keys.
const ENTRY_BYTES: u64 = 200;
/// For sizing: a row with its key.
const TYPICAL_ENTRY_BYTES: u64 = 384;
const CACHE_LINE_BYTES: usize = 64;
const PREFETCHED_BYTES: usize = 4 * CACHE_LINE_BYTES;
/// This many rows with consecutive integer handles share a stripe.
const ADJACENT_ROWS: usize = 16;

/// The newest version of a key.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Newest {
    pub commit_ts: CommitTs,
    pub start_ts: StartTs,
    /// `None`: the key was deleted.
    pub value: Option<Bytes>,
    /// The value lies in the `default` family, not in its record.
    pub is_long: bool,
    /// The key has no younger record of any kind, not even of a rollback.
    pub is_topmost: bool,
}

impl Newest {
    /// A key that never had a value. Applications look up missing keys as often as existing ones.
    pub(crate) const ABSENT: Self = Self {
        commit_ts: CommitTs(TimeStamp::ZERO),
        start_ts: StartTs(TimeStamp::ZERO),
        value: None,
        is_long: false,
        // Writers must not take it for a record.
        is_topmost: false,
    };
}

struct Entry {
    newest: Newest,
    /// A lock of a transaction lies on the key.
    locked: bool,
    /// Changes that were announced and have not been made yet.
    pending: u32,
}

impl Entry {
    fn is_served(&self) -> bool {
        !self.locked && self.pending == 0
    }

    /// The value then loads together with its reference count, and not only when it is decoded.
    fn prefetch_value(&self) {
        let value = self.newest.value.as_deref().unwrap_or_default();
        (0..PREFETCHED_BYTES).step_by(CACHE_LINE_BYTES).for_each(|at| prefetch(value, at));
    }
}

/// What the cache knows of a key.
pub(crate) enum Look {
    Known(Newest),
    /// The engine has to be asked; what it says may be offered with the ticket, if there is one.
    Unknown(Option<Ticket>),
}

/// The right to offer what a snapshot taken from now on says about a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    epoch: u64,
}

/// See the module documentation.
pub(crate) struct RowCache {
    stripes: Box<[Mutex<Stripe>]>,
    capacity: u64,
    hasher: FixedState,
    /// Set after a failed write: nobody knows what is in the engine then.
    is_off: AtomicBool,
    /// The number of batches that have become visible.
    epoch: AtomicU64,
}

/// A key on the heap would cost each lookup one more miss in the processor's cache.
type EntryKey = SmallVec<[u8; INLINE_KEY_BYTES]>;
type Entries = unsync::Cache<EntryKey, Entry, EntryWeight, FixedState>;

struct Stripe {
    entries: Entries,
    slots: [Slot; SLOTS_PER_STRIPE],
    /// Counted under the mutex, which a lookup takes anyway, until they are published.
    lookups: u64,
    hits: u64,
    tables: Box<TableSet>,
}

impl Stripe {
    fn remove_range(&mut self, lower: &[u8], upper: &[u8]) {
        if self.tables.may_overlap(lower, upper) {
            self.entries.retain(|key, _| key[..] < *lower || key[..] >= *upper);
            *self.tables = TableSet::default();
            self.entries.iter().for_each(|(key, _)| self.tables.add(key));
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Slot {
    /// Writes under way.
    in_flight: u32,
    /// The epoch of the last write that has finished.
    epoch: u64,
}

#[derive(Clone)]
struct EntryWeight;

impl Weighter<EntryKey, Entry> for EntryWeight {
    fn weight(&self, key: &EntryKey, entry: &Entry) -> u64 {
        let key_bytes = if key.spilled() { key.len() } else { 0 };
        ENTRY_BYTES + (key_bytes + entry.newest.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

impl RowCache {
    /// A cache of about so many bytes.
    pub(crate) fn new(bytes: u64) -> Arc<Self> {
        let hasher = FixedState::default();
        let stripe_bytes = bytes / STRIPES as u64;
        let stripe = |_| {
            let options = OptionsBuilder::new()
                .estimated_items_capacity((stripe_bytes / TYPICAL_ENTRY_BYTES) as usize)
                .weight_capacity(stripe_bytes)
                .build()
                .expect("both sizes were given");
            let entries = Entries::with_options(
                options,
                EntryWeight,
                hasher.clone(),
                unsync::DefaultLifecycle::default(),
            );
            Mutex::new(Stripe {
                entries,
                slots: Default::default(),
                lookups: 0,
                hits: 0,
                tables: Box::default(),
            })
        };
        let cache = Self {
            stripes: (0..STRIPES).map(stripe).collect(),
            capacity: bytes,
            hasher,
            is_off: AtomicBool::new(bytes == 0),
            epoch: AtomicU64::new(0),
        };
        budget().track("row cache", Class::Cache, cache)
    }

    pub(crate) fn publish_metrics(&self) {
        let (mut lookups, mut hits, mut bytes) = (0, 0, 0);
        for mut stripe in self.stripes.iter().map(Mutex::lock) {
            lookups += std::mem::take(&mut stripe.lookups);
            hits += std::mem::take(&mut stripe.hits);
            bytes += stripe.entries.weight();
        }
        metrics::counter!("tidewater_kv_row_cache_total", "outcome" => "hit").increment(hits);
        metrics::counter!("tidewater_kv_row_cache_total", "outcome" => "miss").increment(lookups - hits);
        metrics::gauge!("tidewater_kv_row_cache_bytes").set(bytes as f64);
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        let (group, place) = group_of(key);
        // The cache inside uses the lowest and the highest bits.
        (self.hasher.hash_one(group) >> 40) as u16 ^ (u16::from(place) * STRIPES as u16)
    }

    /// Locks the stripe of a slot, and returns the slot's index in it.
    fn lock(&self, slot: u16) -> (MutexGuard<'_, Stripe>, usize) {
        let slot = usize::from(slot);
        (self.stripes[slot % STRIPES].lock(), slot / STRIPES % SLOTS_PER_STRIPE)
    }

    fn is_off(&self) -> bool {
        self.is_off.load(Ordering::Relaxed)
    }

    /// What is known of a key. The caller has noted its read and looked at the locks in memory; it takes its snapshot
    /// afterwards.
    pub(crate) fn look(&self, key: &DataKey) -> Look {
        if self.is_off() {
            return Look::Unknown(None);
        }
        let key = key.as_bytes();
        let (mut stripe, slot) = self.lock(self.slot_of(key));
        let stripe = &mut *stripe;
        stripe.lookups += 1;
        match stripe.entries.get(key) {
            Some(entry) if !entry.is_served() => Look::Unknown(None),
            Some(entry) => {
                stripe.hits += 1;
                entry.prefetch_value();
                Look::Known(entry.newest.clone())
            }
            None => {
                let Slot { in_flight, epoch } = stripe.slots[slot];
                Look::Unknown((in_flight == 0).then_some(Ticket { epoch }))
            }
        }
    }

    /// Passes what is known of each row to `visit`, in order and under the conditions of [`RowCache::look`], until
    /// that breaks.
    ///
    /// A lookup waits for memory four times in a row. Those of adjacent rows overlap, because no atomic operation
    /// separates them.
    pub(crate) fn look_at_rows(
        &self,
        keys: impl Iterator<Item = DataKey>,
        mut visit: impl FnMut(Option<&Newest>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut keys = keys.peekable();
        if self.is_off() {
            return keys.try_for_each(|_| visit(None));
        }
        let mut group = SmallVec::<[DataKey; ADJACENT_ROWS]>::new();
        while let Some(first) = keys.next() {
            group.clear();
            group.push(first);
            while let Some(next) =
                keys.next_if(|next| group_of(next.as_bytes()).0 == group_of(group[0].as_bytes()).0)
            {
                group.push(next);
            }
            let (mut stripe, _) = self.lock(self.slot_of(group[0].as_bytes()));
            let Stripe { entries, lookups, hits, .. } = &mut *stripe;
            let served = |key: &DataKey| entries.get(key.as_bytes()).filter(|entry| entry.is_served());
            let found: SmallVec<[Option<&Entry>; ADJACENT_ROWS]> = group.iter().map(served).collect();
            *lookups += found.len() as u64;
            for entry in found.iter().flatten() {
                *hits += 1;
                entry.prefetch_value();
            }
            found.iter().try_for_each(|entry| visit(entry.map(|entry| &entry.newest)))?;
        }
        ControlFlow::Continue(())
    }

    /// The time of the last put or deletion in a span, if it is a single key that is cached and has no stored lock.
    /// A statement that finds no row locks such a span right after it has read the key.
    pub(crate) fn last_change_in(&self, span: &Span) -> Option<TimeStamp> {
        let is_one_key = span.end == DataKey::from_raw(span.start.raw().next().as_bytes());
        match is_one_key.then(|| self.look(&span.start))? {
            Look::Known(newest) => Some(newest.commit_ts.0),
            Look::Unknown(_) => None,
        }
    }

    /// Returns a ticket for all keys.
    pub(crate) fn ticket(&self) -> Ticket {
        Ticket { epoch: self.epoch.load(Ordering::Acquire) }
    }

    /// Reads a key from the cache, or else with `read`, from a snapshot that is younger than the ticket. The caller has
    /// noted its read and looked at the locks in memory.
    pub(crate) fn read_through<E>(
        &self,
        key: DataKey,
        read_ts: TimeStamp,
        ticket: Option<Ticket>,
        read: impl FnOnce(&DataKey) -> Result<(Option<Bytes>, Option<Newest>), E>,
    ) -> Result<Option<Bytes>, E> {
        let ticket = match self.look(&key) {
            Look::Known(newest) if newest.commit_ts.0 <= read_ts => return Ok(newest.value),
            Look::Known(_) => None,
            Look::Unknown(own) => own.and(ticket),
        };
        let (value, newest) = read(&key)?;
        if let Some((ticket, newest)) = ticket.zip(newest) {
            self.offer(ticket, key, newest);
        }
        Ok(value)
    }

    /// Takes what a reader found to be the newest version of a key without lock.
    pub(crate) fn offer(&self, ticket: Ticket, key: DataKey, newest: Newest) {
        if newest.value.as_ref().is_some_and(|value| value.len() > VALUE_LEN_MAX) || self.is_off() {
            return;
        }
        let key = EntryKey::from_slice(key.as_bytes());
        let (mut stripe, slot) = self.lock(self.slot_of(&key));
        if stripe.slots[slot].in_flight == 0 && stripe.slots[slot].epoch <= ticket.epoch {
            stripe.tables.add(&key);
            stripe.entries.insert(key, Entry { newest, locked: false, pending: 0 });
        }
    }

    /// A writer that holds the key's latch found that the entry's version is the key's topmost record.
    pub(crate) fn confirm_topmost(&self, key: &DataKey, commit_ts: CommitTs) {
        let (mut stripe, _) = self.lock(self.slot_of(key.as_bytes()));
        if let Some(mut entry) = stripe.entries.peek_mut(key.as_bytes())
            && entry.newest.commit_ts == commit_ts
        {
            entry.newest.is_topmost = true;
        }
    }

    /// Announces writes. No other batch with one of their keys is in progress.
    fn begin(self: &Arc<Self>, batch: &WriteBatch) -> Flight {
        let (mut flight, mut previous) = (self.flight(), None);
        for op in batch.ops() {
            if let Some(key) = data_key_of(op) {
                flight.announce(key, || Change::of(op, previous));
            }
            previous = Some(op);
        }
        flight
    }

    /// Announces writes after which the engine has to be asked for these keys.
    fn begin_forgetting<'k>(self: &Arc<Self>, keys: impl Iterator<Item = &'k [u8]>) -> Flight {
        let mut flight = self.flight();
        keys.for_each(|key| flight.announce(key, || Change::Forget));
        flight
    }

    /// Announces a write to any keys of a range.
    fn begin_range(self: &Arc<Self>, lower: &[u8], upper: &[u8]) -> Flight {
        for stripe in &self.stripes {
            stripe.lock().slots.iter_mut().for_each(|slot| slot.in_flight += 1);
        }
        Flight { range: Some(Box::new([lower.to_vec(), upper.to_vec()])), ..self.flight() }
    }

    fn flight(self: &Arc<Self>) -> Flight {
        Flight { cache: self.clone(), range: None, slots: SmallVec::new(), changes: Vec::new() }
    }
}

impl Consumer for RowCache {
    fn bytes(&self) -> u64 {
        self.stripes.iter().map(|stripe| stripe.lock().entries.weight()).sum()
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.capacity)
    }

    fn restrict(&self, bytes_max: u64) {
        let stripe_bytes = self.capacity.min(bytes_max) / STRIPES as u64;
        self.stripes.iter().for_each(|stripe| stripe.lock().entries.set_capacity(stripe_bytes));
    }
}

impl ApplyObserver for Arc<RowCache> {
    type Pending = Flight;

    fn before(&self, event: &RegionEvent<'_>) -> Option<Flight> {
        match *event {
            RegionEvent::Write { batch, .. } => Some(self.begin(batch)),
            RegionEvent::Ingest { records, .. } => Some(
                self.begin_forgetting(records.iter().flat_map(|(key, _)| split_ts(key)).map(|(key, _)| key)),
            ),
            RegionEvent::IngestLocks { locks: keys, .. }
            | RegionEvent::ClearLocks { unwritten: keys, .. } => {
                Some(self.begin_forgetting(keys.iter().map(|(key, _)| key)))
            }
            RegionEvent::DeleteRange { lower, upper, .. } | RegionEvent::Snapshot { lower, upper } => {
                let (first, end) = data_range(b"", b"");
                (*lower < end[..] && *upper > first[..]).then(|| self.begin_range(lower, upper))
            }
            RegionEvent::Split { .. } | RegionEvent::Merge { .. } | RegionEvent::Role { .. } => None,
        }
    }

    fn after(&self, flight: Flight, outcome: Outcome) {
        match outcome {
            Outcome::Visible => flight.finish(true),
            Outcome::Unknown if flight.range.is_none() => flight.finish(false),
            Outcome::Unknown | Outcome::Refused => flight.forget(),
        }
    }
}

impl Slot {
    fn finish_write(&mut self, epoch: u64) {
        assert!(self.in_flight > 0, "a write ends that has not begun");
        self.in_flight -= 1;
        self.epoch = self.epoch.max(epoch);
    }
}

/// Writes under way.
#[must_use = "entries change when the flight is finished"]
pub(crate) struct Flight {
    cache: Arc<RowCache>,
    range: Option<Box<[Vec<u8>; 2]>>,
    /// One for each write to a key without an entry.
    slots: SmallVec<[u16; 8]>,
    changes: Vec<(u16, DataKey, Change)>,
}

impl Flight {
    fn announce(&mut self, key: &[u8], change: impl FnOnce() -> Change) {
        if self.cache.is_off() {
            return;
        }
        let slot = self.cache.slot_of(key);
        let (mut stripe, index) = self.cache.lock(slot);
        stripe.slots[index].in_flight += 1;
        match stripe.entries.peek_mut(key) {
            Some(mut entry) => {
                entry.pending += 1;
                self.changes.push((slot, DataKey::from_engine(key), change()));
            }
            None => self.slots.push(slot),
        }
    }

    /// Removes the affected entries instead of updating them.
    fn forget(mut self) {
        self.changes.iter_mut().for_each(|(.., change)| *change = Change::Forget);
        self.finish(true);
    }

    /// The writes are visible, or nobody knows.
    fn finish(self, visible: bool) {
        if !visible {
            self.cache.is_off.store(true, Ordering::Relaxed);
        }
        let epoch = self.cache.epoch.fetch_add(1, Ordering::AcqRel) + 1;
        if let Some([lower, upper]) = self.range.as_deref() {
            for mut stripe in self.cache.stripes.iter().map(Mutex::lock) {
                stripe.remove_range(lower, upper);
                stripe.slots.iter_mut().for_each(|slot| slot.finish_write(epoch));
            }
        }
        for (slot, key, change) in self.changes {
            let (mut stripe, index) = self.cache.lock(slot);
            change.apply(&mut stripe.entries, key.as_bytes());
            stripe.slots[index].finish_write(epoch);
        }
        for slot in self.slots {
            let (mut stripe, index) = self.cache.lock(slot);
            stripe.slots[index].finish_write(epoch);
        }
    }
}

/// Splits a data key into what it shares with adjacent rows, and its place among them.
fn group_of(key: &[u8]) -> ((&[u8], u8), u8) {
    const ROWS: u8 = ADJACENT_ROWS as u8;
    match key {
        // The padding of the 19 bytes of a row key with an integer handle.
        [start @ .., last, 0, 0, 0, 0, 0, 0xfa] if start.len() == 21 => ((start, last / ROWS), last % ROWS),
        _ => ((key, 0), 0),
    }
}

/// The data key whose lock or versions a write changes.
fn data_key_of(op: &WriteOp) -> Option<&[u8]> {
    let (WriteOp::Put { cf, key, .. } | WriteOp::Delete { cf, key }) = op;
    match cf {
        Cf::Lock => Some(key),
        Cf::Write => Some(split_ts(key).ok()?.0),
        Cf::Default => None,
    }
}

/// What a write does to its key's entry.
#[derive(Debug, PartialEq)]
enum Change {
    Lock,
    Unlock,
    /// A new version.
    Version(Newest),
    /// A rollback or a lock record on top.
    Cover,
    Forget,
}

impl Change {
    fn of(op: &WriteOp, previous: Option<&WriteOp>) -> Self {
        match op {
            WriteOp::Put { cf: Cf::Lock, value, .. } => {
                // A lock that changes nothing is nobody's obstacle, but it is rare: not worth a case.
                debug_assert!(Lock::decode(value).is_ok());
                Self::Lock
            }
            WriteOp::Delete { cf: Cf::Lock, .. } => Self::Unlock,
            WriteOp::Put { key, value, .. } => match split_ts(key) {
                Ok((key, commit_ts)) => Self::of_record(key, commit_ts, value, previous),
                Err(_) => Self::Forget,
            },
            WriteOp::Delete { .. } => Self::Forget,
        }
    }

    fn of_record(key: &[u8], commit_ts: TimeStamp, record: &[u8], previous: Option<&WriteOp>) -> Self {
        let Ok(write) = WriteRef::parse(record) else { return Self::Forget };
        let value = match (write.write_type, write.short_value) {
            (WriteType::Put, Some(value)) => Some(Bytes::copy_from_slice(value)),
            (WriteType::Delete, _) => None,
            // A one-phase commit writes a long value just before its record. Otherwise the next reader brings it.
            (WriteType::Put, None) => match previous {
                Some(WriteOp::Put { cf: Cf::Default, key: at, value })
                    if value.len() <= VALUE_LEN_MAX && split_ts(at).ok() == Some((key, write.start_ts.0)) =>
                {
                    Some(Bytes::copy_from_slice(value))
                }
                _ => return Self::Forget,
            },
            (WriteType::Lock | WriteType::Rollback, _) => return Self::Cover,
        };
        let (commit_ts, start_ts) = (CommitTs(commit_ts), write.start_ts);
        let is_long = value.is_some() && write.short_value.is_none();
        Self::Version(Newest { commit_ts, start_ts, value, is_long, is_topmost: write.is_plain })
    }

    fn apply(self, entries: &mut Entries, key: &[u8]) {
        // The entry may have been evicted meanwhile.
        let Some(mut entry) = entries.peek_mut(key) else { return };
        entry.pending -= 1;
        match self {
            Self::Lock => entry.locked = true,
            Self::Unlock => entry.locked = false,
            Self::Cover => entry.newest.is_topmost = false,
            Self::Version(newest) if newest.commit_ts > entry.newest.commit_ts => {
                let is_topmost = newest.is_topmost && entry.newest.is_topmost;
                entry.newest = Newest { is_topmost, ..newest };
            }
            Self::Version(_) | Self::Forget => {
                drop(entry);
                entries.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tidewater_codec::mvcc::{LockType, Write};
    use tidewater_codec::{Handle, PhysicalTableId, physical_key};

    use super::*;

    fn key() -> DataKey {
        DataKey::from_raw(b"k")
    }

    fn version(commit_ts: u64, value: &'static str) -> Newest {
        Newest {
            commit_ts: CommitTs(TimeStamp::new(commit_ts)),
            start_ts: StartTs::new(commit_ts - 1),
            value: Some(Bytes::from_static(value.as_bytes())),
            is_long: false,
            is_topmost: true,
        }
    }

    fn put(commit_ts: u64, value: &str) -> WriteBatch {
        let write = Write::new(WriteType::Put, StartTs::new(commit_ts - 1), Some(value.as_bytes().to_vec()));
        record(commit_ts, &write)
    }

    fn record(commit_ts: u64, write: &Write) -> WriteBatch {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Write, key().with_ts(TimeStamp::new(commit_ts)), write.to_bytes());
        batch
    }

    fn ticket(cache: &RowCache) -> Option<Ticket> {
        match cache.look(&key()) {
            Look::Unknown(ticket) => ticket,
            Look::Known(newest) => panic!("known: {newest:?}"),
        }
    }

    fn known(cache: &RowCache) -> Option<Newest> {
        match cache.look(&key()) {
            Look::Known(newest) => Some(newest),
            Look::Unknown(_) => None,
        }
    }

    fn with(newest: Newest) -> Arc<RowCache> {
        let cache = RowCache::new(1 << 20);
        cache.offer(ticket(&cache).unwrap(), key(), newest);
        cache
    }

    #[test]
    fn what_was_read_before_a_write_finished_is_declined() {
        let cache = RowCache::new(1 << 20);
        let before = ticket(&cache).unwrap();
        let flight = cache.begin(&put(9, "new"));
        assert!(ticket(&cache).is_none(), "a write is under way");
        cache.offer(before, key(), version(5, "old"));
        assert_eq!(known(&cache), None);
        let before = Ticket { epoch: 0 };
        flight.finish(true);
        cache.offer(before, key(), version(5, "old"));
        assert_eq!(known(&cache), None);
        cache.offer(ticket(&cache).unwrap(), key(), version(9, "new"));
        assert_eq!(known(&cache), Some(version(9, "new")));
    }

    #[test]
    fn a_snapshot_fills_the_cache_only_with_keys_that_were_not_written_since() {
        let cache = RowCache::new(1 << 20);
        let flight = cache.begin(&put(9, "new"));
        let during = cache.ticket();
        flight.finish(true);
        let fills = |key: DataKey, ticket| {
            let read = |_: &DataKey| Ok::<_, ()>((None, Some(version(5, "any"))));
            cache.read_through(key.clone(), TimeStamp::MAX, Some(ticket), read).unwrap();
            matches!(cache.look(&key), Look::Known(_))
        };
        assert!(!fills(key(), during));
        assert!(fills(DataKey::from_raw(b"other"), during));
        assert!(fills(key(), cache.ticket()));
    }

    #[test]
    fn writers_bring_new_versions_when_they_are_visible() {
        let cache = with(version(5, "old"));
        let flight = cache.begin(&put(9, "new"));
        assert_eq!(known(&cache), None, "the engine may show the new version already");
        assert!(ticket(&cache).is_none());
        flight.finish(true);
        assert_eq!(known(&cache), Some(version(9, "new")));
        cache.begin(&record(12, &Write::new(WriteType::Delete, StartTs::new(11), None))).finish(true);
        assert_eq!(known(&cache).unwrap().value, None);
        // A long value is not in its record.
        cache.begin(&record(15, &Write::new(WriteType::Put, StartTs::new(14), None))).finish(true);
        assert_eq!(known(&cache), None);
    }

    #[test]
    fn a_locked_key_is_asked_of_the_engine() {
        let cache = with(version(5, "old"));
        let lock = Lock::new(LockType::Put, b"k".to_vec(), StartTs::new(7), 3000);
        let mut batch = WriteBatch::new();
        batch.put(Cf::Lock, key().to_vec(), lock.to_bytes());
        cache.begin(&batch).finish(true);
        assert!(ticket(&cache).is_none(), "what lies under a lock is not offered");
        let mut batch = put(9, "new");
        batch.delete(Cf::Lock, key().to_vec());
        cache.begin(&batch).finish(true);
        assert_eq!(known(&cache), Some(version(9, "new")));
    }

    #[test]
    fn a_rollback_on_top_is_known_to_be_there() {
        let cache = with(version(5, "old"));
        cache.begin(&record(8, &Write::rollback(StartTs::new(8), true))).finish(true);
        assert!(!known(&cache).unwrap().is_topmost);
        cache.begin(&put(12, "new")).finish(true);
        assert!(!known(&cache).unwrap().is_topmost, "the rollback may be younger than the commit");
        cache.confirm_topmost(&key(), CommitTs(TimeStamp::new(9)));
        assert!(!known(&cache).unwrap().is_topmost, "that was said of another version");
        cache.confirm_topmost(&key(), CommitTs(TimeStamp::new(12)));
        assert!(known(&cache).unwrap().is_topmost);
        // A record that also tells of a rollback does not stand for itself.
        let both = Write { overlapped_rollback: true, ..Write::new(WriteType::Put, StartTs::new(11), None) };
        let both = Write { short_value: Some(b"x".to_vec()), ..both };
        cache.begin(&record(14, &both)).finish(true);
        assert!(!known(&cache).unwrap().is_topmost);
    }

    #[test]
    fn removed_records_ranges_and_failures_are_forgotten() {
        let cache = with(version(5, "old"));
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Write, key().with_ts(TimeStamp::new(5)));
        cache.begin(&batch).finish(true);
        assert_eq!(known(&cache), None);
        let cache = with(version(5, "old"));
        cache.begin_range(b"za", b"zb").finish(true);
        assert_eq!(known(&cache), Some(version(5, "old")));
        cache.begin_range(b"zk", b"zl").finish(true);
        assert_eq!(known(&cache), None);
        assert!(ticket(&cache).is_some());
        let cache = with(version(5, "old"));
        cache.begin(&put(9, "new")).finish(false);
        assert!(ticket(&cache).is_none(), "nobody knows what the engine has");
    }

    #[test]
    fn adjacent_rows_are_found_as_single_keys_are() {
        let cache = RowCache::new(1 << 20);
        let row = |handle| physical_key::row_key(PhysicalTableId(5), &Handle::Int(handle));
        let keys: Vec<_> = (-20..300).map(|handle| DataKey::from_raw(row(handle).as_bytes())).collect();
        let mut writes = WriteBatch::new();
        for (at, key) in keys.iter().enumerate().filter(|(at, _)| at % 3 > 0) {
            cache.offer(cache.ticket(), key.clone(), version(at as u64 + 1, "value"));
            if at % 5 == 0 {
                writes.delete(Cf::Lock, key.to_vec());
            }
        }
        let _in_flight = cache.begin(&writes);
        let mut found = Vec::new();
        let end = cache.look_at_rows(keys.iter().cloned(), |newest| {
            found.push(newest.cloned());
            ControlFlow::Continue(())
        });
        assert!(end.is_continue());
        let expected = |at: usize| {
            (!at.is_multiple_of(3) && !at.is_multiple_of(5)).then(|| version(at as u64 + 1, "value"))
        };
        assert_eq!(found, (0..keys.len()).map(expected).collect::<Vec<_>>());

        let slots: BTreeSet<_> =
            keys[20..][..ADJACENT_ROWS].iter().map(|key| cache.slot_of(key.as_bytes())).collect();
        let stripes: BTreeSet<_> = slots.iter().map(|slot| usize::from(*slot) % STRIPES).collect();
        assert_eq!((slots.len(), stripes.len()), (ADJACENT_ROWS, 1));
    }

    #[test]
    fn memory_is_bounded() {
        let cache = RowCache::new(1 << 16);
        for number in 0..10_000u32 {
            let key = DataKey::from_raw(&number.to_be_bytes());
            let Look::Unknown(Some(ticket)) = cache.look(&key) else { panic!("a new key") };
            cache.offer(ticket, key, version(5, "some value"));
        }
        let weight: u64 = cache.stripes.iter().map(|stripe| stripe.lock().entries.weight()).sum();
        assert!(weight > 1 << 14 && weight <= 1 << 16, "{weight}");
    }

    #[test]
    fn a_long_value_stays_cached_if_it_is_written_with_its_record() {
        for (value_ts, expected) in [(8, Some(Newest { is_long: true, ..version(9, "long") })), (7, None)] {
            let (cache, mut batch) = (with(version(5, "old")), WriteBatch::new());
            batch.put(Cf::Default, key().with_ts(TimeStamp::new(value_ts)), b"long".to_vec());
            batch.append(record(9, &Write::new(WriteType::Put, StartTs::new(8), None)));
            cache.begin(&batch).finish(true);
            assert_eq!(known(&cache), expected);
        }
    }
}
