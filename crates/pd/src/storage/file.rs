//! Records in one append-only file that is rewritten when most of it is dead.
//!
//! ```text
//! pd.log:  header  "TWPD" version:u32le
//!          record  len:u32le crc(len):u32le crc(payload):u32le payload      (one per batch, fsynced before it is answered)
//! payload: entry*  flag:u8 (1 put, 0 delete) name_len:u32le name [value_len:u32le value]
//! ```
//!
//! A crash can only damage the last record, because each is durable before the next begins. So a bad record is *torn*,
//! and is cut off, if nothing but zeros follows it, and is *corruption* otherwise, which is reported and never repaired
//! silently. The length has a checksum of its own, or a flipped bit in it would make a damaged record look like the
//! last one. `pd.mark` records the synced length, so that the loss of acknowledged records is not mistaken for a tear.
//!
//! Rewriting goes to a second file that replaces the first by a rename, with the directory fsynced after it.
//!
//! In an encrypted directory each payload is encrypted with its own nonce, and the version is higher by 256.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use tidewater_disk::internal::encryption::LogCipher;
use tidewater_disk::{DirectoryLock, Watermark, create_private_directory, create_private_file};

use super::{Batch, LogSummary, Residence, Storage, apply};
use crate::StorageError;
use crate::records::CLUSTER_VERSION;

const FILE_NAME: &str = "pd.log";
const REWRITE_NAME: &str = "pd.log.tmp";
const WATERMARK_NAME: &str = "pd.mark";
/// Earlier releases lock this file instead of the directory.
const LOCK_NAME: &str = "pd.lock";
const MAGIC: &[u8; 4] = b"TWPD";
const VERSION: u32 = 1;
/// The same layout, once the log holds a cluster version. Release 0.1.1 would ignore that record.
const FINALIZED_VERSION: u32 = 2;
const FILE_HEADER: usize = 8;
const RECORD_HEADER: usize = 12;

/// Rewrite when the file is larger than this and more than [`DEAD_FACTOR`] times what is live; after an attempt that
/// failed, when it has grown by as much again.
const REWRITE_BYTES_MIN: u64 = 1 << 20;
const DEAD_FACTOR: u64 = 4;

type Records = BTreeMap<String, Vec<u8>>;

/// Records in a directory of the local disk. See the source of the module for the format and its crash rules.
#[derive(Debug)]
pub struct FileStorage {
    path: PathBuf,
    cipher: LogCipher,
    state: Mutex<State>,
    watermark: Watermark<1>,
    /// Held for the life of the storage, so that no second process writes to the same log.
    _lock: (LockFile, DirectoryLock),
}

#[derive(Debug)]
struct State {
    file: File,
    /// Bytes known to be good; the file may be longer after a failed append.
    length: u64,
    records: BTreeMap<String, Vec<u8>>,
    /// A shorter file is not rewritten.
    rewrite_from: u64,
    poisoned: bool,
}

