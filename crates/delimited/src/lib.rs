//! The text files of `LOAD DATA` and `SELECT .. INTO OUTFILE`.
//!
//! Sits above `statement` and below `session`.
//!
//! # Invariants
//! * **The lines of a file do not depend on how it is divided into pieces.**
//! * **No existing file is overwritten**, and a statement that fails leaves no file.
//! * **Nothing here reads or writes a table, or checks privileges.**
//!
//! # Tour
//! [`LineReader`] turns bytes into fields, and [`LineMapping`] assigns these to columns and variables. [`Outfile`]
//! writes rows. [`statement_file`] enforces `secure_file_priv`.

mod decoder;
mod files;
mod first_look;
mod format;
mod mapping;
mod outfile;
mod reader;

#[cfg(test)]
mod tests;

pub use files::statement_file;
pub use mapping::{LineMapping, LineVariables};
pub use outfile::Outfile;
pub use reader::LineReader;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
