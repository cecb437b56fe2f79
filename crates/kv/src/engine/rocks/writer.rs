//! How a batch becomes durable: by the journal if it is small, by RocksDB's own log otherwise.
//!
//! RocksDB's log grows with every write, so that its sync also waits for the file system's records of the file. The
//! [`Journal`] does not grow. A batch that is synced there goes into RocksDB's log as well, but only into its buffer.
//!
//! The database holds the salt of the journal's lap, and opening replays that lap. Puts and deletes may be repeated as
//! long as nothing else has come between or behind them. Hence the invariants:
//!
//! * **A batch that bypasses the journal ends the lap**: it carries a new salt. RocksDB recovers a prefix of its log,
//!   so whatever has the new salt has the whole lap, too.
//! * **A lap begins only when RocksDB's log is synced.** No earlier batch can be missing below it, and no record that
//!   it overwrites is needed.
//!
//! A batch goes into the memtables while the device writes its record. Hence two more:
//!
//! * **No reader sees it before the record is synced.** Until then all get a snapshot from before it.
//! * **A lap is not replayed over a batch whose record was lost.** Each batch carries its record's position.
//!
//! Every sync of RocksDB's log increments a counter in the database. The watermark holds that counter and the position
//! of the last synced record, so that opening detects the loss of either (see `verify`).

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rocksdb::{WriteBatch, WriteOptions};
use tidewater_disk::Progress;
use tidewater_types::internal::Shortcut;

use super::journal::{Journal, Lap, Salt, new_salt};
use super::snapshot::{HeldSnapshot, LatestSnapshot};
use super::{Db, OpenDb, failed, read_failed};
use crate::{Durability, EngineError};

/// The family that holds the salt. A release that knows no journal refuses a database with it.
pub(super) const FAMILY: &str = "journal";
/// Of that family, to which every journaled batch adds a version of one key.
pub(super) const MEMTABLE_BYTES: usize = 8 << 20;
const SALT_KEY: &[u8] = b"salt";
const APPLIED_KEY: &[u8] = b"applied";
const LOG_SYNCS_KEY: &[u8] = b"log-syncs";
/// A write that takes longer makes the store unhealthy.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Writing a larger batch twice takes longer than what the journal saves.
const JOURNALED_BYTES_MAX: usize = 64 << 10;

/// The one way of batches into the database.
pub(super) struct Writer {
    db: Arc<OpenDb>,
    state: RwLock<State>,
    /// What readers see while the database is ahead of the journal. After a failed sync it stays.
    synced: RwLock<Option<Arc<HeldSnapshot>>>,
    pub(super) latest: LatestSnapshot,
}

struct State {
    journal: Journal,
    /// Whether all that was written is durable, in RocksDB's log or in the journal.
    is_durable: bool,
    progress: Synced,
}

/// What is known to be durable: the content of the watermark.
#[derive(Clone, Copy, Default)]
pub(super) struct Synced {
    pub(super) log_syncs: u64,
    pub(super) salt: Salt,
    /// The offset of the last synced record of that lap.
    pub(super) last_record: Option<u64>,
}

impl From<Progress> for Synced {
    fn from([log_syncs, salt, record]: Progress) -> Self {
        Self { log_syncs, salt: salt.to_le_bytes(), last_record: record.checked_sub(1) }
    }
}

impl From<Synced> for Progress {
    fn from(synced: Synced) -> Self {
        [synced.log_syncs, u64::from_le_bytes(synced.salt), synced.last_record.map_or(0, |offset| offset + 1)]
    }
}

/// How far RocksDB has recovered on its own, without the journal.
#[derive(Default)]
pub(super) struct Recovered {
    pub(super) log_syncs: u64,
    pub(super) salt: Option<Salt>,
    /// The offset of the last record of that lap whose batch is in the database.
    pub(super) last_record: Option<u64>,
}

impl Recovered {
    pub(super) fn read(db: &Db) -> Result<Self, EngineError> {
        let Some(family) = db.cf_handle(FAMILY) else { return Ok(Self::default()) };
        let get = |key| db.get_cf(&family, key).map(Option::unwrap_or_default).map_err(failed("read"));
        let number = |bytes: &[u8]| bytes.try_into().ok().map(u64::from_be_bytes);
        let (salt, applied) = (Salt::try_from(get(SALT_KEY)?).ok(), get(APPLIED_KEY)?);
        let last_record = salt.and_then(|salt| number(applied.strip_prefix(&salt)?));
        Ok(Self { log_syncs: number(&get(LOG_SYNCS_KEY)?).unwrap_or(0), salt, last_record })
    }
}

impl Writer {
    /// Gives the database what only the journal has, and begins a lap.
    pub(super) fn recover(db: Arc<OpenDb>, folder: &Path) -> Result<Self, EngineError> {
        let recovered = Recovered::read(&db.db)?;
        let lap = recovered.salt.map(|salt| Lap::read(folder, salt)).transpose()?;
        let salt = new_salt()?;
        // This also syncs a last record that a killed process left unsynced, before it is replayed.
        let journal = Journal::open(folder, salt)?;
        if let Some(lap) = lap {
            if lap.is_torn() {
                tracing::warn!("discarding an incomplete record at the end of the journal");
            }
            let payloads = lap.payloads_to_replay(recovered.last_record);
            for payload in &payloads {
                db.db.write(WriteBatch::from_data(payload)).map_err(read_failed(&db, "recover"))?;
            }
            if !payloads.is_empty() {
                tracing::info!(records = payloads.len(), "replayed the journal");
            }
        }
        let progress = Synced { log_syncs: recovered.log_syncs, ..Synced::default() };
        let mut state = State { journal, is_durable: false, progress };
        state.log(&db, WriteBatch::default(), Some(salt), Durability::Sync)?;
        Ok(Self {
            db,
            state: RwLock::new(state),
            synced: RwLock::default(),
            latest: LatestSnapshot::default(),
        })
    }

