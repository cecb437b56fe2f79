//! What regions are told to do in the answers to their heart beats.

use tidewater_proto::{PdError, metapb, pdpb};

use super::PlacementDriver;
use super::checks::invalid;
use super::plans::Plans;
use crate::cluster::Update;
use crate::regions::RegionRecord;
use crate::schedule;

impl PlacementDriver {
    /// Brings what deciding on orders cannot wait for; returns whether the region is a Raft group.
    pub(super) async fn prepare_orders(
        &self,
        report: &pdpb::RegionHeartbeatRequest,
    ) -> Result<bool, PdError> {
        let (is_replicated, needs_ids) = {
            let plans = self.plans.lock();
            let is_replicated = plans.config.replicated || report.term > 0;
            if is_replicated && plans.coordinator.is_from_former_leader(&self.cluster.read(), report) {
                return Err(invalid("stale region heartbeat from a former leader".to_owned()));
            }
            (is_replicated, plans.coordinator.needs_ids())
        };
        if is_replicated && needs_ids {
            self.refill_peer_ids().await?;
        }
        Ok(is_replicated)
    }

    /// Adds the command for a region without a Raft group to the response.
    pub(super) async fn give_orders(
        &self,
        request: &pdpb::RegionHeartbeatRequest,
        report: &RegionRecord,
        response: pdpb::RegionHeartbeatResponse,
    ) -> Result<pdpb::RegionHeartbeatResponse, PdError> {
        self.note_region_size(report.region.id, request.approximate_size);
        let now = self.clock.now_micros();
        let target = {
            let mut plans = self.plans.lock();
            let Plans { config, coordinator, .. } = &mut *plans;
            coordinator.note_report(config, request, now);
            plans.local_merge(&self.cluster.read(), report, now)
        };
        let merge = target.map(|target| {
            tracing::info!(region = report.region.id, target = target.id, "merging region");
            pdpb::Merge { target: Some(target) }
        });
        Ok(pdpb::RegionHeartbeatResponse { merge, ..response })
    }

    /// What the leader of a replicated region that has reported itself is to do, put into the answer.
    pub(super) async fn give_replica_orders(
        &self,
        request: &pdpb::RegionHeartbeatRequest,
        report: &RegionRecord,
        response: pdpb::RegionHeartbeatResponse,
    ) -> Result<pdpb::RegionHeartbeatResponse, PdError> {
        self.note_region_size(report.region.id, request.approximate_size);
        let now = self.clock.now_micros();
        let order = {
            let mut plans = self.plans.lock();
            let Plans { config, merges, coordinator, .. } = &mut *plans;
            coordinator.on_report(config, &self.cluster.read(), merges, (request, report), now)
        };
        self.tick().await?;
        Ok(match order {
            None => response,
            Some(schedule::Order::ChangePeer(peer, change_type)) => {
                let change = pdpb::ChangePeer { peer: Some(peer), change_type: change_type.into() };
                pdpb::RegionHeartbeatResponse { change_peer: Some(change), ..response }
            }
            Some(schedule::Order::TransferLeader(peer)) => {
                let transfer = pdpb::TransferLeader { peer: Some(peer), ..Default::default() };
                pdpb::RegionHeartbeatResponse { transfer_leader: Some(transfer), ..response }
            }
            Some(schedule::Order::Merge(target)) => pdpb::RegionHeartbeatResponse {
                merge: Some(pdpb::Merge { target: Some(target) }),
                ..response
            },
            Some(schedule::Order::Split(policy, keys)) => {
                let split = pdpb::SplitRegion { policy: policy.on_the_wire().into(), keys };
                pdpb::RegionHeartbeatResponse { split_region: Some(split), ..response }
            }
        })
    }

    /// Lets the schedulers look around if it is time, and buries stores that have been emptied.
    ///
    /// Heart beats call this: there is no task that could outlive the driver, and nothing happens in a simulation but
    /// what it does itself.
    pub(super) async fn tick(&self) -> Result<(), PdError> {
        self.keys.watch_leases();
        let empty = {
            let mut plans = self.plans.lock();
            let Plans { config, coordinator, .. } = &mut *plans;
            match config.replicated || coordinator.has_raft_groups {
                true => coordinator.tick(config, &self.cluster.read(), self.clock.now_micros()),
                false => Vec::new(),
            }
        };
        if empty.is_empty() {
            return Ok(());
        }
        self.update(move |cluster| {
            let is_empty = |id| cluster.regions.of_store(id).is_none_or(|store| store.peers.is_empty());
            let buried = empty.into_iter().filter(|id| is_empty(*id)).filter_map(|id| {
                let store = cluster.stores.get(&id)?.store.clone();
                (store.state() == metapb::StoreState::Offline).then(|| {
                    tracing::info!(store = id, "offline store is empty; marking it as tombstone");
                    let state = metapb::StoreState::Tombstone.into();
                    Update::Store(metapb::Store { state, ..store })
                })
            });
            Ok((buried.collect(), ()))
        })
        .await
    }

    /// Most reports tell the size that is known; only others need the lock for writing. Zero is "not known".
    fn note_region_size(&self, region_id: u64, mebibytes: u64) {
        if mebibytes != 0 && self.cluster.read().regions.size_of(region_id) != mebibytes {
            self.cluster.write().regions.note_size(region_id, mebibytes);
        }
    }
}