impl FileStorage {
    /// Opens the log in `directory`, creating both if needed.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, StorageError> {
        let directory = directory.as_ref();
        create_private_directory(directory).map_err(failed("create", directory))?;
        let directory_lock = DirectoryLock::acquire(directory).map_err(lock_failed(directory))?;
        let stored = read_log(directory)?;
        let cipher = LogCipher::of(directory).map_err(failed("open", directory))?;
        let lock = (lock(directory)?, directory_lock);
        let path = directory.join(FILE_NAME);
        let rewrite = directory.join(REWRITE_NAME);
        if rewrite.exists() {
            // A rewrite that was not renamed: the old file is still the whole truth.
            fs::remove_file(&rewrite).map_err(failed("remove", &rewrite))?;
        }
        if stored.is_none() {
            write_whole(directory, &cipher, &BTreeMap::new()).map_err(|failure| failure.error)?;
        }
        let (records, length) = stored.unwrap_or((BTreeMap::new(), FILE_HEADER as u64));
        let file = OpenOptions::new().write(true).open(&path).map_err(failed("open", &path))?;
        if length < file.metadata().map_err(failed("read", &path))?.len() {
            tracing::warn!(file = %path.display(), offset = length, "discarding an incomplete last record");
            file.set_len(length).map_err(failed("truncate", &path))?;
        }
        // The last process may have ended between a write and its sync.
        file.sync_all().map_err(failed("sync", &path))?;
        let watermark_path = directory.join(WATERMARK_NAME);
        let watermark =
            Watermark::create(&watermark_path, [length]).map_err(failed("write", &watermark_path))?;
        let state = State { file, length, records, rewrite_from: REWRITE_BYTES_MIN, poisoned: false };
        Ok(Self { path, cipher, state: Mutex::new(state), watermark, _lock: lock })
    }

    /// Verifies a closed log without writing. A directory that never had a log has an empty summary.
    pub fn verify(directory: impl AsRef<Path>) -> Result<LogSummary, StorageError> {
        let directory = directory.as_ref();
        let _lock = DirectoryLock::acquire_if_exists(directory).map_err(lock_failed(directory))?;
        if let Ok(file) = File::open(directory.join(LOCK_NAME)) {
            file.try_lock_shared().map_err(|error| lock_failed(directory)(error.into()))?;
            file.unlock().map_err(lock_failed(directory))?;
        }
        Ok(LogSummary::new(read_log(directory)?.unwrap_or_default().0))
    }

    /// Reads every intact record of a log that may be damaged or missing, without writing.
    pub fn salvage(directory: impl AsRef<Path>) -> LogSummary {
        let bytes = fs::read(directory.as_ref().join(FILE_NAME)).unwrap_or_default();
        let (mut records, mut offset) = (BTreeMap::new(), FILE_HEADER);
        let Ok(cipher) = LogCipher::of(directory.as_ref()) else { return LogSummary::new(records) };
        // Trailing zeros hold no record, and would be rescanned from every offset.
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        while offset < end {
            offset += match read_record(&bytes[offset..]) {
                Record::Good { payload, length } => {
                    let batch = cipher.unseal(payload).ok().and_then(|payload| decode(&payload));
                    apply(&mut records, batch.unwrap_or_default());
                    length
                }
                Record::Torn | Record::Corrupt => 1,
            };
        }
        LogSummary::new(records)
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("the path was joined from a directory and a name")
    }

    fn append(&self, state: &mut State, payload: &[u8]) -> Result<(), StorageError> {
        let record = frame(&self.cipher.seal(payload).map_err(failed("encrypt", &self.path))?);
        let appended = (|| {
            state.file.seek(SeekFrom::Start(state.length))?;
            state.file.write_all(&record)
        })();
        if let Err(source) = appended {
            // What reached the file is unknown: cut it off, or refuse everything from here on.
            state.poisoned = state.file.set_len(state.length).is_err();
            return Err(failed("append to", &self.path)(source));
        }
        if let Err(source) = state.file.sync_data() {
            // After a failed fsync the kernel may have dropped the pages: nothing read back proves anything.
            state.poisoned = true;
            return Err(failed("sync", &self.path)(source));
        }
        state.length += record.len() as u64;
        self.watermark.advance([state.length]);
        Ok(())
    }

    /// Overwrites the version in the header. Only one byte changes, so the write cannot be torn.
    fn raise_format(&self, state: &mut State) -> Result<(), StorageError> {
        state.file.seek(SeekFrom::Start(MAGIC.len() as u64)).map_err(failed("write", &self.path))?;
        let version = self.cipher.encode_format(FINALIZED_VERSION);
        state.file.write_all(&version.to_le_bytes()).map_err(failed("write", &self.path))?;
        let synced = state.file.sync_data();
        state.poisoned = synced.is_err();
        synced.map_err(failed("sync", &self.path))
    }

    fn rewrite(&self, state: &mut State) -> Result<(), StorageError> {
        self.watermark.reset([0]).map_err(failed("reset the watermark of", &self.path))?;
        match write_whole(self.directory(), &self.cipher, &state.records) {
            Ok((file, length)) => {
                self.watermark.advance([length]);
                (state.file, state.length, state.rewrite_from) = (file, length, REWRITE_BYTES_MIN);
                Ok(())
            }
            Err(failure) => {
                state.rewrite_from = state.length.saturating_add(REWRITE_BYTES_MIN);
                state.poisoned = failure.may_have_replaced;
                Err(failure.error)
            }
        }
    }
}

impl Storage for FileStorage {
    fn load(&self) -> Result<BTreeMap<String, Vec<u8>>, StorageError> {
        Ok(self.state.lock().records.clone())
    }

    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        if state.poisoned {
            return Err(StorageError::Poisoned { path: self.path.clone() });
        }
        if batch.iter().any(|(name, _)| name == CLUSTER_VERSION) {
            self.raise_format(&mut state)?;
        }
        let payload = encode(&batch);
        self.append(&mut state, &payload)?;
        apply(&mut state.records, batch);
        let live: u64 = state.records.iter().map(|(name, value)| (name.len() + value.len()) as u64).sum();
        if state.length > state.rewrite_from && state.length / DEAD_FACTOR > live {
            // The batch is durable already.
            if let Err(error) = self.rewrite(&mut state) {
                tracing::error!(%error, "failed to rewrite the PD log");
            }
        }
        Ok(())
    }

    fn residence(&self) -> Residence {
        Residence::Disk
    }
}

