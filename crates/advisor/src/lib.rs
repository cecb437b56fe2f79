//! The `RECOMMEND` statements: advice on indexes, statements, materialized views and statistics.
//!
//! Sits above `tuning` and below `session`. [`recommend()`] runs the statements; [`advise`] is the search alone.
//!
//! # Invariants
//! * **Advice changes nothing.** Hypothetical indexes exist only in a private copy of the schema, and statements are
//!   planned but never executed.
//! * **An index is proposed only if the planner chooses it.**
//! * **An account gets advice only on tables that it may read**, derived from statements that it may see.
//! * **The search has a deadline**, and checks for KILL before each plan.
//!
//! # Tour
//! `workload` collects statements, `candidates` derives indexes from their plans, and `search` selects among them.
//! `maintenance` finds unused indexes and stale statistics. `rewrite` finds what keeps a statement from using an index.
//! `views` proposes materialized views for repeated aggregates.

mod candidates;
mod maintenance;
mod options;
mod recommend;
mod rewrite;
mod search;
mod views;
mod workload;

pub use candidates::ProposedIndex;
pub use options::Options;
pub use recommend::recommend;
pub use search::{Advice, Recommendation, advise};
pub use workload::Query;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
