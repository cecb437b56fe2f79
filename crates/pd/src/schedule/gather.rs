//! Moves leaders to the nodes that use them, because a node calls its own store and PD member without a message.
//!
//! ```text
//!  load report ──▶ usage ──▶ round: PD's leader, then each region in use, then busy nodes (spread) ──▶ operators
//!       ▲                                                                                                 │
//!       └──────────── response: "send the heartbeats of these regions now", which fetch the commands ◀────┘
//! ```
//!
//! A region goes to the *anchor*, the node of PD's leader, if that is among its main users, and otherwise to its main
//! user. It leaves a node with load only for one that uses it much more. The gap between the two thresholds keeps
//! leaders still under even load. The rules depend on where the leaders are and not on earlier decisions, so a new PD
//! leader, which starts without this state, agrees with its predecessor.
//!
//! A region in use is *held*: the leader and hot-region schedulers leave it alone, and its store does not split it by
//! load.

mod replica;
mod spread;
mod usage;

use std::collections::BTreeMap;

use tidewater_proto::internal::{LoadReport, LoadResponse};

use super::builder::{self, PeerIds};
use super::context::Context;
use super::operator::{Operator, OperatorKind, Step, View, is_voter};
use crate::cluster::Cluster;
use usage::{RegionUsage, Usage};

const SECOND: i64 = 1_000_000;
/// The shortest interval between rounds.
const ROUND_MICROS: i64 = SECOND / 5;
/// A node that has sent fewer requests to a region does not attract it.
const REQUESTS_MIN: f64 = 8.0;
/// The anchor attracts a region if it sends at least this fraction of what the main user sends.
const ANCHOR_SHARE_MIN: f64 = 0.6;
/// Any other node must send this many times the requests of the leader's node, and [`MARGIN`] more.
const REGION_FACTOR: f64 = 2.5;
/// The same for timestamps and PD's leader. It is below `1 / ANCHOR_SHARE_MIN`, so either the regions follow PD's
/// leader or it follows them.
const PD_FACTOR: f64 = 1.5;
/// Keeps small counts from deciding anything.
const MARGIN: f64 = 32.0;
/// How long a node must be preferred if the current one has load too.
const REGION_CONTEST_MICROS: i64 = SECOND;
const PD_CONTEST_MICROS: i64 = 10 * SECOND;
/// PD's leader stays at least this long, and a failed transfer is repeated no sooner.
const PD_TENURE_MICROS: i64 = 5 * SECOND;
/// PD's leader waits at most this long for the transfers of regions.
const PD_DEFERRAL_MICROS: i64 = 2 * SECOND;
/// A new PD leader holds all regions for this long, while it learns which are in use.
const LEARNING_MICROS: i64 = 5 * SECOND;
/// A region stays this long after a move, and twice as long after each further one.
const REST_MICROS: i64 = 2 * SECOND;
/// How long a region is held after its last use, and how long its moves are remembered.
const HOLD_MICROS: i64 = 300 * SECOND;
/// How long a leader stays where a manual operator has put it.
const PIN_MICROS: i64 = 600 * SECOND;
/// Clients wait for these transfers, so more of them run at once than for balance.
const LIMIT_FACTOR: usize = 8;

const GATHER: &str = "move the leader to its clients";

/// The state of the scheduler. It is not kept over restarts.
#[derive(Debug, Default)]
pub(crate) struct Gatherer {
    usage: Usage,
    placements: BTreeMap<u64, Placement>,
    /// Until when each region stays where a manual operator has put it.
    pins: BTreeMap<u64, i64>,
    /// The results of the last round, by store.
    responses: BTreeMap<u64, LoadResponse>,
    pd_candidate: Candidate,
    /// The candidate, once nothing but the transfers of regions delays it.
    pd_due: Candidate,
    pd_ordered_micros: i64,
    /// When each store last gave a region away because it was busy.
    spread_micros: BTreeMap<u64, i64>,
    round_micros: i64,
}

/// What has been decided about a held region.
#[derive(Debug, Default)]
struct Placement {
    used_micros: i64,
    candidate: Candidate,
    moved_micros: i64,
    recent_moves: u32,
    spread: Option<spread::Spread>,
}

/// A region that nodes use.
struct UsedRegion<'a> {
    view: View<'a>,
    leader: u64,
    usage: &'a RegionUsage,
    /// The main users that may lead it, with their requests.
    users: Vec<(u64, f64)>,
}

/// A store that is preferred to the current one, and since when.
#[derive(Debug, Default)]
struct Candidate(Option<(u64, i64)>);

