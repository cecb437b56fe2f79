//! RocksDB and the file `JOURNAL` as the two halves of a [`JournalWriter`].

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use rocksdb::{WriteBatch, WriteOptions};
use tidewater_disk::internal::encryption::LogCipher;

use super::snapshot::{HeldSnapshot, LatestSnapshot};
use super::{Db, OpenDb, failed, io_failed, read_failed};
use crate::engine::journal::{Database, JournalDevice, JournalWriter, Lap, Recovered, Salt, Synced};
use crate::{Durability, EngineError};

pub(super) const FILE_NAME: &str = "JOURNAL";
/// The length of the file.
pub(super) const CAPACITY: usize = 1 << 20;
const PAGE: usize = 4096;
/// The family that holds the journal's marks. A release that knows no journal refuses a database with it.
pub(super) const FAMILY: &str = "journal";
/// Of that family, to which every journaled batch adds a version of one key.
pub(super) const MEMTABLE_BYTES: usize = 8 << 20;

pub(super) type Writer = JournalWriter<Logged>;

pub(super) struct Logged {
    db: Arc<OpenDb>,
    pub(super) latest: LatestSnapshot,
}

struct JournalFile {
    file: File,
    cipher: LogCipher,
    db: Arc<OpenDb>,
}

/// Replays the journal of `source`, and opens or creates that of the database. They differ only for a copy.
pub(super) fn recover(db: Arc<OpenDb>, source: &Path, uses_journal: bool) -> Result<Writer, EngineError> {
    let (directory, recovered) = (db.db.path(), read_marks(&db.db)?);
    let lap = recovered.salt.map(|salt| read_lap(source, salt)).transpose()?;
    let cipher = LogCipher::of(directory).map_err(io_failed("create the journal"))?;
    let file = open_file(directory).map_err(io_failed("create the journal"))?;
    let device = Arc::new(JournalFile { file, cipher, db: db.clone() });
    Writer::recover(Logged { db, latest: LatestSnapshot::default() }, device, &recovered, lap, uses_journal)
}

pub(super) fn read_marks(db: &Db) -> Result<Recovered, EngineError> {
    let Some(family) = db.cf_handle(FAMILY) else { return Ok(Recovered::default()) };
    Recovered::read(|key| db.get_cf(&family, key).map_err(failed("read")))
}

/// Reads a lap that has no damaged record, except possibly a torn last one.
pub(super) fn read_lap(directory: &Path, salt: Salt) -> Result<Lap, EngineError> {
    let bytes = read_file(directory)?;
    if bytes.len() != CAPACITY {
        return Err(corrupt(directory, &format!("has {} bytes instead of {CAPACITY}", bytes.len())));
    }
    let lap = Lap::new(bytes, Some(salt));
    match lap.first_damage() {
        Some(offset) => Err(corrupt(directory, &format!("has a damaged record at offset {offset}"))),
        None => decrypt(directory, lap),
    }
}

pub(super) fn decrypt(directory: &Path, lap: Lap) -> Result<Lap, EngineError> {
    LogCipher::of(directory).and_then(|cipher| lap.decrypt(&cipher)).map_err(io_failed("decrypt the journal"))
}

pub(super) fn read_file(directory: &Path) -> Result<Vec<u8>, EngineError> {
    std::fs::read(directory.join(FILE_NAME)).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => corrupt(directory, "is missing"),
        _ => io_failed("read the file JOURNAL")(error),
    })
}

pub(super) fn corrupt(directory: &Path, problem: &str) -> EngineError {
    EngineError::Corrupt {
        what: "journal",
        reason: format!("{} {problem}", directory.join(FILE_NAME).display()),
    }
}

fn open_file(directory: &Path) -> std::io::Result<File> {
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(directory.join(FILE_NAME))?;
    if file.metadata()?.len() != CAPACITY as u64 {
        // Blocks that are only reserved change the file system's records when they are first written. Page by
        // page, or the kernel caches them in larger pieces, which are slower to sync.
        (0..CAPACITY).step_by(PAGE).try_for_each(|at| file.write_all_at(&[0; PAGE], at as u64))?;
    }
    // A killed process may have left the file, or its last record, unsynced.
    file.sync_all()?;
    File::open(directory)?.sync_all()?;
    Ok(file)
}

impl JournalDevice for JournalFile {
    fn capacity(&self) -> usize {
        CAPACITY
    }

    fn write_at(&self, offset: usize, record: &[u8]) -> Result<(), EngineError> {
        self.file.write_all_at(record, offset as u64).map_err(io_failed("write the journal"))?;
        // Only a hint: the sync writes what is left, and reports errors.
        #[cfg(target_os = "linux")]
        // SAFETY: the file is open, and the call takes no memory.
        unsafe {
            libc::sync_file_range(
                std::os::fd::AsRawFd::as_raw_fd(&self.file),
                0,
                0,
                libc::SYNC_FILE_RANGE_WRITE,
            );
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.file.sync_data().map_err(io_failed("sync the journal"))
    }

    fn new_salt(&self) -> Result<Salt, EngineError> {
        let failed = |error: getrandom::Error| EngineError::Failed {
            operation: "get random bytes",
            reason: error.to_string(),
        };
        Ok(getrandom::u64().map_err(failed)?.to_le_bytes())
    }

    fn record_watermark(&self, synced: Synced) {
        self.db.watermark.record(synced.into());
    }

    fn publish_watermark(&self) {
        self.db.watermark.publish();
    }

    fn cipher(&self) -> LogCipher {
        self.cipher.clone()
    }
}

impl Database for Logged {
    type Batch = WriteBatch;
    type Snapshot = Arc<HeldSnapshot>;

    fn payload(batch: &WriteBatch) -> &[u8] {
        batch.data()
    }

    fn batch_of(payload: &[u8]) -> WriteBatch {
        WriteBatch::from_data(payload)
    }

    fn put_mark(&self, batch: &mut WriteBatch, key: &[u8], value: &[u8]) {
        batch.put_cf(self.db.journal_family(), key, value);
    }

    fn apply(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.db.db.write(batch).map_err(read_failed(&self.db, "write"))
    }

    fn log(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Sync);
        self.db.db.write_opt(batch, &options).map_err(read_failed(&self.db, "write"))?;
        match durability {
            Durability::Sync => Ok(()),
            // It outlives the process, if not the machine.
            Durability::Buffered => self.db.db.flush_wal(false).map_err(failed("write")),
        }
    }

    fn snapshot(&self) -> Arc<HeldSnapshot> {
        self.latest.get(&self.db)
    }

    fn prepare_snapshot(&self) {
        self.latest.renew(&self.db);
    }
}
