//! Wraps any engine, and tracks from its writes what reads may skip: [`dead_spans`] and [`empty_locks`].
//!
//! Both need upkeep that reads the engine. Over a device a thread does that. Over memory it is cheap, and the caller
//! does it, so that a simulation has no threads.

mod dead_spans;
mod empty_locks;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender};
use parking_lot::Mutex;
use tidewater_codec::{Pairs, TimeStamp};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::{Duration, Instant};

use self::dead_spans::{DeadSpans, KeyRange, Verifier};
use self::empty_locks::{EmptyLocks, NoEntries};
use super::{
    Cf, Durability, Engine, EngineError, EngineIterator, IteratorOptions, Simulated, Snapshot, WriteBatch,
    WriteCost, WriteOp,
};
use crate::mvcc::Direction;

/// Further reports are dropped. Scans repeat them.
const REPORTS_MAX: usize = 64;
/// How often the lock family is probed while it may hold locks.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct TrackingEngine {
    shared: Arc<Shared>,
    /// Dropping the sender ends the thread.
    thread: Option<(Sender<()>, JoinHandle<()>)>,
}

struct Shared {
    engine: Arc<dyn Engine>,
    shortcuts: Shortcuts,
    dead: DeadSpans,
    locks: EmptyLocks,
    reports: (Sender<KeyRange>, Receiver<KeyRange>),
    /// Whether upkeep runs on the thread that writes or reports.
    is_inline: bool,
    /// Held during upkeep.
    upkeep: Mutex<Upkeep>,
}

struct Upkeep {
    verifier: Verifier,
    probed_at: Option<Instant>,
}

struct TrackedSnapshot {
    inner: Arc<dyn Snapshot>,
    shared: Arc<Shared>,
    has_no_locks: bool,
    dead_epoch: u64,
}

impl TrackingEngine {
    /// All writes must go through the result from now on.
    pub(crate) fn start(engine: Arc<dyn Engine>, shortcuts: Shortcuts) -> Result<Self, EngineError> {
        let is_inline = engine.write_cost() == WriteCost::Memory;
        let mut tracking = Self::unattended(engine, shortcuts, is_inline);
        if is_inline {
            return Ok(tracking);
        }
        let (shared, (stop, stopped)) = (Arc::clone(&tracking.shared), crossbeam_channel::bounded::<()>(0));
        let run = move || {
            let mut report = None;
            loop {
                shared.keep_up(report);
                report = crossbeam_channel::select_biased! {
                    recv(stopped) -> _ => return,
                    recv(shared.reports.1) -> range => range.ok(),
                    default(PROBE_INTERVAL) => None,
                };
            }
        };
        let thread = std::thread::Builder::new().name("kv-tracking".into()).spawn(run);
        let failed = |error: std::io::Error| EngineError::Failed {
            operation: "start a thread",
            reason: error.to_string(),
        };
        tracking.thread = Some((stop, thread.map_err(failed)?));
        Ok(tracking)
    }

    fn unattended(engine: Arc<dyn Engine>, shortcuts: Shortcuts, is_inline: bool) -> Self {
        let shared = Shared {
            engine,
            shortcuts,
            dead: DeadSpans::default(),
            locks: EmptyLocks::new(),
            reports: crossbeam_channel::bounded(REPORTS_MAX),
            is_inline,
            upkeep: Mutex::new(Upkeep { verifier: Verifier::new(), probed_at: None }),
        };
        Self { shared: Arc::new(shared), thread: None }
    }
}

impl Drop for TrackingEngine {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn report(&self, range: KeyRange) {
        match self.is_inline {
            _ if !self.shortcuts.has(Shortcut::DeadSpans) => {}
            true => self.keep_up(Some(range)),
            false => drop(self.reports.0.try_send(range)),
        }
    }

    fn keep_up(&self, report: Option<KeyRange>) {
        let Some(mut upkeep) = self.upkeep.try_lock() else { return };
        if let Some(range) = report {
            upkeep.verifier.verify(&self.dead, &range, &|| self.engine.snapshot());
        }
        if self.shortcuts.has(Shortcut::EmptyLocks)
            && upkeep.probed_at.is_none_or(|probed_at| probed_at.elapsed() >= PROBE_INTERVAL)
        {
            upkeep.probed_at = Some(Instant::now());
            self.locks.probe(&*self.engine);
        }
    }
}

