//! Recent commits in memory, so that a consumer that keeps up never causes a scan.
//!
//! Invariant: every commit in the engine is in a batch, at or below the floor, or inside a gap. A writer never waits
//! for a consumer: when memory runs out, the oldest batches are reduced to gaps.
//!
//! HOT: without a consumer, a write costs one atomic load.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tidewater_codec::{Pair, Pairs, TimeStamp};
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tokio::time::{Duration, Instant};

use super::Selection;
use crate::apply::{ApplyObserver, RegionEvent};
use crate::mvcc::{data_range, split_ts};
use crate::region::Region;
use crate::replication::Outcome;
use crate::{Cf, WriteOp};

/// The length of the engine key prefix that identifies the rows, or the indexes, of one table.
pub(super) const PREFIX_LEN: usize = 13;
const BATCH_OVERHEAD_BYTES: usize = 96;
/// More gaps are merged into one that covers all keys.
const GAPS_MAX: usize = 4096;
/// Sorting more records again for each page would cost more than scanning the region.
const SORTED_RECORDS_MAX: usize = 200_000;
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) struct CommitWindow {
    is_active: AtomicBool,
    bytes_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The checkpoint and the last request of each consumer.
    consumers: BTreeMap<Vec<u8>, (TimeStamp, Instant)>,
    /// `write` records in the order of their arrival, with the highest commit timestamp so far.
    batches: VecDeque<(TimeStamp, Arc<Pairs>)>,
    bytes: usize,
    floor: TimeStamp,
    gaps: BTreeMap<GapId, Gap>,
    last_gap: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum GapId {
    /// Evicted records with a common key prefix.
    Evicted([u8; PREFIX_LEN]),
    /// Records that were never seen. They are numbered in the order of their discovery.
    Unseen(u64),
}

/// Commits up to `until` may be missing between two engine keys, inclusive.
#[derive(Clone)]
struct Gap {
    first: Vec<u8>,
    last: Vec<u8>,
    /// The maximum, until [`CommitWindow::close_gaps`] supplies a bound.
    until: TimeStamp,
}

/// The part of the window that concerns one request. It is read without blocking writers.
pub(super) struct View {
    selection: Selection,
    batches: Vec<Arc<Pairs>>,
    gaps: Vec<Gap>,
}

impl CommitWindow {
    pub(crate) fn new() -> Arc<Self> {
        let bytes_max = budget().share(64, 4 << 20, 64 << 20) as usize;
        let window = Arc::new(Self { is_active: AtomicBool::new(false), bytes_max, state: Mutex::default() });
        budget().register("change feed window", Class::Reserved, Arc::<Self>::downgrade(&window));
        window
    }

    /// Registers a consumer and frees what none needs. Returns a number for [`Self::close_gaps`] if a gap is open.
    pub(super) fn subscribe(&self, consumer: &[u8], checkpoint: TimeStamp) -> Option<u64> {
        let mut state = self.state.lock();
        if !self.is_active.swap(true, Ordering::SeqCst) {
            state.open_gap(Gap::everywhere());
        }
        state.consumers.insert(consumer.to_vec(), (checkpoint, Instant::now()));
        state.expire_consumers();
        let needed = state.consumers.values().map(|(checkpoint, _)| *checkpoint).min();
        state.raise_floor(needed.unwrap_or_default());
        state.gaps.values().any(|gap| gap.until.is_max()).then_some(state.last_gap)
    }

    /// Bounds the gaps up to `last_gap` by a timestamp that PD issued after they were opened.
    pub(super) fn close_gaps(&self, last_gap: u64, now: TimeStamp) {
        for (_, gap) in self.state.lock().gaps.range_mut(GapId::Unseen(0)..=GapId::Unseen(last_gap)) {
            gap.until = gap.until.min(now);
        }
    }

    pub(super) fn view(&self, selection: Selection) -> View {
        let (state, after) = (self.state.lock(), selection.after);
        let mut view = View { selection, batches: Vec::new(), gaps: Vec::new() };
        if after >= selection.until {
            return view;
        }
        if after < state.floor || !self.is_active.load(Ordering::SeqCst) {
            view.gaps.push(Gap::everywhere());
            return view;
        }
        let is_skipped = |id: &GapId| matches!(id, GapId::Evicted(prefix) if selection.skips(prefix));
        view.gaps.extend(
            state
                .gaps
                .iter()
                .filter(|(id, gap)| gap.until > after && !is_skipped(id))
                .map(|(_, gap)| gap.clone()),
        );
        let first = state.batches.partition_point(|(newest, _)| *newest <= after);
        view.batches.extend(state.batches.range(first..).map(|(_, batch)| batch.clone()));
        view
    }

    fn record<'a>(&self, records: impl Iterator<Item = Pair<'a>> + Clone) {
        let Some(newest) = records.clone().map(commit_ts).max() else { return };
        let size = records.clone().map(|(key, value)| key.len() + value.len() + 8).sum();
        if size > self.bytes_max / 2 {
            return self.state.lock().evict(records);
        }
        let mut batch = Pairs::with_capacity(size);
        records.for_each(|(key, value)| batch.push(key, value));
        let mut state = self.state.lock();
        state.bytes += batch.size() + BATCH_OVERHEAD_BYTES;
        let newest = state.batches.back().map_or(newest, |(before, _)| newest.max(*before));
        state.batches.push_back((newest, Arc::new(batch)));
        while state.bytes > self.bytes_max
            && let Some(oldest) = state.pop()
        {
            state.evict(oldest.iter());
            state.expire_consumers();
        }
        if state.consumers.is_empty() {
            self.is_active.store(false, Ordering::SeqCst);
            *state = State { last_gap: state.last_gap, ..State::default() };
        }
    }
}

