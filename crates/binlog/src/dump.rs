//! The stream of events that answers `COM_BINLOG_DUMP` and `COM_BINLOG_DUMP_GTID`.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_statement::{StatementContext, datum_text};
use tidewater_types::SqlError;
use tokio::time::{Instant, timeout};

use crate::format::{
    ARTIFICIAL, FIRST_POSITION, GTID, HEADER_LEN, HEARTBEAT, Header, ROTATE, body_of, gtid_of, gtids_before,
    rotate_body,
};
use crate::reader::{Reader, fatal};
use crate::request::{DumpRequest, GtidRange, Start, check_privilege};
use crate::sequencer::{POLL_INTERVAL, setting};
use crate::store::{File, Head, disabled};
use crate::{Binlog, Replica};

const NEEDS_CHECKSUM: &str =
    "Replica can not handle replication events with the checksum that source is configured to log";
const SUPERSEDED: &str =
    "A replica with the same server_uuid/server_id as this replica has connected to the source";
const BATCH_BYTES: usize = 256 << 10;

/// A connection that is reading the log.
#[derive(Clone)]
pub(crate) struct Consumer {
    pub server_id: u64,
    pub uuid: String,
    pub replica: Option<Replica>,
    pub file: File,
    pub position: u64,
}

impl Consumer {
    /// As in MySQL, the server ID identifies only replicas without a UUID, and 0 identifies none.
    fn is_same_replica(&self, other: &Self) -> bool {
        self.uuid == other.uuid
            && (!self.uuid.is_empty() || (self.server_id != 0 && self.server_id == other.server_id))
    }
}

/// The events for one replica.
pub struct Dump {
    binlog: Arc<Binlog>,
    connection_id: u64,
    log: u64,
    reader: Reader,
    follows: bool,
    heartbeat_period: Option<Duration>,
    /// False until the first format description, if the replica expects no checksum before it.
    has_checksums: bool,
    /// The transactions that the replica has and that are still ahead, in order.
    executed: VecDeque<Range<u64>>,
    is_skipping: bool,
    batch: Vec<Bytes>,
}

impl Binlog {
    /// Checks the privilege and the start of a whole dump packet. A start that is not in the log is error 1236.
    pub fn dump<'a>(
        self: Arc<Self>,
        cx: &'a StatementContext,
        packet: &'a [u8],
        replica: Option<Replica>,
    ) -> BoxFuture<'a, Result<Dump, SqlError>> {
        Box::pin(async move {
            check_privilege(cx)?;
            let DumpRequest { server_id, follows, start } = DumpRequest::parse(packet)?;
            let listed = if follows { self.store.files().await } else { self.current_files().await };
            let (head, files) = listed.map_err(fatal_if_disabled)?;
            let checksum = user_variable(cx, ["source_binlog_checksum", "master_binlog_checksum"])
                .ok_or_else(|| fatal(NEEDS_CHECKSUM))?;
            let period = user_variable(cx, ["source_heartbeat_period", "master_heartbeat_period"]);
            let period = period.and_then(|nanos| nanos.parse::<f64>().ok()).filter(|nanos| *nanos > 0.0);
            let mut dump = Dump {
                reader: Reader::new(self.store.clone(), head.log, head.file),
                binlog: self,
                connection_id: cx.connection_id(),
                log: head.log,
                follows,
                heartbeat_period: period.map(|nanos| Duration::from_nanos(nanos as u64)),
                has_checksums: checksum.eq_ignore_ascii_case("CRC32"),
                executed: VecDeque::new(),
                is_skipping: false,
                batch: Vec::new(),
            };
            match start {
                Start { file, executed: Some(executed), .. } if file.is_empty() => {
                    dump.open_after(&head, &files, &executed).await?
                }
                Start { file: name, position, executed } => {
                    dump.executed = own_ranges(&head, &executed.unwrap_or_default()).into();
                    let file = files.iter().find(|file| name.is_empty() || file.name() == name);
                    let file = file.ok_or_else(|| {
                        fatal("Could not find first log file name in binary log index file")
                    })?;
                    dump.open(*file, position).await?;
                }
            }
            let uuid = user_variable(cx, ["replica_uuid", "slave_uuid"]).unwrap_or_default();
            let consumer = Consumer {
                server_id,
                uuid,
                replica,
                file: dump.reader.file,
                position: dump.reader.position(),
            };
            dump.binlog.add_consumer(dump.connection_id, consumer);
            Ok(dump)
        })
    }

    /// Replaces any earlier connection of the same replica. That one's dump ends when it next looks for events.
    fn add_consumer(&self, connection_id: u64, consumer: Consumer) {
        let mut consumers = self.consumers.lock();
        let count = consumers.len();
        consumers.retain(|_, other| !consumer.is_same_replica(other));
        metrics::gauge!("tidewater_binlog_consumers").decrement((count - consumers.len()) as f64);
        consumers.insert(connection_id, consumer);
        metrics::gauge!("tidewater_binlog_consumers").increment(1);
    }
}

