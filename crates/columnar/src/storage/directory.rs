//! Files in a directory, published by a sync and a rename.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use tidewater_disk::{create_private_directory, create_private_file};

use super::{PendingFile, Storage, StoredFile, check_name};

const PENDING_PREFIX: &str = ".pending-";
const WRITE_BUFFER_BYTES: usize = 256 << 10;

/// Files in a directory that nothing else writes to. Each open file holds one descriptor.
pub struct DirectoryStorage {
    path: PathBuf,
    pending_ids: AtomicU64,
}

struct Pending {
    file: BufWriter<File>,
    directory: PathBuf,
    temporary: PathBuf,
    target: PathBuf,
}

struct Stored {
    file: File,
    size: u64,
}

impl DirectoryStorage {
    /// Removes the unfinished files of an earlier process. The directory is created with the first file.
    pub fn new(path: &Path) -> io::Result<Self> {
        let storage = Self { path: std::path::absolute(path)?, pending_ids: 0.into() };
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
        let file = BufWriter::with_capacity(WRITE_BUFFER_BYTES, create_private_file(&temporary)?);
        Ok(Box::new(Pending { file, directory: self.path.clone(), temporary, target }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StoredFile>> {
        let file = File::open(self.path_of(name)?)?;
        Ok(Box::new(Stored { size: file.metadata()?.len(), file }))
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
        self.file.read_exact_at(bytes, offset)
    }
}
