//! What a backup consists of.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use serde::{Deserialize, Serialize};
use tidewater_disk::internal::encryption::{MasterKey, key_source};
use tidewater_proto::keyspacepb::KeyspaceMeta;

use crate::{BackupError, Space, key::BackupKey};

/// Its name in the backup's directory.
pub(crate) const NAME: &str = "backup.json";
/// Raise it when an older release could not read what a newer one writes. Format 1 had transactional keys and no names
/// of keyspaces.
const FORMAT: u32 = 2;
/// Format 2 with encrypted blocks, and an [`Envelope`] around the manifest. Plain backups keep their format.
const ENCRYPTED_FORMAT: u32 = 3;

/// The stored form of an encrypted manifest, which contains keys of rows. The strings are hexadecimal.
#[derive(Serialize, Deserialize)]
struct Envelope {
    format: u32,
    /// The fingerprint of the master key, for operators.
    master_key: String,
    backup_key: String,
    manifest: String,
}

/// A backup's table of contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The layout of everything in the directory.
    pub format: u32,
    /// The timestamp that was read at.
    pub backup_ts: u64,
    /// Pairs in all files.
    pub pairs: u64,
    /// Bytes of keys and values in all files.
    pub bytes: u64,
    /// The keyspaces, in the order of their ids.
    #[serde(default)]
    pub keyspaces: Vec<KeyspaceEntry>,
    /// In the order of their first keys, space by space.
    pub files: Vec<FileEntry>,
}

/// A keyspace: its keys begin with the id, and clients ask for it by its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspaceEntry {
    /// The id.
    pub id: u32,
    /// The name.
    pub name: String,
}

impl From<KeyspaceMeta> for KeyspaceEntry {
    fn from(keyspace: KeyspaceMeta) -> Self {
        Self { id: keyspace.id, name: keyspace.name }
    }
}

/// One file of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    /// Its name in the directory.
    pub name: String,
    /// Whose keys it has.
    #[serde(default)]
    pub space: Space,
    /// The first key, in hexadecimal digits.
    pub first_key: String,
    /// The last key, in hexadecimal digits.
    pub last_key: String,
    /// How many pairs it has.
    pub pairs: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Length of the file in bytes.
    pub len: u64,
    /// Of the whole file, in hexadecimal digits.
    pub sha256: String,
}

impl Manifest {
    pub(crate) fn new(backup_ts: u64, mut keyspaces: Vec<KeyspaceEntry>, mut files: Vec<FileEntry>) -> Self {
        keyspaces.sort_by_key(|keyspace| keyspace.id);
        files.sort_by(|a, b| (a.space, &a.first_key).cmp(&(b.space, &b.first_key)));
        let sum = |of: fn(&FileEntry) -> u64| files.iter().map(of).sum();
        Self {
            format: FORMAT,
            backup_ts,
            pairs: sum(|file| file.pairs),
            bytes: sum(|file| file.bytes),
            keyspaces,
            files,
        }
    }

    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// There is none, it is damaged, a later release made it, or this process lacks its master key.
    pub fn load(folder: &Path) -> Result<Self, BackupError> {
        let (manifest, _) = Self::parse(folder, key_source().as_ref())?;
        manifest.check(folder).map(|()| manifest)
    }

    /// Verifies that the list of files is complete.
    pub(crate) fn check(&self, folder: &Path) -> Result<(), BackupError> {
        let sum = |of: fn(&FileEntry) -> u64| self.files.iter().map(of).fold(0, u64::saturating_add);
        let (pairs, bytes) = (sum(|file| file.pairs), sum(|file| file.bytes));
        let names: BTreeSet<_> = self.files.iter().map(|file| &file.name).collect();
        let reason = if (pairs, bytes) != (self.pairs, self.bytes) {
            format!("its files hold {pairs} of {} pairs and {bytes} of {} bytes", self.pairs, self.bytes)
        } else if names.len() != self.files.len() {
            "it lists a file twice".to_owned()
        } else {
            return Ok(());
        };
        Err(BackupError::Manifest { path: folder.join(NAME), reason })
    }

