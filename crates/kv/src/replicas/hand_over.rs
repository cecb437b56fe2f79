//! Giving the leadership of regions to other stores, with what only a leader knows.
//!
//! Pessimistic locks are in the leader's memory. Before it hands over it writes them into the log
//! ([`crate::replica::HandedLocks`]). From the moment they are gathered until somebody else leads, no command begins in
//! the region, and nobody writes the locked keys: what is in the log is true when another one begins to serve. TiKV
//! makes ordinary locks of them, which then have to be removed one by one.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidewater_raft::{Group, GroupError};
use tokio::time::{Instant, sleep, timeout};

use super::Replicas;
use crate::{
    latch::LatchGuard,
    meta,
    mvcc::DataKey,
    range_locks::Span,
    region::Region,
    replica::{Lead, encode_locks, encode_no_locks},
    replication::propose,
};

/// A member that has been silent for this long does not count when a change needs a majority.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Between looks at whether others lead what was handed over.
const HAND_OVER_LOOK: Duration = Duration::from_millis(100);
/// Whoever takes a region over may be this many entries behind.
const SUCCESSOR_LAG: u64 = 64;
/// How long the locks may take to get into the log. The region is not served meanwhile; without them it costs its
/// transactions a retry.
const LOCKS_PATIENCE: Duration = Duration::from_millis(300);
/// Locks that are handed over, at most.
const LOCKS_MAX: usize = 16_384;

/// A voter that is alive and has nearly everything.
pub(super) fn successor(group: &Group) -> Option<u64> {
    let members = group.status().membership;
    let silent = group.silent_members(SILENCE_MAX);
    members.members.keys().copied().find(|peer| {
        *peer != group.peer_id()
            && members.is_voter(*peer)
            && group.is_caught_up(*peer, SUCCESSOR_LAG)
            && !silent.iter().any(|(silent, _)| silent == peer)
    })
}

fn span_of(region: &Region) -> Span {
    let (lower, upper) = region.data_range();
    DataKey::from_engine(&lower)..DataKey::from_engine(&upper)
}

/// Lets no command begin in a region for as long as this lives.
struct Pause(Arc<Region>);

impl Pause {
    /// `None` of a region that is closed already, and stays so.
    fn begin(region: &Arc<Region>) -> Option<Self> {
        region.is_open().then(|| {
            region.close();
            Self(region.clone())
        })
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.open();
    }
}

impl Replicas {
    /// Hands the leadership of a region to another one of its members: the only way to do so.
    ///
    /// # Errors
    /// See [`Group::transfer_leader`].
    pub(crate) async fn transfer_region(&self, group: &Group, peer_id: u64) -> Result<(), GroupError> {
        let served = self.regions.get(group.id()).and_then(|region| Some((region.lead.clone()?, region)));
        let Some((lead, region)) = served.filter(|(lead, _)| lead.may_read()) else {
            return group.transfer_leader(peer_id).await;
        };
        let _pause = Pause::begin(&region);
        let _latches = timeout(LOCKS_PATIENCE, self.hand_locks_over(&region, &lead)).await;
        let result = group.transfer_leader(peer_id).await;
        // This store remains the leader, and its scans drop inherited intentions without a log entry.
        if result.is_err() && self.scheduler.pessimistic.ranges.has_inherited(&span_of(&region)) {
            let revoked = propose(&lead, region.id(), encode_no_locks(&region.meta), Box::new(|_| ()));
            if !matches!(timeout(LOCKS_PATIENCE, revoked).await, Ok(Ok(_))) {
                tracing::info!(
                    region = region.id(),
                    "failed to revoke the locks of a failed leader transfer"
                );
            }
        }
        result
    }

    /// Writes the region's locks in memory into its log; nobody changes them, nor writes their keys, as long as the
    /// answer is kept.
    async fn hand_locks_over(&self, region: &Region, lead: &Lead) -> LatchGuard {
        let pessimistic = &self.scheduler.pessimistic;
        let (lower, upper) = region.data_range();
        let keys = pessimistic.keys(&lower, &upper, LOCKS_MAX);
        let span = span_of(region);
        let intended = pessimistic.ranges.intentions_in(&span, LOCKS_MAX);
        // Release 0.1.1 would take a range for a lock on a key.
        let ranges = match meta::is_finalized(&*self.scheduler.engine) {
            Ok(true) => pessimistic.ranges.hand_over(&span, LOCKS_MAX),
            Ok(false) | Err(_) => Vec::new(),
        };
        if keys.is_empty() && ranges.is_empty() && intended.is_empty() {
            return LatchGuard::default();
        }
        let latches = self.scheduler.latches.acquire(keys.iter().map(|key| key.as_bytes())).await;
        // Some may have gone while this waited for who was writing.
        let locks: Vec<_> = keys.iter().flat_map(|key| pessimistic.all_on(key)).collect();
        let count = locks.len() + ranges.len() + intended.len();
        if count > 0 {
            let proposed = propose(
                lead,
                region.id(),
                encode_locks(&region.meta, locks, &ranges, &intended),
                Box::new(|_| ()),
            )
            .await;
            if let Err(error) = proposed {
                tracing::info!(
                    region = region.id(),
                    count,
                    ?error,
                    "failed to transfer pessimistic locks to the new leader"
                );
            }
        }
        latches
    }

    pub(crate) async fn hand_over(&self, patience: Duration) {
        let deadline = Instant::now() + patience;
        loop {
            let led = self.regions.all().into_iter().filter_map(|region| region.lead.clone());
            let handed = led.filter_map(|lead| Some((successor(&lead.group)?, lead.group)));
            let handed = join_all(handed.map(async |(peer_id, group)| {
                if let Err(error) = self.transfer_region(&group, peer_id).await {
                    tracing::info!(region = group.id(), %error, "leader transfer failed");
                }
            }));
            if handed.await.is_empty() || Instant::now() >= deadline {
                return;
            }
            sleep(HAND_OVER_LOOK).await;
        }
    }
}
