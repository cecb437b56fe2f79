//! Decides whether a node can be removed, and what its removal needs next.
//!
//! The node is marked as leaving, the leader replaces its PD member, and its store is emptied or, if the node is dead,
//! written off. A running node drains its clients and stops, and its ID is then denied. Each step follows from the
//! cluster's state, so it can be resumed.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_trust::internal::NodeId;

use crate::error::{ClusterError, Result};
use crate::link::{Seat, Store, StoreState};
use crate::registry::{Node, Registry};

/// What the removal of a node is waiting for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RemovalStep {
    /// The PD leader is moving the node's member.
    MoveMember,
    /// The store has this many replicas left. The listed stores take none, because they have too little free space.
    MoveReplicas(usize, Vec<u64>),
    /// The node is dead, and the caller must ask PD to mark this store as destroyed. PD refuses that until the store
    /// has been silent for some time.
    WriteOff(u64),
    /// The node is draining its clients.
    Drain,
    /// The PD leader is about to deny the node.
    Deny,
    /// These running nodes have yet to apply the denial.
    ApplyDenial(Vec<NodeId>),
    /// The node is denied.
    Done {
        /// Regions that lack a replica until another node joins.
        regions_short: usize,
    },
}

/// The state of a cluster, apart from its registry.
pub(crate) struct Facts {
    pub(crate) roster: Vec<Seat>,
    pub(crate) live: BTreeSet<NodeId>,
    pub(crate) stores: Vec<Store>,
    /// The stores without a node that PD has heard from recently.
    pub(crate) heard: BTreeSet<u64>,
    /// The stores that take no replicas because of their disks.
    pub(crate) full: BTreeSet<u64>,
    pub(crate) replicas_wanted: usize,
    /// The regions with a replica on the node that is to be removed, and the stores of their voters.
    pub(crate) regions: BTreeMap<u64, Vec<u64>>,
    /// How many of these replicas the placement rules allow on no other store.
    pub(crate) stranded: usize,
}

impl Facts {
    pub(crate) fn store_of(&self, id: NodeId) -> Option<&Store> {
        let own = self.stores.iter().filter(|store| store.node == Some(id));
        own.filter(|store| store.state != StoreState::Tombstone).max_by_key(|store| store.can_return())
    }

    /// A node's lease is more precise: it ends sooner, and survives a change of the PD leader.
    fn is_running(&self, store: &Store) -> bool {
        store.can_return() && store.node.map_or(self.heard.contains(&store.id), |id| self.live.contains(&id))
    }

    /// The number of stores that can take replicas once the node has left.
    fn stores_left(&self, registry: &Registry, id: NodeId) -> usize {
        let leaves = |node: NodeId| node == id || registry.node(node).is_some_and(|node| node.is_leaving);
        let stays = |store: &&Store| {
            store.state == StoreState::Up && !store.is_columnar && !store.node.is_some_and(leaves)
        };
        self.stores.iter().filter(stays).filter(|store| self.is_running(store)).count()
    }

    /// Refuses a removal that could not finish, or would lose data.
    pub(crate) fn check(&self, registry: &Registry, id: NodeId) -> Result<()> {
        let Some(store) = self.store_of(id).filter(|store| store.can_return()) else { return Ok(()) };
        if self.live.contains(&id) {
            let (left, wanted) = (self.stores_left(registry, id), self.replicas_wanted);
            if left < wanted && !store.is_columnar && !self.regions.is_empty() {
                return Err(ClusterError::Rejected(format!(
                    "cannot remove the running node {id}: its regions need {wanted} replicas, but only {left} \
                     running stores would remain; add a node first (a stopped node counts as running for about \
                     10 seconds), or use --cancel if the removal has begun"
                )));
            }
            if self.stranded > 0 {
                return Err(ClusterError::Rejected(format!(
                    "cannot remove the running node {id}: the placement rules allow {} of its replicas on no \
                     other store; add a node that satisfies them, or change the placement policy",
                    self.stranded
                )));
            }
            return Ok(());
        }
        let survives = |voter: &&u64| {
            self.stores
                .iter()
                .any(|other| other.id == **voter && other.id != store.id && self.is_running(other))
        };
        let has_majority = |voters: &Vec<u64>| voters.iter().filter(survives).count() * 2 > voters.len();
        match self.regions.values().filter(|voters| !has_majority(voters)).count() {
            0 => Ok(()),
            count => Err(ClusterError::Rejected(format!(
                "cannot remove node {id}: it is down, and {count} of its regions have no majority without it; \
                 start the stopped nodes or, if they are lost, see `tidewater recover --help`"
            ))),
        }
    }

    /// The next step for a node that is leaving or denied.
    pub(crate) fn step(&self, registry: &Registry, id: NodeId) -> Result<RemovalStep> {
        let node = registry.node(id);
        let has_seat = node.is_some_and(|node| self.roster.iter().any(|seat| seat.name == node.member));
        if has_seat {
            return Ok(RemovalStep::MoveMember);
        }
        let regions = self.regions.len();
        let is_own = |store: &u64| self.store_of(id).is_some_and(|own| own.id == *store);
        let full = self.full.iter().copied().filter(|store| !is_own(store)).collect();
        let is_behind =
            |other: &&Node| self.live.contains(&other.id) && other.denials < registry.denied.len();
        let behind: Vec<_> = registry.nodes.iter().filter(is_behind).map(|other| other.id).collect();
        Ok(match self.store_of(id) {
            Some(store) if store.can_return() && self.live.contains(&id) => {
                // The node may have been down when its removal began.
                if store.state == StoreState::Up {
                    self.check(registry, id)?;
                }
                RemovalStep::MoveReplicas(regions, full)
            }
            Some(store) if store.can_return() => {
                // The node may have died since its removal began, and this step cannot be undone.
                self.check(registry, id)?;
                RemovalStep::WriteOff(store.id)
            }
            None if node.is_some() && self.live.contains(&id) => RemovalStep::Drain,
            _ if node.is_some() => RemovalStep::Deny,
            _ if !behind.is_empty() => RemovalStep::ApplyDenial(behind),
            Some(_) if regions > self.stranded && self.stores_left(registry, id) >= self.replicas_wanted => {
                RemovalStep::MoveReplicas(regions, full)
            }
            _ => RemovalStep::Done { regions_short: regions },
        })
    }
}
