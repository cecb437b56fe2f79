//! The readers: plan fragments out to the regions, chunks back.
//!
//! Sits above `txn` (regions, snapshots), `planner` (what to read) and `executor` (whose [`Operator`] every reader is);
//! used by `session`, which builds them as the leaves of its operator trees.
//!
//! # Invariants
//! * **A reader sees one snapshot**, that of its [`ReadContext`], plus (through [`UnionScanReader`] and
//!   [`PointReader`]) the writes of its own transaction as they were when the reader opened.
//! * **Memory is bounded** by requests under way times the size of a page: nobody holds a whole scan.
//! * **A reader that is not asked for rows holds nobody up**: its requests are tasks of their own, and dropping it
//!   stops them.
//! * **No plan is decided here.** What the planner pushed down is sent as it is; what cannot be sent is an error.
//!
//! # Tour
//! [`build_reader`] makes the reader of a plan node. `key_ranges` turns value ranges into key ranges, `dag` writes plan
//! fragments for the wire, `fetch` sends them region by region and page by page, `responses` keeps answers;
//! `scan` reads short scans of a local store itself, and `steps` runs their steps;
//! `reader`, `lookup`, `by_key`, `point` and `union_scan` are the operators.
//! `locking` reports what they scan to a statement that locks it. `columnar` declares column files to the stores.
//!
//! [`Operator`]: tidewater_executor::Operator

mod accounting;
mod build;
mod by_key;
mod columnar;
mod context;
mod dag;
mod error;
mod fetch;
mod handles;
#[doc(hidden)]
pub mod internal;
mod key_ranges;
mod large_values;
mod locking;
mod lookup;
mod point;
mod prefetch;
mod reader;
mod responses;
mod result_cache;
mod rows;
mod runtime_filters;
mod scan;
mod steps;
mod table_cache;
mod tikv;
mod union_scan;
mod unpartitioned;
mod work;

pub use build::{build_lookup_reader, build_reader};
pub use columnar::{columnar_block_starts, columnar_specs, control_columnar};
pub use context::{
    AnswerEncoding, CopStats, CopStepStats, DirtyCopy, DirtyRows, IndexSearch, KeyLocker, ReadContext,
    StoreProtocol,
};
pub use dag::{DagBuilder, Fragment, Summaries};
pub use error::ReadError;
pub use fetch::{Fetch, FetchOrder, FetchPlan};
pub use handles::HandleReader;
pub use key_ranges::{
    KeyRanges, physical_index_prefix_range, physical_index_ranges, physical_row_ranges, place_ranges,
};
pub use large_values::unread_large_columns;
pub use lookup::IndexLookUpReader;
pub use point::{PointReader, PointRow, read_point};
pub use reader::{CopReader, plan_fetch};
pub use result_cache::ResultCache;
pub use rows::RowReader;
pub use table_cache::{CachedReads, TableCache, TableState};
pub use union_scan::UnionScanReader;
#[expect(deprecated, reason = "they stay for programs that use them")]
pub use unpartitioned::{handle_ranges, index_prefix_range, index_ranges, row_ranges};
pub use work::ReadWork;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
