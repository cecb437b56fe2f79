//! The general log's entries.

use std::fmt;

use crate::text::{single_line, timestamp};

/// A command that a client sent.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GeneralLogEntry {
    /// Its arrival, in microseconds since the Unix epoch.
    pub time_micros: i64,
    /// `CONNECTION_ID()`.
    pub connection_id: u64,
    /// The user name.
    pub user: String,
    /// The client's address.
    pub host: String,
    /// For example `Query` or `Connect`.
    pub command: &'static str,
    /// For example the statement, with passwords masked.
    pub argument: String,
}

impl fmt::Display for GeneralLogEntry {
    /// Writes one line in MySQL's format.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (time, argument) = (timestamp(self.time_micros), single_line(&self.argument));
        writeln!(f, "{time}\t{:>5} {}\t{argument}", self.connection_id, self.command)
    }
}
