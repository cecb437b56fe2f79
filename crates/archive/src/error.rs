//! Why a backup or restore failed.

use tidewater_txn::internal::Unsupported;
use tidewater_types::{ErrorCode, SqlError};

/// A failure of an operation on an archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The request cannot be carried out as given.
    #[error("{0}")]
    Invalid(String),
    /// The storage cannot be read or written.
    #[error("cannot access {location}: {source}")]
    Storage {
        /// Its URL, without credentials.
        location: String,
        /// The cause.
        source: std::io::Error,
    },
    /// An object is missing, or is not what was written.
    #[error("the backup is damaged: {object} {problem}")]
    Damaged {
        /// The object's name.
        object: String,
        /// What is wrong with it.
        problem: &'static str,
    },
    /// No unbroken sequence of segments leads to the time.
    #[error("the backup does not cover {time}, or has a gap before it; restorable: {restorable}")]
    NotCovered {
        /// The requested time.
        time: String,
        /// The latest times that can be restored.
        restorable: String,
    },
    /// A snapshot backup cannot be read, or the cluster is not in the required state.
    #[error(transparent)]
    Backup(#[from] tidewater_backup::BackupError),
    /// The cluster cannot be read or written.
    #[error(transparent)]
    Txn(#[from] tidewater_txn::TxnError),
    /// Changes cannot be read.
    #[error(transparent)]
    Feed(#[from] tidewater_cdc::FeedError),
    /// A record is malformed.
    #[error(transparent)]
    Decode(#[from] tidewater_codec::DecodeError),
    /// A manifest or task is malformed.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A background task has ended early.
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    /// An error that has a MySQL number.
    #[error("{}", .0.message)]
    Sql(#[from] SqlError),
}

pub(crate) type Result<T, E = ArchiveError> = std::result::Result<T, E>;

pub(crate) fn invalid(message: impl Into<String>) -> ArchiveError {
    ArchiveError::Invalid(message.into())
}

impl From<tidewater_ddl::DdlError> for ArchiveError {
    fn from(error: tidewater_ddl::DdlError) -> Self {
        Self::Sql(tidewater_statement::error::from_ddl(error))
    }
}

impl From<Unsupported> for ArchiveError {
    fn from(error: Unsupported) -> Self {
        Self::Sql(error.into())
    }
}

impl From<ArchiveError> for SqlError {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Sql(error) => error,
            other => Self::new(ErrorCode::UnknownError, other.to_string()),
        }
    }
}
