//! Decides which key ranges are rebuilt, and from which survivors.
//!
//! Every key goes to the replica with the newest committed version, and then with the most up-to-date log. A split or
//! merge that may be uncommitted does not count as a version: it can come from a leader that had been deposed.
//!
//! Regions whose replicas overlap, because some have not applied a split or merge, form a *zone*. A zone is either left
//! alone or rebuilt as a whole. Otherwise a lagging replica could later split off a second owner of rebuilt keys.
//!
//! The ranges of an earlier plan that a survivor still holds are rebuilt again, and keep their losses. Their regions
//! look complete, but that plan may not have reached the other survivors, and no table has been repaired.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidewater_codec::EncodedKey;
use tidewater_proto::metapb;

use super::{ForcedError, KeyRange, ReplicaReport, StoreReport};

/// More IDs than PD can have allocated without any survivor seeing one.
const ID_MARGIN: u64 = 10_000_000;
/// More splits than a region can have had without any survivor seeing one.
const VERSION_MARGIN: u64 = 1_000_000;
/// No cluster reaches this ID or version.
const NUMBER_MAX: u64 = 1 << 48;

/// What the survivors have to do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Plan {
    /// The cluster.
    pub cluster_id: u64,
    /// In the order of their IDs.
    pub survivors: Vec<Survivor>,
    /// The stores without a report that hold a peer of any surviving replica.
    pub lost_stores: Vec<u64>,
    /// The regions that replace all others in their ranges, in key order. Empty if every region has a majority.
    pub regions: Vec<NewRegion>,
    /// The version of the new regions.
    pub version: u64,
    /// PD must not allocate this ID or a lower one.
    pub last_id: u64,
}

/// A store that takes part in a plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// The store.
    pub store_id: u64,
    /// That of its report.
    pub fingerprint: u64,
    /// The peer of each region whose replica ends.
    pub retired: BTreeMap<u64, u64>,
}

/// A region with one voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NewRegion {
    /// Its ID. That of its peer is the next.
    pub id: u64,
    /// Its bounds.
    pub range: KeyRange,
    /// The store that keeps its data.
    pub store_id: u64,
    /// The region that the data comes from, if any.
    pub source_id: Option<u64>,
    /// What it may lack.
    pub loss: Loss,
}

/// What a new region may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Loss {
    /// A majority has survived. The region is rebuilt because of another in its zone.
    Nothing,
    /// Writes that were acknowledged after this timestamp, or at any time if it is zero.
    After(u64),
    /// Any part: only a damaged replica has survived.
    Damaged,
    /// No replica has survived.
    Everything,
}

impl Loss {
    fn worse(self, other: Self) -> Self {
        match (self, other) {
            (Self::Everything, _) | (_, Self::Everything) => Self::Everything,
            (Self::Damaged, _) | (_, Self::Damaged) => Self::Damaged,
            (Self::After(one), Self::After(another)) => Self::After(one.min(another)),
            (Self::Nothing, loss) | (loss, Self::Nothing) => loss,
        }
    }
}

impl Plan {
    /// A new region as its store and PD record it.
    pub fn region(&self, new: &NewRegion) -> metapb::Region {
        metapb::Region {
            id: new.id,
            start_key: new.range.start.clone().into(),
            end_key: new.range.end.clone().into(),
            region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: self.version }),
            peers: vec![metapb::Peer { id: new.id + 1, store_id: new.store_id, ..Default::default() }],
        }
    }

    /// The new regions that have keys of `range`.
    pub fn overlapping<'p>(&'p self, range: &'p KeyRange) -> impl Iterator<Item = &'p NewRegion> {
        let is_before = |new: &NewRegion| !new.range.end.is_empty() && new.range.end <= range.start;
        self.regions[self.regions.partition_point(is_before)..]
            .iter()
            .take_while(|new| new.range.overlaps(range))
    }

    /// Whether the plan gives up a store, which no survivor need know of. A higher ID is that of a later store.
    fn excludes(&self, store_id: u64) -> bool {
        store_id <= self.last_id && self.survivors.iter().all(|survivor| survivor.store_id != store_id)
    }

    /// Refuses a plan that the planner cannot have made.
    pub fn validate(&self) -> Result<(), ForcedError> {
        let is_key = |key: &[u8]| key.is_empty() || EncodedKey::from_encoded(key.to_vec()).decode().is_ok();
        let is_valid = |region: &NewRegion| {
            (1..self.last_id).contains(&region.id)
                && !region.range.is_empty()
                && is_key(&region.range.start)
                && is_key(&region.range.end)
                && self.survivors.iter().any(|survivor| survivor.store_id == region.store_id)
        };
        let is_ordered = |pair: &[NewRegion]| {
            pair[0].id + 1 < pair[1].id
                && pair[0].range.start < pair[1].range.start
                && !pair[0].range.overlaps(&pair[1].range)
        };
        let is_consistent = self.last_id.max(self.version) <= 2 * NUMBER_MAX
            && self.regions.iter().all(is_valid)
            && self.regions.windows(2).all(is_ordered)
            && self.survivors.iter().all(|survivor| !self.lost_stores.contains(&survivor.store_id));
        match is_consistent {
            true => Ok(()),
            false => Err(ForcedError::Refused("the plan is inconsistent; make a new one".to_owned())),
        }
    }
}