/// What a round has decided.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) operators: Vec<Operator>,
    /// Regions whose operators should be canceled.
    pub(super) canceled: Vec<u64>,
    /// The member that should lead PD.
    pub(super) next_leader: Option<u64>,
}

impl Gatherer {
    pub(super) fn note(&mut self, cluster: &Cluster, report: &LoadReport, now_micros: i64) {
        self.usage.note(report, |region_id| cluster.regions.by_id(region_id).is_some(), now_micros);
    }

    /// Whether other schedulers should leave a region's leader where it is.
    pub(super) fn holds(&self, ctx: &Context<'_>, region_id: u64) -> bool {
        let is_learning = self.round_micros != 0 && ctx.now_micros - ctx.opened_micros < LEARNING_MICROS;
        is_learning
            || self.placements.get(&region_id).is_some_and(|placement| placement.is_held(ctx.now_micros))
    }

    /// Keeps this scheduler from undoing a manual operator.
    pub(super) fn pin(&mut self, operator: &Operator, now_micros: i64) {
        if operator.steps.iter().any(|step| matches!(step, Step::TransferLeader { .. })) {
            self.pins.retain(|_, until| *until > now_micros);
            self.pins.insert(operator.region_id, now_micros + PIN_MICROS);
        }
    }

    /// Releases all regions, because the scheduler is paused or removed.
    pub(super) fn release(&mut self) {
        *self = Self { pins: std::mem::take(&mut self.pins), ..Self::default() };
        metrics::gauge!("tidewater_pd_gathered_regions").set(0);
    }

    pub(super) fn take_response(&mut self, store_id: u64) -> LoadResponse {
        self.responses.remove(&store_id).unwrap_or_default()
    }

    /// Runs a round if one is due. `member_id` is PD's leader, unless PD has no members.
    pub(super) fn round(&mut self, ctx: &Context<'_>, member_id: Option<u64>, ids: &mut PeerIds) -> Round {
        let (now, mut round) = (ctx.now_micros, Round::default());
        if now - self.round_micros < ROUND_MICROS {
            return round;
        }
        self.usage.age(now - std::mem::replace(&mut self.round_micros, now), now);
        self.pins.retain(|_, until| *until > now);
        self.placements.retain(|id, placement| placement.is_held(now) && !self.pins.contains_key(id));
        self.responses.clear();
        let anchor = member_id.and_then(|member_id| self.place_pd(ctx, member_id, &mut round));
        let overloaded = spread::overloaded_stores(ctx, &self.usage);
        self.place_regions(ctx, anchor, &overloaded, ids, &mut round);
        // One move at a time, so that the next one sees its effect on the target.
        if round.operators.is_empty() && has_room(ctx, &round) {
            round.operators.extend(overloaded.into_iter().find_map(|store_id| self.relieve(ctx, store_id)));
        }
        let mut running =
            ctx.operators.of_kind(OperatorKind::Leader).filter(|operator| is_own(operator)).peekable();
        // A new PD leader would have to learn about these regions again, which delays them by a second or two.
        if (running.peek().is_some() || !round.operators.is_empty())
            && self.pd_due.age(now) < PD_DEFERRAL_MICROS
        {
            round.next_leader = None;
        }
        if round.next_leader.is_some() {
            self.pd_ordered_micros = now;
        }
        // A transfer to a dead store leaves the region without a leader until the next election.
        let is_lost = |step: &Step| match *step {
            Step::TransferLeader { to_store, .. } => {
                self.usage.node(to_store).is_none() || !takes_leaders(ctx, to_store)
            }
            _ => false,
        };
        round.canceled.extend(
            running.filter(|operator| operator.rest().iter().any(is_lost)).map(|operator| operator.region_id),
        );
        metrics::gauge!("tidewater_pd_gathered_regions").set(self.placements.len() as f64);
        round
    }