/// Copies a closed log into a new directory. Each of the two is encrypted if its directory is.
pub fn copy_log(source: &Path, target: &Path) -> Result<(), StorageError> {
    let _lock = DirectoryLock::acquire(source).map_err(lock_failed(source))?;
    let Some((records, _)) = read_log(source)? else { return Ok(()) };
    create_private_directory(target).map_err(failed("create", target))?;
    let cipher = LogCipher::of(target).map_err(failed("open", target))?;
    let (_, length) = write_whole(target, &cipher, &records).map_err(|failure| failure.error)?;
    Watermark::create(&target.join(WATERMARK_NAME), [length]).map(drop).map_err(failed("write", target))
}

fn failed<'a>(action: &'static str, path: &'a Path) -> impl Fn(io::Error) -> StorageError + 'a {
    move |source| StorageError::Io { action, path: path.to_owned(), source }
}

/// The records of the log and the length of its intact part; `None` if the directory never had a log.
fn read_log(directory: &Path) -> Result<Option<(Records, u64)>, StorageError> {
    let (path, watermark_path) = (directory.join(FILE_NAME), directory.join(WATERMARK_NAME));
    let synced = Watermark::read(&watermark_path).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => StorageError::Corrupt { path: watermark_path.clone(), offset: 0 },
        _ => failed("read", &watermark_path)(error),
    })?;
    let (records, length) = match fs::read(&path) {
        Ok(bytes) => parse(&path, &bytes)?,
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("read", &path)(error)),
        Err(error) if synced.is_some() => return Err(failed("find", &path)(error)),
        Err(_) => return Ok(None),
    };
    match synced.is_some_and(|[synced]| (length as u64) < synced) {
        true => Err(StorageError::Corrupt { path, offset: length as u64 }),
        false => Ok(Some((records, length as u64))),
    }
}

fn lock_failed(directory: &Path) -> impl Fn(io::Error) -> StorageError + '_ {
    move |error| match error.kind() {
        io::ErrorKind::WouldBlock => StorageError::InUse { path: directory.to_owned() },
        _ => failed("lock", directory)(error),
    }
}

#[derive(Debug)]
struct LockFile(File);

impl Drop for LockFile {
    fn drop(&mut self) {
        // Closing is not enough while a forked process shares the descriptor.
        let _ = self.0.unlock();
    }
}

fn lock(directory: &Path) -> Result<LockFile, StorageError> {
    let path = directory.join(LOCK_NAME);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(failed("open", &path))?;
    file.try_lock().map_err(|error| lock_failed(directory)(error.into()))?;
    Ok(LockFile(file))
}

/// Why there is no fresh log.
struct RewriteFailure {
    error: StorageError,
    /// Whether it may be in place all the same: then the open file may not be the one on disk any more.
    may_have_replaced: bool,
}

/// Writes a fresh log with these records and puts it in place; returns it with its length.
fn write_whole(
    directory: &Path,
    cipher: &LogCipher,
    records: &Records,
) -> Result<(File, u64), RewriteFailure> {
    let (path, target) = (directory.join(REWRITE_NAME), directory.join(FILE_NAME));
    let fresh = write_beside(&path, cipher, records).map_err(|error| {
        // What is there of it may be all that the disk had room for.
        let _ = fs::remove_file(&path);
        RewriteFailure { error, may_have_replaced: false }
    })?;
    let in_place = |error| RewriteFailure { error, may_have_replaced: true };
    fs::rename(&path, &target).map_err(failed("rename", &path)).map_err(in_place)?;
    let synced = File::open(directory).and_then(|directory| directory.sync_all());
    synced.map_err(failed("sync", directory)).map_err(in_place)?;
    Ok(fresh)
}

