//! Sending results: column definitions, rows, and what ends them.

use std::pin::pin;
use std::sync::Arc;

use arrow::array::{Array, BinaryArray};
use mysql_common::constants::CapabilityFlags;
use tidewater_chunk::Chunk;
use tidewater_executor::begin_long_computation;
use tidewater_session::{OkResult, RecordSet, ResultField, StatementResult, StatusFlags};
use tidewater_types::SqlError;

use super::{Connection, attended};
use crate::definitions;
use crate::error::ConnectionError;
use crate::packet::PacketError;
use crate::packets::{self, Terminator};
use crate::rows::{self, RowError, RowFormat};

/// Encoding a larger chunk, perhaps compressed, takes longer than a connection may keep a thread.
const LONG_ENCODING_BYTES: usize = 1 << 20;

/// The bytes of a chunk's strings; numbers are never many.
fn text_bytes(chunk: &Chunk) -> usize {
    let texts = chunk.columns().iter().filter_map(|column| column.as_any().downcast_ref::<BinaryArray>());
    texts.map(|text| (text.value_offsets()[text.len()] - text.value_offsets()[0]) as usize).sum()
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
        let results = self.session.results_charset();
        loop {
            let next = attended(&mut self.stream, &self.process, pin!(rows.next())).await;
            match next {
                Ok(Some(chunk)) => {
                    if text_bytes(&chunk) > LONG_ENCODING_BYTES {
                        begin_long_computation();
                    }
                    let sending = rows::send_chunk(
                        &mut self.stream,
                        format,
                        &fields,
                        &chunk,
                        &mut self.payload,
                        results,
                    );
                    let sent = tokio::select! {
                        biased;
                        sent = sending => sent,
                        // A client that does not read its rows would hold the statement for ever.
                        () = self.process.connection_killed() => Err(PacketError::Closed.into()),
                    };
                    if chunk.num_rows() > 1 {
                        // Long results show in the counters while they stream.
                        self.count_traffic();
                    }
                    if let Err(error) = sent {
                        rows.close().await;
                        return self.row_error(error);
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

    pub(super) fn row_error(&mut self, error: RowError) -> Result<bool, ConnectionError> {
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