impl Engine for TrackingEngine {
    fn snapshot(&self) -> Arc<dyn Snapshot> {
        let (shared, dead_epoch) = (Arc::clone(&self.shared), self.shared.dead.epoch());
        let (inner, has_no_locks) = shared.locks.around_read(|| shared.engine.snapshot());
        Arc::new(TrackedSnapshot { inner, shared, has_no_locks, dead_epoch })
    }

    fn may_hold_locks(&self) -> bool {
        !self.shared.locks.is_empty() && self.shared.engine.may_hold_locks()
    }

    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
        let Shared { engine, dead, locks, .. } = &*self.shared;
        let simulated = engine.simulated();
        let reports = match simulated.is_some_and(Simulated::reports_deletions) {
            true => dead_spans::scopes_with_deletions(&batch),
            false => dead_spans::runs_of_deletions(&batch),
        };
        let is_uncut = simulated.is_some_and(Simulated::forgets_cuts);
        let writing = (!is_uncut).then(|| dead.begin_write(&batch));
        let has_locks =
            batch.ops().iter().any(|(WriteOp::Put { cf, .. } | WriteOp::Delete { cf, .. })| *cf == Cf::Lock);
        locks.around_write(has_locks, || engine.write(batch, durability))?;
        drop(writing);
        reports.into_iter().for_each(|range| self.shared.report(range));
        if self.shared.is_inline {
            self.shared.keep_up(None);
        }
        Ok(())
    }

    fn ingest(&self, cf: Cf, run: &Pairs) -> Result<(), EngineError> {
        let _ingesting = (cf == Cf::Write).then(|| self.shared.dead.begin_ingestion(&mut run.iter()));
        self.shared.locks.around_write(cf == Cf::Lock, || self.shared.engine.ingest(cf, run))
    }

    fn delete_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        self.shared.locks.around_write(cf == Cf::Lock, || self.shared.engine.delete_range(cf, start, end))
    }

    fn clear_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        self.shared.locks.around_write(cf == Cf::Lock, || self.shared.engine.clear_range(cf, start, end))
    }

    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.shared.engine.get(cf, key)
    }

    fn block_cache_bytes(&self) -> Option<usize> {
        self.shared.engine.block_cache_bytes()
    }

    fn unused_block_cache_bytes(&self) -> usize {
        self.shared.engine.unused_block_cache_bytes()
    }

    fn resize_block_cache(&self, bytes: usize) {
        self.shared.engine.resize_block_cache(bytes);
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.shared.engine.flush()
    }

    fn compact_range(&self, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        self.shared.engine.compact_range(start, end)
    }

    fn approximate_size(&self, cf: Cf, start: &[u8], end: &[u8]) -> u64 {
        self.shared.engine.approximate_size(cf, start, end)
    }

    fn write_cost(&self) -> WriteCost {
        self.shared.engine.write_cost()
    }

    fn corruptions(&self) -> u64 {
        self.shared.engine.corruptions()
    }

    fn write_error(&self) -> Option<EngineError> {
        self.shared.engine.write_error()
    }

    fn publish_metrics(&self) {
        self.shared.engine.publish_metrics();
    }

    fn directory(&self) -> Option<&Path> {
        self.shared.engine.directory()
    }

    fn damaged_files(&self) -> Vec<PathBuf> {
        self.shared.engine.damaged_files()
    }

    fn use_finalized_format(&self) {
        self.shared.engine.use_finalized_format();
    }

    fn is_compaction_behind(&self) -> bool {
        self.shared.engine.is_compaction_behind()
    }

    fn simulated(&self) -> Option<&dyn Simulated> {
        self.shared.engine.simulated()
    }
}

impl Snapshot for TrackedSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        if cf == Cf::Lock && self.has_no_locks { Ok(None) } else { self.inner.get(cf, key) }
    }

    fn iterator(&self, cf: Cf, options: IteratorOptions) -> Box<dyn EngineIterator> {
        if cf == Cf::Lock && self.has_no_locks {
            Box::new(NoEntries)
        } else {
            self.inner.iterator(cf, options)
        }
    }

    fn skip_deleted(&self, key: &[u8], direction: Direction, read_ts: TimeStamp) -> Option<Vec<u8>> {
        let skipped = self.shared.dead.skip(key, direction, read_ts, self.dead_epoch);
        skipped.or_else(|| self.inner.skip_deleted(key, direction, read_ts))
    }

    fn report_deleted(&self, start: &[u8], end: &[u8]) {
        self.inner.report_deleted(start, end);
        self.shared.report(start.to_vec()..end.to_vec());
    }
}
