//! Columnar stores, which hold only the learners of rules that ask for them.
//!
//! A parallel scan is as slow as the store with the largest share of its table, so learners are balanced by size within
//! each rule. A move either evens out its rule, or leaves the rule no worse and evens out the stores' totals. Balancing
//! therefore comes to rest.

use std::collections::BTreeMap;

use tidewater_proto::metapb;

use super::builder::{self, PeerIds, layout_of};
use super::context::{Context, signed};
use super::deal::deal;
use super::operator::{Operator, OperatorKind, Step, View};
use super::rules::{LabelConstraint, PlacementRule, ReplicaRole, label_of};

pub(super) const ENGINE_LABEL: &str = "engine";

pub(super) fn is_columnar_engine(name: &str) -> bool {
    matches!(name, "tiflash" | "columnar")
}

pub(super) fn is_columnar(store: &metapb::Store) -> bool {
    label_of(store, ENGINE_LABEL).is_some_and(is_columnar_engine)
}

/// Finds a learner to move between columnar stores.
pub(super) fn balance(ctx: &Context<'_>, ids: &mut PeerIds) -> Option<Operator> {
    let rules = ctx.cluster.rules.all();
    rules.filter(|rule| rule.constraints.iter().any(LabelConstraint::requires_columnar)).find_map(|rule| {
        let shares = shares(ctx, rule);
        let regions = ctx.cluster.regions.scan(&rule.start_key, &rule.end_key);
        regions
            .filter_map(|record| ctx.view(record.region.id))
            .filter(|view| view.is_settled() && !ctx.operators.is_busy(view.region().id))
            .find_map(|view| move_learner(ctx, &view, &shares, ids))
    })
}

fn size_of(ctx: &Context<'_>, region_id: u64) -> i64 {
    signed(ctx.cluster.regions.size_of(region_id)).max(1)
}

/// The mebibytes of a rule's range on each columnar store once the running operators have finished.
fn shares(ctx: &Context<'_>, rule: &PlacementRule) -> BTreeMap<u64, i64> {
    let stores = ctx.cluster.stores.keys().filter(|id| ctx.is_columnar(**id));
    let mut shares: BTreeMap<_, _> = stores.map(|id| (*id, 0)).collect();
    for record in ctx.cluster.regions.scan(&rule.start_key, &rule.end_key) {
        let steps = ctx.operators.get(record.region.id).map_or(&[][..], Operator::rest);
        for (id, share) in &mut shares {
            let planned = steps.iter().find_map(|step| match step {
                Step::AddLearner { store_id, .. } if store_id == id => Some(true),
                Step::RemovePeer { store_id, .. } if store_id == id => Some(false),
                _ => None,
            });
            if planned.unwrap_or_else(|| record.region.peers.iter().any(|peer| peer.store_id == *id)) {
                *share += size_of(ctx, record.region.id);
            }
        }
    }
    shares
}

fn move_learner(
    ctx: &Context<'_>,
    view: &View<'_>,
    shares: &BTreeMap<u64, i64>,
    ids: &mut PeerIds,
) -> Option<Operator> {
    let (size, unit) = (size_of(ctx, view.region().id), ctx.region_unit(view.region().id));
    let holders = shares.iter().filter(|(id, _)| view.peer_on(**id).is_some());
    let (&from, &largest) = holders.max_by_key(|(id, share)| (**share, ctx.region_score(**id)))?;
    let improves = |to: u64, gap: i64| {
        // The margin keeps small changes in size from moving a learner back, which would rebuild its files.
        gap > size + size / 4
            || (gap >= size && ctx.region_score_with(to, unit) <= ctx.region_score_with(from, -unit))
    };
    let mut targets = shares
        .iter()
        .filter(|(to, share)| {
            view.peer_on(**to).is_none() && improves(**to, largest - **share) && ctx.takes_peers(**to)
        })
        .peekable();
    targets.peek()?;
    let hand = deal(ctx, view);
    let rule = hand.rule_of(from).filter(|_| hand.is_whole())?;
    let place = hand.place(ctx, rule, Some(from));
    let (&to, _) = targets
        .filter(|(to, _)| ctx.store(**to).is_some_and(|record| rule.wanted.accepts(&record.store)))
        .filter(|(to, _)| place.allows(ctx, **to) && place.isolation(ctx, **to) >= place.isolation(ctx, from))
        .min_by_key(|(to, share)| (**share, ctx.region_score(**to)))?;
    let mut layout = layout_of(view);
    layout.remove(&from);
    layout.insert(to, ReplicaRole::Learner);
    let steps = builder::steps_to(ctx, view, &layout, ids)?;
    Some(builder::operator(ctx, view, OperatorKind::Region, "columnar learners are unbalanced", steps))
}