fn write_beside(path: &Path, cipher: &LogCipher, records: &Records) -> Result<(File, u64), StorageError> {
    let mut bytes = Vec::new();
    bytes.extend_from_slice(MAGIC);
    let version = if records.contains_key(CLUSTER_VERSION) { FINALIZED_VERSION } else { VERSION };
    bytes.extend_from_slice(&cipher.encode_format(version).to_le_bytes());
    if !records.is_empty() {
        let batch: Batch = records.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect();
        bytes.extend_from_slice(&frame(&cipher.seal(&encode(&batch)).map_err(failed("encrypt", path))?));
    }
    let mut file = create_private_file(path).map_err(failed("create", path))?;
    file.write_all(&bytes).map_err(failed("write", path))?;
    file.sync_all().map_err(failed("sync", path))?;
    Ok((file, bytes.len() as u64))
}

fn frame(payload: &[u8]) -> Vec<u8> {
    let length =
        u32::try_from(payload.len()).expect("batches of metadata stay far below 4 GiB").to_le_bytes();
    let mut record = Vec::with_capacity(RECORD_HEADER + payload.len());
    record.extend_from_slice(&length);
    record.extend_from_slice(&crc32fast::hash(&length).to_le_bytes());
    record.extend_from_slice(&crc32fast::hash(payload).to_le_bytes());
    record.extend_from_slice(payload);
    record
}

fn encode(batch: &Batch) -> Vec<u8> {
    let mut payload = Vec::new();
    let put = |bytes: &[u8]| {
        let length = u32::try_from(bytes.len()).expect("records of metadata stay far below 4 GiB");
        [length.to_le_bytes().as_slice(), bytes].concat()
    };
    for (name, value) in batch {
        payload.push(u8::from(value.is_some()));
        payload.extend(put(name.as_bytes()));
        if let Some(value) = value {
            payload.extend(put(value));
        }
    }
    payload
}

/// The records of a log, and how many of its bytes are good.
fn parse(path: &Path, bytes: &[u8]) -> Result<(BTreeMap<String, Vec<u8>>, usize), StorageError> {
    let Some((header, _)) =
        bytes.split_at_checked(FILE_HEADER).filter(|(header, _)| header.starts_with(MAGIC))
    else {
        return Err(StorageError::NotOurs { path: path.to_owned() });
    };
    let cipher = LogCipher::of(path).map_err(failed("open", path))?;
    let found = cipher.decode_format(path, u32_at(header, 4)).map_err(failed("open", path))?;
    if found > FINALIZED_VERSION {
        return Err(StorageError::Newer { path: path.to_owned(), found, supported: FINALIZED_VERSION });
    }
    let mut records = BTreeMap::new();
    let mut offset = FILE_HEADER;
    while offset < bytes.len() {
        let corrupt = || StorageError::Corrupt { path: path.to_owned(), offset: offset as u64 };
        match read_record(&bytes[offset..]) {
            Record::Good { payload, length } => {
                let payload = cipher.unseal(payload).map_err(failed("decrypt", path))?;
                apply(&mut records, decode(&payload).ok_or_else(corrupt)?);
                offset += length;
            }
            Record::Torn => break,
            Record::Corrupt => return Err(corrupt()),
        }
    }
    Ok((records, offset))
}

enum Record<'a> {
    Good { payload: &'a [u8], length: usize },
    Torn,
    Corrupt,
}

fn read_record(bytes: &[u8]) -> Record<'_> {
    let Some((header, rest)) = bytes.split_at_checked(RECORD_HEADER) else {
        return Record::Torn;
    };
    if crc32fast::hash(&header[..4]) != u32_at(header, 4) {
        return if all_zero(rest) { Record::Torn } else { Record::Corrupt };
    }
    let length = u32_at(header, 0) as usize;
    let Some((payload, after)) = rest.split_at_checked(length) else {
        return Record::Torn;
    };
    if crc32fast::hash(payload) == u32_at(header, 8) {
        return Record::Good { payload, length: RECORD_HEADER + length };
    }
    if all_zero(after) { Record::Torn } else { Record::Corrupt }
}

fn decode(mut payload: &[u8]) -> Option<Batch> {
    let mut batch = Batch::new();
    while let Some((&flag, rest)) = payload.split_first() {
        let (name, rest) = take(rest)?;
        let name = String::from_utf8(name.to_vec()).ok()?;
        let (value, rest) = match flag {
            0 => (None, rest),
            1 => take(rest).map(|(value, rest)| (Some(value.to_vec()), rest))?,
            _ => return None,
        };
        batch.push((name, value));
        payload = rest;
    }
    Some(batch)
}

fn take(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_at_checked(4)?;
    rest.split_at_checked(u32_at(length, 0) as usize)
}

fn u32_at(bytes: &[u8], offset: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[offset..offset + 4]);
    u32::from_le_bytes(word)
}

fn all_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}

#[cfg(test)]
mod tests;
