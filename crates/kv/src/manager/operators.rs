//! What the placement driver orders the leaders of replicated regions to do.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidewater_proto::pdpb;
use tidewater_raft::{Group, GroupError, Membership, Role};

use super::RegionManager;
use crate::{region::Region, replica::Lead, replicas::SILENCE_MAX};

/// How long a leader looks after a new member, and how often; later, regular reports tell.
const NEWCOMER_PATIENCE: Duration = Duration::from_secs(60);
const NEWCOMER_LOOK: Duration = Duration::from_millis(50);
/// A learner that is this many entries behind, at most, may vote.
const PROMOTION_LAG: u64 = 128;

impl RegionManager {
    /// Carries out the command in a heartbeat response, if there is one, in the background.
    pub(super) fn obey(&self, region: &Arc<Region>, order: &pdpb::RegionHeartbeatResponse) {
        match (&region.lead, &order.merge) {
            (Some(lead), _) => self.obey_as_leader(region, lead, order),
            (None, Some(merge)) => self.obey_merge(region, merge),
            (None, None) => {}
        }
    }

    /// Carries out an order for a region that is led here, in the background.
    fn obey_as_leader(&self, region: &Arc<Region>, lead: &Lead, order: &pdpb::RegionHeartbeatResponse) {
        let (group, region_id, order) = (lead.group.clone(), region.id(), order.clone());
        let merges_into = order.merge.as_ref().and_then(|merge| merge.target.clone());
        let successor = order.transfer_leader.as_ref().and_then(|transfer| transfer.peer);
        let changes = order.change_peer.is_some()
            || order.change_peer_v2.is_some()
            || order.transfer_leader.is_some()
            || order.split_region.is_some();
        if !changes && merges_into.is_none() {
            return;
        }
        let (Some(manager), Some(replicas)) = (self.this.upgrade(), self.replicas.clone()) else { return };
        if !replicas.busy.lock().insert(region_id) {
            return;
        }
        tokio::spawn(async move {
            let current = manager.regions.get(region_id).filter(|region| is_about(&order, region));
            let mut newcomer = None;
            let carried_out = match (current, &merges_into, &order.split_region) {
                (None, ..) => Ok(()),
                (Some(_), Some(target), _) => {
                    replicas.prepare_merge(region_id, target).await.map_err(|error| error.to_string())
                }
                (Some(region), None, Some(split)) => {
                    manager.split_as_ordered(&region, split).await.map_err(|error| error.to_string())
                }
                (Some(_), None, None) => match successor {
                    Some(successor) => replicas.transfer_region(&group, successor.id).await,
                    None => change_members(&group, &order).await.map(|added| newcomer = added),
                }
                .map_err(|error| error.to_string()),
            };
            match carried_out {
                Ok(()) => tracing::debug!(region = region_id, ?order, "scheduling command completed"),
                Err(error) => {
                    tracing::info!(region = region_id, ?order, error, "scheduling command failed")
                }
            }
            replicas.busy.lock().remove(&region_id);
            if let Some(newcomer) = newcomer {
                // Its promotion need not wait for the next regular report.
                wait_for_newcomer(&group, newcomer).await;
                replicas.note_changed(region_id);
            }
        });
    }
}

/// Whether an order is about the region as it is: it may be late, or given twice. A region that was cut since is not to
/// be cut again.
fn is_about(order: &pdpb::RegionHeartbeatResponse, region: &Region) -> bool {
    let (ordered, known) =
        (order.region_epoch.unwrap_or_default(), region.meta.region_epoch.unwrap_or_default());
    region.is_open()
        && ordered.conf_ver == known.conf_ver
        && (order.split_region.is_none() || ordered.version == known.version)
}

