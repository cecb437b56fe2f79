//! Knows when the lock family is empty, so that reads need not look into it.
//!
//! One-phase commits write no locks, so the family of a standalone server is nearly always empty. A periodic probe
//! establishes that, and its result holds until the next write to the family begins.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use crate::{Cf, Engine, EngineError, EngineIterator, IteratorOptions};

pub(super) struct EmptyLocks {
    begun: AtomicU64,
    /// A failed write never finishes, because its effect is unknown.
    finished: AtomicU64,
    /// The value of `begun` at which the family was last found empty.
    empty_at: AtomicU64,
}

impl EmptyLocks {
    pub(super) fn new() -> Self {
        Self { begun: AtomicU64::new(0), finished: AtomicU64::new(0), empty_at: AtomicU64::new(u64::MAX) }
    }

    pub(super) fn around_write(
        &self,
        affects_locks: bool,
        write: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        if !affects_locks {
            return write();
        }
        self.begun.fetch_add(1, SeqCst);
        write()?;
        self.finished.fetch_add(1, SeqCst);
        Ok(())
    }

    /// Runs `read`, and tells whether the family was empty all the while.
    pub(super) fn around_read<T>(&self, read: impl FnOnce() -> T) -> (T, bool) {
        let empty_at = self.empty_at.load(SeqCst);
        (read(), self.begun.load(SeqCst) == empty_at)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.around_read(|| ()).1
    }

    pub(super) fn probe(&self, engine: &dyn Engine) {
        let finished = self.finished.load(SeqCst);
        if self.is_empty() || self.begun.load(SeqCst) != finished {
            return;
        }
        if engine.snapshot().iterator(Cf::Lock, IteratorOptions::range(Vec::new(), None)).seek(&[])
            == Ok(false)
        {
            self.empty_at.store(finished, SeqCst);
        }
    }
}

/// An iterator over an empty family.
pub(super) struct NoEntries;

impl EngineIterator for NoEntries {
    fn seek(&mut self, _: &[u8]) -> Result<bool, EngineError> {
        Ok(false)
    }

    fn seek_for_prev(&mut self, _: &[u8]) -> Result<bool, EngineError> {
        Ok(false)
    }

    fn seek_to_last(&mut self) -> Result<bool, EngineError> {
        Ok(false)
    }

    fn next(&mut self) -> Result<bool, EngineError> {
        Ok(false)
    }

    fn prev(&mut self) -> Result<bool, EngineError> {
        Ok(false)
    }

    fn valid(&self) -> bool {
        false
    }

    fn key(&self) -> &[u8] {
        &[]
    }

    fn value(&self) -> &[u8] {
        &[]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use tidewater_types::internal::{Shortcut, Shortcuts};
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    use super::super::TrackingEngine;
    use crate::{Cf, Durability, Engine, IteratorOptions, MemoryEngine, WriteBatch};

    #[test]
    fn the_probe_can_be_disabled() {
        for shortcuts in [Shortcuts::ALL, Shortcuts::ALL.without(Shortcut::EmptyLocks)] {
            let engine = TrackingEngine::start(Arc::new(MemoryEngine::new()), shortcuts).unwrap();
            engine.write(WriteBatch::new(), Durability::Buffered).unwrap();
            assert_eq!(engine.may_hold_locks(), !shortcuts.has(Shortcut::EmptyLocks));
        }
    }

    #[test]
    fn snapshots_agree_with_a_model() {
        let engine = TrackingEngine::unattended(Arc::new(MemoryEngine::new()), Shortcuts::ALL, false);
        let (mut model, mut snapshots) = (BTreeSet::new(), Vec::new());
        for step in 0..500 {
            let (draw, mut batch) = (xxh3_64_with_seed(b"locks", step), WriteBatch::new());
            let key = vec![(draw >> 8) as u8 % 2];
            match draw % 4 {
                0 => {
                    model.insert(key.clone());
                    batch.put(Cf::Lock, key, vec![1]);
                }
                1 => {
                    model.remove(&key);
                    batch.delete(Cf::Lock, key);
                }
                2 => batch.put(Cf::Default, key, vec![1]),
                _ => engine.shared.locks.probe(&*engine.shared.engine),
            }
            engine.write(batch, Durability::Buffered).unwrap();
            snapshots.push((engine.snapshot(), engine.may_hold_locks(), model.clone()));
        }
        assert!(snapshots.iter().any(|(_, may_hold_locks, _)| !may_hold_locks));
        for (snapshot, may_hold_locks, model) in snapshots {
            assert!(may_hold_locks || model.is_empty());
            assert_eq!(snapshot.get(Cf::Lock, &[0]).unwrap().is_some(), model.contains(&[0][..]));
            assert_eq!(
                snapshot.iterator(Cf::Lock, IteratorOptions::default()).seek(&[]).unwrap(),
                !model.is_empty()
            );
        }
    }
}
