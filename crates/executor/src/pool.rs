//! The connection between a tree of memory trackers and the budget of the process.
//!
//! The budget measures the process at intervals. What the trackers have charged since the last measurement is
//! subtracted from its room, so that statements that grow at the same time see each other at once.
//!
//! Spilling copies rows before it frees them, so as much as is charged counts as taken a second time. An operator
//! spills when it would hold more than half of what is free beyond that. One operator thus gets a quarter of the memory
//! and any number of them half, without knowing of each other (Choudhury and Hahne, "Dynamic queue length thresholds
//! for shared-memory packet switches", 1998).

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tidewater_resource::internal::memory::{Budget, Class, Consumer, Pressure};

use crate::memory::MemoryTracker;

/// No operator spills less than this for the sake of the budget: its buffers for spilling would be larger.
pub(crate) const SPILL_BYTES_MIN: u64 = 64 << 10;
/// One statement may plan its prefetching and caches with this fraction of the free memory.
const SHARE_DIVISOR: u64 = 8;

/// The memory of one kind of work, such as all sessions.
#[derive(Debug)]
pub struct Pool {
    tracker: MemoryTracker,
    headroom: Arc<Headroom>,
}

impl Pool {
    /// Creates a root tracker with a quota, and registers it with the budget under this name.
    pub fn new(name: &'static str, quota: u64, budget: &'static Budget) -> Arc<Self> {
        let headroom = Arc::new(Headroom {
            budget,
            measured: AtomicU64::new(u64::MAX),
            consumed_then: AtomicU64::new(0),
            promised: AtomicU64::new(0),
        });
        let tracker = MemoryTracker::with_headroom(name, quota, Arc::clone(&headroom));
        let pool = Arc::new(Self { tracker, headroom });
        budget.register(name, Class::Work, Arc::<Self>::downgrade(&pool));
        pool
    }

    /// The root of the trackers.
    pub fn tracker(&self) -> &MemoryTracker {
        &self.tracker
    }

    /// The budget of the process.
    #[inline]
    pub fn budget(&self) -> &'static Budget {
        self.headroom.budget
    }

    /// The use of the process at which work is canceled.
    pub fn limit(&self) -> u64 {
        self.headroom.limit()
    }

    /// The bytes that can be allocated before work has to spill, including those that are promised.
    pub fn free(&self) -> u64 {
        let (measured, growth) = self.headroom.measured_and_growth(self.tracker.consumed());
        measured.saturating_sub(growth)
    }

    /// Keeps operators away from bytes that other work is about to allocate.
    pub fn set_promised(&self, bytes: u64) {
        self.headroom.promised.store(bytes, Relaxed);
    }
}

impl Consumer for Pool {
    fn bytes(&self) -> u64 {
        self.tracker.consumed()
    }
}

/// What the budget leaves to a root tracker. `consumed` is always that of the root.
pub(crate) struct Headroom {
    budget: &'static Budget,
    /// The budget's room when it last changed, and the root's charge at that time.
    measured: AtomicU64,
    consumed_then: AtomicU64,
    promised: AtomicU64,
}

impl Headroom {
    fn limit(&self) -> u64 {
        self.budget.threshold(Pressure::Cancel)
    }

    /// Racing callers may pair values of consecutive measurements, which the next one corrects.
    fn measured_and_growth(&self, consumed: u64) -> (u64, u64) {
        let measured = self.budget.room();
        if self.measured.load(Relaxed) != measured {
            self.consumed_then.store(consumed, Relaxed);
            self.measured.store(measured, Relaxed);
        }
        (measured, consumed.saturating_sub(self.consumed_then.load(Relaxed)))
    }

    fn unpromised(&self, consumed: u64) -> u64 {
        let (measured, growth) = self.measured_and_growth(consumed);
        measured.saturating_sub(growth).saturating_sub(self.promised.load(Relaxed))
    }

    /// What an operator may always hold. With less it would make little progress between spills.
    fn floor(&self) -> u64 {
        (self.limit() / 256).clamp(SPILL_BYTES_MIN, 16 << 20)
    }

    /// The bytes that one statement may plan with.
    pub(crate) fn share(&self, consumed: u64) -> u64 {
        match self.budget.limit() {
            Some(_) => (self.unpromised(consumed) / SHARE_DIVISOR).max(self.floor()),
            None => u64::MAX,
        }
    }

    /// Whether an operator that needs `bytes` in all has to spill.
    pub(crate) fn is_too_much(&self, consumed: u64, bytes: u64) -> bool {
        bytes > self.floor()
            && (self.budget.pressure() >= Pressure::Spill
                || bytes > self.unpromised(consumed).saturating_sub(consumed) / 2)
    }

    /// Whether work that can be put off may take `bytes`. It has no floor, since it need not make progress.
    pub(crate) fn can_spare(&self, consumed: u64, bytes: u64) -> bool {
        self.budget.pressure() < Pressure::Spill
            && bytes <= self.unpromised(consumed).saturating_sub(consumed) / 2
    }

    /// Whether `bytes` that are no longer growing are worth writing out.
    pub(crate) fn wants_back(&self, bytes: u64) -> bool {
        self.budget.pressure() >= Pressure::Spill && bytes > self.floor()
    }

    /// Whether the charges since the last measurement alone would take the process to its limit.
    pub(crate) fn is_exhausted(&self, consumed: u64) -> bool {
        let (measured, growth) = self.measured_and_growth(consumed);
        growth > measured.saturating_add(self.limit() / 8)
    }

    /// Whether the process is at its limit, and the trackers hold a good part of it.
    pub(crate) fn is_at_fault(&self, consumed: u64) -> bool {
        self.budget.pressure() >= Pressure::Cancel && consumed > self.limit() / 16
    }

    /// The error for a charge that the budget has no room for.
    pub(crate) fn refusal(&self, tracker: &str, consumed: u64) -> crate::ExecError {
        let message = format!(
            "Your query has been cancelled because the process reached its memory limit of {} bytes while {tracker} \
             held {consumed} bytes",
            self.limit()
        );
        tidewater_types::SqlError::new(tidewater_types::ErrorCode::MemoryExceedForQuery, message).into()
    }
}

impl fmt::Debug for Headroom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Headroom").field("measured", &self.measured).finish_non_exhaustive()
    }
}