/// A replica and its store.
type Located<'r> = (u64, &'r ReplicaReport);

/// The surviving replicas of one region.
struct Group<'r> {
    replicas: Vec<Located<'r>>,
    /// Has the most up-to-date log, in the sense of Raft, and so every committed entry that has survived.
    best: Located<'r>,
    /// The newest committed version.
    version: u64,
}

/// A claim that a store has the data of a range.
#[derive(Clone, Copy)]
struct Candidate<'r> {
    holder: Located<'r>,
    /// Gives the range and version. It is another replica if the holder has logged more than it knows to be committed.
    shape: &'r ReplicaReport,
}

/// A range and its best candidate, by index.
type Piece = (KeyRange, Option<usize>);

fn is_voter(replica: &ReplicaReport) -> bool {
    !replica.cannot_vote && replica.voters.iter().any(|voters| voters.contains(&replica.peer_id))
}

impl<'r> Group<'r> {
    fn new(replica: Located<'r>) -> Self {
        Self { replicas: Vec::new(), best: replica, version: 0 }
    }

    fn add(&mut self, replica: Located<'r>) {
        let log = |each: &ReplicaReport| (!each.is_damaged, each.last, !each.is_tentative, is_voter(each));
        if log(replica.1) > log(self.best.1) {
            self.best = replica;
        }
        if !replica.1.is_tentative {
            self.version = self.version.max(replica.1.version);
        }
        self.replicas.push(replica);
    }

    fn has_majority(&self) -> bool {
        let intact =
            self.replicas.iter().map(|(_, each)| each).filter(|each| !each.is_damaged && !each.cannot_vote);
        let present: BTreeSet<_> = intact.map(|each| each.peer_id).collect();
        let sets = &self.best.1.voters;
        !sets.is_empty() && sets.iter().all(|voters| 2 * voters.intersection(&present).count() > voters.len())
    }

    fn extent(&self) -> KeyRange {
        let mut extent = self.best.1.extent.clone();
        self.replicas.iter().for_each(|(_, replica)| extent.extend(&replica.extent));
        extent
    }
}

struct Groups<'r>(BTreeMap<u64, Group<'r>>);

impl<'r> Groups<'r> {
    fn new(reports: &[&'r StoreReport]) -> Self {
        let mut groups = BTreeMap::new();
        for report in reports {
            for replica in &report.replicas {
                let located = (report.store_id, replica);
                groups.entry(replica.region_id).or_insert_with(|| Group::new(located)).add(located);
            }
        }
        Self(groups)
    }

    /// The best first.
    fn candidates(&self) -> Vec<Candidate<'r>> {
        let mut candidates = Vec::new();
        for group in self.0.values() {
            for &holder in &group.replicas {
                // A log has every committed entry of a log that is less up to date.
                let reaches = |shape: &&ReplicaReport| {
                    !shape.is_tentative && shape.last <= holder.1.last && shape.version >= holder.1.version
                };
                let shapes = group.replicas.iter().map(|(_, shape)| *shape).filter(reaches);
                candidates.extend(shapes.map(|shape| Candidate { holder, shape }));
            }
        }
        candidates.sort_by_key(|&Candidate { holder: (store_id, replica), shape }| {
            // The log of the target has the later writes to the keys of a merged region.
            let target = replica.absorbed_by.and_then(|target| self.0.get(&target));
            let is_best_target = target.is_some_and(|target| target.best.0 == store_id);
            let own_target = target.and_then(|target| target.replicas.iter().find(|each| each.0 == store_id));
            let logs = (is_best_target, replica.last, own_target.map(|(_, target)| target.last));
            Reverse((!replica.is_damaged, shape.version, logs))
        });
        candidates
    }

