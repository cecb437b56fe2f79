//! The memory tier, or column cache: decoded columns of tables and indexes without files.
//!
//! A step of the engine's iterator and the decoding of a row cost several times what a filter or an aggregation does
//! with the row. So the coprocessor keeps what it has decoded, in [`Segment`]s: some thousand adjacent keys of a table
//! or an index, and those of their columns that requests have asked for. Scans filter the encoded columns and
//! decode the remaining rows; lookups search the keys.
//!
//! # Validity
//! A segment holds the newest version of each key and covers no lock that changes data. It serves readers at or above
//! the timestamp of the reader that built it. A write removes the segments of its keys before it becomes visible, so a
//! reader that has checked the in-memory locks finds no segment that lacks a commit of its snapshot.
//!
//! A build takes a [`Ticket`], checks that no write is in progress in the region, and then takes its snapshot. A write
//! either is in that snapshot or invalidates the ticket.
//!
//! # Admission
//! Reads of a table or index earn *credit*, counted in rows. Building a segment costs credit. A write cancels the
//! saved credit and costs as much as a build, since it may waste one. Data that is written more often than scans could
//! repay is therefore not cached.
//!
//! # Eviction
//! Only a table or index that was not read for a minute is evicted. A scan of more than fits would otherwise displace
//! each segment before its next use.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use smallvec::SmallVec;
use tidewater_codec::physical_key::{self, TableKeyKind};
use tidewater_codec::{IndexId, Key, PhysicalTableId, TimeStamp};
use tidewater_columnar::{Column, ColumnName, Segment};

use crate::apply::{ApplyObserver, RegionEvent};
use crate::mvcc::{decode_raw, split_ts};
use crate::replication::Outcome;
use crate::{Cf, WriteBatch, WriteOp};

/// The segments of a table or index that was not read for this long may be evicted.
const IDLE_MS_MIN: u64 = 60_000;
/// A full cache looks for such segments this often.
const SWEEP_INTERVAL_MS: u64 = 1_000;
/// The bounds of the credit, in full segments.
const CREDIT_SEGMENTS_MAX: i64 = 64;
const DEBT_SEGMENTS_MAX: i64 = 256;
/// Debt is canceled once writes have paused for this long.
const QUIET_MS: u64 = 1_000;
/// The fixed cost of a build, in rows.
const BUILD_ROWS: usize = 64;

/// The memory of all regions' segments. Its clock is the timestamps of readers and commits.
pub(crate) struct MemoryTier {
    bytes_max: u64,
    segment_rows: usize,
    bytes: AtomicU64,
    /// The share of `bytes_max` that is left to the blocks of column files, or given up under memory pressure.
    ceded: AtomicU64,
    sets: Mutex<Vec<Weak<SegmentSet>>>,
    swept_ms: AtomicU64,
}

/// The rows of a table, or the entries of one of its indexes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Keyspace(PhysicalTableId, Option<IndexId>);

/// The segments of a region. A keyspace has a set from its first scan on.
#[derive(Default)]
pub(crate) struct ColumnSlot(RwLock<BTreeMap<Keyspace, Arc<SegmentSet>>>);

/// The segments of one keyspace in one region. They do not overlap.
pub(crate) struct SegmentSet {
    cache: Arc<MemoryTier>,
    state: RwLock<Segments>,
    credit: AtomicI64,
    /// The cost in rows of the largest build so far; zero before the first.
    cost_max: AtomicUsize,
    read_ms: AtomicU64,
    written_ms: AtomicU64,
}

#[derive(Default)]
struct Segments {
    /// By their first bounds.
    kept: BTreeMap<Vec<u8>, Kept>,
    invalidations: u64,
}

struct Kept {
    segment: Arc<Segment>,
    valid_from: TimeStamp,
    charge: Charge,
}

/// Memory that counts toward the limit until it is dropped.
struct Charge(Arc<MemoryTier>, u64);

/// Permits a build. It is void after any write to the keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Ticket(u64);

