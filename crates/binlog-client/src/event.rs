//! Event framing, checksums and positions, in version 4 of the log format.

mod compression;
mod json;
mod query;
mod rows;
mod table_map;
mod value;

use std::cmp::Ordering;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::error::{ClientError, Result};
use crate::gtid::{Gtid, Id};
use crate::input::{Input, lossy};
use compression::Payload;
use query::Dialect;
pub use query::QueryEvent;
pub(crate) use rows::packed;
pub use rows::{Image, RowChange, RowsEvent};
use table_map::EncodedMap;
pub use table_map::TableMap;

/// The first event of a file follows the magic number.
pub(crate) const FIRST_OFFSET: u64 = 4;
const HEADER_BYTES: usize = 19;
const IGNORABLE_FLAG: u64 = 0x80;
/// Table maps are forgotten between statements once there are more than this.
const CACHED_TABLES_MAX: usize = 4096;

/// Event type codes. Those from 160 are MariaDB's.
mod code {
    pub const QUERY: u8 = 2;
    pub const STOP: u8 = 3;
    pub const ROTATE: u8 = 4;
    pub const INTVAR: u8 = 5;
    pub const APPEND_BLOCK: u8 = 9;
    pub const DELETE_FILE: u8 = 11;
    pub const RAND: u8 = 13;
    pub const USER_VAR: u8 = 14;
    pub const FORMAT_DESCRIPTION: u8 = 15;
    pub const XID: u8 = 16;
    pub const BEGIN_LOAD_QUERY: u8 = 17;
    pub const EXECUTE_LOAD_QUERY: u8 = 18;
    pub const TABLE_MAP: u8 = 19;
    pub const WRITE_ROWS_V1: u8 = 23;
    pub const DELETE_ROWS_V1: u8 = 25;
    pub const INCIDENT: u8 = 26;
    pub const HEARTBEAT: u8 = 27;
    pub const ROWS_QUERY: u8 = 29;
    pub const WRITE_ROWS: u8 = 30;
    pub const DELETE_ROWS: u8 = 32;
    pub const GTID: u8 = 33;
    pub const ANONYMOUS_GTID: u8 = 34;
    pub const PREVIOUS_GTIDS: u8 = 35;
    pub const VIEW_CHANGE: u8 = 37;
    pub const XA_PREPARE: u8 = 38;
    pub const PARTIAL_UPDATE_ROWS: u8 = 39;
    pub const TRANSACTION_PAYLOAD: u8 = 40;
    pub const HEARTBEAT_V2: u8 = 41;
    pub const TAGGED_GTID: u8 = 42;
    pub const ANNOTATE_ROWS: u8 = 160;
    pub const CHECKPOINT: u8 = 161;
    pub const MARIADB_GTID: u8 = 162;
    pub const GTID_LIST: u8 = 163;
    pub const START_ENCRYPTION: u8 = 164;
    pub const QUERY_COMPRESSED: u8 = 165;
    pub const WRITE_ROWS_COMPRESSED: u8 = 166;
    pub const DELETE_ROWS_COMPRESSED: u8 = 168;
}

/// A place in the binary log of one server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The name of the file.
    pub file: Arc<str>,
    /// The offset in bytes.
    pub offset: u64,
}

/// One event of a binary log.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Event {
    /// When its statement began, in seconds since 1970; zero for events that are not in a file.
    pub timestamp: u32,
    /// The server on which it originated.
    pub server_id: u32,
    /// Its meaning.
    pub body: EventBody,
}

/// The meaning of an [`Event`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum EventBody {
    /// Identifies the transaction or single statement that follows. `None` if the source has GTIDs off.
    Gtid(Option<Gtid>),
    /// Begins a transaction. MariaDB identifies it here.
    Begin(Option<Gtid>),
    /// Like `Begin`, for an XA transaction, which may end with `Prepare`.
    BeginXa(Option<Gtid>),
    /// Commits the transaction.
    Commit,
    /// Ends the first phase of an XA transaction. A later statement commits it or rolls it back.
    Prepare,
    /// A statement.
    Query(Box<QueryEvent>),
    /// A value or a piece of a file for the next statement, which is logged in place of the rows that it changed.
    StatementInput,
    /// Changed rows of one table.
    Rows(RowsEvent),
    /// The source has nothing to send.
    Heartbeat,
    /// Changes no data.
    Other,
    /// A consumer cannot continue correctly past this event, which the text describes.
    Unsupported(String),
}

