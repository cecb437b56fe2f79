//! Sending results: column definitions, rows, and what ends them.

use std::pin::pin;
use std::sync::Arc;

use arrow::array::{Array, BinaryArray};
use mysql_common::constants::CapabilityFlags;
use tidewater_chunk::Chunk;
use tidewater_executor::internal::{Spool, count_waiting, has_spare_page, may_be_long, promise_page};
use tidewater_executor::{MemoryReservation, begin_long_computation};
use tidewater_session::internal::{MemoryWait, command_spool, session_memory};
use tidewater_session::{OkResult, RecordSet, ResultField, StatementResult, StatusFlags};
use tidewater_types::{Charset, SqlError};
use tokio::sync::Semaphore;

use super::turns::{READERS, Turn};
use super::{Connection, attended};
use crate::definitions;
use crate::error::ConnectionError;
use crate::packet::{FLUSH_BYTES, PacketError, PacketStream};
use crate::packets::{self, Terminator};
use crate::rows::{self, RowError, RowFormat};

/// Encoding a larger chunk, perhaps compressed, takes longer than a connection may keep a thread.
const LONG_ENCODING_BYTES: usize = 1 << 20;

/// A long row is held as a chunk, as a payload and as a packet until the client has read it.
const COPIES_PER_ROW: usize = 3;

/// The file for a chunk, and what its rows hold until they are in it.
struct Overflow {
    file: Spool,
    waiting: MemoryReservation,
    turn: Turn<'static>,
}

/// The bytes of a chunk's strings; numbers are never many.
fn text_bytes(chunk: &Chunk) -> usize {
    let texts = chunk.columns().iter().filter_map(|column| column.as_any().downcast_ref::<BinaryArray>());
    texts.map(|text| (text.value_offsets()[text.len()] - text.value_offsets()[0]) as usize).sum()
}

/// Encodes all rows into a file, frees them, and sends the file.
async fn send_through_file(
    stream: &mut PacketStream,
    overflow: Overflow,
    format: RowFormat,
    fields: &[ResultField],
    chunk: Chunk,
    results: Charset,
) -> Result<(), RowError> {
    // Encoding makes two more copies of a row, so few connections do it at a time.
    static ENCODERS: Semaphore = Semaphore::const_new(2);
    let Overflow { mut file, waiting, turn } = overflow;
    let encoder = ENCODERS.acquire().await;
    drop(waiting);
    begin_long_computation();
    // If the disk is full, the remaining rows wait in the stream's buffer.
    let (mut stored, mut has_room) = (0, true);
    rows::for_each_row(format, fields, &chunk, results, &mut |row| {
        stream.queue(row)?;
        if has_room && stream.is_full() {
            has_room = file.push(stream.output()).and_then(|()| file.evict()).is_ok();
            stored += if has_room { stream.take_output().len() } else { 0 };
        }
        Ok(())
    })?;
    drop((chunk, encoder, turn));
    let (rest, mut buffer) = (stream.take_output(), vec![0; FLUSH_BYTES]);
    for offset in (0..stored).step_by(FLUSH_BYTES) {
        let bytes = &mut buffer[..FLUSH_BYTES.min(stored - offset)];
        // Packets are numbered when they are encoded, so the connection cannot continue without these.
        file.read_at(offset, bytes)
            .map_err(|error| PacketError::Io(std::io::Error::other(error.to_string())))?;
        stream.send_encoded(bytes).await?;
    }
    Ok(stream.send_encoded(&rest).await?)
}

/// Marks a result as followed by another.
pub fn set_more(status: &mut StatusFlags, more: bool) {
    status.set(StatusFlags::MORE_RESULTS_EXISTS, more);
}

