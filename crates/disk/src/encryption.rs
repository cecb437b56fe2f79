//! Encryption at rest. A directory with a `KEYRING` file is encrypted, including everything below it.
//!
//! ```text
//! master key (file or command)  wraps  store keys (KEYRING)  wrap     one key per file (its header)
//!                                                            encrypt  log records, each with its own nonce
//! ```
//!
//! There is no registry of files, so files can be copied, renamed and removed without any bookkeeping. A process
//! unlocks a directory once, and its components then find the keys by path.
//!
//! # Invariants
//! * **No key stream is used twice.** Encrypted files are append-only, and each writer has a new key.
//! * **A store key is durable before it is used, and is never removed.**
//! * **A missing or wrong key is [`io::ErrorKind::PermissionDenied`]**, never the `InvalidData` that reports damage.
//! * Keys are authenticated (AES-256-GCM). Data is not (AES-256-CTR); its own checksums detect accidental damage.

pub(crate) mod cipher;
pub(crate) mod convert;
pub(crate) mod file;
pub(crate) mod keyring;
pub(crate) mod keyring_file;
pub(crate) mod log_cipher;
pub(crate) mod master_key;
pub(crate) mod sealed_log;
pub(crate) mod temporary;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use self::convert::INCOMPLETE;
use self::keyring::{Keyring, is_encrypted};
use self::keyring_file::{KEYRING, has_keyring};
use self::log_cipher::LogCipher;
use self::master_key::MasterKey;
use crate::directory::{at, create_private_directory};

/// The entries that show that a directory is already in use by a server, a placement driver or a backup.
const DATA_ENTRIES: [&str; 7] = ["kv", "raft", "pd", "pd.log", "pd.mark", "node.json", "backup.json"];

/// The device and inode number of a directory.
type Identity = (u64, u64);

/// The unlocked directories.
static KEYRINGS: Mutex<Vec<(Identity, Weak<Keyring>)>> = Mutex::new(Vec::new());
/// The key sources in use, oldest first.
static SOURCES: Mutex<Vec<Weak<MasterKey>>> = Mutex::new(Vec::new());

/// Keeps a directory unlocked. It also stays unlocked while any component holds its [`Keyring`].
#[derive(Debug, Clone, Default)]
#[must_use = "the directory is locked again when this is dropped"]
pub struct Unlocked {
    keyring: Option<Arc<Keyring>>,
    _source: Option<Arc<MasterKey>>,
}

impl Unlocked {
    /// The keys of the directory; `None` if it is not encrypted.
    pub fn keyring(&self) -> Option<&Arc<Keyring>> {
        self.keyring.as_ref()
    }
}

/// Makes the keys of a directory available to this process. With a key, a new directory becomes encrypted.
///
/// # Errors
/// The directory is encrypted and the key is missing or wrong, or it has unencrypted data and a key is given.
pub fn unlock(directory: &Path, key: Option<&MasterKey>) -> io::Result<Unlocked> {
    unlock_or_create(directory, key, true)
}

/// Like [`unlock`], but never creates or changes a file. A key for a directory without a `KEYRING` is an error.
pub fn unlock_existing(directory: &Path, key: Option<&MasterKey>) -> io::Result<Unlocked> {
    unlock_or_create(directory, key, false)
}

/// Validates the key of a process without a data directory, and enables the encryption of its temporary files.
pub fn activate(key: Option<&MasterKey>) -> io::Result<Unlocked> {
    let Some(key) = key else { return Ok(Unlocked::default()) };
    key.load()?;
    Ok(Unlocked { keyring: None, _source: Some(register_source(key)) })
}

/// Whether this process has a master key.
pub fn is_active() -> bool {
    SOURCES.lock().iter().any(|source| source.strong_count() > 0)
}

/// The first key source that this process was given and still uses.
pub fn key_source() -> Option<MasterKey> {
    SOURCES.lock().iter().find_map(Weak::upgrade).map(|source| MasterKey::clone(&source))
}

/// The keys of the first directory that this process unlocked, for its files outside that directory.
pub fn process_keyring() -> Option<Arc<Keyring>> {
    KEYRINGS.lock().iter().find_map(|(_, keyring)| keyring.upgrade())
}

/// The keys of the nearest encrypted directory at or above `path`, which need not exist.
///
/// # Errors
/// That directory is not unlocked, or its `KEYRING` has disappeared since it was.
pub fn keyring(path: &Path) -> io::Result<Option<Arc<Keyring>>> {
    let path = resolve(path)?;
    let unlocked: Vec<_> =
        KEYRINGS.lock().iter().filter_map(|(identity, known)| Some((*identity, known.upgrade()?))).collect();
    for directory in path.ancestors() {
        if !has_keyring(directory) {
            // Opening the file can fail, for example for lack of descriptors. That must not disable encryption.
            if unlocked.iter().all(|(_, known)| known.directory() != directory) {
                continue;
            }
            if !directory.join(KEYRING).is_file() {
                return Err(missing_keyring(directory));
            }
        }
        let identity = identity(directory)?;
        let found = unlocked.into_iter().find(|(other, _)| *other == identity);
        return found.map(|(_, known)| Some(known)).ok_or_else(|| missing_key(directory));
    }
    Ok(None)
}

