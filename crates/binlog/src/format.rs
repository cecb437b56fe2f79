//! Events in version 4 of MySQL's binary log format, each with a CRC32.

mod describe;
mod json;
mod table_map;
mod value;

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_cdc::{Event, RowChange, SchemaChange, Table};
use tidewater_codec::{TableId, TimeStamp};
use tidewater_types::{SqlError, SqlMode};

pub(crate) use self::describe::describe;

pub(crate) const MAGIC: &[u8] = b"\xfebin";
pub(crate) const FIRST_POSITION: u64 = MAGIC.len() as u64;
pub(crate) const HEADER_LEN: usize = 19;
pub(crate) const CHECKSUM_LEN: usize = 4;

const QUERY: u8 = 2;
pub(crate) const ROTATE: u8 = 4;
const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const TABLE_MAP: u8 = 19;
pub(crate) const HEARTBEAT: u8 = 27;
const WRITE_ROWS: u8 = 30;
const UPDATE_ROWS: u8 = 31;
const DELETE_ROWS: u8 = 32;
pub(crate) const GTID: u8 = 33;
const PREVIOUS_GTIDS: u8 = 35;

const SUPPRESS_USE: u16 = 0x08;
pub(crate) const ARTIFICIAL: u16 = 0x20;
const IGNORABLE: u16 = 0x80;
const ROWS_END_STATEMENT: u8 = 1;
/// Cascades are in the log, and the rows of a transaction are not in the order in which they were written.
const ROWS_NO_FOREIGN_KEY_CHECKS: u8 = 2;
const QUERY_NO_FOREIGN_KEY_CHECKS: u32 = 1 << 26;

/// Readers choose their parser by this, so it does not follow `--server-version`.
const SERVER_VERSION: &str = "8.0.11-Tidewater";
/// A MySQL replica discards the CHECK constraints of older sources.
const DDL_SERVER_VERSION: u32 = 80016;
/// The length of the fixed part of each event type, starting with type 1.
const POST_HEADER_LENGTHS: [u8; 39] = [
    0, 13, 0, 8, 0, 0, 0, 0, 4, 0, 4, 0, 0, 0, 96, 0, 4, 26, 8, 0, 0, 0, 8, 8, 8, 2, 0, 0, 0, 10, 10, 10, 42,
    42, 0, 18, 52, 0, 10,
];
/// A row event ends after the row that exceeds this size.
const ROWS_EVENT_BYTES: usize = 32 << 10;
const CACHED_TABLES_MAX: usize = 4096;

/// The start of every event.
#[derive(Clone, Copy, Default)]
pub(crate) struct Header {
    pub seconds: u32,
    pub kind: u8,
    pub server_id: u32,
    pub len: u32,
    /// The position after the event. As in MySQL, it wraps at 4 GiB.
    pub end: u32,
    pub flags: u16,
}

impl Header {
    pub(crate) fn parse(event: &[u8]) -> Option<Self> {
        let number = |at| field(event, at).map(u32::from_le_bytes);
        let flags = u16::from_le_bytes(field(event, 17)?);
        Some(Self {
            seconds: number(0)?,
            kind: event[4],
            server_id: number(5)?,
            len: number(9)?,
            end: number(13)?,
            flags,
        })
    }

    /// Appends an event with this header. The length is that of `body`.
    pub(crate) fn write(self, body: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        Self { len: (HEADER_LEN + body.len() + CHECKSUM_LEN) as u32, ..self }.write_unchecked(body, out);
        out.extend(crc32fast::hash(&out[start..]).to_le_bytes());
    }

    /// Appends the header as it is, and the body without a checksum.
    pub(crate) fn write_unchecked(self, body: &[u8], out: &mut Vec<u8>) {
        out.extend(self.seconds.to_le_bytes());
        out.push(self.kind);
        [self.server_id, self.len, self.end].iter().for_each(|number| out.extend(number.to_le_bytes()));
        out.extend(self.flags.to_le_bytes());
        out.extend_from_slice(body);
    }
}

/// Turns the events of a change stream into the bytes of a binary log file.
#[derive(Default)]
pub struct Encoder {
    uuid: [u8; 16],
    pub(crate) server_id: u32,
    /// The position after `out`.
    pub(crate) position: u64,
    pub(crate) next_gtid: u64,
    /// That of the current file, from which sequence numbers count.
    pub(crate) first_gtid: u64,
    pub(crate) out: Vec<u8>,
    pub(crate) time: TimeStamp,
    /// The type and table of the row event that is being collected in `rows`.
    open: Option<(u8, Arc<Table>)>,
    rows: Vec<u8>,
    table_maps: BTreeMap<TableId, (Arc<Table>, Arc<[u8]>)>,
}

impl Encoder {
    /// Creates an encoder whose first transaction has the GTID `uuid:1`.
    pub fn new(uuid: [u8; 16], server_id: u32) -> Self {
        Self { uuid, server_id, next_gtid: 1, first_gtid: 1, ..Self::default() }
    }

