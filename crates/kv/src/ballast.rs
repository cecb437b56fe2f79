//! A file of allocated space that a server gives up when another program has filled its disk.
//!
//! The reserve is only a threshold for the server's own writes. Without any free space, the server could neither start
//! nor record the deletions that make room. A running server releases half of the ballast, and keeps the rest for its
//! next start. The file has no contents, and may be deleted at any time.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};

use crate::health::{Disk, DiskSpace, DiskWatch, FolderDisk};

const FILE_NAME: &str = "BALLAST";
const BYTES_MAX: u64 = 64 << 20;

/// The size of the ballast that goes with a reserve.
pub(crate) fn ballast_bytes(reserve_bytes: u64) -> u64 {
    (reserve_bytes / 4).min(BYTES_MAX)
}

/// Deletes the ballast of a data directory if a server would lack the space to start. Call it before any write.
pub fn release_ballast_if_needed(directory: &Path) {
    let is_needed = FolderDisk(directory.to_owned()).space().is_some_and(|space| space.available < BYTES_MAX);
    if is_needed && std::fs::remove_file(directory.join(FILE_NAME)).is_ok() {
        tracing::warn!(directory = %directory.display(), "the disk is full: released the ballast file");
    }
}

/// Watches the disk of a server's data directory, and keeps a ballast there once the store has opened.
pub fn watch_with_ballast(directory: PathBuf, reserve_bytes: u64) -> DiskWatch {
    let ballast = Ballast { path: directory.join(FILE_NAME), reserve_bytes, has_failed: Mutex::new(false) };
    DiskWatch { disk: Arc::new(BallastedDisk { disk: FolderDisk(directory), ballast }), reserve_bytes }
}

struct BallastedDisk {
    disk: FolderDisk,
    ballast: Ballast,
}

impl Disk for BallastedDisk {
    fn space(&self) -> Option<DiskSpace> {
        let space = self.disk.space()?;
        if self.ballast.adjust(space.available) { self.disk.space() } else { Some(space) }
    }
}

struct Ballast {
    path: PathBuf,
    reserve_bytes: u64,
    /// Whether the last change failed, so that a file system without `fallocate` is reported only once.
    has_failed: Mutex<bool>,
}

impl Ballast {
    /// Returns whether the size of the file has changed.
    fn adjust(&self, available: u64) -> bool {
        let mut has_failed = self.has_failed.lock();
        let full = ballast_bytes(self.reserve_bytes);
        let present = std::fs::metadata(&self.path).map_or(0, |metadata| metadata.len());
        let wanted = if available < full / 2 {
            present.min(full / 2)
        } else if available >= self.reserve_bytes.saturating_add(self.reserve_bytes / 4).saturating_add(full)
        {
            // Even after the allocation, the store accepts writes.
            full
        } else {
            present
        };
        if wanted == present {
            return false;
        }
        let resized = self.resize(present, wanted);
        match &resized {
            Ok(()) if wanted < present => tracing::warn!(bytes = present - wanted, "released ballast space"),
            Err(error) if !*has_failed => tracing::warn!(%error, "failed to resize the ballast file"),
            _ => {}
        }
        *has_failed = resized.is_err();
        resized.is_ok()
    }

    fn resize(&self, present: u64, wanted: u64) -> io::Result<()> {
        let file =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&self.path)?;
        if wanted < present {
            file.set_len(wanted)
        } else {
            Ok(fallocate(&file, FallocateFlags::empty(), 0, wanted)?)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn half_of_the_ballast_is_released_and_all_returns_with_the_space() {
        const MIB: u64 = 1 << 20;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE_NAME);
        let ballast = Ballast { path: path.clone(), reserve_bytes: 8 * MIB, has_failed: Mutex::new(false) };
        for (available, expected) in [(11, 0), (12, 2), (1, 2), (0, 1), (0, 1), (11, 1), (12, 2)] {
            ballast.adjust(available * MIB);
            let allocated = std::fs::metadata(&path).map_or(0, |metadata| metadata.blocks() * 512);
            assert_eq!(allocated / MIB, expected, "with {available} MiB available");
        }
    }
}
