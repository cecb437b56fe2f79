//! Why a run of a channel ends.

use std::fmt::Display;

use tidewater_binlog_client::ClientError;
use tidewater_statement::error::tidb_error;
use tidewater_types::SqlError;
use tidewater_types::internal::outage::is_outage;

const SOURCE_CANNOT_READ_LOG: u16 = 1236;
const CANNOT_CONNECT: u16 = 2003;
const REPLICA_FATAL_ERROR: u16 = 13117;

#[derive(Debug)]
pub(crate) enum Failure {
    /// The source is unreachable or refuses the account. The channel connects again.
    Disconnected(SqlError),
    /// The source cannot supply a readable log. The channel stops.
    Source(SqlError),
    /// A transaction cannot be applied. The channel stops.
    Apply(SqlError),
    /// The local stores have failed. The channel restarts from its stored position.
    Unavailable(SqlError),
    /// Another run or a statement has taken over the channel.
    Superseded,
}

impl Failure {
    /// Adds the place in the source's log, and how to continue.
    pub(crate) fn at(mut self, place: &dyn Display) -> Self {
        match &mut self {
            Self::Apply(error) => {
                error.message = format!(
                    "Cannot apply {place}: {}. Correct the cause and run START REPLICA. To skip the transaction \
                     instead, first run SET GLOBAL sql_replica_skip_counter = 1.",
                    error.message.trim_end_matches('.')
                );
            }
            Self::Source(error) => {
                error.message = format!(
                    "Cannot read the source's binary log after {place}: {}. Check the position. If the source no \
                     longer has it, use another source or copy the data again.",
                    error.message
                );
            }
            Self::Disconnected(_) | Self::Unavailable(_) | Self::Superseded => {}
        }
        self
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        if is_outage(error.code) { Self::Unavailable(error) } else { Self::Apply(error) }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let message = error.to_string();
        match error {
            ClientError::Server { code: code @ SOURCE_CANNOT_READ_LOG, .. } => {
                Self::Source(tidb_error(code, message))
            }
            ClientError::Server { code, .. } => Self::Disconnected(tidb_error(code, message)),
            ClientError::Io(_) | ClientError::Tls(_) => {
                Self::Disconnected(tidb_error(CANNOT_CONNECT, message))
            }
            _ => Self::Source(fatal(message)),
        }
    }
}

/// An error that has no more specific number in MySQL.
pub(crate) fn fatal(message: impl Display) -> SqlError {
    tidb_error(REPLICA_FATAL_ERROR, message.to_string())
}

/// Whether a transaction failed because of another one, or of a schema change.
pub(crate) fn is_conflict(error: &SqlError) -> bool {
    matches!(error.code, 1205 | 1213 | 8022 | 8028 | 9007)
}
