//! Massively parallel processing: plan fragments run as tasks on the stores and exchange rows.
//!
//! Sits above `distsql`, whose readers are the scans of tasks, and below `session`.
//!
//! ```text
//!  SQL node                  Gather ── dispatches, renews the lease, finishes
//!                           ╱      ╲  pull
//!  fragment 0      join (store 1)   join (store 2)
//!                       │       ╳       │  pull
//!  fragment 1      scan (store 1)   scan (store 2)
//! ```
//!
//! # Invariants
//! * **A result is complete or an error.** Every stream ends with its row count, which the receiver checks.
//! * **Placement changes cost, never results.** A task reads its key ranges through a transactional client, which
//!   resolves locks and follows regions to other stores.
//! * **Rows move only against credit**, and a stalled receiver never starves another one.
//! * **A query is admitted by all its stores before any task runs**, and ends when its SQL node stops renewing it.
//! * **No threads, files or wall clock** unless configured, so simulation stays deterministic.
//!
//! # Tour
//! [`MppStatement`] builds the operator that runs an MPP subtree, and [`MppStore`] runs the tasks. `wire` has the
//! messages, `encode` and `decode` translate plans, and `outbox` and `inbox` are the two ends of an exchange.

mod client;
mod decode;
mod encode;
mod error;
mod inbox;
mod leaves;
mod outbox;
mod store;
mod wire;

pub use client::{MppClient, MppStatement, TaskRecord};
pub use store::{MppConfig, MppStore};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
