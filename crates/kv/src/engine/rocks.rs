//! The RocksDB engine: one database with a column family for each [`Cf`]; `journal` tells how batches become durable.
//!
//! Reads of one key are what this store does most. Hence whole-key bloom filters on `default` and `lock`, a filter over
//! the key without its timestamp on `write` (an iterator opened for `IteratorUse::Versions` asks it), index and
//! filter blocks of level 0 kept in the cache. Scans read in total order and ignore the filters.

mod collected;
#[cfg(test)]
mod damage_tests;
mod gauges;
mod ingest;
mod iterator;
#[cfg(test)]
mod journal_tests;
mod journaled;
mod memory;
mod offline;
mod partitions;
mod quarantine;
mod reclaim;
mod settler;
#[cfg(test)]
mod shortcut_tests;
mod snapshot;
mod table_file;
mod verify;

use std::{
    mem::ManuallyDrop,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use rocksdb::{
    BlockBasedOptions, BoundColumnFamily, Cache, ColumnFamilyDescriptor, DBCompressionType, DBRecoveryMode,
    DBWithThreadMode, LogLevel, MultiThreaded, Options, Range, SliceTransform,
};
use tidewater_codec::Pairs;
use tidewater_disk::{DirectoryLock, RocksState, RocksWatermark};
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::{Shortcut, Shortcuts};

pub use self::offline::{KeySpan, Loss, OfflineStore, StoreProblem, StoreSurvey};
pub use self::verify::VerifiedEngine;
use self::{
    collected::CollectedVersions,
    ingest::{Ingester, Rewrites},
    journaled::Writer,
    memory::{BlockCache, Memtables},
    partitions::Partitions,
    quarantine::Quarantine,
    reclaim::DeletedRanges,
    settler::Settler,
    snapshot::RocksSnapshot,
};
use super::{Cf, Durability, Engine, EngineError, IteratorOptions, Snapshot, WriteBatch, WriteCost, WriteOp};
use crate::cache_sizes::CacheSizes;

type Db = DBWithThreadMode<MultiThreaded>;

/// The files in level 0 at which RocksDB delays every write. Bulk writes wait long before that.
const SLOWDOWN_FILES: i32 = 40;
/// With fewer jobs RocksDB runs one compaction at a time, and a long one lets level 0 of the other families fill.
const BACKGROUND_JOBS_MIN: u64 = 3;
const OPEN_FILES_MIN: u64 = 800;
/// Enough for the default number of client connections.
const DESCRIPTORS_RESERVED: u64 = 10_000;
const TS_LEN: usize = 8;
const PREFIX_EXTRACTOR: &str = "tidewater.key-without-timestamp";
/// All column families, in the order of their RocksDB ids.
const FAMILIES: [&str; 4] = [Cf::Default.name(), Cf::Lock.name(), Cf::Write.name(), journaled::FAMILY];

/// Sizes of the RocksDB engine. The defaults are smaller in a process with a memory limit below 2 GiB.
#[derive(Debug, Clone)]
pub struct RocksConfig {
    /// Bytes of blocks kept in memory, shared by all families.
    pub block_cache_bytes: usize,
    /// Bytes of one memtable of `default` and `write`; `lock` takes a quarter.
    pub memtable_bytes: usize,
    /// Background flush and compaction threads.
    pub background_jobs: i32,
    /// Bytes of write-ahead log after which the oldest memtables are flushed.
    pub wal_bytes_max: u64,
    /// Open files; -1 is no limit.
    pub open_files_max: i32,
}

impl Default for RocksConfig {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        Self {
            block_cache_bytes: CacheSizes::for_library().block as usize,
            memtable_bytes: budget().share(32, 8 << 20, 64 << 20) as usize,
            background_jobs: budget().share(
                256 << 20,
                BACKGROUND_JOBS_MIN,
                cores.clamp(BACKGROUND_JOBS_MIN, 8),
            ) as i32,
            wal_bytes_max: 512 << 20,
            open_files_max: open_files_max(),
        }
    }
}

/// A lookup in a file that is not open takes many times as long. But an open file needs several KiB, and connections
/// need file descriptors too.
fn open_files_max() -> i32 {
    let descriptors =
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let spare = descriptors.saturating_sub(DESCRIPTORS_RESERVED) / 2;
    budget().share(128 << 10, OPEN_FILES_MIN, spare.clamp(OPEN_FILES_MIN, 1 << 18)) as i32
}

