//! Garbage collection: on request for a region, and in the background for all regions when the safe point moves.

mod pace;
mod search;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_proto::{PdError, PdService, metapb, pdpb};
use tokio::{sync::Notify, time::Instant};

pub(crate) use self::pace::Activity;
use self::{
    pace::{Pass, Pauses},
    search::Search,
};
use crate::{
    Durability, Engine, EngineError, WriteBatch, WriteCost,
    commands::gc::GcKeys,
    error::CommandError,
    meta,
    mvcc::data_range,
    node::{Node, Parts},
    pins::{PinReader, Pins},
    region::{Region, RegionTable},
    scheduler::Scheduler,
};

/// How often a round lists the regions, which split and move while it runs.
const LISTINGS_PER_ROUND: usize = 3;

/// PD publishes a safe point before any store collects up to it.
pub(crate) async fn current_safe_point(pd: &dyn PdService) -> Result<TimeStamp, PdError> {
    let answer = pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await?;
    Ok(TimeStamp::new(answer.safe_point))
}

/// Collects garbage whenever the safe point has moved, until the node is gone.
pub(crate) async fn follow_safe_point(node: Weak<Node>, collector: Weak<Collector>, interval: Duration) {
    let wake = Arc::new(Notify::new());
    if let Some(collector) = collector.upgrade() {
        *collector.wake.lock() = Arc::downgrade(&wake);
    }
    loop {
        let _ = tokio::time::timeout(interval, wake.notified()).await;
        let Some(collector) = collector.upgrade() else { return };
        match current_safe_point(&*collector.pd).await {
            Ok(safe_point) => collector.collect_all(&node, safe_point).await,
            Err(error) => tracing::warn!(%error, "failed to get the GC safe point"),
        }
    }
}

pub(crate) struct Collector {
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    pub(crate) pins: PinReader,
    pub(crate) activity: Activity,
    /// Starts a background round, if the store runs them.
    wake: Mutex<Weak<Notify>>,
    /// The highest safe point of a deferred request. A round with a lower one is late, and no longer pauses.
    wanted: Mutex<TimeStamp>,
    /// The safe point of the last complete round.
    done: Mutex<TimeStamp>,
    /// The safe point in the engine, from which a lost PD is rebuilt. `None` in a standalone server.
    recorded: Option<tokio::sync::Mutex<TimeStamp>>,
    /// By region ID.
    passes: Mutex<BTreeMap<u64, (Weak<Region>, Pass)>>,
}

impl Collector {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        let Parts { pd, scheduler, regions, .. } = parts.clone();
        Arc::new(Self {
            pd,
            scheduler,
            regions,
            pins: PinReader::new(parts),
            activity: Activity::default(),
            wake: Mutex::default(),
            wanted: Mutex::new(TimeStamp::ZERO),
            done: Mutex::new(TimeStamp::ZERO),
            recorded: parts.links.has_peers().then(|| tokio::sync::Mutex::new(TimeStamp::ZERO)),
            passes: Mutex::default(),
        })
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

