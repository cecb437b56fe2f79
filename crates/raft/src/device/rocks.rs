//! A device on disk: a RocksDB database of its own behind a journal, and one thread that writes for all groups.

pub(super) mod read_only;
mod storage;
mod writer;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rocksdb::{
    BlockBasedOptions, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, IteratorMode, LogLevel,
    Options, ReadOptions, Snapshot,
};
use tidewater_disk::internal::encryption::{self, LogCipher};
use tidewater_disk::{
    DirectoryLock, RocksState, RocksWatermark, create_private_directory, restrict_directory,
};
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use self::storage::{JOURNAL_BYTES, RocksStorage};
use self::writer::Writer;
use super::journal::changes::{Changes, Order};
use super::journal::ring::Position;
use super::journal::{CHECKPOINT_KEY, FORMAT_KEY, JOURNALED_FORMAT, JournaledLog, PLAIN_FORMAT, opening_ops};
use super::{DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, Urgency, Written};

const FAMILY: &str = "default";

type Log = JournaledLog<RocksStorage>;

/// Keeps logs on disk.
///
/// Whatever all groups of a store have submitted while the last write was on its way becomes one write with one fsync.
pub struct RocksDevice {
    // Dropped in this order.
    writer: Writer,
    log: Arc<Log>,
    _memory: Arc<Memory>,
    _lock: DirectoryLock,
}

impl RocksDevice {
    /// Opens or creates the log in a directory. A log that has lost synced writes is refused and left unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, DeviceError> {
        Self::open_with_journal_of(path.as_ref(), path.as_ref())
    }

    /// The two directories differ only for a copy.
    fn open_with_journal_of(path: &Path, journal: &Path) -> Result<Self, DeviceError> {
        create_private_directory(path).map_err(DeviceError::from_io("create its directory"))?;
        let lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let state = RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?;
        let replayed = match state {
            RocksState::Empty => None,
            _ => open_read_only(path, journal, state)?.1,
        };
        let cipher = LogCipher::of(path).map_err(DeviceError::from_io("open"))?;
        restrict_directory(path);
        let (memory, mut options) = (Memory::new(), database_options(path, state)?);
        options.set_write_buffer_manager(&memory.memtables);
        let db = DB::open_cf_descriptors(&options, path, [family()]).map_err(failed("open"))?;
        // Written at every start, so that the watermark begins at the sequence number of a stored record.
        storage::write(&db, &opening_ops(replayed.as_ref()), Urgency::Now)?;
        let log = Arc::new(Log::new(RocksStorage::new(db)?, cipher));
        Ok(Self { writer: Writer::start(&log, &memory)?, log, _memory: memory, _lock: lock })
    }

    /// Whether the directory holds a log, or the remains of one.
    pub fn exists(path: impl AsRef<Path>) -> bool {
        !matches!(RocksWatermark::verify(path.as_ref()), Ok(RocksState::Empty))
    }

    /// Reads a closed log completely and verifies it, without writing.
    pub fn verify(path: impl AsRef<Path>) -> Result<(), DeviceError> {
        let path = path.as_ref();
        let _lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let state = RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?;
        let (db, _) = open_read_only(path, path, state)?;
        db.iterator(IteratorMode::Start).try_for_each(|entry| entry.map(drop).map_err(failed("read")))
    }

    fn view(&self, start: &[u8], end: &[u8]) -> View<'_> {
        let db = &self.log.storage.db;
        let (changes, snapshot) = self.log.view(start, end, || db.snapshot());
        View { db, snapshot: Some(snapshot), changes }
    }
}

impl LogDevice for RocksDevice {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        self.writer.submit(ops, urgency, written);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        let (changes, ()) = self.log.view(key, &[key, &[0]].concat(), || ());
        get_in(&self.log.storage.db, &changes, key)
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        self.view(start, end).scan(start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        self.view(start, end).last(start, end)
    }

    fn enable_journal(&self) {
        self.writer.start_journal();
    }
}

/// Verifies and copies the closed log of a [`RocksDevice`]. Each of the two is encrypted if its directory is.
pub fn copy_rocks_log(source: &Path, target: &Path) -> Result<(), DeviceError> {
    RocksDevice::verify(source)?;
    let _lock = DirectoryLock::acquire(source).map_err(DeviceError::from_io("open"))?;
    encryption::copy_rocks_directory(source, target).map_err(DeviceError::from_io("copy its files"))?;
    // The records of the journal have the keys of the source, so they are replayed instead of copied.
    RocksDevice::open_with_journal_of(target, source).map(drop)
}

/// Recovers the log in memory, and checks that every synced write is there. Also returns the changes in the journal,
/// if the database has a checkpoint.
fn open_read_only(
    path: &Path,
    journal: &Path,
    state: RocksState,
) -> Result<(DB, Option<Changes>), DeviceError> {
    let mut options = database_options(path, state)?;
    options.create_if_missing(false);
    let db = DB::open_cf_descriptors_read_only(&options, path, [family()], false).map_err(failed("open"))?;
    let checkpoint = read_checkpoint(&db)?;
    let [synced, block, _] = if let RocksState::Marked(progress) = state { progress } else { [0; 3] };
    let found = db.latest_sequence_number();
    if found < synced {
        let reason = format!(
            "{}/*.log is missing, truncated or damaged: {found} of {synced} synced writes were recovered",
            path.display()
        );
        return Err(DeviceError::Corrupt { what: "file", reason });
    }
    let replayed = checkpoint.map(|checkpoint| storage::replay(journal, checkpoint, block)).transpose()?;
    Ok((db, replayed))
}

