//! Change data capture: what a cluster has committed, in commit order.
//!
//! ```text
//!  stores ──► KeyFeed ──────────► sorter ──► ChangeStream
//!             keys of an interval   spills     transactions with typed rows, DDL in MySQL's syntax
//! ```
//!
//! # Invariants
//! * Applying the changes up to a resolved timestamp to the starting snapshot gives the snapshot at that timestamp.
//! * A consumer's whole position is one timestamp. Reading an interval again returns the same changes.
//! * Writers never wait for a consumer. One that falls behind garbage collection gets an error, never a gap.
//!
//! # Not included
//! Raw keys; ranges destroyed by garbage collection; and backfills that commit in the past, which write new indexes
//! and unpublished tables. A physical log built on [`KeyFeed`] must copy those when they become public.

mod branch;
mod ddl;
mod error;
mod event;
mod functions;
mod keys;
mod recent;
mod schema;
mod sorter;
mod stream;
mod unique;

pub use error::FeedError;
pub use event::{Event, RowChange, SchemaChange, Table};
pub use keys::{Interval, KeyFeed, Page};
pub use stream::ChangeStream;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use tidewater_expr::ScalarFunction;

    pub use crate::recent::{RecentCommits, RecentRows};
    pub use crate::stream::{limit_spill, set_extension_functions};
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