/// Where a scan continues.
#[derive(Clone, Copy)]
pub(crate) enum Position<'k> {
    /// At a key, for an ascending scan.
    At(&'k [u8]),
    /// Just below a key, for a descending scan.
    Below(&'k [u8]),
}

/// What a set has at a position.
pub(crate) enum Found {
    Segment(Arc<Segment>),
    /// A segment that was built after the reader's snapshot.
    TooNew,
    /// The end of the previous segment and the start of the next one.
    Gap(Option<Vec<u8>>, Option<Vec<u8>>),
}

impl Position<'_> {
    pub(crate) fn is_within(self, Range { start, end }: Range<&[u8]>) -> bool {
        match self {
            Self::At(key) => start <= key && key < end,
            Self::Below(key) => start < key && key <= end,
        }
    }
}

impl Ticket {
    /// Whether writes may have removed segments.
    pub(crate) fn follows_write(self) -> bool {
        self.0 > 0
    }
}

impl Keyspace {
    pub(crate) fn of(key: &[u8]) -> Option<Self> {
        Some(match physical_key::decode_table_key(key).ok()? {
            (table, TableKeyKind::Row { .. }) => Self(table, None),
            (table, TableKeyKind::Index { index, .. }) => Self(table, Some(index)),
        })
    }

    pub(crate) fn range(self) -> Range<Key> {
        self.1
            .map_or_else(|| physical_key::row_range(self.0), |index| physical_key::index_range(self.0, index))
    }
}

/// Removes the segments that a change affects. It must run after the data versions have counted the change.
pub(crate) struct SegmentInvalidation;

impl ApplyObserver for SegmentInvalidation {
    type Pending = Infallible;

    fn before(&self, event: &RegionEvent<'_>) -> Option<Infallible> {
        match event {
            RegionEvent::Write { batch, served } => {
                served.iter().for_each(|region| region.columns.note_write(batch))
            }
            RegionEvent::Ingest { served, .. }
            | RegionEvent::IngestLocks { served, .. }
            | RegionEvent::ClearLocks { served, .. }
            | RegionEvent::DeleteRange { served, .. } => {
                served.iter().for_each(|region| region.columns.clear());
            }
            RegionEvent::Role { region, is_leader: false } => region.columns.clear(),
            // The regions that are served after these have new slots.
            RegionEvent::Role { .. }
            | RegionEvent::Snapshot { .. }
            | RegionEvent::Split { .. }
            | RegionEvent::Merge { .. } => {}
        }
        None
    }

    fn after(&self, pending: Infallible, _: Outcome) {
        match pending {}
    }
}

impl ColumnSlot {
    pub(crate) fn note_write(&self, batch: &WriteBatch) {
        let sets = self.0.read();
        if sets.is_empty() {
            return;
        }
        let (mut raw, mut charged) = (Vec::new(), SmallVec::<[Keyspace; 8]>::new());
        for op in batch.ops() {
            let (WriteOp::Put { cf, key, .. } | WriteOp::Delete { cf, key }) = op;
            let (key, ts) = match cf {
                // A value becomes visible only with a record in another family.
                Cf::Default => continue,
                Cf::Lock => (&key[..], TimeStamp::ZERO),
                Cf::Write => split_ts(key).unwrap_or_default(),
            };
            raw.clear();
            let keyspace = decode_raw(key, &mut raw).ok().and_then(|()| Keyspace::of(&raw));
            let Some((keyspace, set)) = keyspace.and_then(|keyspace| sets.get_key_value(&keyspace)) else {
                continue;
            };
            set.remove(&raw);
            if *cf == Cf::Write && !charged.contains(keyspace) {
                charged.push(*keyspace);
                set.charge_write(ts);
            }
        }
    }

    fn clear(&self) {
        // Running scans keep their sets, which would miss later writes if they left the map.
        let mut sets = self.0.write();
        sets.values().for_each(|set| set.clear());
        sets.retain(|_, set| Arc::strong_count(set) > 1);
    }
}

impl MemoryTier {
    /// `None` without memory.
    pub(crate) fn new(bytes_max: u64, segment_rows: usize) -> Option<Arc<Self>> {
        let (bytes, ceded, sets, swept_ms) = Default::default();
        (bytes_max > 0 && segment_rows > 0)
            .then(|| Arc::new(Self { bytes_max, segment_rows, bytes, ceded, sets, swept_ms }))
    }

