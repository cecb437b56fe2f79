//! Definitions in a form that MySQL loads with the same meaning, and the parts that MySQL cannot represent.
//!
//! Sits above `ddl`, and below `cdc`, `schema` and `sysviews`. The catalog stores names as they were typed, and
//! expressions as the release that created them printed them. MySQL on Linux distinguishes case in the names of
//! databases, tables and aliases, and its grammar is narrower. [`printable_table`] and [`printable_program`] return
//! copies that the catalog's printing functions turn into text for MySQL. The module `relative` removes the name of the
//! current database from a definition.
//!
//! # Invariants
//! * **The stored definition never changes**, so objects of earlier releases print correctly without a migration.
//! * **A printed definition has the same meaning in Tidewater**, and prints the same again after it is reloaded.
//! * **Nothing is dropped.** What MySQL lacks stays in the text, and [`check_table`] or [`check_program`] reports it.
//! * **No I/O**: a result depends only on the definition and the schema snapshot.

mod computed;
mod incompatibility;
#[doc(hidden)]
pub mod internal;
mod names;
mod printable;
mod record_size;
mod relative;
mod syntax;
mod table_limits;
mod view_limits;
mod view_query;

pub use incompatibility::{Effect, Incompatibility, check_database, check_program, check_table};
pub use printable::{printable_foreign_key, printable_program, printable_table};
pub use table_limits::partitioning_obstacle;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
