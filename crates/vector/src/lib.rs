//! An immutable nearest-neighbor index over numbered rows, such as those of one column file.
//!
//! [`IndexBuilder`] turns a column into bytes, and [`Index`] searches these bytes in place. The graph is USearch's
//! implementation of HNSW (Malkov and Yashunin, 2016).
//!
//! # Invariants
//! * **A search is never short.** It returns at least as many allowed rows as were requested, or asks for a scan.
//! * **Equal input gives equal bytes.** The crate starts no thread, reads no clock and does no I/O.
//! * **Rows are never removed.** The caller masks them in each search.

mod builder;
mod graph;
mod index;

pub use builder::IndexBuilder;
pub use index::{Index, Search};
