//! Why a migration cannot continue.

use tidewater_binlog_client::ClientError;

/// The failure of a migration. Running it again resumes it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MigrateError {
    /// The options, or the state of a server, do not allow the step.
    #[error("{0}")]
    Refused(String),
    /// A request has failed.
    #[error("{server}: {error}")]
    Server {
        /// The role and address of the server.
        server: String,
        /// What went wrong.
        error: ClientError,
    },
    /// A table could not be copied or compared.
    #[error("table {table}: {error}")]
    Table {
        /// The quoted name.
        table: String,
        /// What went wrong.
        error: Box<MigrateError>,
    },
    /// The report lists this many errors.
    #[error("incompatibilities found: {0}; correct them, or leave the objects out with --exclude")]
    Incompatible(usize),
    /// The target has stopped replicating.
    #[error("replication has failed: {0}")]
    Replication(String),
    /// The rows of this many tables differ.
    #[error(
        "tables that differ from the source: {0}; do not switch. If the target was changed, correct it or copy again \
         with --restart"
    )]
    Mismatch(usize),
    /// A rehearsal has found statements that need attention.
    #[error("{summary}")]
    Rehearsal {
        /// The exit status of the program.
        status: u8,
        /// The most severe kind of finding.
        summary: String,
    },
    /// The runtime could not be started.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The rows are equal, but this many definitions, accounts or settings are not.
    #[error("differences found: {0}; do not switch until they are corrected")]
    Differences(usize),
    /// The switch has passed the point of no return, and this error has kept it from finishing.
    #[error(
        "{0}\nThe switch is unfinished and replication has ended: writes to the source no longer reach the target.\n\
         To finish it, stop those writes, repeat on the target any that it has missed, and run the command with \
         --switch.\n\
         To begin again, first make sure that the source does not replicate from the target. Then, on the target, \
         drop the moved databases and accounts and the table mysql.tidewater_migration."
    )]
    SwitchUnfinished(Box<MigrateError>),
}

pub(crate) type Result<T, E = MigrateError> = std::result::Result<T, E>;

pub(crate) fn refuse<T>(reason: impl Into<String>) -> Result<T> {
    Err(MigrateError::Refused(reason.into()))
}
