//! Compressed, checksummed column files with zone maps, and a cache of their blocks.
//!
//! Sits on `chunk` and `disk`, below `kv`. It knows nothing of Raft, transactions or schemas: keys, column names and
//! metadata are bytes that the caller chooses.
//!
//! # Invariants
//! * **A file is immutable**, and after a crash it is either complete or absent.
//! * **No byte is decoded before its checksum has passed.** Damage is [`std::io::ErrorKind::InvalidData`].
//! * **Values are restored bit for bit**, for every Arrow type that a chunk can hold.
//! * **A scan of whole blocks reads no keys**, and a block's [`Zone`] is known without reading the block.
//! * Calls block. Nothing starts a thread or reads a clock, and equal input gives equal files.
//!
//! # Tour
//! [`FileWriter`] writes to a [`Storage`]. [`ColumnFile`] reads through a [`BlockCache`] and returns a [`Column`],
//! which can be filtered while still encoded. [`gather()`] decodes the remaining [`Rows`].
//!
//! ```
#![doc = include_str!("../examples/filter_a_file.rs")]
//! ```

mod cache;
mod column;
mod encoding;
mod file;
mod gather;
pub mod replica;
mod segment;
mod storage;

pub use cache::BlockCache;
pub use column::{Column, Dictionary, Packed, Zone, integers};
pub use file::{BLOCK_ROWS, Block, ColumnFile, FILE_ROWS, FileWriter};
pub use gather::{Rows, gather, gather_codes};
pub use segment::{ColumnName, Segment, SegmentKeys};
pub use storage::{DirectoryStorage, MemoryStorage, PendingFile, Storage, StoredFile};

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
