//! Moves leaders off a busy node, where that relieves it.
//!
//! A node that gives a leader away saves the store's work and the requests of other nodes, but its own calls become
//! messages. Both sides are estimated in *calls*: the CPU time that one message costs its sender or its receiver.

use super::usage::{RegionUsage, Usage};
use super::{SECOND, may_lead, takes_leaders};
use crate::schedule::context::Context;
use crate::schedule::operator::View;

pub(super) const REASON: &str = "move the leader off a busy node";
/// After a move, the CPU load of both nodes needs this long to show it.
pub(super) const SETTLE_MICROS: i64 = 3 * SECOND;
/// How long a node must be busy.
const BUSY_MICROS: i64 = 5 * SECOND;
/// A target must have this percentage of its CPU limit to spare.
const TARGET_SPARE_PERCENT: u64 = 30;
/// The fraction of that spare time which one region may take.
const TARGET_FILL: f64 = 0.8;
/// Scanned keys, and returned bytes, that cost about as much as a call.
const KEYS_PER_CALL: f64 = 300.0;
const BYTES_PER_CALL: f64 = 8_192.0;
/// The saving must be this many times the cost, because both are rough.
const GAIN_FACTOR: f64 = 1.5;
/// A region that accounts for a smaller fraction of a store's work is not worth a transfer.
const SHARE_MIN: f64 = 0.002;
/// A region returns after its load has been below a quarter of what it was for this long.
const RETURN_MICROS: i64 = 10 * SECOND;

/// A move off a busy node.
///
/// The node's CPU load cannot tell when to undo it, since the move itself has lowered that. The region's load can.
#[derive(Debug, Clone, Copy)]
pub(super) struct Spread {
    pub(super) origin: u64,
    saving: f64,
    confirmed_micros: i64,
}

impl Spread {
    pub(super) fn continues(&mut self, region: &RegionUsage, now_micros: i64) -> bool {
        if saving(region, self.origin) * 4.0 >= self.saving {
            self.confirmed_micros = now_micros;
        }
        now_micros - self.confirmed_micros < RETURN_MICROS
    }
}

/// The stores that have been busy for a while, provided that another one could take work.
pub(super) fn overloaded_stores(ctx: &Context<'_>, usage: &Usage) -> Vec<u64> {
    if !usage.nodes().any(|(store_id, _)| spare(usage, store_id).is_some() && takes_leaders(ctx, store_id)) {
        return Vec::new();
    }
    let is_sustained = |since: i64| ctx.now_micros - since >= BUSY_MICROS;
    usage
        .nodes()
        .filter(|(_, node)| node.busy_since_micros.is_some_and(is_sustained))
        .map(|(id, _)| id)
        .collect()
}

/// Whether a node is better off if another one leads the region.
pub(super) fn is_worthwhile(region: &RegionUsage, store_id: u64) -> bool {
    let (own, others) = region.rates(store_id);
    let own_bytes = region.byte_rate * own / (own + others).max(1.0);
    saving(region, store_id) > (own + own_bytes / BYTES_PER_CALL) * GAIN_FACTOR
}

/// Whether gathering a region would be undone by spreading it.
pub(super) fn would_overload(usage: &Usage, region: &RegionUsage, from: u64, to: u64) -> bool {
    let is_busy = |store_id| usage.node(store_id).is_some_and(|node| node.busy_since_micros.is_some());
    is_busy(to) && !is_busy(from) && is_worthwhile(region, to)
}

/// The region whose move relieves a store most, and its target.
pub(super) fn choose<'a>(
    ctx: &Context<'a>,
    usage: &Usage,
    origin: u64,
    is_movable: impl Fn(u64) -> bool,
    is_settled: impl Fn(u64) -> bool,
) -> Option<(View<'a>, u64, Spread)> {
    let used = f64::from(usage.node(origin)?.cpu?.used);
    let led = usage.regions().filter_map(|(id, region)| Some((ctx.view(*id)?, region)));
    let led: Vec<_> = led.filter(|(view, _)| view.leader_store() == Some(origin)).collect();
    let work = |region: &RegionUsage| saving(region, origin) + region.rates(origin).0;
    let total: f64 = led.iter().map(|(_, region)| work(region)).sum();
    let moves = led.into_iter().filter_map(|(view, region)| {
        let (id, share) = (view.region().id, work(region) / total);
        if !is_movable(id) || ctx.operators.is_busy(id) || share < SHARE_MIN || !is_worthwhile(region, origin)
        {
            return None;
        }
        // A region that would saturate its target too stays, and is split.
        let (_, target) = view
            .voters()
            .filter(|peer| view.is_caught_up(peer) && may_lead(ctx, &view, peer.store_id))
            .filter(|peer| usage.is_responsive(peer.store_id, ctx.now_micros))
            .filter_map(|peer| Some((spare(usage, peer.store_id)?, peer.store_id)))
            .filter(|(spare, target)| is_settled(*target) && used * share <= f64::from(*spare) * TARGET_FILL)
            .max()?;
        Some((
            view,
            target,
            Spread { origin, saving: saving(region, origin), confirmed_micros: ctx.now_micros },
        ))
    });
    moves.max_by(|(.., one), (.., other)| one.saving.total_cmp(&other.saving))
}

/// The calls per second that a node saves if it does not lead a region.
fn saving(region: &RegionUsage, store_id: u64) -> f64 {
    region.key_rate / KEYS_PER_CALL + region.rates(store_id).1
}

/// The spare CPU time of a node that has enough to be a target.
fn spare(usage: &Usage, store_id: u64) -> Option<u32> {
    let cpu = usage.node(store_id)?.cpu?;
    (u64::from(cpu.spare) * 100 > u64::from(cpu.limit) * TARGET_SPARE_PERCENT).then_some(cpu.spare)
}
