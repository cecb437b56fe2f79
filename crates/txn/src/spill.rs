//! Sorted runs in temporary files, for the writes and locks of transactions that outgrow memory.

mod map;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(crate) use map::{MapCursor, SpillMap};

/// The directory of temporary files, and the quota that they share with others.
pub trait TempSpace: Send + Sync {
    /// Where to create the next file.
    fn directory(&self) -> PathBuf;
    /// Takes bytes from the quota; false if it does not have them.
    fn reserve(&self, bytes: u64) -> bool;
    /// Gives reserved bytes back.
    fn release(&self, bytes: u64);
}

/// When and where the transactions of a node spill.
pub struct Spill {
    space: Box<dyn TempSpace>,
    threshold: Option<usize>,
    disk_bytes: AtomicU64,
}

impl Spill {
    /// A threshold of a few keys, for tests of the large path.
    pub const FEW_KEYS: usize = 1024;

    /// Without a `threshold` in bytes of memory, it follows the memory budget of the process.
    pub fn new(space: Box<dyn TempSpace>, threshold: Option<usize>) -> Arc<Self> {
        Arc::new(Self { space, threshold, disk_bytes: AtomicU64::new(0) })
    }

    /// Like [`Self::new`], with a fixed threshold and a disk quota of its own.
    pub fn in_directory(directory: &Path, threshold: usize, quota: u64) -> Arc<Self> {
        Self::new(Box::new(OwnSpace { directory: directory.to_owned(), room: quota.into() }), Some(threshold))
    }

    /// The memory that one write buffer or lock table may take before it spills.
    pub fn threshold(&self) -> usize {
        self.threshold.unwrap_or(64 << 20)
    }

    /// The size of all files.
    pub fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }
}

impl fmt::Debug for Spill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spill").field("directory", &self.space.directory()).finish_non_exhaustive()
    }
}

struct OwnSpace {
    directory: PathBuf,
    room: AtomicU64,
}

impl TempSpace for OwnSpace {
    fn directory(&self) -> PathBuf {
        self.directory.clone()
    }

    fn reserve(&self, bytes: u64) -> bool {
        self.room.fetch_update(Relaxed, Relaxed, |room| room.checked_sub(bytes)).is_ok()
    }

    fn release(&self, bytes: u64) {
        self.room.fetch_add(bytes, Relaxed);
    }
}
