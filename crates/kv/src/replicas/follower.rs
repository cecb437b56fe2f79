//! Admits reads at followers and learners, once they have applied everything that the read may see.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use parking_lot::Mutex;
use tidewater_proto::{StoreRequest, StoreResponse, errorpb, kvrpcpb, metapb};
use tidewater_raft::Role;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::Replicas;
use super::closed_ts::{Admission, ClosedTs};
use super::read_indexes::{ReadIndexes, ScanScope};
use crate::{
    region::{Region, RegionError, not_leader},
    replica::Replica,
};

/// How long a read waits for the log.
const APPLY_PATIENCE: Duration = Duration::from_millis(500);

/// A learner waits longer, because its fallback is a scan of rows on the leader.
const LEARNER_APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a replica waits for the leader's read index.
const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(2);

/// A follower's region for one read.
#[derive(Clone)]
pub(crate) struct FollowerRead {
    pub region: Arc<Region>,
    replica: Arc<Replica>,
    /// The snapshots that had been installed when it began.
    rebuilds: u64,
    /// Nothing can appear at or below the read's timestamp, whatever locks say.
    pub is_stale: bool,
}

/// What a replica knows without leading.
#[derive(Default)]
pub(crate) struct FollowerView {
    /// The region as last read.
    region: Mutex<Option<Arc<Region>>>,
    /// One question at a time.
    safe: tokio::sync::Mutex<SafeUntil>,
    read_indexes: Mutex<ReadIndexes>,
    closed: Mutex<ClosedTs>,
}

/// Up to where a replica serves stale reads.
#[derive(Debug, Clone, Copy, Default)]
struct SafeUntil {
    /// The region's version when the leader said so.
    version: u64,
    ts: u64,
    /// The index that has to be applied.
    index: u64,
    asked: Option<Instant>,
}

impl FollowerRead {
    /// Makes the next read at this timestamp ask the leader for a new read index.
    pub(crate) fn forget_read_index(&self, read_ts: u64) {
        self.replica.follower.read_indexes.lock().forget(read_ts);
    }

    /// Whether the replica is still what it was when the read began.
    pub(crate) fn holds(&self) -> bool {
        let shape = self.replica.shape.lock();
        shape.rebuilds == self.rebuilds
            && !shape.is_damaged
            && shape.region.as_ref().and_then(|region| region.region_epoch) == self.region.meta.region_epoch
    }
}

pub(crate) fn not_ready(region_id: u64, reason: impl ToString) -> RegionError {
    let reason = reason.to_string();
    Box::new(errorpb::Error {
        message: reason.clone(),
        read_index_not_ready: Some(errorpb::ReadIndexNotReady { reason, region_id }),
        ..Default::default()
    })
}

impl Replicas {
    pub(crate) async fn admit(
        &self,
        replica: Arc<Replica>,
        context: &kvrpcpb::Context,
        read_ts: u64,
        ranges: Vec<kvrpcpb::KeyRange>,
    ) -> Result<FollowerRead, RegionError> {
        self.regions.check_cluster(context)?;
        let rebuilds = replica.shape.lock().rebuilds;
        let region = self.followed_region(&replica)?;
        self.regions.check_identity(&region, context)?;
        match context.stale_read {
            true => self.wait_until_safe(&replica, &region, read_ts).await?,
            false if replica.group.status().role == Role::Learner => {
                let index = self.shared_read_index(&replica, &region, read_ts, ranges).await?;
                wait_for_index(&replica, index).await?;
            }
            false => {
                let asked = self.ask_leader(&replica, &region, read_ts, ranges).await?;
                wait_for_index(&replica, asked.read_index).await?;
            }
        }
        Ok(FollowerRead { region, replica, rebuilds, is_stale: context.stale_read })
    }