    /// Takes the bytes that have been encoded.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }

    /// Writes the start of a file.
    pub fn start_file(&mut self) {
        self.out.extend(MAGIC);
        (self.position, self.first_gtid) = (FIRST_POSITION, self.next_gtid);
        let mut body = [&[4, 0], SERVER_VERSION.as_bytes()].concat();
        // The version takes 50 bytes. The creation time stays zero, or replicas would assume a restart.
        body.resize(2 + 50 + 4, 0);
        body.push(HEADER_LEN as u8);
        body.extend(POST_HEADER_LENGTHS);
        body.push(1); // CRC32
        self.event(FORMAT_DESCRIPTION, 0, &body);
        let mut previous = u64::from(self.next_gtid > 1).to_le_bytes().to_vec();
        if self.next_gtid > 1 {
            previous.extend(self.uuid);
            previous.extend([1, 1, self.next_gtid].map(u64::to_le_bytes).as_flattened());
        }
        self.event(PREVIOUS_GTIDS, IGNORABLE, &previous);
    }

    pub(crate) fn end_file(&mut self, next: &str) {
        self.event(ROTATE, 0, &rotate_body(next, FIRST_POSITION));
    }

    /// Encodes an event. Fails if a value does not match its column.
    pub fn push(&mut self, event: &Event) -> Result<(), SqlError> {
        match event {
            Event::Begin(commit_ts) => {
                self.gtid(commit_ts.0, None);
                // Replicas evaluate generated columns and constraints in the time zone of this statement.
                self.event(QUERY, SUPPRESS_USE, &query_body(b"\x05\x06+00:00", "", "BEGIN"));
            }
            Event::Row(change) => self.row(change)?,
            Event::Commit => {
                self.end_rows(ROWS_END_STATEMENT);
                self.event(XID, 0, &self.time.into_inner().to_le_bytes());
            }
            Event::Schema(change) => self.schema_change(change),
            _ => {}
        }
        Ok(())
    }

    fn gtid(&mut self, commit_ts: TimeStamp, statement: Option<&[u8]>) {
        self.time = commit_ts;
        let previous = self.next_gtid - self.first_gtid;
        let [number, last_committed, sequence, micros] =
            [self.next_gtid, previous, previous + 1, commit_ts.physical_ms() * 1000].map(u64::to_le_bytes);
        let flags = [u8::from(statement.is_some())];
        let mut body =
            [&flags[..], &self.uuid, &number, &[2], &last_committed, &sequence, &micros[..7]].concat();
        // The remaining fields are optional, and the length of a row transaction is not yet known.
        if let Some(statement) = statement {
            let transaction_len = 2 * (HEADER_LEN + CHECKSUM_LEN) + body.len() + 9 + 4 + statement.len();
            body.push(0xfe);
            body.extend((transaction_len as u64).to_le_bytes());
            body.extend(DDL_SERVER_VERSION.to_le_bytes());
        }
        self.event(GTID, 0, &body);
        self.next_gtid += 1;
    }

    fn schema_change(&mut self, change: &SchemaChange) {
        let utf8 = tidewater_types::Collation::Utf8mb4Bin.id();
        let charsets =
            |connection: u16| [&[4][..], &[utf8, connection, utf8].map(u16::to_le_bytes).concat()].concat();
        // MariaDB lacks the `utf8mb4_0900` collations, and stops reading at the first variable that it does not know.
        // It therefore sees a substitute, which MySQL replaces by the variable at the end.
        let substitute = match change.collation.name() {
            name if !name.contains("_0900_") => None,
            name if name.ends_with("_ci") => Some(tidewater_types::Collation::Utf8mb4GeneralCi.id()),
            _ => Some(utf8),
        };
        let status: [&[u8]; 10] = [
            &[0],
            &QUERY_NO_FOREIGN_KEY_CHECKS.to_le_bytes(),
            &[1],
            &change.sql_mode.difference(SqlMode::NO_AUTO_CREATE_USER).bits().to_le_bytes(),
            &charsets(substitute.unwrap_or(change.collation.id())),
            &[5, change.time_zone.len() as u8],
            change.time_zone.as_bytes(),
            &[16, 1], // explicit_defaults_for_timestamp, which MariaDB does not know
            // default_collation_for_utf8mb4 = utf8mb4_0900_ai_ci. Without it, MySQL assumes the default of 5.7.
            &[18, 255, 0],
            &substitute.map(|_| charsets(change.collation.id())).unwrap_or_default(),
        ];
        let flags = if change.uses_database { 0 } else { SUPPRESS_USE };
        let body = query_body(&status.concat(), &change.database, &change.sql);
        self.gtid(change.commit_ts.0, Some(&body));
        self.event(QUERY, flags, &body);
    }

