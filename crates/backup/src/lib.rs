//! A whole cluster at one timestamp, as a directory of checked files, and back.
//!
//! Sits above `txn`, through which everything is read and written: it knows keys and values, and neither tables nor
//! stores.
//!
//! # Invariants
//! * **A backup is the database as of one timestamp.** Garbage collection is held back as long as it is read. Raw keys
//!   have no versions: each page of them is as of its own moment.
//! * **Whoever was in a keyspace is in it again**: names keep their ids, which keys begin with.
//! * **A directory without a manifest is no backup.** The manifest is written last, and names every file with its
//!   length and its SHA-256.
//! * **Nothing is restored that is not what was backed up**: a file is checked as a whole before its first pair is
//!   written, and each block again.
//! * **The backup of an encrypted database is encrypted**, unless the caller explicitly asks for plain text.
//! * **A restore does not mix**: the cluster has to be empty, or left behind by a restore of the same backup that did
//!   not end.
//! * **No SQL node serves half a database**: until everything is written there is a mark in place of the version of the
//!   system tables.
//!
//! # Tour
//! [`backup`](backup()) and [`restore`](restore()); `manifest` and `file` are the format, `space` the maps of keys that
//! a cluster has.

mod backup;
mod credentials;
mod error;
mod file;
mod jobs;
mod key;
mod manifest;
mod protection;
mod restore;
mod source;
mod space;
mod survey;

pub use backup::{BackupOptions, backup};
pub use error::BackupError;
pub use file::Blocks;
pub use jobs::{BackupJob, JobReporter, jobs};
pub use manifest::{FileEntry, KeyspaceEntry, Manifest};
pub use protection::holding_gc;
pub use restore::{RestoreOptions, RestoreTarget, restore, verify};
pub use space::Space;
pub use survey::{BackupProblem, BackupSurvey, is_backup, survey};

/// Items that only other Tidewater crates use. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::backup::backup_with;
    pub use crate::credentials::{REPLICA_CHANNELS, without_credentials};
    pub use crate::jobs::jobs_of;
    pub use crate::key::{BackupEncryption, BackupKey, uses_encryption};
    pub use crate::restore::{restore_from, source_identity, source_identity_key};
    pub use crate::source::BackupSource;
}

/// How far it is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Pairs of keys and values read or written.
    pub pairs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Pieces of the key space, or files, that are done.
    pub done: usize,
    /// Out of so many.
    pub total: usize,
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
