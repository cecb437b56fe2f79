//! The ranges that a commit relies on.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_proto::internal::rangelockpb::{Claim, Mode};

use super::coverage::Intervals;

/// The memory of one claim, with keys of typical length.
const CLAIM_BYTES: usize = 384;

type Bounds = (Bytes, Bytes);

#[derive(Default)]
pub(super) struct Claims {
    /// By start and end. The mode is the strongest that is held; `Probe` stands for none.
    exact: BTreeMap<Bounds, (Mode, Claim)>,
    /// For the locks beyond the limit of exact claims, one claim for each region and lease that includes them all. A
    /// store that still has the lease confirms it at once. Otherwise a write anywhere in it fails the commit.
    summaries: BTreeMap<(u64, [u64; 3]), Claim>,
    /// The keys that are held exclusively, and in any mode. Only large transactions keep them.
    held: Option<Box<[Intervals; 2]>>,
}

impl Claims {
    pub(super) fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.summaries.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.exact.len() + self.summaries.len()) * CLAIM_BYTES
    }

    /// In the order of their starts. `must_be_held` applies to the exact claims of locks.
    pub(super) fn to_vec(&self, must_be_held: bool) -> Vec<Claim> {
        let exact = self
            .exact
            .values()
            .map(|(_, claim)| Claim { must_be_held: must_be_held && claim.lease.is_some(), ..claim.clone() });
        let mut claims: Vec<Claim> = exact.chain(self.summaries.values().cloned()).collect();
        claims.sort_by(|a, b| a.start.cmp(&b.start));
        claims
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Claim> {
        self.exact.values().map(|(_, claim)| claim).chain(self.summaries.values())
    }

    /// Whether a neighboring claim shows that a range is locked.
    pub(super) fn holds(&self, part: &Claim, mode: Mode) -> bool {
        let bounds = (part.start.clone(), part.end.clone());
        self.neighbors(&bounds).into_iter().flatten().any(|((start, end), (held, _))| {
            let suffices = *held == Mode::Exclusive || (*held == Mode::Shared && mode != Mode::Exclusive);
            suffices && *start <= part.start && part.end <= *end
        })
    }

    /// Adds a claim that is joined with those that it touches, if they differ in nothing else.
    pub(super) fn add(&mut self, mut claim: Claim, mode: Mode) {
        if let Some(held) = &mut self.held {
            note_held(held, &claim, mode);
        }
        let bounds = (claim.start.clone(), claim.end.clone());
        if let Some((held, _)) = self.exact.get_mut(&bounds) {
            // The first claim stays, because the transaction relies on that read too.
            *held = mode;
            return;
        }
        let neighbors = self.neighbors(&bounds).map(|neighbor| {
            let (bounds, (held, other)) = neighbor?;
            let is_alike = *held == mode && other.lease == claim.lease && other.read_ts == claim.read_ts;
            (is_alike && other.start <= claim.end && claim.start <= other.end).then(|| bounds.clone())
        });
        for bounds in neighbors.into_iter().flatten() {
            self.exact.remove(&bounds);
            (claim.start, claim.end) = (claim.start.min(bounds.0), claim.end.max(bounds.1));
        }
        // The joined range may have been claimed before.
        self.exact.entry((claim.start.clone(), claim.end.clone())).or_insert((mode, claim));
    }

    /// Adds the claim of a lock in a region, to a summary if the exact claims take more than `bytes_max`.
    pub(super) fn add_locked(&mut self, claim: Claim, mode: Mode, region_id: u64, bytes_max: usize) {
        let Some(lease) = claim.lease.filter(|_| self.exact.len() * CLAIM_BYTES > bytes_max) else {
            return self.add(claim, mode);
        };
        let place = (region_id, [lease.store_id, lease.store_opened_ts, lease.number]);
        let summary = self.summaries.entry(place).or_insert_with(|| claim.clone());
        summary.read_ts = summary.read_ts.min(claim.read_ts);
        summary.start = claim.start.min(summary.start.clone());
        summary.end = claim.end.max(summary.end.clone());
    }

    /// From now on, ranges stand in for the locks of the existing keys in them.
    pub(super) fn start_covering(&mut self) {
        if self.held.is_none() {
            self.held = Some(Box::new(self.intervals()));
        }
    }

    pub(super) fn is_covering(&self) -> bool {
        self.held.is_some()
    }

    /// Whether a range stands in for the lock of a key that exists.
    pub(super) fn covers(&self, key: &[u8], is_shared: bool) -> bool {
        self.held.as_ref().is_some_and(|held| held[usize::from(is_shared)].contains(key))
    }

    /// Whether ranges stand in for the exclusive locks of all existing keys in a bounded range.
    pub(super) fn covers_all(&self, keys: &Range<Key>) -> bool {
        self.held.as_deref().is_some_and(|[exclusive, _]| exclusive.contains_all(keys))
    }

    pub(super) fn exclusive(&self) -> Intervals {
        let [exclusive, _] = self.held.as_deref().cloned().unwrap_or_else(|| self.intervals());
        exclusive
    }

    /// The last claim before these bounds, and the first one from them on.
    fn neighbors(&self, bounds: &Bounds) -> [Option<(&Bounds, &(Mode, Claim))>; 2] {
        [self.exact.range::<Bounds, _>(..bounds).next_back(), self.exact.range::<Bounds, _>(bounds..).next()]
    }

    fn intervals(&self) -> [Intervals; 2] {
        let mut held = Default::default();
        self.exact.values().for_each(|(mode, claim)| note_held(&mut held, claim, *mode));
        held
    }
}

fn note_held([exclusive, any]: &mut [Intervals; 2], claim: &Claim, mode: Mode) {
    if mode == Mode::Exclusive {
        exclusive.insert(claim.start.clone(), claim.end.clone());
    }
    if mode != Mode::Probe {
        any.insert(claim.start.clone(), claim.end.clone());
    }
}
