//! The shared locks of a transaction.
//!
//! They exist only in the stores' memory, have no primary key and are never prewritten. Instead they are renewed region
//! by region, and *confirmed* once the commit timestamp is known, which fails if a lock was lost and another
//! transaction has taken the key. If one store holds all of them and leads all written regions, it confirms them during
//! the prewrites of a one-phase or asynchronous commit.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp};
use tidewater_proto::internal::command::{Claim, Confirm};
use tidewater_proto::kvrpcpb;
use tidewater_types::on_heap;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::commit::TwoPhase;
use super::held::{Held, HeldCursor, HeldLocks};
use super::lock::{LockOptions, ROUND_KEYS_MAX, millis, rollback_all, rollback_locks};
use super::{Transaction, ranges};
use crate::backoff::Backoff;
use crate::bounded_reads::KeyPages;
use crate::cluster::{Cluster, Sent};
use crate::grouping::{Batch, Done, Keyed};
use crate::key_error::{key, rolled_back};
use crate::spill::Spill;
use crate::{Isolation, TxnError};

/// Keys whose old and new values are compared at a time.
const CHECKED_KEYS_MAX: usize = 256;

/// Dropping it releases the locks in the background.
#[derive(Default)]
pub(super) struct SharedLocks {
    /// Keys that an optimistic transaction will lock at commit.
    deferred: HeldLocks,
    /// Present from the first request on, with the task that renews it.
    lease: Option<(Arc<Lease>, JoinHandle<()>)>,
}

struct Lease {
    cluster: Arc<Cluster>,
    start: StartTs,
    keys: Mutex<HeldLocks>,
}

/// A snapshot of the shared locks that a commit relies on, in key order.
pub(super) struct ClaimCursor(HeldCursor);

impl Iterator for ClaimCursor {
    type Item = Result<Claim, TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(|lock| lock.map(|(key, held)| claim(&key, &held)).transpose())
    }
}

impl ClaimCursor {
    fn next_batch(&mut self) -> Result<Option<Vec<Claim>>, TxnError> {
        let batch = self.take(ROUND_KEYS_MAX).collect::<Result<Vec<_>, _>>()?;
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }
}

fn claim(key: &Bytes, held: &Held) -> Option<Claim> {
    held.sure.then(|| Claim { key: key.clone(), locked_ts: held.conflict_ts.into_inner() })
}

impl SharedLocks {
    fn with_keys<T>(&self, act: impl FnOnce(&mut HeldLocks) -> T) -> Option<T> {
        self.lease.as_ref().map(|(lease, _)| act(&mut lease.keys.lock()))
    }

