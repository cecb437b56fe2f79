//! A small file whose bytes are overwritten in place, one synced record after the other.
//!
//! ```text
//! JOURNAL:  record*  what earlier laps have left
//! record:   salt:u64le  length:u32le  crc(offset, payload):u32le  payload
//! ```
//!
//! The records of a lap have the same salt. It is random, so that neither a record of an earlier lap nor a value in
//! one is taken for a record of this lap. Each record is synced before the next one is written: a damaged one is *torn*
//! if no whole record follows it, and is *corruption* otherwise. The watermark detects a lost end.
//!
//! In an encrypted directory each payload is encrypted with its own nonce, because laps overwrite each other.

mod writer;

use std::sync::Arc;

use tidewater_disk::internal::encryption::LogCipher;

#[cfg(all(test, feature = "rocksdb"))]
pub(crate) use self::writer::JOURNALED_BYTES_MAX;
pub use self::writer::{Database, JournalWriter, Recovered, Synced};
use crate::EngineError;

const HEADER: usize = 16;

/// What tells the records of one lap from all others.
pub type Salt = [u8; 8];

/// Names a record: the salt of its lap, and where it begins.
type Position = [u8; 16];

/// Where the journal and its watermark are stored: two files, or a simulated disk.
pub trait JournalDevice: Send + Sync {
    /// The fixed length of the journal.
    fn capacity(&self) -> usize;
    /// Starts writing a record.
    fn write_at(&self, offset: usize, record: &[u8]) -> Result<(), EngineError>;
    /// Returns when all records are durable.
    fn sync(&self) -> Result<(), EngineError>;
    /// Returns random bytes.
    fn new_salt(&self) -> Result<Salt, EngineError>;
    /// Advances the watermark in memory. The device may write it at any time.
    fn record_watermark(&self, synced: Synced);
    /// Writes the recorded watermark, without waiting for the device.
    fn publish_watermark(&self);
    /// How payloads are encrypted.
    fn cipher(&self) -> LogCipher {
        LogCipher::default()
    }
}

struct Journal {
    device: Arc<dyn JournalDevice>,
    cipher: LogCipher,
    salt: Salt,
    /// Where the next record goes.
    end: usize,
}

impl Journal {
    /// Whether the lap has no record, not even a part of one.
    fn is_empty(&self) -> bool {
        self.end == 0
    }

    fn has_room_for(&self, payload: &[u8]) -> bool {
        self.end + HEADER + self.cipher.overhead() + payload.len() <= self.device.capacity()
    }

    /// Sends a record to the device, whose sync must follow. After a failure of either the lap must not go on.
    fn append(&mut self, payload: &[u8]) -> Result<Position, EngineError> {
        assert!(self.has_room_for(payload), "the file never grows");
        let sealed = self.cipher.seal(payload).map_err(|error| EngineError::Failed {
            operation: "encrypt a journal record",
            reason: error.to_string(),
        })?;
        let (at, payload) = (self.end, &sealed[..]);
        let (length, crc) = ((payload.len() as u32).to_le_bytes(), checksum(at, payload));
        let record = [&self.salt[..], &length, &crc, payload].concat();
        self.end += record.len();
        self.device.write_at(at, &record)?;
        let mut position = (at as u128).to_be_bytes();
        position[..self.salt.len()].copy_from_slice(&self.salt);
        Ok(position)
    }

    /// Begins another lap. The records of the last one stay until the next [`Self::append`].
    fn restart(&mut self, salt: Salt) {
        (self.salt, self.end) = (salt, 0);
    }
}

/// The records of one lap, as found in the file.
pub struct Lap {
    bytes: Vec<u8>,
    salt: Salt,
    /// The payloads of an encrypted lap.
    decrypted: Option<Vec<Vec<u8>>>,
}

impl Lap {
    /// Without a salt, it is the lap that was written last.
    pub fn new(bytes: Vec<u8>, salt: Option<Salt>) -> Self {
        Self { salt: salt.or(bytes.first_chunk().copied()).unwrap_or_default(), bytes, decrypted: None }
    }

    /// Decrypts the intact records.
    pub fn decrypt(mut self, cipher: &LogCipher) -> std::io::Result<Self> {
        if cipher.overhead() > 0 {
            let payloads =
                self.records().map(|(_, stored)| cipher.unseal(stored).map(|payload| payload.into_owned()));
            let payloads = payloads.collect::<std::io::Result<Vec<_>>>()?;
            self.decrypted = Some(payloads);
        }
        Ok(self)
    }

    /// The payload of every intact record.
    pub fn payloads(&self) -> Vec<&[u8]> {
        match &self.decrypted {
            Some(payloads) => payloads.iter().map(Vec::as_slice).collect(),
            None => self.records().map(|(_, payload)| payload).collect(),
        }
    }

    /// The offset of the first damaged record that an intact one follows.
    pub fn first_damage(&self) -> Option<u64> {
        let mut end = 0;
        self.records().find_map(|(offset, payload)| {
            let expected = std::mem::replace(&mut end, offset + (HEADER + payload.len()) as u64);
            (offset != expected).then_some(expected)
        })
    }

    /// The offset and stored payload of every intact record.
    pub fn records(&self) -> impl Iterator<Item = (u64, &[u8])> {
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

    fn last_offset(&self) -> Option<u64> {
        self.records().last().map(|(offset, _)| offset)
    }

    /// The payloads to replay. There are none if the record that was `applied` last is missing: they would undo a part
    /// of it.
    pub fn payloads_to_replay(&self, applied: Option<u64>) -> Vec<&[u8]> {
        match applied > self.last_offset() {
            true => Vec::new(),
            false => self.payloads(),
        }
    }

    /// Whether an incomplete record follows the intact ones.
    fn is_torn(&self) -> bool {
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
