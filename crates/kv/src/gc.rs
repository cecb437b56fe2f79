//! Garbage collection: on request for a region, and for all regions when the safe point moves.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_proto::{PdService, metapb, pdpb};

use crate::{
    Durability, Engine, EngineError, WriteBatch, WriteCost,
    commands::gc::{GcKeys, find_garbage},
    error::CommandError,
    meta,
    mvcc::data_range,
    node::{Node, Parts},
    pins::{PinReader, Pins},
    region::{Region, RegionTable},
    scheduler::Scheduler,
};

/// Keys collected under one set of latches.
const KEYS_PER_BATCH: usize = 256;
/// Versions looked at before others get their turn.
const VERSIONS_PER_BATCH: usize = 20_000;
/// A background round pauses after a batch with little garbage, so that its search takes under a tenth of a core.
const SEARCH_PAUSE: Duration = Duration::from_millis(50);
/// Limits the delay of a round on a large store.
const ROUND_PAUSES_MAX: Duration = Duration::from_secs(180);

/// Collects garbage whenever the safe point has moved, until the node is gone.
pub(crate) async fn follow_safe_point(node: Weak<Node>, collector: Weak<Collector>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(collector) = collector.upgrade() else { return };
        match collector.pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await {
            Ok(answer) => collector.collect_all(&node, TimeStamp::new(answer.safe_point)).await,
            Err(error) => tracing::warn!(%error, "failed to get the GC safe point"),
        }
    }
}

pub(crate) struct Collector {
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    pub(crate) pins: PinReader,
    /// The last safe point for which all regions were collected.
    done: Mutex<TimeStamp>,
    /// The safe point in the engine, from which a lost PD is rebuilt. `None` in a standalone server.
    recorded: Option<tokio::sync::Mutex<TimeStamp>>,
    /// By region ID.
    passes: Mutex<BTreeMap<u64, Pass>>,
}

/// The last complete collection of a region.
struct Pass {
    region: Weak<Region>,
    safe_point: TimeStamp,
    /// The region's count of writes, if every key had a single version then.
    clean_at: Option<u64>,
}

