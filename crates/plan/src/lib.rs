//! Physical plans: what the planner makes, and what the executor of a SQL node or of a store runs.
//!
//! Sits above `expr`, `catalog` and `stats`, below `planner` and `executor`.
//!
//! # Invariants
//! * **Plans are values**: a tree of [`PhysicalPlan`] nodes behind `Arc` that never changes, so caches may share it.
//! * **Nothing here chooses or runs anything.** It knows neither SQL text nor costs, and does no I/O.
//!
//! # Tour
//! `physical` has the nodes. What a scan reads may depend on parameters or on an outer row, so [`ranges`] turns
//! conditions into key ranges and [`Pruner`] into partitions, both at planning and when the scan opens.
//!
//! # Example
//! ```
//! use tidewater_expr::{EvalContext, Expr, build_function};
//! use tidewater_plan::{RangeColumn, ranges};
//! use tidewater_types::{Datum, FieldType};
//!
//! let eval = EvalContext::default();
//! let condition = build_function("gt", vec![Expr::column(0, FieldType::int(), "a"), Expr::int(7)], &eval)?;
//! let key = [RangeColumn { unique_id: 0, field_type: FieldType::int(), length: -1 }];
//! assert_eq!(ranges::derive(&key, &[condition], &eval).ranges[0].low, [Datum::Int(7)]);
//! # Ok::<(), tidewater_expr::ExprError>(())
//! ```

mod error;
mod fragment;
mod partitions;
mod physical;
pub mod ranges;
mod target;

pub use error::PlanError;
pub use fragment::PlanFragment;
pub use partitions::{Partitions, PartitionsLeft, Pruner, key_offsets, partition_map};
pub use physical::*;
pub use ranges::{DynamicRanges, RangeColumn, Ranges};
pub use target::PushdownTarget;
pub use tidewater_stats::KeyRange;

/// Items for Tidewater's other crates. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::ranges::derive::listed_rows;
    pub use crate::ranges::members::only_member;
    pub use crate::ranges::repeated_hour::{add_other_passes, may_match_two_passes};
    pub use crate::ranges::shape::shape_with_members;
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
