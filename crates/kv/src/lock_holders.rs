//! The transactions that have prewritten locks in the engine, and where to look for those locks.
//!
//! The change feed and the safe timestamp need one lock of each such transaction, many times per second. A scan of the
//! lock family would pass every key of a large transaction each time, and later its tombstones. Instead each
//! transaction has a bounded set of key ranges, which prewrites extend and searches trim.
//!
//! Invariant: while the table is complete, every lock that changes data and whose write has finished lies in a range of
//! its transaction. A write in progress does not matter: its transaction either has locks in memory, or has yet to take
//! a commit timestamp.
//!
//! HOT: until the first search, and after searches have ceased, no lock is decoded and no key is copied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tidewater_codec::mvcc::{Lock, LockType};
use tidewater_codec::{Pairs, StartTs};
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use crate::apply::{ApplyObserver, RegionEvent};
use crate::error::CommandError;
use crate::mvcc::{DataKey, data_range};
use crate::replication::Outcome;
use crate::{Cf, Engine, IteratorOptions, Snapshot, WriteOp};

/// When a transaction has more ranges, the closest neighbors are joined.
const RANGES_MAX: usize = if cfg!(test) { 4 } else { 256 };
/// A search also examines transactions outside its range once their number has doubled and grown by this much.
const SWEEP_HOLDERS_MIN: usize = 256;
const RANGE_OVERHEAD_BYTES: usize = 96;

pub(crate) struct LockHolders {
    is_recording: AtomicBool,
    bytes_max: usize,
    table: Mutex<Table>,
    /// Held while the table is filled from the engine.
    scanning: Mutex<()>,
}

#[derive(Default)]
struct Table {
    holders: BTreeMap<StartTs, Holder>,
    bytes: usize,
    is_complete: bool,
    /// Counts the writes that were missed.
    losses: u64,
    last_version: u64,
    holders_after_sweep: usize,
}

#[derive(Clone, Default)]
struct Holder {
    /// Ascending and disjoint.
    ranges: Arc<Vec<KeyRange>>,
    /// Changes with each new lock, which a search in progress may not see.
    version: u64,
}

/// Engine keys, inclusive.
#[derive(Clone)]
pub(crate) struct KeyRange {
    first: Vec<u8>,
    last: Vec<u8>,
}

/// The result of a search.
pub(crate) struct Found {
    pub(crate) snapshot: Arc<dyn Snapshot>,
    /// The first lock of each transaction in the range, oldest transaction first.
    pub(crate) locks: Vec<(DataKey, Lock)>,
}

impl LockHolders {
    pub(crate) fn new() -> Arc<Self> {
        let (is_recording, table, scanning) = Default::default();
        let bytes_max = budget().share(256, 1 << 20, 16 << 20) as usize;
        let holders = Arc::new(Self { is_recording, bytes_max, table, scanning });
        budget().register("lock holders", Class::Reserved, Arc::<Self>::downgrade(&holders));
        holders
    }

    /// Finds the transactions that will change data between two engine keys, except those in `ignored`. The caller has
    /// already checked the locks in memory.
    pub(crate) fn search(
        &self,
        engine: &dyn Engine,
        (lower, upper): (&[u8], &[u8]),
        ignored: &[u64],
    ) -> Result<Found, CommandError> {
        let candidates = self.candidates(engine, lower, upper)?;
        let mut found = Found { snapshot: engine.snapshot(), locks: Vec::new() };
        for (start_ts, holder) in candidates {
            if ignored.contains(&start_ts.into_inner()) {
                continue;
            }
            let first = first_lock(&*found.snapshot, start_ts, &holder.ranges, &[], None)?;
            self.table.lock().trim(start_ts, holder.version, first.as_ref().map(|(key, _)| key.as_bytes()));
            let inside = match first {
                Some((key, _)) if key.as_bytes() < lower => {
                    first_lock(&*found.snapshot, start_ts, &holder.ranges, lower, Some(upper))?
                }
                first => first.filter(|(key, _)| key.as_bytes() < upper),
            };
            found.locks.extend(inside);
        }
        Ok(found)
    }

