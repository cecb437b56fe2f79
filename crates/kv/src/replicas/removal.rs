//! How replicas go: their peers are no members any more, or another region has taken theirs in.
//!
//! A leader stops sending to a peer that it removes, so the peer may never apply its removal. A voter finds out when it
//! asks for votes. A learner, a sleeper, and a voter that has the entry but not its commit never ask: for these the
//! store asks the placement driver ([`check_stale_replicas`]).

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use tidewater_proto::{metapb, pdpb};

use super::{NodeError, Replicas, snapshots::have_common_keys};
use crate::{
    Cf, Durability, WriteBatch, apply::RegionEvent, legacy_move, meta, region::Region, replica::Replica,
    replication::WriteError,
};

/// Between checks for stale replicas, and how long a replica must have heard no leader to be checked.
const STALE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Replicas of one check. All sleeping followers take turns, and a store may have thousands.
const STALE_CHECKS_MAX: usize = 64;

/// How the data of a replica is deleted.
#[derive(Clone, Copy)]
enum Removal {
    /// Engine snapshots may still be read: by a request, or for a Raft snapshot of the region before a split.
    KeepSnapshots,
    /// No compaction can remove a damaged file.
    DropFiles,
}

/// Asks the placement driver about replicas that hear no leader, until the node is gone.
pub(super) async fn check_stale_replicas(replicas: Weak<Replicas>) {
    let mut next_region_id = 0;
    loop {
        tokio::time::sleep(STALE_CHECK_INTERVAL).await;
        let Some(due) = replicas.upgrade().map(|replicas| replicas.unled_regions(next_region_id)) else {
            return;
        };
        next_region_id = due.get(STALE_CHECKS_MAX - 1).map_or(0, |last| last + 1);
        for region_id in due {
            let Some(replicas) = replicas.upgrade() else { return };
            replicas.ask_about_removal(region_id).await;
        }
    }
}

/// Finds out who owns a region whose move was interrupted before an upgrade: see [`legacy_move`].
pub(super) async fn decide_move(replicas: Weak<Replicas>, region: metapb::Region, receiver: metapb::Peer) {
    let mut pause = legacy_move::OFFER_LIFETIME;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, STALE_CHECK_INTERVAL)).await;
        let Some(replicas) = replicas.upgrade() else { return };
        match legacy_move::has_moved(&*replicas.pd, &replicas.links, &region, receiver).await {
            Ok(has_moved) => {
                if let Err(error) = replicas.end_move(&region, has_moved).await {
                    replicas.health.note_failure(error.to_string());
                }
                return;
            }
            Err(error) => {
                let store = receiver.store_id;
                tracing::warn!(%error, region = region.id, store, "waiting for the receiver of an interrupted move");
            }
        }
    }
}

fn is_unled(replica: &Replica) -> bool {
    replica.group.is_unled_for(STALE_CHECK_INTERVAL) && !replica.group.has_lease()
}

/// The ranges of a region that belong to none of the others.
fn uncovered_ranges(region: metapb::Region, others: &[metapb::Region]) -> Vec<metapb::Region> {
    let mut ranges = vec![region];
    for other in others {
        for range in std::mem::take(&mut ranges) {
            if !have_common_keys(&range, other) {
                ranges.push(range);
                continue;
            }
            if range.start_key < other.start_key {
                ranges.push(metapb::Region { end_key: other.start_key.clone(), ..range.clone() });
            }
            if !other.end_key.is_empty() && (range.end_key.is_empty() || other.end_key < range.end_key) {
                ranges.push(metapb::Region { start_key: other.end_key.clone(), ..range });
            }
        }
    }
    ranges
}

