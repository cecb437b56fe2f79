//! Moves a replica to a region's main user, which cannot lead without one.

use super::{REGION_FACTOR, UsedRegion};
use crate::schedule::balance::fits_alike;
use crate::schedule::builder::{self, PeerIds, layout_of};
use crate::schedule::context::Context;
use crate::schedule::deal::deal;
use crate::schedule::operator::{Operator, OperatorKind, Step};
use crate::schedule::operators;
use crate::schedule::rules::ReplicaRole;

pub(super) const REASON: &str = "move a replica to its clients";
/// A snapshot is worth sending only after this many recent requests.
const REQUESTS_MIN: f64 = 1_000.0;

/// Replaces a voter with one on the node that sends most requests, if the rules and the isolation stay as they are.
pub(super) fn bring(ctx: &Context<'_>, region: &UsedRegion<'_>, ids: &mut PeerIds) -> Option<Operator> {
    let UsedRegion { view, leader, usage, users } = region;
    let is_main =
        |requests: f64| requests >= ((usage.requests() - requests) * REGION_FACTOR).max(REQUESTS_MIN);
    let &(to, _) = users.iter().find(|(_, requests)| is_main(*requests))?;
    if view.peer_on(to).is_some()
        || !view.is_settled()
        || !ctx.takes_peers(to)
        || !operators::has_room(ctx, OperatorKind::Region)
    {
        return None;
    }
    let hand = deal(ctx, view);
    let is_replaceable = |from: &u64| {
        hand.rule_of(*from).is_some_and(|rule| {
            let place = hand.place(ctx, rule, Some(*from));
            fits_alike(ctx, view, ReplicaRole::Voter, *from, to)
                && place.allows(ctx, to)
                && place.isolation(ctx, to) >= place.isolation(ctx, *from)
        })
    };
    let voters = view.voters().map(|peer| peer.store_id).filter(|_| hand.is_whole());
    let from = voters.filter(is_replaceable).max_by_key(|from| (from != leader, ctx.region_score(*from)))?;
    let mut layout = layout_of(view);
    layout.remove(&from);
    layout.insert(to, ReplicaRole::Voter);
    let mut steps = builder::steps_to(ctx, view, &layout, ids)?;
    // Until the new replica leads, region balance could move it away again.
    steps.push(Step::TransferLeader { from_store: *leader, to_store: to });
    operators::stores_have_room(ctx, view, &steps)
        .then(|| builder::operator(ctx, view, OperatorKind::Region, REASON, steps))
}