    fn candidates(
        &self,
        engine: &dyn Engine,
        lower: &[u8],
        upper: &[u8],
    ) -> Result<Vec<(StartTs, Holder)>, CommandError> {
        let _scanning = self.scanning.lock();
        let losses = {
            let mut table = self.table.lock();
            if table.is_complete {
                return Ok(table.candidates(lower, upper));
            }
            self.is_recording.store(true, Ordering::SeqCst);
            table.losses
        };
        let mut scanned = Table::scan(&*engine.snapshot())?;
        let mut table = self.table.lock();
        for (start_ts, holder) in &mut scanned.holders {
            holder.ranges.iter().for_each(|range| table.add(*start_ts, range.clone()));
            // No entry of the table has this version, so the search trims nothing.
            holder.version = 0;
        }
        table.is_complete = table.losses == losses;
        Ok(scanned.candidates(lower, upper))
    }
}

/// What a write means for the table.
pub(crate) enum Written {
    Locks(Vec<(StartTs, KeyRange)>),
    /// Locks whose keys were not recorded.
    Unknown,
}

impl ApplyObserver for LockHolders {
    type Pending = Written;

    fn before(&self, event: &RegionEvent<'_>) -> Option<Written> {
        let batch = match event {
            RegionEvent::Write { batch, .. } => batch,
            RegionEvent::Snapshot { .. } => return Some(Written::Unknown),
            RegionEvent::IngestLocks { locks, .. } => return Some(ranges_of_run(locks)),
            RegionEvent::Ingest { .. }
            | RegionEvent::ClearLocks { .. }
            | RegionEvent::DeleteRange { .. }
            | RegionEvent::Split { .. }
            | RegionEvent::Merge { .. }
            | RegionEvent::Role { .. } => return None,
        };
        let mut locks = Vec::new();
        for op in batch.ops() {
            let WriteOp::Put { cf: Cf::Lock, key, value } = op else { continue };
            if !self.is_recording.load(Ordering::SeqCst) {
                return Some(Written::Unknown);
            }
            let Ok(lock) = Lock::decode(value) else { return Some(Written::Unknown) };
            locks.extend(changes_data(&lock).then(|| (lock.start_ts, KeyRange::of(key))));
        }
        (!locks.is_empty()).then_some(Written::Locks(locks))
    }

    /// A write that failed may be visible, so the outcome makes no difference.
    fn after(&self, written: Written, _: Outcome) {
        if !self.is_recording.load(Ordering::SeqCst) {
            return;
        }
        let mut table = self.table.lock();
        match written {
            Written::Locks(locks) => {
                locks.into_iter().for_each(|(start_ts, range)| table.add(start_ts, range));
            }
            Written::Unknown => (table.is_complete, table.losses) = (false, table.losses + 1),
        }
        if table.bytes > self.bytes_max {
            self.is_recording.store(false, Ordering::SeqCst);
            *table = Table { losses: table.losses + 1, last_version: table.last_version, ..Table::default() };
        }
    }
}

/// The locks of a sorted run belong to one transaction, so one range covers them.
fn ranges_of_run(locks: &Pairs) -> Written {
    let Some(((first, lock), (last, _))) = locks.iter().next().zip(locks.iter().last()) else {
        return Written::Locks(Vec::new());
    };
    let range = KeyRange { first: first.to_vec(), last: last.to_vec() };
    Lock::decode(lock).map_or(Written::Unknown, |lock| Written::Locks(vec![(lock.start_ts, range)]))
}

impl Consumer for LockHolders {
    fn bytes(&self) -> u64 {
        self.table.lock().bytes as u64
    }
}

impl Table {
    fn scan(snapshot: &dyn Snapshot) -> Result<Self, CommandError> {
        let ((lower, upper), mut table) = (data_range(b"", b""), Self::default());
        let mut locks = snapshot.iterator(Cf::Lock, uncached(lower.clone(), upper));
        let mut is_valid = locks.seek(&lower)?;
        while is_valid {
            let lock = Lock::decode(locks.value())?;
            if changes_data(&lock) {
                table.add(lock.start_ts, KeyRange::of(locks.key()));
            }
            is_valid = locks.next()?;
        }
        Ok(table)
    }

