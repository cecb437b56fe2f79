//! Schema changes: definitions out of syntax, jobs in a queue in storage, a worker that carries them out online.
//!
//! Sits above `table` and `catalog`, below `session`. The session turns a statement into a
//! [`Job`](tidewater_catalog::Job) with the help of [`define`] and [`plan_alter`], and waits in [`Ddl::run`].
//!
//! # Invariants
//! * **One step, one schema version**: each step of a job commits together with the version it makes and the record of
//!   what it changed ([`SchemaDiff`]).
//! * **A job waits for the transactions that use an earlier version of its table** ([`MetadataLocks`]), so a backfill
//!   sees every row written without its object. A commit that no lock protects is refused if its tables have changed
//!   ([`Ddl::hold_schema`]).
//! * **A job survives its worker**: state and backfill position are in storage with the data they speak of.
//! * **Two versions at most side by side**: where several SQL nodes work on a cluster ([`Membership`]), a step waits
//!   until all work with the step before or are out of lease, and so does who wanted the job: what is acknowledged is
//!   visible on every node.
//! * **One node carries out jobs**: each of its steps conflicts with a change of owners.
//! * **No job ends the worker**, and none holds up another that has nothing to do with it.
//! * **A client's transaction runs its own jobs**, under exclusive locks, and commits them as one version
//!   (`transaction`).
//! * **Dropped data goes later**: ranges are noted and removed once no snapshot needs them ([`DeleteRange`]).
//!
//! # What it does not do yet
//! Parallel backfill of unique indexes. Several actions of one ALTER TABLE become visible one after the other,
//! not together.

#![recursion_limit = "256"]

mod alter;
mod backfill;
mod branches;
mod codes;
pub mod define;
mod definition_locks;
mod error;
mod flashback;
pub mod foreign_keys;
#[doc(hidden)]
pub mod internal;
mod job_kinds;
mod job_locks;
mod job_metrics;
mod job_record;
mod job_wait;
mod layout;
mod lease_recovery;
mod members;
mod meta;
mod metadata_locks;
mod modified_rows;
mod named_locks;
mod node_requests;
mod notices;
mod prepared;
mod queue;
mod reorg;
mod runner;
mod schema;
mod signals;
mod staged_tables;
mod steps;
mod table_leases;
mod table_locks;
mod table_versions;
mod transaction;
mod worker;

pub use alter::{AlterContext, AlterStep, AlteredCopy, check_new_name, plan_alter, plan_copy};
pub use define::auto_increment_max;
pub use error::{DdlError, is_outdated, no_such_program};
pub use flashback::Dropped;
pub use job_wait::JobOptions;
pub use layout::table_layout;
pub use lease_recovery::LeaseRecovery;
pub use members::{Membership, NODE_NUMBERS, NodeInfo};
pub use meta::{CounterOwner, DeleteRange, Meta, Notices, SchemaDiff, SchemaImage};
pub use metadata_locks::{HeldLock, LockConflict, LockMode, LockScope, LockSet, MetadataLocks};
pub use modified_rows::StatsScope;
pub use prepared::XaNote;
pub use schema::{SchemaCache, user_table};
pub use staged_tables::StagedTable;
pub use table_leases::TableLease;
pub use table_locks::{LockedTable, TableLock};
pub use table_versions::for_older_snapshot;
pub use worker::{Ddl, SchemaGuard};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
