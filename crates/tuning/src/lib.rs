//! Plan management: which plan a statement runs with, and how that plan is shown.
//!
//! Sits above `planner`, `analyze` and `checks`, and below `session`, which implements [`PlanView`].
//!
//! # Invariants
//! * **Nothing here executes a plan.**
//! * **Choosing a plan never waits and does no I/O.** Its inputs are borrowed: see [`PlanInput`].
//! * **A cached plan is reused only with the schema, statistics and settings that it was made for.**
//! * **Every cache and history has a fixed capacity.**
//!
//! # Tour
//! A session has a [`PlanManager`], and all sessions of a node share one [`NodePlans`]. A statement passes through
//! [`PlanManager::recognize`] (in place of parsing, if its text recurs),
//! [`PlanManager::rewrite`] (bindings), [`HintedVariables::follow`], [`PlanManager::plan`] (the caches) and
//! [`PlanManager::watch`] (regressions). [`ExplainFormat`] and [`TraceFormat`] produce the results of EXPLAIN and
//! TRACE.

mod bindings;
mod column_use;
mod conversions;
mod explain;
mod file_tables;
mod hints;
mod input;
#[doc(hidden)]
pub mod internal;
mod manager;
mod materialized_views;
mod plan_cache;
mod regressions;
mod replay;
mod sized_cache;
mod templates;
mod trace;

pub use bindings::{GlobalBindings, NewBinding, PlanRunner, SessionBindings};
pub use column_use::{ColumnUse, column_uses};
pub use explain::{ExplainFormat, trace_plan};
pub use hints::{HintedVariables, resource_group_hint};
pub use input::{PlanInput, PlanView};
pub use manager::{ChosenPlan, NodePlans, PlanManager, PlanOrigin};
pub use plan_cache::StatementKey;
pub use regressions::{Regressions, Watch};
pub use replay::{ReplayTarget, dump_replay, load_replay};
pub use templates::{Recognized, Template};
pub use trace::TraceFormat;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
