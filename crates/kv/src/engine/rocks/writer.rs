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

use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use rocksdb::{WriteBatch, WriteOptions};

use super::journal::{Journal, Salt, new_salt};
use super::{OpenDb, failed};
use crate::{Durability, EngineError};

/// The family that holds the salt. A release that knows no journal refuses a database with it.
pub(super) const FAMILY: &str = "journal";
const SALT_KEY: &[u8] = b"salt";
/// Writing a larger batch twice takes longer than what the journal saves.
const JOURNALED_BYTES_MAX: usize = 64 << 10;

/// The one way of batches into the database.
pub(super) struct Writer {
    db: Arc<OpenDb>,
    state: RwLock<State>,
}

struct State {
    journal: Journal,
    /// Whether all that was written is durable, in RocksDB's log or in the journal.
    is_durable: bool,
}

impl Writer {
    /// Gives the database what only the journal has, and begins a lap.
    pub(super) fn recover(db: Arc<OpenDb>, folder: &Path) -> Result<Self, EngineError> {
        if let Some(salt) = db.db.get_cf(db.journal_family(), SALT_KEY).map_err(failed("read"))? {
            let apply = |batch: &[u8]| db.db.write(WriteBatch::from_data(batch)).map_err(failed("recover"));
            Journal::replay(folder, &salt, apply)?;
        }
        let salt = new_salt()?;
        let journal = Journal::open(folder, salt)?;
        log(&db, WriteBatch::default(), Some(salt), Durability::Sync)?;
        Ok(Self { db, state: RwLock::new(State { journal, is_durable: true }) })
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
        state.is_durable = false;
        state.journal.append(bytes)?;
        self.db.db.write(batch).map_err(failed("write"))?;
        state.is_durable = true;
        Ok(())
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
