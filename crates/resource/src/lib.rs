//! Rate limits and CPU priorities for SQL nodes and stores.
//!
//! Floor 1. Work is charged after it has run, and then waits until its debt is paid.
//!
//! # Invariants
//! * **A waiter holds nothing.** Dropping a wait, or not polling it, delays no other work.
//! * **Waiters become ready in the order of their charges**, and every rank keeps a share, so nothing starves.
//! * **There are no tasks here, and no thread but the memory governor**, which only a program or the embedded
//!   database starts. All time comes from `tokio::time`.
//!
//! ```
//! let bucket = tidewater_resource::TokenBucket::default();
//! bucket.set_rate(Some(100.0));
//! assert!(bucket.charge(10.0).is_none());
//! assert!(bucket.charge(1000.0).is_some());
//! ```

mod bucket;
#[doc(hidden)]
pub mod internal;
mod lane;
mod scheduler;
mod share;

pub use bucket::{Debt, TokenBucket};
pub use lane::Lane;
pub use scheduler::{Priority, Scheduler};
pub use share::fair_share;