    pub(super) fn len(&self) -> usize {
        self.deferred.len() + self.with_keys(|keys| keys.len()).unwrap_or(0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn has_spilled(&self) -> bool {
        self.with_keys(|keys| keys.has_spilled()).unwrap_or(false)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.deferred.memory_bytes() + self.with_keys(|keys| keys.memory_bytes()).unwrap_or(0)
    }

    pub(super) fn holds(&self, key: &[u8]) -> Result<bool, TxnError> {
        self.with_keys(|keys| keys.is_sure(key)).unwrap_or(Ok(false))
    }

    pub(super) fn defer(&mut self, keys: Vec<Bytes>, spill: Option<&Arc<Spill>>) -> Result<(), TxnError> {
        self.deferred.add(keys, spill)
    }

    pub(super) fn take_deferred(&mut self) -> HeldCursor {
        std::mem::take(&mut self.deferred).into_cursor()
    }

    pub(super) fn make_room(&mut self, spill: Option<&Arc<Spill>>) -> Result<(), TxnError> {
        self.with_keys(|keys| keys.make_room(spill)).unwrap_or(Ok(()))
    }

    /// Notes keys before a request for them is sent, so that they are released whatever becomes of it.
    pub(super) fn request(&mut self, cluster: &Arc<Cluster>, start: StartTs, begun: Instant, keys: &[Bytes]) {
        let (lease, _) = self.lease.get_or_insert_with(|| {
            let lease = Arc::new(Lease { cluster: cluster.clone(), start, keys: Mutex::default() });
            (lease.clone(), tokio::spawn(lease.keep_alive(begun)))
        });
        let mut held = lease.keys.lock();
        keys.iter().for_each(|key| held.insert(key.clone(), Held::default()));
    }

    /// Records the outcome of a request: since when the key has a shared lock, if it has one.
    pub(super) fn settle(&mut self, key: Bytes, locked_ts: Option<TimeStamp>) {
        self.with_keys(|keys| match locked_ts {
            Some(conflict_ts) => keys.insert(key, Held { conflict_ts, ..Held::SURE }),
            None => keys.remove(&key),
        });
    }

    /// In key order; none if they have spilled, and then the commit has to use [`Self::claim_cursor`]. Upgraded keys
    /// are included: the shared lock may have been lost before the upgrade.
    pub(super) fn claims(&self) -> Vec<Claim> {
        let claims = |keys: &mut HeldLocks| match keys.has_spilled() {
            true => Vec::new(),
            false => keys.in_memory().iter().filter_map(|(key, held)| claim(key, held)).collect(),
        };
        self.with_keys(claims).unwrap_or_default()
    }

    pub(super) fn claim_cursor(&self) -> ClaimCursor {
        ClaimCursor(
            self.with_keys(|keys| keys.cursor()).unwrap_or_else(|| HeldLocks::default().into_cursor()),
        )
    }

    /// A one-phase commit has released the claimed locks.
    pub(super) fn forget_claims(&mut self) {
        self.with_keys(HeldLocks::clear_sure);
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
    async fn release(&self) {
        let locks = self.keys.lock().cursor();
        if let Err(error) = rollback_all(&self.cluster, self.start, TimeStamp::MAX, locks).await {
            tracing::warn!(start = %self.start, %error, "failed to release shared locks; they will expire");
        }
    }

    async fn keep_alive(self: Arc<Self>, begun: Instant) {
        let renew = || async {
            if let Err(error) = self.renew(begun).await {
                tracing::warn!(start = %self.start, %error, "failed to renew shared locks");
            }
            true
        };
        tokio::time::sleep(self.cluster.config.heart_beat_interval).await;
        on_heap(|| async { self.cluster.renew_periodically(self.start, begun, &|| Box::pin(renew())).await })
            .await;
    }

    /// A heartbeat renews all shared locks of its region. Its response concerns the primary lock and is irrelevant.
    async fn renew(&self, begun: Instant) -> Result<(), TxnError> {
        let cluster = &self.cluster;
        let mut backoff = cluster.backoff(cluster.config.heart_beat_interval / 2);
        let mut next = self.keys.lock().first_from(&Bytes::new())?;
        let mut result = Ok(());
        while let Some(key) = next.clone() {
            let region = cluster.locate(&key, &mut backoff).await?;
            let command = || kvrpcpb::TxnHeartBeatRequest {
                primary_lock: key.clone(),
                start_version: self.start.into_inner(),
                advise_lock_ttl: millis(begun.elapsed() + cluster.config.lock_ttl),
                ..Default::default()
            };
            match cluster.send(&region, &mut backoff, command).await {
                Ok(Sent::RegionChanged) => continue,
                Ok(Sent::Answer(_)) => {}
                // The locks in other regions must not expire because of this one.
                Err(error) => result = Err(error),
            }
            backoff = cluster.backoff(cluster.config.heart_beat_interval / 2);
            next = if region.end().is_empty() { None } else { self.keys.lock().first_from(region.end())? };
        }
        result
    }
}

impl Transaction {
    /// Takes exclusive locks over the shared ones, which exist only in memory.
    pub(super) async fn upgrade_shared_locks(&mut self) -> Result<(), TxnError> {
        let mut claims = self.shared.claim_cursor();
        while let Some(batch) = claims.next_batch()? {
            self.upgrade(batch).await?;
        }
        Ok(())
    }

    async fn upgrade(&mut self, claims: Vec<Claim>) -> Result<(), TxnError> {
        let keys: Vec<Key> =
            claims.iter().map(|claim| key(&claim.key)).filter(|key| !self.holds_lock(key)).collect();
        match self.lock_latest(&keys, &LockOptions::default()).await {
            // Another holder is preparing too. Letting it go first spares both a rollback.
            Err(TxnError::Deadlock { .. }) => {
                let shared = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
                rollback_locks(&self.cluster, self.start_ts, TimeStamp::MAX, shared).await?;
                self.lock_latest(&keys, &LockOptions::default()).await?
            }
            other => other?,
        };
        self.refresh_for_update_ts().await?;
        self.check_unchanged(claims).await
    }

    /// Fails if a key was written while its shared lock was released or lost.
    async fn check_unchanged(&self, mut claims: Vec<Claim>) -> Result<(), TxnError> {
        claims.sort_by_key(|claim| claim.locked_ts);
        let batches =
            claims.chunk_by(|a, b| a.locked_ts == b.locked_ts).flat_map(|same| same.chunks(CHECKED_KEYS_MAX));
        let batches: Vec<(StartTs, Vec<Key>)> = batches
            .map(|batch| {
                (StartTs::new(batch[0].locked_ts), batch.iter().map(|claim| key(&claim.key)).collect())
            })
            .collect();
        for (locked_ts, keys) in batches {
            let (keys, then) = (Vec::from_iter(&keys), self.snapshot_at(locked_ts, Isolation::ReadCommitted));
            let (mut rest, mut pages) = (&keys[..], KeyPages::default());
            while !rest.is_empty() {
                let before = pages.next(&then, rest).await?;
                let now = pages.next(&self.snapshot_for_update(), &rest[..before.len()]).await?;
                if !before.starts_with(&now) {
                    return Err(rolled_back(self.start_ts, "a shared lock was lost"));
                }
                rest = &rest[now.len()..];
            }
        }
        Ok(())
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

/// Confirms any number of shared locks up to a commit timestamp. All keys must be prewritten.
pub(super) async fn confirm_all(
    two_phase: &TwoPhase,
    mut claims: ClaimCursor,
    commit: CommitTs,
) -> Result<(), TxnError> {
    while let Some(batch) = claims.next_batch()? {
        two_phase.confirm(batch, commit).await?;
    }
    Ok(())
}

impl TwoPhase {
    /// A commit timestamp up to which all shared locks and ranges are confirmed. All keys must be prewritten.
    pub(super) async fn confirmed_commit_ts(&self) -> Result<CommitTs, TxnError> {
        let commit = self.next_commit_ts().await?;
        if !self.claims.is_empty() {
            on_heap(|| self.confirm(self.claims.clone(), commit)).await?;
        }
        if !self.range_claims.is_empty() {
            on_heap(|| ranges::confirm(&self.cluster, self.start, self.range_claims.clone(), commit)).await?;
        }
        Ok(commit)
    }

    async fn confirm(&self, claims: Vec<Claim>, commit: CommitTs) -> Result<(), TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        let batches = self.cluster.batches(claims, &mut backoff).await?;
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
