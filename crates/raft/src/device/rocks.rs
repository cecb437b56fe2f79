//! A device on disk: a RocksDB database of its own, and one thread that writes for all groups.

pub(super) mod read_only;

use std::{path::Path, sync::Arc, thread::JoinHandle, time::Duration};

use crossbeam_channel::{Receiver, Sender};
use rocksdb::{
    BlockBasedOptions, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode, IteratorMode, LogLevel,
    Options, ReadOptions, WriteBatch, WriteOptions,
};
use tidewater_disk::{
    DirectoryLock, RocksState, RocksWatermark, create_private_directory, restrict_directory,
};
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use super::{DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, Urgency, Written};

const FAMILY: &str = "default";
/// Sorts before every group's keys, which have at least nine bytes: the group's id and a kind.
const FORMAT_KEY: &[u8] = b"";
/// Raised when older releases could not read what is written.
const FORMAT: u32 = 1;
/// Writes joined into one, at most.
const JOBS_MAX: usize = 4096;
/// Bytes joined into one write, at most (one job may be larger).
const BYTES_MAX: usize = 8 << 20;
/// The longest wait of a write that is not urgent.
const LAZY_WRITE_DELAY: Duration = Duration::from_millis(10);

/// Keeps logs on disk.
///
/// Whatever all groups of a store have submitted while the last write was on its way becomes one write with one fsync.
pub struct RocksDevice {
    db: Arc<DB>,
    queue: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
    // Dropped in this order, after the database is closed.
    _memtables: Arc<Memtables>,
    _watermark: Arc<RocksWatermark>,
    _lock: DirectoryLock,
}

struct Job {
    ops: Vec<LogOp>,
    urgency: Urgency,
    written: Written,
}

impl RocksDevice {
    /// Opens or creates the log in a directory. A log that has lost synced writes is refused and left unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, DeviceError> {
        let path = path.as_ref();
        create_private_directory(path).map_err(DeviceError::from_io("create its directory"))?;
        let lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let state = RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?;
        if state != RocksState::Empty {
            open_read_only(path, state)?;
        }
        restrict_directory(path);
        let (memtables, mut options) = (Memtables::new(), database_options(path, state)?);
        options.set_write_buffer_manager(&memtables.0);
        let db = DB::open_cf_descriptors(&options, path, [family()]).map_err(failed("open"))?;
        // Written at every start, so that the watermark begins at the sequence number of a stored record.
        let mut options = WriteOptions::default();
        options.set_sync(true);
        db.put_opt(FORMAT_KEY, FORMAT.to_be_bytes(), &options).map_err(failed("write its format"))?;
        let watermark = RocksWatermark::start(path, [db.latest_sequence_number(), 0, 0]);
        let watermark = Arc::new(watermark.map_err(DeviceError::from_io("write its watermark"))?);
        let db = Arc::new(db);
        let (queue, jobs) = crossbeam_channel::unbounded();
        let (writer, synced) = (db.clone(), watermark.clone());
        // A thread of its own: an fsync in the middle of an async runtime would stop its other tasks.
        let thread = std::thread::Builder::new()
            .name("raft-log".into())
            .spawn(move || write_jobs(&writer, &synced, &jobs))
            .map_err(|error| DeviceError::Failed {
                operation: "start its thread",
                reason: error.to_string(),
            })?;
        Ok(Self {
            db,
            queue: Some(queue),
            thread: Some(thread),
            _memtables: memtables,
            _watermark: watermark,
            _lock: lock,
        })
    }

    /// Whether the directory holds a log, or the remains of one.
    pub fn exists(path: impl AsRef<Path>) -> bool {
        !matches!(RocksWatermark::verify(path.as_ref()), Ok(RocksState::Empty))
    }

    /// Reads a closed log completely and verifies it, without writing.
    pub fn verify(path: impl AsRef<Path>) -> Result<(), DeviceError> {
        let path = path.as_ref();
        let _lock = DirectoryLock::acquire(path).map_err(DeviceError::from_io("open"))?;
        let db = open_read_only(path, RocksWatermark::verify(path).map_err(DeviceError::from_io("open"))?)?;
        db.iterator(IteratorMode::Start).try_for_each(|entry| entry.map(drop).map_err(failed("read")))
    }
}

