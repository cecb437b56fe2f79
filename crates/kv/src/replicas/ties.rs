//! Connects Raft members and their state machines to the store.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use tidewater_proto::{StoreRequest, StoreResponse, metapb, raftpb};
use tidewater_raft::{Observer, Role, SendError, Status, Transport};

use super::{Event, Replicas};
use crate::{
    EngineError,
    health::Health,
    links::Links,
    region::Region,
    replica::{HashTask, Hooks, Neighbor},
};

/// Connects a replica's machine and member with the node.
pub(super) struct Ties {
    pub replicas: Weak<Replicas>,
    pub region_id: u64,
    pub peer_id: u64,
}

impl Ties {
    fn send(&self, event: Event) {
        if let Some(replicas) = self.replicas.upgrade() {
            // The receiver lives as long as the node.
            let _ = replicas.events.send(event);
        }
    }
}

impl Hooks for Ties {
    fn reached(&self, term: u64) {
        if let Some(replicas) = self.replicas.upgrade() {
            replicas.stop_serving_before(self.region_id, term);
        }
    }

    fn reserve_part(&self, part: &metapb::Region) {
        if let Some(replicas) = self.replicas.upgrade() {
            replicas.arrivals.lock().reserve_part(part);
        }
    }

    fn split(&self, parts: &[metapb::Region]) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        if let Some(own) = parts.first() {
            replicas.reshape_served(own, parts.len());
        }
        self.send(Event::Cut(parts.to_vec()));
    }

    fn reshaped(&self, region: &metapb::Region) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        replicas.reshape_served(region, 1);
        self.send(Event::Changed(region.id));
    }

    fn removed(&self) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        replicas.stop_serving(self.region_id);
        self.send(Event::Removed(self.region_id, self.peer_id));
    }

    fn installed(&self, region: &metapb::Region) {
        tracing::info!(region = region.id, "snapshot applied");
    }

    fn merge_prepared(&self, region: &metapb::Region) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        if replicas.suspend(region) {
            self.send(Event::Merging(region.id));
        }
    }

    fn merge_rolled_back(&self, region: &metapb::Region) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        replicas.reshape_served(region, 1);
        self.send(Event::Changed(region.id));
    }

    fn absorbed(&self, region: &metapb::Region, source_id: u64) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        replicas.join_served(region, source_id);
        replicas.damages.lock().forget(source_id);
        if let Some(replica) = replicas.get(region.id).filter(|replica| replica.shape.lock().is_damaged) {
            replicas.keep_out(&replica);
        }
        self.send(Event::Absorbed(source_id));
        self.send(Event::Changed(region.id));
    }

    fn hash(&self, task: HashTask) {
        if let Some(replicas) = self.replicas.upgrade() {
            replicas.begin_hashing(task);
        }
    }

    fn verify_hash(&self, index: u64, hash: u64) {
        if let Some(replicas) = self.replicas.upgrade() {
            replicas.verify_hash(self.region_id, index, hash);
        }
    }

    fn damaged(&self, reason: &str) {
        self.send(Event::Damaged(self.region_id, reason.to_owned()));
    }

    fn engine_failed(&self, error: &EngineError) {
        if let Some(replicas) = self.replicas.upgrade() {
            replicas.health.note_failure(error.to_string());
        }
    }

    fn served(&self) -> Option<Arc<Region>> {
        self.replicas.upgrade()?.regions.get(self.region_id)
    }

    fn replica(&self, region_id: u64) -> Option<Neighbor> {
        self.replicas.upgrade()?.get(region_id).map(|replica| replica.as_neighbor())
    }

    fn overlapping(&self, region: &metapb::Region) -> Vec<Neighbor> {
        let found = self.replicas.upgrade().map_or_else(Vec::new, |replicas| replicas.overlapping(region));
        found.iter().map(|replica| replica.as_neighbor()).collect()
    }
}

impl Observer for Ties {
    fn status_changed(&self, status: &Status) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        if status.role == Role::Leader {
            // Not by way of the other events, some of which take long.
            tokio::spawn(replicas.begin_leading(self.region_id, status.term));
            return;
        }
        replicas.stop_serving(self.region_id);
        let replica = replicas.get(self.region_id);
        if let Some(replica) = replica.filter(|_| status.leader.is_some()) {
            replicas.forget_locks_of(&replica);
        }
    }

    fn maybe_removed(&self) {
        self.send(Event::MaybeRemoved(self.region_id));
    }
}

/// Messages of members go as commands to other stores.
pub(super) struct StoreTransport {
    pub links: Weak<Links>,
    pub health: Arc<Health>,
}

#[async_trait]
impl Transport for StoreTransport {
    async fn send(&self, request: raftpb::Request) -> Result<raftpb::Response, SendError> {
        let gone = || SendError("this store is shutting down".to_owned());
        let failed = |error: &dyn std::fmt::Display| SendError(error.to_string());
        let store_id = request.to_store;
        let link =
            self.links.upgrade().ok_or_else(gone)?.get(store_id).await.map_err(|error| failed(&error))?;
        match link.call(StoreRequest::Raft(request)).await {
            Ok(StoreResponse::Raft(response)) => {
                // Another store may have taken over the address.
                if let Some(raftpb::response::Body::Refusal(refusal)) = &response.body
                    && refusal.reason() == raftpb::refusal::Reason::Malformed
                {
                    self.links.upgrade().inspect(|links| links.forget(store_id));
                    return Ok(response);
                }
                self.health.note_peer(store_id, response.is_full);
                Ok(response)
            }
            Ok(_) => Err(SendError("unexpected response to a Raft message".to_owned())),
            Err(error) => {
                self.links.upgrade().inspect(|links| links.forget(store_id));
                Err(failed(&error))
            }
        }
    }
}
