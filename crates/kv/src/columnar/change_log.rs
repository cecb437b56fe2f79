//! The writers' side of a part: committed versions that no reader has looked at yet.
//!
//! A change is logged *before* it is visible. That is safe because a reader at or above its commit timestamp is stopped
//! by the transaction's lock, in memory or in the engine, until the write has finished.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::TimeStamp;

use super::Span;
use crate::mvcc::data_range;

/// The memory of a change without its key and row, in the log or in the delta.
pub(super) const CHANGE_BYTES: usize = 96;

pub(super) struct ChangeLog {
    pub(super) id: u64,
    pub(super) span: Span,
    /// `span` as engine keys.
    pub(super) lower: Vec<u8>,
    pub(super) upper: Vec<u8>,
    pub(super) budget: Arc<Budget>,
    is_void: AtomicBool,
    /// Writers no longer feed it. It remains valid for the snapshots taken before.
    is_retired: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pending: Vec<Change>,
    next_sequence: u64,
    /// These two include what has moved to the delta.
    count: usize,
    bytes: usize,
}

/// A committed put or delete.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) key: Arc<[u8]>,
    pub(super) commit_ts: TimeStamp,
    pub(super) content: Content,
    /// Held until the engine has the change.
    pub(super) write: Weak<()>,
}

#[derive(Clone)]
pub(super) enum Content {
    Row(Bytes),
    Deleted,
    /// To be read from the engine: the row is long, memory was short, or the store has restarted.
    Stored,
}

/// The limits of all logs and deltas of a store.
pub(super) struct Budget {
    bytes: AtomicUsize,
    bytes_max: usize,
    /// Counts the writes to all logs, including void ones.
    writes: AtomicUsize,
    /// For each part. Beyond this, reading rows is faster than reading the delta.
    changes_max: usize,
}

/// How much of the [`Budget`] is used. Each level includes the measures of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pressure {
    Low,
    /// Only keys are logged, and the parts with the most changes are rebuilt.
    Elevated,
    /// Rebuilding takes more CPU time.
    High,
    /// Deltas do not grow.
    Critical,
    /// A write voids its part.
    Exhausted,
}

impl ChangeLog {
    pub(super) fn new(id: u64, span: Span, budget: &Arc<Budget>) -> Arc<Self> {
        let (lower, upper) = data_range(&span.start, &span.end);
        let (is_void, is_retired, state) = Default::default();
        Arc::new(Self { id, span, lower, upper, budget: Arc::clone(budget), is_void, is_retired, state })
    }

    pub(super) fn restore(&self, changes: Vec<Change>, next_sequence: u64) {
        self.append(&changes);
        self.state.lock().next_sequence = next_sequence;
    }

    /// Returns the sequence number under which to persist the changes, or `None` if the log is void.
    pub(super) fn append(&self, changes: &[Change]) -> Option<u64> {
        self.budget.writes.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state.lock();
        if self.is_void()
            || state.count + changes.len() > self.budget.changes_max
            || self.budget.pressure() == Pressure::Exhausted
        {
            drop(state);
            self.void("overflow");
            return None;
        }
        let bytes = changes.iter().map(Change::bytes).sum();
        self.budget.bytes.fetch_add(bytes, Ordering::Relaxed);
        state.bytes += bytes;
        state.count += changes.len();
        state.pending.extend_from_slice(changes);
        state.next_sequence += 1;
        Some(state.next_sequence - 1)
    }

    /// Takes the pending changes if a reader at `read_ts` needs any. Later requests of a query thus find no work.
    pub(super) fn take(&self, read_ts: TimeStamp) -> Vec<Change> {
        let pending = &mut self.state.lock().pending;
        if pending.iter().any(|change| change.commit_ts <= read_ts) {
            std::mem::take(pending)
        } else {
            Vec::new()
        }
    }

    pub(super) fn put_back(&self, changes: Vec<Change>) {
        self.state.lock().pending.extend(changes);
    }

    /// Accounts for memory that the delta has taken and released.
    pub(super) fn account(&self, taken: usize, released: usize) {
        let mut state = self.state.lock();
        if !self.is_void() {
            state.bytes = state.bytes + taken - released;
            self.budget.bytes.fetch_add(taken, Ordering::Relaxed);
            self.budget.bytes.fetch_sub(released, Ordering::Relaxed);
        }
    }

    /// The number of changes since the log began.
    pub(super) fn count(&self) -> usize {
        self.state.lock().count
    }

    pub(super) fn pending_count(&self) -> usize {
        self.state.lock().pending.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Makes the part unusable. Its budget is released at once, or one overflow would void every part that is written.
    pub(super) fn void(&self, reason: &'static str) {
        let mut state = self.state.lock();
        if !self.is_void.swap(true, Ordering::SeqCst) {
            self.budget.bytes.fetch_sub(std::mem::take(&mut state.bytes), Ordering::Relaxed);
            state.pending = Vec::new();
            metrics::counter!("tidewater_kv_columnar_invalidated_files_total", "reason" => reason)
                .increment(1);
        }
    }

    pub(super) fn is_void(&self) -> bool {
        self.is_void.load(Ordering::SeqCst)
    }

    pub(super) fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
    }

    /// Whether it has followed every change up to now.
    pub(super) fn is_current(&self) -> bool {
        !self.is_void() && !self.is_retired.load(Ordering::SeqCst)
    }
}

impl Drop for ChangeLog {
    fn drop(&mut self) {
        self.budget.bytes.fetch_sub(self.state.get_mut().bytes, Ordering::Relaxed);
    }
}

impl Change {
    pub(super) fn stored(key: &[u8], commit_ts: TimeStamp) -> Self {
        Self { key: key.into(), commit_ts, content: Content::Stored, write: Weak::new() }
    }

    fn bytes(&self) -> usize {
        CHANGE_BYTES + self.key.len() + if let Content::Row(row) = &self.content { row.len() } else { 0 }
    }
}

impl Budget {
    pub(super) fn new(bytes_max: usize, changes_max: usize) -> Arc<Self> {
        Arc::new(Self { bytes: AtomicUsize::new(0), bytes_max, writes: AtomicUsize::new(0), changes_max })
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn writes(&self) -> usize {
        self.writes.load(Ordering::Relaxed)
    }

    pub(super) fn pressure(&self) -> Pressure {
        match self.bytes() / (self.bytes_max / 8) {
            0..=3 => Pressure::Low,
            4 | 5 => Pressure::Elevated,
            6 => Pressure::High,
            7 => Pressure::Critical,
            _ => Pressure::Exhausted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overflow_voids_one_log_and_releases_its_memory() {
        let budget = Budget::new(8 * (CHANGE_BYTES + 1), 100);
        let [large, small] = [1, 2].map(|id| ChangeLog::new(id, vec![1]..vec![9], &budget));
        let change = [Change::stored(&[5], TimeStamp::new(1))];
        assert_eq!(small.append(&change), Some(0));
        assert_eq!(std::iter::from_fn(|| large.append(&change)).count(), 7);
        assert!(large.is_void());
        assert_eq!(small.append(&change), Some(1));
        drop(small);
        assert_eq!(budget.bytes(), 0);
    }
}