/// The engine on disk.
pub struct RocksEngine {
    db: Arc<OpenDb>,
    writer: Arc<Writer>,
    ingester: Ingester,
    settler: Settler,
    block_cache: Arc<BlockCache>,
    _memtables: Arc<Memtables>,
}

impl RocksEngine {
    /// Opens or creates a database with the default sizes.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, EngineError> {
        Self::open_with(path, &RocksConfig::default())
    }

    /// Opens or creates a database. One that has lost synced writes is refused and left unchanged.
    pub fn open_with(path: impl AsRef<Path>, config: &RocksConfig) -> Result<Self, EngineError> {
        VerifiedEngine::new(path)?.open(config)
    }

    /// `journal` is the directory whose journal is replayed.
    fn open_verified(
        path: &Path,
        journal: &Path,
        config: &RocksConfig,
        state: RocksState,
        lock: DirectoryLock,
        shortcuts: Shortcuts,
    ) -> Result<Self, EngineError> {
        let (block_cache, memtables) = (BlockCache::new(config.block_cache_bytes), Memtables::new(config));
        let cache = &block_cache.cache;
        let quarantine = Quarantine::load(path, state).map_err(io_failed("list damaged files"))?;
        let families = FAMILIES.map(|name| {
            let mut options = options_of(name, config, cache);
            // Until `Quarantine::scrub` has run.
            options.set_disable_auto_compactions(state != RocksState::Empty);
            ColumnFamilyDescriptor::new(name, options)
        });
        let mut options = database_options(path, config, state)?;
        options.create_if_missing(state == RocksState::Empty);
        options.create_missing_column_families(true);
        options.set_write_buffer_manager(&memtables.0);
        let db = Db::open_cf_descriptors(&options, path, families).map_err(failed("open the database"))?;
        let progress = if let RocksState::Marked(progress) = state { progress } else { [0; 3] };
        let watermark = RocksWatermark::start(path, progress).map_err(io_failed("write the watermark"))?;
        let db = OpenDb::new(db, quarantine, watermark, lock, shortcuts)?;
        let writer = Arc::new(journaled::recover(db.clone(), journal, shortcuts.has(Shortcut::Journal))?);
        let mut run_options = [false, true]
            .map(|is_partitioned| Cf::ALL.map(|cf| family_options(cf, config, cache, is_partitioned)));
        run_options.iter_mut().flatten().try_for_each(|options| set_encryption(options, path))?;
        let ingester = Ingester::new(path, run_options);
        let settler =
            Settler::start(db.clone(), writer.clone(), config.memtable_bytes, settler::LOOK_INTERVAL)?;
        Ok(Self { db, writer, block_cache, ingester, settler, _memtables: memtables })
    }

    /// A plain iterator over a family, for comparisons: what the engine itself can do.
    pub fn count_entries(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(u64, u64), EngineError> {
        let options = IteratorOptions::range(start.to_vec(), Some(end.to_vec()));
        let mut iterator = self.snapshot().iterator(cf, options);
        let (mut entries, mut bytes) = (0, 0);
        let mut valid = iterator.seek(start)?;
        while valid {
            entries += 1;
            bytes += (iterator.key().len() + iterator.value().len()) as u64;
            valid = iterator.next()?;
        }
        Ok((entries, bytes))
    }

    /// Compacts everything, so that reads meet one sorted run.
    pub fn compact(&self) {
        self.writer.db.latest.release();
        for cf in Cf::ALL {
            self.db.db.compact_range_cf(self.db.family(cf), None::<&[u8]>, None::<&[u8]>);
        }
    }
}

impl Drop for RocksEngine {
    fn drop(&mut self) {
        // Quarantines the file that a compaction may just have failed on.
        self.db.background_error();
        // The settler thread may be waiting for a long compaction.
        self.db.db.cancel_all_background_work(false);
    }
}