impl ApplyObserver for CommitWindow {
    /// The range of a snapshot.
    type Pending = Option<(Vec<u8>, Vec<u8>)>;

    fn before(&self, event: &RegionEvent<'_>) -> Option<Self::Pending> {
        if !self.is_active.load(Ordering::SeqCst) {
            return None;
        }
        match event {
            RegionEvent::Write { batch, .. } => self.record(batch.ops().iter().filter_map(|op| match op {
                WriteOp::Put { cf: Cf::Write, key, value } if key.starts_with(b"z") => {
                    Some((&key[..], &value[..]))
                }
                _ => None,
            })),
            RegionEvent::Ingest { records, .. } => self.record(records.iter()),
            RegionEvent::Snapshot { lower, upper } => return Some(Some((lower.to_vec(), upper.to_vec()))),
            // Dropped data is below the GC safe point, and a replica that leaves can only return by a snapshot.
            RegionEvent::DeleteRange { .. } => return None,
            RegionEvent::IngestLocks { .. } | RegionEvent::ClearLocks { .. } => return None,
            RegionEvent::Split { .. } | RegionEvent::Merge { .. } | RegionEvent::Role { .. } => return None,
        }
        Some(None)
    }

    fn after(&self, snapshot: Self::Pending, outcome: Outcome) {
        match snapshot {
            Some((first, last)) => self.state.lock().open_gap(Gap { first, last, until: TimeStamp::MAX }),
            // The window may now hold commits that never happened.
            None if outcome != Outcome::Visible => self.state.lock().open_gap(Gap::everywhere()),
            None => {}
        }
    }
}

impl Consumer for CommitWindow {
    fn bytes(&self) -> u64 {
        self.state.lock().bytes as u64
    }
}

impl State {
    fn expire_consumers(&mut self) {
        self.consumers.retain(|_, (_, seen)| seen.elapsed() < CONSUMER_TIMEOUT);
    }

    fn pop(&mut self) -> Option<Arc<Pairs>> {
        let (_, batch) = self.batches.pop_front()?;
        self.bytes -= batch.size() + BATCH_OVERHEAD_BYTES;
        Some(batch)
    }

    fn raise_floor(&mut self, floor: TimeStamp) {
        self.floor = self.floor.max(floor);
        self.gaps.retain(|_, gap| gap.until > self.floor);
        while self.batches.front().is_some_and(|(newest, _)| *newest <= self.floor) {
            self.pop();
        }
    }

    fn open_gap(&mut self, mut gap: Gap) {
        if self.gaps.len() >= GAPS_MAX {
            self.gaps.clear();
            gap = Gap::everywhere();
        }
        self.last_gap += 1;
        self.gaps.insert(GapId::Unseen(self.last_gap), gap);
    }

    fn evict<'a>(&mut self, records: impl Iterator<Item = Pair<'a>>) {
        for record @ (key, _) in records {
            if self.gaps.len() >= GAPS_MAX {
                self.open_gap(Gap::everywhere());
            }
            let (id, until) =
                (GapId::Evicted(key.first_chunk().copied().unwrap_or_default()), commit_ts(record));
            let gap =
                self.gaps.entry(id).or_insert_with(|| Gap { first: key.to_vec(), last: key.to_vec(), until });
            gap.until = gap.until.max(until);
            if *key < gap.first[..] {
                key.clone_into(&mut gap.first);
            } else if *key > gap.last[..] {
                key.clone_into(&mut gap.last);
            }
        }
    }
}

