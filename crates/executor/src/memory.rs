//! Memory accounting: a tree of trackers (server → session → operator), each with an optional quota.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::error::ExecError;
use crate::pool::{Headroom, SPILL_BYTES_MIN};

/// Smaller charges do not consult the budget, so that small statements never do.
const BUDGETED_CHARGE_BYTES: u64 = 16 << 10;

/// One node of the accounting tree. Cloning shares the node.
#[derive(Clone, Debug)]
pub struct MemoryTracker(Arc<TrackerNode>);

#[derive(Debug)]
struct TrackerNode {
    label: String,
    /// Bytes; `u64::MAX` means no limit.
    quota: AtomicU64,
    consumed: AtomicU64,
    consumed_max: AtomicU64,
    /// What happens when the quota is passed; without it the charge is refused.
    overflow: OnceLock<Overflow>,
    parent: Option<MemoryTracker>,
    /// Only the root of a [`Pool`](crate::pool::Pool) has one.
    headroom: Option<Arc<Headroom>>,
}

/// Called with the tracker whose quota was passed; tells whether the charge stands.
struct Overflow(Box<dyn Fn(&MemoryTracker) -> bool + Send + Sync>);

impl fmt::Debug for Overflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Overflow")
    }
}

impl MemoryTracker {
    /// A root without a limit.
    pub fn unlimited(label: impl Into<String>) -> MemoryTracker {
        MemoryTracker::with_quota(label, u64::MAX)
    }

    /// A root with a limit in bytes.
    pub fn with_quota(label: impl Into<String>, quota: u64) -> MemoryTracker {
        MemoryTracker::node(label.into(), quota, None, None)
    }

    /// A child: what it consumes counts for all its ancestors.
    pub fn child(&self, label: impl Into<String>) -> MemoryTracker {
        MemoryTracker::node(label.into(), u64::MAX, Some(self.clone()), None)
    }

    /// A child with a quota of its own.
    pub fn child_with_quota(&self, label: impl Into<String>, quota: u64) -> MemoryTracker {
        MemoryTracker::node(label.into(), quota, Some(self.clone()), None)
    }

    pub(crate) fn with_headroom(label: &str, quota: u64, headroom: Arc<Headroom>) -> MemoryTracker {
        MemoryTracker::node(label.to_owned(), quota, None, Some(headroom))
    }

    fn node(
        label: String,
        quota: u64,
        parent: Option<MemoryTracker>,
        headroom: Option<Arc<Headroom>>,
    ) -> MemoryTracker {
        MemoryTracker(Arc::new(TrackerNode {
            label,
            quota: AtomicU64::new(quota),
            consumed: AtomicU64::new(0),
            consumed_max: AtomicU64::new(0),
            overflow: OnceLock::new(),
            parent,
            headroom,
        }))
    }

    /// This tracker and its ancestors.
    fn chain(&self) -> impl Iterator<Item = &MemoryTracker> {
        std::iter::successors(Some(self), |tracker| tracker.0.parent.as_ref())
    }

    pub(crate) fn root(&self) -> &MemoryTracker {
        self.chain().last().unwrap_or(self)
    }

    /// The headroom of the root, and the root's charge.
    pub(crate) fn headroom(&self) -> Option<(&Headroom, u64)> {
        self.chain().find_map(|tracker| Some((tracker.0.headroom.as_deref()?, tracker.consumed())))
    }

    /// Changes the quota (`SET tidb_mem_quota_query`).
    pub fn set_quota(&self, quota: u64) {
        self.0.quota.store(quota, Ordering::Relaxed);
    }

    /// Has `handler` decide about charges that pass the quota: with `true` they stand all the same. The last to ask
    /// need not be the one that holds too much. Only the first handler counts.
    ///
    /// The handler runs within [`MemoryTracker::consume`] and must be quick.
    pub fn on_overflow(&self, handler: impl Fn(&MemoryTracker) -> bool + Send + Sync + 'static) {
        let _ = self.0.overflow.set(Overflow(Box::new(handler)));
    }

