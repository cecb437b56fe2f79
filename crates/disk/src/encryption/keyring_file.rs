//! The file `KEYRING`: the store keys of a directory, wrapped by the master key.
//!
//! ```text
//! KEYRING:    "TWKR"  format:u32le  fingerprint:8  nonce:12  AES-256-GCM(store key+)  tag:16  crc32:u32le
//! store key:  id:4  key that wraps file keys:32  key that encrypts records:32          (the last one is current)
//! ```

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::cipher::{KEY_BYTES, Key, WRAP_OVERHEAD, add_checksum, random, strip_checksum, unwrap, wrap};
use super::master_key::{Fingerprint, MasterKey};
use super::refused;
use crate::directory::{at, if_exists, sync_parent};

/// The name of the file that holds the keys of an encrypted directory.
pub const KEYRING: &str = "KEYRING";
const MAGIC: &[u8; 4] = b"TWKR";
const FORMAT: u32 = 1;
const PREFIX_BYTES: usize = 16;
pub(super) const STORE_KEY_BYTES: usize = 4 + 2 * KEY_BYTES;
const FILE_BYTES_MAX: usize = 1 << 20;

/// The concatenated store keys.
pub(super) type Secrets = Zeroizing<Vec<u8>>;

/// What a `KEYRING` reveals without the master key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The master key that unlocks the directory.
    pub master_key: Fingerprint,
    /// The number of store keys. Each rotation adds one.
    pub store_keys: usize,
}

/// Describes the `KEYRING` of a directory; `None` if it has none.
pub fn status(directory: &Path) -> io::Result<Option<Status>> {
    Ok(if_exists(Stored::read(directory))?.map(|stored| stored.status))
}

/// The content of an undamaged `KEYRING`, without its checksum.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Stored {
    bytes: Vec<u8>,
    pub(super) status: Status,
}

impl Stored {
    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let (path, mut bytes) = (directory.join(KEYRING), Vec::new());
        let file = File::open(&path).map_err(at(&path))?;
        file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(at(&path))?;
        Self::parse(&bytes).map_err(|problem| refused(format!("{} {problem}", path.display())))
    }

    fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        const DAMAGED: &str = "is damaged; restore it from a copy";
        let bytes = strip_checksum(bytes).ok_or(DAMAGED)?;
        let (format, rest) = bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk).ok_or(DAMAGED)?;
        if u32::from_le_bytes(*format) != FORMAT {
            return Err("was written by a newer release");
        }
        let (fingerprint, wrapped) = rest.split_first_chunk().ok_or(DAMAGED)?;
        let store_keys = wrapped.len().saturating_sub(WRAP_OVERHEAD) / STORE_KEY_BYTES;
        let status = Status { master_key: Fingerprint(*fingerprint), store_keys };
        if store_keys == 0 { Err(DAMAGED) } else { Ok(Self { bytes: bytes.to_vec(), status }) }
    }

    /// Decrypts the store keys with the matching one of `masters`.
    pub(super) fn open(&self, directory: &Path, source: &MasterKey, masters: &[Key]) -> io::Result<Secrets> {
        let master = source.select(masters, self.status.master_key).map_err(at(directory))?;
        unwrap(master, &self.bytes, PREFIX_BYTES)
            .ok_or_else(|| refused(format!("{} has been modified", directory.join(KEYRING).display())))
    }
}

/// The next `KEYRING`. Its lock excludes other writers, including those in other processes.
pub(super) struct Draft {
    file: File,
    path: PathBuf,
    is_installed: bool,
}

impl Draft {
    pub(super) fn lock(directory: &Path) -> io::Result<Self> {
        let path = directory.join("KEYRING.new");
        loop {
            let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(&path);
            let file = file.map_err(at(&path))?;
            file.lock().map_err(at(&path))?;
            // The previous holder of the lock has renamed or removed the file that it locked.
            let inode = file.metadata()?.ino();
            if if_exists(fs::metadata(&path))?.is_some_and(|named| named.ino() == inode) {
                return Ok(Self { file, path, is_installed: false });
            }
        }
    }

    /// Durably replaces the `KEYRING` by one with the given store keys and a new one.
    pub(super) fn install(mut self, master: &Key, earlier: &[u8]) -> io::Result<(Stored, Secrets)> {
        let added = Zeroizing::new(random::<STORE_KEY_BYTES>()?);
        let secrets = Zeroizing::new([earlier, &added[..]].concat());
        let mut bytes = [&MAGIC[..], &FORMAT.to_le_bytes(), &Fingerprint::of(master).0].concat();
        wrap(master, &secrets, &mut bytes)?;
        add_checksum(&mut bytes);
        if bytes.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("the KEYRING has no room for another store key"));
        }
        let target = self.path.with_file_name(KEYRING);
        self.write(&bytes, &target).map_err(at(&self.path))?;
        fs::rename(&self.path, &target).map_err(at(&target))?;
        self.is_installed = true;
        sync_parent(&target)?;
        Ok((Stored::parse(&bytes).expect("it was just encoded"), secrets))
    }

    fn write(&mut self, bytes: &[u8], target: &Path) -> io::Result<()> {
        // The server must still be able to read the file after a rotation by root.
        if let Some(old) = if_exists(fs::metadata(target))?
            && old.uid() != self.file.metadata()?.uid()
        {
            fchown(&self.file, Some(old.uid()), Some(old.gid()))?;
        }
        self.file.set_len(0)?;
        self.file.write_all(bytes)?;
        self.file.sync_all()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_installed {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Creates the `KEYRING` of a new directory, unless another process has just done so.
pub(super) fn create(directory: &Path, master: &Key) -> io::Result<()> {
    let draft = Draft::lock(directory)?;
    if !directory.join(KEYRING).try_exists()? {
        draft.install(master, &[])?;
    }
    Ok(())
}

/// An unrelated file of the same name, for example in a home directory, does not count.
pub(super) fn has_keyring(directory: &Path) -> bool {
    let (path, mut magic) = (directory.join(KEYRING), [0; 4]);
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
        && magic == *MAGIC
}
