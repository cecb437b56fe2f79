//! A rotated log file.
//!
//! An account can choose the name, so an existing file is only written, renamed or replaced if it is empty or starts
//! with the log's header, and is not a symbolic link.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidewater_disk::internal::encryption::{Keyring, log_keyring, seal_line};

const FILE_BYTES_MAX: u64 = 16 << 20;
const ROTATED_FILES_MAX: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Log {
    Slow,
    General,
}

impl Log {
    pub const ALL: [Self; 2] = [Self::Slow, Self::General];

    pub fn name(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::General => "general",
        }
    }

    pub fn variable(self) -> &'static str {
        match self {
            Self::Slow => "slow_query_log_file",
            Self::General => "general_log_file",
        }
    }

    pub fn default_path(self, directory: &Path) -> PathBuf {
        directory.join(format!("tidewater-{}.log", self.name()))
    }

    fn header(self) -> String {
        format!("# Tidewater {} log, format 1\n", self.name())
    }

    /// Opens a file for appending, unless it or one of its rotated files belongs to something else.
    pub fn claim(self, path: &Path) -> io::Result<File> {
        if path.with_file_name("CURRENT").exists() {
            return Err(io::Error::other("the directory belongs to a storage engine"));
        }
        log_keyring(path)?;
        (0..=ROTATED_FILES_MAX).try_for_each(|age| self.open_existing(&rotated(path, age)).map(drop))?;
        File::options().read(true).append(true).create(true).mode(0o600).open(path)
    }

    /// Opens a log and its rotated files for reading, oldest first, and returns them with their lengths.
    pub fn open_all(self, path: &Path) -> Vec<(File, u64)> {
        (0..=ROTATED_FILES_MAX)
            .rev()
            .filter_map(|age| self.open_existing(&rotated(path, age)).ok()?)
            .collect()
    }

    fn open_existing(self, path: &Path) -> io::Result<Option<(File, u64)>> {
        let foreign =
            || io::Error::other(format!("{} exists and is not a {} log", path.display(), self.name()));
        let length = match path.symlink_metadata() {
            Ok(metadata) if metadata.is_file() => metadata.len(),
            Ok(_) => return Err(foreign()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let (file, header, mut start) = (File::open(path)?, self.header(), Vec::new());
        (&file).take(header.len() as u64).read_to_end(&mut start)?;
        if start.is_empty() || start == header.as_bytes() { Ok(Some((file, length))) } else { Err(foreign()) }
    }
}

pub(crate) struct LogFile {
    log: Log,
    path: PathBuf,
    file: File,
    keyring: Option<Arc<Keyring>>,
}

impl LogFile {
    pub fn open(log: Log, path: &Path) -> io::Result<Self> {
        let mut file = log.claim(path)?;
        // The name is a cluster-wide setting, and two nodes can share a machine.
        if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
            return Err(io::Error::other("another process is writing to the file"));
        }
        let mut last = [b'\n'];
        file.read_at(&mut last, file.metadata()?.len().saturating_sub(1))?;
        if last != *b"\n" {
            // A crash tore the last entry.
            file.write_all(b"\n")?;
        }
        Ok(Self { log, path: path.to_owned(), file, keyring: log_keyring(path)? })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends the whole entry or nothing.
    pub fn append(&mut self, entry: &str) -> io::Result<()> {
        let keyring = self.keyring.as_deref().filter(|_| !entry.is_empty());
        let sealed = keyring.map(|keyring| seal_line(keyring, entry.as_bytes())).transpose()?;
        let entry = sealed.as_deref().unwrap_or(entry);
        // The length is not cached, because an operator may truncate the file.
        let mut length = self.file.metadata()?.len();
        if length + entry.len() as u64 > FILE_BYTES_MAX {
            self.rotate()?;
            length = 0;
        }
        let header = if length == 0 { self.log.header() } else { String::new() };
        [&header, entry].iter().try_for_each(|text| self.file.write_all(text.as_bytes())).inspect_err(|_| {
            let _ = self.file.set_len(length);
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.log.claim(&self.path)?;
        for age in (0..ROTATED_FILES_MAX).rev().filter(|age| rotated(&self.path, *age).exists()) {
            fs::rename(rotated(&self.path, age), rotated(&self.path, age + 1))?;
        }
        *self = Self::open(self.log, &self.path)?;
        Ok(())
    }
}

fn rotated(path: &Path, age: usize) -> PathBuf {
    if age == 0 { path.to_owned() } else { path.with_extension(format!("log.{age}")) }
}