impl Replicas {
    /// Removes a replica with its data: its peer, which has a smaller id than `before`, is not a member any more.
    /// Nothing happens while this store's replica of the region `unless` may take the data over, or has done so.
    pub(super) async fn destroy_replica(
        &self,
        region_id: u64,
        before: u64,
        unless: Option<u64>,
    ) -> Result<(), NodeError> {
        let _lives = self.lives.lock().await;
        if unless.is_some_and(|target_id| self.may_absorb(target_id, region_id)) {
            return Ok(());
        }
        let replica = self.get(region_id);
        let engine = &self.scheduler.engine;
        let stored = meta::load_applied(&**engine, region_id)?.map(|(peer_id, _)| peer_id);
        let own = replica.as_ref().map(|replica| replica.group.peer_id()).or(stored);
        let own = own.or_else(|| self.damages.lock().idle_peer(region_id));
        let Some(own) = own.filter(|own| *own < before) else { return Ok(()) };
        self.stop_serving(region_id);
        self.raft.stop(region_id).await;
        if let Some(replica) = &replica {
            replica.retire().await;
        }
        let (region, removal) = match replica.as_ref().map(|replica| replica.shape.lock()) {
            // One that shows no region has none: another one has taken it in, and has its data.
            Some(shape) if !shape.is_damaged => (shape.region.clone(), Removal::KeepSnapshots),
            Some(shape) => (shape.region.clone(), Removal::DropFiles),
            None => (meta::load_region(&**engine, region_id)?, Removal::DropFiles),
        };
        // First, because without its region the replica no longer holds up the snapshots of others.
        self.arrivals.lock().deleting.clone_from(&region);
        replica.iter().for_each(|replica| replica.shape.lock().region = None);
        let mut batch = WriteBatch::new();
        meta::delete_region(&mut batch, region_id);
        meta::delete_applied(&mut batch, region_id);
        meta::delete_installation(&mut batch, region_id);
        meta::delete_damage(&mut batch, region_id);
        meta::set_merging(&mut batch, region_id, None);
        meta::put_tombstone(&mut batch, region_id, own);
        engine.write(batch, Durability::Sync)?;
        if let Some(region) = region {
            // A half-installed replica is stored with its former range, parts of which others may have received since.
            let others =
                if replica.is_none() { meta::load_regions(&*engine.snapshot())? } else { Vec::new() };
            for range in uncovered_ranges(region, &others) {
                self.delete_data(range, removal)?;
            }
        }
        if replica.is_none() {
            // An empty member's removal releases nothing: the split may not have stored its part yet.
            self.arrivals.lock().release_part(region_id);
        }
        self.arrivals.lock().deleting = None;
        self.raft.remove(region_id).await?;
        self.table.write().remove(&region_id);
        self.arrivals.lock().abandon(region_id);
        self.damages.lock().forget(region_id);
        tracing::info!(region = region_id, "replica removed");
        Ok(())
    }

    fn delete_data(&self, region: metapb::Region, removal: Removal) -> Result<(), NodeError> {
        let engine = &self.scheduler.engine;
        let store_id = region.peers.first().map_or(self.store_id, |peer| peer.store_id);
        for (lower, upper) in Region::new(region, store_id)?.engine_ranges() {
            let delete = || {
                Cf::ALL.into_iter().try_for_each(|cf| match removal {
                    Removal::KeepSnapshots => engine.clear_range(cf, &lower, &upper),
                    Removal::DropFiles => engine.delete_range(cf, &lower, &upper),
                })
            };
            let event = RegionEvent::DeleteRange { lower: &lower, upper: &upper, served: &[] };
            self.scheduler.stream.apply(&event, delete)?;
        }
        Ok(())
    }

    /// Deletes or starts the sender's copy. The record of the move goes last, so a crash repeats the decision.
    async fn end_move(self: &Arc<Self>, region: &metapb::Region, has_moved: bool) -> Result<(), NodeError> {
        let _lives = self.lives.lock().await;
        let mut batch = WriteBatch::new();
        if has_moved {
            self.delete_data(region.clone(), Removal::KeepSnapshots)?;
            meta::delete_region(&mut batch, region.id);
            meta::put_gone(&mut batch, region.id, region.region_epoch.unwrap_or_default().conf_ver);
        }
        meta::delete_move(&mut batch, region.id);
        self.scheduler.engine.write(batch, Durability::Sync)?;
        if !has_moved {
            self.start_stored(region.clone()).await?;
        }
        self.undecided.lock().remove(&region.id);
        tracing::info!(region = region.id, has_moved, "interrupted region move resolved");
        Ok(())
    }

    /// Removes what is left of a replica whose region is a part of another one here.
    pub(super) async fn bury(&self, region_id: u64) -> Result<(), NodeError> {
        let _lives = self.lives.lock().await;
        self.raft.stop(region_id).await;
        self.table.write().remove(&region_id);
        // Its log is what it would be made of again if the merge were not durable.
        self.sync().await.map_err(WriteError::into_engine_error)?;
        Ok(self.raft.remove(region_id).await?)
    }

    fn unled_regions(&self, from_region_id: u64) -> Vec<u64> {
        let table = self.table.read();
        let unled = table.range(from_region_id..).filter(|(_, replica)| is_unled(replica));
        unled.map(|(region_id, _)| *region_id).take(STALE_CHECKS_MAX).collect()
    }

