//! Encryption at rest for an embedded database.

use std::io;
use std::path::Path;

use tidewater_disk::internal::encryption::{self, MasterKey, Unlocked};

/// An unlocked, encrypted data directory. While it exists, the directory can be opened like any other.
///
/// A new directory becomes encrypted; one with unencrypted data is refused. Loading a key disables core dumps of the
/// process, and encrypts the temporary files of all its databases.
///
/// ```
/// use tidewater_embedded::{EncryptedDirectory, blocking::Database};
///
/// # let root = tempfile::tempdir()?;
/// # let (data, key_file) = (root.path().join("data"), root.path().join("master.key"));
/// # std::fs::write(&key_file, "5e".repeat(32))?;
/// let _unlocked = EncryptedDirectory::with_key_file(&data, &key_file)?;
/// let database = Database::open(&data)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
#[must_use = "the directory is locked again when this is dropped"]
#[non_exhaustive]
pub struct EncryptedDirectory(Unlocked);

impl EncryptedDirectory {
    /// Unlocks a directory with a key of 64 hexadecimal digits in a file. Further lines may hold earlier keys.
    ///
    /// # Errors
    /// [`io::ErrorKind::PermissionDenied`] if the key is unavailable or wrong.
    pub fn with_key_file(directory: impl AsRef<Path>, file: impl AsRef<Path>) -> io::Result<Self> {
        let key = MasterKey::File(std::path::absolute(file)?);
        encryption::unlock(directory.as_ref(), Some(&key)).map(Self)
    }

    /// Like [`Self::with_key_file`], with a shell command that prints the key. It blocks for up to 30 seconds.
    pub fn with_key_command(directory: impl AsRef<Path>, command: impl Into<String>) -> io::Result<Self> {
        encryption::unlock(directory.as_ref(), Some(&MasterKey::Command(command.into()))).map(Self)
    }

    /// Reads the key source again and makes its first key the master key. Returns false if it already is. The database
    /// may be open.
    pub fn rotate_master_key(&self) -> io::Result<bool> {
        self.0.keyring().expect("it was unlocked with a key").rotate()
    }
}