    fn row(&mut self, change: &RowChange) -> Result<(), SqlError> {
        let kind = match (&change.before, &change.after) {
            (None, _) => WRITE_ROWS,
            (_, None) => DELETE_ROWS,
            _ => UPDATE_ROWS,
        };
        let images = change.before.iter().chain(&change.after);
        let open_kind =
            self.open.as_ref().filter(|(_, table)| Arc::ptr_eq(table, &change.table)).map(|(kind, _)| *kind);
        // Ending the statement after each full event keeps `mysqlbinlog` output within `max_allowed_packet`.
        let continues_statement = open_kind.is_some() && self.rows.len() < ROWS_EVENT_BYTES;
        if !continues_statement || open_kind != Some(kind) {
            self.end_rows(if continues_statement { 0 } else { ROWS_END_STATEMENT });
            let map = self.table_map(&change.table);
            if !continues_statement {
                self.event(TABLE_MAP, 0, &map);
            }
            let columns = change.table.columns().count();
            self.rows.extend(&map[..6]);
            self.rows.extend([ROWS_NO_FOREIGN_KEY_CHECKS, 0, 2, 0]);
            write_packed(columns, &mut self.rows);
            images.clone().for_each(|_| write_bitmap(std::iter::repeat_n(true, columns), &mut self.rows));
            self.open = Some((kind, Arc::clone(&change.table)));
        }
        images.into_iter().try_for_each(|row| value::write_row(&change.table, row, &mut self.rows))
    }

    fn end_rows(&mut self, flags: u8) {
        if let Some((kind, _)) = self.open.take() {
            let mut rows = std::mem::take(&mut self.rows);
            rows[6] |= flags;
            self.event(kind, 0, &rows);
            rows.clear();
            rows.shrink_to(4 * ROWS_EVENT_BYTES);
            self.rows = rows;
        }
    }

    fn table_map(&mut self, table: &Arc<Table>) -> Arc<[u8]> {
        if let Some((_, map)) =
            self.table_maps.get(&table.info().id).filter(|(known, _)| Arc::ptr_eq(known, table))
        {
            return Arc::clone(map);
        }
        if self.table_maps.len() >= CACHED_TABLES_MAX {
            self.table_maps.clear();
        }
        let map = Arc::from(table_map::body(table));
        self.table_maps.insert(table.info().id, (Arc::clone(table), Arc::clone(&map)));
        map
    }

    fn event(&mut self, kind: u8, flags: u16, body: &[u8]) {
        self.position += (HEADER_LEN + body.len() + CHECKSUM_LEN) as u64;
        let seconds = (self.time.physical_ms() / 1000) as u32;
        Header { seconds, kind, server_id: self.server_id, len: 0, end: self.position as u32, flags }
            .write(body, &mut self.out);
    }
}

fn query_body(status: &[u8], database: &str, sql: &str) -> Vec<u8> {
    let mut fixed = [0; 13];
    fixed[8] = database.len() as u8;
    fixed[11..].copy_from_slice(&(status.len() as u16).to_le_bytes());
    [&fixed[..], status, database.as_bytes(), &[0], sql.as_bytes()].concat()
}

pub(crate) fn rotate_body(file: &str, position: u64) -> Vec<u8> {
    [&position.to_le_bytes(), file.as_bytes()].concat()
}

/// The part of a verified event between its header and its checksum.
pub(crate) fn body_of(event: &[u8]) -> &[u8] {
    &event[HEADER_LEN..event.len() - CHECKSUM_LEN]
}

/// The transaction number of a GTID event.
pub(crate) fn gtid_of(event: &[u8]) -> Option<u64> {
    field(body_of(event), 17).map(u64::from_le_bytes)
}

/// The set of the transactions before `next`, as text.
pub(crate) fn gtids_before(uuid: [u8; 16], next: u64) -> String {
    let uuid = uuid::Uuid::from_bytes(uuid);
    match next {
        0 | 1 => String::new(),
        2 => format!("{uuid}:1"),
        _ => format!("{uuid}:1-{}", next - 1),
    }
}

pub(crate) fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

/// Appends a length-encoded integer.
fn write_packed(number: usize, out: &mut Vec<u8>) {
    let (marker, len) = match number {
        0..251 => (None, 1),
        251..0x1_0000 => (Some(0xfc), 2),
        0x1_0000..0x100_0000 => (Some(0xfd), 3),
        _ => (Some(0xfe), 8),
    };
    out.extend(marker);
    out.extend(&(number as u64).to_le_bytes()[..len]);
}

/// Appends bits, starting with the least significant of each byte.
fn write_bitmap(bits: impl Iterator<Item = bool>, out: &mut Vec<u8>) {
    let start = out.len();
    for (at, bit) in bits.enumerate() {
        if at % 8 == 0 {
            out.push(0);
        }
        out[start + at / 8] |= u8::from(bit) << (at % 8);
    }
}
