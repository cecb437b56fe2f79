//! What a plugin can read during a call. Text that is not known is empty.

use std::time::Duration;

use crate::abi::Field;
use crate::host;

/// The values of the variables that the manifest declares.
#[derive(Debug)]
pub struct Variables(Vec<[String; 2]>);

impl Variables {
    pub(crate) fn fetch() -> Self {
        Self(host::tuples(Field::Variables))
    }

    /// Returns a value by its name in the manifest. A Boolean is `ON` or `OFF`.
    pub fn get(&self, name: &str) -> crate::Result<&str> {
        let found = self.0.iter().find(|[known, _]| known == name);
        Ok(&found.ok_or_else(|| format!("the manifest declares no variable {name}"))?[1])
    }
}

/// A step in the life of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionEvent {
    /// A client has connected, and only its address is known. An error refuses it.
    PreAuth,
    /// The client has authenticated. An error refuses it.
    Connected,
    /// The client has authenticated again, with `COM_CHANGE_USER`. An error refuses it.
    ChangeUser,
    /// A login was refused.
    Rejected,
    /// An authenticated connection has ended.
    Disconnected,
}

/// The connection of a [`ConnectionEvent`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Connection;

impl Connection {
    /// Returns `CONNECTION_ID()`.
    pub fn id(&self) -> u64 {
        host::number(Field::ConnectionId)
    }

    /// Returns the client's IP address, or `localhost` for the Unix socket.
    pub fn host(&self) -> String {
        host::text(Field::Host)
    }

    /// Returns `tcp`, `socket` or `http`.
    pub fn transport(&self) -> String {
        host::text(Field::Transport)
    }

    /// Returns the user name that the client sent.
    pub fn user(&self) -> String {
        host::text(Field::User)
    }

    /// Returns the default database that the client asked for.
    pub fn database(&self) -> String {
        host::text(Field::Database)
    }

    /// Returns the TLS version of an authenticated MySQL connection.
    pub fn tls_version(&self) -> String {
        host::text(Field::TlsVersion)
    }

    /// Returns the MySQL error of a rejected login, or 0.
    pub fn error_code(&self) -> u64 {
        host::number(Field::ErrorCode)
    }
}

/// A step in the life of a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatementEvent {
    /// The statement has been parsed, but not planned. An error refuses it.
    Starting,
    /// The statement has succeeded, failed or been refused.
    Completed,
}

/// The statement of a [`StatementEvent`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Statement;

impl Statement {
    /// Returns `CONNECTION_ID()`.
    pub fn connection_id(&self) -> u64 {
        host::number(Field::ConnectionId)
    }

    /// Returns the user name of the session.
    pub fn user(&self) -> String {
        host::text(Field::User)
    }

    /// Returns the client's address.
    pub fn host(&self) -> String {
        host::text(Field::Host)
    }

    /// Returns the name and the host of each active role.
    pub fn roles(&self) -> Vec<[String; 2]> {
        host::tuples(Field::Roles)
    }

    /// Returns the default database.
    pub fn database(&self) -> String {
        host::text(Field::Database)
    }

    /// Returns the name of its `Com_*` counter, such as `select` or `drop_table`, or `error` if it did not parse.
    pub fn kind(&self) -> String {
        host::text(Field::Kind)
    }

    /// Returns the text without passwords. A prepared statement has its placeholders.
    pub fn text(&self) -> String {
        host::text(Field::Text)
    }

    /// Returns the text in lower case, without literals or comments.
    pub fn normalized_text(&self) -> String {
        host::text(Field::NormalizedText)
    }

    /// Returns the digest, as in `statements_summary`.
    pub fn digest(&self) -> String {
        host::text(Field::Digest)
    }

    /// Returns the number of stored programs around the statement.
    pub fn nesting_level(&self) -> u64 {
        host::number(Field::NestingLevel)
    }

    /// Returns the start, in microseconds since the Unix epoch.
    pub fn start_micros(&self) -> u64 {
        host::number(Field::StartMicros)
    }

    /// Returns the duration of a completed statement.
    pub fn duration(&self) -> Duration {
        Duration::from_nanos(host::number(Field::DurationNanos))
    }

    /// Returns the number of rows that a completed statement returned or changed.
    pub fn rows(&self) -> u64 {
        host::number(Field::RowCount)
    }

    /// Returns the MySQL error of a completed statement, or 0.
    pub fn error_code(&self) -> u64 {
        host::number(Field::ErrorCode)
    }

    /// Returns the tables and views in the plans of a completed statement.
    pub fn tables(&self) -> Vec<TableAccess> {
        host::tuples(Field::Tables)
            .into_iter()
            .map(|[database, table, access]| TableAccess { database, table, access })
            .collect()
    }
}

/// A statement's use of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableAccess {
    /// The database.
    pub database: String,
    /// The table or view.
    pub table: String,
    /// `select`, `insert`, `update`, `delete` or `lock`.
    pub access: String,
}