/// Decodes consecutive events, and keeps the state that later ones depend on.
#[derive(Default)]
pub struct EventReader {
    pub(crate) has_checksums: bool,
    dialect: Dialect,
    position: Position,
    /// The source repeats a map before every statement; an unchanged one is not parsed again.
    tables: HashMap<u64, Arc<TableMap>>,
    payload: Option<Payload>,
}

struct Header {
    timestamp: u32,
    code: u8,
    server_id: u32,
    size: usize,
    end: u64,
    flags: u64,
}

impl Header {
    fn parse(event: &[u8]) -> Result<Self> {
        let mut input = Input::new(event, "event header");
        Ok(Self {
            timestamp: input.little(4)? as u32,
            code: input.byte()?,
            server_id: input.little(4)? as u32,
            size: input.little(4)? as usize,
            end: input.little(4)?,
            flags: input.little(2)?,
        })
    }

    /// The offset after this event, if the previous one ended at `offset`. The header has only the low 32 bits, and
    /// the source may have left out events in between.
    fn offset_after(&self, offset: u64) -> u64 {
        let distance = (self.end as u32).wrapping_sub(offset as u32);
        let is_next = distance as usize == self.size && self.timestamp != 0;
        // Events that are not in the file have no end.
        if is_next || (self.end != 0 && distance < 1 << 31) {
            offset.saturating_add(distance.into())
        } else {
            offset.max(self.end)
        }
    }
}

impl EventReader {
    /// Decodes all events of a log file.
    pub fn read_file(file: &[u8]) -> Result<Vec<Event>> {
        let (mut reader, mut input, mut events) = (Self::default(), Input::new(file, "log file"), Vec::new());
        if input.take(4)? != b"\xfebin" {
            return Err(input.malformed());
        }
        while !input.rest.is_empty() {
            let size = Header::parse(input.rest)?.size;
            events.push(reader.read(input.take(size)?)?);
            while let Some(event) = reader.next_compressed()? {
                events.push(event);
            }
        }
        Ok(events)
    }

    pub(crate) fn position(&self) -> &Position {
        &self.position
    }

    pub(crate) fn read(&mut self, mut event: &[u8]) -> Result<Event> {
        let header = Header::parse(event)?;
        if header.size != event.len() {
            return Err(ClientError::Malformed("event length"));
        }
        if header.code == code::FORMAT_DESCRIPTION {
            self.has_checksums = event[event.len() - 5] == 1;
            // The version of the log format precedes that of the server.
            self.dialect = Dialect::of(&lossy(event.get(HEADER_BYTES + 2..).unwrap_or_default()));
        } else if self.has_checksums {
            let (covered, checksum) = event.split_at(event.len() - 4);
            if crc32fast::hash(covered).to_le_bytes() != checksum {
                return Err(ClientError::Checksum);
            }
            event = covered;
        }
        let decoded = self.decode(&header, event)?;
        let names_other_file =
            header.code == code::HEARTBEAT && !event[HEADER_BYTES..].ends_with(self.position.file.as_bytes());
        if !matches!(header.code, code::ROTATE | code::HEARTBEAT_V2) && !names_other_file {
            self.position.offset = header.offset_after(self.position.offset);
        }
        Ok(decoded)
    }

    /// Returns the next event of the compressed transaction that was read last.
    pub(crate) fn next_compressed(&mut self) -> Result<Option<Event>> {
        let Some(event) = self.payload.as_mut().map(Payload::next_event).transpose()?.flatten() else {
            self.payload = None;
            return Ok(None);
        };
        self.decode(&Header::parse(&event)?, &event).map(Some)
    }

