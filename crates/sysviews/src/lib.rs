//! System tables and `SHOW`: `information_schema`, `performance_schema`, `sys`, `metrics_schema` and the computed
//! tables of `mysql`.
//!
//! Sits above the crates whose state it presents, and below `session`.
//!
//! # Invariants
//! * **A table is declared once**, with its columns, privilege and rows. A table without rows is [`Rows::Empty`].
//! * **No value is invented.** A figure that has no equivalent here is NULL.
//! * **A [`Filter`] changes cost, never results.**
//! * **The reader's privileges apply on every node.** A node that fails to respond causes a warning, not an error.
//!
//! # Tour
//! The [`Registry`] lists each [`VirtualTable`]. [`VirtualRows`] builds the scan operator, which passes a [`Source`]
//! to the table. [`Node`] holds the state that tables read, and serves other nodes. [`show`] runs `SHOW`.

mod auto_columnar;
mod blockers;
mod branches;
mod cells;
mod cluster;
mod columnar;
mod config;
mod deadlocks;
mod empty;
mod engine_status;
mod fan_out;
mod filter;
mod host;
mod infoschema;
mod jobs;
mod key_owners;
mod key_strings;
mod key_traffic;
mod keyring;
mod materialized_views;
mod metrics;
mod mpp;
mod mysql;
mod node;
mod peers;
mod processes;
mod registry;
mod row_locks;
mod scan;
mod sessions;
mod show;
mod source;
mod statements;
mod sys;
mod table;
mod transaction_history;
mod transactions;
mod vector_indexes;
mod view;

/// Items for other Tidewater crates. They are not part of the API promise.
#[doc(hidden)]
pub mod internal {
    pub use crate::transaction_history::{Ending, StatementRun, TransactionRecord, TransactionSize};
}

pub use config::set_config;
pub use filter::Filter;
pub use host::{BackgroundJob, Host, SessionInfo, TransactionInfo};
pub use infoschema::jobs::{ddl_jobs, ddl_status};
pub use node::Node;
pub use registry::Registry;
pub use scan::VirtualRows;
pub use show::{ShowSession, filter_like, show, where_query};
pub use source::Source;
pub use statements::{show_profile, show_profiles, show_slow, truncate_recorded};
pub use table::{Batches, Column, Columns, Privilege, Rows, VirtualTable};
use tidewater_statement::Row;
pub use tidewater_telemetry::Config;

const INFORMATION_SCHEMA: &str = "information_schema";
const PERFORMANCE_SCHEMA: &str = "performance_schema";
const METRICS_SCHEMA: &str = "metrics_schema";
const MYSQL: &str = "mysql";
const SYS: &str = "sys";

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
