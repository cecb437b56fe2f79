//! Verifies and salvages the files of a stopped server, and backups.
//!
//! Sits above `embedded`. `kv`, `pd`, `raft` and `backup` each read their own files; this crate combines their findings,
//! translates lost keys into table names, and turns what is left into a database that starts.
//!
//! # Invariants
//! * **The source is never modified.** A data directory that is in use is refused.
//! * **Every possible loss is reported**, by table where the keys are known.
//! * **An incomplete copy does not start**: its placement driver's log is written after the data is durable.
//!
//! # Tour
//! [`check`](check()) and [`salvage`](salvage()) both block the thread and return a [`Report`]. `schema` maps keys to
//! tables; `repair` restores definitions, counters and indexes in a copy.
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
#[cfg(test)]
mod tests;

pub use check::check;
pub use error::RecoveryError;
pub use report::{Problem, Report};
pub use salvage::salvage;
