//! The store keys of an unlocked directory, and the two formats that use them.
//!
//! ```text
//! file header:  "TWE1"  store key id:4  nonce:12  AES-256-GCM(file key):32  tag:16  crc32:u32le
//! record:       store key id:4  initial counter:16  AES-256-CTR(payload)
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use parking_lot::RwLock;

use super::cipher::{
    Cipher, KEY_BYTES, Key, WRAP_OVERHEAD, add_checksum, random, strip_checksum, unwrap, wrap,
};
use super::keyring_file::{Draft, KEYRING, STORE_KEY_BYTES, Secrets, Stored};
use super::master_key::{Fingerprint, MasterKey};
use super::refused;
use crate::directory::sync_parent;

const MAGIC: &[u8; 4] = b"TWE1";
const HEADER_PREFIX_BYTES: usize = 8;
/// The length of the header of an encrypted file.
pub const HEADER_BYTES: usize = HEADER_PREFIX_BYTES + WRAP_OVERHEAD + KEY_BYTES + 4;
/// The number of bytes that [`Keyring::seal`] adds.
pub const RECORD_OVERHEAD: usize = 4 + 16;

/// Whether these are the first bytes of an encrypted file.
pub fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(MAGIC)
}

/// The store keys of an unlocked directory. It does not retain the master key.
pub struct Keyring {
    directory: PathBuf,
    source: Arc<MasterKey>,
    loaded: RwLock<Arc<Loaded>>,
}

struct Loaded {
    stored: Stored,
    secrets: Secrets,
    keys: Vec<Arc<StoreKey>>,
}

struct StoreKey {
    id: [u8; 4],
    files: Key,
    records: Cipher,
}

impl Keyring {
    pub(super) fn open(directory: &Path, source: Arc<MasterKey>, masters: &[Key]) -> io::Result<Self> {
        let stored = Stored::read(directory)?;
        let secrets = stored.open(directory, &source, masters)?;
        if stored.status.master_key != Fingerprint::of(&masters[0]) {
            tracing::warn!(
                directory = %directory.display(),
                "the directory still uses an earlier master key; run `tidewater encryption rotate`"
            );
        }
        let loaded = RwLock::new(Loaded::new(directory, stored, secrets));
        Ok(Self { directory: directory.to_owned(), source, loaded })
    }

    /// The encrypted directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Reads the key source again. If its first key is not the current master key, wraps the store keys with it, adds
    /// a store key for new data, and returns true. Other processes may have the directory open.
    pub fn rotate(&self) -> io::Result<bool> {
        let masters = self.source.load()?;
        let draft = Draft::lock(&self.directory)?;
        let loaded = self.reload(&masters)?;
        let master_key = Fingerprint::of(&masters[0]);
        if loaded.stored.status.master_key == master_key {
            return Ok(false);
        }
        let (stored, secrets) = draft.install(&masters[0], &loaded.secrets)?;
        self.adopt(Loaded::new(&self.directory, stored, secrets));
        tracing::info!(directory = %self.directory.display(), %master_key, "rotated the master key");
        Ok(true)
    }

    /// Generates the key of a new file, and the header of [`HEADER_BYTES`] that holds it.
    pub fn new_header(&self) -> io::Result<(Vec<u8>, Cipher)> {
        let (store_key, file_key) = (self.current(), Key::new(random()?));
        let mut header = [*MAGIC, store_key.id].concat();
        wrap(&store_key.files, &file_key[..], &mut header)?;
        add_checksum(&mut header);
        Ok((header, Cipher::new(&file_key)))
    }

