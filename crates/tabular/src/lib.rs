//! CSV, JSON Lines and Parquet files as rows of text in MySQL's notation.
//!
//! Sits above `types`, and below `import` and `shell`.
//!
//! # Invariants
//! * **An ambiguous file is an error** that names the option which resolves it. Lesser assumptions are warnings.
//! * **An inferred type holds every value of its column without loss.** When in doubt, it is text.
//! * **Files are streamed.** Detection sees only their beginning, and a later value that contradicts it is an error.
//! * **Nothing here knows tables or SQL statements.**
//!
//! # Tour
//! A [`Reader`] matches a file with the [`Expected`] columns and returns it in [`Batch`]es. The [`Notation`] of its
//! [`Layout`] rewrites each field. A [`Writer`] produces files that read back unchanged.

mod batch;
mod columns;
mod csv;
mod infer;
mod input;
mod json_lines;
mod names;
mod notation;
mod options;
#[cfg(feature = "parquet")]
mod parquet_file;
mod reader;
mod text;
mod writer;

pub use batch::Batch;
pub use columns::{Expected, Kind};
pub use notation::Notation;
pub use options::{Format, Options};
pub use reader::{Layout, Reader};
pub use writer::{OutputType, Writer};

/// Items that only other Tidewater crates use. They are not part of the stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::batch::Rejected;
    pub use crate::json_lines::json_column_alters;
    pub use crate::writer::WriterOptions;

    /// The parts of the Parquet reader.
    #[cfg(feature = "parquet")]
    pub mod parquet {
        pub use crate::parquet_file::parts::*;
    }
}

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option is unknown or has an invalid value.
    #[error("{0}")]
    Option(String),
    /// The file as a whole is malformed, ambiguous or unsupported.
    #[error("{0}")]
    File(String),
    /// The record that begins in this line is malformed.
    #[error("line {0}: {1}")]
    Line(u64, String),
    /// Input or output failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

#[cfg(not(feature = "parquet"))]
fn without_parquet() -> Error {
    Error::File("this program was built without the feature parquet".to_owned())
}

fn cancelled() -> Error {
    Error::Io(std::io::ErrorKind::Interrupted.into())
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
