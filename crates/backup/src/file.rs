//! One file of pairs in key order.
//!
//! A magic number, then blocks: length and CRC-32 of what follows, then pairs compressed by LZ4; a pair is the two
//! lengths, the key, the value. All numbers have four bytes, the least significant first. What a value is depends on
//! the [`Space`]. In an encrypted backup, the compressed pairs of each block are sealed with the backup's key.

use std::{
    fs::File,
    io::{BufWriter, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::task::spawn_blocking;

use crate::{BackupError, FileEntry, key::BackupKey, space::Space};

const MAGIC: &[u8; 16] = b"tidewater-backup";
const ENCRYPTED_MAGIC: &[u8; 16] = b"tidewater-sealed";
/// Bytes of pairs in a block before it is compressed.
const BLOCK_BYTES: usize = 1 << 20;
/// A block that claims to be larger is damaged: no pair is.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// A pair of a key and its value.
pub(crate) type Pair = (Bytes, Bytes);

fn magic(key: Option<&BackupKey>) -> &'static [u8; 16] {
    if key.is_some() { ENCRYPTED_MAGIC } else { MAGIC }
}

/// Writes a file; its calls wait for the device.
pub(crate) struct FileWriter {
    path: PathBuf,
    name: String,
    space: Space,
    key: Option<BackupKey>,
    file: BufWriter<File>,
    hash: Sha256,
    block: Vec<u8>,
    first_key: Option<Bytes>,
    last_key: Bytes,
    pairs: u64,
    bytes: u64,
    len: u64,
}

impl FileWriter {
    pub(crate) fn create(
        folder: &Path,
        name: String,
        space: Space,
        key: Option<BackupKey>,
    ) -> Result<Self, BackupError> {
        let path = folder.join(&name);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .map_err(BackupError::io(&path))?;
        let mut writer = Self {
            path,
            name,
            space,
            key,
            file: BufWriter::new(file),
            hash: Sha256::new(),
            block: Vec::with_capacity(BLOCK_BYTES + BLOCK_BYTES / 8),
            first_key: None,
            last_key: Bytes::new(),
            pairs: 0,
            bytes: 0,
            len: 0,
        };
        writer.append(magic(writer.key.as_ref()))?;
        Ok(writer)
    }

    /// Bytes of keys and values so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn add(&mut self, pairs: &[Pair]) -> Result<(), BackupError> {
        for (key, value) in pairs {
            self.block.extend_from_slice(&(key.len() as u32).to_le_bytes());
            self.block.extend_from_slice(&(value.len() as u32).to_le_bytes());
            self.block.extend_from_slice(key);
            self.block.extend_from_slice(value);
            self.first_key.get_or_insert_with(|| key.clone());
            self.pairs += 1;
            self.bytes += (key.len() + value.len()) as u64;
            if self.block.len() >= BLOCK_BYTES {
                self.end_block()?;
            }
        }
        if let Some((key, _)) = pairs.last() {
            self.last_key = key.clone();
        }
        Ok(())
    }

    /// Makes the file durable; `None` if there is nothing in it, and then it is gone.
    pub(crate) fn finish(mut self) -> Result<Option<FileEntry>, BackupError> {
        let Some(first_key) = self.first_key.take() else {
            drop(self.file);
            return std::fs::remove_file(&self.path).map(|()| None).map_err(BackupError::io(&self.path));
        };
        self.end_block()?;
        let file = self.file.into_inner().map_err(|error| BackupError::io(&self.path)(error.into_error()))?;
        file.sync_all().map_err(BackupError::io(&self.path))?;
        Ok(Some(FileEntry {
            name: self.name,
            space: self.space,
            first_key: hex::encode(first_key),
            last_key: hex::encode(self.last_key),
            pairs: self.pairs,
            bytes: self.bytes,
            len: self.len,
            sha256: hex::encode(self.hash.finalize()),
        }))
    }

    fn end_block(&mut self) -> Result<(), BackupError> {
        if self.block.is_empty() {
            return Ok(());
        }
        let mut packed = lz4_flex::compress_prepend_size(&self.block);
        if let Some(key) = &self.key {
            key.seal(&self.name, &mut packed);
        }
        self.block.clear();
        self.append(&(packed.len() as u32).to_le_bytes())?;
        self.append(&crc32fast::hash(&packed).to_le_bytes())?;
        self.append(&packed)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.hash.update(bytes);
        self.len += bytes.len() as u64;
        self.file.write_all(bytes).map_err(BackupError::io(&self.path))
    }
}

/// Reads a file that was checked as a whole, block by block; its calls wait for the device.
pub(crate) struct FileReader {
    path: PathBuf,
    file: std::io::BufReader<File>,
    key: Option<BackupKey>,
    /// The pairs and bytes that the manifest promises.
    expected: Option<(u64, u64)>,
    found: (u64, u64),
}

impl FileReader {
    /// Opens a file after it was found to be what the manifest says.
    pub(crate) fn open(
        folder: &Path,
        entry: &FileEntry,
        key: Option<BackupKey>,
    ) -> Result<Self, BackupError> {
        let path = folder.join(&entry.name);
        check(&path, entry)?;
        let mut reader = Self { expected: Some((entry.pairs, entry.bytes)), ..Self::at(path, 0, key)? };
        let mut found = [0; MAGIC.len()];
        reader.fill(&mut found)?;
        match found == *magic(reader.key.as_ref()) {
            true => Ok(reader),
            false if found == *ENCRYPTED_MAGIC => Err(BackupError::missing_key(folder)),
            false => Err(BackupError::damaged(&reader.path, "invalid backup file header")),
        }
    }

