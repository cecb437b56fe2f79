//! Garbage collection: on request for a region, and for all regions when the safe point moves.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_proto::{PdService, pdpb};

use crate::{
    commands::gc::{GcKeys, find_garbage},
    error::CommandError,
    node::Parts,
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
pub(crate) async fn follow_safe_point(collector: Weak<Collector>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(collector) = collector.upgrade() else { return };
        match collector.pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await {
            Ok(answer) => collector.collect_all(TimeStamp::new(answer.safe_point)).await,
            Err(error) => tracing::warn!(%error, "the safe point is not known"),
        }
    }
}

pub(crate) struct Collector {
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    /// The last safe point for which all regions were collected.
    done: Mutex<TimeStamp>,
}

impl Collector {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        let Parts { pd, scheduler, regions, .. } = parts.clone();
        Arc::new(Self { pd, scheduler, regions, done: Mutex::new(TimeStamp::ZERO) })
    }

    async fn collect_all(&self, safe_point: TimeStamp) {
        if safe_point <= *self.done.lock() {
            return;
        }
        let (mut is_done, mut pauses_left) = (true, ROUND_PAUSES_MAX);
        for region in self.regions.all() {
            // One that was split or moved meanwhile keeps nobody else from it.
            if let Err(error) = self.collect_paced(&region, safe_point, &mut pauses_left).await {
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
        region: &Arc<Region>,
        safe_point: TimeStamp,
    ) -> Result<usize, CommandError> {
        let mut pauses_left = Duration::ZERO;
        self.collect_paced(region, safe_point, &mut pauses_left).await
    }

    async fn collect_paced(
        &self,
        region: &Arc<Region>,
        safe_point: TimeStamp,
        pauses_left: &mut Duration,
    ) -> Result<usize, CommandError> {
        self.scheduler.concurrency.note_collection(safe_point);
        let started = tokio::time::Instant::now();
        let (mut lower, upper) = region.data_range();
        let mut deleted = 0;
        loop {
            // A new snapshot per batch: old ones keep deleted data alive.
            let snapshot = self.scheduler.engine.snapshot();
            let garbage =
                find_garbage(&snapshot, &lower, &upper, safe_point, KEYS_PER_BATCH, VERSIONS_PER_BATCH)?;
            drop(snapshot);
            let is_sparse = garbage.keys.len() < KEYS_PER_BATCH;
            let mut command = GcKeys { keys: &garbage.keys, safe_point, resume: None };
            while !command.keys.is_empty() {
                let collected = self.scheduler.run(region, &command).await?;
                deleted += collected.versions;
                (command.keys, command.resume) = (&command.keys[collected.finished_keys..], collected.resume);
            }
            match garbage.resume {
                Some(resume) => lower = resume,
                None => {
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
