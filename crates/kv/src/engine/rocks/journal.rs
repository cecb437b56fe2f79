//! A small file whose bytes are overwritten in place, one synced record after the other.
//!
//! ```text
//! JOURNAL:  record*  what earlier laps have left
//! record:   salt:u64le  length:u32le  crc(offset, payload):u32le  payload
//! ```
//!
//! The records of a lap have the same salt. It is random, so that neither a record of an earlier lap nor a value in
//! one is taken for a record of this lap. Each record is synced before the next one is written: a damaged one is *torn*
//! if no whole record follows it, and is *corruption* otherwise.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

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
        Ok(Self { file: open().map_err(failed("make the journal"))?, salt, end: 0 })
    }

    /// Gives `apply` the payloads of a lap, in order, unless one of them is damaged. It gets none if the record that
    /// was `applied` last is missing: they would undo a part of it.
    pub(super) fn replay(
        folder: &Path,
        salt: &[u8],
        applied: &[u8],
        apply: impl FnMut(&[u8]) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let corrupt = |reason: String| EngineError::Corrupt { what: "journal", reason };
        let path = folder.join(FILE_NAME);
        let bytes = std::fs::read(&path).map_err(failed("read the file JOURNAL"))?;
        if bytes.len() != CAPACITY {
            return Err(corrupt(format!("it has {} bytes in place of {CAPACITY}", bytes.len())));
        }
        let (mut payloads, mut end) = (Vec::new(), 0);
        while let Some(payload) = record_at(&bytes, end, salt) {
            payloads.push(payload);
            end += HEADER + payload.len();
        }
        if (end..CAPACITY).any(|at| record_at(&bytes, at, salt).is_some()) {
            return Err(corrupt(format!("the record at byte {end} is damaged, and others follow it")));
        }
        if applied.strip_prefix(salt).is_some_and(|at| at >= &(end as u64).to_be_bytes()[..]) {
            return Ok(());
        }
        // A killed process may have left the last record unsynced.
        File::open(path).and_then(|file| file.sync_data()).map_err(failed("sync the journal"))?;
        payloads.into_iter().try_for_each(apply)
    }

    /// Whether the lap has no record, not even a part of one.
    pub(super) fn is_empty(&self) -> bool {
        self.end == 0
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

fn failed(operation: &'static str) -> impl FnOnce(io::Error) -> EngineError {
    move |error| EngineError::Failed { operation, reason: error.to_string() }
}