    /// Opens a file that may be damaged. After an error, [`Self::next_block`] continues with the next block.
    pub(crate) fn open_unchecked(path: PathBuf, key: Option<BackupKey>) -> Result<Self, BackupError> {
        Self::at(path, MAGIC.len() as u64, key)
    }

    fn at(path: PathBuf, offset: u64, key: Option<BackupKey>) -> Result<Self, BackupError> {
        let mut file = File::open(&path).map_err(BackupError::io(&path))?;
        file.seek(SeekFrom::Start(offset)).map_err(BackupError::io(&path))?;
        Ok(Self { file: std::io::BufReader::new(file), path, key, expected: None, found: (0, 0) })
    }

    /// The pairs of the next block; `None` at the end.
    pub(crate) fn next_block(&mut self) -> Result<Option<Vec<Pair>>, BackupError> {
        let mut len = [0; 4];
        match self.file.read(&mut len[..1]).map_err(BackupError::io(&self.path))? {
            0 if self.expected.is_some_and(|expected| expected != self.found) => {
                return Err(BackupError::damaged(
                    &self.path,
                    "its key-value counts do not match the manifest",
                ));
            }
            0 => return Ok(None),
            _ => self.fill(&mut len[1..])?,
        }
        let len = u32::from_le_bytes(len) as usize;
        let mut crc = [0; 4];
        self.fill(&mut crc)?;
        if len > BLOCK_BYTES_MAX {
            return Err(BackupError::damaged(&self.path, format!("invalid block length of {len} bytes")));
        }
        let mut packed = vec![0; len];
        self.fill(&mut packed)?;
        if crc32fast::hash(&packed) != u32::from_le_bytes(crc) {
            return Err(BackupError::damaged(&self.path, "block checksum mismatch"));
        }
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let packed = match &self.key {
            Some(key) => key.open(&name, &mut packed),
            None => Some(&packed[..]),
        };
        let packed = packed.ok_or_else(|| BackupError::damaged(&self.path, "a block has been modified"))?;
        let claimed = packed.first_chunk::<4>().map_or(0, |size| u32::from_le_bytes(*size) as usize);
        if claimed > BLOCK_BYTES_MAX {
            return Err(BackupError::damaged(
                &self.path,
                format!("invalid uncompressed block length of {claimed} bytes"),
            ));
        }
        let block = lz4_flex::decompress_size_prepended(packed)
            .map_err(|error| BackupError::damaged(&self.path, error))?;
        match cut(Bytes::from(block)) {
            Some(pairs) => {
                self.found.0 += pairs.len() as u64;
                self.found.1 +=
                    pairs.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum::<u64>();
                Ok(Some(pairs))
            }
            None => Err(BackupError::damaged(&self.path, "a block ends in the middle of a key-value pair")),
        }
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), BackupError> {
        self.file.read_exact(buffer).map_err(BackupError::io(&self.path))
    }
}

/// Reads a file of a backup on blocking threads.
pub struct Blocks(Option<FileReader>);

impl Blocks {
    /// Verifies the file's length and checksum, and opens it. The backup must not be encrypted.
    pub async fn open(folder: &Path, entry: &FileEntry) -> Result<Self, BackupError> {
        Self::open_with(folder, entry, None).await
    }

    pub(crate) async fn open_with(
        folder: &Path,
        entry: &FileEntry,
        key: Option<BackupKey>,
    ) -> Result<Self, BackupError> {
        let (folder, entry) = (folder.to_owned(), entry.clone());
        let opened = spawn_blocking(move || FileReader::open(&folder, &entry, key)).await;
        Ok(Self(Some(opened.map_err(|_| BackupError::Stopped)??)))
    }

    /// Returns the keys and values of the next block, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<(Bytes, Bytes)>>, BackupError> {
        let mut reader = self.0.take().ok_or(BackupError::Stopped)?;
        let read = spawn_blocking(move || reader.next_block().map(|block| (block, reader))).await;
        let (block, reader) = read.map_err(|_| BackupError::Stopped)??;
        self.0 = Some(reader);
        Ok(block)
    }
}

/// The pairs of a block, which share its memory.
fn cut(mut block: Bytes) -> Option<Vec<Pair>> {
    let mut pairs = Vec::new();
    while !block.is_empty() {
        let number = |at: usize| {
            let bytes = block.get(at..at + 4)?;
            Some(u32::from_le_bytes(bytes.try_into().ok()?) as usize)
        };
        let (key_len, value_len) = (number(0)?, number(4)?);
        let end = 8_usize.checked_add(key_len)?.checked_add(value_len)?;
        if end > block.len() {
            return None;
        }
        pairs.push((block.slice(8..8 + key_len), block.slice(8 + key_len..end)));
        block = block.slice(end..);
    }
    Some(pairs)
}

fn check(path: &Path, entry: &FileEntry) -> Result<(), BackupError> {
    let mut file = File::open(path).map_err(BackupError::io(path))?;
    let len = file.metadata().map_err(BackupError::io(path))?.len();
    if len != entry.len {
        return Err(BackupError::damaged(path, format!("it has {len} bytes, not {}", entry.len)));
    }
    let mut hash = Sha256::new();
    std::io::copy(&mut file, &mut hash).map_err(BackupError::io(path))?;
    match hex::encode(hash.finalize()) == entry.sha256 {
        true => Ok(()),
        false => Err(BackupError::damaged(path, "SHA-256 checksum mismatch")),
    }
}
