//! The memory tier, or column cache: columns of tables and indexes without files, while their region is not written.
//!
//! A step of the engine's iterator and the decoding of a row cost several times what a filter or an aggregation does
//! with the row. So the coprocessor keeps what it has decoded, in [`Segment`]s: some thousand adjacent keys of a table
//! or an index, and those of their columns that requests have asked for. Scans filter the encoded columns and
//! decode the remaining rows; lookups search the keys.
//!
//! # When a segment holds
//! Segments belong to one version of a region's data (see `data_version`). They are made of a snapshot of exactly that
//! version, hold the newest version of each key, and cover no lock that changes data. So they are right for every
//! reader that stands above the version. Any write to the region ends them all.
//!
//! # When one is made
//! Reads earn *credit*, counted in rows, and making a segment spends it. A region that is written all the time never
//! gathers enough, and no load of requests is slowed by more than what its reads of the engine cost anyway. Where
//! writes follow each other closely, a segment would not last long enough to repay that, so only long scans make one.
//!
//! # When memory is short
//! Only a region that was not read for a minute gives way. A scan of more than fits would otherwise displace each
//! segment before its next use.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use tidewater_codec::TimeStamp;
use tidewater_columnar::Segment;

/// The segments of a region that was not read for so long may be dropped for others.
const IDLE_MS_MIN: u64 = 60_000;
/// A full cache looks for such regions this often.
const SWEEP_INTERVAL_MS: u64 = 1_000;
/// Credit is not saved beyond so many segments.
const CREDIT_SEGMENTS_MAX: u64 = 64;
/// A version is expected to end within this time if the one before it did.
const SHORT_LIFE_MS: u64 = 1_000;
/// Until then, credit for one segment per this number of its rows is withheld: longer segments waste more.
const ROWS_PER_RESERVED_SEGMENT: u64 = 128;

/// The memory of all regions' segments. Its clock is the readers' timestamps.
pub(crate) struct MemoryTier {
    bytes_max: u64,
    segment_rows: usize,
    bytes: AtomicU64,
    /// The share of `bytes_max` that is left to the blocks of column files.
    ceded: AtomicU64,
    /// Of the regions that have or had segments.
    slots: Mutex<Vec<Weak<ColumnSlot>>>,
    swept_ms: AtomicU64,
}

/// A region's place for its segments, which end with it.
#[derive(Default)]
pub(crate) struct ColumnSlot(Mutex<Option<Arc<RegionColumns>>>);

/// The segments of one version of a region. They do not overlap.
pub(crate) struct RegionColumns {
    cache: Arc<MemoryTier>,
    slot: Weak<ColumnSlot>,
    version: u64,
    /// By their first bounds.
    segments: RwLock<BTreeMap<Vec<u8>, Arc<Segment>>>,
    bytes: AtomicU64,
    credit: AtomicU64,
    read_ms: AtomicU64,
    first_read_ms: u64,
    follows_short_life: bool,
}

impl MemoryTier {
    /// `None` without memory.
    pub(crate) fn new(bytes_max: u64, segment_rows: usize) -> Option<Arc<Self>> {
        let (bytes, ceded, slots, swept_ms) = Default::default();
        (bytes_max > 0 && segment_rows > 0)
            .then(|| Arc::new(Self { bytes_max, segment_rows, bytes, ceded, slots, swept_ms }))
    }

    /// The segments of a region's version, for a reader that stands above it; `None` if the version is over.
    pub(crate) fn open(
        self: &Arc<Self>,
        slot: &Arc<ColumnSlot>,
        version: u64,
        read_ts: TimeStamp,
    ) -> Option<Arc<RegionColumns>> {
        let mut held = slot.0.lock();
        let outdated = held.take_if(|columns| columns.version < version);
        let columns = Arc::clone(held.get_or_insert_with(|| {
            let (cache, slot) = (Arc::clone(self), Arc::downgrade(slot));
            let (segments, bytes, credit, read_ms) = Default::default();
            let first_read_ms = read_ts.physical_ms();
            let follows_short_life = outdated.as_ref().is_some_and(|before| before.is_young(first_read_ms));
            Arc::new(RegionColumns {
                cache,
                slot,
                version,
                segments,
                bytes,
                credit,
                read_ms,
                first_read_ms,
                follows_short_life,
            })
        }));
        // Freeing many segments shall not hold up other readers.
        drop((held, outdated));
        columns.read_ms.fetch_max(read_ts.physical_ms(), Ordering::Relaxed);
        (columns.version == version).then_some(columns)
    }