    /// The segments of a keyspace, for a scan at `read_ts`.
    pub(crate) fn open(
        self: &Arc<Self>,
        slot: &ColumnSlot,
        keyspace: Keyspace,
        read_ts: TimeStamp,
    ) -> Arc<SegmentSet> {
        let known = slot.0.read().get(&keyspace).cloned();
        let set = known
            .unwrap_or_else(|| Arc::clone(slot.0.write().entry(keyspace).or_insert_with(|| self.new_set())));
        let now_ms = read_ts.physical_ms();
        set.read_ms.fetch_max(now_ms, Ordering::Relaxed);
        if set.written_ms.load(Ordering::Relaxed).saturating_add(QUIET_MS) <= now_ms {
            set.credit.fetch_max(0, Ordering::Relaxed);
        }
        set
    }

    fn new_set(self: &Arc<Self>) -> Arc<SegmentSet> {
        let (state, credit, cost_max, read_ms, written_ms) = Default::default();
        let set =
            Arc::new(SegmentSet { cache: Arc::clone(self), state, credit, cost_max, read_ms, written_ms });
        let mut sets = self.sets.lock();
        if sets.len() == sets.capacity() {
            sets.retain(|other| other.strong_count() > 0);
        }
        sets.push(Arc::downgrade(&set));
        set
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Leaves `bytes` of its memory to column files or other work, and returns how much it uses itself.
    pub(super) fn cede(&self, bytes: u64) -> u64 {
        if self.ceded.swap(bytes, Ordering::Relaxed) < bytes && self.is_full() {
            let mut sets = self.all_sets();
            sets.sort_by_cached_key(|set| set.read_ms.load(Ordering::Relaxed));
            sets.iter().take_while(|_| self.is_full()).for_each(|set| set.clear());
        }
        self.bytes()
    }

    /// Drops the segments in a range that column files will serve.
    pub(super) fn forget(&self, span: &super::Span) {
        let has_any = |set: &&Arc<SegmentSet>| set.state.read().kept.range(span.clone()).next().is_some();
        self.all_sets().iter().filter(has_any).for_each(|set| set.clear());
    }

    fn all_sets(&self) -> Vec<Arc<SegmentSet>> {
        self.sets.lock().iter().filter_map(Weak::upgrade).collect()
    }

    fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) + self.ceded.load(Ordering::Relaxed) >= self.bytes_max
    }

    /// Whether another segment may be kept, if necessary in place of those that have been idle for longest.
    fn make_room(&self, now_ms: u64) -> bool {
        if !self.is_full() {
            return true;
        }
        if now_ms < self.swept_ms.load(Ordering::Relaxed).saturating_add(SWEEP_INTERVAL_MS) {
            return false;
        }
        let mut idle = self.all_sets();
        idle.retain(|set| set.read_ms.load(Ordering::Relaxed).saturating_add(IDLE_MS_MIN) <= now_ms);
        idle.sort_by_cached_key(|set| set.read_ms.load(Ordering::Relaxed));
        for set in idle {
            set.clear();
            if !self.is_full() {
                return true;
            }
        }
        self.swept_ms.store(now_ms, Ordering::Relaxed);
        false
    }
}

impl SegmentSet {
    /// Rows of a full segment.
    pub(crate) fn segment_rows(&self) -> usize {
        self.cache.segment_rows
    }

    /// The credit that a build takes. It is lower for a keyspace that fills no segment.
    fn price(&self) -> i64 {
        match self.cost_max.load(Ordering::Relaxed) {
            0 => self.segment_rows() as i64,
            cost => self.segment_rows().min(cost) as i64,
        }
    }