fn database_options(path: &Path, state: RocksState) -> Result<Options, DeviceError> {
    let mut options =
        tidewater_rocks_env::internal::options_for(path).map_err(DeviceError::from_io("open"))?;
    options.create_if_missing(state == RocksState::Empty);
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(3);
    options.set_stats_dump_period_sec(0);
    options.set_max_total_wal_size(256 << 20);
    options.set_track_and_verify_wals_in_manifest(true);
    // Stopping at the first damaged record is safe only if a watermark shows that it was never synced.
    options.set_wal_recovery_mode(match state {
        RocksState::Marked(_) => DBRecoveryMode::PointInTime,
        _ => DBRecoveryMode::TolerateCorruptedTailRecords,
    });
    Ok(options)
}

const MEMTABLES_MAX: usize = 3;

fn memtable_bytes() -> usize {
    budget().share(64, 4 << 20, 64 << 20) as usize
}

/// Counts the memtables and the journal's changes for the memory budget. It never stalls a write.
struct Memory {
    memtables: rocksdb::WriteBufferManager,
    pending_bytes: AtomicUsize,
}

impl Memory {
    fn new() -> Arc<Self> {
        let memtables =
            rocksdb::WriteBufferManager::new_write_buffer_manager(MEMTABLES_MAX * memtable_bytes(), false);
        budget().track("raft log", Class::Reserved, Self { memtables, pending_bytes: AtomicUsize::new(0) })
    }

    fn set_pending(&self, bytes: usize) {
        self.pending_bytes.store(bytes, Ordering::Relaxed);
    }
}

impl Consumer for Memory {
    fn bytes(&self) -> u64 {
        (self.memtables.get_usage() + self.pending_bytes.load(Ordering::Relaxed)) as u64
    }

    fn capacity(&self) -> Option<u64> {
        Some((self.memtables.get_buffer_size() + JOURNAL_BYTES) as u64)
    }
}

fn family() -> ColumnFamilyDescriptor {
    let mut table = BlockBasedOptions::default();
    table.set_block_size(64 << 10);
    table.set_block_cache(&rocksdb::Cache::new_lru_cache(budget().share(128, 2 << 20, 32 << 20) as usize));
    let mut options = Options::default();
    // Most entries are purged before they leave the memtable.
    options.set_write_buffer_size(memtable_bytes());
    options.set_max_write_buffer_number(MEMTABLES_MAX as i32);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_block_based_table_factory(&table);
    ColumnFamilyDescriptor::new(FAMILY, options)
}

fn failed(operation: &'static str) -> impl Fn(rocksdb::Error) -> DeviceError {
    move |error| match error.kind() {
        // A checksum is wrong. Whoever reads one group's log can do without that group.
        rocksdb::ErrorKind::Corruption => DeviceError::Corrupt { what: "data", reason: error.into_string() },
        _ => DeviceError::Failed { operation, reason: error.into_string() },
    }
}

/// Checks the format, and returns the checkpoint if the format has one.
fn read_checkpoint(db: &DB) -> Result<Option<Position>, DeviceError> {
    let Some(stored) = db.get(FORMAT_KEY).map_err(failed("read its format"))? else { return Ok(None) };
    let found = stored.try_into().map(u32::from_be_bytes).map_err(|stored: Vec<u8>| {
        DeviceError::Corrupt { what: "format version", reason: format!("{} bytes", stored.len()) }
    })?;
    match found {
        ..=PLAIN_FORMAT => Ok(None),
        JOURNALED_FORMAT => {
            let stored = db.get(CHECKPOINT_KEY).map_err(failed("read its checkpoint"))?.unwrap_or_default();
            let damaged =
                || DeviceError::Corrupt { what: "checkpoint", reason: format!("{} bytes", stored.len()) };
            Position::decode(&stored).map(Some).ok_or_else(damaged)
        }
        _ => Err(DeviceError::NewerFormat { found, supported: JOURNALED_FORMAT }),
    }
}

fn get_in(db: &DB, changes: &Changes, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
    changes.get(key).map_or_else(|| db.get(key).map_err(failed("read")), Ok)
}

/// One range of the log at one moment.
struct View<'a> {
    db: &'a DB,
    /// `None` if the database is read-only.
    snapshot: Option<Snapshot<'a>>,
    changes: Changes,
}

impl View<'_> {
    fn scan(&mut self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for entry in self.entries(start, end, Order::Ascending) {
            let (key, value) = entry?;
            bytes += value.len();
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push((key, value));
        }
        Ok(found)
    }

    fn last(&mut self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        self.entries(start, end, Order::Descending).next().transpose()
    }

    /// Consumes the changes.
    fn entries(
        &mut self,
        start: &[u8],
        end: &[u8],
        order: Order,
    ) -> impl Iterator<Item = Result<KeyAndValue, DeviceError>> {
        let (db, snapshot) = (self.db, self.snapshot.as_ref());
        let stored = move |start: Vec<u8>, end: Vec<u8>| {
            let mut options = ReadOptions::default();
            options.set_iterate_lower_bound(start);
            options.set_iterate_upper_bound(end);
            if let Some(snapshot) = snapshot {
                options.set_snapshot(snapshot);
            }
            let mode = if order == Order::Ascending { IteratorMode::Start } else { IteratorMode::End };
            db.iterator_opt(mode, options)
                .map(|entry| {
                    entry.map(|(key, value)| (key.into_vec(), value.into_vec())).map_err(failed("read"))
                })
                .filter(|entry| !matches!(entry, Ok((key, _)) if key[..] == *CHECKPOINT_KEY))
        };
        std::mem::take(&mut self.changes).read((start, end), order, stored)
    }
}
