//! The data directory of a server: the store in `kv` and the placement driver's log in `pd`.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_kv::{EngineError, NodeError, RocksConfig, RocksEngine, VerifiedEngine};
use tidewater_pd::{FileStorage, LogSummary, StorageError};
use tidewater_types::internal::Shortcuts;
use tokio::time::Instant;

use crate::{OpenError, OpenOptions};

/// How long opening waits for an earlier database of this process in the same directory. One that was dropped closes
/// its files when its background tasks have ended.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSING_PAUSE: Duration = Duration::from_millis(20);

/// Directories that this process has opened at any time.
static OPENED: Mutex<Option<HashSet<PathBuf>>> = Mutex::new(None);

/// A locked data directory whose logs are complete and whose parts belong together. Nothing in it has been modified.
pub struct DataDirectory {
    engine: VerifiedEngine,
    pd: LogSummary,
}

impl DataDirectory {
    /// Runs the checks of a server's start, without writing. The directory need not exist.
    pub fn verify(path: &Path) -> Result<Self, OpenError> {
        let engine = VerifiedEngine::new(path.join("kv"))?;
        let pd = FileStorage::verify(path.join("pd"))?;
        match (engine.cluster_id()?, pd.cluster_id()) {
            (Some(own), Some(theirs)) if own != theirs => Err(NodeError::OtherCluster { own, theirs })?,
            // A member's log may lag behind its cluster, and its store may have been replaced by an empty one.
            _ if pd.is_member() => engine.check_raft_log(&path.join("raft"))?,
            (Some(_), None) => Err(NodeError::ClusterForgotten)?,
            (None, Some(_)) if !engine.has_store()? => Err(EngineError::Corrupt {
                what: "directory",
                reason: format!(
                    "{} is missing or empty, but pd/pd.log refers to its data",
                    path.join("kv").display()
                ),
            })?,
            _ => {}
        }
        Ok(Self { engine, pd })
    }

    /// Whether the directory holds no database, so that opening it would create one.
    pub fn is_empty(&self) -> bool {
        self.engine.is_empty()
    }
}

/// Opens or creates both parts, after both were verified.
pub(crate) async fn open(
    path: &Path,
    options: &OpenOptions,
    shortcuts: Shortcuts,
) -> Result<(RocksEngine, FileStorage), OpenError> {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let is_first = OPENED.lock().get_or_insert_default().insert(absolute);
    let deadline = Instant::now() + CLOSING_TIMEOUT;
    let DataDirectory { engine, pd } = loop {
        match DataDirectory::verify(path) {
            Err(
                OpenError::Engine(EngineError::Failed { .. })
                | OpenError::PdStorage(StorageError::InUse { .. }),
            ) if !is_first && Instant::now() < deadline => {}
            verified => break verified?,
        }
        tokio::time::sleep(CLOSING_PAUSE).await;
    };
    if pd.is_member() {
        return Err(tidewater_pd::OpenError::Member.into());
    }
    if options.store.raft.is_none() && engine.needs_raft_log()? {
        return Err(NodeError::Replicated.into());
    }
    let mut config = RocksConfig::default();
    config.block_cache_bytes = options.cache_bytes.unwrap_or(config.block_cache_bytes);
    Ok((
        tidewater_kv::internal::open_engine(engine, &config, shortcuts)?,
        FileStorage::open(path.join("pd"))?,
    ))
}