    /// Leaves `bytes` of its memory to column files, and returns how much it uses itself.
    pub(super) fn cede(&self, bytes: u64) -> u64 {
        if self.ceded.swap(bytes, Ordering::Relaxed) < bytes && self.is_full() {
            self.evict(|_| self.is_full());
        }
        self.bytes.load(Ordering::Relaxed)
    }

    /// Drops the regions with segments in a range that column files will serve.
    pub(super) fn forget(&self, span: &super::Span) {
        self.evict(|columns| columns.segments.read().range(span.clone()).next().is_some());
    }

    fn evict(&self, is_due: impl Fn(&RegionColumns) -> bool) {
        let slots: Vec<_> = self.slots.lock().iter().filter_map(Weak::upgrade).collect();
        for slot in slots {
            let dropped = slot.0.lock().take_if(|columns| is_due(columns));
            drop(dropped);
        }
    }

    fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) + self.ceded.load(Ordering::Relaxed) >= self.bytes_max
    }

    /// Whether another segment may be kept, if need be in place of those of the region that is idle for longest.
    fn make_room(&self, now_ms: u64) -> bool {
        if !self.is_full() {
            return true;
        }
        if now_ms < self.swept_ms.load(Ordering::Relaxed).saturating_add(SWEEP_INTERVAL_MS) {
            return false;
        }
        let read_ms = |slot: &ColumnSlot| {
            let held = slot.0.lock();
            let columns = held.as_ref().filter(|columns| columns.bytes.load(Ordering::Relaxed) > 0)?;
            Some(columns.read_ms.load(Ordering::Relaxed))
        };
        let slots: Vec<_> = self.slots.lock().iter().filter_map(Weak::upgrade).collect();
        let mut idle: Vec<_> = slots.iter().filter_map(|slot| Some((read_ms(slot)?, slot))).collect();
        idle.retain(|(read_ms, _)| read_ms.saturating_add(IDLE_MS_MIN) <= now_ms);
        idle.sort_by_key(|(read_ms, _)| *read_ms);
        for (_, slot) in idle {
            let dropped = slot.0.lock().take();
            drop(dropped);
            if !self.is_full() {
                return true;
            }
        }
        self.swept_ms.store(now_ms, Ordering::Relaxed);
        false
    }

    fn register(&self, slot: &Weak<ColumnSlot>) {
        let mut slots = self.slots.lock();
        slots.retain(|other| other.strong_count() > 0 && !other.ptr_eq(slot));
        slots.push(slot.clone());
    }
}

impl RegionColumns {
    /// Rows of a full segment.
    pub(crate) fn segment_rows(&self) -> usize {
        self.cache.segment_rows
    }

