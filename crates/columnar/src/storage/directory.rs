//! Files in a directory, published by a sync and a rename.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use tidewater_disk::create_private_directory;
use tidewater_disk::internal::encryption::{self, Keyring};

use super::{PendingFile, Storage, StoredFile, check_name};

const PENDING_PREFIX: &str = ".pending-";
const WRITE_BUFFER_BYTES: usize = 256 << 10;
/// The rest of the process's limit is left to connections and the row store.
const DESCRIPTOR_LIMIT_DIVISOR: u64 = 16;

/// Files in a directory that nothing else writes to.
///
/// Open files hold at most a sixteenth of the descriptors that the process may have. Further files are opened for each
/// read, which fails with [`io::ErrorKind::ResourceBusy`] if no descriptor is free.
pub struct DirectoryStorage {
    path: PathBuf,
    keyring: Option<Arc<Keyring>>,
    pending_ids: AtomicU64,
    /// Cloned for each descriptor that is held.
    descriptors: Arc<()>,
    descriptors_max: u64,
}

struct Pending {
    file: BufWriter<encryption::File>,
    directory: PathBuf,
    temporary: PathBuf,
    target: PathBuf,
}

struct Stored {
    access: Access,
    size: u64,
}

enum Access {
    Held { file: encryption::File, _counted: Arc<()> },
    ByPath { path: PathBuf, inode: u64, keyring: Option<Arc<Keyring>> },
}

impl DirectoryStorage {
    /// Removes the unfinished files of an earlier process. The directory is created with the first file.
    pub fn new(path: &Path) -> io::Result<Self> {
        let storage = Self {
            path: std::path::absolute(path)?,
            keyring: encryption::keyring(path)?,
            pending_ids: 0.into(),
            descriptors: Arc::default(),
            descriptors_max: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
                / DESCRIPTOR_LIMIT_DIVISOR,
        };
        for name in storage.entries()?.iter().filter(|name| name.starts_with(PENDING_PREFIX)) {
            fs::remove_file(path.join(name))?;
        }
        Ok(storage)
    }

    fn entries(&self) -> io::Result<Vec<String>> {
        match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        }
    }

    fn path_of(&self, name: &str) -> io::Result<PathBuf> {
        check_name(name).map(|()| self.path.join(name))
    }
}

impl Storage for DirectoryStorage {
    fn create(&self, name: &str) -> io::Result<Box<dyn PendingFile>> {
        let target = self.path_of(name)?;
        create_private_directory(&self.path)?;
        let temporary =
            self.path.join(format!("{PENDING_PREFIX}{}", self.pending_ids.fetch_add(1, Ordering::Relaxed)));
        let file = encryption::File::create_with(&temporary, self.keyring.as_deref())?;
        let file = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
        Ok(Box::new(Pending { file, directory: self.path.clone(), temporary, target }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StoredFile>> {
        let path = self.path_of(name)?;
        let file = encryption::File::decrypt(File::open(&path)?, self.keyring.as_deref())?;
        let size = file.len()?;
        let access = if Arc::strong_count(&self.descriptors) as u64 <= self.descriptors_max {
            Access::Held { file, _counted: Arc::clone(&self.descriptors) }
        } else {
            Access::ByPath { path, inode: file.as_std().metadata()?.ino(), keyring: self.keyring.clone() }
        };
        Ok(Box::new(Stored { access, size }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path_of(name)?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(&self.path)?.sync_all()),
        }
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = self.entries()?;
        names.retain(|name| check_name(name).is_ok());
        names.sort();
        Ok(names)
    }

    fn available_bytes(&self) -> io::Result<Option<u64>> {
        let space =
            rustix::fs::statvfs(self.path.ancestors().find(|path| path.exists()).unwrap_or(&self.path))?;
        Ok(Some(space.f_bavail.saturating_mul(space.f_frsize)))
    }
}

impl PendingFile for Pending {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    fn publish(mut self: Box<Self>) -> io::Result<()> {
        self.file.flush()?;
        self.file.get_ref().sync_all()?;
        fs::rename(&self.temporary, &self.target)?;
        File::open(&self.directory)?.sync_all()
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        // The name is gone if the file was published. After any other failure, the next start removes it.
        let _ = fs::remove_file(&self.temporary);
    }
}

impl StoredFile for Stored {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        match &self.access {
            Access::Held { file, .. } => file.read_exact_at(bytes, offset),
            Access::ByPath { path, inode, keyring } => {
                encryption::File::decrypt(reopen(path, *inode)?, keyring.as_deref())?
                    .read_exact_at(bytes, offset)
            }
        }
    }
}

fn reopen(path: &Path, inode: u64) -> io::Result<File> {
    let file = File::open(path).map_err(|error| match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE) => io::Error::new(io::ErrorKind::ResourceBusy, error),
        _ => error,
    })?;
    if file.metadata()?.ino() != inode {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the file has been replaced"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_beyond_the_descriptor_limit_are_read_by_path() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let storage = DirectoryStorage { descriptors_max: 1, ..DirectoryStorage::new(directory.path())? };
        storage.write("file", b"old")?;
        let (held, by_path, mut bytes) = (storage.open("file")?, storage.open("file")?, [0; 2]);
        by_path.read_at(1, &mut bytes)?;
        assert_eq!(&bytes, b"ld");
        storage.write("file", b"new")?;
        held.read_at(0, &mut bytes)?;
        assert_eq!(&bytes, b"ol");
        assert_eq!(by_path.read_at(0, &mut bytes).unwrap_err().kind(), io::ErrorKind::NotFound);
        Ok(())
    }
}