    /// Admits a read whose timestamp is closed, without waiting. Repeated refusals have it closed in the background.
    pub(crate) fn admit_now(&self, context: &kvrpcpb::Context, read_ts: u64) -> Option<FollowerRead> {
        self.regions.check_cluster(context).ok()?;
        let replica =
            self.get(context.region_id).filter(|_| self.regions.get(context.region_id).is_none())?;
        let rebuilds = replica.shape.lock().rebuilds;
        let region = self.followed_region(&replica).ok()?;
        self.regions.check_identity(&region, context).ok()?;
        let admission = replica.follower.closed.lock().admit(version_of(&region), read_ts);
        match admission {
            Admission::Serve => return Some(FollowerRead { region, replica, rebuilds, is_stale: false }),
            Admission::Refuse => {}
            Admission::RefuseAndClose => {
                let replicas = self.this.clone();
                // The compute threads have a low priority, but a direct caller need not have a runtime.
                Handle::try_current().unwrap_or_else(|_| self.compute.clone()).spawn(async move {
                    let next = || replica.follower.closed.lock().next();
                    while let Some((ts, replicas)) = next().zip(replicas.upgrade()) {
                        if let Err(error) = replicas.close_timestamp(&replica, ts).await {
                            tracing::debug!(
                                region = region.id(),
                                error.message,
                                "failed to close a timestamp"
                            );
                        }
                    }
                });
            }
        }
        None
    }

    async fn close_timestamp(&self, replica: &Replica, ts: u64) -> Result<(), RegionError> {
        let region = self.followed_region(replica)?;
        let (start, end) = region.clamp(&[], &[]);
        let all_keys = kvrpcpb::KeyRange { start_key: start.to_vec().into(), end_key: end.to_vec().into() };
        let answer = self.ask_leader(replica, &region, ts, vec![all_keys]).await?;
        wait_for_index(replica, answer.read_index).await?;
        replica.follower.closed.lock().close(version_of(&region), ts);
        Ok(())
    }

    /// Waits until the followers and learners in these ranges have applied what their leaders have. It gives up on
    /// those that cannot serve a read.
    pub(crate) async fn catch_up(&self, ranges: &[metapb::Region]) {
        let replicas = ranges.iter().flat_map(|range| self.overlapping(range));
        let following = replicas.filter(|replica| self.regions.get(replica.group.id()).is_none());
        let waits: Vec<_> = following.map(|replica| self.catch_up_with_leader(replica)).collect();
        join_all(waits).await;
    }

    async fn catch_up_with_leader(&self, replica: Arc<Replica>) -> Result<(), RegionError> {
        let region = self.followed_region(&replica)?;
        // Timestamp zero would ask for the safe timestamp too.
        let answer = self.ask_leader(&replica, &region, 1, Vec::new()).await?;
        wait_for_index(&replica, answer.read_index).await
    }

    /// The region of a replica, as applied.
    fn followed_region(&self, replica: &Replica) -> Result<Arc<Region>, RegionError> {
        let region_id = replica.group.id();
        let (meta, is_merging) = {
            let shape = replica.shape.lock();
            (shape.region.clone().filter(|_| !shape.is_damaged), shape.merging_into.is_some())
        };
        let meta = meta
            .filter(|_| !is_merging)
            .ok_or_else(|| not_ready(region_id, "the replica is uninitialized, damaged or merging"))?;
        let mut known = replica.follower.region.lock();
        match &*known {
            Some(region) if region.meta.region_epoch == meta.region_epoch => Ok(region.clone()),
            _ => {
                let region = Region::new(meta, self.store_id).map_err(|error| not_ready(region_id, error))?;
                Ok(known.insert(Arc::new(region)).clone())
            }
        }
    }

    /// Learners serve long scans, of which only the first page needs to ask the leader.
    async fn shared_read_index(
        &self,
        replica: &Replica,
        region: &Region,
        read_ts: u64,
        ranges: Vec<kvrpcpb::KeyRange>,
    ) -> Result<u64, RegionError> {
        let scope = ScanScope { region_version: version_of(region), read_ts, ranges };
        if let Some(index) = replica.follower.read_indexes.lock().find(&scope) {
            return Ok(index);
        }
        let index = self.ask_leader(replica, region, read_ts, scope.ranges.clone()).await?.read_index;
        replica.follower.read_indexes.lock().insert(scope, index);
        Ok(index)
    }

