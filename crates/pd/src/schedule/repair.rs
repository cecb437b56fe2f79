//! Whether a region has the peers that the rules ask for, and what to do first if not.
//!
//! The peers are dealt out to the rules, the healthy ones first (`deal`). What then is wrong is mended one thing at a
//! time, by urgency: a missing peer is added, a bad one (its store is lost, silent for long, or leaving, or it is
//! damaged) is replaced, a superfluous one removed, one in a poor place moved. A damaged one that has no other store to
//! go to is removed first: then one is missing, and its store gets it anew. Each repair brings the region nearer to its
//! rules, or its peers further apart, so repairs come to an end.
//!
//! What we leave out: voters that should be learners are replaced, not demoted, so on a cluster without a free store
//! they stay voters.

use tidewater_proto::metapb;

use super::builder::{self, Layout, PeerIds, layout_of};
use super::context::Context;
use super::deal::{Dealt, Hand, deal, is_good, is_stuck};
use super::operator::{Operator, OperatorKind, View, is_learner, is_voter};
use super::rules::ReplicaRole;

/// How often it is looked at whether the peers of a region could be further apart: the one question that goes through
/// all stores.
const LOCATION_INTERVAL_MICROS: i64 = 10_000_000;

/// What is wrong and what the region should look like next.
struct Repair {
    reason: &'static str,
    layout: Layout,
}

/// The first repair that a region needs and that can be done.
pub(crate) fn check(ctx: &Context<'_>, view: &View<'_>, ids: &mut PeerIds) -> Option<Operator> {
    if view.record.leader.is_none()
        || !view.region().peers.iter().all(|peer| is_voter(peer) || is_learner(peer))
    {
        return None;
    }
    let hand = deal(ctx, view);
    let repair = add_missing(ctx, view, &hand)
        .or_else(|| replace_bad(ctx, view, &hand))
        .or_else(|| remove_damaged(ctx, view, &hand))
        .or_else(|| remove_spare(ctx, view, &hand))
        .or_else(|| move_apart(ctx, view, &hand))?;
    let steps = builder::steps_to(ctx, view, &repair.layout, ids)?;
    Some(builder::operator(ctx, view, OperatorKind::Repair, repair.reason, steps))
}

/// Whether the region at rest could have its peers further apart and has not been asked about it lately.
pub(crate) fn is_location_due(ctx: &Context<'_>, view: &View<'_>) -> bool {
    let has_labels = !ctx.replication.location_labels.is_empty() || ctx.cluster.rules.have_location_labels();
    has_labels
        && ctx.now_micros.saturating_sub(view.status.location_checked_micros) >= LOCATION_INTERVAL_MICROS
}

fn add_missing(ctx: &Context<'_>, view: &View<'_>, hand: &Hand<'_>) -> Option<Repair> {
    hand.dealt.iter().filter(|dealt| dealt.missing() > 0).find_map(|short| {
        let mut layout = layout_of(view);
        place(ctx, view, hand, short, None, &mut layout)?;
        Some(Repair { reason: "add a missing peer", layout })
    })
}

fn replace_bad(ctx: &Context<'_>, view: &View<'_>, hand: &Hand<'_>) -> Option<Repair> {
    hand.dealt.iter().find_map(|dealt| {
        let bad = dealt.bad.first()?;
        let mut layout = layout_of(view);
        place(ctx, view, hand, dealt, Some(bad), &mut layout)?;
        layout.remove(&bad.store_id);
        let reason = if ctx.is_damaged(view.region().id, bad) {
            "replace a damaged peer"
        } else if ctx.is_leaving(bad.store_id) {
            "replace a peer on an offline store"
        } else {
            "replace a peer on a down store"
        };
        Some(Repair { reason, layout })
    })
}

/// Where there is no other store for its successor, a damaged peer goes first, if all others are well.
fn remove_damaged(ctx: &Context<'_>, view: &View<'_>, hand: &Hand<'_>) -> Option<Repair> {
    let bad = hand.dealt.iter().flat_map(|dealt| &dealt.bad);
    let mut damaged = bad.filter(|peer| ctx.is_damaged(view.region().id, peer));
    let worst = damaged.find(|peer| is_learner(peer) || view.survives_without(ctx, peer.id))?;
    let mut layout = layout_of(view);
    layout.remove(&worst.store_id);
    Some(Repair { reason: "remove a damaged peer before replacing it", layout })
}

