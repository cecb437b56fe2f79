//! Why a check or a salvage could not finish. Damage is not an error: it is part of the report.

use std::path::PathBuf;

/// Why a check or a salvage could not finish.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// The source has nothing to read.
    #[error("{0} holds neither a database nor a backup")]
    NoData(PathBuf),
    /// The target holds files, or lies inside the source.
    #[error("{0} must be a new or empty directory outside the source")]
    BadTarget(PathBuf),
    /// A directory cannot be read or created.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The store is in use or of a newer format, or its copy cannot be written.
    #[error(transparent)]
    Engine(#[from] tidewater_kv::EngineError),
    /// The placement driver's log is in use or of a newer format, or its copy cannot be written.
    #[error(transparent)]
    Pd(#[from] tidewater_pd::StorageError),
    /// PD cannot be recovered from the given member or stores.
    #[error(transparent)]
    Rebuild(#[from] tidewater_pd::internal::RebuildError),
    /// The backup has no readable manifest, or its copy cannot be written.
    #[error(transparent)]
    Backup(#[from] tidewater_backup::BackupError),
    /// The copy cannot be opened.
    #[error(transparent)]
    Open(#[from] tidewater_embedded::OpenError),
    /// The schema of the copy cannot be repaired.
    #[error(transparent)]
    Txn(#[from] tidewater_txn::TxnError),
    /// A definition cannot be encoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A Raft log cannot be read or written.
    #[error(transparent)]
    Log(#[from] tidewater_raft::DeviceError),
    /// Stores, reports and a plan do not belong together.
    #[doc(hidden)]
    #[error(transparent)]
    Forced(#[from] tidewater_kv::internal::forced::ForcedError),
    /// A report, a plan or a store's directory cannot be used.
    #[error("{path}: {reason}")]
    File {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The copy does not accept a connection.
    #[error(transparent)]
    Sql(#[from] tidewater_embedded::Error),
}
