//! The columns of a store's tables: files for tables with a columnar replica, and a [`memory`] tier for the others.
//!
//! A [`Part`] mirrors the committed contents of one key range of the engine, whichever regions that belongs to:
//!
//! ```text
//!  apply stream ──► observer ──► ChangeLog ──first read──► Delta ──┐
//!                      │ keys, in the same batch                   ├──► coprocessor::source::files
//!                   engine ────────── build ────────► ColumnFile ──┘
//! ```
//!
//! # Invariants
//! * **Rows are the truth.** A part that cannot follow a change becomes *void*. Scans then read rows until
//!   [`maintenance`] has rebuilt it.
//! * **Every committed version is in the file or in the log.** A log is registered, and all earlier changes have
//!   finished, before the snapshot for its file is taken.
//! * **A log is exactly as durable as the rows**, because its [`records`] are written in their batch.
//! * **Writers never wait for a scan or a build.**
//!
//! `docs/internals/columnar.md` has the reasons and the limits.

mod build;
mod caches;
mod change_log;
mod control;
mod delta;
mod maintenance;
pub(crate) mod memory;
mod observer;
mod part;
mod past;
mod planning;
mod records;
mod schema;
mod vector_index;
mod warm_start;

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use tidewater_codec::DecodeError;
use tidewater_columnar::{BlockCache, ColumnFile, DirectoryStorage, MemoryStorage, Storage};
use tokio::sync::Notify;

use crate::coprocessor::ScanError;
use crate::error::CommandError;
use crate::{DiskWatch, Engine, EngineError, NodeConfig, Snapshot};
use caches::{ColumnCache, Deltas};
use change_log::{Budget, ChangeLog};
use control::Catalog;
use memory::MemoryTier;
use records::StoredPart;

pub(crate) use control::compacted_ranges;
pub(crate) use delta::{DeltaView, Slot};
#[cfg(test)]
pub(crate) use maintenance::Maintenance;
pub(crate) use maintenance::maintain;
pub(crate) use part::{Part, Parts};

/// A block ends early after this many bytes of keys and rows.
pub(crate) const BLOCK_BYTES_MAX: usize = 4 << 20;
const BLOCK_ROWS_MAX: usize = 1 << 16;
const FILE_BLOCKS: usize = 16;

/// A bounded range of user keys.
type Span = Range<Vec<u8>>;

/// Owns all columnar state of a store.
pub(crate) struct ColumnStore {
    engine: Arc<dyn Engine>,
    storage: Box<dyn Storage>,
    disk: Option<DiskWatch>,
    /// `None` if it is turned off.
    pub(crate) memory: Option<Arc<MemoryTier>>,
    blocks: Arc<BlockCache>,
    vector_indexes: Arc<vector_index::IndexCache>,
    /// Divides one capacity between `memory` and `blocks`.
    cache: Arc<ColumnCache>,
    block_rows: usize,
    budget: Arc<Budget>,
    _deltas: Arc<Deltas>,
    catalog: Mutex<Catalog>,
    layout: RwLock<Layout>,
    next_id: AtomicU64,
    /// Parts whose records and files are to be deleted once their writers have finished.
    garbage: Mutex<Vec<(u64, Barrier)>>,
    wake: Arc<Notify>,
    /// Held by a step of maintenance for as long as it refers to the engine.
    working: Arc<Mutex<()>>,
    is_closed: AtomicBool,
}

/// The logs that writers feed.
#[derive(Default)]
struct Layout {
    parts: Parts,
    building: Vec<Arc<ChangeLog>>,
    /// Each change in progress holds the epoch in which it began.
    epoch: Arc<()>,
    earlier_epochs: Barrier,
}

/// The changes that were in progress at some moment.
#[derive(Clone, Default)]
struct Barrier(Vec<Weak<()>>);

