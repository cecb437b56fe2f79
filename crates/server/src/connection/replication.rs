//! `COM_REGISTER_SLAVE`, `COM_BINLOG_DUMP` and `COM_BINLOG_DUMP_GTID`.

use std::sync::Arc;

use tidewater_binlog::Replica;
use tidewater_session::{OkResult, extensions::StatementContext};

use super::{Connection, Next};
use crate::error::ConnectionError;

const COM_BINLOG_DUMP: u8 = 0x12;
const COM_REGISTER_SLAVE: u8 = 0x15;
const COM_BINLOG_DUMP_GTID: u8 = 0x1e;
/// Events are not subject to `max_allowed_packet`.
const EVENT_BYTES_MAX: usize = 1 << 30;

pub(super) fn is_command(packet: &[u8]) -> bool {
    matches!(packet.first(), Some(&(COM_BINLOG_DUMP | COM_REGISTER_SLAVE | COM_BINLOG_DUMP_GTID)))
}

impl Connection {
    pub(super) async fn replicate(&mut self, packet: &[u8]) -> Result<Next, ConnectionError> {
        let cx = self.session.command_context().map_err(ConnectionError::Refused)?;
        if packet[0] == COM_REGISTER_SLAVE {
            let registered = Replica::register(&cx, packet).map(|replica| self.replica = Some(replica));
            self.finish(
                registered.map(|()| OkResult { status: self.session.status_flags(), ..OkResult::default() }),
            )?;
            return Ok(Next::Command);
        }
        let (process, stopping) = (Arc::clone(&self.process), self.shared.stopping.clone());
        process.show_command(if packet[0] == COM_BINLOG_DUMP { "Binlog Dump" } else { "Binlog Dump GTID" });
        tokio::select! {
            sent = self.send_binlog(&cx, packet) => return sent,
            () = process.connection_killed() => {}
            () = stopping.cancelled() => {}
        }
        // The replica may have stopped reading, so nothing more is sent.
        Err(closed())
    }

    async fn send_binlog(&mut self, cx: &StatementContext, packet: &[u8]) -> Result<Next, ConnectionError> {
        let binlog = Arc::clone(self.shared.db.binlog());
        let mut dump =
            binlog.dump(cx, packet, self.replica.take()).await.map_err(ConnectionError::Refused)?;
        self.stream.set_limit(EVENT_BYTES_MAX);
        loop {
            let events = tokio::select! {
                biased;
                events = dump.next_events() => events,
                () = self.stream.gone() => return Err(closed()),
            };
            let events = events.map_err(|error| {
                tracing::info!(%error, "binary log dump failed");
                ConnectionError::Refused(error)
            })?;
            if events.is_empty() {
                self.send_end_of_rows(0, self.session.status_flags())?;
                return Ok(Next::Goodbye);
            }
            for event in events {
                self.payload.clear();
                self.payload.push(0);
                self.payload.extend_from_slice(&event);
                self.stream.write(&self.payload).await?;
            }
            self.stream.flush().await?;
            self.count_traffic();
        }
    }
}

fn closed() -> ConnectionError {
    crate::packet::PacketError::Closed.into()
}