/// Reads the key sources again, and wraps every keyring of the process with the first key of its source. Returns
/// whether any keyring had another master key before.
pub fn rotate_master_key() -> io::Result<bool> {
    let keyrings: Vec<_> = KEYRINGS.lock().iter().filter_map(|(_, keyring)| keyring.upgrade()).collect();
    if keyrings.is_empty() {
        return Err(io::Error::other("this process has no encrypted directory"));
    }
    keyrings.iter().try_fold(false, |changed, keyring| Ok(keyring.rotate()? || changed))
}

/// The error for an encrypted file that is not in a directory with a `KEYRING`.
pub fn missing_keyring(file: &Path) -> io::Error {
    refused(format!(
        "{} is encrypted, but the {KEYRING} file of its data directory is missing; restore that file",
        file.display()
    ))
}

fn unlock_or_create(directory: &Path, key: Option<&MasterKey>, may_create: bool) -> io::Result<Unlocked> {
    let directory = &resolve(directory)?;
    if directory.join(INCOMPLETE).exists() {
        let name = directory.display();
        return Err(io::Error::other(format!(
            "{name} is an unfinished conversion or salvage; remove it and repeat that command"
        )));
    }
    let is_keyed = match fs::symlink_metadata(directory.join(KEYRING)) {
        Ok(_) => true,
        // Without a key, the caller reports an inaccessible directory in its own terms.
        Err(error) if error.kind() == io::ErrorKind::NotFound || key.is_none() => false,
        Err(error) => return Err(at(directory)(error)),
    };
    if !is_keyed {
        check_not_encrypted(directory)?;
    }
    let Some(key) = key else {
        return if is_keyed { Err(missing_key(directory)) } else { Ok(Unlocked::default()) };
    };
    let masters = key.load()?;
    if !is_keyed {
        check_may_encrypt(directory, may_create)?;
        create_private_directory(directory)?;
        keyring_file::create(directory, &masters[0])?;
    }
    let opened = Arc::new(Keyring::open(directory, register_source(key), &masters)?);
    let identity = identity(directory)?;
    let mut keyrings = KEYRINGS.lock();
    // The inode number may also be that of a removed directory.
    keyrings.retain(|(other, known)| {
        known.upgrade().is_some_and(|known| *other != identity || known.first_id() == opened.first_id())
    });
    keyrings.push((identity, Arc::downgrade(&opened)));
    Ok(Unlocked { keyring: Some(opened), _source: None })
}

fn check_not_encrypted(directory: &Path) -> io::Result<()> {
    for name in ["kv/CURRENT", "node.json"] {
        let (path, mut start) = (directory.join(name), [0; 4]);
        if fs::File::open(&path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
            && is_encrypted(&start)
        {
            return Err(missing_keyring(&path));
        }
    }
    // A placement driver has neither file. The format number of its log follows four bytes of magic.
    let (path, mut header) = (directory.join("pd.log"), [0; 8]);
    if fs::File::open(&path).and_then(|mut file| file.read_exact(&mut header)).is_ok() {
        let [_, _, _, _, format @ ..] = header;
        LogCipher::default().decode_format(&path, u32::from_le_bytes(format))?;
    }
    Ok(())
}

fn check_may_encrypt(directory: &Path, may_create: bool) -> io::Result<()> {
    // An empty subdirectory may be a mount point.
    let has_content =
        |path: PathBuf| path.read_dir().map_or(path.exists(), |mut entries| entries.next().is_some());
    let name = directory.display();
    if DATA_ENTRIES.iter().any(|entry| has_content(directory.join(entry))) {
        return Err(io::Error::other(format!(
            "{name} has data but no {KEYRING}, so it is not encrypted; omit the encryption key, or make an encrypted \
             copy with `tidewater encryption convert --data {name} --to NEW_DIRECTORY`"
        )));
    }
    match may_create {
        true => Ok(()),
        false => Err(io::Error::other(format!("{name} has no {KEYRING}, so it is not encrypted"))),
    }
}

fn register_source(key: &MasterKey) -> Arc<MasterKey> {
    let (source, mut sources) = (Arc::new(key.clone()), SOURCES.lock());
    sources.retain(|source| source.strong_count() > 0);
    sources.push(Arc::downgrade(&source));
    source
}

fn identity(directory: &Path) -> io::Result<Identity> {
    fs::metadata(directory).map(|metadata| (metadata.dev(), metadata.ino())).map_err(at(directory))
}

/// An absolute path without `..`. Other symbolic links are kept, because a subdirectory may link to another disk.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(Path::new(".").join(path))?.components() {
        if component == Component::ParentDir {
            resolved = resolved.canonicalize().unwrap_or(resolved);
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    Ok(resolved)
}

fn missing_key(directory: &Path) -> io::Error {
    refused(format!(
        "{} is encrypted, and no encryption key was given; use --encryption-key-file or --encryption-key-command",
        directory.display()
    ))
}

fn refused(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, message)
}