impl Gap {
    fn everywhere() -> Self {
        let (first, last) = data_range(b"", b"");
        Self { first, last, until: TimeStamp::MAX }
    }
}

impl View {
    /// Returns the selected records of a range in key order, or `None` if the range must be scanned.
    pub(super) fn records(&self, lower: &[u8], upper: &[u8]) -> Option<Vec<Pair<'_>>> {
        if self.has_gap(lower, upper) {
            return None;
        }
        let inside = self.selected().filter(|(key, _)| lower <= *key && *key < upper);
        let mut records: Vec<_> = inside.take(SORTED_RECORDS_MAX).collect();
        if records.len() == SORTED_RECORDS_MAX {
            return None;
        }
        // Raft replay and overlapped rollbacks write a record again.
        records.sort_unstable_by_key(|(key, _)| *key);
        records.dedup_by_key(|(key, _)| *key);
        Some(records)
    }

    pub(super) fn retain_unchanged(&self, regions: &mut Vec<Arc<Region>>) {
        let mut keys: Vec<_> = self.selected().map(|(key, _)| key).collect();
        keys.sort_unstable();
        regions.retain(|region| {
            let (lower, upper) = region.data_range();
            let next = keys.get(keys.partition_point(|key| **key < lower[..]));
            next.is_none_or(|key| **key >= upper[..]) && !self.has_gap(&lower, &upper)
        });
    }

    fn has_gap(&self, lower: &[u8], upper: &[u8]) -> bool {
        self.gaps.iter().any(|gap| gap.first[..] < *upper && *lower <= gap.last[..])
    }

    fn selected(&self) -> impl Iterator<Item = Pair<'_>> {
        // A commit can overwrite a rollback record with the same key, so those must go before duplicates are removed.
        self.batches.iter().flat_map(|batch| batch.iter()).filter(|&(key, value)| {
            matches!(value.first(), Some(b'P' | b'D'))
                && !self.selection.skips(key)
                && self.selection.covers(commit_ts((key, value)))
        })
    }
}

fn commit_ts((key, _): Pair<'_>) -> TimeStamp {
    split_ts(key).map_or(TimeStamp::ZERO, |(_, ts)| ts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::DataKey;

    fn write(window: &CommitWindow, key: &[u8], ts: u64, record: &[u8]) {
        window.record([(&DataKey::from_raw(key).with_ts(ts.into())[..], record)].into_iter());
    }

    /// The commit timestamps in a range, or `None` if it must be scanned.
    fn read(window: &CommitWindow, start: &[u8], end: &[u8], after: u64) -> Option<Vec<u64>> {
        let view = window.view(Selection {
            after: after.into(),
            until: 100.into(),
            row_images: false,
            may_scan: true,
        });
        let (lower, upper) = data_range(start, end);
        Some(view.records(&lower, &upper)?.into_iter().map(|record| commit_ts(record).into()).collect())
    }

    #[test]
    fn the_window_never_claims_commits_that_it_lacks() {
        let window = CommitWindow::new();
        let gap = window.subscribe(b"c", 1.into()).unwrap();
        assert_eq!(read(&window, b"", b"", 50), None);
        window.close_gaps(gap, 10.into());
        assert_eq!(read(&window, b"", b"", 9), None);
        for (ts, record) in [(11, b"R"), (11, b"P"), (11, b"P"), (12, b"L"), (101, b"D")] {
            write(&window, b"a", ts, record);
        }
        assert_eq!(read(&window, b"", b"", 10), Some(vec![11]));
        write(&window, b"x", 20, &vec![b'P'; window.bytes_max]);
        assert_eq!(read(&window, b"w", b"", 19), None);
        assert_eq!(read(&window, b"", b"w", 10), Some(vec![11]));
        assert_eq!(window.subscribe(b"c", 20.into()), None);
        assert_eq!((read(&window, b"", b"w", 10), read(&window, b"", b"", 20)), (None, Some(vec![])));
        window.after(Some(data_range(b"b", b"c")), Outcome::Visible);
        assert_eq!((read(&window, b"b", b"", 20), read(&window, b"d", b"", 20)), (None, Some(vec![])));
    }
}
