//! A backup that is open for reading.

use std::path::{Path, PathBuf};

use tidewater_disk::internal::encryption::MasterKey;
use tokio::task::spawn_blocking;

use crate::key::BackupKey;
use crate::{BackupError, Blocks, FileEntry, Manifest};

/// A backup's directory, manifest and key.
pub struct BackupSource {
    pub(crate) folder: PathBuf,
    pub(crate) manifest: Manifest,
    pub(crate) key: Option<BackupKey>,
}

impl BackupSource {
    /// Reads the manifest. The master key is used only if the backup is encrypted.
    pub async fn open(folder: &Path, master: Option<MasterKey>) -> Result<Self, BackupError> {
        let folder = folder.to_owned();
        let open = move || {
            let (manifest, key) = Manifest::parse(&folder, master.as_ref())?;
            manifest.check(&folder)?;
            Ok(Self { folder, manifest, key })
        };
        spawn_blocking(open).await.map_err(|_| BackupError::Stopped)?
    }

    /// The table of contents.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Whether the backup is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// Verifies the length and checksum of a file, and opens it.
    pub async fn blocks(&self, entry: &FileEntry) -> Result<Blocks, BackupError> {
        Blocks::open_with(&self.folder, entry, self.key.clone()).await
    }

    /// Verifies the checksums of all files.
    pub async fn verify(&self) -> Result<(), BackupError> {
        for file in &self.manifest.files {
            self.blocks(file).await?;
        }
        Ok(())
    }
}
