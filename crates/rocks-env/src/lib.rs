//! A RocksDB environment that encrypts every file with the keys of a Tidewater data directory.
//!
//! Sits above `disk`, which owns the keys and the file format, and below `raft` and `kv`. It has no stable API.
//!
//! # Invariants
//! * **Garbage in a log never hangs RocksDB** (`log_guard.h`).
//! * **A task that waits for a slow disk holds no worker thread** of Tokio (`yielding_reads.h`), on Linux.
//! * **In an encrypted directory, every file is encrypted**, including `LOG`, in the format that `disk` also reads.
//! * A file whose header was torn by a crash reads as one that was never written.

mod env;
mod options;
mod runtime;

#[doc(hidden)]
pub mod internal {
    //! Items that only Tidewater's crates use.

    pub use crate::env::configure;
    pub use crate::options::options_for;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
