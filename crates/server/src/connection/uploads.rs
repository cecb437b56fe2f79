//! Commands whose size matters to the memory budget: large packets, and executions with long data.
//!
//! Their bytes are received in pieces, into memory or a file, so a slow client delays nobody. The command then waits
//! for the memory that parsing and execution need.

use std::collections::BTreeMap;
use std::pin::pin;

use tidewater_executor::internal::Spool;
use tidewater_executor::{ExecError, MemoryReservation};
use tidewater_session::internal::{CommandCost, Grant, command_spool, reserve_command};
use tidewater_types::{ErrorCode, SqlError};

use super::{Connection, Next, attended};
use crate::command::Command;
use crate::error::ConnectionError;
use crate::packet::Piece;

/// The values that `COM_STMT_SEND_LONG_DATA` has sent for the next execution of a statement.
#[derive(Default)]
pub(super) struct LongData {
    values: BTreeMap<u16, Spool>,
    bytes: usize,
    /// That command has no answer, so the execution reports its error.
    fault: Option<SqlError>,
}

/// A command that may run. Its memory is returned when this is dropped.
struct Admitted {
    packet: Vec<u8>,
    _memory: Vec<MemoryReservation>,
    _grant: Grant,
}

impl Connection {
    /// Whether a command has to take the path of [`Self::upload`].
    pub(super) fn is_upload(&self, first: &Piece) -> bool {
        !first.is_last
            || (!self.long_data.is_empty() && self.execution_with_long_data(&first.bytes).is_some())
    }

    fn execution_with_long_data(&self, packet: &[u8]) -> Option<u32> {
        match Command::parse(packet) {
            Ok(Command::StmtExecute { id, .. }) if self.long_data.contains_key(&id) => Some(id),
            _ => None,
        }
    }

    /// Receives the rest of a command, and runs it when there is memory for it.
    pub(super) async fn upload(&mut self, piece: &mut Piece) -> Result<Next, ConnectionError> {
        let command = Command::parse(&piece.bytes);
        if let Ok(command @ Command::StmtSendLongData { id, parameter, data }) = command {
            self.record_command(command);
            self.add_long_data(id, parameter, data);
            while self.next_piece(piece).await? {
                self.add_long_data(id, parameter, &piece.bytes);
            }
            return Ok(Next::Command);
        }
        let is_text = matches!(command, Ok(Command::Query(_) | Command::StmtPrepare(_)));
        let long_data =
            self.execution_with_long_data(&piece.bytes).and_then(|id| self.long_data.remove_entry(&id));
        let (mut cost, mut packet) = (CommandCost::default(), Ok(command_spool(&self.session)));
        loop {
            match is_text {
                true => cost.add_text(&piece.bytes),
                false => cost.add_values(piece.bytes.len()),
            }
            // After an error the rest is still read: the client does not listen before it has sent everything.
            packet = packet.and_then(|mut spool| spool.push(&piece.bytes).map(|()| spool).map_err(to_sql));
            if !self.next_piece(piece).await? {
                break;
            }
        }
        if !piece.is_last {
            return Ok(Next::Command);
        }
        match self.admit(packet, long_data.unwrap_or_default(), cost).await {
            Ok(admitted) => self.command(&admitted.packet).await,
            Err(error) => self.send_error(&error).map(|()| Next::Command),
        }
    }

    /// Returns false at the end of the packet, and if the connection is killed before it.
    async fn next_piece(&mut self, piece: &mut Piece) -> Result<bool, ConnectionError> {
        if piece.is_last {
            return Ok(false);
        }
        self.stream.recycle(std::mem::take(&mut piece.bytes));
        tokio::select! {
            biased;
            () = self.process.connection_killed() => return Ok(false),
            next = self.stream.read_piece() => *piece = next?,
        }
        Ok(true)
    }

    async fn admit(
        &mut self,
        packet: Result<Spool, SqlError>,
        (id, mut long_data): (u32, LongData),
        mut cost: CommandCost,
    ) -> Result<Admitted, SqlError> {
        let mut packet = long_data.fault.map_or(packet, Err)?;
        cost.add_values(long_data.bytes);
        let grant = {
            let spools = long_data.values.values_mut().chain([&mut packet]).collect();
            attended(&mut self.stream, &self.process, pin!(reserve_command(&mut self.session, &cost, spools)))
                .await?
        };
        let (packet, charge) = packet.into_bytes().map_err(to_sql)?;
        let (mut values, mut memory) = (BTreeMap::new(), vec![charge]);
        for (parameter, spool) in long_data.values {
            let (value, charge) = spool.into_bytes().map_err(to_sql)?;
            values.insert(parameter, value);
            memory.push(charge);
        }
        if let Some(statement) = self.statements.get_mut(&id) {
            statement.bindings.set_long_data(values);
        }
        Ok(Admitted { packet, _memory: memory, _grant: grant })
    }

    /// A long value for a statement that does not exist is dropped: there is no answer to put an error in.
    pub(super) fn add_long_data(&mut self, id: u32, parameter: u16, piece: &[u8]) {
        if !self.statements.contains_key(&id) {
            return;
        }
        let long_data = self.long_data.entry(id).or_default();
        if long_data.fault.is_some() {
            return;
        }
        long_data.bytes += piece.len();
        let added = if long_data.bytes as u64 > self.session.max_allowed_packet() {
            let message = "Parameter of prepared statement which is set through mysql_send_long_data() is longer than \
                           'max_allowed_packet' bytes";
            Err(SqlError::new(ErrorCode::NetPacketTooLarge, message))
        } else {
            let spool = long_data.values.entry(parameter).or_insert_with(|| command_spool(&self.session));
            spool.push(piece).map_err(to_sql)
        };
        if let Err(error) = added {
            *long_data = LongData { fault: Some(error), ..LongData::default() };
        }
    }
}

fn to_sql(error: ExecError) -> SqlError {
    error.to_sql_error().unwrap_or_else(|| SqlError::new(ErrorCode::UnknownError, error.to_string()))
}
