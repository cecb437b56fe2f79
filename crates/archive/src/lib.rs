//! Backup archives: full, incremental and log backups, and restores to a point in time.
//!
//! Sits above `session`. An archive is a set of *segments*. Each has data objects and a manifest, written last.
//!
//! ```text
//! full ──incremental──► ● ══log══► ══log══► ══log══►       restorable: each full, each ●, and any time in a log
//!                                      full ───┘
//! ```
//!
//! # Invariants
//! * **Every object is bound to its name and archive** by a checksum or, if encrypted, an authentication tag.
//! * **A restore reads and verifies all that it needs before it writes.**
//! * **Within a segment, all versions of a key are in one object**, so its objects can be applied in any order.
//! * **No backdated write is missed.** They are declined while log backup runs, and an incremental backup copies new
//!   tables and indexes completely.
//! * **Storage credentials appear in no output and in no backup.**
//! * **Nothing of an encrypted database is written in plain text**, unless the statement asks for that.

mod archive;
mod capture;
mod chain;
mod error;
#[doc(hidden)]
pub mod internal;
mod keys;
mod location;
mod log;
mod plan;
mod ranges;
mod scope;
mod seal;
mod sql;
mod storage;
mod time;
mod transfer;

pub use archive::is_archive;
pub use error::ArchiveError;
pub use location::Location;
pub use plan::RestorePlan;
pub use sql::register;
pub use time::parse_time;