impl Dump {
    /// Waits for further events. Returns none at the end of the log if the replica asked not to wait.
    pub fn next_events(&mut self) -> BoxFuture<'_, Result<Vec<Bytes>, SqlError>> {
        Box::pin(async move {
            let (started, mut published) = (Instant::now(), self.binlog.progress.published.subscribe());
            while self.batch.is_empty() {
                if !self.binlog.consumers.lock().contains_key(&self.connection_id) {
                    return Err(fatal(SUPERSEDED));
                }
                if self.reader.position() < self.reader.file.size
                    || self.advance().await.map_err(fatal_if_disabled)?
                {
                    self.read_batch().await?;
                } else if !self.follows {
                    break;
                } else if self.heartbeat_period.is_some_and(|period| started.elapsed() >= period) {
                    self.heartbeat(self.reader.position());
                } else {
                    let _ = timeout(POLL_INTERVAL, published.changed()).await;
                }
            }
            if let Some(consumer) = self.binlog.consumers.lock().get_mut(&self.connection_id) {
                (consumer.file, consumer.position) = (self.reader.file, self.reader.position());
            }
            Ok(std::mem::take(&mut self.batch))
        })
    }

    async fn open(&mut self, file: File, position: u64) -> Result<(), SqlError> {
        if !(FIRST_POSITION..=file.size).contains(&position) {
            let bound = if position < FIRST_POSITION { "< 4" } else { "> file size" };
            return Err(fatal(&format!(
                "Client requested source to start replication from position {bound}"
            )));
        }
        self.reader = Reader::new(self.binlog.store.clone(), self.log, file);
        self.synthesize(
            Header { kind: ROTATE, flags: ARTIFICIAL, ..Header::default() },
            &rotate_body(&file.name(), position),
        );
        self.has_checksums = true;
        if position > FIRST_POSITION
            && let Some((header, description)) = self.reader.next().await?
        {
            // Without an end position, the replica does not move its own.
            self.synthesize(Header { end: 0, ..header }, body_of(&description));
            self.reader.seek(position);
        }
        Ok(())
    }

    async fn open_after(
        &mut self,
        head: &Head,
        files: &[File],
        executed: &[GtidRange],
    ) -> Result<(), SqlError> {
        let (uuid, own) = (head.uuid(), own_ranges(head, executed));
        if own.is_empty() && executed.iter().any(|(source, _)| source[..8] == uuid[..8]) {
            return Err(fatal(
                "The replica follows a binary log that has been reset. Load a new snapshot and reset its GTIDs",
            ));
        }
        if own.iter().any(|range| range.end > head.file.next_gtid) {
            return Err(fatal("Replica has more GTIDs than the source has, using the source's SERVER_UUID"));
        }
        let missing =
            own.iter().fold(1, |missing, range| if range.contains(&missing) { range.end } else { missing });
        let Some(file) = files.iter().rfind(|file| file.first_gtid <= missing) else {
            let purged = gtids_before(uuid, files[0].first_gtid);
            return Err(fatal(&format!(
                "Cannot replicate because the source purged required binary logs ({purged}). Load a new snapshot"
            )));
        };
        self.executed = own.into();
        self.open(*file, FIRST_POSITION).await?;
        // The format description and the previous GTIDs.
        for _ in 0..2 {
            self.batch.extend(self.reader.next().await?.map(|(_, event)| event));
        }
        self.is_skipping = missing > file.first_gtid;
        self.reader.seek_gtid(missing).await
    }

    /// Looks for more events at the known end of a file, and returns whether there are any.
    async fn advance(&mut self) -> Result<bool, SqlError> {
        let (head, known) = (self.binlog.store.head().await?, self.reader.file);
        let (head, files) = if head.file.number == known.number {
            (head, vec![head.file])
        } else {
            self.binlog.store.files().await?
        };
        let find = |number| files.iter().find(|file| head.log == self.log && file.number == number).copied();
        // A purged file is no loss to a reader that has seen all its transactions.
        match (find(known.number), find(known.number + 1)) {
            (Some(file), _) if file.size > known.size => self.reader.file = file,
            (Some(_), None) => return Ok(false),
            (current, Some(next)) if current.is_some() || next.first_gtid == known.next_gtid => {
                self.open(next, FIRST_POSITION).await?
            }
            _ => return Err(self.reader.error("The binary log has been purged or reset")),
        }
        Ok(true)
    }

    async fn read_batch(&mut self) -> Result<(), SqlError> {
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((header, event)) = self.reader.next().await?
        {
            bytes += event.len();
            let skips = match header.kind {
                GTID => gtid_of(&event).is_some_and(|gtid| self.has_executed(gtid)),
                ROTATE => false,
                _ => self.is_skipping,
            };
            // A heartbeat moves the replica's position past what was skipped.
            if std::mem::replace(&mut self.is_skipping, skips) && !skips {
                self.heartbeat(self.reader.position() - event.len() as u64);
            }
            self.batch.extend((!skips).then_some(event));
        }
        if self.is_skipping {
            self.heartbeat(self.reader.position());
        }
        Ok(())
    }

    fn has_executed(&mut self, gtid: u64) -> bool {
        while self.executed.front().is_some_and(|range| range.end <= gtid) {
            self.executed.pop_front();
        }
        self.executed.front().is_some_and(|range| range.contains(&gtid))
    }

    fn heartbeat(&mut self, position: u64) {
        self.synthesize(
            Header { kind: HEARTBEAT, end: position as u32, ..Header::default() },
            self.reader.file.name().as_bytes(),
        );
    }

    fn synthesize(&mut self, mut header: Header, body: &[u8]) {
        header.server_id = setting(&self.binlog.services, "server_id") as u32;
        let mut event = Vec::new();
        match self.has_checksums {
            true => header.write(body, &mut event),
            false => {
                Header { len: (HEADER_LEN + body.len()) as u32, ..header }.write_unchecked(body, &mut event)
            }
        }
        self.batch.push(event.into());
    }
}

impl Drop for Dump {
    fn drop(&mut self) {
        if self.binlog.consumers.lock().remove(&self.connection_id).is_some() {
            metrics::gauge!("tidewater_binlog_consumers").decrement(1);
        }
    }
}

/// Returns the transactions of this log among `executed`, in order.
fn own_ranges(head: &Head, executed: &[GtidRange]) -> Vec<Range<u64>> {
    let uuid = head.uuid();
    let mut own: Vec<_> =
        executed.iter().filter(|(source, _)| *source == uuid).map(|(_, range)| range.clone()).collect();
    own.sort_by_key(|range| range.start);
    own
}

fn user_variable(cx: &StatementContext, names: [&str; 2]) -> Option<String> {
    let variables = cx.eval.user_vars.lock();
    names.iter().find_map(|name| variables.get(*name)).map(|(value, _)| datum_text(value))
}

fn fatal_if_disabled(error: SqlError) -> SqlError {
    if error == disabled() { fatal("Binary log is not open") } else { error }
}
