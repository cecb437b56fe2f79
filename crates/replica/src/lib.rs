//! Makes a database a replica of MySQL, MariaDB or Tidewater.
//!
//! ```text
//! source ─► receiver ─► assembler ─► queue ─► pipeline ─► worker 0 ─┐  decode and prepare in parallel,
//!                       (filters)                │     └► worker n ─┤  commit in the source's order
//!                                                └─► statement ─────┘  schema changes run alone
//! ```
//!
//! # Invariants
//! * **The position commits with the rows.** There is no relay log; after any failure the channel restarts from the
//!   stored position. A statement cannot commit with it, so an intent is stored first (`statement::recovery`).
//! * **Only the latest run of a channel can commit.** Each commit rewrites a progress record that carries the run's
//!   epoch, and whoever starts or changes the channel replaces all of those records.
//! * **Readers see a prefix of the source's transactions.** One that exceeds the memory limit of the channel waits in
//!   a `spool` and commits alone. Only the table of `CREATE TABLE .. SELECT` appears before its rows.
//! * **What cannot be applied stops the channel**, after everything before it has committed.
//! * **A statement runs only if its result is known to be the source's** (`statement::hazards`), and one on objects
//!   that are filtered out is not even parsed (`statement::subject`).
//!
//! # Tour
//! `commands` changes the records in `store`. On the node that owns schema changes, `supervisor` starts a `run` for
//! each running channel. `status` reports on all of them from any node.
#![recursion_limit = "256"]

mod assembler;
mod cascades;
mod commands;
mod config;
mod decode;
mod failure;
mod filter;
mod grant_tables;
mod memory;
mod pipeline;
mod prepared;
mod progress;
mod receiver;
mod run;
mod source;
mod spool;
mod statement;
mod status;
mod store;
mod supervisor;
mod worker;

use std::sync::Arc;

use tidewater_session::Extensions;

/// What happens to running channels when a node starts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnStart {
    /// They continue.
    #[default]
    Resume,
    /// They stop until `START REPLICA`.
    Stop,
}

/// Adds the replica statements, `information_schema.replica_status` and the service that runs the channels.
pub fn register(extensions: &mut Extensions, on_start: OnStart) {
    let supervisor = supervisor::Supervisor::new(on_start);
    extensions
        .add_table(status::table(supervisor.clone()))
        .add_commands(Arc::new(commands::Commands(supervisor.clone())))
        .add_service(Arc::new(supervisor));
}
