//! The table statistics of a SQL node: their cache, their stored form, and the statements that change them.
//!
//! Sits above `stats`, which builds histograms from samples, and below `session`.
//!
//! # Invariants
//! * **[`Statistics`] owns the node's statistics**, their locks, the counts of changed rows and the list of jobs.
//! * **Statistics are stored before they are used**, those of partitions first. Other nodes then reload them. Only the
//!   provisional statistics for statements that lock stay in the memory of one node.
//! * **Text reaches `mysql.*` only as a bound parameter**, and user tables are read only through [`AnalyzeHost`].
//! * **No task is spawned here.** The caller schedules [`AutoAnalyzer::round`].
//!
//! # Tour
//! [`analyze_tables`] samples tables. [`alter_stats`] locks or drops the result, and [`dump_stats`] and [`load_stats`]
//! copy it between servers.
//!
//! ```
//! use tidewater_codec::TableId;
//!
//! let statistics = tidewater_analyze::Statistics::default();
//! statistics.count_modified(&[(TableId(1).into(), 20)].into());
//! assert_eq!(statistics.modified_rows(TableId(1).into()), 20);
//! ```

mod analyze;
mod auto;
mod copy;
mod dump;
mod extended;
mod jobs;
mod locks;
mod partition_records;
mod provisional;
mod schema_changes;
mod statistics;

pub use analyze::{AnalyzeHost, analysis_of, analyze_tables};
pub use auto::{AutoAnalyzer, OpenSession};
pub use dump::{append_file, check_file_size, dump_stats, load_stats};
pub use extended::alter_extended_stats;
pub use jobs::{AnalyzeJob, analyze_status};
pub use locks::alter_stats;
pub use statistics::Statistics;

/// For other crates of the workspace. These items can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::copy::copy_statistics;
    pub use crate::provisional::{collect_provisional, needs_provisional};
    pub use crate::schema_changes::follow_schema_change;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
