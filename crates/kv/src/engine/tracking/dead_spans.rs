//! Remembers key ranges in which every row is deleted, so that scans can seek past them.
//!
//! Deleted rows stay until garbage collection, and each read from the front of a queue would step over all of them. A
//! write that deletes many, or a scan that has passed many, reports the range. A [`Verifier`] reads it, so
//! reports need not be accurate.
//!
//! # Invariants
//! * **A write cuts its rows out of the spans before it is visible.**
//! * **No write escapes a verification.** The range is first entered as unverified, so that new writes cut it. Earlier
//!   writes are then waited for, so that the verifying snapshot contains them.
//! * **A span serves only snapshots taken after its verification**, at timestamps that see all its deletions.
//!
//! Removing records needs no cut: garbage collection removes a deletion together with the versions below it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use tidewater_codec::{TimeStamp, mvcc::WriteType};
use tokio::time::{Duration, Instant};

use crate::error::CommandError;
use crate::mvcc::{Direction, split_ts, write_head};
use crate::{Cf, IteratorOptions, Snapshot, WriteBatch, WriteOp};

const SPANS_MAX: usize = 4096;
/// A write that deletes this many rows of one table or index reports them.
const DELETIONS_REPORTED_MIN: usize = 128;
/// A verification ends after this many records, or this many live rows.
const RECORDS_MAX: usize = 1 << 20;
const LIVE_ROWS_MAX: usize = 64;
/// How long a verification waits for writes in progress. New writes wait behind it.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
/// Adjacent spans stay separate for this long, so that running transactions can still use the older one.
const MERGE_DELAY: Duration = Duration::from_secs(2);
const UNVERIFIED: u64 = u64::MAX;

pub(super) type KeyRange = std::ops::Range<Vec<u8>>;

#[derive(Default)]
pub(super) struct DeadSpans {
    spans: RwLock<Spans>,
    /// The number of verifications.
    epoch: AtomicU64,
    /// Shared by the batches in progress.
    writes: RwLock<()>,
    /// Shared by the ingestions in progress, which take too long to wait for.
    ingestions: RwLock<()>,
}

/// Disjoint spans by their first key.
#[derive(Default)]
struct Spans(BTreeMap<Vec<u8>, Span>);

struct Span {
    end: Vec<u8>,
    /// The newest deletion.
    deleted_ts: TimeStamp,
    epoch: u64,
    /// A scan has skipped it since the last eviction.
    is_used: AtomicBool,
}

impl DeadSpans {
    /// To be read before a snapshot is taken.
    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// Cuts out the rows of a batch. The guard must be held until the batch is visible.
    pub(super) fn begin_write(&self, batch: &WriteBatch) -> RwLockReadGuard<'_, ()> {
        let guard = self.writes.read();
        self.cut(&mut batch.ops().iter().filter_map(|op| match op {
            WriteOp::Put { cf: Cf::Write, key, value } => Some((&key[..], &value[..])),
            WriteOp::Put { .. } | WriteOp::Delete { .. } => None,
        }));
        guard
    }

    /// Like [`Self::begin_write`], for the records of a file.
    pub(super) fn begin_ingestion(
        &self,
        records: &mut dyn Iterator<Item = (&[u8], &[u8])>,
    ) -> RwLockReadGuard<'_, ()> {
        let guard = self.ingestions.read();
        self.cut(records);
        guard
    }

    fn cut(&self, records: &mut dyn Iterator<Item = (&[u8], &[u8])>) {
        if self.spans.read().0.is_empty() {
            return;
        }
        for (key, record) in records {
            if let (Ok((key, _)), Ok(WriteType::Put) | Err(_)) = (split_ts(key), write_head(record)) {
                let is_inside = self.spans.read().containing(key).is_some();
                if is_inside {
                    self.spans.write().cut(key);
                }
            }
        }
    }

    /// See [`Snapshot::skip_deleted`].
    pub(super) fn skip(
        &self,
        key: &[u8],
        direction: Direction,
        read_ts: TimeStamp,
        epoch: u64,
    ) -> Option<Vec<u8>> {
        let spans = self.spans.read();
        let (mut next, mut reached) = (spans.containing(key), None);
        while let Some((start, span)) =
            next.filter(|(_, span)| span.epoch <= epoch && span.deleted_ts <= read_ts)
        {
            span.is_used.store(true, Ordering::Relaxed);
            (next, reached) = match direction {
                Direction::Forward => (spans.0.get_key_value(&span.end), Some(&span.end)),
                Direction::Backward => {
                    let previous = spans.0.range::<[u8], _>((Unbounded, Excluded(&start[..]))).next_back();
                    (previous.filter(|(_, previous)| previous.end == *start), Some(start))
                }
            };
        }
        reached.cloned()
    }

    /// The keys between a reported range and the previous span of its table or index. If they are dead too, the batches
    /// of a purge form one span.
    fn gap_before(&self, start: &[u8]) -> Option<KeyRange> {
        let spans = self.spans.read();
        let (_, previous) = spans.0.range::<[u8], _>((Unbounded, Excluded(start))).next_back()?;
        (previous.end[..] < *start && scope(&previous.end) == scope(start))
            .then(|| previous.end.clone()..start.to_vec())
    }

    /// Adds the parts of a range that have no live row. Only one verification may run at a time.
    fn verify(&self, range: &KeyRange, snapshot: &dyn Fn() -> Arc<dyn Snapshot>) {
        let gaps = self.spans.write().fill_gaps(range);
        if gaps.is_empty() {
            return;
        }
        let is_drained =
            self.ingestions.try_write().is_some() && self.writes.try_write_for(DRAIN_TIMEOUT).is_some();
        // Scans report unreadable data themselves.
        let dead = if is_drained { find_dead(&*snapshot(), gaps).unwrap_or_default() } else { Vec::new() };
        let mut spans = self.spans.write();
        let epoch = self.epoch.fetch_add(1, Ordering::SeqCst) + 1;
        for uncut in spans.take_unverified(range) {
            let first = dead.partition_point(|(run, _)| run.end <= uncut.start);
            for (run, deleted_ts) in dead[first..].iter().take_while(|(run, _)| run.start < uncut.end) {
                let (start, end) =
                    (std::cmp::max(&run.start, &uncut.start), std::cmp::min(&run.end, &uncut.end));
                spans.insert(start.clone()..end.clone(), *deleted_ts, epoch);
            }
        }
    }
}