impl Connection {
    /// Streams a whole result; `false` when it ended in an error, which has been sent then.
    pub(super) async fn send_rows(
        &mut self,
        mut rows: RecordSet,
        format: RowFormat,
        more: bool,
    ) -> Result<bool, ConnectionError> {
        // An earlier statement of the same command may have changed them.
        self.apply_timeouts();
        let fields = rows.fields().clone();
        self.send_columns(&fields)?;
        if !packets::deprecates_eof(self.capabilities) {
            let mut status = rows.status();
            set_more(&mut status, more);
            packets::eof(&mut self.payload, 0, status);
            self.stream.queue(&self.payload)?;
        }
        let takes_turns = rows.is_streaming() && fields.iter().any(|field| may_be_long(&field.field_type));
        loop {
            let (next, turn) = if takes_turns {
                let (memory, killed) = (session_memory(&self.session), self.process.query_killed());
                let show_wait = || MemoryWait::show(&self.process);
                let next = pin!(READERS.read(|| promise_page(memory), show_wait, killed, rows.next()));
                attended(&mut self.stream, &self.process, next).await
            } else {
                (attended(&mut self.stream, &self.process, pin!(rows.next())).await, None)
            };
            match next {
                Ok(Some(chunk)) => {
                    if !self.send_chunk(&mut rows, format, &fields, chunk, turn).await? {
                        return Ok(false);
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    rows.close().await;
                    self.send_error(&error)?;
                    return Ok(false);
                }
            }
        }
        let mut status = rows.status();
        set_more(&mut status, more);
        self.send_end_of_rows(rows.warnings(), status)?;
        Ok(true)
    }

    /// Sends some of `rows`; `false` when these have ended in an error, which has been sent then.
    pub(super) async fn send_chunk(
        &mut self,
        rows: &mut RecordSet,
        format: RowFormat,
        fields: &[ResultField],
        chunk: Chunk,
        mut turn: Turn<'static>,
    ) -> Result<bool, ConnectionError> {
        let (results, bytes, is_stream) =
            (self.session.results_charset(), text_bytes(&chunk), chunk.num_rows() > 1);
        let (mut _held, mut overflow, mut canceled) = (None, None, None);
        if bytes > LONG_ENCODING_BYTES {
            begin_long_computation();
            READERS.note_long_rows();
            let (memory, needed) =
                (session_memory(&self.session), bytes + bytes / chunk.num_rows() * (COPIES_PER_ROW - 1));
            let mut held = memory.reservation();
            if needed as u64 <= memory.room() && has_spare_page(memory) && held.grow(needed).is_ok() {
                _held = Some(held);
            } else {
                let (file, waiting) = (command_spool(&self.session), count_waiting(memory, bytes));
                overflow = Some(Overflow { file, waiting, turn: turn.take() });
            }
        }
        drop(turn);
        let sent = {
            let (stream, payload) = (&mut self.stream, &mut self.payload);
            let mut sending = pin!(async move {
                match overflow {
                    None => rows::send_chunk(stream, format, fields, &chunk, payload, results).await,
                    Some(overflow) => {
                        Box::pin(send_through_file(stream, overflow, format, fields, chunk, results)).await
                    }
                }
            });
            loop {
                tokio::select! {
                    biased;
                    sent = &mut sending => break sent,
                    // A client that does not read its rows would hold the statement for ever.
                    () = self.process.connection_killed() => break Err(PacketError::Closed.into()),
                    error = self.process.canceled_for_memory(), if canceled.is_none() => {
                        rows.fail(&error);
                        canceled = Some(error);
                    }
                }
            }
        };
        // The copy of a long row is no longer counted.
        if bytes > LONG_ENCODING_BYTES {
            self.payload = Vec::new();
        }
        if is_stream {
            // Long results show in the counters while they stream.
            self.count_traffic();
        }
        if let Err(error) = sent {
            rows.close().await;
            return self.row_error(error);
        }
        canceled.map_or(Ok(true), |error| self.send_error(&error).map(|()| false))
    }

    pub(super) async fn send_results_of_call(
        &mut self,
        mut first: RecordSet,
        format: RowFormat,
        more: bool,
    ) -> Result<bool, ConnectionError> {
        let mut following = first.take_following();
        following.insert(0, Ok(StatementResult::Rows(first)));
        for result in following {
            let goes_on = match result {
                // A client without this capability would take the parameters for the answer to its next command.
                Ok(StatementResult::Rows(rows))
                    if rows.status().contains(StatusFlags::PS_OUT_PARAMS)
                        && !self.capabilities.contains(CapabilityFlags::CLIENT_PS_MULTI_RESULTS) =>
                {
                    true
                }
                Ok(StatementResult::Rows(rows)) => self.send_rows(rows, format, true).await?,
                Ok(last) => self.send_result(last, format, more).await?,
                Err(error) => self.send_error(&error).map(|()| false)?,
            };
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn row_error(&mut self, error: RowError) -> Result<bool, ConnectionError> {
        match error {
            RowError::Packet(error) => Err(error.into()),
            error @ RowError::WrongArray { .. } => {
                let error: SqlError = error.to_sql();
                self.send_error(&error)?;
                Ok(false)
            }
        }
    }

    /// The column count and the column definitions.
    pub(super) fn send_columns(&mut self, fields: &Arc<[ResultField]>) -> Result<(), ConnectionError> {
        packets::column_count(&mut self.payload, fields.len());
        self.stream.queue(&self.payload)?;
        let results = self.session.protocol_settings().results_collation;
        Ok(definitions::for_each(fields, results, |column| self.stream.queue(column))?)
    }

    pub(super) fn send_definitions(&mut self, fields: &[ResultField]) -> Result<(), ConnectionError> {
        let results = self.session.protocol_settings().results_collation;
        for field in fields {
            packets::column(&mut self.payload, field, false, results);
            self.stream.queue(&self.payload)?;
        }
        Ok(())
    }

    /// The packet behind the last row, in the form the client knows.
    pub(super) fn send_end_of_rows(
        &mut self,
        warnings: u16,
        status: StatusFlags,
    ) -> Result<(), ConnectionError> {
        if packets::deprecates_eof(self.capabilities) {
            self.encode_ok(&OkResult { warnings, status, ..OkResult::default() }, Terminator::Rows);
        } else {
            packets::eof(&mut self.payload, warnings, status);
        }
        Ok(self.stream.queue(&self.payload)?)
    }
}