    fn candidates(&mut self, lower: &[u8], upper: &[u8]) -> Vec<(StartTs, Holder)> {
        self.holders_after_sweep = self.holders_after_sweep.min(self.holders.len());
        let sweeps = self.holders.len() > 2 * self.holders_after_sweep + SWEEP_HOLDERS_MIN;
        if sweeps {
            self.holders_after_sweep = self.holders.len();
        }
        let holders = self.holders.iter();
        holders
            .filter(|(_, holder)| sweeps || overlapping(&holder.ranges, lower, Some(upper)).next().is_some())
            .map(|(start_ts, holder)| (*start_ts, holder.clone()))
            .collect()
    }

    fn add(&mut self, start_ts: StartTs, mut range: KeyRange) {
        let holder = self.holders.entry(start_ts).or_default();
        self.last_version += 1;
        holder.version = self.last_version;
        let ranges = Arc::make_mut(&mut holder.ranges);
        let from = ranges.partition_point(|known| known.last < range.first);
        let to = ranges.partition_point(|known| known.first <= range.last);
        for known in ranges.drain(from..to) {
            self.bytes -= known.bytes();
            range = KeyRange { first: range.first.min(known.first), last: range.last.max(known.last) };
        }
        self.bytes += range.bytes();
        ranges.insert(from, range);
        if ranges.len() > RANGES_MAX {
            self.bytes -= bytes_of(ranges);
            join_closest(ranges);
            self.bytes += bytes_of(ranges);
        }
    }

    /// Removes what lies before a transaction's first lock, or the transaction if it has none.
    fn trim(&mut self, start_ts: StartTs, version: u64, first: Option<&[u8]>) {
        let Some(holder) = self.holders.get_mut(&start_ts).filter(|holder| holder.version == version) else {
            return;
        };
        if holder.ranges.first().is_some_and(|range| first.is_some_and(|first| first <= &range.first[..])) {
            return;
        }
        self.bytes -= bytes_of(&holder.ranges);
        let Some(first) = first else {
            self.holders.remove(&start_ts);
            return;
        };
        let ranges = Arc::make_mut(&mut holder.ranges);
        ranges.retain(|range| first <= &range.last[..]);
        if let Some(range) = ranges.first_mut().filter(|range| &range.first[..] < first) {
            first.clone_into(&mut range.first);
        }
        self.bytes += bytes_of(ranges);
    }
}

impl KeyRange {
    fn of(key: &[u8]) -> Self {
        Self { first: key.to_vec(), last: key.to_vec() }
    }

    fn bytes(&self) -> usize {
        self.first.len() + self.last.len() + RANGE_OVERHEAD_BYTES
    }
}

fn bytes_of(ranges: &[KeyRange]) -> usize {
    ranges.iter().map(KeyRange::bytes).sum()
}

/// Halves the number of ranges. Neighbors with a long common prefix are joined first, which keeps tables apart.
fn join_closest(ranges: &mut Vec<KeyRange>) {
    let common = |at: &usize| {
        ranges[at - 1].last.iter().zip(&ranges[*at].first).take_while(|(one, other)| one == other).count()
    };
    let mut starts: Vec<usize> = (1..ranges.len()).collect();
    starts.sort_by_cached_key(common);
    starts.truncate(RANGES_MAX / 2);
    starts.sort_unstable();
    for (at, range) in std::mem::take(ranges).into_iter().enumerate() {
        match ranges.last_mut() {
            Some(previous) if starts.binary_search(&at).is_err() => previous.last = range.last,
            _ => ranges.push(range),
        }
    }
}

fn overlapping<'a>(
    ranges: &'a [KeyRange],
    lower: &[u8],
    upper: Option<&'a [u8]>,
) -> impl Iterator<Item = &'a KeyRange> + use<'a> {
    let rest = &ranges[ranges.partition_point(|range| &range.last[..] < lower)..];
    rest.iter().take_while(move |range| upper.is_none_or(|upper| &range.first[..] < upper))
}

