//! Leaders that have to leave their store: an operator said so, the store is slow or full, or a rule wants them
//! elsewhere.

use super::builder;
use super::context::Context;
use super::operator::{Operator, OperatorKind, View};
use super::schedulers::{SchedulerKind, Schedulers};

/// Takes the region's leader off a store that is to lead nothing.
///
/// This has no limit: transfers of leaders cost little, and who is slow holds up everybody until it leads nothing.
pub(crate) fn evict(ctx: &Context<'_>, view: &View<'_>, schedulers: &Schedulers) -> Option<Operator> {
    let store_id = view.leader_store()?;
    let is_active = |kind: SchedulerKind| schedulers.is_active(kind, ctx.now_micros);
    let reason = if ctx.cluster.evicting.contains(&store_id) && is_active(SchedulerKind::EvictLeader) {
        "evict leaders"
    } else if ctx.slow_store == Some(store_id) {
        "evict leaders from a slow store"
    } else if ctx.is_full(store_id) {
        "evict leaders from a full store"
    } else if !ctx.rules_let_lead(view, store_id) && is_active(SchedulerKind::Repair) {
        let heir = view.heir(ctx, |to| ctx.may_lead(view, to))?;
        let reason = "a rule wants its leader elsewhere";
        return builder::leader_to(ctx, view, OperatorKind::Leader, reason, heir.store_id);
    } else {
        return None;
    };
    let heir = view.heir(ctx, |to| ctx.takes_leaders(to))?;
    builder::leader_to(ctx, view, OperatorKind::Leader, reason, heir.store_id)
}

/// The store that counts as slow, given the one that did.
///
/// One at most: where many are slow, moving leaders between them would only add to their work. What a dead store said
/// last counts for nothing.
pub(crate) fn slow_store(ctx: &Context<'_>) -> Option<u64> {
    let config = ctx.config;
    let is_slow = |id: u64, from: u64| {
        let stats = ctx.store(id).and_then(|store| store.stats.as_ref());
        stats.is_some_and(|stats| stats.slow_score >= from)
    };
    let mut slow = ctx.row_stores().copied().filter(|id| ctx.is_healthy(*id)).filter(|id| {
        // Once slow, a store has to become much better to count as well again.
        is_slow(*id, config.slow_score_evict)
            || ctx.slow_store == Some(*id) && is_slow(*id, config.slow_score_recover.saturating_add(1))
    });
    let first = slow.next();
    first.filter(|_| slow.next().is_none())
}
