//! Stale reads, and the timestamp up to which they are served.
//!
//! No version at or below `safe_ts` can appear any more, so reads there need neither note themselves nor look at locks.
//! It is found when somebody asks for a later one than the last that was found: a timestamp `T` of the placement driver
//! is taken and noted as a read, then all locks are looked at. Transactions that commit on this store's timestamp from
//! then on commit above `T`; those that commit on the driver's do so, too, unless their locks were there already. So
//! `safe_ts` is `T`, or lies before the oldest lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidewater_codec::{
    StartTs, TimeStamp,
    mvcc::{Lock, LockType},
};
use tidewater_proto::{PdService, StoreRequest, kvrpcpb};
use tokio::time::{Duration, Instant};

use crate::{
    Cf, IteratorOptions,
    error::CommandError,
    mvcc::data_range,
    node::{Parts, current_ts},
    region::RegionTable,
    scheduler::Scheduler,
};

/// What the node knows about stale reads.
pub(crate) struct SafeTs {
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    age_max: Duration,
    ts: AtomicU64,
    /// The arrivals of regions until then: later ones may have brought older locks.
    arrivals: AtomicU64,
    /// When it was found; one search at a time.
    found: tokio::sync::Mutex<Option<Instant>>,
}

pub(crate) fn is_stale(context: Option<&kvrpcpb::Context>) -> bool {
    context.is_some_and(|context| context.stale_read)
}

/// The timestamp of a stale read.
pub(crate) fn stale_read_ts(request: &StoreRequest) -> Option<u64> {
    let (context, read_ts) = match request {
        StoreRequest::Get(request) => (&request.context, request.version),
        StoreRequest::BatchGet(request) => (&request.context, request.version),
        StoreRequest::Scan(request) => (&request.context, request.version),
        StoreRequest::Coprocessor(request) => (&request.context, request.start_ts),
        _ => return None,
    };
    is_stale(context.as_ref()).then_some(read_ts)
}

impl SafeTs {
    pub(crate) fn new(parts: &Parts) -> Self {
        let Parts { config, pd, scheduler, regions, .. } = parts.clone();
        let (ts, arrivals, found) = Default::default();
        Self { pd, scheduler, regions, age_max: config.safe_ts_age_max, ts, arrivals, found }
    }

    pub(crate) fn get(&self) -> u64 {
        // In this order: the timestamp was stored first.
        let arrivals = self.arrivals.load(Ordering::SeqCst);
        match arrivals == self.regions.arrivals() {
            true => self.ts.load(Ordering::SeqCst),
            false => 0,
        }
    }

    pub(crate) async fn store_safe_ts(&self) -> kvrpcpb::StoreSafeTsResponse {
        self.refresh(u64::MAX).await;
        kvrpcpb::StoreSafeTsResponse { safe_ts: self.get() }
    }

    /// Raises `safe_ts` if a read at `read_ts` needs that and the last time was not a moment ago.
    pub(crate) async fn refresh(&self, read_ts: u64) {
        if read_ts <= self.get() {
            return;
        }
        let mut found = self.found.lock().await;
        let arrivals = self.regions.arrivals();
        let is_outdated = self.arrivals.load(Ordering::SeqCst) != arrivals;
        let is_young = found.is_some_and(|found| found.elapsed() < self.age_max);
        if read_ts <= self.get() || (is_young && !is_outdated) {
            return;
        }
        match current_ts(&*self.pd).await {
            Ok(now) => match self.oldest_lock_after(now) {
                Ok(oldest) => {
                    let safe = oldest.map_or(now, |oldest| oldest.0.prev()).min(now);
                    let known = if is_outdated { 0 } else { self.ts.load(Ordering::SeqCst) };
                    self.ts.store(known.max(safe.into_inner()), Ordering::SeqCst);
                    self.arrivals.store(arrivals, Ordering::SeqCst);
                    *found = Some(Instant::now());
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to read locks; the safe timestamp for stale reads cannot advance")
                }
            },
            Err(error) => {
                tracing::warn!(%error, "failed to get a timestamp; the safe timestamp for stale reads cannot advance")
            }
        }
    }

    /// The start of the oldest transaction that may still commit at or below `now`.
    fn oldest_lock_after(&self, now: TimeStamp) -> Result<Option<StartTs>, CommandError> {
        // The order matters, see `concurrency`.
        self.scheduler.concurrency.note_read(now);
        let mut oldest = self.scheduler.concurrency.oldest_lock();
        let (lower, upper) = data_range(b"", b"");
        let options = IteratorOptions::range(lower.clone(), Some(upper));
        let mut locks = self.scheduler.engine.snapshot().iterator(Cf::Lock, options);
        let mut valid = locks.seek(&lower)?;
        while valid {
            let lock = Lock::decode(locks.value())?;
            if matches!(lock.lock_type, LockType::Put | LockType::Delete) {
                oldest = Some(oldest.map_or(lock.start_ts, |oldest| oldest.min(lock.start_ts)));
            }
            valid = locks.next()?;
        }
        Ok(oldest)
    }
}
