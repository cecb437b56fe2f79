//! Vectorised operators over chunks, memory tracking, run-time statistics.
//!
//! Sits above `plan`. A SQL node gives [`Builder`] a plan and its readers as [`Leaves`]; the store's coprocessor puts
//! the same operators over a scan with [`build_step`].
//!
//! # Invariants
//! * **No network, no tables, no clock** in here: `async` exists only because leaves wait. Time is used by
//!   [`RuntimeStats`] and [`TimeSliced`] only, as `tokio::time::Instant`, which simulation can pause.
//! * **Everything but [`Exchange`] is deterministic**: equal input chunks give equal output chunks. Hash seeds are
//!   fixed, and a hash table's order never reaches the output (groups come in order of first appearance, join matches
//!   in build order).
//! * **Every buffer is charged** to a [`MemoryReservation`] which gives back on drop; a passed quota is an error, not a
//!   crash. Every loop over chunks asks the [`KillFlag`], where other connections go on, too ([`TimeSliced`]).
//! * **Spilling changes no answer**: with a [`SpillStore`] operators move rows to disk before they pass the quota
//!   or their share of the memory of the process.
//! * **A [`RuntimeFilter`] changes no answer**, whether a leaf applies it to all rows, some, or none.
//! * **Chunks are never empty**, and grow from 32 to 1024 rows.
//!
//! # Tour
//! [`Operator`] is the interface. `keys` turns columns into bytes that are equal (or sort) as MySQL says; `group_table`
//! numbers groups, `join_table` chains build rows; the operators stand one per file.
//!
//! # Example
//! ```
//! use tidewater_executor::{ExecContext, Limit, Values, collect};
//! use tidewater_types::{Datum, FieldType};
//!
//! let ctx = ExecContext::default();
//! let rows = (0..10).map(|i| vec![Datum::Int(i)]).collect();
//! let values = Values::from_rows(&ctx, vec![FieldType::int()], rows);
//! let mut limit = Limit::new(&ctx, Box::new(values), 2, 3);
//! let chunks = futures::executor::block_on(collect(&mut limit)).unwrap();
//! assert_eq!(chunks.iter().map(|chunk| chunk.num_rows()).sum::<usize>(), 3);
//! assert_eq!(chunks[0].datum(0, 0, &FieldType::int()), Datum::Int(2));
//! ```

mod aggregate_states;
mod apply;
mod buffer;
mod build;
mod context;
mod deep;
mod distinct_args;
mod error;
mod exchange;
mod expand;
mod generate;
mod group_table;
mod handover;
mod hash_aggregate;
mod hash_join;
mod index_join;
mod join_spec;
mod join_table;
mod key_filter;
mod keys;
mod kill;
mod limit;
mod max_one_row;
mod memory;
mod merge;
mod merge_join;
mod operator;
mod operator_rows;
mod partitions;
mod pool;
mod projection;
mod read_ahead;
mod recursive_union;
mod runtime_filter;
mod runtime_stats;
mod sample;
mod seen_rows;
mod selection;
mod semi_output;
mod shared_table;
mod sort;
mod sort_key;
mod sort_order;
mod spare;
mod spill;
mod spool;
mod stream_aggregate;
mod take;
mod time_slice;
mod top_n;
mod union_all;
mod values;
mod window;
mod with_ties;

pub use apply::{ApplySpec, Correlation, InnerFactory, NestedLoopApply};
pub use build::{Builder, Leaves, NodeStats, Workers, WorkingRows, build_step};
pub use context::{ChunkSizer, ExecContext};
pub use deep::Deep;
pub use error::ExecError;
pub use exchange::{ChunkSink, ChunkSource, Exchange, ExchangeReceiver, ExchangeSender};
pub use expand::Expand;
pub use generate::Generate;
pub use handover::Handover;
pub use hash_aggregate::HashAggregate;
pub use hash_join::{HashJoin, JoinFilter};
pub use index_join::{IndexJoin, IndexJoinSpec, LookupFactory};
pub use join_spec::{BuildSide, HashJoinSpec, JoinKey, JoinKind, KeyNulls};
pub use key_filter::KeyFilter;
pub use kill::KillFlag;
pub use limit::Limit;
pub use max_one_row::MaxOneRow;
pub use memory::{MemoryReservation, MemoryTracker};
pub use merge::Merge;
pub use merge_join::MergeJoin;
pub use operator::{BoxedOperator, Operator, collect};
pub use operator_rows::OperatorRows;
pub use projection::Projection;
pub use recursive_union::{RecursionSpec, RecursiveUnion, RoundFactory};
pub use runtime_filter::RuntimeFilter;
pub use runtime_stats::{Instrumented, RuntimeStats, instrument};
pub use selection::Selection;
pub use shared_table::{SharedScan, SharedTable};
pub use sort::Sort;
pub use sort_key::{SortKey, SortOrder};
pub use spill::{Run, RunWriter, SpillStore};
pub use stream_aggregate::StreamAggregate;
pub use time_slice::{SLICE, TimeSliced, begin_long_computation};
pub use top_n::TopN;
pub use union_all::UnionAll;
pub use values::Values;
pub use window::{Window, WindowSpec};

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::group_table::prefetch;
    pub use crate::hash_join::Matcher;
    pub use crate::memory::{budget_share, quota_room};
    pub use crate::pool::Pool;
    pub use crate::spare::{count_waiting, has_spare_page, may_be_long, promise_page};
    pub use crate::spill::{Shelf, spilling_writer};
    pub use crate::spool::Spool;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