fn database_options(path: &Path, config: &RocksConfig, state: RocksState) -> Result<Options, EngineError> {
    let mut options =
        tidewater_rocks_env::internal::options_for(path).map_err(io_failed("open the database"))?;
    options.set_max_background_jobs(config.background_jobs);
    options.set_max_open_files(config.open_files_max);
    options.set_max_total_wal_size(config.wal_bytes_max);
    // Stopping at the first damaged record is safe only if a watermark shows that it was never synced.
    options.set_wal_recovery_mode(match state {
        RocksState::Marked(_) => DBRecoveryMode::PointInTime,
        _ => DBRecoveryMode::TolerateCorruptedTailRecords,
    });
    // The watermark covers the end of the newest log; this covers the logs before it.
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_manual_wal_flush(true);
    options.set_log_level(LogLevel::Warn);
    options.set_keep_log_file_num(5);
    options.set_stats_dump_period_sec(0);
    options.set_bytes_per_sync(1 << 20);
    Ok(options)
}

fn set_encryption(options: &mut Options, path: &Path) -> Result<(), EngineError> {
    tidewater_rocks_env::internal::configure(options, path).map_err(io_failed("open the database"))
}

fn data_family(name: &str) -> Option<Cf> {
    Cf::ALL.into_iter().find(|cf| cf.name() == name)
}

fn options_of(family: &str, config: &RocksConfig, cache: &Cache) -> Options {
    if let Some(cf) = data_family(family) {
        let mut options = family_options(cf, config, cache, false);
        // Sorted runs have no tombstones, and are written without this check of each key.
        match cf {
            // The tombstones of a large transaction would rest in a level above its locks.
            Cf::Lock => options.add_compact_on_deletion_collector_factory(1024, 512, 0.5),
            // Compacts files with long runs of tombstones, which slow scans, and files that consist mostly of them.
            Cf::Default => options.add_compact_on_deletion_collector_factory(8192, 7680, 0.6),
            // A run of tombstones in a file may be scattered over the data below it. `reclaim` finds the dense ones.
            Cf::Write => options.add_compact_on_deletion_collector_factory(0, 0, 0.9),
        }
        return options;
    }
    let mut options = Options::default();
    options.set_write_buffer_size(journaled::MEMTABLE_BYTES);
    options
}

fn family_options(cf: Cf, config: &RocksConfig, cache: &Cache, is_partitioned: bool) -> Options {
    let mut table = BlockBasedOptions::default();
    if is_partitioned {
        partitions::configure(&mut table);
    }
    table.set_block_cache(cache);
    // A row that is not cached costs the decompression of its block. Smaller blocks compress less well.
    table.set_block_size(16 << 10);
    // A seek walks from the last restart point, and misses the cache at each row on the way.
    table.set_block_restart_interval(8);
    table.set_bloom_filter(10.0, false);
    table.set_optimize_filters_for_memory(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // `table_file` reads this version only.
    table.set_format_version(5);
    table.set_whole_key_filtering(cf != Cf::Write);
    let mut options = Options::default();
    let (memtable_bytes, memtables_max) = memory::memtables(cf, config);
    options.set_write_buffer_size(memtable_bytes);
    options.set_max_write_buffer_number(memtables_max);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_level_zero_slowdown_writes_trigger(SLOWDOWN_FILES);
    options.set_level_zero_stop_writes_trigger(SLOWDOWN_FILES + 16);
    options.set_compression_type(if cf == Cf::Lock {
        DBCompressionType::None
    } else {
        DBCompressionType::Lz4
    });
    options.set_memtable_whole_key_filtering(cf != Cf::Write);
    if cf == Cf::Write {
        options.set_prefix_extractor(SliceTransform::create(PREFIX_EXTRACTOR, without_ts, Some(has_ts)));
        options.set_memtable_prefix_bloom_ratio(0.1);
        options.set_level_zero_file_num_compaction_trigger(settler::LEVEL_0_FILES);
    }
    if cf == Cf::Lock {
        // Locks live for milliseconds: keep their tombstones from piling up under readers.
        options.set_level_zero_file_num_compaction_trigger(1);
        // Most keys that are asked for have no lock. Without a size there is no filter.
        options.set_memtable_prefix_bloom_ratio(0.05);
    }
    options.set_block_based_table_factory(&table);
    options
}

fn without_ts(key: &[u8]) -> &[u8] {
    &key[..key.len() - TS_LEN]
}

fn has_ts(key: &[u8]) -> bool {
    key.len() >= TS_LEN
}

/// Some key just below a key that is not empty.
fn below(key: &[u8]) -> Vec<u8> {
    let mut below = key.to_vec();
    // A key that ends with a zero follows the one without it; any other, all that begin with a smaller last byte.
    if let Some(last @ 1..) = below.pop() {
        below.push(last - 1);
        below.extend([0xff; 16]);
    }
    below
}

/// A read failed. Where the data is damaged, that is counted: see [`Engine::corruptions`].
fn read_failed<'d>(
    db: &'d OpenDb,
    operation: &'static str,
) -> impl FnOnce(rocksdb::Error) -> EngineError + 'd {
    move |error| {
        if error.kind() == rocksdb::ErrorKind::Corruption {
            db.corruptions.fetch_add(1, Ordering::Relaxed);
            db.quarantine.add(&db.db, error.as_ref());
        }
        failed(operation)(error)
    }
}

