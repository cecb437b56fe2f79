//! The file of the journal: a ring of blocks that are overwritten in place.
//!
//! ```text
//! record:  salt:u64le  block:u64le  length:u32le  crc(all else):u32le  payload  zeros up to the end of a block
//! ```
//!
//! Block numbers only grow, and wrap around in the file, so a record of an earlier lap is never taken for a current
//! one. The salt is random, so neither is a value inside a record. Records share no block, so a torn write cannot
//! damage an acknowledged record. In an encrypted directory each payload has its own nonce.

use std::io;

use tidewater_disk::internal::encryption::LogCipher;

use super::changes::Changes;
use crate::device::encoding;

/// The largest common sector size, and the alignment that direct I/O needs.
pub(in crate::device) const BLOCK_BYTES: usize = 4096;
const CHECKSUM_OFFSET: usize = 20;
const HEADER_BYTES: usize = 24;

/// Where a record begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::device) struct Position {
    pub(super) salt: u64,
    pub(super) block: u64,
}

impl Position {
    pub(in crate::device) fn decode(bytes: &[u8]) -> Option<Self> {
        let (salt, block) = bytes.split_first_chunk()?;
        Some(Self { salt: u64::from_le_bytes(*salt), block: u64::from_le_bytes(block.try_into().ok()?) })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        [self.salt.to_le_bytes(), self.block.to_le_bytes()].concat()
    }

    /// The position after a record that begins here.
    pub(super) fn after(self, payload_bytes: usize) -> Self {
        Self { block: self.block + (HEADER_BYTES + payload_bytes).div_ceil(BLOCK_BYTES) as u64, ..self }
    }

    pub(super) fn offset(self, capacity: usize) -> usize {
        (self.block % (capacity / BLOCK_BYTES) as u64) as usize * BLOCK_BYTES
    }
}

/// A reusable buffer that is aligned for direct I/O.
#[derive(Default)]
pub(in crate::device) struct Blocks(Vec<u8>);

impl Blocks {
    /// Aligned bytes, all of which have the given value.
    pub(in crate::device) fn filled(&mut self, bytes: usize, value: u8) -> &mut [u8] {
        self.0.clear();
        self.0.reserve(bytes + BLOCK_BYTES);
        let start = self.0.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        self.0.resize(start + bytes, value);
        &mut self.0[start..]
    }

    /// The blocks of a record.
    pub(super) fn frame(&mut self, position: Position, payload: &[u8]) -> &[u8] {
        let record = self.filled((HEADER_BYTES + payload.len()).next_multiple_of(BLOCK_BYTES), 0);
        record[..8].copy_from_slice(&position.salt.to_le_bytes());
        record[8..16].copy_from_slice(&position.block.to_le_bytes());
        record[16..CHECKSUM_OFFSET].copy_from_slice(&(payload.len() as u32).to_le_bytes());
        let checksum = checksum(record, payload);
        record[CHECKSUM_OFFSET..HEADER_BYTES].copy_from_slice(&checksum);
        record[HEADER_BYTES..][..payload.len()].copy_from_slice(payload);
        record
    }
}

/// The changes of all records from the checkpoint on. A torn last record is ignored, unless the watermark covers it.
pub(in crate::device) fn replay(
    ring: &[u8],
    checkpoint: Position,
    watermark: u64,
    cipher: &LogCipher,
) -> io::Result<Changes> {
    let (mut changes, mut end) = (Changes::default(), checkpoint);
    let damaged = |end: Position| {
        let offset = end.offset(ring.len());
        let problem = format!("the synced record at offset {offset} is missing or damaged");
        io::Error::new(io::ErrorKind::InvalidData, problem)
    };
    while let Some(payload) = payload_at(ring, end) {
        changes.apply(encoding::decode(&cipher.unseal(&payload)?).ok_or_else(|| damaged(end))?);
        end = end.after(payload.len());
    }
    // A record is written only after all earlier ones are durable.
    let has_later_record = ring
        .chunks(BLOCK_BYTES)
        .filter_map(|block| Position::decode(&block[..16]))
        .any(|found| found.salt == end.salt && found.block > end.block && payload_at(ring, found).is_some());
    match has_later_record || end.block < watermark {
        true => Err(damaged(end)),
        false => Ok(changes),
    }
}

/// The payload of the record at a position, if it is intact.
fn payload_at(ring: &[u8], position: Position) -> Option<Vec<u8>> {
    let (before, rest) = ring.split_at(position.offset(ring.len()));
    let (header, rest) = rest.split_at(HEADER_BYTES);
    if Position::decode(&header[..16]) != Some(position) {
        return None;
    }
    let length = u32::from_le_bytes(*header[16..].first_chunk()?) as usize;
    let first = &rest[..length.min(rest.len())];
    let payload = [first, before.get(..length - first.len())?].concat();
    (checksum(header, &payload) == header[CHECKSUM_OFFSET..]).then_some(payload)
}

fn checksum(header: &[u8], payload: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[..CHECKSUM_OFFSET]);
    hasher.update(payload);
    hasher.finalize().to_le_bytes()
}
