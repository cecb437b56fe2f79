//! Status counters and general log entries for what only the protocol sees. The session records statements.

use tidewater_observe::{Client, Counter, StatementKind};
use tidewater_session::Database;

use super::Connection;
use crate::command::Command;
use crate::packet::PacketStream;

impl Connection {
    pub(super) fn count_traffic(&mut self) {
        let (traffic, Some(recorder)) = (self.stream.take_traffic(), self.session.recorder()) else { return };
        for (counter, bytes) in
            [(Counter::BytesReceived, traffic.received), (Counter::BytesSent, traffic.sent)]
        {
            if bytes > 0 {
                recorder.count(counter, bytes);
            }
        }
    }

    pub(super) fn record_command(&mut self, command: Command<'_>) {
        self.count_traffic();
        let Some(recorder) = self.session.recorder() else { return };
        match command {
            // These run as statements.
            Command::Query(_)
            | Command::StmtExecute { .. }
            | Command::Refresh(_)
            | Command::ProcessInfo
            | Command::ProcessKill(_) => {}
            Command::Quit => self.log("Quit", b""),
            Command::InitDb(name) => {
                recorder.count_command(StatementKind::ChangeDb);
                self.log("Init DB", name);
            }
            Command::StmtPrepare(sql) => {
                recorder.count(Counter::StmtPrepare, 1);
                self.log("Prepare", sql);
            }
            Command::StmtClose(_) => recorder.count(Counter::StmtClose, 1),
            Command::StmtFetch { .. } => recorder.count(Counter::StmtFetch, 1),
            Command::StmtReset(_) => recorder.count(Counter::StmtReset, 1),
            Command::StmtSendLongData { .. } => recorder.count(Counter::StmtSendLongData, 1),
            Command::FieldList { .. } => recorder.count_command(StatementKind::ShowFields),
            Command::SetOption(_) => recorder.count_command(StatementKind::SetOption),
            Command::Ping
            | Command::Debug
            | Command::Statistics
            | Command::ChangeUser(_)
            | Command::ResetConnection => {
                recorder.count_command(StatementKind::AdminCommands);
            }
        }
    }

    pub(super) fn log_login(&self, command: &'static str) {
        let (options, database) = (&self.options, self.options.database.as_deref().unwrap_or_default());
        self.log(command, format!("{}@{} on {database}", options.user, options.client_host).as_bytes());
    }

    fn log(&self, command: &'static str, argument: &[u8]) {
        let client = Client::new(self.session.id(), &self.options.user, &self.options.client_host);
        let argument = self.session.statement_text(argument);
        self.shared.db.recorders().log_command(
            &client,
            command,
            &String::from_utf8_lossy(&argument),
            self.session.recording(),
        );
    }
}

pub(super) fn count_failed_login(db: &Database, stream: &mut PacketStream) {
    let (recorders, traffic) = (db.recorders(), stream.take_traffic());
    recorders.count(Counter::AbortedConnects, 1);
    recorders.count(Counter::BytesReceived, traffic.received);
    recorders.count(Counter::BytesSent, traffic.sent);
    metrics::counter!("tidewater_server_failed_logins_total").increment(1);
}

/// The line of `mysqladmin status`. Clients split it at its double blanks: the numbers and their order are MySQL's.
pub(super) fn statistics(db: &Database) -> String {
    let status = db.recorders().status(None);
    let value = |name| status.iter().find(|(known, _)| known == name).map_or("0", |(_, value)| value);
    let [slow, opened, flushes, open] =
        ["Slow_queries", "Opened_tables", "Com_flush", "Open_tables"].map(value);
    let (uptime, questions) = (db.uptime_secs(), db.questions());
    format!(
        "Uptime: {uptime}  Threads: {}  Questions: {questions}  Slow queries: {slow}  Opens: {opened}  \
         Flush tables: {flushes}  Open tables: {open}  Queries per second avg: {:.3}",
        db.processes().count(),
        questions as f64 / uptime.max(1) as f64
    )
}
