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

use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use rocksdb::{WriteBatch, WriteOptions};

use super::journal::{Journal, Salt, new_salt};
use super::{HeldSnapshot, OpenDb, failed};
use crate::{Durability, EngineError};

/// The family that holds the salt. A release that knows no journal refuses a database with it.
pub(super) const FAMILY: &str = "journal";
/// Of that family, to which every journaled batch adds a version of one key.
pub(super) const MEMTABLE_BYTES: usize = 8 << 20;
const SALT_KEY: &[u8] = b"salt";
const APPLIED_KEY: &[u8] = b"applied";
/// Writing a larger batch twice takes longer than what the journal saves.
const JOURNALED_BYTES_MAX: usize = 64 << 10;

/// The one way of batches into the database.
pub(super) struct Writer {
    db: Arc<OpenDb>,
    state: RwLock<State>,
    /// What readers see while the database is ahead of the journal. After a failed sync it stays.
    synced: RwLock<Option<Arc<HeldSnapshot>>>,
}

struct State {
    journal: Journal,
    /// Whether all that was written is durable, in RocksDB's log or in the journal.
    is_durable: bool,
}

impl Writer {
    /// Gives the database what only the journal has, and begins a lap.
    pub(super) fn recover(db: Arc<OpenDb>, folder: &Path) -> Result<Self, EngineError> {
        let get = |key| db.db.get_cf(db.journal_family(), key).map_err(failed("read"));
        if let Some(salt) = get(SALT_KEY)? {
            let apply = |batch: &[u8]| db.db.write(WriteBatch::from_data(batch)).map_err(failed("recover"));
            Journal::replay(folder, &salt, &get(APPLIED_KEY)?.unwrap_or_default(), apply)?;
        }
        let salt = new_salt()?;
        let journal = Journal::open(folder, salt)?;
        log(&db, WriteBatch::default(), Some(salt), Durability::Sync)?;
        Ok(Self { db, state: RwLock::new(State { journal, is_durable: true }), synced: RwLock::default() })
    }

    /// All batches whose writes have returned, and none that waits for its sync.
    pub(super) fn snapshot(&self) -> Arc<HeldSnapshot> {
        // The lock keeps the next batch out until the snapshot is taken.
        let synced = self.synced.read();
        synced.clone().unwrap_or_else(|| Arc::new(HeldSnapshot::new(self.db.clone())))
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
                return log(&self.db, batch, None, durability);
            }
        }
        let mut state = self.state.write();
        let bytes = batch.data();
        let fits = bytes.len() <= JOURNALED_BYTES_MAX && state.journal.has_room_for(bytes);
        if !(durability == Durability::Sync && state.is_durable && fits) {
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
        let position = state.journal.append(batch.data())?;
        batch.put_cf(self.db.journal_family(), APPLIED_KEY, position);
        let before = self.snapshot();
        let earlier = self.synced.write().replace(before.clone());
        assert!(earlier.is_none(), "each record is synced before the next one is written");
        let written = self.db.db.write(batch);
        sync(&state.journal)?;
        *self.synced.write() = None;
        state.is_durable = written.is_ok();
        written.map_err(failed("write"))
    }

    /// Lets `add` give the database a file, which readers see when this returns.
    pub(super) fn ingest(&self, add: impl FnOnce() -> Result<(), EngineError>) -> Result<(), EngineError> {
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
    pub(super) fn end_lap(&self) -> Result<(), EngineError> {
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
        log(&self.db, batch, salt, durability)?;
        if let Some(salt) = salt {
            state.journal.restart(salt);
        }
        state.is_durable = durability == Durability::Sync;
        Ok(())
    }
}

/// Writes a batch through RocksDB's log, with the salt of the next lap if one ends.
fn log(
    db: &OpenDb,
    mut batch: WriteBatch,
    salt: Option<Salt>,
    durability: Durability,
) -> Result<(), EngineError> {
    if let Some(salt) = salt {
        batch.put_cf(db.journal_family(), SALT_KEY, salt);
    }
    let mut options = WriteOptions::default();
    options.set_sync(durability == Durability::Sync);
    db.db.write_opt(batch, &options).map_err(failed("write"))?;
    match durability {
        Durability::Sync => Ok(()),
        // It outlives the process, if not the machine.
        Durability::Buffered => db.db.flush_wal(false).map_err(failed("write")),
    }
}

#[cfg(test)]
mod tests;
