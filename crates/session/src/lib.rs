//! One session's life: statement text in, results out; variables, transaction, privileges and prepared statements
//! in between.
//!
//! Sits above every crate of the SQL layer (`parser`, `planner`, `executor`, `distsql`, `table`, `ddl`, `txn`) and
//! below `server` and the embedding library, which see only this face.
//!
//! # Invariants
//! * **No network protocol here**: the face speaks in [`Chunk`](tidewater_chunk::Chunk)s and
//!   [`SqlError`](tidewater_types::SqlError)s.
//! * **Every statement finishes exactly once**, also if its future or its result is dropped.
//! * **A statement that fails undoes only itself**; the open transaction goes on, but for a deadlock.
//! * **Nothing here reads a clock or a random source of its own**: both come in with [`DatabaseOptions`].
//!
//! # Tour
//! [`Database`] is what sessions share, and `jobs` is its background work. A [`Session`] consists of an `environment`
//! (account, settings and the current `statement`), a `transaction` and its prepared statements, plans and programs.
//! Every statement passes through `session::lifecycle` to `session::dispatch`, which calls `session::query`, `dml`,
//! `programs`, `statements` or another crate. Only the module `session` sees the fields of a session; all other code
//! receives parts of it, or a trait.
//!
//! # Several nodes
//! With [`DatabaseOptions::several_nodes`] a change of schema that was acknowledged by one node is visible on all
//! (`ddl`). So is a change of accounts or global variables; statistics follow within a second (`cache_reload`).
//! Connection ids tell the node, and `KILL` reaches sessions of all nodes (`remote_sessions`). `GET_LOCK()`
//! applies across nodes. `SHOW PROCESSLIST` and the counters of `SHOW STATUS` are local to each node.
#![recursion_limit = "256"]

mod auth;
mod batch;
mod bootstrap;
mod cache_reload;
mod context;
mod database;
mod dml;
mod encryption;
mod environment;
pub mod extensions;
mod files;
mod function_services;
mod infile;
mod jobs;
mod leaves;
mod load_data;
mod lost_locks;
mod memory;
mod metadata_locks;
mod missed_settings;
mod monitor;
mod outfile;
pub mod password;
mod phases;
mod planned;
mod prepared;
mod privileges;
mod processes;
mod producer;
mod programs;
mod query_end;
mod registered_tables;
mod remote_sessions;
mod result;
mod row_applier;
mod sequences;
mod session;
mod sleep;
mod stack;
mod stale_read;
mod statement;
mod statements;
mod status;
mod table_locks;
mod temporary;
mod tracking;
mod transaction;
mod update_times;
mod upgrade;
mod views;
mod write_fence;

use tidewater_statement::error;
use tidewater_sysvars as variables;

pub use auth::AuthInfo;
pub use batch::Batch;
pub use bootstrap::NewDatabase;
pub use database::{Database, DatabaseOptions, TableSplit};
pub use extensions::Extensions;
pub use infile::LocalInfile;
pub use prepared::{Parameter, PreparedInfo};
pub use processes::{KillTarget, Process, ProcessInfo, ProcessList};
pub use result::{OkResult, RecordSet, ResultField, StatementResult, StatusFlags};
pub use row_applier::RowApplier;
pub use session::{Session, SessionOptions};
pub use sleep::ThreadSleeper;
pub use stack::on_growing_stack;
pub use tidewater_distsql::{AnswerEncoding, ResultCache, StoreProtocol};
pub use tidewater_planner::PushdownTarget;
pub use tracking::StateChange;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::bootstrap::{BeforeRootPassword, RootSocketUser};
    pub use crate::files::{FileAccess, FileSink, FileSource, OutputFormat};
    pub use crate::memory::{CommandCost, Grant, MemoryWait};
    pub use crate::phases::{counted, end_phase};
    pub use crate::registered_tables::{register_table, unregister_table};
    pub use crate::session::buffers::{command_spool, reserve_command, session_memory};
    pub use crate::session::{abandon_load, settle_cursor};

    /// Returns the shortcuts that a database uses.
    pub fn shortcuts(database: &crate::Database) -> tidewater_types::internal::Shortcuts {
        database.shortcuts
    }

    /// Returns the functions that the extensions of a database have added.
    pub fn extension_functions(
        database: &crate::Database,
    ) -> &[std::sync::Arc<tidewater_expr::ScalarFunction>] {
        &database.extensions.functions
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
