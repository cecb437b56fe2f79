//! Snapshots of the RocksDB engine.
//!
//! Creating a snapshot and an iterator costs more than a short read. Reads between two writes therefore share one
//! snapshot, which keeps the iterators that they have finished with. A small commit prepares the next snapshot while it
//! waits for the device; after any other write, the first reader does.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{DBRawIteratorWithThreadMode, ReadOptions, SnapshotWithThreadMode};
use tidewater_types::internal::Shortcut;

use super::iterator::RocksIterator;
use super::{Db, OpenDb, read_failed};
use crate::{Cf, EngineError, EngineIterator, IteratorOptions, IteratorUse, Snapshot};

/// Of each use. An idle iterator holds one block of each sorted run.
const IDLE_ITERATORS_MAX: usize = 8;

pub(super) type RawIterator = DBRawIteratorWithThreadMode<'static, Db>;

/// A snapshot that keeps its database open.
pub(super) struct HeldSnapshot {
    // Fields drop in order, and each borrows from the next.
    idle: [Mutex<Vec<RawIterator>>; 2],
    snapshot: SnapshotWithThreadMode<'static, Db>,
    pub(super) db: Arc<OpenDb>,
}

impl HeldSnapshot {
    fn new(db: Arc<OpenDb>) -> Self {
        let snapshot = db.db.snapshot();
        // SAFETY: the snapshot borrows `db.db`, which sits in an `Arc` this struct holds until after the snapshot is
        // dropped.
        let snapshot = unsafe {
            std::mem::transmute::<SnapshotWithThreadMode<'_, Db>, SnapshotWithThreadMode<'static, Db>>(
                snapshot,
            )
        };
        Self { idle: Default::default(), snapshot, db }
    }

    /// Takes over an idle iterator of each use, since refreshing one is much cheaper than creating one. The iterators
    /// match this snapshot only if nothing was written since it was taken.
    fn inherit_iterators(&mut self, earlier: [Option<&Self>; 2]) {
        for (usage, own) in self.idle.iter_mut().enumerate() {
            let iterator = earlier.iter().flatten().find_map(|old| old.idle[usage].lock().pop());
            // A refreshed iterator no longer refers to its former snapshot.
            own.get_mut()
                .extend(iterator.and_then(|mut iterator| iterator.refresh().ok().map(|()| iterator)));
        }
    }

    pub(super) fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        tidewater_meter::count_engine_read();
        let value =
            self.snapshot.get_pinned_cf(self.db.family(cf), key).map_err(read_failed(&self.db, "read"))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// # Safety
    /// The iterator must not outlive this snapshot.
    pub(super) unsafe fn open(&self, cf: Cf, options: ReadOptions) -> RawIterator {
        let iterator = self.snapshot.raw_iterator_cf_opt(self.db.family(cf), options);
        // SAFETY: the caller limits the lifetime.
        unsafe { std::mem::transmute::<DBRawIteratorWithThreadMode<'_, Db>, RawIterator>(iterator) }
    }

    /// # Safety
    /// As for [`Self::open`].
    pub(super) unsafe fn take_idle(&self, usage: IteratorUse) -> Option<RawIterator> {
        self.idle[usage as usize].lock().pop()
    }

    /// Keeps an unbounded iterator of this snapshot over [`Cf::Write`].
    pub(super) fn keep_idle(&self, usage: IteratorUse, iterator: RawIterator) {
        let mut idle = self.idle[usage as usize].lock();
        if idle.len() < IDLE_ITERATORS_MAX {
            idle.push(iterator);
        }
    }
}

#[derive(Default)]
pub(super) struct LatestSnapshot(Mutex<Snapshots>);

#[derive(Default)]
struct Snapshots {
    /// The most recent snapshot, with the database's sequence number from just before it was taken.
    latest: Option<(u64, Arc<HeldSnapshot>)>,
    /// The one before it. Readers use it until the commit is synced, and leave iterators for the next commit to reuse.
    previous: Option<Arc<HeldSnapshot>>,
}

impl LatestSnapshot {
    /// Returns a snapshot of the current state.
    pub(super) fn get(&self, db: &Arc<OpenDb>) -> Arc<HeldSnapshot> {
        if !db.shortcuts.has(Shortcut::SharedSnapshots) {
            return Arc::new(HeldSnapshot::new(db.clone()));
        }
        let (mut snapshots, sequence) = (self.0.lock(), db.db.latest_sequence_number());
        let outdated = snapshots.latest.take_if(|(taken_at, _)| *taken_at != sequence);
        let new = || {
            let mut new = HeldSnapshot::new(db.clone());
            new.inherit_iterators([outdated.as_ref().map(|(_, old)| &**old), None]);
            // Replicas write concurrently.
            if db.db.latest_sequence_number() != sequence {
                new.idle = Default::default();
            }
            (sequence, Arc::new(new))
        };
        let current = snapshots.latest.get_or_insert_with(new).1.clone();
        drop((snapshots, outdated));
        current
    }

    /// Replaces the snapshot after a write.
    pub(super) fn renew(&self, db: &Arc<OpenDb>) {
        if !db.shortcuts.has(Shortcut::SharedSnapshots) {
            return;
        }
        // If another change comes between, the snapshot and its iterators may differ. `get` then discards them,
        // because the sequence number is read first.
        let (mut snapshots, sequence) = (self.0.lock(), db.db.latest_sequence_number());
        let mut renewed = HeldSnapshot::new(db.clone());
        let (unused, outdated) = (snapshots.previous.take(), snapshots.latest.take().map(|(_, old)| old));
        renewed.inherit_iterators([unused.as_deref(), outdated.as_deref()]);
        *snapshots = Snapshots { latest: Some((sequence, Arc::new(renewed))), previous: outdated };
        drop((snapshots, unused));
    }

    /// Required after a change that takes no sequence number, and so that obsolete data can be removed.
    pub(super) fn release(&self) {
        let _outdated = std::mem::take(&mut *self.0.lock());
    }
}

pub(super) struct RocksSnapshot(pub(super) Arc<HeldSnapshot>);

impl Snapshot for RocksSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.get(cf, key)
    }

    fn iterator(&self, cf: Cf, options: IteratorOptions) -> Box<dyn EngineIterator> {
        Box::new(RocksIterator::new(self.0.clone(), cf, options))
    }
}