fn failed(operation: &'static str) -> impl FnOnce(rocksdb::Error) -> EngineError {
    move |error| match error.kind() {
        rocksdb::ErrorKind::Corruption => EngineError::Corrupt { what: "data", reason: error.into_string() },
        _ => EngineError::Failed { operation, reason: error.into_string() },
    }
}

fn io_failed(operation: &'static str) -> impl FnOnce(std::io::Error) -> EngineError {
    move |error| match error.kind() {
        std::io::ErrorKind::InvalidData => EngineError::Corrupt { what: "file", reason: error.to_string() },
        _ => EngineError::Failed { operation, reason: error.to_string() },
    }
}

impl Engine for RocksEngine {
    fn block_cache_bytes(&self) -> Option<usize> {
        Some(self.block_cache.configured_bytes())
    }

    fn unused_block_cache_bytes(&self) -> usize {
        self.block_cache.unused_bytes()
    }

    fn resize_block_cache(&self, bytes: usize) {
        self.block_cache.resize(bytes);
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(RocksSnapshot(self.writer.snapshot()))
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        tidewater_meter::count_engine_read();
        let value =
            self.db.db.get_pinned_cf(self.db.family(cf), key).map_err(read_failed(&self.db, "read"))?;
        match self.writer.hidden_behind() {
            Some(snapshot) => snapshot.get(cf, key),
            None => Ok(value.map(|value| Bytes::copy_from_slice(&value))),
        }
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        // With room for the header and the position in the journal.
        let mut writes = rocksdb::WriteBatch::with_capacity_bytes(batch.size() + 16 * batch.ops().len() + 48);
        for op in batch.ops() {
            match op {
                WriteOp::Put { cf, key, value } => writes.put_cf(self.db.family(*cf), key, value),
                WriteOp::Delete { cf, key } => writes.delete_cf(self.db.family(*cf), key),
            }
        }
        let bytes = writes.size_in_bytes();
        self.db.collected.add(&batch);
        self.writer.write(writes, durability)?;
        self.settler.note_written(bytes);
        Ok(())
    }

    fn ingest(&self, cf: Cf, run: &Pairs) -> Result<(), EngineError> {
        if run.size() < ingest::FILE_BYTES_MIN {
            return self.write(WriteBatch::of_pairs(cf, run), Durability::Sync);
        }
        self.db.rewrites.defer(&self.db);
        self.writer.ingest(|| {
            let added = self.ingester.ingest(&self.db, cf, run);
            self.writer.db.latest.release();
            added.inspect(|()| self.db.watermark.refresh())
        })?;
        self.settler.note_written(run.size());
        Ok(())
    }

