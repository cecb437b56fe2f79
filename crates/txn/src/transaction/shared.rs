//! The shared locks of a transaction.
//!
//! They exist only in the stores' memory, have no primary key and are never prewritten. Instead they are renewed region
//! by region, and *confirmed* once the commit timestamp is known, which fails if a lock was lost and another
//! transaction has taken the key. Async commit has no such moment, so it is not used. A lone store confirms the locks
//! as part of a one-phase commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::{CommitTs, StartTs, TimeStamp};
use tidewater_proto::internal::command::{Claim, Confirm};
use tidewater_proto::kvrpcpb;
use tidewater_types::on_heap;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::commit::TwoPhase;
use super::lock::{millis, rollback_locks};
use super::ranges;
use crate::TxnError;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Sent};
use crate::grouping::{Batch, Done, Keyed};
use crate::key_error::rolled_back;

/// Dropping it releases the locks in the background.
#[derive(Default)]
pub(super) struct SharedLocks {
    /// Keys that an optimistic transaction will lock at commit.
    deferred: BTreeSet<Bytes>,
    /// Present from the first request on, with the task that renews it.
    lease: Option<(Arc<Lease>, JoinHandle<()>)>,
}

struct Lease {
    cluster: Arc<Cluster>,
    start: StartTs,
    /// Since when each key is locked; `None` while the outcome of its request is unknown.
    keys: Mutex<BTreeMap<Bytes, Option<TimeStamp>>>,
}

impl SharedLocks {
    pub(super) fn is_empty(&self) -> bool {
        self.deferred.is_empty() && self.lease.as_ref().is_none_or(|(lease, _)| lease.keys.lock().is_empty())
    }

    pub(super) fn holds(&self, key: &[u8]) -> bool {
        self.lease.as_ref().is_some_and(|(lease, _)| matches!(lease.keys.lock().get(key), Some(Some(_))))
    }

    pub(super) fn defer(&mut self, keys: Vec<Bytes>) {
        self.deferred.extend(keys);
    }

    pub(super) fn take_deferred(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.deferred).into_iter().collect()
    }

    /// Notes keys before a request for them is sent, so that they are released whatever becomes of it.
    pub(super) fn request(&mut self, cluster: &Arc<Cluster>, start: StartTs, begun: Instant, keys: &[Bytes]) {
        let (lease, _) = self.lease.get_or_insert_with(|| {
            let lease = Arc::new(Lease { cluster: cluster.clone(), start, keys: Mutex::default() });
            (lease.clone(), tokio::spawn(lease.keep_alive(begun)))
        });
        lease.keys.lock().extend(keys.iter().map(|key| (key.clone(), None)));
    }

    /// Records the outcome of a request: since when the key has a shared lock, if it has one.
    pub(super) fn settle(&mut self, key: Bytes, locked_ts: Option<TimeStamp>) {
        let Some((lease, _)) = &self.lease else { return };
        match locked_ts {
            Some(_) => lease.keys.lock().insert(key, locked_ts),
            None => lease.keys.lock().remove(&key),
        };
    }

    /// In key order. Upgraded keys are included: the shared lock may have been lost before the upgrade.
    pub(super) fn claims(&self) -> Vec<Claim> {
        let Some((lease, _)) = &self.lease else { return Vec::new() };
        lease
            .keys
            .lock()
            .iter()
            .filter_map(|(key, ts)| Some(Claim { key: key.clone(), locked_ts: (*ts)?.into_inner() }))
            .collect()
    }

    /// A one-phase commit has released the claimed locks.
    pub(super) fn forget_claims(&mut self) {
        if let Some((lease, _)) = &self.lease {
            lease.keys.lock().retain(|_, locked_ts| locked_ts.is_none());
        }
    }

    pub(super) async fn release(&mut self) {
        let Some((lease, renewal)) = &self.lease else { return };
        renewal.abort();
        on_heap(|| lease.release()).await;
        self.lease = None;
    }
}

