//! Decides which nodes run PD members, one change at a time.
//!
//! A cluster has three members, in as many zones as possible. Two nodes have two: each region needs both of their
//! stores anyway, and the second member keeps PD's records from being lost with one disk. A replacement is added before
//! the old member is removed, and a dead member keeps its seat while there is no replacement, since it may return.

use std::collections::BTreeSet;

use tidewater_trust::internal::NodeId;

use crate::link::{Seat, Store, StoreState};
use crate::registry::{Node, Registry};

/// The number of PD members in a cluster that has enough nodes.
pub const MEMBERS: usize = 3;

pub(crate) struct Situation<'a> {
    pub(crate) registry: &'a Registry,
    pub(crate) roster: &'a [Seat],
    pub(crate) live: &'a BTreeSet<NodeId>,
    pub(crate) stores: &'a [Store],
    /// The names of the members that are due for replacement.
    pub(crate) long_silent: Vec<&'a str>,
    pub(crate) invitation_is_overdue: bool,
    /// Nodes that were invited before, oldest first.
    pub(crate) invitations: &'a [NodeId],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    Invite(NodeId),
    EndInvitation,
    Remove(String),
}

pub(crate) fn plan(situation: &Situation<'_>) -> Option<Change> {
    if let Some(invited) = situation.registry.invited {
        return situation.is_invitation_over(invited).then_some(Change::EndInvitation);
    }
    let roster = situation.roster;
    let remove = |seat: &Seat| Change::Remove(seat.name.clone());
    if let Some(abandoned) = roster.iter().find(|seat| situation.is_abandoned(seat)) {
        return Some(remove(abandoned));
    }
    let (going, staying): (Vec<&Seat>, Vec<&Seat>) = roster
        .iter()
        .partition(|seat| situation.is_leaving(seat) || situation.long_silent.contains(&&*seat.name));
    let zones = situation.zones(&staying);
    let candidate = situation.candidate(&zones);
    if staying.len() < MEMBERS
        && roster.len() <= MEMBERS
        && let Some(candidate) = candidate
    {
        return Some(Change::Invite(candidate.id));
    }
    let is_replaced = roster.len() > MEMBERS;
    let all_answer = roster.iter().all(|seat| !seat.is_silent);
    // Giving up a working member while another is down could cost the majority.
    let may_go = |seat: &Seat| (is_replaced || situation.is_leaving(seat)) && (seat.is_silent || all_answer);
    if !going.is_empty() {
        return going.into_iter().find(|seat| roster.len() > 1 && may_go(seat)).map(remove);
    }
    // Members that run as separate programs are the operator's choice.
    if roster.iter().any(|seat| situation.node_of(seat).is_none()) {
        return None;
    }
    if is_replaced {
        let zones_without = |seat: &Seat| {
            let others: Vec<_> = roster.iter().filter(|other| other.name != seat.name).collect();
            situation.zones(&others).len()
        };
        return roster
            .iter()
            .max_by_key(|seat| (seat.is_silent, zones_without(seat), !seat.is_leader))
            .map(remove);
    }
    let adds_zone =
        |node: &&Node| all_answer && zones.len() < MEMBERS && !zones.contains(&*node.profile.zone);
    candidate.filter(adds_zone).map(|node| Change::Invite(node.id))
}

impl<'a> Situation<'a> {
    fn node_of(&self, seat: &Seat) -> Option<&'a Node> {
        self.registry.nodes.iter().find(|node| node.member == seat.name)
    }

    fn seat_of(&self, node: &Node) -> Option<&'a Seat> {
        self.roster.iter().find(|seat| seat.name == node.member)
    }

    fn zones(&self, seats: &[&Seat]) -> BTreeSet<&'a str> {
        seats.iter().filter_map(|seat| self.node_of(seat)).map(|node| &*node.profile.zone).collect()
    }

    fn is_leaving(&self, seat: &Seat) -> bool {
        self.node_of(seat).is_some_and(|node| node.is_leaving)
            || self.registry.denied.values().any(|member| *member == seat.name)
    }

    /// Whether the member's request to join led to nothing, or its running node no longer has its data.
    fn is_abandoned(&self, seat: &Seat) -> bool {
        let has_lost_data = |node: &Node| self.live.contains(&node.id) && has_reported_no_member(node);
        seat.is_silent && self.node_of(seat).is_some_and(|node| !seat.has_run || has_lost_data(node))
    }

    fn is_invitation_over(&self, invited: NodeId) -> bool {
        let Some(node) = self.registry.node(invited) else { return true };
        let has_joined = self.seat_of(node).is_some_and(|seat| seat.has_run && !seat.is_silent);
        has_joined || node.is_leaving || !self.live.contains(&invited) || self.invitation_is_overdue
    }

    /// Prefers a new zone, then the node whose last invitation is oldest.
    fn candidate(&self, zones: &BTreeSet<&str>) -> Option<&'a Node> {
        // A node without a store has not finished its first start, and may never do so.
        let has_store = |node: &Node| {
            self.stores.iter().any(|store| store.node == Some(node.id) && store.state == StoreState::Up)
        };
        let is_ready = |node: &&Node| {
            let is_free = self.seat_of(node).is_none() && has_reported_no_member(node);
            is_free && !node.is_leaving && self.live.contains(&node.id) && has_store(node)
        };
        let last_invitation = |node: &Node| self.invitations.iter().position(|id| *id == node.id);
        let nodes = self.registry.nodes.iter().filter(is_ready);
        nodes.min_by_key(|node| (zones.contains(&*node.profile.zone), last_invitation(node)))
    }
}

fn has_reported_no_member(node: &Node) -> bool {
    node.report.issuer.is_some() && !node.report.has_member
}
