//! A MySQL binary log, written from the change stream and stored in the cluster.
//!
//! ```text
//!  cdc::ChangeStream ──► sequencer (one node) ──► stored log ──► Dump (any node) ──► replicas
//! ```
//!
//! # Invariants
//! * The *head* record names the end of the log, the next GTID and the resolved timestamp that they correspond to. It
//!   commits with the events, so each transaction is logged exactly once, whichever process fails.
//! * Every write compares and rewrites the head. Of two sequencers, only one can succeed.
//! * Readers see nothing beyond the head, and the head is always between transactions.
//! * Consumers hold no lock, snapshot or file.
//!
//! # Not included
//! Statement format, accounts, semisynchronous replication, compression and MariaDB's GTIDs.

mod dump;
mod format;
mod log;
mod reader;
mod request;
mod sequencer;
mod statements;
mod store;
mod writer;

pub use dump::Dump;
pub use format::Encoder;
pub use log::Binlog;
pub use request::Replica;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    use std::sync::Arc;

    use tidewater_cdc::internal::ScalarFunction;

    /// Names the functions of the node's extensions, which views can call. Call it before the first reload.
    pub fn set_extension_functions(binlog: &crate::Binlog, functions: Vec<Arc<ScalarFunction>>) {
        *binlog.progress.functions.lock() = functions;
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