    fn loss(&self, candidate: Option<Candidate<'_>>) -> Loss {
        let Some(Candidate { holder: (_, replica), shape }) = candidate else { return Loss::Everything };
        let has_majority = |region_id: u64| self.0.get(&region_id).is_some_and(Group::has_majority);
        let is_complete = shape.version >= self.0[&replica.region_id].version
            && has_majority(replica.region_id)
            && shape.merging_into.is_none_or(has_majority);
        match (replica.is_damaged, is_complete) {
            (true, _) => Loss::Damaged,
            (false, true) => Loss::Nothing,
            (false, false) => Loss::After(replica.complete_until),
        }
    }

    /// Whether the region of a candidate elects a leader without help.
    fn is_available(&self, candidate: Option<Candidate<'_>>) -> bool {
        self.loss(candidate) == Loss::Nothing
            && candidate.is_some_and(|candidate| is_voter(self.0[&candidate.holder.1.region_id].best.1))
    }

    /// The first key of each zone. The keys between two groups of overlapping regions are a zone too.
    fn zone_starts(&self) -> BTreeSet<Vec<u8>> {
        let mut extents: Vec<_> = self.0.values().map(Group::extent).collect();
        extents.sort_by(|one, other| one.start.cmp(&other.start));
        extents.dedup_by(|next, zone| {
            let overlaps = zone.overlaps(next);
            if overlaps {
                zone.extend(next);
            }
            overlaps
        });
        extents.into_iter().flat_map(|zone| [zone.start, zone.end]).chain([Vec::new()]).collect()
    }
}

