//! Tidewater in one process. This is the library's name for programs: everything is in [`tidewater_embedded`].
//!
//! ```
//! # fn main() -> Result<(), tidewater::Error> {
//! let database = tidewater::blocking::Database::open_in_memory()?;
//! let two: i64 = database.connect()?.query_one("SELECT 1 + ?", (1,))?;
//! assert_eq!(two, 2);
//! # Ok(())
//! # }
//! ```
//!
//! The feature `programs`, on by default, is what the program `tidewater` needs: servers, command line, pages. A
//! program that embeds the database turns it off.

pub use tidewater_embedded::*;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

/// Runs the examples of the project's README and of the embedding guide. Packaging replaces the links with copies.
#[cfg(doctest)]
#[doc = include_str!("../tests/manual/project.md")]
#[doc = include_str!("../tests/manual/embedding.md")]
struct Manual;