    fn last_pass(&self, region: &Arc<Region>) -> Option<Pass> {
        let passes = self.passes.lock();
        passes.get(&region.id()).filter(|(of, _)| of.as_ptr() == Arc::as_ptr(region)).map(|(_, pass)| *pass)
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

    /// Leaves the collection to a background round. Returns false if the store runs none.
    pub(crate) fn defer(&self, safe_point: TimeStamp) -> bool {
        let Some(wake) = self.wake.lock().upgrade() else { return false };
        let mut wanted = self.wanted.lock();
        if safe_point > *wanted {
            *wanted = safe_point;
            wake.notify_one();
        }
        true
    }

    async fn collect_all(&self, node: &Weak<Node>, safe_point: TimeStamp) {
        let previous = *self.done.lock();
        if safe_point <= previous {
            return;
        }
        let result = match self.round(node, safe_point, Pauses::between(previous, safe_point)).await {
            Ok(()) => {
                *self.done.lock() = safe_point;
                "ok"
            }
            Err(Unfinished::RegionsChanged) => return,
            Err(Unfinished::Failed) => "error",
        };
        metrics::counter!("tidewater_kv_gc_rounds_total", "result" => result).increment(1);
    }

    async fn round(
        &self,
        node: &Weak<Node>,
        safe_point: TimeStamp,
        mut pauses: Pauses,
    ) -> Result<(), Unfinished> {
        // A store that leads no region still applies the deletions of others.
        self.scheduler.concurrency.note_collection(safe_point);
        self.record(safe_point).await.map_err(|error| {
            tracing::warn!(%error, "failed to record the GC safe point");
            Unfinished::Failed
        })?;
        let pins = {
            let node = node.upgrade().ok_or(Unfinished::RegionsChanged)?;
            self.pins.at(&*node, safe_point).await.map_err(|error| {
                tracing::warn!(%error, "garbage collection is postponed");
                Unfinished::Failed
            })?
        };
        self.passes.lock().retain(|_, (region, _)| region.strong_count() > 0);
        for _ in 1..LISTINGS_PER_ROUND {
            match self.collect_outdated(safe_point, &pins, &mut pauses).await {
                Err(Unfinished::RegionsChanged) => {}
                result => return result,
            }
        }
        self.collect_outdated(safe_point, &pins, &mut pauses).await
    }

    async fn collect_outdated(
        &self,
        safe_point: TimeStamp,
        pins: &Arc<Pins>,
        pauses: &mut Pauses,
    ) -> Result<(), Unfinished> {
        let mut unfinished = None;
        for region in self.regions.all() {
            if !region.is_current() {
                unfinished = unfinished.max(Some(Unfinished::RegionsChanged));
                continue;
            }
            let records = region.version.written_records();
            if self.last_pass(&region).is_some_and(|pass| !pass.is_outdated(records, safe_point)) {
                continue;
            }
            let Err(error) = self.collect_region(&region, safe_point, pins, Some(pauses)).await else {
                continue;
            };
            let reason = if matches!(error, CommandError::Region(_)) {
                Unfinished::RegionsChanged
            } else {
                tracing::warn!(%error, region = region.id(), "garbage collection failed");
                Unfinished::Failed
            };
            unfinished = unfinished.max(Some(reason));
        }
        unfinished.map_or(Ok(()), Err)
    }

    /// Collects all garbage of a region, at full speed.
    pub(crate) async fn collect(
        &self,
        node: &Node,
        region: &Arc<Region>,
        safe_point: TimeStamp,
    ) -> Result<(), CommandError> {
        let pins = self.pins.at(node, safe_point).await?;
        self.collect_region(region, safe_point, &pins, None).await
    }

    async fn collect_region(
        &self,
        region: &Arc<Region>,
        safe_point: TimeStamp,
        pins: &Arc<Pins>,
        mut pauses: Option<&mut Pauses>,
    ) -> Result<(), CommandError> {
        self.record(safe_point).await?;
        self.scheduler.concurrency.note_collection(safe_point);
        let records_before = region.version.written_records();
        if self.last_pass(region).is_some_and(|pass| pass.changes(records_before) == 0) {
            return Ok(());
        }
        // Such a write is counted, but the search may not see it.
        let is_writing = !region.version.is_quiet();
        let (started, mut search) =
            (Instant::now(), Search::new(region.data_range(), safe_point, pins.clone()));
        while !search.is_finished() {
            self.activity.take();
            let (batch_started, garbage_before) = (Instant::now(), search.counts.garbage);
            let step = move |engine: &dyn Engine| Ok((search.next_batch(&*engine.snapshot())?, search));
            let garbage;
            (garbage, search) = self.off_thread(step).await?;
            if !garbage.is_empty() {
                self.scheduler.run(region, &GcKeys { garbage: &garbage, pins }).await?;
                let deleted = search.counts.garbage - garbage_before;
                metrics::counter!("tidewater_kv_gc_versions_deleted_total").increment(deleted);
            }
            let is_late = *self.wanted.lock() > safe_point;
            match pauses.as_deref_mut().filter(|_| self.activity.take() && !is_late) {
                Some(pauses) => tokio::time::sleep(pauses.after(batch_started.elapsed())).await,
                None => tokio::task::yield_now().await,
            }
        }
        let mut counts = search.counts;
        counts.undecided = counts.undecided.saturating_add(is_writing.into());
        let pass = Pass { safe_point, counts, records_before };
        self.passes.lock().insert(region.id(), (Arc::downgrade(region), pass));
        metrics::histogram!("tidewater_kv_gc_duration_seconds").record(started.elapsed());
        Ok(())
    }
}

/// Why a round has left regions out. The next poll starts another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Unfinished {
    RegionsChanged,
    Failed,
}
