//! The read-only first phase of opening an engine.
//!
//! Opening RocksDB for writing rewrites its manifest and deletes logs and unreferenced files. Everything that can
//! refuse a start therefore runs before that, on a read-only instance. The price is a second replay of the write-ahead
//! log after a crash.

use std::path::{Path, PathBuf};

use rocksdb::{Cache, ColumnFamilyDescriptor, IteratorMode, Options, ReadOptions};
use tidewater_disk::internal::encryption::copy_rocks_directory;
use tidewater_disk::{
    DirectoryLock, RocksState, RocksWatermark, create_private_directory, restrict_directory,
};
use tidewater_proto::PdService;
use tidewater_types::internal::Shortcuts;

use super::journaled::{self, read_lap, read_marks};
use super::{Db, FAMILIES, RocksConfig, RocksEngine, database_options, failed, io_failed, options_of};
use crate::engine::journal::Synced;
use crate::{Cf, Durability, Engine, EngineError, MemoryEngine, NodeError, WriteBatch, meta};

const CACHE_BYTES: usize = 8 << 20;

/// An engine directory that is locked and holds every synced write. Nothing in it has been modified yet.
pub struct VerifiedEngine {
    path: PathBuf,
    state: RocksState,
    /// `None` if the directory does not exist yet.
    lock: Option<DirectoryLock>,
    /// A copy of the node's own records.
    metadata: Result<MemoryEngine, EngineError>,
}

impl VerifiedEngine {
    /// Locks a directory and verifies its manifest, write-ahead log and journal. The directory need not exist.
    pub fn new(path: impl AsRef<Path>) -> Result<Self, EngineError> {
        let path = path.as_ref().to_owned();
        let lock = DirectoryLock::acquire_if_exists(&path).map_err(io_failed("lock its directory"))?;
        let (state, db) = verify(&path)?;
        let metadata = db.as_ref().map_or_else(|| Ok(MemoryEngine::new()), copy_metadata);
        Ok(Self { path, state, lock, metadata })
    }

    /// Whether the directory holds a store that has been given an id.
    pub fn has_store(&self) -> Result<bool, EngineError> {
        Ok(meta::load_store_id(self.metadata()?)?.is_some())
    }

    /// The cluster that the store has joined.
    pub fn cluster_id(&self) -> Result<Option<u64>, EngineError> {
        meta::load_cluster_id(self.metadata()?)
    }

    /// Whether the store holds replicas that have applied entries of a Raft log.
    pub fn needs_raft_log(&self) -> Result<bool, EngineError> {
        let metadata = self.metadata()?;
        meta::has_applied_entries(metadata, &meta::load_regions(&*metadata.snapshot())?)
    }

    /// Checks that the store belongs to the cluster of `pd`, or to none yet.
    pub async fn check_cluster(&self, pd: &dyn PdService) -> Result<(), NodeError> {
        crate::node::check_cluster(self.metadata()?, pd).await
    }

    /// Checks that the engine and the Raft log in `log_path` were not separated by the loss of either.
    pub fn check_raft_log(&self, log_path: &Path) -> Result<(), NodeError> {
        match tidewater_raft::RocksDevice::exists(log_path) {
            false if self.needs_raft_log()? => Err(NodeError::LogMissing),
            true if self.is_empty() => {
                let reason = format!("{} is missing or empty, but its Raft log exists", self.path.display());
                Err(EngineError::Corrupt { what: "directory", reason }.into())
            }
            _ => Ok(()),
        }
    }

    /// Whether [`Self::open`] would create a new database.
    pub fn is_empty(&self) -> bool {
        self.state == RocksState::Empty
    }

    /// Recovers or creates the database.
    pub fn open(self, config: &RocksConfig) -> Result<RocksEngine, EngineError> {
        self.open_with(config, Shortcuts::ALL)
    }

    pub(crate) fn open_with(
        self,
        config: &RocksConfig,
        shortcuts: Shortcuts,
    ) -> Result<RocksEngine, EngineError> {
        let Some(lock) = self.lock else {
            create_private_directory(&self.path).map_err(io_failed("create its directory"))?;
            // Another process may have created the database since it was found missing.
            return Self::new(self.path)?.open_with(config, shortcuts);
        };
        restrict_directory(&self.path);
        RocksEngine::open_verified(&self.path, &self.path, config, self.state, lock, shortcuts)
    }

    /// Copies the database into a new directory, whose encryption may differ.
    pub(crate) fn copy_to(&self, target: &Path) -> Result<(), EngineError> {
        copy_rocks_directory(&self.path, target).map_err(io_failed("copy its files"))?;
        let lock = DirectoryLock::acquire(target).map_err(io_failed("lock its directory"))?;
        // Encryption changes the offsets of journal records, so the journal is replayed instead of copied.
        let (config, shortcuts) = (RocksConfig::default(), Shortcuts::default());
        RocksEngine::open_verified(target, &self.path, &config, self.state, lock, shortcuts)?.flush()
    }

