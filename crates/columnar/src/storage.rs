//! Where files are kept: in a directory, or in memory for simulations and temporary databases.

mod directory;
mod memory;

use std::io;

pub use directory::DirectoryStorage;
pub use memory::MemoryStorage;

use crate::encoding::require;

/// A flat set of immutable files. Names consist of ASCII letters, digits, `.`, `_` and `-`, and do not begin with `.`.
pub trait Storage: Send + Sync {
    /// Begins a file that will replace any file of this name when it is published.
    fn create(&self, name: &str) -> io::Result<Box<dyn PendingFile>>;

    /// Opens a file. After it is removed or replaced, reads return its old contents or fail.
    fn open(&self, name: &str) -> io::Result<Box<dyn StoredFile>>;

    /// Removes a file durably, if it exists.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// The names of the published files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// The space left for new files, if it is limited.
    fn available_bytes(&self) -> io::Result<Option<u64>>;

    /// Creates and publishes a small file.
    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.create(name)?;
        file.append(bytes)?;
        file.publish()
    }

    /// Reads a small file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.open(name)?;
        let mut bytes = vec![0; file.size() as usize];
        file.read_at(0, &mut bytes).map(|()| bytes)
    }
}

/// A file that is being written. Dropping it discards it.
pub trait PendingFile: Send {
    /// Appends bytes.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the file visible, atomically and durably.
    fn publish(self: Box<Self>) -> io::Result<()>;
}

/// An open file.
pub trait StoredFile: Send + Sync {
    /// Its size in bytes when it was opened.
    fn size(&self) -> u64;

    /// Fills `bytes`, or fails with [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
}

fn check_name(name: &str) -> io::Result<()> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    require(is_plain && !name.is_empty() && !name.starts_with('.'), "invalid file name")
}
