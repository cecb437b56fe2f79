//! File system helpers shared by the storage components: private directories, directory locks, watermarks and
//! encryption at rest.
//!
//! Sits below `raft`, `kv`, `pd` and `backup`. It does not parse their logs and does not link RocksDB.
//!
//! # Invariants
//! * **A watermark never runs ahead of its log.** It advances after the log's sync, so it needs no sync of its own.
//! * **Locking and verifying write nothing**, so a refused start leaves the directory unchanged.
//! * Damage is reported as [`std::io::ErrorKind::InvalidData`], with the name of the file.
//!
//! # Tour
//! [`DirectoryLock`] excludes other processes. [`Watermark`] protects a single log; [`RocksWatermark`] protects the
//! write-ahead log and the manifest of a RocksDB directory.
//!
//! ```
//! let directory = tempfile::tempdir()?;
//! let path = directory.path().join("log.mark");
//! tidewater_disk::Watermark::create(&path, [0])?.advance([512]);
//! assert_eq!(tidewater_disk::Watermark::read(&path)?, Some([512]));
//! # Ok::<(), std::io::Error>(())
//! ```

mod directory;
mod encryption;
#[doc(hidden)]
pub mod internal;
mod rocks;
mod watermark;

pub use directory::{
    DirectoryLock, create_private_directory, create_private_file, files_with_extension, restrict_directory,
};
pub use rocks::{Progress, RocksState, RocksWatermark};
pub use watermark::Watermark;

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
