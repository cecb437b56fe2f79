//! A small file whose bytes are overwritten in place, one synced record after the other.
//!
//! ```text
//! JOURNAL:  record*  what earlier laps have left
//! record:   salt:u64le  length:u32le  crc(offset, payload):u32le  payload
//! ```
//!
//! The records of a lap have the same salt. It is random, so that neither a record of an earlier lap nor a value in
//! one is taken for a record of this lap. Each record is synced before the next one is written: a damaged one is *torn*
//! if no whole record follows it, and is *corruption* otherwise. The watermark detects a lost end (see `verify`).

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::io_failed as failed;
use crate::EngineError;

pub(super) const FILE_NAME: &str = "JOURNAL";
/// The length of the file.
pub(super) const CAPACITY: usize = 1 << 20;
const HEADER: usize = 16;
const PAGE: usize = 4096;

/// What tells the records of one lap from all others.
pub(super) type Salt = [u8; 8];

/// Names a record: the salt of its lap, and where it begins.
pub(super) type Position = [u8; 16];

pub(super) fn new_salt() -> Result<Salt, EngineError> {
    let failed = |error: getrandom::Error| EngineError::Failed {
        operation: "get random bytes",
        reason: error.to_string(),
    };
    Ok(getrandom::u64().map_err(failed)?.to_le_bytes())
}

pub(super) struct Journal {
    file: File,
    salt: Salt,
    /// Where the next record goes.
    end: usize,
}

impl Journal {
    /// Begins a lap in the file of a folder, which is made if it is not there.
    pub(super) fn open(folder: &Path, salt: Salt) -> Result<Self, EngineError> {
        let open = || {
            let file =
                OpenOptions::new().write(true).create(true).truncate(false).open(folder.join(FILE_NAME))?;
            if file.metadata()?.len() != CAPACITY as u64 {
                // Blocks that are only reserved change the file system's records when they are first written. Page by
                // page, or the kernel caches them in larger pieces, which are slower to sync.
                (0..CAPACITY).step_by(PAGE).try_for_each(|at| file.write_all_at(&[0; PAGE], at as u64))?;
            }
            // The process that made it may have ended before it came here.
            file.sync_all()?;
            File::open(folder)?.sync_all()?;
            Ok(file)
        };
        Ok(Self { file: open().map_err(failed("create the journal"))?, salt, end: 0 })
    }

    /// Whether the lap has no record, not even a part of one.
    pub(super) fn is_empty(&self) -> bool {
        self.end == 0
    }

    /// The offset of the next record.
    pub(super) fn end(&self) -> u64 {
        self.end as u64
    }

    pub(super) fn has_room_for(&self, payload: &[u8]) -> bool {
        self.end + HEADER + payload.len() <= CAPACITY
    }

    /// Sends a record to the device; [`Self::sync`] must follow. After a failure of either the lap must not go on.
    pub(super) fn append(&mut self, payload: &[u8]) -> Result<Position, EngineError> {
        assert!(self.has_room_for(payload), "the file never grows");
        let at = self.end;
        let (length, crc) = ((payload.len() as u32).to_le_bytes(), checksum(at, payload));
        let record = [&self.salt[..], &length, &crc, payload].concat();
        self.end += record.len();
        self.file.write_all_at(&record, at as u64).map_err(failed("write the journal"))?;
        // Only a hint: the sync writes what is left, and reports errors.
        #[cfg(target_os = "linux")]
        // SAFETY: the file is open, and the call takes no memory.
        unsafe {
            libc::sync_file_range(
                std::os::fd::AsRawFd::as_raw_fd(&self.file),
                0,
                0,
                libc::SYNC_FILE_RANGE_WRITE,
            );
        }
        let mut position = (at as u128).to_be_bytes();
        position[..self.salt.len()].copy_from_slice(&self.salt);
        Ok(position)
    }

    /// Returns when the last record is durable.
    pub(super) fn sync(&self) -> Result<(), EngineError> {
        self.file.sync_data().map_err(failed("sync the journal"))
    }

    /// Begins another lap. The records of the last one stay until the next [`Self::append`].
    pub(super) fn restart(&mut self, salt: Salt) {
        (self.salt, self.end) = (salt, 0);
    }
}

/// The records of one lap, as found in the file.
pub(super) struct Lap {
    bytes: Vec<u8>,
    salt: Salt,
}

impl Lap {
    /// Reads a lap that has no damaged record, except possibly a torn last one.
    pub(super) fn read(folder: &Path, salt: Salt) -> Result<Self, EngineError> {
        let lap = Self::read_unchecked(folder, Some(salt))?;
        if lap.bytes.len() != CAPACITY {
            return Err(corrupt(folder, &format!("has {} bytes instead of {CAPACITY}", lap.bytes.len())));
        }
        let mut end = 0;
        for (offset, payload) in lap.records() {
            if offset != end {
                return Err(corrupt(folder, &format!("has a damaged record at offset {end}")));
            }
            end += (HEADER + payload.len()) as u64;
        }
        Ok(lap)
    }

    /// Reads a lap that may be damaged. Without a salt, it is the lap that was written last.
    pub(super) fn read_unchecked(folder: &Path, salt: Option<Salt>) -> Result<Self, EngineError> {
        let bytes = std::fs::read(folder.join(FILE_NAME)).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => corrupt(folder, "is missing"),
            _ => failed("read the file JOURNAL")(error),
        })?;
        Ok(Self { salt: salt.or(bytes.first_chunk().copied()).unwrap_or_default(), bytes })
    }

    /// The offset and payload of every intact record.
    pub(super) fn records(&self) -> impl Iterator<Item = (u64, &[u8])> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let (at, payload) =
                memchr::memmem::find_iter(&self.bytes[end..], &self.salt).find_map(|skipped| {
                    Some((end + skipped, record_at(&self.bytes, end + skipped, &self.salt)?))
                })?;
            end = at + HEADER + payload.len();
            Some((at as u64, payload))
        })
    }

    pub(super) fn last_offset(&self) -> Option<u64> {
        self.records().last().map(|(offset, _)| offset)
    }

    /// The payloads to replay. There are none if the record that was `applied` last is missing: they would undo a part
    /// of it.
    pub(super) fn payloads_to_replay(&self, applied: Option<u64>) -> Vec<&[u8]> {
        match applied > self.last_offset() {
            true => Vec::new(),
            false => self.records().map(|(_, payload)| payload).collect(),
        }
    }

    /// Whether an incomplete record follows the intact ones.
    pub(super) fn is_torn(&self) -> bool {
        let end = self.records().last().map_or(0, |(at, payload)| at as usize + HEADER + payload.len());
        self.bytes[end..].starts_with(&self.salt)
    }
}

/// The payload of the whole record of a lap that begins at `at`.
fn record_at<'b>(bytes: &'b [u8], at: usize, salt: &[u8]) -> Option<&'b [u8]> {
    let (length, rest) = bytes.get(at..)?.strip_prefix(salt)?.split_first_chunk()?;
    let (crc, rest) = rest.split_first_chunk()?;
    let payload = rest.get(..u32::from_le_bytes(*length) as usize)?;
    (checksum(at, payload) == *crc).then_some(payload)
}

fn checksum(at: usize, payload: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&(at as u64).to_le_bytes());
    hasher.update(payload);
    hasher.finalize().to_le_bytes()
}

pub(super) fn corrupt(folder: &Path, problem: &str) -> EngineError {
    EngineError::Corrupt {
        what: "journal",
        reason: format!("{} {problem}", folder.join(FILE_NAME).display()),
    }
}