/// Divides the key space among the candidates. No piece crosses the start of a zone.
fn divide(candidates: &[Candidate<'_>], zone_starts: &BTreeSet<Vec<u8>>) -> Vec<Piece> {
    let bounds = candidates.iter().flat_map(|each| [&each.shape.range.start, &each.shape.range.end]);
    let bounds = Vec::from_iter(bounds.chain(zone_starts).collect::<BTreeSet<_>>());
    let mut owners = vec![None; bounds.len()];
    for (index, candidate) in candidates.iter().enumerate() {
        let range = &candidate.shape.range;
        let first = bounds.partition_point(|bound| **bound < range.start);
        for at in (first..bounds.len()).take_while(|at| range.contains(bounds[*at])) {
            owners[at].get_or_insert(index);
        }
    }
    let mut pieces = Vec::<Piece>::new();
    for (at, owner) in owners.into_iter().enumerate() {
        let range = KeyRange::new(bounds[at], bounds.get(at + 1).map_or(&[][..], |end| &end[..]));
        match pieces.last_mut() {
            Some(last) if last.1 == owner && !zone_starts.contains(&range.start) => last.0.end = range.end,
            _ => pieces.push((range, owner)),
        }
    }
    pieces
}

fn check_reports(reports: &[&StoreReport]) -> Result<(), String> {
    if reports.is_empty() {
        return Err("a plan needs at least one surviving store".to_owned());
    }
    for pair in reports.windows(2) {
        let (one, other) = (pair[0].store_id, pair[1].store_id);
        if pair[0].cluster_id != pair[1].cluster_id {
            return Err(format!("stores {one} and {other} belong to different clusters"));
        }
        if one == other {
            return Err(format!("store {one} is given twice"));
        }
    }
    for report in reports {
        let Some(earlier) = &report.earlier_plan else { continue };
        if let Some(excluded) = reports.iter().find(|other| earlier.excludes(other.store_id)) {
            let (applied, lost) = (report.store_id, excluded.store_id);
            return Err(format!(
                "a plan that treats store {lost} as lost has been applied to store {applied}, whose rebuilt \
                 regions would replace the data of store {lost}; leave out one of the two"
            ));
        }
    }
    let is_valid = |replica: &ReplicaReport| {
        !replica.range.is_empty() && !replica.extent.is_empty() && replica.version <= NUMBER_MAX
    };
    match reports
        .iter()
        .find(|report| report.highest_id > NUMBER_MAX || !report.replicas.iter().all(is_valid))
    {
        Some(report) => {
            Err(format!("the report of store {} is inconsistent; make a new one", report.store_id))
        }
        None => Ok(()),
    }
}

/// Plans the recovery of a cluster of which only the reported stores are left. Their order does not matter.
pub fn plan(reports: &[StoreReport]) -> Result<Plan, ForcedError> {
    let mut reports: Vec<_> = reports.iter().collect();
    reports.sort_by_key(|report| report.store_id);
    check_reports(&reports).map_err(ForcedError::Refused)?;
    let groups = Groups::new(&reports);
    let (candidates, zone_starts) = (groups.candidates(), groups.zone_starts());
    let replicas = || reports.iter().flat_map(|report| &report.replicas);
    let earlier_plans: Vec<_> = reports.iter().filter_map(|report| report.earlier_plan.as_ref()).collect();
    earlier_plans.iter().try_for_each(|earlier| earlier.validate())?;
    let earlier_loss = |range: &KeyRange| {
        let rebuilt = earlier_plans.iter().flat_map(|earlier| earlier.overlapping(range));
        rebuilt.map(|region| region.loss).reduce(Loss::worse)
    };
    // A columnar store has no voters, and should not get the empty regions.
    let voters = |report: &StoreReport| report.replicas.iter().filter(|replica| is_voter(replica)).count();
    let fallback = reports.iter().max_by_key(|report| voters(report)).map_or(0, |report| report.store_id);

    let mut last_id = reports.iter().map(|report| report.highest_id).fold(0, u64::max) + ID_MARGIN;
    let mut regions = Vec::new();
    let candidate_of = |piece: &Piece| piece.1.map(|index| candidates[index]);
    for zone in divide(&candidates, &zone_starts).chunk_by(|_, next| !zone_starts.contains(&next.0.start)) {
        let was_rebuilt = zone.iter().any(|piece| earlier_loss(&piece.0).is_some());
        if !was_rebuilt && zone.iter().all(|piece| groups.is_available(candidate_of(piece))) {
            continue;
        }
        for piece in zone {
            let candidate = candidate_of(piece);
            regions.push(NewRegion {
                id: last_id + 1,
                range: piece.0.clone(),
                store_id: candidate.map_or(fallback, |candidate| candidate.holder.0),
                source_id: candidate.map(|candidate| candidate.holder.1.region_id),
                loss: groups.loss(candidate).worse(earlier_loss(&piece.0).unwrap_or(Loss::Nothing)),
            });
            last_id += 2;
        }
    }

    let is_rebuilt = |key: &[u8]| {
        let after = regions.partition_point(|region| region.range.start[..] <= *key);
        regions[..after].last().is_some_and(|region| region.range.contains(key))
    };
    let survivor = |report: &&StoreReport| {
        let retired = report.replicas.iter().filter(|replica| is_rebuilt(&replica.extent.start));
        let retired = retired.map(|replica| (replica.region_id, replica.peer_id)).collect();
        Survivor { store_id: report.store_id, fingerprint: report.fingerprint, retired }
    };
    let survivors: Vec<_> = reports.iter().map(survivor).collect();
    let mut lost: BTreeSet<_> = replicas().flat_map(|replica| replica.members.values().copied()).collect();
    lost.extend(earlier_plans.iter().flat_map(|earlier| &earlier.lost_stores));
    lost.retain(|store_id| survivors.iter().all(|survivor| survivor.store_id != *store_id));
    let plan = Plan {
        cluster_id: reports[0].cluster_id,
        survivors,
        lost_stores: lost.into_iter().collect(),
        regions,
        version: replicas().map(|replica| replica.version).fold(0, u64::max) + VERSION_MARGIN,
        last_id,
    };
    plan.validate().map(|()| plan)
}