    /// Reads a manifest whose list of files may be incomplete, and the key of an encrypted backup.
    pub(crate) fn parse(
        folder: &Path,
        master: Option<&MasterKey>,
    ) -> Result<(Self, Option<BackupKey>), BackupError> {
        let path = folder.join(NAME);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(BackupError::NoManifest(folder.to_owned()));
            }
            Err(error) => return Err(BackupError::io(path)(error)),
        };
        let damaged = |reason: String| BackupError::Manifest { path: path.clone(), reason };
        // The format first: what comes with another one need not fit.
        let mut value: serde_json::Value =
            serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        let format = value.get("format").and_then(serde_json::Value::as_u64);
        let found = format.and_then(|format| u32::try_from(format).ok());
        let mut key = None;
        match found {
            None | Some(0) => return Err(damaged("it has no format version".to_owned())),
            Some(found) if found > ENCRYPTED_FORMAT => {
                return Err(BackupError::NewerFormat { found, supported: ENCRYPTED_FORMAT });
            }
            Some(ENCRYPTED_FORMAT) => {
                let master = master.ok_or_else(|| BackupError::missing_key(folder))?;
                let (content, found) = Envelope::open(value, master).map_err(|error| match error.kind() {
                    io::ErrorKind::PermissionDenied => BackupError::io(folder)(error),
                    _ => damaged(error.to_string()),
                })?;
                (value, key) = (content, Some(found));
            }
            Some(_) => {}
        }
        let manifest: Self = serde_json::from_value(value).map_err(|error| damaged(error.to_string()))?;
        let is_plain = |name: &str| !name.is_empty() && Path::new(name).file_name() == Some(name.as_ref());
        match manifest.files.iter().find(|file| !is_plain(&file.name)) {
            Some(file) => Err(damaged(format!("invalid file name {:?}", file.name))),
            None => Ok((manifest, key)),
        }
    }

    /// Makes the directory a backup: from here on it has a manifest, or has none.
    pub(crate) fn store(&mut self, folder: &Path, key: Option<&BackupKey>) -> Result<(), BackupError> {
        let (path, draft) = (folder.join(NAME), folder.join(format!("{NAME}.draft")));
        self.format = if key.is_some() { ENCRYPTED_FORMAT } else { FORMAT };
        let text = serde_json::to_vec_pretty(self)
            .and_then(|text| match key {
                Some(key) => serde_json::to_vec_pretty(&Envelope::seal(text, key)),
                None => Ok(text),
            })
            .map_err(|error| BackupError::Manifest { path: path.clone(), reason: error.to_string() })?;
        let write = || {
            let mut file = tidewater_disk::create_private_file(&draft)?;
            file.write_all(&text)?;
            file.sync_all()?;
            fs::rename(&draft, &path)?;
            File::open(folder)?.sync_all()
        };
        write().map_err(BackupError::io(&path))
    }
}

impl Envelope {
    fn seal(mut manifest: Vec<u8>, key: &BackupKey) -> Self {
        key.seal(NAME, &mut manifest);
        let backup_key = hex::encode(&key.wrapped);
        // A wrapped key begins with the fingerprint.
        let master_key = backup_key.chars().take(16).collect();
        Self { format: ENCRYPTED_FORMAT, master_key, backup_key, manifest: hex::encode(manifest) }
    }

    fn open(stored: serde_json::Value, master: &MasterKey) -> io::Result<(serde_json::Value, BackupKey)> {
        let envelope: Self = serde_json::from_value(stored)?;
        let key = BackupKey::recover(master, hex::decode(envelope.backup_key).map_err(io::Error::other)?)?;
        let mut sealed = hex::decode(envelope.manifest).map_err(io::Error::other)?;
        let manifest = key.open(NAME, &mut sealed).ok_or_else(|| io::Error::other("it has been modified"))?;
        Ok((serde_json::from_slice(manifest)?, key))
    }
}