    /// Fails if a write is stuck or the journal has failed.
    pub(super) fn check_responsive(&self) -> Result<(), EngineError> {
        let state = self.state.try_read_for(STALL_TIMEOUT).ok_or_else(|| EngineError::Failed {
            operation: "write",
            reason: format!("a write has been stalled for more than {STALL_TIMEOUT:?}"),
        })?;
        self.check_synced(&state)
    }

    /// All batches whose writes have returned, and none that waits for its sync.
    pub(super) fn snapshot(&self) -> Arc<HeldSnapshot> {
        // The lock keeps the next batch out until the snapshot is taken.
        let synced = self.synced.read();
        synced.clone().unwrap_or_else(|| self.latest.get(&self.db))
    }

    /// Asked after a read without snapshot: where to read again, if it may have seen a batch that waits for its sync.
    pub(super) fn hidden_behind(&self) -> Option<Arc<HeldSnapshot>> {
        self.synced.read().clone()
    }

    pub(super) fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        if durability == Durability::Buffered {
            // Replicas apply their logs side by side.
            let state = self.state.read();
            if !state.is_durable && state.journal.is_empty() {
                return log(&self.db, batch, durability);
            }
        }
        let mut state = self.state.write();
        let bytes = batch.data();
        let fits = bytes.len() <= JOURNALED_BYTES_MAX && state.journal.has_room_for(bytes);
        if !(durability == Durability::Sync
            && state.is_durable
            && fits
            && self.db.shortcuts.has(Shortcut::Journal))
        {
            return self.bypass(&mut state, batch, durability);
        }
        self.journal(&mut state, batch, Journal::sync)
    }

    fn journal(
        &self,
        state: &mut State,
        mut batch: WriteBatch,
        sync: impl FnOnce(&Journal) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        state.is_durable = false;
        let offset = state.journal.end();
        let position = state.journal.append(batch.data())?;
        batch.put_cf(self.db.journal_family(), APPLIED_KEY, position);
        let before = self.snapshot();
        let earlier = self.synced.write().replace(before.clone());
        assert!(earlier.is_none(), "each record is synced before the next one is written");
        let written = self.db.db.write(batch);
        // Covers the previous record while the device writes this one, which keeps it out of the commit's latency.
        self.db.watermark.publish();
        self.latest.renew(&self.db);
        sync(&state.journal)?;
        *self.synced.write() = None;
        state.progress.last_record = Some(offset);
        self.db.watermark.record(state.progress.into());
        state.is_durable = written.is_ok();
        written.map_err(read_failed(&self.db, "write"))
    }

    /// Lets `add` give the database a file, which readers see when this returns.
    pub(super) fn ingest(&self, add: impl FnOnce() -> Result<(), EngineError>) -> Result<(), EngineError> {
        self.end_lap()?;
        let added = add();
        self.latest.release();
        added?;
        self.db.watermark.refresh();
        // A batch that waits for its sync may hold readers at a snapshot without the file.
        self.check_synced(&self.state.read())
    }

    /// Fails for good after a failed sync: no later write could be shown without that batch.
    fn check_synced(&self, _locked: &State) -> Result<(), EngineError> {
        match *self.synced.read() {
            Some(_) => Err(EngineError::ReadOnly { reason: "the journal could not be synced".into() }),
            None => Ok(()),
        }
    }

    /// Makes all batches durable without the journal: none of them is replayed over what comes next.
    pub(super) fn end_lap(&self) -> Result<(), EngineError> {
        self.latest.release();
        self.bypass(&mut self.state.write(), WriteBatch::default(), Durability::Sync)
    }

    fn bypass(
        &self,
        state: &mut State,
        batch: WriteBatch,
        durability: Durability,
    ) -> Result<(), EngineError> {
        self.check_synced(state)?;
        state.is_durable = false;
        let salt = (!state.journal.is_empty()).then(new_salt).transpose()?;
        state.log(&self.db, batch, salt, durability)
    }
}

impl State {
    /// Writes a batch through RocksDB's log, with the salt of the next lap if one ends, and advances the watermark.
    fn log(
        &mut self,
        db: &OpenDb,
        mut batch: WriteBatch,
        salt: Option<Salt>,
        durability: Durability,
    ) -> Result<(), EngineError> {
        let mut progress = self.progress;
        if let Some(salt) = salt {
            batch.put_cf(db.journal_family(), SALT_KEY, salt);
            (progress.salt, progress.last_record) = (salt, None);
        }
        if durability == Durability::Sync {
            progress.log_syncs += 1;
            batch.put_cf(db.journal_family(), LOG_SYNCS_KEY, progress.log_syncs.to_be_bytes());
        }
        log(db, batch, durability)?;
        if let Some(salt) = salt {
            self.journal.restart(salt);
        }
        (self.progress, self.is_durable) = (progress, durability == Durability::Sync);
        // Until the end of a lap is synced, recovery may still need that lap.
        if self.is_durable {
            db.watermark.record(progress.into());
            db.watermark.publish();
        }
        Ok(())
    }
}

fn log(db: &OpenDb, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
    let mut options = WriteOptions::default();
    options.set_sync(durability == Durability::Sync);
    db.db.write_opt(batch, &options).map_err(read_failed(db, "write"))?;
    match durability {
        Durability::Sync => Ok(()),
        // It outlives the process, if not the machine.
        Durability::Buffered => db.db.flush_wal(false).map_err(failed("write")),
    }
}

#[cfg(test)]
mod tests;