fn first_lock(
    snapshot: &dyn Snapshot,
    start_ts: StartTs,
    ranges: &[KeyRange],
    lower: &[u8],
    upper: Option<&[u8]>,
) -> Result<Option<(DataKey, Lock)>, CommandError> {
    let own = |key: &[u8], value: &[u8]| {
        let lock = Lock::decode(value)?;
        let is_own = lock.start_ts == start_ts && changes_data(&lock);
        Ok::<_, CommandError>(is_own.then(|| (DataKey::from_engine(key), lock)))
    };
    for KeyRange { first, last } in overlapping(ranges, lower, upper) {
        if first == last {
            if let Some(value) = snapshot.get(Cf::Lock, first)?
                && let Some(found) = own(first, &value)?
            {
                return Ok(Some(found));
            }
            continue;
        }
        let (start, after) = (lower.max(&first[..]), [&last[..], &[0]].concat());
        let end = upper.map_or(&after[..], |upper| upper.min(&after[..]));
        let mut locks = snapshot.iterator(Cf::Lock, uncached(start.to_vec(), end.to_vec()));
        let mut is_valid = locks.seek(start)?;
        while is_valid {
            if let Some(found) = own(locks.key(), locks.value())? {
                return Ok(Some(found));
            }
            is_valid = locks.next()?;
        }
    }
    Ok(None)
}

fn uncached(lower: Vec<u8>, upper: Vec<u8>) -> IteratorOptions {
    IteratorOptions { fill_cache: false, ..IteratorOptions::range(lower, Some(upper)) }
}

fn changes_data(lock: &Lock) -> bool {
    matches!(lock.lock_type, LockType::Put | LockType::Delete)
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::{Durability, MemoryEngine, WriteBatch};

    /// Writes stay in progress across searches, and the table overflows now and then.
    #[test]
    fn a_search_finds_what_a_model_has() {
        for seed in 0..20 {
            let (mut rng, engine) = (SmallRng::seed_from_u64(seed), MemoryEngine::new());
            let (is_recording, table, scanning) = Default::default();
            let holders =
                LockHolders { is_recording, bytes_max: 1500 + 100 * seed as usize, table, scanning };
            let (mut model, mut in_progress) = (BTreeMap::<u8, u64>::new(), Vec::new());
            for step in 0..600 {
                let (key, start_ts): (u8, u64) =
                    (rng.random_range(1..60), step / 50 + rng.random_range(1..5));
                let (data_key, mut batch) = (DataKey::from_raw(&[key]).to_vec(), WriteBatch::new());
                match rng.random_range(0..10) {
                    0..=2 => {
                        let lock = Lock::new(LockType::Put, vec![1], StartTs::new(start_ts), 1);
                        batch.put(Cf::Lock, data_key, lock.to_bytes());
                        let written = holders.before(&RegionEvent::Write { batch: &batch, served: &[] });
                        in_progress.push((batch, written.unwrap(), key, start_ts));
                    }
                    3..=5 if !in_progress.is_empty() => {
                        let (batch, written, key, start_ts) = in_progress.remove(0);
                        engine.write(batch, Durability::Buffered).unwrap();
                        holders.after(written, Outcome::Visible);
                        model.insert(key, start_ts);
                    }
                    6..=7 => {
                        batch.delete(Cf::Lock, data_key);
                        engine.write(batch, Durability::Buffered).unwrap();
                        model.remove(&key);
                    }
                    _ => {
                        let end = key + rng.random_range(1..40_u8);
                        let (lower, upper) = data_range(&[key], &[end]);
                        let found = holders.search(&engine, (&lower, &upper), &[start_ts]).unwrap().locks;
                        let found: BTreeMap<u64, u8> = (found.iter())
                            .map(|(key, lock)| (lock.start_ts.into_inner(), key.raw().as_bytes()[0]))
                            .collect();
                        let mut expected: BTreeMap<u64, u8> =
                            model.range(key..end).rev().map(|(key, start_ts)| (*start_ts, *key)).collect();
                        expected.remove(&start_ts);
                        assert_eq!(found, expected, "seed {seed}, step {step}");
                    }
                }
                let table = holders.table.lock();
                assert_eq!(
                    table.bytes,
                    table.holders.values().map(|own| bytes_of(&own.ranges)).sum::<usize>()
                );
                assert!(table.holders.values().all(|own| own.ranges.len() <= RANGES_MAX));
            }
        }
    }
}