    fn delete_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        if start >= end {
            return Ok(());
        }
        // Whole files first: they give their space back at once. RocksDB counts the last key in here, unlike everywhere
        // else.
        let last = below(end);
        self.db
            .db
            .delete_file_in_range_cf(self.db.family(cf), start, &last)
            .map_err(failed("delete files"))?;
        self.clear_range(cf, start, end)?;
        self.writer.db.latest.release();
        Ok(())
    }

    fn clear_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        let mut writes = rocksdb::WriteBatch::default();
        writes.delete_range_cf(self.db.family(cf), start, end);
        self.writer.write(writes, Durability::Buffered)?;
        self.db.deleted.add(cf, start, end);
        Ok(())
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.writer.db.latest.release();
        self.writer.end_lap()?;
        self.db.flush().map_err(failed("flush"))
    }

    fn compact_range(&self, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        self.flush()?;
        Cf::ALL.into_iter().for_each(|cf| reclaim::compact(&self.db, cf, start, end));
        self.writer.db.latest.release();
        self.db.background_error().map_or(Ok(()), Err)
    }

    fn approximate_size(&self, cf: Cf, start: &[u8], end: &[u8]) -> u64 {
        let unbounded = [0xff; 16];
        let end = if end.is_empty() { &unbounded[..] } else { end };
        self.db.db.get_approximate_sizes_cf(self.db.family(cf), &[Range::new(start, end)])[0]
    }

    fn publish_metrics(&self) {
        gauges::publish(|cf, name| self.db.db.property_int_value_cf(self.db.family(cf), name).ok()?);
    }

    fn is_compaction_behind(&self) -> bool {
        let files =
            |cf| self.db.db.property_int_value_cf(self.db.family(cf), "rocksdb.num-files-at-level0").ok()?;
        // Every scan seeks in each file of locks.
        let backlog = |cf| SLOWDOWN_FILES as u64 / if cf == Cf::Lock { 4 } else { 2 };
        Cf::ALL.into_iter().any(|cf| files(cf) >= Some(backlog(cf)))
    }

    fn use_finalized_format(&self) {
        self.db.partitions.allow();
    }

    fn write_cost(&self) -> WriteCost {
        WriteCost::Device
    }

    fn corruptions(&self) -> u64 {
        self.db.corruptions.load(Ordering::Relaxed)
    }

    fn write_error(&self) -> Option<EngineError> {
        self.db.background_error().or_else(|| self.writer.check_responsive().err())
    }

    fn directory(&self) -> Option<&Path> {
        Some(self.db.db.path())
    }

    fn damaged_files(&self) -> Vec<PathBuf> {
        self.db.quarantine.files()
    }
}

/// The database with its family handles looked up once.
struct OpenDb {
    // Before `db`: handles are closed before the database they belong to.
    families: ManuallyDrop<[Arc<BoundColumnFamily<'static>>; 4]>,
    db: Db,
    /// Reads that have met damaged data.
    corruptions: AtomicU64,
    quarantine: Quarantine,
    deleted: DeletedRanges,
    collected: CollectedVersions,
    rewrites: Rewrites,
    partitions: Partitions,
    shortcuts: Shortcuts,
    // After `db`: the watermark covers the final manifest, and the lock is released last.
    watermark: RocksWatermark,
    _lock: DirectoryLock,
}

impl OpenDb {
    fn new(
        db: Db,
        quarantine: Quarantine,
        watermark: RocksWatermark,
        directory_lock: DirectoryLock,
        shortcuts: Shortcuts,
    ) -> Result<Arc<Self>, EngineError> {
        let families = FAMILIES.map(|name| {
            let family = db.cf_handle(name)?;
            // SAFETY: the handle borrows the database, whose address inside RocksDB does not depend on where `db` is
            // moved. `Drop` releases the handles before `db` is dropped.
            Some(unsafe {
                std::mem::transmute::<Arc<BoundColumnFamily<'_>>, Arc<BoundColumnFamily<'static>>>(family)
            })
        });
        let [Some(default), Some(lock), Some(write), Some(journal)] = families else {
            return Err(EngineError::Corrupt {
                what: "database",
                reason: "a column family is missing".into(),
            });
        };
        let families = [default, lock, write, journal];
        Ok(Arc::new(Self {
            families: ManuallyDrop::new(families),
            db,
            corruptions: AtomicU64::new(0),
            quarantine,
            deleted: DeletedRanges::default(),
            collected: CollectedVersions::default(),
            rewrites: Rewrites::default(),
            partitions: Partitions::default(),
            shortcuts,
            watermark,
            _lock: directory_lock,
        }))
    }

    fn flush(&self) -> Result<(), rocksdb::Error> {
        self.partitions.apply(self);
        self.families.iter().try_for_each(|family| self.db.flush_cf(family))?;
        self.watermark.refresh();
        Ok(())
    }

