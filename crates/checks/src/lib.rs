//! The checks that a statement must pass before it runs.
//!
//! Sits above `statement` and below `session`, which implements [`SessionView`].
//!
//! # Invariants
//! * **A check changes nothing, never waits and does no I/O.** It can run before the statement's implicit commit.
//! * **An error reveals no object that the account may not see.**
//! * **Hot path**: with default settings, [`check_settings`] and [`check_state`] do not allocate for queries and DML.
//!
//! # Tour
//! `guards` enforces settings such as `read_only`. `restrictions` rejects what MySQL forbids in read-only
//! transactions, in PREPARE, in SET and in stored programs. `access` checks the privileges that a plan needs.

mod access;
mod guards;
mod restrictions;
mod view;

pub use access::{check_access, check_explainable, check_within, definer_account, plan_error, view_definer};
pub use guards::{check_settings, check_writable, is_allowed_when_expired, writes};
pub use restrictions::assignments::{check_set_item, check_set_value};
pub use restrictions::expressions::{calls_stored_function, check_scalar, planned_parts};
pub use restrictions::prepare::check_preparable;
pub use restrictions::programs::check_program;
pub use restrictions::{check_state, is_strict};
pub use view::SessionView;

/// Items for other Tidewater crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::guards::{check_before_planning, check_safe_update, check_writer, writes_only_temporary};
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