/// Recovers the log in memory, and checks that every synced write is there.
fn open_read_only(path: &Path, state: RocksState) -> Result<DB, DeviceError> {
    let mut options = database_options(path, state)?;
    options.create_if_missing(false);
    let db = DB::open_cf_descriptors_read_only(&options, path, [family()], false).map_err(failed("open"))?;
    check_format(&db)?;
    match (state, db.latest_sequence_number()) {
        (RocksState::Marked([synced, ..]), found) if found < synced => Err(DeviceError::Corrupt {
            what: "file",
            reason: format!(
                "{}/*.log is missing, truncated or damaged: {found} of {synced} synced writes were recovered",
                path.display()
            ),
        }),
        _ => Ok(db),
    }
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

/// Counts the memtables for the memory budget. It never stalls a write.
struct Memtables(rocksdb::WriteBufferManager);

impl Memtables {
    fn new() -> Arc<Self> {
        let manager =
            rocksdb::WriteBufferManager::new_write_buffer_manager(MEMTABLES_MAX * memtable_bytes(), false);
        budget().track("raft log", Class::Reserved, Self(manager))
    }
}

impl Consumer for Memtables {
    fn bytes(&self) -> u64 {
        self.0.get_usage() as u64
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.0.get_buffer_size() as u64)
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

fn check_format(db: &DB) -> Result<(), DeviceError> {
    let Some(stored) = db.get(FORMAT_KEY).map_err(failed("read its format"))? else { return Ok(()) };
    let found = stored.try_into().map(u32::from_be_bytes).map_err(|stored: Vec<u8>| {
        DeviceError::Corrupt { what: "format version", reason: format!("{} bytes", stored.len()) }
    })?;
    match found <= FORMAT {
        true => Ok(()),
        false => Err(DeviceError::NewerFormat { found, supported: FORMAT }),
    }
}

/// Ends when the device is dropped. After a failure everything fails: nobody knows what is on disk.
fn write_jobs(db: &DB, watermark: &RocksWatermark, jobs: &Receiver<Job>) {
    let mut failure: Option<DeviceError> = None;
    while let Some(first) = next_job(jobs) {
        let mut batch = WriteBatch::default();
        let mut waiting = Vec::new();
        let mut urgency = Urgency::Later;
        let mut next = Some(first);
        while let Some(job) = next.take() {
            urgency = urgency.max(job.urgency);
            job.ops.iter().for_each(|op| add(db, &mut batch, op));
            waiting.push(job.written);
            if waiting.len() < JOBS_MAX && batch.size_in_bytes() < BYTES_MAX {
                next = jobs.try_recv().ok();
            }
        }
        if failure.is_none() {
            let mut options = WriteOptions::default();
            options.set_sync(urgency == Urgency::Now);
            let started = tokio::time::Instant::now();
            failure = db.write_opt(batch, &options).map_err(failed("write")).err();
            if urgency == Urgency::Now {
                metrics::histogram!("tidewater_raft_log_sync_duration_seconds").record(started.elapsed());
            }
            metrics::counter!("tidewater_raft_log_writes_total").increment(1);
            metrics::counter!("tidewater_raft_log_syncs_total").increment(u64::from(urgency == Urgency::Now));
            metrics::histogram!("tidewater_raft_log_jobs_per_write").record(waiting.len() as f64);
        }
        let result = failure.clone().map_or(Ok(()), Err);
        waiting.into_iter().for_each(|written| written(result.clone()));
        // After the callbacks, so that no commit waits for it.
        if result.is_ok() && urgency == Urgency::Now {
            watermark.record([db.latest_sequence_number(), 0, 0]);
            watermark.publish();
        }
    }
}

/// Only urgent writes interrupt the first wait. The others, which follow every commit, then join the next urgent one.
fn next_job(jobs: &Receiver<Job>) -> Option<Job> {
    // Consumes a wake-up for a job that has been written already.
    std::thread::park_timeout(Duration::ZERO);
    if jobs.is_empty() {
        std::thread::park_timeout(LAZY_WRITE_DELAY);
    }
    jobs.recv().ok()
}

fn add(db: &DB, batch: &mut WriteBatch, op: &LogOp) {
    match op {
        LogOp::Put(key, value) => batch.put(key, value),
        // RocksDB gives an empty range a sequence number when writing but not when recovering, which would look like
        // a lost write.
        LogOp::DeleteRange(start, end) if start == end => {}
        LogOp::DeleteRange(start, end) => match db.cf_handle(FAMILY) {
            Some(family) => batch.delete_range_cf(family, start, end),
            // It was opened with the database.
            None => unreachable!("the default family is gone"),
        },
    }
}

impl LogDevice for RocksDevice {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        let job = Job { ops, urgency, written };
        let Some(queue) = &self.queue else { return };
        if let Err(refused) = queue.send(job) {
            let reason = "its thread has ended".to_owned();
            (refused.into_inner().written)(Err(DeviceError::Failed { operation: "write", reason }));
        } else if let (Urgency::Now, Some(writer)) = (urgency, &self.thread) {
            writer.thread().unpark();
        }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        self.db.get(key).map_err(failed("read"))
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        scan_in(&self.db, start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        last_in(&self.db, start, end)
    }
}

fn scan_in(db: &DB, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(end);
    let mut found = Vec::new();
    let mut bytes = 0;
    for entry in db.iterator_opt(IteratorMode::From(start, rocksdb::Direction::Forward), options) {
        let (key, value) = entry.map_err(failed("read"))?;
        bytes += value.len();
        if bytes > bytes_max && !found.is_empty() {
            break;
        }
        found.push((key.into_vec(), value.into_vec()));
    }
    Ok(found)
}

fn last_in(db: &DB, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(start);
    options.set_iterate_upper_bound(end);
    let last = db.iterator_opt(IteratorMode::End, options).next().transpose();
    Ok(last.map_err(failed("read"))?.map(|(key, value)| (key.into_vec(), value.into_vec())))
}

impl Drop for RocksDevice {
    fn drop(&mut self) {
        drop(self.queue.take());
        // What was submitted is written before the directory may be opened again.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
