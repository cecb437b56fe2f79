//! How a batch becomes durable: by the journal if it is small, by the database's own log otherwise.
//!
//! RocksDB's log grows with every write, so that its sync also waits for the file system's records of the file. The
//! journal does not grow. A batch that is synced there goes into RocksDB's log as well, but only into its buffer.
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
//! of the last synced record, so that opening detects the loss of either.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tidewater_disk::Progress;

use super::{Journal, JournalDevice, Lap, Salt};
use crate::{Durability, EngineError};

const SALT_KEY: &[u8] = b"salt";
const APPLIED_KEY: &[u8] = b"applied";
const LOG_SYNCS_KEY: &[u8] = b"log-syncs";
/// A write that takes longer makes the store unhealthy.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Writing a larger batch twice takes longer than what the journal saves.
pub(crate) const JOURNALED_BYTES_MAX: usize = 64 << 10;

/// A database with a log of its own, of which a crash leaves a prefix: RocksDB, or a simulator's.
pub trait Database: Send + Sync {
    /// Changes that are applied together.
    type Batch: Default;
    /// The state at one moment.
    type Snapshot: Clone;

    /// A batch as bytes.
    fn payload(batch: &Self::Batch) -> &[u8];
    /// The inverse of [`Self::payload`].
    fn batch_of(payload: &[u8]) -> Self::Batch;
    /// Adds a key of the journal's own to a batch, where [`Recovered::read`] will find it.
    fn put_mark(&self, batch: &mut Self::Batch, key: &[u8], value: &[u8]);
    /// Applies a batch, and leaves it in the buffer of the log.
    fn apply(&self, batch: Self::Batch) -> Result<(), EngineError>;
    /// Applies a batch, and writes the log.
    fn log(&self, batch: Self::Batch, durability: Durability) -> Result<(), EngineError>;
    /// The current state.
    fn snapshot(&self) -> Self::Snapshot;
    /// Called while the device syncs a batch, so that the next snapshot can be prepared.
    fn prepare_snapshot(&self) {}
}

/// The one way of batches into the database.
pub struct JournalWriter<D: Database> {
    /// Writing to it directly would break the invariants.
    pub(crate) db: D,
    uses_journal: bool,
    state: RwLock<State>,
    /// What readers see while the database is ahead of the journal. After a failed sync it stays.
    synced: RwLock<Option<D::Snapshot>>,
}

struct State {
    journal: Journal,
    /// Whether all that was written is durable, in the database's log or in the journal.
    is_durable: bool,
    progress: Synced,
}

/// What is known to be durable: the content of the watermark.
#[derive(Debug, Clone, Copy, Default)]
pub struct Synced {
    pub(crate) log_syncs: u64,
    pub(crate) salt: Salt,
    /// The offset of the last synced record of that lap.
    last_record: Option<u64>,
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

/// How far the database has recovered on its own, without the journal.
#[derive(Default)]
pub struct Recovered {
    pub(crate) log_syncs: u64,
    /// The salt of the lap to replay.
    pub salt: Option<Salt>,
    /// The offset of the last record of that lap whose batch is in the database.
    pub(crate) last_record: Option<u64>,
}

impl Recovered {
    /// `mark` reads what [`Database::put_mark`] has written.
    pub fn read(mark: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, EngineError>) -> Result<Self, EngineError> {
        let get = |key| mark(key).map(Option::unwrap_or_default);
        let number = |bytes: &[u8]| bytes.try_into().ok().map(u64::from_be_bytes);
        let (salt, applied) = (Salt::try_from(get(SALT_KEY)?).ok(), get(APPLIED_KEY)?);
        let last_record = salt.and_then(|salt| number(applied.strip_prefix(&salt)?));
        Ok(Self { log_syncs: number(&get(LOG_SYNCS_KEY)?).unwrap_or(0), salt, last_record })
    }

    /// Whether the database's log ends before the watermark.
    pub fn has_lost_log(&self, synced: Synced) -> bool {
        self.log_syncs < synced.log_syncs
    }

    /// Whether the journal ends before the watermark.
    pub fn has_lost_records(&self, lap: &Lap, synced: Synced) -> bool {
        lap.salt == synced.salt && lap.last_offset().max(self.last_record) < synced.last_record
    }
}

impl<D: Database> JournalWriter<D> {
    /// Gives the database what only the journal has, and begins a lap. The device has synced `lap`.
    pub fn recover(
        db: D,
        device: Arc<dyn JournalDevice>,
        recovered: &Recovered,
        lap: Option<Lap>,
        uses_journal: bool,
    ) -> Result<Self, EngineError> {
        if let Some(lap) = lap {
            if lap.is_torn() {
                tracing::warn!("discarding an incomplete record at the end of the journal");
            }
            let payloads = lap.payloads_to_replay(recovered.last_record);
            payloads.iter().try_for_each(|payload| db.apply(D::batch_of(payload)))?;
            if !payloads.is_empty() {
                tracing::info!(records = payloads.len(), "replayed the journal");
            }
        }
        let salt = device.new_salt()?;
        let progress = Synced { log_syncs: recovered.log_syncs, ..Synced::default() };
        let journal = Journal { cipher: device.cipher(), device, salt, end: 0 };
        let mut state = State { journal, is_durable: false, progress };
        state.log(&db, D::Batch::default(), Some(salt), Durability::Sync)?;
        Ok(Self { db, uses_journal, state: RwLock::new(state), synced: RwLock::default() })
    }