/// Waits until a new member has what the others have, or for as long as anybody cares.
async fn wait_for_newcomer(group: &Group, peer_id: u64) {
    let deadline = tokio::time::Instant::now() + NEWCOMER_PATIENCE;
    loop {
        tokio::time::sleep(NEWCOMER_LOOK).await;
        let is_over = group.is_caught_up(peer_id, PROMOTION_LAG) || group.status().role != Role::Leader;
        if is_over || tokio::time::Instant::now() >= deadline {
            return;
        }
    }
}

/// Gives the learner that it has added, if any.
async fn change_members(
    group: &Group,
    order: &pdpb::RegionHeartbeatResponse,
) -> Result<Option<u64>, GroupError> {
    let single = order.change_peer.iter();
    let several = order.change_peer_v2.iter().flat_map(|change| &change.changes);
    let members = group.status().membership;
    let (mut added, mut promoted, mut removed) = (None, Vec::new(), Vec::new());
    for change in single.chain(several) {
        let Some(peer) = change.peer else { continue };
        let Ok(kind) = pdpb::ConfChangeType::try_from(change.change_type) else {
            let reason = format!("unknown membership change type {}", change.change_type);
            return Err(GroupError::Membership(reason));
        };
        match kind {
            pdpb::ConfChangeType::AddLearnerNode if members.members.contains_key(&peer.id) => {}
            // By whatever misunderstanding: the two would be one to that store.
            pdpb::ConfChangeType::AddLearnerNode
                if members.members.values().any(|id| *id == peer.store_id) =>
            {
                let reason = format!("store {} already has a peer of the region", peer.store_id);
                return Err(GroupError::Membership(reason));
            }
            pdpb::ConfChangeType::AddLearnerNode => {
                group.add_learner(peer.id, peer.store_id).await?;
                added = Some(peer.id);
            }
            pdpb::ConfChangeType::AddNode if members.is_voter(peer.id) => {}
            // Without a vote for as long as it could not use it: the others would wait for it.
            pdpb::ConfChangeType::AddNode if !group.is_caught_up(peer.id, PROMOTION_LAG) => {}
            pdpb::ConfChangeType::AddNode => promoted.push(peer.id),
            pdpb::ConfChangeType::RemoveNode if !members.members.contains_key(&peer.id) => {}
            pdpb::ConfChangeType::RemoveNode => removed.push(peer.id),
        }
    }
    if promoted.is_empty() && removed.is_empty() {
        return Ok(added);
    }
    if removed.contains(&group.peer_id()) {
        let reason = "the leader hands over before it goes".to_owned();
        return Err(GroupError::Membership(reason));
    }
    check_majority(group, &members, &promoted, &removed)?;
    let voters = members.members.keys().filter(|peer| members.is_voter(**peer)).count();
    let ends_move = voters == 2 && removed.iter().any(|peer| members.is_voter(*peer));
    group.change_voters(promoted, removed).await?;
    if ends_move {
        metrics::counter!("tidewater_kv_region_move_total").increment(1);
    }
    Ok(added)
}

/// A majority of the voters to be has to be alive and well: else the group would stop with the change, or soon after.
fn check_majority(
    group: &Group,
    members: &Membership,
    promoted: &[u64],
    removed: &[u64],
) -> Result<(), GroupError> {
    let voters: BTreeSet<_> =
        members.members.keys().copied().filter(|peer| members.is_voter(*peer)).collect();
    let after: Vec<_> = voters.iter().chain(promoted).filter(|peer| !removed.contains(peer)).collect();
    let silent = group.silent_members(SILENCE_MAX);
    let is_well = |peer: u64| {
        peer == group.peer_id()
            || (group.is_caught_up(peer, PROMOTION_LAG) && !silent.iter().any(|(silent, _)| *silent == peer))
    };
    let well = after.iter().filter(|peer| is_well(***peer)).count();
    match well * 2 > after.len() {
        true => Ok(()),
        false => {
            let reason = format!("only {well} of {} voters would be caught up and alive", after.len());
            Err(GroupError::Membership(reason))
        }
    }
}
