//! The changes in RocksDB's write-ahead logs and in the journal.
//!
//! ```text
//! log:       32 KiB blocks of fragments; a batch is one whole fragment, or first middle* last
//! fragment:  masked-crc32c:u32le  length:u16le  kind:u8  bytes
//! batch:     sequence:u64le  count:u32le  (operation:u8  family:varint?  key  value?)*
//! ```

use std::cmp::Reverse;
use std::path::Path;

use tidewater_disk::internal::encryption;
use tidewater_disk::{RocksWatermark, files_with_extension};

use super::super::journaled::{decrypt, read_file, read_marks};
use super::super::table_file::{read_length, read_slice};
use super::super::{Db, FAMILIES, io_failed};
use super::operation::{DELETE, DELETE_RANGE, FAMILY_DELETE, FAMILY_DELETE_RANGE, FAMILY_PUT, PUT};
use super::{Loss, RangeDeletion, StoreProblem, Version};
use crate::engine::journal::{Lap, Recovered, Synced};
use crate::{Cf, EngineError};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
const BATCH_HEADER_BYTES: usize = 12;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const LAST: u8 = 4;
/// Above all sequence numbers of RocksDB, because the journal is replayed last.
const JOURNAL_SEQUENCE: u64 = 1 << 56;
static CRC32C: crc::Crc<u32> = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI);

/// Logged changes by family id.
#[derive(Default)]
pub(super) struct Logs([(Vec<Version>, Vec<RangeDeletion>); FAMILIES.len()]);

impl Logs {
    /// `problems` is empty if the database passed verification.
    pub(super) fn read(
        directory: &Path,
        db: Option<&Db>,
        problems: &mut Vec<StoreProblem>,
    ) -> Result<Self, EngineError> {
        let (mut logs, is_verified) = (Self::default(), problems.is_empty());
        for path in files_with_extension(directory, "log").map_err(io_failed("list its files"))? {
            let mut report =
                |problem: String| problems.push(StoreProblem::in_file(&path, problem, Loss::Unknown));
            let bytes =
                encryption::read(&path).inspect_err(|error| report(error.to_string())).unwrap_or_default();
            let mut end = logs.add_fragments(&bytes, 0);
            // In a verified database, whatever follows a damaged fragment was never acknowledged.
            while !is_verified
                && let Some(next) = (end + 1..bytes.len()).find(|at| fragment_at(&bytes, *at).is_some())
            {
                report(format!("the bytes from offset {end} to {next} are damaged"));
                end = logs.add_fragments(&bytes, next);
            }
        }
        logs.add_journal(directory, db);
        Ok(logs)
    }

    pub(super) fn take(&mut self, cf: Cf) -> (Vec<Version>, Vec<RangeDeletion>) {
        std::mem::take(&mut self.0[cf as usize])
    }

    /// Adds the batches from `at` up to the first damaged fragment, and returns its offset.
    fn add_fragments(&mut self, bytes: &[u8], mut at: usize) -> usize {
        let mut batch: Option<Vec<u8>> = None;
        while let Some((kind, payload)) = fragment_at(bytes, at) {
            match (kind, &mut batch) {
                (WHOLE | FIRST, _) => batch = Some(payload.to_vec()),
                (_, Some(batch)) => batch.extend_from_slice(payload),
                (_, None) => {}
            }
            if let Some(batch) = batch.take_if(|_| matches!(kind, WHOLE | LAST))
                && let Some(sequence) = batch.first_chunk()
                && self.add_batch(&batch, &mut u64::from_le_bytes(*sequence)).is_none()
            {
                break;
            }
            at += HEADER_BYTES + payload.len();
            if BLOCK_BYTES - at % BLOCK_BYTES < HEADER_BYTES {
                at = at.next_multiple_of(BLOCK_BYTES);
            }
        }
        at
    }

    /// Verification has already reported any damage to the journal.
    fn add_journal(&mut self, directory: &Path, db: Option<&Db>) {
        let synced = RocksWatermark::read_progress(directory).ok().flatten().map(Synced::from);
        let recovered = db.and_then(|db| read_marks(db).ok());
        // A database that has lost the end of its log does not know the current lap.
        let is_current = |recovered: &Recovered| synced.is_none_or(|synced| !recovered.has_lost_log(synced));
        let (salt, applied) = match recovered.filter(is_current) {
            Some(recovered) => (recovered.salt, recovered.last_record),
            None => (synced.map(|synced| synced.salt), None),
        };
        let Ok(lap) = read_file(directory).and_then(|bytes| decrypt(directory, Lap::new(bytes, salt))) else {
            return;
        };
        let mut sequence = JOURNAL_SEQUENCE;
        for payload in lap.payloads_to_replay(applied) {
            self.add_batch(payload, &mut sequence);
        }
    }

    fn add_batch(&mut self, batch: &[u8], sequence: &mut u64) -> Option<()> {
        let mut input = batch.get(BATCH_HEADER_BYTES..)?;
        while let Some(&operation) = input.split_off_first() {
            let family = match operation {
                FAMILY_DELETE | FAMILY_PUT | FAMILY_DELETE_RANGE => read_length(&mut input)?,
                DELETE | PUT | DELETE_RANGE => Cf::Default as usize,
                _ => return None,
            };
            let (versions, range_deletions) = self.0.get_mut(family)?;
            let key = read_slice(&mut input)?.to_vec();
            let value = match operation {
                DELETE | FAMILY_DELETE => None,
                _ => Some(read_slice(&mut input)?.to_vec()),
            };
            match operation {
                DELETE_RANGE | FAMILY_DELETE_RANGE => {
                    range_deletions.push(RangeDeletion { keys: key..value?, sequence: *sequence })
                }
                _ => versions.push(Version { key, sequence: Reverse(*sequence), value }),
            }
            *sequence = sequence.checked_add(1)?;
        }
        Some(())
    }
}

/// The kind and payload of the intact fragment that begins at `at`.
fn fragment_at(bytes: &[u8], at: usize) -> Option<(u8, &[u8])> {
    const MASK_DELTA: u32 = 0xa282_ead8;
    let block = bytes.get(at..bytes.len().min((at + 1).next_multiple_of(BLOCK_BYTES)))?;
    let (checksum, rest) = block.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let covered = rest.get(..=usize::from(u16::from_le_bytes(*length)))?;
    let is_intact = (WHOLE..=LAST).contains(&covered[0])
        && CRC32C.checksum(covered).rotate_right(15).wrapping_add(MASK_DELTA)
            == u32::from_le_bytes(*checksum);
    is_intact.then(|| (covered[0], &covered[1..]))
}