impl Spans {
    fn containing(&self, key: &[u8]) -> Option<(&Vec<u8>, &Span)> {
        self.0
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
            .filter(|(_, span)| *key < span.end[..])
    }

    fn insert(&mut self, range: KeyRange, deleted_ts: TimeStamp, epoch: u64) {
        if self.0.len() >= SPANS_MAX {
            while self.0.len() > SPANS_MAX / 2 {
                self.0.retain(|_, span| std::mem::take(span.is_used.get_mut()));
            }
        }
        if range.start < range.end {
            debug_assert!(
                self.0.range(..range.end.clone()).next_back().is_none_or(|(_, span)| span.end <= range.start),
                "spans are disjoint"
            );
            self.0.insert(
                range.start,
                Span { end: range.end, deleted_ts, epoch, is_used: AtomicBool::new(false) },
            );
        }
    }

    fn cut(&mut self, key: &[u8]) {
        let start = self.containing(key).map(|(start, _)| start.clone());
        if let Some((start, span)) = start.and_then(|start| self.0.remove_entry(&start)) {
            self.insert(start..key.to_vec(), span.deleted_ts, span.epoch);
            self.insert(after_versions(key)..span.end, span.deleted_ts, span.epoch);
        }
    }

    /// Enters the unknown parts of a range as unverified, and returns them.
    fn fill_gaps(&mut self, range: &KeyRange) -> Vec<KeyRange> {
        let mut gaps = Vec::new();
        let mut from = self.containing(&range.start).map_or(&range.start, |(_, span)| &span.end);
        for (start, span) in self.0.range(from.clone()..).take_while(|(start, _)| **start < range.end) {
            if from < start {
                gaps.push(from.clone()..start.clone());
            }
            from = &span.end;
        }
        if *from < range.end {
            gaps.push(from.clone()..range.end.clone());
        }
        for gap in &gaps {
            self.insert(gap.clone(), TimeStamp::MAX, UNVERIFIED);
        }
        gaps
    }

    fn take_unverified(&mut self, range: &KeyRange) -> Vec<KeyRange> {
        let unverified = self.0.range(range.clone()).filter(|(_, span)| span.epoch == UNVERIFIED);
        let taken: Vec<_> = unverified.map(|(start, span)| start.clone()..span.end.clone()).collect();
        for range in &taken {
            self.0.remove(&range.start);
        }
        taken
    }

    /// Merges adjacent spans that were verified up to `epoch`.
    fn merge(&mut self, epoch: u64) {
        let mut spans: Vec<_> = std::mem::take(&mut self.0).into_iter().collect();
        spans.dedup_by(|(start, next), (_, span)| {
            let merges = span.end == *start && span.epoch.max(next.epoch) <= epoch;
            if merges {
                span.end = std::mem::take(&mut next.end);
                span.deleted_ts = span.deleted_ts.max(next.deleted_ts);
                span.epoch = span.epoch.max(next.epoch);
            }
            merges
        });
        self.0.extend(spans);
    }
}