    /// The flush or compaction error that has stopped writes, if any.
    fn background_error(&self) -> Option<EngineError> {
        self.db.property_int_value("rocksdb.background-errors").ok()?.filter(|count| *count > 0)?;
        // RocksDB reveals the error only to a writer.
        let mut options = rocksdb::WriteOptions::default();
        options.set_no_slowdown(true);
        let error = self.db.write_opt(rocksdb::WriteBatch::default(), &options).err()?;
        (error.kind() != rocksdb::ErrorKind::Incomplete).then(|| read_failed(self, "flush or compact")(error))
    }

    fn family(&self, cf: Cf) -> &Arc<BoundColumnFamily<'static>> {
        &self.families[cf as usize]
    }

    fn journal_family(&self) -> &Arc<BoundColumnFamily<'static>> {
        &self.families[Cf::ALL.len()]
    }
}

impl Drop for OpenDb {
    fn drop(&mut self) {
        // SAFETY: dropped here only, and `db` is still open.
        unsafe { ManuallyDrop::drop(&mut self.families) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_key_lies_just_below() {
        for key in [&b"b"[..], b"\0", b"b\0", b"b\0\0", b"\xff", b"b\x01"] {
            assert!(below(key)[..] < *key, "{key:?}");
        }
    }

    #[test]
    fn damaged_data_is_an_error_and_counted() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path()).unwrap();
        let mut batch = WriteBatch::new();
        (0..2000).for_each(|number| batch.put(Cf::Write, format!("zkey{number:08}").into(), vec![b'v'; 100]));
        engine.write(batch, Durability::Sync).unwrap();
        engine.flush().unwrap();
        drop(engine);
        let files = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path());
        let tables = files.filter(|file| file.extension().is_some_and(|ending| ending == "sst"));
        let file = tables.max_by_key(|file| file.metadata().unwrap().len()).unwrap();
        let mut bytes = std::fs::read(&file).unwrap();
        bytes[1000] ^= 1;
        std::fs::write(&file, bytes).unwrap();
        let engine = RocksEngine::open(dir.path()).unwrap();
        assert_eq!(engine.corruptions(), 0);
        let read = engine.get(Cf::Write, b"zkey00000003");
        assert!(matches!(read, Err(EngineError::Corrupt { .. })), "{read:?}");
        assert_eq!(engine.corruptions(), 1);
        let mut cursor = engine.snapshot().iterator(Cf::Write, IteratorOptions::range(b"z".to_vec(), None));
        assert!(matches!(cursor.seek(b"z"), Err(EngineError::Corrupt { .. })));
        assert_eq!(engine.corruptions(), 2);
    }

    #[test]
    fn a_snapshot_keeps_the_files_of_a_cleared_range() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path()).unwrap();
        for (key, keeps) in [(b"b", true), (b"c", false)] {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Write, key.to_vec(), Vec::new());
            engine.write(batch, Durability::Buffered).unwrap();
            engine.flush().unwrap();
            engine.compact();
            let snapshot = engine.snapshot();
            let remove = if keeps { RocksEngine::clear_range } else { RocksEngine::delete_range };
            remove(&engine, Cf::Write, b"a", b"z").unwrap();
            assert_eq!(engine.get(Cf::Write, key).unwrap(), None);
            assert_eq!(snapshot.get(Cf::Write, key).unwrap().is_some(), keeps);
        }
    }

    /// RocksDB would drop a whole file whose last key is the end of the range.
    #[test]
    fn the_end_of_a_range_is_not_deleted_with_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(dir.path()).unwrap();
        for keys in [&["a"][..], &["b", "c", "d"]] {
            let mut batch = WriteBatch::new();
            keys.iter().for_each(|key| batch.put(Cf::Default, key.as_bytes().to_vec(), Vec::new()));
            engine.write(batch, Durability::Buffered).unwrap();
            engine.flush().unwrap();
            // Files of the youngest level stay anyway.
            engine.compact();
        }
        engine.delete_range(Cf::Default, b"b", b"d").unwrap();
        let is_there = |key: &[u8]| engine.get(Cf::Default, key).unwrap().is_some();
        assert_eq!([is_there(b"a"), is_there(b"c"), is_there(b"d")], [true, false, true]);
    }
}
