//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::device::copy_file_log;
#[cfg(feature = "rocksdb")]
pub use crate::device::{ReadOnlyLog, copy_rocks_log};
pub use crate::log::stored::{StoredLog, read_entries, remove_ops};
pub use crate::pipeline::Pacing;
