//! RocksDB, the file `JOURNAL` and the watermark, as the storage of a journaled log.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};
use tidewater_disk::internal::encryption::LogCipher;
use tidewater_disk::{Progress, RocksWatermark};

use super::{FAMILY, failed};
use crate::device::journal::Storage;
use crate::device::journal::changes::Changes;
use crate::device::journal::ring::{self, Blocks, Position};
use crate::device::{DeviceError, LogOp, Urgency};

const FILE_NAME: &str = "JOURNAL";
/// Holds 1,024 small rounds. It is a part of the format.
pub(super) const JOURNAL_BYTES: usize = 4 << 20;

pub(super) struct RocksStorage {
    pub(super) db: DB,
    journal: OnceLock<JournalFile>,
    /// The synced sequence number of the database, and the block that the journal has reached.
    progress: Mutex<Progress>,
    has_synced_database: AtomicBool,
    // Dropped after the database is closed.
    watermark: RocksWatermark,
}

impl RocksStorage {
    /// Everything in the database must be synced.
    pub(super) fn new(db: DB) -> Result<Self, DeviceError> {
        let progress = [db.latest_sequence_number(), 0, 0];
        let watermark = RocksWatermark::start(db.path(), progress)
            .map_err(DeviceError::from_io("write its watermark"))?;
        let (journal, has_synced_database) = (OnceLock::new(), AtomicBool::new(false));
        Ok(Self { db, journal, progress: Mutex::new(progress), has_synced_database, watermark })
    }

    /// Writes the watermark if the database was synced since the last call. Records of the journal wait for the
    /// watermark's own thread instead, since each one already proves that those before it were synced.
    pub(super) fn publish_watermark(&self) {
        if self.has_synced_database.swap(false, Ordering::Relaxed) {
            self.watermark.publish();
        }
    }

    fn record(&self, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.progress.lock();
        change(&mut progress);
        self.watermark.record(*progress);
    }
}

impl Storage for RocksStorage {
    fn journal_bytes(&self) -> usize {
        JOURNAL_BYTES
    }

    fn create_journal(&self) -> Result<u64, DeviceError> {
        let file = JournalFile::create(self.db.path()).map_err(DeviceError::from_io("create its journal"))?;
        assert!(self.journal.set(file).is_ok(), "the journal is started once");
        // The keys of a `RandomState` come from the operating system.
        Ok(RandomState::new().hash_one(0))
    }

    fn write_journal(&self, offset: usize, blocks: &[u8]) -> Result<(), DeviceError> {
        count_write(Urgency::Now);
        let file = self.journal.get().expect("the journal was created");
        file.write(offset, blocks).map_err(DeviceError::from_io("write its journal"))
    }

    fn write_database(&self, ops: &[LogOp], urgency: Urgency) -> Result<(), DeviceError> {
        count_write(urgency);
        write(&self.db, ops, urgency)?;
        if urgency == Urgency::Now {
            self.record(|[sequence, ..]| *sequence = self.db.latest_sequence_number());
            self.has_synced_database.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn record_watermark(&self, block: u64) {
        self.record(|[_, reached, _]| *reached = block);
    }
}

fn count_write(urgency: Urgency) {
    metrics::counter!("tidewater_raft_log_writes_total").increment(1);
    metrics::counter!("tidewater_raft_log_syncs_total").increment(u64::from(urgency == Urgency::Now));
}

pub(super) fn write(db: &DB, ops: &[LogOp], urgency: Urgency) -> Result<(), DeviceError> {
    let mut batch = WriteBatch::default();
    for op in ops {
        match op {
            LogOp::Put(key, value) => batch.put(key, value),
            // RocksDB gives an empty range a sequence number when writing but not when recovering, which would look
            // like a lost write.
            LogOp::DeleteRange(start, end) if start >= end => {}
            LogOp::DeleteRange(start, end) => {
                batch.delete_range_cf(
                    db.cf_handle(FAMILY).expect("it was opened with the database"),
                    start,
                    end,
                );
            }
        }
    }
    let mut options = WriteOptions::default();
    options.set_sync(urgency == Urgency::Now);
    db.write_opt(batch, &options).map_err(failed("write"))
}

/// Reads the changes that only the journal in `directory` has.
pub(super) fn replay(directory: &Path, checkpoint: Position, watermark: u64) -> Result<Changes, DeviceError> {
    let path = directory.join(FILE_NAME);
    let damaged = |problem: String| io::Error::new(io::ErrorKind::InvalidData, problem);
    let replayed = match fs::read(&path) {
        Ok(bytes) if bytes.len() == JOURNAL_BYTES => {
            LogCipher::of(directory).and_then(|cipher| ring::replay(&bytes, checkpoint, watermark, &cipher))
        }
        Ok(bytes) => Err(damaged(format!("the file has {} bytes instead of {JOURNAL_BYTES}", bytes.len()))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(damaged("the file is missing".to_owned()))
        }
        Err(error) => Err(error),
    };
    replayed
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
        .map_err(DeviceError::from_io("read its journal"))
}

struct JournalFile {
    file: File,
    /// Whether a write bypasses the page cache and returns only when it is durable.
    is_direct: bool,
}

impl JournalFile {
    fn create(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE_NAME);
        // Some file systems refuse direct I/O, when the file is opened or when it is written.
        let created = Self::fill(&path, DIRECT_FLAGS).or_else(|_| Self::fill(&path, 0));
        if created.is_err() {
            // The disk may be full.
            let _ = fs::remove_file(&path);
        }
        File::open(directory)?.sync_all()?;
        created
    }

    /// Writes every block, because the first write to a block that is only reserved also changes metadata. The bytes
    /// are not zeros, for which some devices allocate nothing.
    fn fill(path: &Path, flags: i32) -> io::Result<Self> {
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(flags)
            .open(path)?;
        let is_direct = flags != 0;
        // The kernel caches larger writes in larger pieces, which are slower to sync.
        let step = if is_direct { JOURNAL_BYTES / 4 } else { ring::BLOCK_BYTES };
        let mut blocks = Blocks::default();
        let blocks = blocks.filled(step, 0xff);
        (0..JOURNAL_BYTES).step_by(step).try_for_each(|offset| file.write_all_at(blocks, offset as u64))?;
        file.set_len(JOURNAL_BYTES as u64)?;
        file.sync_all()?;
        Ok(Self { file, is_direct })
    }

    fn write(&self, offset: usize, blocks: &[u8]) -> io::Result<()> {
        self.file.write_all_at(blocks, offset as u64)?;
        if self.is_direct { Ok(()) } else { self.file.sync_data() }
    }
}

#[cfg(target_os = "linux")]
const DIRECT_FLAGS: i32 = libc::O_DIRECT | libc::O_DSYNC;
/// Elsewhere, `O_DSYNC` may leave the data in the drive's cache.
#[cfg(not(target_os = "linux"))]
const DIRECT_FLAGS: i32 = 0;
