//! Empties the memtable and level 0 of `write` when a store rests after many writes.
//!
//! A seek goes into every file of level 0, whatever keys it holds. RocksDB compacts them when there are four, so up to
//! three would slow every index join between one load and the next.
//!
//! The same thread reclaims the space of deleted ranges and resumes compaction after a damaged file is gone.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender};

use super::OpenDb;
use super::journaled::Writer;
use crate::{Cf, EngineError};

/// Files in level 0 at which a store that does not rest compacts them.
pub(super) const LEVEL_0_FILES: i32 = 4;
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// A store rests if less is written between two looks.
const RESTING_BYTES_MAX: usize = 64 << 10;

/// Owns the thread that looks, and ends it when dropped. The work itself is done by RocksDB's threads.
pub(super) struct Settler {
    /// Bytes since the last look.
    written: Arc<AtomicUsize>,
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Settler {
    /// Settling may rewrite a whole level, so `bytes_min` must have been written since the last time.
    pub(super) fn start(
        db: Arc<OpenDb>,
        writer: Arc<Writer>,
        bytes_min: usize,
        interval: Duration,
    ) -> Result<Self, EngineError> {
        let (stop, stopped) = crossbeam_channel::bounded(1);
        let written = Arc::new(AtomicUsize::new(0));
        let (counter, mut policy) = (written.clone(), Policy::new(bytes_min));
        let look = move || {
            db.quarantine.scrub(&db.db);
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                writer.db.latest.release();
                db.quarantine.release_deleted(&db.db);
                db.partitions.apply(&db);
                db.deleted.reclaim(&db);
                db.collected.reclaim(&db);
                db.rewrites.resume_at_rest(&db);
                if let Some(mode) = policy.look(counter.swap(0, Ordering::Relaxed))
                    && let Err(error) = mode.apply(&db)
                {
                    tracing::warn!(%error, ?mode, "failed to change the level 0 compaction settings");
                }
            }
        };
        let thread = std::thread::Builder::new().name("kv-settler".into()).spawn(look);
        let thread = thread.map_err(|error| EngineError::Failed {
            operation: "start a thread",
            reason: error.to_string(),
        })?;
        Ok(Self { written, stop, thread: Some(thread) })
    }

    pub(super) fn note_written(&self, bytes: usize) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Settler {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Usual,
    Settling,
}

impl Mode {
    fn apply(self, db: &OpenDb) -> Result<(), rocksdb::Error> {
        let family = db.family(Cf::Write);
        let files = match self {
            Self::Usual => LEVEL_0_FILES,
            // The flush ends first, or its file would need a second compaction.
            Self::Settling => db.db.flush_cf(family).map(|()| 1)?,
        };
        db.db.set_options_cf(family, &[("level0_file_num_compaction_trigger", &files.to_string())])
    }
}

struct Policy {
    bytes_min: usize,
    unsettled: usize,
    mode: Mode,
}

impl Policy {
    fn new(bytes_min: usize) -> Self {
        Self { bytes_min, unsettled: 0, mode: Mode::Usual }
    }

    /// The new mode, if the bytes written since the last look change it.
    fn look(&mut self, written: usize) -> Option<Mode> {
        self.unsettled = self.unsettled.saturating_add(written);
        match (self.mode, written < RESTING_BYTES_MAX) {
            (Mode::Usual, true) if self.unsettled >= self.bytes_min => {
                (self.mode, self.unsettled) = (Mode::Settling, 0);
            }
            (Mode::Settling, false) => self.mode = Mode::Usual,
            _ => return None,
        }
        Some(self.mode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, Engine, RocksEngine, WriteBatch};

    #[test]
    fn a_store_settles_once_for_so_many_bytes_and_only_at_rest() {
        let (mut policy, busy) = (Policy::new(3 * RESTING_BYTES_MAX), RESTING_BYTES_MAX);
        let modes = [0, busy, 0, busy, busy, 100, 0, busy, 0].map(|written| policy.look(written));
        assert_eq!(
            modes,
            [None, None, None, None, None, Some(Mode::Settling), None, Some(Mode::Usual), None]
        );
    }

    #[test]
    fn settling_empties_the_memtable_and_level_0() {
        let folder = tempfile::tempdir().unwrap();
        let mut engine = RocksEngine::open(folder.path()).unwrap();
        engine.settler =
            Settler::start(engine.db.clone(), engine.writer.clone(), 3000, Duration::from_millis(5)).unwrap();
        for value in 1..=3 {
            engine.flush().unwrap();
            let mut batch = WriteBatch::new();
            batch.put(Cf::Write, b"key-and-timestamp".into(), vec![value; 1000]);
            engine.write(batch, Durability::Sync).unwrap();
        }
        let db = &engine.db;
        let is_zero =
            |name: &str| db.db.property_int_value_cf(db.family(Cf::Write), name).unwrap() == Some(0);
        let is_settled = |_| {
            std::thread::park_timeout(Duration::from_millis(10));
            is_zero("rocksdb.num-entries-active-mem-table") && is_zero("rocksdb.num-files-at-level0")
        };
        assert!((0..6000).any(is_settled));
        assert_eq!(engine.get(Cf::Write, b"key-and-timestamp").unwrap().unwrap(), [3; 1000][..]);
    }
}