    pub(crate) fn metadata(&self) -> Result<&MemoryEngine, EngineError> {
        self.metadata.as_ref().map_err(Clone::clone)
    }
}

/// Recovers the database in memory, if there is one, and compares the result with the watermark.
pub(super) fn verify(path: &Path) -> Result<(RocksState, Option<Db>), EngineError> {
    let state = RocksWatermark::verify(path).map_err(io_failed("verify its files"))?;
    if state == RocksState::Empty {
        return match path.join(journaled::FILE_NAME).exists() {
            true => Err(corrupt(path, "CURRENT", "is missing")),
            false => Ok((state, None)),
        };
    }
    let db = open_read_only(path, &database_options(path, &RocksConfig::default(), state)?)?;
    check_logs(&db, state)?;
    Ok((state, Some(db)))
}

/// Checks that the write-ahead log and the journal reach the watermark.
pub(super) fn check_logs(db: &Db, state: RocksState) -> Result<(), EngineError> {
    let (path, recovered) = (db.path(), read_marks(db)?);
    let synced = match state {
        RocksState::Marked(progress) => Synced::from(progress),
        _ if recovered.log_syncs > 0 => return Err(corrupt(path, "WATERMARK", "is missing")),
        _ => Synced::default(),
    };
    if recovered.has_lost_log(synced) {
        return Err(corrupt(
            path,
            "*.log",
            "(the write-ahead log) is missing, truncated or damaged: commits are lost",
        ));
    }
    if let Some(salt) = recovered.salt
        && recovered.has_lost_records(&read_lap(path, salt)?, synced)
    {
        return Err(journaled::corrupt(path, "has lost synced records at its end"));
    }
    Ok(())
}

fn corrupt(directory: &Path, file: &str, problem: &str) -> EngineError {
    EngineError::Corrupt { what: "file", reason: format!("{} {problem}", directory.join(file).display()) }
}

pub(super) fn open_read_only(path: &Path, options: &Options) -> Result<Db, EngineError> {
    let (config, cache) = (RocksConfig::default(), Cache::new_lru_cache(CACHE_BYTES));
    // Format 1, and a database whose creation was interrupted, lack some families.
    let names = Db::list_cf(options, path).map_err(failed("read the manifest"))?;
    if let Some(name) = names.iter().find(|name| !FAMILIES.contains(&name.as_str())) {
        let reason = format!("unknown column family {name:?}; use the release that wrote this directory");
        return Err(EngineError::Failed { operation: "open the database", reason });
    }
    let families =
        names.iter().map(|name| ColumnFamilyDescriptor::new(name, options_of(name, &config, &cache)));
    Db::open_cf_descriptors_read_only(options, path, families, false).map_err(failed("open the database"))
}

fn copy_metadata(db: &Db) -> Result<MemoryEngine, EngineError> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound([meta::PREFIX + 1]);
    let mut batch = WriteBatch::new();
    for entry in db.iterator_opt(IteratorMode::Start, options) {
        let (key, value) = entry.map_err(failed("read"))?;
        batch.put(Cf::Default, key.into_vec(), value.into_vec());
    }
    if let Some(salt) = read_marks(db)?.salt {
        for payload in read_lap(db.path(), salt)?.payloads() {
            rocksdb::WriteBatch::from_data(payload).iterate_cf(&mut MetadataChanges(&mut batch));
        }
    }
    let metadata = MemoryEngine::new();
    metadata.write(batch, Durability::Buffered)?;
    meta::check_format(&metadata)?;
    Ok(metadata)
}

/// Collects the changes of a journal record to the node's own records.
struct MetadataChanges<'b>(&'b mut WriteBatch);

impl rocksdb::WriteBatchIteratorCf for MetadataChanges<'_> {
    fn put_cf(&mut self, family: u32, key: &[u8], value: &[u8]) {
        if family == Cf::Default as u32 && key.starts_with(&[meta::PREFIX]) {
            self.0.put(Cf::Default, key.to_vec(), value.to_vec());
        }
    }

    fn delete_cf(&mut self, family: u32, key: &[u8]) {
        if family == Cf::Default as u32 && key.starts_with(&[meta::PREFIX]) {
            self.0.delete(Cf::Default, key.to_vec());
        }
    }

    // The engine writes no merge operands.
    fn merge_cf(&mut self, _: u32, _: &[u8], _: &[u8]) {}
}