/// Puts one more peer of a rule into the layout: a learner that was left over, or a newcomer.
fn place<'a>(
    ctx: &Context<'a>,
    view: &View<'_>,
    hand: &Hand<'a>,
    dealt: &Dealt<'a>,
    instead_of: Option<&metapb::Peer>,
    layout: &mut Layout,
) -> Option<()> {
    let role = dealt.wanted.role;
    let place = hand.place(ctx, dealt, instead_of.map(|leaver| leaver.store_id));
    let fits = |peer: &metapb::Peer| {
        is_learner(peer)
            && is_good(ctx, view, peer)
            && !is_stuck(ctx, view, peer)
            && ctx.is_healthy(peer.store_id)
            && place.allows(ctx, peer.store_id)
            && ctx.store(peer.store_id).is_some_and(|record| dealt.wanted.accepts(&record.store))
    };
    if role == ReplicaRole::Voter
        && let Some(learner) = hand.spare.iter().find(|peer| fits(peer))
    {
        // While it has not caught up there is nothing better to do than wait: another newcomer would be later still.
        view.is_caught_up(learner).then(|| layout.insert(learner.store_id, role))?;
        return Some(());
    }
    let target = ctx.best_target(view, &dealt.wanted, &place, 0)?;
    layout.insert(target, role);
    Some(())
}

fn remove_spare(ctx: &Context<'_>, view: &View<'_>, hand: &Hand<'_>) -> Option<Repair> {
    let Hand { dealt, spare } = hand;
    let is_short = dealt.iter().any(|dealt| dealt.missing() > 0);
    let mut layout = layout_of(view);
    let may_go = |peer: &metapb::Peer| !is_short || !is_good(ctx, view, peer) || is_stuck(ctx, view, peer);
    if let Some(learner) = spare.iter().find(|peer| is_learner(peer) && may_go(peer)) {
        layout.remove(&learner.store_id);
        return Some(Repair { reason: "remove an orphan learner", layout });
    }
    // Where a rule is short of voters, a voter too many is better than one too few.
    let is_short_of_voters =
        dealt.iter().any(|dealt| dealt.wanted.role == ReplicaRole::Voter && dealt.missing() > 0);
    // Good ones come first, and of those the ones that keep up, so the last one can be spared best.
    let voter = spare.iter().rev().find(|peer| is_voter(peer)).filter(|_| !is_short_of_voters)?;
    let survivors: Vec<_> = view.voters().collect();
    // Of several good ones the one goes that adds least to the distance.
    let worst = match is_good(ctx, view, voter) && view.is_caught_up(voter) {
        true => {
            let misplaced = survivors.iter().copied().find(|peer| ctx.is_columnar(peer.store_id));
            misplaced.or_else(|| crowded(ctx, hand, &survivors)).unwrap_or(voter)
        }
        false => voter,
    };
    if !view.survives_without(ctx, worst.id) {
        return None;
    }
    layout.remove(&worst.store_id);
    Some(Repair { reason: "remove an extra peer", layout })
}

/// The voter that is nearest to the others, among the spare ones and those of rules that take any store.
fn crowded<'a>(ctx: &Context<'_>, hand: &Hand<'a>, voters: &[&metapb::Peer]) -> Option<&'a metapb::Peer> {
    let stores: Vec<_> = voters.iter().map(|peer| peer.store_id).collect();
    // Rules with labels of their own were dealt the peers that are furthest from each other.
    let free = hand
        .dealt
        .iter()
        .filter(|dealt| dealt.wanted.constraints.is_empty() && dealt.wanted.own_labels().is_none());
    free.flat_map(|dealt| dealt.good.iter())
        .chain(&hand.spare)
        .filter(|peer| is_voter(peer))
        .min_by_key(|peer| {
            let score = ctx.region_score(peer.store_id);
            let isolation = ctx.isolation(&ctx.replication.location_labels, peer.store_id, &stores);
            (isolation, std::cmp::Reverse(score), peer.id)
        })
        .copied()
}

/// Whether a peer has a better place elsewhere.
fn move_apart<'a>(ctx: &Context<'a>, view: &View<'_>, hand: &Hand<'a>) -> Option<Repair> {
    if !is_location_due(ctx, view) || !view.is_settled() {
        return None;
    }
    for dealt in &hand.dealt {
        let placed = dealt.good.iter().map(|peer| {
            let place = hand.place(ctx, dealt, Some(peer.store_id));
            (place.isolation(ctx, peer.store_id), peer.id, *peer, place)
        });
        let mut placed: Vec<_> = placed.collect();
        placed.sort_by_key(|(isolation, id, ..)| (*isolation, *id));
        for (isolation, _, peer, place) in
            placed.into_iter().filter(|(isolation, .., place)| *isolation < place.isolation_max())
        {
            if let Some(target) = ctx.best_target(view, &dealt.wanted, &place, isolation + 1) {
                let mut layout = layout_of(view);
                layout.remove(&peer.store_id);
                layout.insert(target, dealt.wanted.role);
                return Some(Repair { reason: "improve replica isolation", layout });
            }
        }
    }
    None
}
