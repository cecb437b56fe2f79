//! The SQL statements that define and maintain schema objects, and the background work that follows from them.
//!
//! Sits above `ddl`, which executes jobs, and below `session`. A statement is checked here against the account's
//! privileges and the session's variables, and becomes one or more jobs.
//!
//! # Invariants
//! * **Definitions change only through jobs.** If another statement changes a table first, the job is refused before
//!   it has any effect, and the statement is checked again.
//! * **No session state lives here.** Locks, transactions and temporary tables are behind [`SchemaHost`].
//! * **No task is spawned here.** The caller schedules each round of background work.
//!
//! # Tour
//! | Statements | Entry point |
//! | --- | --- |
//! | CREATE, ALTER, DROP, RENAME, TRUNCATE | [`define()`] |
//! | CHECK, CHECKSUM, OPTIMIZE, REPAIR | [`maintain_tables`] |
//! | ADMIN | [`run_admin`] |
//! | SET TIFLASH REPLICA, COMPACT | [`run_columnar`] |
//! | SPLIT TABLE | [`split_table`] |
//!
//! [`TtlScheduler`], [`PlacementSync`], [`ColumnarSync`] and [`collect_garbage`] are the background work.

#![recursion_limit = "256"]

mod admin;
mod alter;
mod auto_increment;
mod branch;
mod built_in;
mod bulk_target;
mod charsets;
mod check;
mod checksum;
mod columnar;
mod counters;
mod create;
mod database;
mod define;
mod drop;
mod flashback;
mod gc;
mod hidden_constraints;
mod host;
mod incompatible;
mod jobs;
mod lookup;
mod maintain;
mod materialized;
mod options;
mod placement;
mod policy;
mod presplit;
mod program;
mod regions;
mod reload;
mod rename;
mod repair_index;
mod scatter;
mod schedule;
mod selected;
mod sequence;
mod temporary;
#[cfg(test)]
mod testing;
mod transactional;
mod ttl;
mod view;
mod view_columns;
mod view_names;
mod view_text;
mod week_mode;
mod zero_dates;

pub use admin::{check_admin, run_admin};
pub use bulk_target::{BulkTarget, IfMissing};
pub use charsets::note_replaced_collations;
pub use checksum::checksum_tables;
pub use columnar::{ColumnarStatus, ColumnarSync, copy_replica, run_columnar};
pub use counters::configure_auto_increment;
pub use define::{Outcome, define};
pub use flashback::{adapt_database, adapt_table, flashback};
pub use gc::{claim_versions, collect_garbage, disclaim_versions, gc_interval};
pub use host::{Fill, SchemaHost, TableLock, TableRegions, TemporaryChange};
pub use maintain::{maintain_partitions, maintain_tables, maintenance_of};
pub use placement::PlacementSync;
pub use program::end_event;
pub use regions::{key_ranges, split_table};
pub use ttl::{TtlHost, TtlScheduler, TypedValues};

/// For other crates of the workspace. These items can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::branch::{BranchOutcome, drop_expired_branches, run_branch, until_next_expiry};
    pub use crate::columnar::automatic::{Action, AutoColumnar, AutoColumnarState, Decision, Phase, Record};
    pub use crate::counters::limit_row_ids;
    pub use crate::flashback::existing_parents;
    pub use crate::gc::start_collection;
    pub use crate::hidden_constraints::ConstraintRecovery;
    pub use crate::maintain::maintain_tables_in;
    pub use crate::materialized::{
        FeedRequest, Maintainer, Moment, RefreshHost, RowStream, VisitChange, create_text, proposed_view,
        run_materialized_view, schedule_text,
    };
    pub use crate::program::variable_type;
    pub use crate::transactional::{check_transactional, commits_implicitly};
    pub use crate::view::is_writable_view;
    pub use crate::view_columns::with_current_columns;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