    /// The name given at creation.
    pub fn label(&self) -> &str {
        &self.0.label
    }

    /// Bytes in use.
    pub fn consumed(&self) -> u64 {
        self.0.consumed.load(Ordering::Relaxed)
    }

    /// The most bytes that were in use at one time.
    pub fn consumed_max(&self) -> u64 {
        self.0.consumed_max.load(Ordering::Relaxed)
    }

    /// Restarts [`Self::consumed_max`] from the bytes now in use.
    pub fn reset_max(&self) {
        self.0.consumed_max.store(self.consumed(), Ordering::Relaxed);
    }

    /// Bytes that can be charged before a quota, this one's or an ancestor's, is passed. In a server, it is at most
    /// one statement's share of the free memory.
    pub fn room(&self) -> u64 {
        quota_room(self).min(budget_share(self))
    }

    /// Charges `bytes` here and in all ancestors; on a passed quota nothing stays charged.
    pub fn consume(&self, bytes: u64) -> Result<(), ExecError> {
        let mut node = Some(self);
        while let Some(tracker) = node {
            let consumed = tracker.0.consumed.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
            let quota = tracker.0.quota.load(Ordering::Relaxed);
            if consumed > quota {
                let stands = tracker.0.overflow.get().is_some_and(|overflow| (overflow.0)(tracker));
                if !stands {
                    self.release_up_to(bytes, tracker);
                    return Err(ExecError::QuotaExceeded {
                        tracker: tracker.0.label.clone(),
                        quota,
                        consumed,
                    });
                }
            }
            if bytes >= BUDGETED_CHARGE_BYTES
                && let Err(error) = tracker.check_budget(consumed)
            {
                self.release_up_to(bytes, tracker);
                return Err(error);
            }
            tracker.0.consumed_max.fetch_max(consumed, Ordering::Relaxed);
            node = tracker.0.parent.as_ref();
        }
        Ok(())
    }

    /// An overflow handler chooses whom to cancel. Without one, the charge that finds the process full fails.
    fn check_budget(&self, consumed: u64) -> Result<(), ExecError> {
        let Some(headroom) = &self.0.headroom else { return Ok(()) };
        let is_exhausted = headroom.is_exhausted(consumed);
        let stands = match self.0.overflow.get() {
            Some(overflow) => !is_exhausted || (overflow.0)(self),
            None => !is_exhausted && !headroom.is_at_fault(consumed),
        };
        if stands { Ok(()) } else { Err(headroom.refusal(self.label(), consumed)) }
    }

    /// Gives `bytes` back here and in all ancestors.
    pub fn release(&self, bytes: u64) {
        let mut node = Some(self);
        while let Some(tracker) = node {
            tracker.0.consumed.fetch_sub(bytes, Ordering::Relaxed);
            node = tracker.0.parent.as_ref();
        }
    }

    fn release_up_to(&self, bytes: u64, last: &MemoryTracker) {
        let mut node = Some(self);
        while let Some(tracker) = node {
            tracker.0.consumed.fetch_sub(bytes, Ordering::Relaxed);
            if Arc::ptr_eq(&tracker.0, &last.0) {
                return;
            }
            node = tracker.0.parent.as_ref();
        }
    }

    /// An empty reservation on this tracker.
    pub fn reservation(&self) -> MemoryReservation {
        MemoryReservation { tracker: self.clone(), bytes: 0 }
    }
}

/// The bytes that can be charged before a quota is passed, whatever memory the process has.
pub fn quota_room(tracker: &MemoryTracker) -> u64 {
    let room = |node: &MemoryTracker| node.0.quota.load(Ordering::Relaxed).saturating_sub(node.consumed());
    tracker.chain().map(room).min().unwrap_or(u64::MAX)
}

/// One statement's share of the free memory of the process; `u64::MAX` if the process has no limit.
pub fn budget_share(tracker: &MemoryTracker) -> u64 {
    tracker.headroom().map_or(u64::MAX, |(headroom, consumed)| headroom.share(consumed))
}

