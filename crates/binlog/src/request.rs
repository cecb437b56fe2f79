//! The packets with which a replica registers and asks for the log.

use std::ops::Range;

use tidewater_accounts::Rights;
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError};

const COM_BINLOG_DUMP: u64 = 0x12;
const NON_BLOCKING: u64 = 1;

/// What a replica reports about itself, for `SHOW REPLICAS`.
#[derive(Debug, Clone)]
pub struct Replica {
    pub(crate) host: String,
    pub(crate) port: u64,
}

impl Replica {
    /// Checks the privilege and parses a whole `COM_REGISTER_SLAVE` packet.
    pub fn register(cx: &StatementContext, packet: &[u8]) -> Result<Self, SqlError> {
        check_privilege(cx)?;
        let mut input = Input(packet);
        input.take(1 + 4)?;
        let [host, _user, _password] = [input.string(1)?, input.string(1)?, input.string(1)?];
        Ok(Self { host: String::from_utf8_lossy(host).into_owned(), port: input.number(2)? })
    }
}

pub(crate) fn check_privilege(cx: &StatementContext) -> Result<(), SqlError> {
    cx.privileges.check_global(Rights::REPLICATION_SLAVE, "REPLICATION SLAVE")
}

pub(crate) struct DumpRequest {
    pub server_id: u64,
    /// Whether to wait for more events at the end of the log.
    pub follows: bool,
    pub start: Start,
}

/// The UUID of a server, and numbers of its transactions.
pub(crate) type GtidRange = (Vec<u8>, Range<u64>);

pub(crate) struct Start {
    /// If empty, the first file that `executed` does not cover, or the oldest file.
    pub file: String,
    pub position: u64,
    /// The untagged transactions that the replica has, if it sent `COM_BINLOG_DUMP_GTID`.
    pub executed: Option<Vec<GtidRange>>,
}

impl DumpRequest {
    pub(crate) fn parse(packet: &[u8]) -> Result<Self, SqlError> {
        let mut input = Input(packet);
        let position = (input.number(1)? == COM_BINLOG_DUMP).then(|| input.number(4)).transpose()?;
        let (flags, server_id) = (input.number(2)?, input.number(4)?);
        let start = match position {
            Some(position) => Start { file: file_name(input.0), position, executed: None },
            None => {
                let (file, position) = (file_name(input.string(4)?), input.number(8)?);
                let executed =
                    if input.0.is_empty() { Vec::new() } else { Input(input.string(4)?).gtids()? };
                Start { file, position, executed: Some(executed) }
            }
        };
        Ok(Self { server_id, follows: server_id != 0 && flags & NON_BLOCKING == 0, start })
    }
}

/// Some clients pad the name, or an empty one, with zeros.
fn file_name(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim_end_matches('\0').to_owned()
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], SqlError> {
        self.0
            .split_off(..len)
            .ok_or_else(|| SqlError::new(ErrorCode::MalformedPacket, "Malformed communication packet."))
    }

    fn number(&mut self, len: usize) -> Result<u64, SqlError> {
        Ok(self.take(len)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn string(&mut self, length_bytes: usize) -> Result<&'a [u8], SqlError> {
        let len = self.number(length_bytes)?;
        self.take(len as usize)
    }

    fn gtids(&mut self) -> Result<Vec<GtidRange>, SqlError> {
        let count = if self.0.is_empty() { 0 } else { self.number(8)? };
        // Since MySQL 8.3, the first and last byte of the count can mark a set with tags.
        let has_tags = count >> 56 == 1;
        let mut ranges = Vec::new();
        for _ in 0..if has_tags { count << 8 >> 16 } else { count } {
            let uuid = self.take(16)?;
            let tag_len = if has_tags { self.number(1)? >> 1 } else { 0 };
            self.take(tag_len as usize)?;
            for _ in 0..self.number(8)? {
                let range = self.number(8)?..self.number(8)?;
                ranges.extend((tag_len == 0).then(|| (uuid.to_vec(), range)));
            }
        }
        Ok(ranges)
    }
}
