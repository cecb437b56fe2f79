//! The memory of channels: their limits, and the row events that they hold.
//!
//! The limits are in units of [`crate::progress::Unit::cost`], which includes the memory for applying the events.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use tidewater_resource::internal::memory::{Class, Consumer, budget};

static EVENT_BYTES: LazyLock<Arc<EventBytes>> = LazyLock::new(|| {
    let bytes = Arc::new(EventBytes(AtomicU64::new(0)));
    budget().register("replication queues", Class::Reserved, Arc::<EventBytes>::downgrade(&bytes));
    bytes
});

/// For the units that are queued or being applied. A larger unit has the queue to itself.
pub(crate) fn queue_cost() -> usize {
    budget().share(32, 8 << 20, 96 << 20) as usize
}

/// A batch takes no further unit once it needs this much.
pub(crate) fn batch_cost() -> usize {
    budget().share(256, 1 << 20, 8 << 20) as usize
}

/// A transaction that needs more goes to disk, whatever `TRANSACTION_MEMORY_LIMIT` says.
pub(crate) fn transaction_cost_max() -> usize {
    budget().share(32, 8 << 20, 512 << 20) as usize
}

/// Bytes of row events, which are reported to the budget until this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Charge(u64);

impl Charge {
    pub(crate) fn add(&mut self, bytes: usize) {
        self.0 += bytes as u64;
        EVENT_BYTES.0.fetch_add(bytes as u64, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        EVENT_BYTES.0.fetch_sub(self.0, Relaxed);
    }
}

struct EventBytes(AtomicU64);

impl Consumer for EventBytes {
    fn bytes(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