    /// The segment that covers a key; else where the next one begins, if there is one.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Arc<Segment>, Option<Vec<u8>>> {
        let segments = self.segments.read();
        let before = segments.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        match before {
            Some((_, segment)) if key < segment.end() => Ok(Arc::clone(segment)),
            _ => {
                let next = segments.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded)).next();
                Err(next.map(|(start, _)| start.clone()))
            }
        }
    }

    /// Notes reads that took, or would have taken, the engine as long as a scan of so many rows.
    pub(crate) fn earn(&self, rows: u64) {
        if self.credit.load(Ordering::Relaxed) < CREDIT_SEGMENTS_MAX * self.segment_rows() as u64 {
            self.credit.fetch_add(rows, Ordering::Relaxed);
        }
    }

    /// Takes the credit for reading a segment from the engine, if there is enough of it and room for the result.
    pub(crate) fn spend(&self) -> bool {
        let price = self.segment_rows() as u64;
        let pay = |credit: u64| credit.checked_sub(price);
        let now_ms = self.read_ms.load(Ordering::Relaxed);
        let reserved = if self.follows_short_life && self.is_young(now_ms) {
            (price / ROWS_PER_RESERVED_SEGMENT).min(CREDIT_SEGMENTS_MAX / 2)
        } else {
            0
        };
        self.credit.load(Ordering::Relaxed) >= price * (1 + reserved)
            && self.cache.make_room(now_ms)
            && self.credit.fetch_update(Ordering::Relaxed, Ordering::Relaxed, pay).is_ok()
    }

    fn is_young(&self, now_ms: u64) -> bool {
        now_ms < self.first_read_ms.saturating_add(SHORT_LIFE_MS)
    }

    /// Keeps a segment, unless another request has made one of some of its keys meanwhile. Tells whether it is kept.
    pub(crate) fn keep(&self, segment: &Arc<Segment>) -> bool {
        let mut segments = self.segments.write();
        let before =
            segments.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(segment.end()))).next_back();
        if let Some((_, other)) = before.filter(|(_, before)| before.end() > segment.start()) {
            return Arc::ptr_eq(other, segment);
        }
        if segments.is_empty() {
            self.cache.register(&self.slot);
        }
        segments.insert(segment.start().to_vec(), Arc::clone(segment));
        self.count(segment.bytes());
        true
    }

    /// Counts memory that one of the segments has taken.
    pub(crate) fn count(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.cache.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        metrics::gauge!("tidewater_kv_column_cache_bytes").increment(bytes as f64);
    }
}

impl Drop for RegionColumns {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        if bytes > 0 {
            self.cache.bytes.fetch_sub(bytes, Ordering::Relaxed);
            metrics::gauge!("tidewater_kv_column_cache_bytes").decrement(bytes as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidewater_columnar::SegmentKeys;

    use super::*;

    fn segment(start: &str, end: &str) -> Arc<Segment> {
        let mut keys = SegmentKeys::default();
        keys.push(start.as_bytes());
        Arc::new(Segment::new(start.into(), end.into(), keys))
    }

    fn at(ms: u64) -> TimeStamp {
        TimeStamp::compose(ms, 0)
    }

    #[test]
    fn segments_do_not_overlap_and_end_with_their_version() {
        let (cache, slot) = (MemoryTier::new(1 << 20, 4).unwrap(), Arc::default());
        let columns = cache.open(&slot, 7, at(1)).unwrap();
        for (start, end) in [("c", "e"), ("d", "f"), ("b", "d"), ("a", "z"), ("e", "g"), ("k", "m")] {
            columns.keep(&segment(start, end));
        }
        let find = |key: &str| columns.find(key.as_bytes()).map(|segment| segment.start().to_vec());
        assert_eq!([find("c"), find("d"), find("e")], [Ok("c".into()), Ok("c".into()), Ok("e".into())]);
        assert_eq!(
            [find("a"), find("g"), find("m")],
            [Err(Some("c".into())), Err(Some("k".into())), Err(None)]
        );
        drop(columns);
        assert!(cache.open(&slot, 8, at(2)).unwrap().find(b"c").is_err());
        assert!(cache.open(&slot, 7, at(3)).is_none());
        assert_eq!(cache.bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn only_an_idle_region_gives_way() {
        let cache = MemoryTier::new(1, 4).unwrap();
        let (first, second) = (Arc::default(), Arc::default());
        let may_read = |slot, ms| {
            let columns = cache.open(slot, 1, at(ms)).unwrap();
            columns.earn(4);
            columns.spend()
        };
        assert!(!cache.open(&first, 1, at(1_000)).unwrap().spend(), "nothing was read yet");
        assert!(may_read(&first, 1_000));
        cache.open(&first, 1, at(1_000)).unwrap().keep(&segment("a", "b"));
        assert!(!may_read(&second, 30_000));
        assert!(may_read(&second, 61_000));
        assert!(cache.open(&first, 1, at(62_000)).unwrap().find(b"a").is_err());
    }
}