    fn place_regions(
        &mut self,
        ctx: &Context<'_>,
        anchor: Option<u64>,
        overloaded: &[u64],
        ids: &mut PeerIds,
        round: &mut Round,
    ) {
        let (nodes, now) = (&self.usage, ctx.now_micros);
        for (&id, usage) in nodes.regions().filter(|(id, _)| !self.pins.contains_key(*id)) {
            let Some(record) = ctx.cluster.regions.by_id(id) else { continue };
            let mut users: Vec<_> =
                usage.main_users().filter(|(store_id, _)| nodes.is_active(*store_id)).collect();
            if users.is_empty() || !usage.is_used_by_nodes() {
                continue;
            }
            let view = ctx.view(id).and_then(|view| Some((view, view.leader_store()?)));
            users.retain(|(store_id, _)| view.is_none_or(|(view, _)| may_lead(ctx, &view, *store_id)));
            if users.is_empty() {
                self.placements.remove(&id);
                continue;
            }
            let placement = self.placements.entry(id).or_default();
            placement.used_micros = now;
            let mut wants_heartbeat = true;
            if let Some((view, leader)) = view {
                let region = UsedRegion { view, leader, usage, users };
                wants_heartbeat = placement.advance(ctx, nodes, &region, anchor, ids, round);
                if !(overloaded.contains(&leader) && spread::is_worthwhile(usage, leader)) {
                    self.responses.entry(leader).or_default().unsplit_regions.push(id);
                }
            }
            // All peers are asked, because the record of the leader may be stale.
            for peer in record.region.peers.iter().filter(|_| wants_heartbeat) {
                self.responses.entry(peer.store_id).or_default().wanted_heartbeats.push(id);
            }
        }
    }

    /// Decides where PD's leader belongs, and returns the anchor. There is none while that is in dispute.
    fn place_pd(&mut self, ctx: &Context<'_>, member_id: u64, round: &mut Round) -> Option<u64> {
        let now = ctx.now_micros;
        let current = self.usage.members().find(|(_, node)| node.member_id == member_id);
        let own = current.map_or(0.0, |(_, node)| node.timestamps);
        let current = current.map(|(store_id, _)| store_id);
        let is_contested = current.is_some_and(|store_id| self.usage.has_load(store_id));
        let best = self
            .usage
            .members()
            .filter(|(store_id, _)| self.usage.is_active(*store_id) && takes_leaders(ctx, *store_id))
            .max_by(|(_, one), (_, other)| one.timestamps.total_cmp(&other.timestamps))
            .filter(|(_, node)| node.timestamps >= own * PD_FACTOR + MARGIN);
        let lasted = self.pd_candidate.lasted(best.map(|(store_id, _)| store_id), now);
        // A new leader would forget the manual operators, and where they have put leaders.
        let is_free = self.pins.is_empty() && ctx.operators.count(OperatorKind::Admin) == 0;
        let best = best.filter(|_| is_free && ctx.config.leader_moves_max > 0);
        let due = best.filter(|(store_id, _)| {
            lasted >= contest(is_contested, PD_CONTEST_MICROS)
                && now - ctx.opened_micros.max(self.pd_ordered_micros) >= PD_TENURE_MICROS
                && self.usage.is_responsive(*store_id, now)
        });
        self.pd_due.lasted(due.map(|(store_id, _)| store_id), now);
        round.next_leader = due.map(|(_, node)| node.member_id);
        best.map_or(current, |(store_id, _)| (!is_contested).then_some(store_id))
    }

    /// Moves one leader off a busy store.
    fn relieve(&mut self, ctx: &Context<'_>, store_id: u64) -> Option<Operator> {
        let now = ctx.now_micros;
        let is_settled = |store_id: u64| {
            self.spread_micros.get(&store_id).is_none_or(|micros| now - micros >= spread::SETTLE_MICROS)
        };
        if !is_settled(store_id) {
            return None;
        }
        let is_movable =
            |id: u64| self.placements.get(&id).is_some_and(|placement| !placement.is_resting(now));
        let (view, target, spread) = spread::choose(ctx, &self.usage, store_id, is_movable, is_settled)?;
        let operator = builder::leader_to(ctx, &view, OperatorKind::Leader, spread::REASON, target)?;
        let placement = self.placements.get_mut(&operator.region_id)?;
        placement.note_move("busy", now);
        placement.spread = Some(spread);
        self.spread_micros.extend([(store_id, now), (target, now)]);
        self.responses.entry(store_id).or_default().wanted_heartbeats.push(operator.region_id);
        Some(operator)
    }
}

