//! An immutable nearest-neighbor index over numbered rows, such as those of one column file.
//!
//! [`IndexBuilder`] turns a column into bytes, and [`Index`] searches these bytes in place. The graph is USearch's
//! implementation of HNSW (Malkov and Yashunin, 2016).
//!
//! # Invariants
//! * **A search is never short.** It returns at least as many allowed rows as were requested, or asks for a scan.
//! * **Equal input gives equal bytes.** The crate starts no thread, reads no clock and does no I/O.
//! * **Rows are never removed.** The caller masks them in each search.

#[cfg(feature = "hnsw")]
mod builder;
#[cfg(not(feature = "hnsw"))]
#[expect(missing_docs, reason = "the items are documented where they are implemented")]
mod disabled;
#[cfg(feature = "hnsw")]
mod graph;
#[cfg(feature = "hnsw")]
mod index;

#[cfg(not(feature = "hnsw"))]
pub use disabled::{Index, IndexBuilder};
#[cfg(feature = "hnsw")]
pub use {builder::IndexBuilder, index::Index};

/// Whether this build has the `hnsw` feature, without which indexes can be neither built nor loaded.
pub const IS_ENABLED: bool = cfg!(feature = "hnsw");

/// A request for the rows nearest to a vector.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// The vector.
    pub query: &'a [f32],
    /// The number of rows wanted.
    pub limit: usize,
    /// `ef`: the number of candidates that the search keeps. It is raised to twice the limit.
    pub width: usize,
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