    /// Fails if a write is stuck or the journal has failed.
    pub fn check_responsive(&self) -> Result<(), EngineError> {
        let state = self.state.try_read_for(STALL_TIMEOUT).ok_or_else(|| EngineError::Failed {
            operation: "write",
            reason: format!("a write has been stalled for more than {STALL_TIMEOUT:?}"),
        })?;
        self.check_synced(&state)
    }

    /// All batches whose writes have returned, and none that waits for its sync.
    pub fn snapshot(&self) -> D::Snapshot {
        // The lock keeps the next batch out until the snapshot is taken.
        let synced = self.synced.read();
        synced.clone().unwrap_or_else(|| self.db.snapshot())
    }

    /// Asked after a read without snapshot: where to read again, if it may have seen a batch that waits for its sync.
    pub fn hidden_behind(&self) -> Option<D::Snapshot> {
        self.synced.read().clone()
    }

    /// Applies a batch, as durably as asked.
    pub fn write(&self, batch: D::Batch, durability: Durability) -> Result<(), EngineError> {
        if durability == Durability::Buffered {
            // Replicas apply their logs side by side.
            let state = self.state.read();
            if !state.is_durable && state.journal.is_empty() {
                return self.db.log(batch, durability);
            }
        }
        let mut state = self.state.write();
        let bytes = D::payload(&batch);
        let fits = bytes.len() <= JOURNALED_BYTES_MAX && state.journal.has_room_for(bytes);
        if !(durability == Durability::Sync && state.is_durable && fits && self.uses_journal) {
            return self.bypass(&mut state, batch, durability);
        }
        self.journal(&mut state, batch, |device| device.sync())
    }

    /// Journals a batch with `sync` in place of the device's.
    #[cfg(all(test, feature = "rocksdb"))]
    pub(crate) fn write_syncing(
        &self,
        batch: D::Batch,
        sync: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        self.journal(&mut self.state.write(), batch, |_| sync())
    }

    fn journal(
        &self,
        state: &mut State,
        mut batch: D::Batch,
        sync: impl FnOnce(&dyn JournalDevice) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        state.is_durable = false;
        let offset = state.journal.end as u64;
        let position = state.journal.append(D::payload(&batch))?;
        self.db.put_mark(&mut batch, APPLIED_KEY, &position);
        let before = self.snapshot();
        let earlier = self.synced.write().replace(before.clone());
        assert!(earlier.is_none(), "each record is synced before the next one is written");
        let written = self.db.apply(batch);
        // Covers the previous record while the device writes this one, which keeps it out of the commit's latency.
        state.journal.device.publish_watermark();
        self.db.prepare_snapshot();
        sync(&*state.journal.device)?;
        *self.synced.write() = None;
        state.progress.last_record = Some(offset);
        state.journal.device.record_watermark(state.progress);
        state.is_durable = written.is_ok();
        written
    }

    /// Lets `add` give the database a file, which readers see when this returns.
    pub fn ingest(&self, add: impl FnOnce() -> Result<(), EngineError>) -> Result<(), EngineError> {
        self.end_lap()?;
        add()?;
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
    pub fn end_lap(&self) -> Result<(), EngineError> {
        self.bypass(&mut self.state.write(), D::Batch::default(), Durability::Sync)
    }

    fn bypass(&self, state: &mut State, batch: D::Batch, durability: Durability) -> Result<(), EngineError> {
        self.check_synced(state)?;
        state.is_durable = false;
        let salt = (!state.journal.is_empty()).then(|| state.journal.device.new_salt()).transpose()?;
        state.log(&self.db, batch, salt, durability)
    }
}

impl State {
    /// Writes a batch through the database's log, with the salt of the next lap if one ends, and advances the
    /// watermark.
    fn log<D: Database>(
        &mut self,
        db: &D,
        mut batch: D::Batch,
        salt: Option<Salt>,
        durability: Durability,
    ) -> Result<(), EngineError> {
        let mut progress = self.progress;
        if let Some(salt) = salt {
            db.put_mark(&mut batch, SALT_KEY, &salt);
            (progress.salt, progress.last_record) = (salt, None);
        }
        if durability == Durability::Sync {
            progress.log_syncs += 1;
            db.put_mark(&mut batch, LOG_SYNCS_KEY, &progress.log_syncs.to_be_bytes());
        }
        db.log(batch, durability)?;
        if let Some(salt) = salt {
            self.journal.restart(salt);
        }
        (self.progress, self.is_durable) = (progress, durability == Durability::Sync);
        // Until the end of a lap is synced, recovery may still need that lap.
        if self.is_durable {
            self.journal.device.record_watermark(progress);
            self.journal.device.publish_watermark();
        }
        Ok(())
    }
}
