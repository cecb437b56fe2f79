//! What the code of a SQL statement receives from its session.
//!
//! Sits above `ddl` and `accounts`, and below `session` and the crates that implement families of statements.
//!
//! # Invariants
//! * **Nothing here can reach a session.** A statement family that must plan a query or commit declares its own trait.
//! * **A [`StatementContext`] is a snapshot.** Only its warnings and its interrupt are shared with the session.
//! * **Internal errors get their MySQL numbers in one place**, [`error`], by exhaustive matches.
//!
//! # Tour
//! [`Services`] belongs to the node and [`StatementContext`] to one statement. A [`ResultTable`] is a computed result,
//! and [`Planned`] a plan with its schema.

mod context;
mod derived;
pub mod error;
#[doc(hidden)]
pub mod internal;
mod interrupt;
mod names;
mod planned;
mod services;
mod table;
mod warnings;

pub use context::{StatementContext, convert_context};
pub use interrupt::Interrupt;
pub use names::Names;
pub use planned::{KeptPlan, Planned};
pub use services::{Services, SystemSessions};
pub use table::{ResultTable, Row, datum_text, optional, text, text_type};
pub use warnings::WarningList;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
