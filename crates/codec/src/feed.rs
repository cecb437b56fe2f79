//! The messages of the change feed. They travel as the payload of a coprocessor request, whose ranges and read
//! timestamp bound the changes that are returned.

use std::ops::Range;

use crate::number::{read_u64, read_var_u64, write_u64, write_var_u64};
use crate::{CommitTs, DecodeError, Key, StartTs, TimeStamp, meta_key};

const VERSION: u8 = 1;

/// Returns the keys under which the binary log is stored. They describe one cluster's history and are not data.
pub fn binlog_range() -> Range<Key> {
    let prefix = meta_key::hash_prefix(b"Binlog");
    prefix.clone()..prefix.prefix_next()
}

/// Asks for the changes committed after a timestamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request<'a> {
    /// The name under which the store remembers `checkpoint`.
    pub consumer: &'a [u8],
    /// The exclusive lower bound of commit timestamps.
    pub after: TimeStamp,
    /// The consumer does not expect to ask again for changes up to this timestamp.
    pub checkpoint: TimeStamp,
    /// Omits index entries, and includes the values that the changes replaced.
    pub row_images: bool,
    /// Also lists the store's regions that have no changes.
    pub survey: bool,
}

impl<'a> Request<'a> {
    /// The type of the coprocessor request.
    pub const TYPE: i64 = 1437;

    /// Serializes the request.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, self.row_images.into(), self.survey.into()];
        write_u64(self.after.into_inner(), &mut out);
        write_u64(self.checkpoint.into_inner(), &mut out);
        out.extend(self.consumer);
        out
    }

    /// Parses a request.
    pub fn decode(mut input: &'a [u8]) -> Result<Self, DecodeError> {
        let Some(&[VERSION, row_images, survey]) = input.split_off(..3) else {
            return Err(DecodeError::Invalid("change feed request"));
        };
        let (after, checkpoint) = (read_u64(&mut input)?.into(), read_u64(&mut input)?.into());
        Ok(Self { consumer: input, after, checkpoint, row_images: row_images != 0, survey: survey != 0 })
    }
}

/// The ID and the epoch version of a region, which together determine its range.
pub type RegionVersion = (u64, u64);

/// Starts a response with the regions that have no changes. Encoded [`Change`]s follow.
pub fn write_unchanged(regions: &[RegionVersion], out: &mut Vec<u8>) {
    write_var_u64(regions.len() as u64, out);
    for &(id, version) in regions {
        write_var_u64(id, out);
        write_var_u64(version, out);
    }
}

/// Reads what [`write_unchanged`] wrote.
pub fn read_unchanged(input: &mut &[u8]) -> Result<Vec<RegionVersion>, DecodeError> {
    (0..read_var_u64(input)?).map(|_| Ok((read_var_u64(input)?, read_var_u64(input)?))).collect()
}

/// A committed write of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change<'a> {
    /// When the transaction committed. Transactions with disjoint keys can share this timestamp.
    pub commit_ts: CommitTs,
    /// When the transaction started.
    pub start_ts: StartTs,
    /// The key.
    pub key: &'a [u8],
    /// The new value, or `None` for a deletion.
    pub value: Option<&'a [u8]>,
    /// The previous value, if there was one and it was requested.
    pub old_value: Option<&'a [u8]>,
}

impl<'a> Change<'a> {
    /// Appends the change.
    pub fn write(&self, out: &mut Vec<u8>) {
        write_u64(self.commit_ts.into_inner(), out);
        write_u64(self.start_ts.into_inner(), out);
        for field in [Some(self.key), self.value, self.old_value] {
            write_var_u64(field.map_or(0, |bytes| bytes.len() as u64 + 1), out);
            out.extend_from_slice(field.unwrap_or_default());
        }
    }

    /// Reads one change and advances `input`.
    pub fn read(input: &mut &'a [u8]) -> Result<Self, DecodeError> {
        let (commit_ts, start_ts) = (CommitTs::new(read_u64(input)?), StartTs::new(read_u64(input)?));
        let key = read_field(input)?.unwrap_or_default();
        Ok(Self { commit_ts, start_ts, key, value: read_field(input)?, old_value: read_field(input)? })
    }
}

fn read_field<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, DecodeError> {
    let Some(len) = read_var_u64(input)?.checked_sub(1) else { return Ok(None) };
    input.split_off(..len as usize).map(Some).ok_or(DecodeError::UnexpectedEnd("change"))
}
