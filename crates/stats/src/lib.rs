//! Statistics of tables: how many rows, how many distinct values, which values, and estimates made from them.
//!
//! Sits above `types`, `codec` and `chunk`, below `planner` (which asks) and `session` (which runs ANALYZE and stores
//! the JSON). It never reads storage: [`StatsBuilder`] is fed chunks, or the [`Sample`]s that stores
//! have made of theirs.
//!
//! # Invariants
//! * **Values are key bytes**: memcomparable, so that one [`Histogram`] serves every type and whole index keys.
//! * **Estimates are never negative and never above the table's row count.**
//! * **Randomness comes from the caller**: the same rows and seed give the same statistics.
//!
//! # Example
//! ```
//! use tidewater_codec::ColumnId;
//! use tidewater_stats::{KeyRange, TableStats};
//! use tidewater_types::{Datum, FieldType};
//!
//! let stats = TableStats::pseudo();
//! let point = KeyRange::point(vec![Datum::Int(7)]);
//! assert_eq!(stats.column_rows(ColumnId(1), &[point], &FieldType::int(), false), 10.0);
//! ```

mod builder;
mod correlation;
mod counts;
mod estimate;
mod extended;
mod hex_bytes;
mod histogram;
mod join;
mod partitions;
mod range;
mod sample;
mod sketch;
mod table_stats;
mod tidb_dump;

pub use builder::{BuildOptions, StatsBuilder};
pub use correlation::Restriction;
pub use estimate::{DEFAULT_SELECTIVITY, PSEUDO_BETWEEN_RATE, PSEUDO_EQUAL_RATE, PSEUDO_LESS_RATE};
pub use extended::{ColumnGroup, ExtendedStats, GroupKind};
pub use histogram::{Bucket, Histogram};
pub use join::{JoinedColumn, equal_share};
pub use partitions::KeptSample;
pub use range::{KeyRange, encode_values};
pub use sample::{Sample, SampleSpec};
pub use sketch::DistinctSketch;
pub use table_stats::{
    ColumnStats, PSEUDO_ROW_COUNT, PseudoStats, StatsError, StatsProvider, TableStats, TopValue,
};
pub use tidb_dump::TidbDump;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