    async fn ask_leader(
        &self,
        replica: &Replica,
        region: &Region,
        start_ts: u64,
        ranges: Vec<kvrpcpb::KeyRange>,
    ) -> Result<kvrpcpb::ReadIndexResponse, RegionError> {
        let leader = replica.group.status().leader;
        let leader = region.meta.peers.iter().find(|peer| Some(peer.id) == leader);
        let leader = leader.ok_or_else(|| not_leader(region.id(), None))?;
        let context = kvrpcpb::Context {
            region_id: region.id(),
            region_epoch: region.meta.region_epoch,
            peer: Some(*leader),
            ..Default::default()
        };
        let request = kvrpcpb::ReadIndexRequest { context: Some(context), start_ts, ranges };
        let link = self.links.get(leader.store_id).await.map_err(|error| not_ready(region.id(), error))?;
        let response = timeout(READ_INDEX_TIMEOUT, link.call(StoreRequest::ReadIndex(request))).await;
        match response.map_err(|_| not_ready(region.id(), "the read index request timed out"))? {
            Ok(StoreResponse::ReadIndex(answer)) => match (answer.region_error, &answer.locked) {
                (Some(error), _) => Err(Box::new(error)),
                (None, Some(_)) => Err(not_ready(region.id(), "a commit is in progress on the leader")),
                (None, None) => Ok(kvrpcpb::ReadIndexResponse { region_error: None, ..answer }),
            },
            Ok(_) => Err(not_ready(region.id(), "unexpected response from the leader")),
            Err(error) => Err(not_ready(region.id(), error)),
        }
    }

    /// Waits until this replica can tell everything up to a timestamp, or knows that it cannot for now.
    async fn wait_until_safe(
        &self,
        replica: &Replica,
        region: &Region,
        read_ts: u64,
    ) -> Result<(), RegionError> {
        let version = version_of(region);
        let mut safe = replica.follower.safe.lock().await;
        let is_safe = |safe: &SafeUntil| safe.version == version && read_ts <= safe.ts;
        let is_due = safe.asked.is_none_or(|asked| asked.elapsed() >= self.config.safe_ts_age_max);
        if !is_safe(&safe) && (is_due || safe.version != version) {
            safe.asked = Some(Instant::now());
            let answer = self.ask_leader(replica, region, 0, Vec::new()).await?;
            *safe = SafeUntil { version, ts: answer.safe_ts, index: answer.read_index, ..*safe };
        }
        if !is_safe(&safe) {
            return Err(Box::new(errorpb::Error {
                message: format!("stale reads are served up to {}, not at {read_ts}", safe.ts),
                data_is_not_ready: Some(errorpb::DataIsNotReady {
                    region_id: region.id(),
                    peer_id: region.peer.id,
                    safe_ts: safe.ts,
                }),
                ..Default::default()
            }));
        }
        let index = safe.index;
        drop(safe);
        wait_for_index(replica, index).await
    }
}

fn version_of(region: &Region) -> u64 {
    region.meta.region_epoch.map_or(0, |epoch| epoch.version)
}

async fn wait_for_index(replica: &Replica, index: u64) -> Result<(), RegionError> {
    let is_learner = replica.group.status().role == Role::Learner;
    let limit = if is_learner { LEARNER_APPLY_TIMEOUT } else { APPLY_PATIENCE };
    match timeout(limit, replica.group.wait_applied(index)).await {
        Ok(()) => Ok(()),
        Err(_) => Err(not_ready(
            replica.group.id(),
            format!("timed out waiting for the replica to apply entry {index}"),
        )),
    }
}