    fn decode(&mut self, header: &Header, event: &[u8]) -> Result<Event> {
        use code::*;
        let mut input = Input::new(event, "event");
        input.take(HEADER_BYTES)?;
        let unsupported = |what: &str| EventBody::Unsupported(what.to_owned());
        let body = match header.code {
            GTID => {
                EventBody::Gtid(Some(Gtid::of_mysql(&input.take(17)?[1..], String::new(), input.little(8)?)?))
            }
            TAGGED_GTID => EventBody::Gtid(Some(tagged_gtid(&mut input)?)),
            ANONYMOUS_GTID => EventBody::Gtid(None),
            MARIADB_GTID => mariadb_gtid(&mut input, header.server_id)?,
            QUERY | QUERY_COMPRESSED | EXECUTE_LOAD_QUERY => query::parse(&mut input, header, self.dialect)?,
            XID => EventBody::Commit,
            XA_PREPARE if input.rest.first() == Some(&1) => EventBody::Commit,
            XA_PREPARE => EventBody::Prepare,
            WRITE_ROWS_V1..=DELETE_ROWS_V1
            | WRITE_ROWS..=DELETE_ROWS
            | WRITE_ROWS_COMPRESSED..=DELETE_ROWS_COMPRESSED
            | PARTIAL_UPDATE_ROWS => self.rows(&mut input, header.code)?,
            TABLE_MAP => {
                let id = input.little(6)?;
                if self.tables.get(&id).is_none_or(|known| known.encoded.bytes != input.rest) {
                    let table = TableMap::try_from(EncodedMap {
                        bytes: input.rest.to_vec(),
                        is_mariadb: self.dialect.is_mariadb,
                    })?;
                    self.tables.insert(id, Arc::new(table));
                }
                EventBody::Other
            }
            ROTATE => {
                self.position = Position { offset: input.little(8)?, file: lossy(input.rest).into() };
                EventBody::Other
            }
            TRANSACTION_PAYLOAD if self.payload.is_none() => {
                self.payload = Some(Payload::parse(&mut input)?);
                EventBody::Other
            }
            HEARTBEAT | HEARTBEAT_V2 => EventBody::Heartbeat,
            INCIDENT => unsupported("an incident event (the source has lost changes)"),
            INTVAR | RAND | USER_VAR | BEGIN_LOAD_QUERY | APPEND_BLOCK | DELETE_FILE => {
                EventBody::StatementInput
            }
            STOP | FORMAT_DESCRIPTION | ROWS_QUERY | PREVIOUS_GTIDS | VIEW_CHANGE | ANNOTATE_ROWS
            | CHECKPOINT | GTID_LIST | START_ENCRYPTION => EventBody::Other,
            _ if header.flags & IGNORABLE_FLAG != 0 => EventBody::Other,
            other => unsupported(&format!("event type {other}")),
        };
        Ok(Event { timestamp: header.timestamp, server_id: header.server_id, body })
    }

    fn rows(&mut self, input: &mut Input<'_>, code: u8) -> Result<EventBody> {
        let table = self
            .tables
            .get(&input.little(6)?)
            .ok_or(ClientError::Malformed("row event without a table map"))?;
        let rows = RowsEvent::parse(input, code, Arc::clone(table))?;
        if rows.ends_statement() && self.tables.len() > CACHED_TABLES_MAX {
            self.tables.clear();
        }
        Ok(EventBody::Rows(rows))
    }
}

fn mariadb_gtid(input: &mut Input<'_>, server: u32) -> Result<EventBody> {
    const STANDALONE: u8 = 1;
    const PREPARED_XA: u8 = 64;
    let gtid =
        Some(Gtid(Id::MariaDb { sequence: input.little(8)?, domain: input.little(4)? as u32, server }));
    Ok(match input.byte()? {
        flags if flags & STANDALONE != 0 => EventBody::Gtid(gtid),
        flags if flags & PREPARED_XA != 0 => EventBody::BeginXa(gtid),
        _ => EventBody::Begin(gtid),
    })
}

/// Reads the first fields of a message in MySQL's serialization format, each of which follows its id.
fn tagged_gtid(input: &mut Input<'_>) -> Result<Gtid> {
    // The version, the size, the last required field, the flags with their id, and the id of the UUID.
    for _ in 0..6 {
        varint(input)?;
    }
    let uuid = (0..16).map(|_| Ok(varint(input)? as u8)).collect::<Result<Vec<u8>>>()?;
    let (2, signed_number, 3, length) = (varint(input)?, varint(input)?, varint(input)?, varint(input)?)
    else {
        return Err(input.malformed());
    };
    Gtid::of_mysql(&uuid, lossy(input.take(length as usize)?), signed_number >> 1)
}

/// The trailing ones of the first byte count the further bytes.
fn varint(input: &mut Input<'_>) -> Result<u64> {
    match input.rest.first().map_or(0, |first| first.trailing_ones() as usize) {
        8 => input.byte().and_then(|_| input.little(8)),
        further => Ok(input.little(further + 1)? >> (further + 1)),
    }
}

impl Ord for Position {
    /// File numbers get longer after 999999.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.file.len(), &self.file, self.offset).cmp(&(other.file.len(), &other.file, other.offset))
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.offset)
    }
}