    pub(crate) fn find(&self, position: Position<'_>, read_ts: TimeStamp) -> Found {
        let (up_to, rest) = match position {
            Position::At(key) => (Bound::Included(key), Bound::Excluded(key)),
            Position::Below(key) => (Bound::Excluded(key), Bound::Included(key)),
        };
        let state = self.state.read();
        let before = state.kept.range::<[u8], _>((Bound::Unbounded, up_to)).next_back().map(|(_, kept)| kept);
        let covers = before.filter(|own| position.is_within(own.segment.start()..own.segment.end()));
        match covers {
            Some(kept) if kept.valid_from <= read_ts => Found::Segment(Arc::clone(&kept.segment)),
            Some(_) => Found::TooNew,
            None => Found::Gap(
                before.map(|kept| kept.segment.end().to_vec()),
                state.kept.range::<[u8], _>((rest, Bound::Unbounded)).next().map(|(start, _)| start.clone()),
            ),
        }
    }

    /// Adds credit for reads whose cost in the engine equals that of scanning `rows` rows.
    pub(crate) fn earn(&self, rows: u64) {
        if self.credit.load(Ordering::Relaxed) < CREDIT_SEGMENTS_MAX * self.segment_rows() as i64 {
            self.credit.fetch_add(rows as i64, Ordering::Relaxed);
        }
    }

    fn charge_write(&self, commit_ts: TimeStamp) {
        self.written_ms.fetch_max(commit_ts.physical_ms(), Ordering::Relaxed);
        if self.credit.fetch_min(0, Ordering::Relaxed) > -DEBT_SEGMENTS_MAX * self.segment_rows() as i64 {
            self.credit.fetch_sub(self.price(), Ordering::Relaxed);
        }
    }

    /// Permits a build if there is credit for it and room for the result.
    pub(crate) fn ticket(&self) -> Option<Ticket> {
        (self.credit.load(Ordering::Relaxed) >= self.price()
            && self.cache.make_room(self.read_ms.load(Ordering::Relaxed)))
        .then(|| Ticket(self.state.read().invalidations))
    }

    /// Takes the credit for a build.
    pub(crate) fn spend(&self) {
        self.credit.fetch_sub(self.price(), Ordering::Relaxed);
    }

    /// Keeps a new segment, or new columns of a kept one. Returns false if the ticket is void.
    pub(crate) fn keep<'c>(
        &self,
        ticket: Ticket,
        segment: &Arc<Segment>,
        read_ts: TimeStamp,
        columns: impl Iterator<Item = (&'c ColumnName, &'c Arc<Column>)>,
    ) -> bool {
        let mut state = self.state.write();
        if state.invalidations != ticket.0 {
            return false;
        }
        self.cost_max.fetch_max(segment.rows() + BUILD_ROWS, Ordering::Relaxed);
        let below = (Bound::Unbounded, Bound::Excluded(segment.end()));
        let other = state.kept.range_mut::<[u8], _>(below).next_back().map(|(_, kept)| kept);
        let kept = match other.filter(|other| other.segment.end() > segment.start()) {
            Some(kept) if Arc::ptr_eq(&kept.segment, segment) => kept,
            // Another request has built a segment of some of these keys.
            Some(_) => return true,
            None => {
                let mut charge = Charge(Arc::clone(&self.cache), 0);
                charge.grow(segment.bytes());
                let kept = Kept { segment: Arc::clone(segment), valid_from: read_ts, charge };
                state.kept.entry(segment.start().to_vec()).or_insert(kept)
            }
        };
        columns.for_each(|(name, column)| kept.charge.grow(segment.add_column(name, column)));
        true
    }

    fn remove(&self, key: &[u8]) {
        let mut state = self.state.write();
        state.invalidations += 1;
        let before = state.kept.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        if let Some(start) =
            before.filter(|(_, kept)| key < kept.segment.end()).map(|(start, _)| start.clone())
        {
            state.kept.remove(&start);
        }
    }

    fn clear(&self) {
        let mut state = self.state.write();
        state.invalidations += 1;
        let kept = std::mem::take(&mut state.kept);
        // Freeing many segments must not delay readers.
        drop((state, kept));
    }
}

impl Charge {
    fn grow(&mut self, bytes: usize) {
        self.1 += bytes as u64;
        self.0.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        metrics::gauge!("tidewater_kv_column_cache_bytes").increment(bytes as f64);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.0.bytes.fetch_sub(self.1, Ordering::Relaxed);
        metrics::gauge!("tidewater_kv_column_cache_bytes").decrement(self.1 as f64);
    }
}

#[cfg(test)]
mod tests;
