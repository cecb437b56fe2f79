//! Statement recorders: slow log, summaries, Top SQL, table usage, general log, status counters and profiles.
//!
//! Sits below `session`, which reports each statement to its [`StatementObserver`]s, and `sysviews`, which presents
//! the results as tables. A node has one [`Recorders`], and each session one [`SessionRecorder`].
//!
//! ```text
//! StatementRecord ─► SessionRecorder ─► status counters, profiles
//!                          ├─► buffer of the thread ── tick or read ─► summaries, Top SQL, table usage
//!                          │                                               └─► history ─┐
//!                          └─► slow and general log entries ─► queue ─► writer thread ◄─┘
//! ```
//!
//! # Invariants
//! * **A statement never waits for the disk.** If the writer falls behind or fails, entries are dropped and counted.
//! * **Repeating a fast statement does not allocate** or take a node-wide lock, except once after each tick.
//! * **Every collection has a limit**, and together they stay under 32 MiB.
//! * **Passwords are masked before text is stored.** All statement text passes through the `text` module.
//! * **Reads are exact**: they include every statement that has finished.
//! * **There is no thread and no file** until a directory or an absolute log file name is configured.
//!
//! # Use
//! ```
#![doc = include_str!("../examples/summarize.rs")]
//! ```

mod aggregates;
mod buffer;
mod failures;
mod general_log;
mod histogram;
mod history;
mod kind;
mod log_file;
mod logs;
mod measure;
mod metrics;
mod plan_traits;
mod record;
mod recorders;
mod scans;
mod session;
mod slow_log;
mod status;
mod summary;
mod table_usage;
mod text;
mod top_sql;
mod totals;
mod writer;

pub use aggregates::{ClientKey, ErrorTotals};
pub use general_log::GeneralLogEntry;
pub use histogram::Histogram;
pub use kind::StatementKind;
pub use measure::{Measure, Measures};
pub use record::{
    Admission, Client, Cost, Origin, StatementDetails, StatementInfo, StatementObserver, StatementRecord,
    TableWrites,
};
pub use recorders::{Recorded, Recorders, TICK_INTERVAL};
pub use session::{Profile, SessionRecorder};
pub use slow_log::{SlowLogReader, SlowQuery};
pub use status::Counter;
pub use summary::{Sample, Summary, Window};
pub use table_usage::{AccessPath, TableUsage};
pub use top_sql::{CpuUsage, RunningStatement, TopStatement};
pub use totals::{PlanCounts, Totals};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::failures::Failure;
    pub use crate::recorders::{failures, scans, table_usage_since};
    pub use crate::scans::{SHORT_RANGE_ROWS_MAX, Scans, TableScans, Timing, Timings};
}
