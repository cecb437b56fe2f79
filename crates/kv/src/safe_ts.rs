//! Stale reads, and the timestamp up to which they are served.
//!
//! No version at or below `safe_ts` can appear any more, so reads there need neither note themselves nor look at locks.
//! It is found when somebody asks for a later one than the last that was found: a timestamp `T` of the placement driver
//! is taken and noted as a read, then all locks are looked at. Transactions that commit on this store's timestamp from
//! then on commit above `T`; those that commit on the driver's do so, too, unless their locks were there already. So
//! `safe_ts` is `T`, or lies before the oldest lock.
//!
//! A commit can take minutes. The store therefore asks the primary of an old transaction to commit above `T`, as a
//! reader would, and disregards its locks if it agrees.

use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use tidewater_codec::{Key, TimeStamp, mvcc::Lock};
use tidewater_proto::{StoreRequest, StoreResponse, StoreService, kvrpcpb, pdpb};
use tokio::time::{Duration, Instant, timeout};

use crate::{
    error::CommandError,
    mvcc::data_range,
    node::{Parts, current_ts},
};

/// A younger transaction is expected to finish soon, and is not pushed.
const PUSHED_AGE_MS_MIN: u64 = 1_000;
/// Only this many of the oldest transactions are pushed.
const PUSHES_MAX: usize = 32;
/// Stale reads wait for a push.
const PUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// What the node knows about stale reads.
pub(crate) struct SafeTs {
    parts: Parts,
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
        let (ts, arrivals, found) = Default::default();
        Self { parts: parts.clone(), ts, arrivals, found }
    }

    pub(crate) fn get(&self) -> u64 {
        // In this order: the timestamp was stored first.
        let arrivals = self.arrivals.load(Ordering::SeqCst);
        match arrivals == self.parts.regions.arrivals() {
            true => self.ts.load(Ordering::SeqCst),
            false => 0,
        }
    }

    pub(crate) async fn store_safe_ts(&self, node: &dyn StoreService) -> kvrpcpb::StoreSafeTsResponse {
        self.refresh(node, u64::MAX).await;
        kvrpcpb::StoreSafeTsResponse { safe_ts: self.get() }
    }

    /// Raises `safe_ts` if a read at `read_ts` needs that and the last time was not a moment ago.
    pub(crate) async fn refresh(&self, node: &dyn StoreService, read_ts: u64) {
        if read_ts <= self.get() {
            return;
        }
        let mut found = self.found.lock().await;
        let arrivals = self.parts.regions.arrivals();
        let is_outdated = self.arrivals.load(Ordering::SeqCst) != arrivals;
        let is_young = found.is_some_and(|found| found.elapsed() < self.parts.config.safe_ts_age_max);
        if read_ts <= self.get() || (is_young && !is_outdated) {
            return;
        }
        match current_ts(&*self.parts.pd).await {
            Ok(now) => match Box::pin(self.find(node, now)).await {
                Ok(safe) => {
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

    /// The highest timestamp up to `now` at or below which no version can appear.
    async fn find(&self, node: &dyn StoreService, now: TimeStamp) -> Result<TimeStamp, CommandError> {
        let Parts { scheduler, holders, .. } = &self.parts;
        // The order matters, see `concurrency`.
        scheduler.concurrency.note_read(now);
        let in_memory = scheduler.concurrency.oldest_lock().map(|start_ts| start_ts.0.prev());
        let (lower, upper) = data_range(b"", b"");
        let locks = holders.search(&*scheduler.engine, (&lower, &upper), &[])?.locks;
        let mut pushes = Vec::new();
        let mut safe = in_memory.map_or(now, |bound| bound.min(now));
        for (_, lock) in &locks {
            let is_old = lock.start_ts.0.physical_ms() + PUSHED_AGE_MS_MIN <= now.physical_ms();
            let can_be_pushed = !lock.min_commit_ts.is_zero() && lock.async_commit_secondaries.is_none();
            if is_old && can_be_pushed && pushes.len() < PUSHES_MAX {
                pushes.push(self.bound_of(node, lock, now));
            } else {
                safe = safe.min(lock.start_ts.0.prev());
            }
        }
        Ok(join_all(pushes).await.into_iter().fold(safe, TimeStamp::min))
    }

    /// A timestamp above which the lock becomes a version, if it ever does.
    async fn bound_of(&self, node: &dyn StoreService, lock: &Lock, now: TimeStamp) -> TimeStamp {
        let status = timeout(PUSH_TIMEOUT, self.push(node, lock, now)).await.ok().flatten();
        match status.filter(|status| status.error.is_none() && status.region_error.is_none()) {
            Some(status) if status.commit_version != 0 => TimeStamp::new(status.commit_version).prev(),
            Some(status) if status.action() == kvrpcpb::Action::MinCommitTsPushed => now,
            // It was rolled back.
            Some(status) if status.action() == kvrpcpb::Action::NoAction && status.lock_ttl == 0 => now,
            _ => lock.start_ts.0.prev(),
        }
    }

    /// The request has no current time, so it never rolls a transaction back.
    async fn push(
        &self,
        node: &dyn StoreService,
        lock: &Lock,
        now: TimeStamp,
    ) -> Option<kvrpcpb::CheckTxnStatusResponse> {
        let Parts { pd, links, store_id, .. } = &self.parts;
        let region_key = Key::new(&lock.primary[..]).encode().into_bytes().into();
        let found = pd.get_region(pdpb::GetRegionRequest { region_key, ..Default::default() }).await.ok()?;
        let region = found.region?;
        let leader = found.leader.or(region.peers.first().copied())?;
        let request = StoreRequest::CheckTxnStatus(kvrpcpb::CheckTxnStatusRequest {
            context: Some(kvrpcpb::Context {
                region_id: region.id,
                region_epoch: region.region_epoch,
                peer: Some(leader),
                ..Default::default()
            }),
            primary_key: lock.primary.clone().into(),
            lock_ts: lock.start_ts.into_inner(),
            caller_start_ts: now.into_inner(),
            verify_is_primary: true,
            ..Default::default()
        });
        let response = if leader.store_id == *store_id {
            node.call(request).await
        } else {
            let link = links.get(leader.store_id).await.ok()?;
            link.call(request).await.inspect_err(|_| links.forget(leader.store_id))
        };
        match response.ok()? {
            StoreResponse::CheckTxnStatus(status) => Some(status),
            _ => None,
        }
    }
}