impl Collector {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        let Parts { pd, scheduler, regions, .. } = parts.clone();
        let recorded = parts.links.has_peers().then(|| tokio::sync::Mutex::new(TimeStamp::ZERO));
        let (done, passes) = (Mutex::new(TimeStamp::ZERO), Mutex::default());
        Arc::new(Self { pd, scheduler, regions, pins: PinReader::new(parts), done, recorded, passes })
    }

    /// Makes a safe point durable before anything below it is deleted.
    async fn record(&self, safe_point: TimeStamp) -> Result<(), CommandError> {
        let Some(recorded) = &self.recorded else { return Ok(()) };
        let mut recorded = recorded.lock().await;
        if safe_point <= *recorded {
            return Ok(());
        }
        let write = move |engine: &dyn Engine| -> Result<(), CommandError> {
            let mut batch = WriteBatch::new();
            let highest = meta::collected_safe_point(engine)?.max(safe_point.into_inner());
            meta::put_collected_safe_point(&mut batch, highest);
            Ok(engine.write(batch, Durability::Sync)?)
        };
        self.off_thread(write).await?;
        *recorded = safe_point;
        Ok(())
    }

    fn last_pass_is(&self, region: &Arc<Region>, test: impl FnOnce(&Pass) -> bool) -> bool {
        self.passes
            .lock()
            .get(&region.id())
            .is_some_and(|pass| pass.region.as_ptr() == Arc::as_ptr(region) && test(pass))
    }

    /// Keeps work that waits for a disk off the threads that serve requests.
    async fn off_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Engine) -> Result<T, CommandError> + Send + 'static,
    ) -> Result<T, CommandError> {
        let engine = self.scheduler.engine.clone();
        if engine.write_cost() == WriteCost::Memory {
            return work(&*engine);
        }
        let finished = tokio::task::spawn_blocking(move || work(&*engine)).await;
        finished.map_err(|error| EngineError::Failed {
            operation: "collect garbage",
            reason: error.to_string(),
        })?
    }

    /// Returns the disk space of what has been collected in this store's replica.
    pub(crate) async fn compact(&self, region: &metapb::Region) -> Result<(), CommandError> {
        let (prefix, last) = data_range(&[], &[]);
        let lower = [&prefix[..], &region.start_key[..]].concat();
        let upper =
            if region.end_key.is_empty() { last } else { [&prefix[..], &region.end_key[..]].concat() };
        self.off_thread(move |engine| Ok(engine.compact_range(&lower, &upper)?)).await
    }

    async fn collect_all(&self, node: &Weak<Node>, safe_point: TimeStamp) {
        if safe_point <= *self.done.lock() {
            return;
        }
        // A store that leads no region still applies the deletions of others.
        if let Err(error) = self.record(safe_point).await {
            return tracing::warn!(%error, "failed to record the GC safe point");
        }
        let pins = {
            let Some(node) = node.upgrade() else { return };
            match self.pins.at(&*node, safe_point).await {
                Ok(pins) => pins,
                Err(error) => return tracing::warn!(%error, "garbage collection is postponed"),
            }
        };
        let (mut is_done, mut pauses_left) = (true, ROUND_PAUSES_MAX);
        self.passes.lock().retain(|_, pass| pass.region.strong_count() > 0);
        for region in self.regions.all() {
            // The SQL node that raised the safe point has usually requested this already.
            if self.last_pass_is(&region, |pass| pass.safe_point >= safe_point) {
                continue;
            }
            // One that was split or moved meanwhile keeps nobody else from it.
            if let Err(error) = self.collect_paced(&region, safe_point, &pins, &mut pauses_left).await {
                tracing::warn!(%error, region = region.id(), "garbage collection failed");
                is_done = false;
            }
        }
        if is_done {
            *self.done.lock() = safe_point;
        }
    }

    pub(crate) async fn collect(
        &self,
        node: &Node,
        region: &Arc<Region>,
        safe_point: TimeStamp,
    ) -> Result<usize, CommandError> {
        let mut pauses_left = Duration::ZERO;
        let pins = self.pins.at(node, safe_point).await?;
        self.collect_paced(region, safe_point, &pins, &mut pauses_left).await
    }

    async fn collect_paced(
        &self,
        region: &Arc<Region>,
        safe_point: TimeStamp,
        pins: &Arc<Pins>,
        pauses_left: &mut Duration,
    ) -> Result<usize, CommandError> {
        self.record(safe_point).await?;
        self.scheduler.concurrency.note_collection(safe_point);
        let mut clean_at = region.version.finished_writes();
        if clean_at.is_some() && self.last_pass_is(region, |pass| pass.clean_at == clean_at) {
            return Ok(0);
        }
        let started = tokio::time::Instant::now();
        let (mut lower, upper) = region.data_range();
        let mut deleted = 0;
        loop {
            // A new snapshot per batch: old ones keep deleted data alive.
            let (upper, pinned) = (upper.clone(), Arc::clone(pins));
            let search = move |engine: &dyn Engine| {
                find_garbage(
                    &engine.snapshot(),
                    &lower,
                    &upper,
                    safe_point,
                    &pinned,
                    KEYS_PER_BATCH,
                    VERSIONS_PER_BATCH,
                )
            };
            let garbage = self.off_thread(search).await?;
            clean_at = clean_at.filter(|_| garbage.keys.is_empty() && !garbage.has_recent);
            let is_sparse = garbage.keys.len() < KEYS_PER_BATCH;
            let mut command = GcKeys { keys: &garbage.keys, safe_point, pins, resume: None };
            while !command.keys.is_empty() {
                let collected = self.scheduler.run(region, &command).await?;
                deleted += collected.versions;
                (command.keys, command.resume) = (&command.keys[collected.finished_keys..], collected.resume);
            }
            match garbage.resume {
                Some(resume) => lower = resume,
                None => {
                    self.passes
                        .lock()
                        .insert(region.id(), Pass { region: Arc::downgrade(region), safe_point, clean_at });
                    metrics::counter!("tidewater_kv_gc_versions_deleted_total").increment(deleted as u64);
                    metrics::histogram!("tidewater_kv_gc_duration_seconds").record(started.elapsed());
                    return Ok(deleted);
                }
            }
            if is_sparse && let Some(rest) = pauses_left.checked_sub(SEARCH_PAUSE) {
                *pauses_left = rest;
                tokio::time::sleep(SEARCH_PAUSE).await;
            } else {
                tokio::task::yield_now().await;
            }
        }
    }
}
