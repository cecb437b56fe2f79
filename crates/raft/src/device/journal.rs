//! A journal in front of a log's database, so that a round of small writes costs one write to allocated space.
//!
//! The database's own log grows with every write, so its sync also waits for the file system's metadata. Instead, a
//! round becomes one record of a [`ring`], and its changes stay in memory, where reads find them. When half of the ring
//! is used, a *checkpoint* writes these changes to the database, together with the position from which recovery
//! replays the ring. Large rounds bypass the ring, because writing them twice costs more than it saves.
//!
//! # Invariants
//! * **A record is overwritten only after a checkpoint behind it is synced.**
//! * **A record is durable before its changes are visible, and before the next record is written.**
//! * **The database has format 2 exactly while it has a checkpoint**, so older releases refuse a log that needs its
//!   journal. Closing and opening both return it to format 1.
//!
//! This module starts no thread and opens no file, so that its tests can run it on a simulated disk.

pub(super) mod changes;
pub(super) mod ring;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tidewater_disk::internal::encryption::LogCipher;

use self::changes::Changes;
use self::ring::{BLOCK_BYTES, Blocks, Position};
use super::{DeviceError, LogOp, Urgency, encoding};

/// Sorts before every group's keys, which have at least nine bytes: the group's id and a kind.
pub(super) const FORMAT_KEY: &[u8] = b"";
/// The database is complete.
pub(super) const PLAIN_FORMAT: u32 = 1;
/// The database is complete only with the journal's records from its checkpoint on.
pub(super) const JOURNALED_FORMAT: u32 = 2;
/// Shorter than the keys of groups.
pub(super) const CHECKPOINT_KEY: &[u8] = b"\0journal";
/// A round that needs more than this fraction of the ring bypasses it.
const RECORDS_MIN: usize = 32;

/// The database, the file of the ring and the watermark: RocksDB and two files, or a simulated disk.
pub(super) trait Storage {
    /// The fixed length of the ring, a multiple of [`BLOCK_BYTES`].
    fn journal_bytes(&self) -> usize;
    /// Durably creates or clears the ring, and returns a random salt.
    fn create_journal(&self) -> Result<u64, DeviceError>;
    /// Returns when the blocks are durable. They are aligned in memory.
    fn write_journal(&self, offset: usize, blocks: &[u8]) -> Result<(), DeviceError>;
    /// Writes atomically. A crash leaves a prefix of these writes that includes the urgent ones.
    fn write_database(&self, ops: &[LogOp], urgency: Urgency) -> Result<(), DeviceError>;
    /// Notes that recovery must reach this block. The note may become durable at any time.
    fn record_watermark(&self, block: u64);
}

/// The only writer of a [`Storage`]. After a failure every write fails, because the state of the disk is unknown.
pub(super) struct JournaledLog<S> {
    pub(super) storage: S,
    cipher: LogCipher,
    // Locked in this order.
    next: Mutex<NextRecord>,
    /// Held from the choice of changes for the database until they are written.
    database: Mutex<()>,
    /// Never held across a write.
    state: Mutex<State>,
}

#[derive(Default)]
struct NextRecord {
    /// Starts with the operations that were not urgent.
    payload: Vec<u8>,
    blocks: Blocks,
}

#[derive(Default)]
struct State {
    /// Where the next record goes; `None` while the journal is not in use.
    head: Option<Position>,
    /// The block of the last synced checkpoint.
    tail: u64,
    /// The changes that are being written to the database.
    frozen: Option<Arc<Changes>>,
    /// The changes after those.
    active: Changes,
    failure: Option<DeviceError>,
}

impl<S: Storage> JournaledLog<S> {
    /// The database must have no checkpoint. Writes go directly to it until [`Self::start_journal`].
    pub(super) fn new(storage: S, cipher: LogCipher) -> Self {
        Self { storage, cipher, next: Mutex::default(), database: Mutex::default(), state: Mutex::default() }
    }

    /// Starts to use the journal. If its file cannot be created, the log continues without it.
    pub(super) fn start_journal(&self) -> Result<(), DeviceError> {
        let (_next, _database) = (self.next.lock(), self.database.lock());
        if self.healthy_state()?.head.is_some() {
            return Ok(());
        }
        let head = Position { salt: self.storage.create_journal()?, block: 0 };
        self.write_database(&checkpoint_ops(head), Urgency::Now)?;
        self.state.lock().head = Some(head);
        Ok(())
    }

    /// Writes one round.
    pub(super) fn write(&self, ops: Vec<LogOp>, urgency: Urgency) -> Result<(), DeviceError> {
        let mut next = self.next.lock();
        let (head, tail) = self.healthy_state().map(|state| (state.head, state.tail))?;
        let Some(head) = head else { return self.write_database(&ops, urgency) };
        let capacity = self.storage.journal_bytes();
        let bytes = next.payload.len() + ops.iter().map(encoding::length).sum::<usize>();
        let end = head.after(bytes + self.cipher.overhead());
        if bytes > capacity / RECORDS_MIN || end.block - tail > (capacity / BLOCK_BYTES) as u64 {
            next.payload.clear();
            return self.bypass(ops, head);
        }
        ops.iter().for_each(|op| encoding::encode(op, &mut next.payload));
        let head = match urgency {
            Urgency::Now => self.append(&mut next, head).inspect_err(|error| self.fail(error))?,
            Urgency::Later => head,
        };
        let mut state = self.state.lock();
        state.head = Some(head);
        state.active.apply(ops);
        Ok(())
    }