/// Bytes charged by one owner; they are given back when it is dropped, whatever happened.
#[derive(Debug)]
pub struct MemoryReservation {
    tracker: MemoryTracker,
    bytes: u64,
}

impl MemoryReservation {
    /// Charges more.
    pub fn grow(&mut self, bytes: usize) -> Result<(), ExecError> {
        self.tracker.consume(bytes as u64)?;
        self.bytes += bytes as u64;
        Ok(())
    }

    /// Moves the charge to a new reservation.
    pub(crate) fn take(&mut self) -> MemoryReservation {
        MemoryReservation { tracker: self.tracker.clone(), bytes: std::mem::take(&mut self.bytes) }
    }

    pub(crate) fn shrink(&mut self, bytes: usize) {
        self.tracker.release(bytes as u64);
        self.bytes -= bytes as u64;
    }

    /// Sets the charge to `bytes`.
    pub fn resize(&mut self, bytes: usize) -> Result<(), ExecError> {
        let bytes = bytes as u64;
        if bytes > self.bytes {
            self.tracker.consume(bytes - self.bytes)?;
        } else {
            self.tracker.release(self.bytes - bytes);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Whether `more` bytes would fill three quarters of a quota, of which this holds a share worth freeing, or take
    /// too much of the memory of the process. The last quarter of a quota is for what cannot spill.
    pub(crate) fn is_under_pressure(&self, more: u64) -> bool {
        let bytes = self.bytes + more;
        self.tracker.chain().any(|tracker| {
            let (quota, consumed) = (tracker.0.quota.load(Ordering::Relaxed), tracker.consumed());
            let headroom = tracker.0.headroom.as_ref().filter(|_| bytes > SPILL_BYTES_MIN);
            (consumed + more > quota / 4 * 3 && bytes > quota / 64)
                || headroom.is_some_and(|headroom| headroom.is_too_much(consumed, bytes))
        })
    }

    /// Whether the process is so short of memory that a finished result of this size should move to disk.
    pub(crate) fn is_wanted_back(&self) -> bool {
        self.bytes > SPILL_BYTES_MIN
            && self.tracker.headroom().is_some_and(|(headroom, _)| headroom.wants_back(self.bytes))
    }

    /// Gives all back.
    pub fn free(&mut self) {
        self.tracker.release(self.bytes);
        self.bytes = 0;
    }

    /// Bytes charged.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.free();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_holds_for_the_sum_of_the_children() {
        let root = MemoryTracker::with_quota("statement", 100);
        let (left, right) = (root.child("left"), root.child("right"));
        let mut on_left = left.reservation();
        let mut on_right = right.reservation();
        on_left.grow(60).unwrap();
        let error = on_right.grow(41).unwrap_err();
        assert!(matches!(error, ExecError::QuotaExceeded { quota: 100, consumed: 101, .. }), "{error}");
        // The refused charge left no trace, on no level.
        assert_eq!((root.consumed(), right.consumed()), (60, 0));
        on_right.grow(40).unwrap();
        on_left.resize(10).unwrap();
        assert_eq!((root.consumed(), root.consumed_max()), (50, 100));
        drop(on_left);
        drop(on_right);
        assert_eq!(root.consumed(), 0);
    }

    #[test]
    fn a_handler_decides_in_place_of_the_quota() {
        let root = MemoryTracker::with_quota("server", 100);
        let called = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&called);
        root.on_overflow(move |tracker| {
            count.fetch_max(tracker.consumed(), Ordering::Relaxed);
            tracker.consumed() < 110
        });
        let session = root.child("session");
        let mut taken = session.reservation();
        taken.grow(100).unwrap();
        assert_eq!(called.load(Ordering::Relaxed), 0);
        taken.grow(1).unwrap();
        assert_eq!((called.load(Ordering::Relaxed), root.consumed()), (101, 101));
        assert!(taken.grow(9).is_err());
        assert_eq!((taken.bytes(), root.consumed()), (101, 101));
    }
}
