//! Keeps sessions within the memory budget of the process.
//!
//! As memory runs short, operators spill (see the executor's pool), then new work waits in the [`queue`], and at last
//! the largest holders are canceled ([`cancel`]). A command that is large enough to matter reserves its [`cost`] before
//! it is parsed. What a session keeps between statements is charged to its [`Holdings`].

mod cancel;
mod cost;
mod holdings;
mod queue;

use std::sync::Arc;

use tidewater_executor::internal::Pool;
use tidewater_resource::internal::memory::Budget;

pub(crate) use cancel::Canceller;
pub use cost::CommandCost;
pub(crate) use holdings::Holdings;
pub(crate) use queue::Queue;
pub use queue::{Grant, MemoryWait};

/// The memory of all sessions of a node.
pub(crate) struct SessionMemory {
    pub(crate) pool: Arc<Pool>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) canceller: Canceller,
}

impl SessionMemory {
    pub(crate) fn new(budget: &'static Budget) -> Self {
        let pool = Pool::new("sessions", u64::MAX, budget);
        Self { queue: Arc::new(Queue::new(Arc::clone(&pool))), pool, canceller: Canceller::default() }
    }
}

/// Whether sessions that hold this much are a cause of the pressure. Otherwise waiting for them, or canceling them,
/// would not help: the memory is the storage engine's, or that of the program that embeds the database.
fn is_significant(pool: &Pool, bytes: u64) -> bool {
    bytes >= pool.limit() / 64
}