    /// Whether [`Self::checkpoint`] has work to do.
    pub(super) fn is_checkpoint_due(&self) -> bool {
        let (state, blocks) = (self.state.lock(), (self.storage.journal_bytes() / BLOCK_BYTES) as u64);
        state.head.is_some_and(|head| head.block - state.tail >= blocks / 2)
    }

    /// Frees the ring if half of it is used. Small rounds continue meanwhile, and later ones report a failure.
    pub(super) fn checkpoint(&self) {
        let database = self.database.lock();
        if self.is_checkpoint_due()
            && let Ok(written) = self.drain(&database, Urgency::Now)
        {
            self.state.lock().tail = written.block;
        }
    }

    /// Completes the database, so that it no longer needs the journal. No write may follow.
    pub(super) fn close(&self) -> Result<(), DeviceError> {
        let (_next, database) = (self.next.lock(), self.database.lock());
        if self.state.lock().head.is_some() {
            self.drain(&database, Urgency::Later)?;
            self.write_database(&closing_ops(), Urgency::Now)?;
            self.state.lock().head = None;
        }
        Ok(())
    }

    /// The changes in a range that the database may lack, and the snapshot of the database to which they apply.
    pub(super) fn view<T>(&self, start: &[u8], end: &[u8], snapshot: impl FnOnce() -> T) -> (Changes, T) {
        let (frozen, active, snapshot) = {
            let state = self.state.lock();
            (state.frozen.clone(), state.active.ops_in(start, end), snapshot())
        };
        // The snapshot may already include the frozen changes. Applying them again has no effect.
        let mut changes = Changes::default();
        changes.apply(frozen.map(|frozen| frozen.ops_in(start, end)).unwrap_or_default());
        changes.apply(active);
        (changes, snapshot)
    }

    /// The bytes of keys and values in memory.
    pub(super) fn pending_bytes(&self) -> usize {
        let state = self.state.lock();
        state.active.bytes() + state.frozen.as_ref().map_or(0, |frozen| frozen.bytes())
    }

    /// Writes the next record, and returns the position after it.
    fn append(&self, next: &mut NextRecord, head: Position) -> Result<Position, DeviceError> {
        let sealed = self.cipher.seal(&next.payload).map_err(DeviceError::from_io("encrypt a record"))?;
        let (end, record) = (head.after(sealed.len()), next.blocks.frame(head, &sealed));
        let capacity = self.storage.journal_bytes();
        let offset = head.offset(capacity);
        let (first, wrapped) = record.split_at(record.len().min(capacity - offset));
        self.storage.write_journal(offset, first)?;
        if !wrapped.is_empty() {
            self.storage.write_journal(0, wrapped)?;
        }
        self.storage.record_watermark(end.block);
        next.payload.clear();
        Ok(end)
    }

    fn bypass(&self, mut ops: Vec<LogOp>, head: Position) -> Result<(), DeviceError> {
        let database = self.database.lock();
        // Separately, so that no read applies older changes to a snapshot that has this round.
        if !self.healthy_state()?.active.is_empty() {
            self.drain(&database, Urgency::Later)?;
        }
        // If the database loses this round, the unused block stops a replay from continuing with later records.
        let head = head.after(0);
        ops.extend(checkpoint_ops(head));
        self.write_database(&ops, Urgency::Now)?;
        self.storage.record_watermark(head.block);
        let mut state = self.state.lock();
        (state.head, state.tail) = (Some(head), head.block);
        Ok(())
    }

    /// Moves the changes in memory to the database, and returns the checkpoint that it wrote with them.
    ///
    /// The next record repeats those at the end that were not urgent. Replaying them again has no effect.
    fn drain(&self, _database: &MutexGuard<'_, ()>, urgency: Urgency) -> Result<Position, DeviceError> {
        let (frozen, head) = {
            let mut state = self.healthy_state()?;
            let frozen = Arc::new(std::mem::take(&mut state.active));
            assert!(state.frozen.replace(frozen.clone()).is_none(), "one checkpoint is written at a time");
            (frozen, state.head.expect("only a journal has checkpoints"))
        };
        let mut ops = frozen.ops();
        ops.extend(checkpoint_ops(head));
        self.write_database(&ops, urgency)?;
        self.state.lock().frozen = None;
        Ok(head)
    }

    fn write_database(&self, ops: &[LogOp], urgency: Urgency) -> Result<(), DeviceError> {
        self.storage.write_database(ops, urgency).inspect_err(|error| self.fail(error))
    }

    fn fail(&self, error: &DeviceError) {
        self.state.lock().failure.get_or_insert_with(|| error.clone());
    }

    fn healthy_state(&self) -> Result<MutexGuard<'_, State>, DeviceError> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state), Err)
    }
}

fn format_op(format: u32) -> LogOp {
    LogOp::Put(FORMAT_KEY.to_vec(), format.to_be_bytes().to_vec())
}

fn checkpoint_ops(position: Position) -> [LogOp; 2] {
    [format_op(JOURNALED_FORMAT), LogOp::Put(CHECKPOINT_KEY.to_vec(), position.encode())]
}

fn closing_ops() -> [LogOp; 2] {
    let checkpoint = LogOp::DeleteRange(CHECKPOINT_KEY.to_vec(), [CHECKPOINT_KEY, &[0]].concat());
    [format_op(PLAIN_FORMAT), checkpoint]
}

/// The first write to a database, which must be urgent. `replayed` is `None` if the database has no checkpoint.
pub(super) fn opening_ops(replayed: Option<&Changes>) -> Vec<LogOp> {
    match replayed {
        Some(changes) => changes.ops().into_iter().chain(closing_ops()).collect(),
        None => vec![format_op(PLAIN_FORMAT)],
    }
}
