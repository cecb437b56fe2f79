//! Events that are too frequent to look up the current meter. A thread counts them, and charges them with its CPU time.

use std::cell::Cell;

use crate::Usage;

thread_local! {
    /// These have no destructors, so an allocator can use them at any time.
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    static ENGINE_READS: Cell<u64> = const { Cell::new(0) };
}

/// Counts a heap allocation. It never allocates, so a global allocator can call it.
#[inline]
pub fn count_allocation() {
    ALLOCATIONS.set(ALLOCATIONS.get().wrapping_add(1));
}

/// Counts a lookup or a seek in the storage engine.
#[inline]
pub fn count_engine_read() {
    ENGINE_READS.set(ENGINE_READS.get().wrapping_add(1));
}

/// The events of one interval on a thread.
pub(crate) struct Events {
    allocations: u64,
    engine_reads: u64,
}

impl Events {
    /// Returns the events since the last call.
    #[inline]
    pub(crate) fn take() -> Self {
        Self { allocations: ALLOCATIONS.take(), engine_reads: ENGINE_READS.take() }
    }

    #[inline]
    pub(crate) fn add_to(&self, usage: &mut Usage) {
        usage.allocations += self.allocations;
        usage.engine_reads += self.engine_reads;
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::{Meter, unmetered};

    #[test]
    fn events_are_charged_to_the_current_meter_only() {
        let meter = Meter::default();
        count_allocation();
        block_on(meter.run(async {
            count_allocation();
            unmetered(async { count_engine_read() }).await;
            count_allocation();
            count_engine_read();
        }));
        count_engine_read();
        assert_eq!((meter.usage().allocations, meter.usage().engine_reads), (2, 1));
    }
}