    /// The cipher of a file, given its first [`HEADER_BYTES`], or all of a shorter file. Returns `None` if a crash
    /// left the header incomplete or zero. Nothing in such a file was synced, so it counts as empty.
    pub fn open_header(&self, header: &[u8]) -> io::Result<Option<Cipher>> {
        let is_cut =
            header.len() < HEADER_BYTES && header.iter().zip(MAGIC).all(|(found, magic)| found == magic);
        if is_cut || header.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        let content = strip_checksum(header).filter(|_| header.len() == HEADER_BYTES);
        let Some(content) = content.filter(|content| is_encrypted(content)) else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the encryption header is damaged or missing",
            ));
        };
        let store_key = self.find(&content[MAGIC.len()..HEADER_PREFIX_BYTES])?;
        let file_key =
            unwrap(&store_key.files, content, HEADER_PREFIX_BYTES).ok_or_else(|| self.foreign())?;
        Ok(Some(Cipher::new(file_key[..].try_into().expect("the header has a fixed length"))))
    }

    /// Encrypts a record with a random initial counter, so that its position in a file may be reused. The result has
    /// no checksum.
    pub fn seal(&self, payload: &[u8]) -> io::Result<Vec<u8>> {
        let (key, counter) = (self.current(), random::<16>()?);
        let mut record = [&key.id[..], &counter, payload].concat();
        key.records.apply_from(counter, 0, &mut record[RECORD_OVERHEAD..]);
        Ok(record)
    }

    /// The inverse of [`Self::seal`], for a record whose checksum the caller has verified.
    pub fn unseal(&self, record: &[u8]) -> io::Result<Vec<u8>> {
        let (prefix, payload) =
            record.split_first_chunk::<RECORD_OVERHEAD>().ok_or_else(|| self.foreign())?;
        let (id, counter) = prefix.split_last_chunk().expect("the prefix ends with the counter");
        let mut payload = payload.to_vec();
        self.find(id)?.records.apply_from(*counter, 0, &mut payload);
        Ok(payload)
    }

    /// Identifies the `KEYRING` across rotations.
    pub(super) fn first_id(&self) -> [u8; 4] {
        self.loaded.read().keys[0].id
    }

    fn current(&self) -> Arc<StoreKey> {
        self.loaded.read().keys.last().expect("a keyring has a key").clone()
    }

    fn find(&self, id: &[u8]) -> io::Result<Arc<StoreKey>> {
        let search = |loaded: &Loaded| loaded.keys.iter().find(|key| key.id[..] == *id).cloned();
        let loaded = self.loaded.read().clone();
        if let Some(key) = search(&loaded) {
            return Ok(key);
        }
        // Another process may have rotated the master key, and then written this data.
        if Stored::read(&self.directory)? == loaded.stored {
            return Err(self.foreign());
        }
        search(&*self.reload(&self.source.load()?)?).ok_or_else(|| self.foreign())
    }

    /// Needs no master key if the file is unchanged, so a rotation succeeds even if the previous one is gone.
    fn reload(&self, masters: &[Key]) -> io::Result<Arc<Loaded>> {
        let known = self.loaded.read().clone();
        let stored = Stored::read(&self.directory)?;
        if stored == known.stored {
            return Ok(known);
        }
        let secrets = stored.open(&self.directory, &self.source, masters)?;
        if !secrets.starts_with(&known.secrets) {
            let path = self.directory.join(KEYRING);
            return Err(refused(format!("{} was replaced by a file that lacks keys in use", path.display())));
        }
        let loaded = Loaded::new(&self.directory, stored, secrets);
        self.adopt(loaded.clone());
        Ok(loaded)
    }

    fn adopt(&self, newer: Arc<Loaded>) {
        let mut loaded = self.loaded.write();
        if newer.keys.len() > loaded.keys.len() {
            *loaded = newer;
        }
    }

    fn foreign(&self) -> io::Error {
        refused(format!(
            "the data was not encrypted with a key in {}; that file is outdated or belongs to another directory",
            self.directory.join(KEYRING).display()
        ))
    }
}

/// Its state is only ever replaced as a whole. Released types that hold a keyring must keep their auto traits.
impl std::panic::RefUnwindSafe for Keyring {}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Loaded {
    fn new(directory: &Path, stored: Stored, secrets: Secrets) -> Arc<Self> {
        // The writer may have been killed before it synced the rename. A read-only file system may refuse this.
        let _ = sync_parent(&directory.join(KEYRING));
        let keys = secrets.chunks_exact(STORE_KEY_BYTES).filter_map(StoreKey::parse).map(Arc::new).collect();
        Arc::new(Self { stored, secrets, keys })
    }
}

impl StoreKey {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (id, keys) = bytes.split_first_chunk()?;
        Some(Self {
            id: *id,
            files: Key::new(*keys.first_chunk()?),
            records: Cipher::new(keys.last_chunk()?),
        })
    }
}
