//! What can go wrong.

use std::path::PathBuf;

use tidewater_codec::TimeStamp;
use tidewater_proto::PdError;
use tidewater_txn::TxnError;

/// Why a backup or a restore did not come to its end.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A file or the directory.
    #[error("{path}: {source}")]
    Io {
        /// Which.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// The directory of a new backup has something in it.
    #[error("{0} is not empty: a backup requires an empty directory")]
    NotEmptyFolder(PathBuf),
    /// There is no manifest.
    #[error("{0} has no manifest: it is not a backup, or the backup did not finish")]
    NoManifest(PathBuf),
    /// The manifest cannot be understood.
    #[error("the manifest {path} is damaged: {reason}")]
    Manifest {
        /// Where it is.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// Made by a later release.
    #[error(
        "the backup has format {found}, but this release supports up to {supported}; use a newer release"
    )]
    NewerFormat {
        /// The backup's.
        found: u32,
        /// The latest this program knows.
        supported: u32,
    },
    /// A file is not what was written.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// Versions as of the timestamp may have been removed already.
    #[error("cannot back up as of {at}: it is older than the GC safe point {safe_point}")]
    Collected {
        /// The backup's timestamp.
        at: TimeStamp,
        /// What is collected.
        safe_point: TimeStamp,
    },
    /// The timestamp has not come, or never was.
    #[error("cannot back up as of {at}: the current time is {now}")]
    NoSuchTime {
        /// The wanted timestamp.
        at: TimeStamp,
        /// The cluster's.
        now: TimeStamp,
    },
    /// There are keys where a backup is to be restored.
    #[error("the cluster is not empty: restore into a new cluster before starting any SQL node")]
    NotEmptyCluster,
    /// A restore began there and did not end.
    #[error(
        "the restore of a backup as of {at} is unfinished: continue it with that backup and --resume, or \
         use an empty cluster"
    )]
    Unfinished {
        /// The timestamp of the backup that was being restored.
        at: TimeStamp,
    },
    /// A keyspace would not get the id that its keys begin with.
    #[error(
        "keyspace {name:?} has id {id} in the backup, and would have id {found} here: restore into a new cluster"
    )]
    Keyspace {
        /// Its name.
        name: String,
        /// In the backup.
        id: u32,
        /// In the cluster.
        found: u32,
    },
    /// The cluster's clock is behind.
    #[error("the cluster's clock ({now}) is earlier than the backup time ({at}): wait, or correct the clock")]
    ClockBehind {
        /// The cluster's timestamp.
        now: TimeStamp,
        /// The backup's timestamp.
        at: TimeStamp,
    },
    /// Reading or writing the cluster.
    #[error(transparent)]
    Txn(#[from] TxnError),
    /// The placement driver.
    #[error("PD request failed: {0}")]
    Pd(#[from] PdError),
    /// A task ended before its work did.
    #[error("a backup task was canceled")]
    Stopped,
}

impl BackupError {
    pub(crate) fn io(path: impl Into<PathBuf>) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { path, source }
    }

    pub(crate) fn missing_key(folder: &std::path::Path) -> Self {
        Self::refused(
            folder,
            "the backup is encrypted; use --encryption-key-file or --encryption-key-command",
        )
    }

    pub(crate) fn refused(folder: &std::path::Path, reason: &str) -> Self {
        Self::io(folder)(std::io::Error::new(std::io::ErrorKind::PermissionDenied, reason))
    }

    pub(crate) fn damaged(path: impl Into<PathBuf>, reason: impl ToString) -> Self {
        Self::Damaged { path: path.into(), reason: reason.to_string() }
    }
}
