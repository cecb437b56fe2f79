//! The locks of a SQL node above the level of rows.
//!
//! Sits above `ddl` and `statement`, and below `session`.
//!
//! # Invariants
//! * **A session requests all its table locks at once**, so that LOCK TABLES statements cannot deadlock.
//! * **Table locks, claims and waits end when their value is dropped**, also in a cancelled statement.
//! * **Nothing here begins or ends a session's transaction.**
//!
//! # Tour
//! [`NodeLocks`] belongs to the node and [`SessionLocks`] to a session. [`tables_of`] and [`unclaimed_tables`] derive
//! from a plan what it must lock. A statement that cannot proceed at once creates a [`LockWaiter`].

mod cached_tables;
mod named_locks;
mod node;
mod plan_tables;
mod request;
mod restrictions;
mod session;
mod snapshot;
mod table_locks;
mod waits;

#[cfg(test)]
mod tests;

/// Items for other Tidewater crates. They are not part of the API promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::plan_tables::changed_tables;
    pub use crate::table_locks::no_table;
    pub use crate::table_locks::report::{TableAccess, TableWait};
    pub use crate::waits::NodeWaits;
}

pub use cached_tables::{CachedTables, cached_tables};
pub use node::NodeLocks;
pub use plan_tables::{TableUse, tables_of, unclaimed_tables};
pub use request::LockRequest;
pub use restrictions::check_locked_tables;
pub use session::{Admission, Blocked, Locked, SessionLocks};
pub use snapshot::{has_newer_tables, require_readable, snapshot_versions};
pub use table_locks::{Claim, Mode, TableLockInfo, TableName, Tables};
pub use waits::{LockReport, LockWaiter, MetadataWaits, PendingLock, StatementWait};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
