//! Chooses the stores of a query and divides its scans among them.
//!
//! Each region goes to the least loaded store that has a replica of it. A region that would take this store beyond an
//! even share is cut between two blocks, and the next store gets the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures::future::join_all;
use tidewater_codec::Key;
use tidewater_distsql::ReadContext;
use tidewater_proto::coprocessor::KeyRange;
use tidewater_txn::ColumnarRoute;

use super::alignment::{AlignedInputs, AlignedScan, Cuts};
use super::blocks::{BlockCache, BlockStarts};
use crate::encode::ScanInput;
use crate::error::MppError;
use crate::wire::ScanRanges;
use crate::wire::plan::{Fragment, Node, Operator};

/// With this many regions for each store, equal numbers of regions are even enough.
const WEIGHED_REGIONS_PER_STORE_MAX: usize = 8;
/// A smaller share does not repay the messages of another task.
const SHARE_BLOCKS_MIN: usize = 2;
/// A store exceeds its share by up to this fraction if that keeps a region whole.
const EXCESS_DIVISOR: usize = 32;

/// For each store, its ranges of each scan.
pub(super) type Placement = BTreeMap<u64, Vec<ScanRanges>>;

/// Gives each key to exactly one store. A region whose own stores get no tasks is read remotely by another.
/// Also returns the cuts that exchanges must follow, by the IDs of their receivers.
pub(super) async fn place(
    ctx: &ReadContext,
    cache: &BlockCache,
    scans: &[ScanInput],
    aligned: &[AlignedInputs],
    failed: &BTreeSet<u64>,
) -> Result<(Placement, BTreeMap<u32, Cuts>), MppError> {
    // Where columnar stores exist, the others are reserved for transactions.
    let columnar =
        ctx.client.columnar_stores().await.map_err(|error| MppError::Refused(error.to_string()))?;
    let is_eligible = |id: &u64| !failed.contains(id) && (columnar.is_empty() || columnar.contains(id));
    let (mut routes, mut stores) = (Vec::new(), BTreeSet::<u64>::new());
    for scan in scans {
        let mut own = ctx.client.route_columnar(&ctx.snapshot, &scan.ranges).await?;
        for route in &mut own {
            route.candidates.retain(is_eligible);
            route.store_id = route.candidates.first().copied().unwrap_or(route.store_id);
            stores.extend(&route.candidates);
        }
        routes.push(own);
    }
    if stores.is_empty() && routes.iter().any(|own| !own.is_empty()) {
        return Err(MppError::Refused("no store with a columnar replica is available".to_owned()));
    }
    let stores = Vec::from_iter(stores);
    let leaders = choose_leaders(aligned, &mut routes, &stores);
    let blocks = join_all(routes.iter().map(|own| weigh(ctx, cache, own, stores.len()))).await;
    let (mut placement, mut routing) = (Placement::new(), BTreeMap::new());
    // Single fragments come last, when the first store is known.
    let mut numbers = Vec::from_iter(0..scans.len());
    numbers.sort_by_key(|number| scans[*number].is_single);
    for number in numbers {
        let first = Vec::from_iter(placement.keys().chain(&stores).next().copied());
        let regions = routes[number].iter().zip(&blocks[number]).map(|(route, starts)| {
            let candidates = match &route.candidates {
                _ if scans[number].is_single => &first,
                own if own.is_empty() => &stores,
                own => own,
            };
            RegionScan::new(&route.task.ranges, candidates, starts)
        });
        let shares = divide(&Vec::from_iter(regions));
        let empty = || vec![ScanRanges::default(); scans.len()];
        let divided = match leaders.get(&number) {
            None => vec![(number, shares)],
            Some((leader, inputs)) => {
                let cuts = Cuts::near(&leader.format, &shares);
                for (_, store_id) in &cuts.0 {
                    placement.entry(*store_id).or_insert_with(empty);
                }
                routing.extend(inputs.receivers.iter().map(|id| (*id, cuts.clone())));
                let divide =
                    |own: &AlignedScan| (own.number, cuts.divide(&own.format, &scans[own.number].ranges));
                inputs.scans.iter().map(divide).collect()
            }
        };
        for (number, shares) in divided {
            for (store_id, ranges) in shares {
                placement.entry(store_id).or_insert_with(empty)[number].ranges = ranges;
            }
        }
    }
    Ok((placement, routing))
}