/// The long runs of deletions in a batch.
pub(super) fn runs_of_deletions(batch: &WriteBatch) -> Vec<KeyRange> {
    let deleted = if batch.ops().len() < DELETIONS_REPORTED_MIN { Vec::new() } else { deleted_keys(batch) };
    let runs = deleted.chunk_by(|key, next| key < next && scope(key) == scope(next));
    let long = runs.filter(|run| run.len() >= DELETIONS_REPORTED_MIN);
    long.map(|run| run[0].to_vec()..after_versions(run[run.len() - 1])).collect()
}

/// The whole tables and indexes in which a batch deletes a row.
pub(super) fn scopes_with_deletions(batch: &WriteBatch) -> Vec<KeyRange> {
    let mut scopes: Vec<_> = deleted_keys(batch).into_iter().map(scope).collect();
    scopes.dedup();
    scopes.into_iter().map(|scope| scope.to_vec()..after_versions(scope)).collect()
}

fn deleted_keys(batch: &WriteBatch) -> Vec<&[u8]> {
    let deleted = batch.ops().iter().filter_map(|op| match op {
        WriteOp::Put { cf: Cf::Write, key, value } if matches!(write_head(value), Ok(WriteType::Delete)) => {
            Some(split_ts(key).ok()?.0)
        }
        WriteOp::Put { .. } | WriteOp::Delete { .. } => None,
    });
    deleted.collect()
}

/// The part of a data key that identifies the rows of a table or the entries of an index.
fn scope(key: &[u8]) -> &[u8] {
    const ROW_PREFIX_LEN: usize = 13;
    const INDEX_PREFIX_LEN: usize = 22;
    let len = if key.get(ROW_PREFIX_LEN - 1) == Some(&b'i') { INDEX_PREFIX_LEN } else { ROW_PREFIX_LEN };
    &key[..len.min(key.len())]
}

/// A key between the versions of `key` and the next data key. No data key is a prefix of another.
fn after_versions(key: &[u8]) -> Vec<u8> {
    [key, &[0xff; size_of::<u64>() + 1]].concat()
}

/// The parts of `gaps` without a live row, in order, each with its newest deletion.
fn find_dead(
    snapshot: &dyn Snapshot,
    gaps: Vec<KeyRange>,
) -> Result<Vec<(KeyRange, TimeStamp)>, CommandError> {
    let (mut dead, mut decided, mut records, mut live_rows) = (Vec::new(), Vec::<u8>::new(), 0, 0);
    for KeyRange { mut start, end } in gaps {
        let mut cursor =
            snapshot.iterator(Cf::Write, IteratorOptions::range(start.clone(), Some(end.clone())));
        let mut deleted_ts = TimeStamp::ZERO;
        cursor.seek(&start)?;
        while cursor.valid() {
            let (key, commit_ts) = split_ts(cursor.key())?;
            records += 1;
            if records > RECORDS_MAX || live_rows > LIVE_ROWS_MAX {
                dead.push((start..key.to_vec(), deleted_ts));
                return Ok(dead);
            }
            match write_head(cursor.value())? {
                _ if key == decided => {}
                WriteType::Lock | WriteType::Rollback => {}
                WriteType::Delete => {
                    deleted_ts = deleted_ts.max(commit_ts);
                    key.clone_into(&mut decided);
                }
                WriteType::Put => {
                    if !deleted_ts.is_zero() {
                        dead.push((start..key.to_vec(), deleted_ts));
                    }
                    (start, deleted_ts, live_rows) = (after_versions(key), TimeStamp::ZERO, live_rows + 1);
                    cursor.seek(&start)?;
                    continue;
                }
            }
            cursor.next()?;
        }
        dead.push((start..end, deleted_ts));
    }
    Ok(dead)
}

/// Turns reports into spans, and merges those from time to time.
pub(super) struct Verifier {
    merged_at: Instant,
    epoch_then: u64,
}

impl Verifier {
    pub(super) fn new() -> Self {
        Self { merged_at: Instant::now(), epoch_then: 0 }
    }

    pub(super) fn verify(
        &mut self,
        spans: &DeadSpans,
        range: &KeyRange,
        snapshot: &dyn Fn() -> Arc<dyn Snapshot>,
    ) {
        spans.verify(range, snapshot);
        if let Some(gap) = spans.gap_before(&range.start) {
            spans.verify(&gap, snapshot);
        }
        if self.merged_at.elapsed() >= MERGE_DELAY {
            spans.spans.write().merge(self.epoch_then);
            (self.merged_at, self.epoch_then) = (Instant::now(), spans.epoch());
        }
    }
}

#[cfg(test)]
mod tests;