/// Why columns could not be built or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ColumnarError {
    #[error("column file: {0}")]
    File(#[from] io::Error),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Read(#[from] CommandError),
    #[error(transparent)]
    Record(#[from] DecodeError),
    #[error("cannot decode a row: {0}")]
    Row(#[from] ScanError),
    #[error("not enough disk space for a column file: {required} bytes required, {available} available")]
    DiskFull { required: u64, available: u64 },
    #[error("the column file is no longer current")]
    Outdated,
    #[error("the memory for changed rows is exhausted")]
    DeltaFull,
}

impl ColumnStore {
    /// Recovers the declaration and the parts. The caller subscribes the store before any data changes.
    pub(crate) fn open(config: &NodeConfig, engine: Arc<dyn Engine>) -> Result<Arc<Self>, EngineError> {
        let storage: Box<dyn Storage> = match engine.directory() {
            Some(path) => Box::new(DirectoryStorage::new(&path.join("columnar")).map_err(|error| {
                EngineError::Failed {
                    operation: "open the directory of column files",
                    reason: error.to_string(),
                }
            })?),
            None => Box::new(MemoryStorage::default()),
        };
        let cache_bytes = usize::try_from(config.column_cache_bytes).unwrap_or(usize::MAX);
        let block_rows = match config.column_cache_segment_rows {
            0 => tidewater_columnar::BLOCK_ROWS,
            rows => rows.saturating_mul(2).min(BLOCK_ROWS_MAX),
        };
        let memory = MemoryTier::new(config.column_cache_bytes, config.column_cache_segment_rows);
        let blocks = BlockCache::new(cache_bytes);
        let deltas = Deltas::new(config.column_cache_bytes, 2 * FILE_BLOCKS * block_rows);
        let store = Self {
            catalog: Mutex::new(Catalog::load(&*engine)?),
            engine,
            storage,
            disk: config.disk.clone(),
            cache: ColumnCache::new(memory.clone(), blocks.clone(), config.column_cache_bytes),
            memory,
            blocks,
            vector_indexes: vector_index::IndexCache::new(cache_bytes),
            block_rows,
            budget: deltas.budget.clone(),
            _deltas: deltas,
            layout: RwLock::default(),
            next_id: AtomicU64::new(1),
            garbage: Mutex::default(),
            wake: Arc::default(),
            working: Arc::default(),
            is_closed: AtomicBool::new(false),
        };
        let mut parts = Vec::new();
        for (id, stored) in records::load_parts(&*store.engine.snapshot())? {
            store.next_id.store(id + 1, Ordering::Relaxed);
            match store.recover(id, stored)? {
                Some(part) => parts.push(Arc::new(part)),
                None => store.garbage.lock().push((id, Barrier::default())),
            }
        }
        store.layout.write().parts = Parts::new(parts);
        store.remove_unused_files();
        Ok(Arc::new(store))
    }

    /// A snapshot of the engine, and parts whose logs cover all of it unless they are void.
    pub(crate) fn snapshot(&self) -> (Arc<dyn Snapshot>, Parts) {
        let layout = self.layout.read();
        (self.engine.snapshot(), layout.parts.clone())
    }

    /// Cancels a running build and waits for it, so that the engine can be opened again. Saves the deltas.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        let _working = self.working.lock();
        if self.engine.directory().is_some() {
            warm_start::save(self);
        }
    }

    #[cfg(all(test, feature = "rocksdb"))]
    pub(crate) fn pending_changes_and_cached_bytes(&self) -> (usize, usize) {
        (self.parts().iter().map(|part| part.log.pending_count()).sum(), self.blocks.bytes())
    }

    fn recover(&self, id: u64, stored: StoredPart) -> Result<Option<Part>, EngineError> {
        let Some(record) = stored.record.filter(|_| !stored.is_void) else { return Ok(None) };
        let name = records::file_name(record.table_id, id);
        let restored = stored.file.map_or(Ok(()), |bytes| self.storage.write(&name, &bytes));
        match restored.and_then(|()| self.open_file(id, &record)) {
            Ok(file) => {
                let log = ChangeLog::new(id, file.start().to_vec()..file.end().to_vec(), &self.budget);
                log.restore(stored.changes, stored.next_sequence);
                let part = Part::new(self, record, file, log);
                warm_start::restore(&part, stored.warm_state);
                Ok(Some(part))
            }
            Err(error) => {
                part::report_damage(&name, &error);
                // Nothing is logged for this part from here on, so it must not return if its file does.
                self.engine.write(records::voiding([id]), crate::Durability::Sync)?;
                Ok(None)
            }
        }
    }

    fn open_file(&self, id: u64, record: &records::PartRecord) -> io::Result<ColumnFile> {
        let file = ColumnFile::open(&*self.storage, &records::file_name(record.table_id, id), &self.blocks)?;
        if file.metadata() != prost::Message::encode_to_vec(record) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file belongs to other data"));
        }
        Ok(file)
    }

    /// Must not run beside a build, whose files belong to no part yet.
    fn remove_unused_files(&self) {
        let parts = self.parts();
        let used: std::collections::BTreeSet<_> = parts.iter().map(|part| part.file.name()).collect();
        let removed = self.storage.list().and_then(|names| {
            let is_unused =
                |name: &&String| name.ends_with(records::FILE_SUFFIX) && !used.contains(name.as_str());
            names.iter().filter(is_unused).try_for_each(|name| self.storage.remove(name))
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "failed to delete unused column files");
        }
    }

    fn parts(&self) -> Parts {
        self.layout.read().parts.clone()
    }

    /// The share of a full file that so many rows, or bytes of rows, take.
    fn fill(&self, rows: usize, bytes: usize) -> f64 {
        (rows as f64 / self.block_rows as f64).max(bytes as f64 / BLOCK_BYTES_MAX as f64) / FILE_BLOCKS as f64
    }

    /// Free disk space above the reserve.
    fn available_bytes(&self) -> Option<u64> {
        match &self.disk {
            Some(watch) => Some(watch.disk.space()?.available.saturating_sub(watch.reserve_bytes)),
            None => self.storage.available_bytes().ok()?,
        }
    }

    /// The approximate size of a range in the row store, which its column files rarely exceed.
    fn stored_bytes(&self, span: &Span) -> u64 {
        let (lower, upper) = crate::mvcc::data_range(&span.start, &span.end);
        [crate::Cf::Write, crate::Cf::Default]
            .map(|cf| self.engine.approximate_size(cf, &lower, &upper))
            .iter()
            .sum()
    }
}

impl Layout {
    /// The changes that began under an earlier layout.
    fn barrier(&mut self) -> Barrier {
        self.earlier_epochs.0.push(Arc::downgrade(&std::mem::take(&mut self.epoch)));
        self.earlier_epochs.0.retain(is_held);
        self.earlier_epochs.clone()
    }
}

impl Barrier {
    fn has_passed(&self) -> bool {
        !self.0.iter().any(is_held)
    }
}

/// If this returns false, everything that the token's holders did is visible to the caller.
fn is_held(token: &Weak<()>) -> bool {
    let count = token.strong_count();
    std::sync::atomic::fence(Ordering::Acquire);
    count > 0
}