/// Returns the scans whose division other inputs follow, by number, and removes the routes of their followers.
fn choose_leaders<'a>(
    aligned: &'a [AlignedInputs],
    routes: &mut [Vec<ColumnarRoute>],
    stores: &[u64],
) -> BTreeMap<usize, (&'a AlignedScan, &'a AlignedInputs)> {
    let mut leaders = BTreeMap::new();
    for inputs in aligned {
        let has_keys = |route: &ColumnarRoute| route.task.ranges.iter().any(|range| range.start < range.end);
        let scans = inputs.scans.iter().filter(|scan| routes[scan.number].iter().any(has_keys));
        let Some(leader) = scans.max_by(|one, other| one.rows.total_cmp(&other.rows)) else { continue };
        let mut own = std::mem::take(&mut routes[leader.number]);
        inputs.scans.iter().for_each(|scan| routes[scan.number].clear());
        // Reading a table from other stores is better than leaving its whole join to the few that have it.
        let holders = BTreeSet::from_iter(own.iter().flat_map(|route| &route.candidates).copied());
        for route in own.iter_mut().filter(|_| inputs.is_joined()) {
            route.candidates.extend(stores.iter().filter(|id| !holders.contains(id)));
        }
        routes[leader.number] = own;
        leaders.insert(leader.number, (leader, inputs));
    }
    leaders
}

/// Returns the stores on which a fragment has any input, and at least one. Each task costs its receivers a request.
///
/// The receivers in `broadcasts` do not count, since their rows are returned only when joined with another input.
pub(super) fn stores_of(fragment: &Fragment, broadcasts: &BTreeSet<u32>, placement: &Placement) -> Vec<u64> {
    let is_input = |node: &Node, scans: &[ScanRanges]| match &node.operator {
        Some(Operator::Scan(scan)) => !scans[scan.number as usize].ranges.is_empty(),
        Some(Operator::ExchangeReceiver(())) => !broadcasts.contains(&node.id),
        _ => false,
    };
    let busy = placement.iter().filter(|(_, scans)| fragment.nodes.iter().any(|node| is_input(node, scans)));
    let stores = Vec::from_iter(busy.map(|(id, _)| *id));
    if fragment.is_single || stores.is_empty() { placement.keys().copied().take(1).collect() } else { stores }
}

/// Returns the blocks of each route, or none where they would not improve the division.
async fn weigh(
    ctx: &ReadContext,
    cache: &BlockCache,
    routes: &[ColumnarRoute],
    stores: usize,
) -> Vec<BlockStarts> {
    let has_choice = routes.iter().any(|route| route.candidates.len() > 1);
    if has_choice && routes.len() < WEIGHED_REGIONS_PER_STORE_MAX * stores {
        return cache.load(&ctx.client, routes).await;
    }
    vec![BlockStarts::default(); routes.len()]
}

/// The part of a scan in one region.
struct RegionScan<'r> {
    ranges: &'r [Range<Key>],
    /// Not empty. Earlier ones are preferred.
    stores: &'r [u64],
    /// The starts of the blocks within the ranges.
    starts: Vec<&'r [u8]>,
}

impl<'r> RegionScan<'r> {
    fn new(ranges: &'r [Range<Key>], stores: &'r [u64], starts: &'r [Bytes]) -> Self {
        let position = |key: &Key| starts.partition_point(|start| &start[..] < key.as_bytes());
        let within =
            ranges.iter().filter_map(|range| starts.get(position(&range.start)..position(&range.end)));
        Self { ranges, stores, starts: within.flatten().map(|start| &start[..]).collect() }
    }

