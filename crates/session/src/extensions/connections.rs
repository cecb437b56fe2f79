//! The events in the life of a client's connection.
//!
//! ```text
//! PreAuth ─► Connected ─► ChangeUser ... ─► Disconnected
//!    └───────────┴────────────┴─► Rejected
//! ```

use std::sync::Arc;

use tidewater_types::SqlError;

use super::Extensions;
use crate::session::SessionOptions;

/// Sees, and may refuse, connections. Its methods must not block.
pub trait ConnectionHook: Send + Sync {
    /// Decides on `PreAuth`, `Connected` or `ChangeUser`. An error is sent to the client and closes the connection.
    fn admit(&self, _event: ConnectionEvent, _connection: &ConnectionInfo) -> Result<(), SqlError> {
        Ok(())
    }

    /// Reports an event that no hook has refused.
    fn notify(&self, _event: ConnectionEvent, _connection: &ConnectionInfo) {}
}

/// A step in the life of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionEvent {
    /// A client has connected. Only its address is known.
    PreAuth,
    /// The client has authenticated.
    Connected,
    /// The client has authenticated again, with `COM_CHANGE_USER`.
    ChangeUser,
    /// The server or a hook has refused a login.
    Rejected,
    /// A connection that reached `Connected` has ended.
    Disconnected,
}

/// How a client reaches the server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transport {
    /// The MySQL protocol over TCP.
    #[default]
    Tcp,
    /// The MySQL protocol over a Unix socket.
    Socket,
    /// The dashboard or the status port.
    Http,
}

impl Transport {
    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Socket => "socket",
            Self::Http => "http",
        }
    }
}

/// What is known about a connection.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ConnectionInfo {
    /// `CONNECTION_ID()`.
    pub id: u64,
    /// The client's address, without the port.
    pub host: String,
    /// How the client is connected.
    pub transport: Transport,
    /// The user name that the client sent.
    pub user: String,
    /// The user name and host pattern of the authenticated account.
    pub account: Option<(String, String)>,
    /// The default database that the client asked for.
    pub database: Option<String>,
    /// The TLS version of an authenticated MySQL connection.
    pub tls_version: Option<String>,
    /// The reason for [`ConnectionEvent::Rejected`].
    pub error: Option<SqlError>,
}

/// Reports one connection to the hooks. A server drops it when the connection ends.
pub struct ConnectionEvents {
    hooks: Vec<Arc<dyn ConnectionHook>>,
    attempt: ConnectionInfo,
    /// The last successful login.
    established: Option<ConnectionInfo>,
}

impl ConnectionEvents {
    pub(crate) fn begin(
        extensions: &Extensions,
        id: u64,
        host: &str,
        transport: Transport,
    ) -> Result<Self, SqlError> {
        let attempt = ConnectionInfo { id, host: host.to_owned(), transport, ..ConnectionInfo::default() };
        let mut events = Self { hooks: extensions.connection_hooks.clone(), attempt, established: None };
        events.admit(ConnectionEvent::PreAuth)?;
        Ok(events)
    }

    /// Begins a login as `user`.
    pub fn claim(&mut self, user: &str) {
        user.clone_into(&mut self.attempt.user);
        (self.attempt.account, self.attempt.database, self.attempt.error) = (None, None, None);
    }

    /// Asks the hooks to admit a client that has passed all other checks.
    pub fn authenticated(&mut self, options: &SessionOptions) -> Result<(), SqlError> {
        self.claim(&options.user);
        self.attempt.account.clone_from(&options.account);
        self.attempt.database.clone_from(&options.database);
        self.attempt.tls_version = options.tls.as_ref().map(|(version, _)| version.clone());
        let is_first = self.established.is_none();
        self.admit(if is_first { ConnectionEvent::Connected } else { ConnectionEvent::ChangeUser })?;
        self.established = Some(self.attempt.clone());
        Ok(())
    }

    /// Reports that the login was refused, unless that has been reported.
    pub fn rejected(&mut self, error: &SqlError) {
        if self.attempt.error.replace(error.clone()).is_none() {
            self.notify(ConnectionEvent::Rejected, &self.attempt);
        }
    }

    fn admit(&mut self, event: ConnectionEvent) -> Result<(), SqlError> {
        let decision = self.hooks.iter().try_for_each(|hook| hook.admit(event, &self.attempt));
        match &decision {
            Ok(()) => self.notify(event, &self.attempt),
            Err(error) => self.rejected(error),
        }
        decision
    }

    fn notify(&self, event: ConnectionEvent, connection: &ConnectionInfo) {
        self.hooks.iter().for_each(|hook| hook.notify(event, connection));
    }
}

impl Drop for ConnectionEvents {
    fn drop(&mut self) {
        if let Some(connection) = &self.established {
            self.notify(ConnectionEvent::Disconnected, connection);
        }
    }
}
