//! The JSON form of events.
//!
//! Hot path: one allocation per record, and keys are not scanned for characters to escape.

use jiff::fmt::temporal::DateTimePrinter;
use serde::Serialize;
use tidewater_session::extensions::{ConnectionInfo, StatementRecord};
use tidewater_types::SqlError;

use crate::class::Classes;

/// Every line begins with the version of the format.
pub(crate) const LINE_START: &[u8] = br#"{"format":1,"time":""#;

pub(crate) fn statement(record: &StatementRecord<'_>, classes: Classes, sql: &str) -> Vec<u8> {
    let (statement, client) = (&record.statement, &record.statement.client);
    let mut line = Line::new(statement.start_micros, classes, statement.kind.as_str());
    line.client(client.connection_id, client.user, client.host, statement.database, record.error);
    if !client.roles.is_empty() {
        line.field(
            "roles",
            &Vec::from_iter(client.roles.iter().map(|(name, host)| format!("{name}@{host}"))),
        );
    }
    if statement.nesting_level > 0 {
        line.field("nesting_level", &statement.nesting_level);
    }
    line.field("rows", &(record.cost.rows_sent + record.cost.rows_affected)).raw(r#","tables":["#);
    for (index, used) in record.tables.iter().enumerate() {
        line.raw(if index > 0 { "," } else { "" }).raw(r#"{"access":""#).raw(used.access.name()).raw("\"");
        line.field("database", &*used.database).field("table", &*used.table).raw("}");
    }
    line.raw("]").field("sql", sql).finish()
}

pub(crate) fn connection(micros: i64, event: &'static str, connection: &ConnectionInfo) -> Vec<u8> {
    let ConnectionInfo { id, user, host, database, error, .. } = connection;
    let mut line = Line::new(micros, Classes::CONNECTION, event);
    // A client needs no account to choose these names.
    let database = format!("{:.256}", database.as_deref().unwrap_or_default());
    line.client(*id, &format!("{user:.256}"), host, &database, error.as_ref());
    line.field("account", &connection.account.as_ref().map(|(user, host)| format!("{user}@{host}")));
    line.field("transport", connection.transport.name()).field("tls", &connection.tls_version);
    line.field("reason", &error.as_ref().map(|error| format!("{:.512}", error.message))).finish()
}

/// Formats a change in the state of the log itself.
pub(crate) fn state(micros: i64, event: &'static str) -> Vec<u8> {
    Line::new(micros, Classes::AUDIT, event).finish()
}

pub(crate) fn lost(micros: i64, records: u64) -> Vec<u8> {
    Line::new(micros, Classes::AUDIT, "lost").field("records", &records).finish()
}

struct Line(Vec<u8>);

impl Line {
    fn new(micros: i64, classes: Classes, event: &'static str) -> Self {
        const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(6));
        let mut line = Self(Vec::with_capacity(768));
        line.0.extend_from_slice(LINE_START);
        let time = jiff::Timestamp::from_microsecond(micros).unwrap_or_default();
        PRINTER.print_timestamp(&time, &mut line.0).expect("writing to memory succeeds");
        line.raw(r#"","class":""#).raw(classes.name()).raw(r#"","event":""#).raw(event).raw("\"");
        line
    }

    fn client(&mut self, id: u64, user: &str, host: &str, database: &str, error: Option<&SqlError>) {
        self.field("connection_id", &id).field("user", user).field("host", host).field("database", database);
        self.field("error", &error.map_or(0, |error| error.code));
    }

    #[inline]
    fn field(&mut self, key: &'static str, value: &(impl Serialize + ?Sized)) -> &mut Self {
        self.raw(",\"").raw(key).raw("\":");
        serde_json::to_writer(&mut self.0, value).expect("strings and integers can be serialized");
        self
    }

    /// The lifetime keeps a client's text out.
    #[inline]
    fn raw(&mut self, json: &'static str) -> &mut Self {
        self.0.extend_from_slice(json.as_bytes());
        self
    }

    fn finish(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.raw("}\n").0)
    }
}