impl Placement {
    /// Starts the region's next move if one is due. Returns whether the region should send a heartbeat.
    fn advance(
        &mut self,
        ctx: &Context<'_>,
        nodes: &Usage,
        region: &UsedRegion<'_>,
        anchor: Option<u64>,
        ids: &mut PeerIds,
        round: &mut Round,
    ) -> bool {
        let (&UsedRegion { view, leader, usage, .. }, now) = (region, ctx.now_micros);
        self.spread.take_if(|spread| !spread.continues(usage, now));
        let is_contested = nodes.has_load(leader);
        let target = preferred(region, anchor, is_contested).filter(|target| {
            self.spread.is_none_or(|spread| spread.origin != *target)
                && !spread::would_overload(nodes, usage, leader, *target)
        });
        let is_due = self.candidate.lasted(target, now) >= contest(is_contested, REGION_CONTEST_MICROS);
        let id = view.region().id;
        if ctx.operators.is_busy(id) || self.is_resting(now) {
            return ctx.operators.get(id).is_some_and(is_own);
        }
        let (reason, operator) = match target {
            // The last heartbeat may be old.
            Some(target) if !view.peer_on(target).is_some_and(|peer| view.is_caught_up(peer)) => return true,
            Some(target) if is_due && nodes.is_responsive(target, now) && has_room(ctx, round) => {
                ("clients", builder::leader_to(ctx, &view, OperatorKind::Leader, GATHER, target))
            }
            // The limits on snapshots do not count the operators of this round.
            None if round.operators.is_empty() => ("replica", replica::bring(ctx, region, ids)),
            _ => return false,
        };
        let Some(operator) = operator else { return false };
        round.operators.push(operator);
        self.note_move(reason, now);
        true
    }

    fn is_held(&self, now_micros: i64) -> bool {
        now_micros - self.used_micros < HOLD_MICROS
    }

    fn is_resting(&self, now_micros: i64) -> bool {
        self.recent_moves > 0 && now_micros - self.moved_micros < self.rest_micros()
    }

    fn rest_micros(&self) -> i64 {
        (REST_MICROS << self.recent_moves.saturating_sub(1).min(8)).min(HOLD_MICROS)
    }

    fn note_move(&mut self, reason: &'static str, now_micros: i64) {
        metrics::counter!("tidewater_pd_gather_moves_total", "reason" => reason).increment(1);
        // A region that has stayed well beyond its rest was not oscillating.
        let was_stable = now_micros - self.moved_micros >= (8 * self.rest_micros()).min(2 * HOLD_MICROS);
        self.recent_moves = if was_stable { 1 } else { self.recent_moves + 1 };
        (self.moved_micros, self.candidate, self.spread) = (now_micros, Candidate::default(), None);
    }
}

impl Candidate {
    fn age(&self, now_micros: i64) -> i64 {
        self.0.map_or(0, |(_, since)| now_micros - since)
    }

    /// Records the current preference and returns how long it has been the same.
    fn lasted(&mut self, store_id: Option<u64>, now_micros: i64) -> i64 {
        let since =
            self.0.filter(|(known, _)| Some(*known) == store_id).map_or(now_micros, |(_, since)| since);
        self.0 = store_id.map(|store_id| (store_id, since));
        now_micros - since
    }
}

fn contest(is_contested: bool, micros: i64) -> i64 {
    if is_contested { micros } else { 0 }
}

fn is_own(operator: &Operator) -> bool {
    [GATHER, spread::REASON, replica::REASON].contains(&operator.reason)
}

fn has_room(ctx: &Context<'_>, round: &Round) -> bool {
    ctx.operators.count(OperatorKind::Leader) + round.operators.len()
        < ctx.config.leader_moves_max.saturating_mul(LIMIT_FACTOR)
}

/// The voter that should lead instead of the current leader.
fn preferred(region: &UsedRegion<'_>, anchor: Option<u64>, is_contested: bool) -> Option<u64> {
    let &UsedRegion { view, leader, usage, ref users } = region;
    let voters =
        || users.iter().copied().filter(|(store_id, _)| view.peer_on(*store_id).is_some_and(is_voter));
    let (best, most) = voters().max_by(|(_, one), (_, other)| one.total_cmp(other))?;
    let own = usage.requests_of(leader);
    let target = match voters().find(|(store_id, _)| Some(*store_id) == anchor) {
        Some((anchor, requests)) if requests >= most.max(own) * ANCHOR_SHARE_MIN => anchor,
        _ if !is_contested || most >= own * REGION_FACTOR + MARGIN => best,
        _ => leader,
    };
    (target != leader).then_some(target)
}

/// A leader weight of zero is an operator's request to lead nothing.
fn takes_leaders(ctx: &Context<'_>, store_id: u64) -> bool {
    ctx.takes_leaders(store_id) && ctx.cluster.weights_of(store_id).leader.parts() > 0
}

fn may_lead(ctx: &Context<'_>, view: &View<'_>, store_id: u64) -> bool {
    takes_leaders(ctx, store_id) && ctx.rules_let_lead(view, store_id)
}
