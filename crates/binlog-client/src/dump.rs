//! Requests the binary log as a replica does.

use std::time::Duration;

use crate::connection::{Connection, closed, is_end};
use crate::error::{ClientError, Result};
use crate::event::{Event, EventReader, FIRST_OFFSET, Position};
use crate::gtid::GtidSet;

const COM_BINLOG_DUMP: u8 = 0x12;
const COM_REGISTER_REPLICA: u8 = 0x15;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
const THROUGH_GTID: u8 = 4;

/// Where a stream begins.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum StartAt<'a> {
    /// At an event. Without a file name, at the start of the oldest file.
    Position(&'a Position),
    /// With the transactions that are not in the set.
    Gtids(&'a GtidSet),
}

/// The events of a server's binary log. The stream waits for new ones at the end.
pub struct BinlogStream {
    connection: Connection,
    reader: EventReader,
    /// A start that a request cannot express. The events before it are read and discarded.
    far_start: Option<Position>,
}

impl BinlogStream {
    /// Registers as the replica `server_id`, which must be unique among the server's replicas.
    pub async fn open(
        mut connection: Connection,
        server_id: u32,
        start: StartAt<'_>,
        heartbeat: Duration,
    ) -> Result<Self> {
        let has_checksums = connection.value("SELECT @@global.binlog_checksum").await? == "CRC32";
        let (checksum, nanos) = (if has_checksums { "CRC32" } else { "NONE" }, heartbeat.as_nanos());
        let settings = format!(
            "SET @master_binlog_checksum = '{checksum}', @source_binlog_checksum = '{checksum}', \
             @master_heartbeat_period = {nanos}, @source_heartbeat_period = {nanos}, @mariadb_slave_capability = 4"
        );
        connection.query(&settings).await?;
        let id = server_id.to_le_bytes();
        let request = match start {
            StartAt::Position(position) => by_position(id, position),
            StartAt::Gtids(set) if connection.is_mariadb() => {
                connection.query(&format!("SET @slave_connect_state = '{}'", set.mariadb_position())).await?;
                by_position(id, &Position::default())
            }
            StartAt::Gtids(set) => {
                let (set, offset, no_file) = (set.encode(), FIRST_OFFSET.to_le_bytes(), [0; 4]);
                let length = (set.len() as u32).to_le_bytes();
                [&[COM_BINLOG_DUMP_GTID, THROUGH_GTID, 0][..], &id, &no_file, &offset, &length, &set].concat()
            }
        };
        // The host, user, password, port, rank and source id that a replica may report are all empty.
        connection.send_command(&[&[COM_REGISTER_REPLICA][..], &id, &[0; 13]].concat()).await?;
        connection.read().await?;
        connection.send_command(&request).await?;
        let mut reader = EventReader::default();
        reader.has_checksums = has_checksums;
        let far_start = match start {
            StartAt::Position(position) if u32::try_from(position.offset).is_err() => Some(position.clone()),
            _ => None,
        };
        Ok(Self { connection, reader, far_start })
    }

    /// Waits for the next event. A start that the server has purged is [`ClientError::Server`] 1236.
    pub async fn next(&mut self) -> Result<Event> {
        while self.far_start.is_some() {
            self.read().await?;
            while self.reader.next_compressed()?.is_some() {}
            let position = self.reader.position();
            if self.far_start.take_if(|start| *start <= *position).is_some_and(|start| start != *position) {
                return Err(ClientError::Malformed("start position"));
            }
        }
        self.read().await
    }

    async fn read(&mut self) -> Result<Event> {
        if let Some(event) = self.reader.next_compressed()? {
            return Ok(event);
        }
        match self.connection.read().await? {
            [0, event @ ..] => self.reader.read(event),
            packet if is_end(packet) => Err(closed()),
            _ => Err(ClientError::Malformed("event packet")),
        }
    }

    /// Returns the position after the last event.
    pub fn position(&self) -> &Position {
        self.reader.position()
    }
}

/// The request has 32 bits for the offset. For a larger one it asks for the whole file.
fn by_position(server_id: [u8; 4], position: &Position) -> Vec<u8> {
    let offset = u32::try_from(position.offset.max(FIRST_OFFSET)).unwrap_or(FIRST_OFFSET as u32);
    [&[COM_BINLOG_DUMP][..], &offset.to_le_bytes(), &[0, 0], &server_id, position.file.as_bytes()].concat()
}