    fn blocks(&self) -> usize {
        self.starts.len().max(1)
    }

    /// The first and the last block extend to the ends of the ranges.
    fn ranges_of(&self, blocks: Range<usize>) -> impl Iterator<Item = KeyRange> {
        let lower = self.starts.get(blocks.start).copied().filter(|_| blocks.start > 0).unwrap_or_default();
        let upper = self.starts.get(blocks.end).copied();
        self.ranges.iter().filter_map(move |range| {
            let (start, end) = (range.start.as_bytes().max(lower), range.end.as_bytes());
            let end = upper.map_or(end, |upper| upper.min(end));
            (start < end)
                .then(|| KeyRange { start: Bytes::copy_from_slice(start), end: Bytes::copy_from_slice(end) })
        })
    }
}

/// Returns the ranges of each store, in ascending order.
fn divide(regions: &[RegionScan<'_>]) -> BTreeMap<u64, Vec<KeyRange>> {
    let mut loads: BTreeMap<u64, usize> =
        regions.iter().flat_map(|region| region.stores).map(|id| (*id, 0)).collect();
    let total: usize = regions.iter().map(RegionScan::blocks).sum();
    let share = total.div_ceil(loads.len().max(1)).max(SHARE_BLOCKS_MIN);
    let mut ranges = BTreeMap::<u64, Vec<KeyRange>>::new();
    for region in regions {
        let mut next = 0;
        while next < region.blocks() {
            let store_id = *region.stores.iter().min_by_key(|id| loads[*id]).expect("a region has a store");
            let load = loads.entry(store_id).or_default();
            let (left, room) = (region.blocks() - next, share.saturating_sub(*load));
            let takes_all = room == 0 || region.stores.len() == 1 || left <= room + share / EXCESS_DIVISOR;
            let count = if takes_all { left } else { room };
            ranges.entry(store_id).or_default().extend(region.ranges_of(next..next + count));
            (*load, next) = (*load + count, next + count);
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A region is its ranges, as pairs of one-letter keys, and its stores. Returns the ranges of each store.
    fn divided(regions: &[(&str, &[u64])], starts: &str) -> Vec<String> {
        let starts = Vec::from_iter(starts.bytes().map(|key| Bytes::from(vec![key])));
        let parse = |text: &str| {
            Vec::from_iter(text.split(' ').map(|pair| Key::new(&pair[..1])..Key::new(&pair[1..])))
        };
        let ranges = Vec::from_iter(regions.iter().map(|(text, _)| parse(text)));
        let regions =
            ranges.iter().zip(regions).map(|(ranges, (_, stores))| RegionScan::new(ranges, stores, &starts));
        let show = |range: &KeyRange| String::from_utf8(vec![range.start[0], range.end[0]]).unwrap();
        divide(&Vec::from_iter(regions))
            .values()
            .map(|own| Vec::from_iter(own.iter().map(show)).join(" "))
            .collect()
    }

    #[test]
    fn regions_are_cut_into_even_shares() {
        assert_eq!(divided(&[("az", &[1, 2, 3, 4])], "bcdefghi"), ["ad", "df", "fh", "hz"]);
        assert_eq!(divided(&[("ac", &[1, 2]), ("cz", &[1, 2])], "abcdefgh"), ["ac gz", "cg"]);
        assert_eq!(divided(&[("bc eh xy", &[1, 2])], "abcdefghij"), ["bc ef", "fh xy"]);
    }

    #[test]
    fn regions_stay_whole_without_enough_blocks_or_replicas() {
        assert_eq!(divided(&[("az", &[1, 2])], "ab"), ["az"]);
        assert_eq!(divided(&[("ac", &[1, 2]), ("ce", &[1, 2]), ("ez", &[1, 2])], ""), ["ac ez", "ce"]);
        assert_eq!(divided(&[("ah", &[1]), ("hz", &[2])], "abcdefgh"), ["ah", "hz"]);
    }
}
