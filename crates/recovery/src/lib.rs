//! Verifies and salvages the files of a stopped server, and backups, and recovers a cluster that has lost a majority.
//!
//! Sits above `embedded`. `kv`, `pd`, `raft` and `backup` each read their own files; this crate combines their
//! findings, translates lost keys into table names, and turns what is left into a database that starts.
//!
//! # Invariants
//! * **Only applying a plan modifies an existing directory.** A data directory that is in use is refused.
//! * **Every possible loss is reported**, by table where the keys are known.
//! * **An incomplete copy does not start**: its placement driver's log is written after the data is durable.
//!
//! # Tour
//! [`check`](check()) and [`salvage`](salvage()) both block the thread and return a [`Report`]. `schema` maps keys to
//! tables; `repair` restores definitions, counters and indexes in a copy. `stores` plans and applies the recovery
//! of surviving stores, and `tables` repairs the running cluster afterwards.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let refusal = tidewater_recovery::check(directory.path()).unwrap_err();
//! assert!(matches!(refusal, tidewater_recovery::RecoveryError::NoData(_)));
//! # Ok::<(), std::io::Error>(())
//! ```

mod check;
mod convert;
mod error;
#[doc(hidden)]
pub mod internal;
mod pd;
mod repair;
mod report;
mod salvage;
mod schema;
mod stores;
mod tables;
#[cfg(test)]
mod tests;

pub use check::check;
pub use error::RecoveryError;
pub use report::{Problem, Report};
pub use salvage::salvage;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