impl Drop for SharedLocks {
    fn drop(&mut self) {
        let Some((lease, renewal)) = self.lease.take() else { return };
        renewal.abort();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { lease.release().await });
        }
    }
}

impl Lease {
    fn keys(&self) -> Vec<Bytes> {
        self.keys.lock().keys().cloned().collect()
    }

    async fn release(&self) {
        if let Err(error) = rollback_locks(&self.cluster, self.start, TimeStamp::MAX, self.keys()).await {
            tracing::warn!(start = %self.start, %error, "failed to release shared locks; they will expire");
        }
    }

    async fn keep_alive(self: Arc<Self>, begun: Instant) {
        let config = &self.cluster.config;
        while begun.elapsed() <= config.lifetime_max {
            tokio::time::sleep(config.heart_beat_interval).await;
            if let Err(error) = on_heap(|| self.renew(begun)).await {
                tracing::warn!(start = %self.start, %error, "failed to renew shared locks");
            }
        }
    }

    /// A heartbeat renews all shared locks of its region. Its response concerns the primary lock and is irrelevant.
    async fn renew(&self, begun: Instant) -> Result<(), TxnError> {
        let cluster = &self.cluster;
        let mut backoff = cluster.backoff(cluster.config.heart_beat_interval / 2);
        let batches = cluster.batches(self.keys(), &mut backoff).await?;
        let renew = |batch: Batch<Bytes>, mut backoff: Backoff| async move {
            let command = || kvrpcpb::TxnHeartBeatRequest {
                primary_lock: batch.items[0].clone(),
                start_version: self.start.into_inner(),
                advise_lock_ttl: millis(begun.elapsed() + cluster.config.lock_ttl),
                ..Default::default()
            };
            let sent = cluster.send(&batch.region, &mut backoff, command).await;
            let done = sent.map(|sent| match sent {
                Sent::Answer(_) => Done::Answer(()),
                Sent::RegionChanged => Done::Again(batch.items),
            });
            (done, backoff)
        };
        cluster.for_each_batch(batches, &mut backoff, renew).await.map(drop)
    }
}

impl Keyed for Claim {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn bytes(&self) -> usize {
        self.key.len()
    }
}

impl TwoPhase {
    /// A commit timestamp up to which all shared locks and ranges are confirmed. All keys must be prewritten.
    pub(super) async fn confirmed_commit_ts(&self) -> Result<CommitTs, TxnError> {
        let commit = self.next_commit_ts().await?;
        if !self.claims.is_empty() {
            on_heap(|| self.confirm(commit)).await?;
        }
        if !self.range_claims.is_empty() {
            on_heap(|| ranges::confirm(&self.cluster, self.start, self.range_claims.clone(), commit)).await?;
        }
        Ok(commit)
    }

    async fn confirm(&self, commit: CommitTs) -> Result<(), TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        let batches = self.cluster.batches(self.claims.clone(), &mut backoff).await?;
        let confirm = |batch: Batch<Claim>, mut backoff: Backoff| async move {
            let command = || Confirm {
                context: Default::default(),
                claims: batch.items.to_vec(),
                start_ts: self.start.into_inner(),
                commit_ts: commit.into_inner(),
                primary: self.primary.clone(),
                for_update_ts: self.for_update_ts.into_inner(),
                ttl_ms: millis(self.begun.elapsed() + self.cluster.config.lock_ttl),
            };
            let result = match self.cluster.send(&batch.region, &mut backoff, command).await {
                Ok(Sent::RegionChanged) => Ok(Done::Again(batch.items)),
                Ok(Sent::Answer(outcome)) => outcome.map(Done::Answer).map_err(|refusal| {
                    tracing::debug!(start = %self.start, ?refusal, "failed to confirm shared locks");
                    rolled_back(self.start, "a shared lock was lost")
                }),
                Err(error) => Err(error),
            };
            (result, backoff)
        };
        self.cluster.for_each_batch(batches, &mut backoff, confirm).await.map(drop)
    }
}
