//! The command-line options that supply the master key for encryption at rest.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use tidewater_disk::internal::encryption::{self, MasterKey, Unlocked};

/// The source of the master key.
#[derive(Clone, Default, Args)]
#[non_exhaustive]
pub struct EncryptionOptions {
    /// File with the master key for encryption at rest: 64 hexadecimal digits. Further lines may hold earlier keys.
    #[arg(long, value_name = "FILE", conflicts_with = "encryption_key_command")]
    pub encryption_key_file: Option<PathBuf>,
    /// Shell command that prints the master key, in the format of --encryption-key-file.
    #[arg(long, value_name = "COMMAND")]
    pub encryption_key_command: Option<String>,
}

impl EncryptionOptions {
    /// The selected source, if any.
    pub fn key(&self) -> Option<MasterKey> {
        let command = || self.encryption_key_command.clone().map(MasterKey::Command);
        self.encryption_key_file.clone().map(MasterKey::File).or_else(command)
    }

    /// Unlocks a data directory, or encrypts a new one. Call it before anything else uses the directory, even without
    /// a key, and keep the result while the directory is in use.
    pub fn unlock(&self, directory: &Path) -> io::Result<Unlocked> {
        encryption::unlock(directory, self.key().as_ref())
    }

    /// Like [`Self::unlock`], for commands that must not create a directory.
    pub fn unlock_existing(&self, directory: &Path) -> io::Result<Unlocked> {
        encryption::unlock_existing(directory, self.key().as_ref())
    }

    /// Like [`Self::unlock`], for a process without a data directory.
    pub fn activate(&self) -> io::Result<Unlocked> {
        encryption::activate(self.key().as_ref())
    }
}

/// Omits the command, which may contain a secret.
impl std::fmt::Debug for EncryptionOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("EncryptionOptions").field(&self.key()).finish()
    }
}