    /// Stops a replica that has got no snapshot, as a restart would. It has no epoch to compare with the placement
    /// driver's, so it may still be a member: its vote stays, and the next message to it starts it again.
    async fn stop_uninitialized(&self, replica: &Arc<Replica>) -> Result<(), NodeError> {
        let Some(replicas) = self.this.upgrade() else { return Ok(()) };
        let region_id = replica.group.id();
        let _lives = self.lives.lock().await;
        let is_current = self.get(region_id).is_some_and(|current| Arc::ptr_eq(&current, replica));
        let is_installing = self.arrivals.lock().is_installing(region_id);
        if !is_current || is_installing || replica.meta().is_some() || !is_unled(replica) {
            return Ok(());
        }
        self.raft.stop(region_id).await;
        replica.retire().await;
        self.table.write().remove(&region_id);
        self.arrivals.lock().abandon(region_id);
        // A snapshot may have been installed while the member stopped.
        match replica.meta() {
            Some(region) => replicas.start_stored(region).await,
            None => Ok(()),
        }
    }

    /// Asks the placement driver whether a replica was removed, and destroys it if so.
    pub(super) async fn ask_about_removal(&self, region_id: u64) {
        let Some(replica) = self.get(region_id) else {
            return;
        };
        let is_uninitialized = {
            let shape = replica.shape.lock();
            shape.region.is_none() && !shape.is_damaged
        };
        if is_uninitialized {
            // Stopping discards the pieces that have arrived, which a member needs when its transfer resumes.
            let is_receiving = self.arrivals.lock().has_begun(region_id);
            if is_receiving && self.lists_peer(region_id, replica.group.peer_id()).await != Some(false) {
                return;
            }
            if let Err(error) = self.stop_uninitialized(&replica).await {
                tracing::error!(%error, region = region_id, "failed to restart a replica");
            }
            return;
        }
        let request = pdpb::GetRegionByIdRequest { region_id, ..Default::default() };
        let Ok(answer) = self.pd.get_region_by_id(request).await else { return };
        let Some(known) = answer.region else { return self.ask_about_merge(&replica).await };
        let own = replica.meta().and_then(|meta| meta.region_epoch).unwrap_or_default();
        let is_newer = known.region_epoch.is_some_and(|epoch| epoch.conf_ver > own.conf_ver);
        let is_member = known
            .peers
            .iter()
            .any(|peer| peer.id >= replica.group.peer_id() && peer.store_id == self.store_id);
        if is_newer
            && !is_member
            && let Err(error) = self.destroy_replica(region_id, replica.group.peer_id() + 1, None).await
        {
            tracing::error!(%error, region = region_id, "failed to delete a removed replica");
        }
    }

    /// Whether the placement driver, too, knows a peer of a region on this store.
    pub(super) async fn has_peer_by_pd(&self, region_id: u64, peer_id: u64) -> bool {
        self.lists_peer(region_id, peer_id).await == Some(true)
    }

    /// Like [`Self::has_peer_by_pd`], but `None` if the placement driver does not respond.
    async fn lists_peer(&self, region_id: u64, peer_id: u64) -> Option<bool> {
        let request = pdpb::GetRegionByIdRequest { region_id, ..Default::default() };
        let known = self.pd.get_region_by_id(request).await.ok()?.region;
        let mut peers = known.into_iter().flat_map(|region| region.peers);
        Some(peers.any(|peer| peer.id == peer_id && peer.store_id == self.store_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region((start, end): (&'static str, &'static str)) -> metapb::Region {
        metapb::Region { start_key: start.into(), end_key: end.into(), ..Default::default() }
    }

    #[test]
    fn the_keys_of_other_regions_are_not_deleted() {
        for (own, others, expected) in [
            (("b", "y"), vec![("", "b"), ("y", "")], vec![("b", "y")]),
            (("b", "y"), vec![("m", "y")], vec![("b", "m")]),
            (("b", "y"), vec![("", "c"), ("m", "")], vec![("c", "m")]),
            (("", ""), vec![("m", "t"), ("c", "d")], vec![("", "c"), ("d", "m"), ("t", "")]),
            (("b", ""), vec![("b", "")], vec![]),
        ] {
            let others: Vec<_> = others.into_iter().map(region).collect();
            let expected: Vec<_> = expected.into_iter().map(region).collect();
            assert_eq!(uncovered_ranges(region(own), &others), expected);
        }
    }
}
