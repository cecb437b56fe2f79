//! Computes the status from the responses to a survey. It reads no clock and no shared state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_proto::internal::{LeaderReport, StoreReport};
use tidewater_proto::metapb::PeerRole;

use super::{ClusterStatus, Liveness, MemberStatus, RegionSet, RegionSummary, StopVerdict, StoreStatus};
use crate::regions::RegionRecord;

const EXAMPLES_MAX: usize = 5;

/// Everything that the status depends on.
pub(crate) struct Facts {
    pub(crate) cluster_version: String,
    pub(crate) stores: Vec<StoreFacts>,
    pub(crate) members: Vec<MemberFacts>,
    /// In key order.
    pub(crate) regions: Vec<RegionFacts>,
}

pub(crate) struct StoreFacts {
    /// The ID, address, version, state and `removing`. The other fields are computed.
    pub(crate) status: StoreStatus,
    /// Present exactly if the store is up.
    pub(crate) report: Option<Arc<StoreReport>>,
}

pub(crate) struct MemberFacts {
    /// 0 if PD is not replicated.
    pub(crate) id: u64,
    /// All fields but `can_stop`.
    pub(crate) status: MemberStatus,
    pub(crate) role: PeerRole,
    pub(crate) condition: Condition,
}

pub(crate) struct RegionFacts {
    pub(crate) record: Arc<RegionRecord>,
    pub(crate) voters_required: usize,
    pub(crate) learners_required: usize,
    /// Also if it merely lacks replicas.
    pub(crate) violates_rules: bool,
}

/// The state of one member of a Raft group, from the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Down,
    Unknown,
    /// It takes part, but is damaged, or no leader confirms that it has caught up.
    Behind,
    /// It has caught up, but its store reports a problem, so writes cannot depend on it.
    Impaired,
    /// It has caught up, but its disk is full, so writes cannot depend on it.
    Full,
    Current,
}

/// Stores by ID, and members by their position in [`Facts::members`].
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Selection {
    pub(crate) stores: BTreeSet<u64>,
    pub(crate) members: BTreeSet<u64>,
}

/// A member of a region's group or of PD's. `node` is a value of a [`Selection`].
struct Peer {
    node: u64,
    role: PeerRole,
    condition: Condition,
}

struct Region {
    id: u64,
    peers: Vec<Peer>,
    leader: Option<u64>,
}

/// The Raft groups of the cluster.
struct Groups {
    regions: Vec<Region>,
    /// For each store, the positions of the regions in which it votes.
    by_store: BTreeMap<u64, Vec<usize>>,
    covers_all_keys: bool,
    pd: Vec<Peer>,
    /// Pairs of a store and a member that share a process, as values of a [`Selection`].
    colocated: Vec<(u64, u64)>,
}

pub(crate) fn assess(facts: &Facts, stopping: Option<&Selection>) -> ClusterStatus {
    let groups = Groups::of(facts);
    let mut stores: BTreeMap<u64, StoreStatus> =
        facts.stores.iter().map(|store| (store.status.id, store_status(facts, &groups, store))).collect();
    let mut regions = RegionSummary { total: facts.regions.len() as u64, ..RegionSummary::default() };
    let (mut lacking_learners, mut misplaced) = (RegionSet::default(), RegionSet::default());
    for (region, required) in groups.regions.iter().zip(&facts.regions) {
        let caught_up = |is_voter: bool| {
            let peers = region.peers.iter().filter(|peer| peer.votes() == is_voter);
            peers.filter(|peer| peer.condition >= Condition::Impaired).count()
        };
        let is_unavailable = !has_majority(&region.peers, |peer| peer.condition >= Condition::Unknown);
        if is_unavailable {
            regions.unavailable.add(region.id);
        } else if region.leader.is_none()
            || !has_majority(&region.peers, |peer| peer.condition >= Condition::Behind)
        {
            regions.unknown.add(region.id);
        } else if caught_up(true) < required.voters_required {
            regions.under_replicated.add(region.id);
        } else if caught_up(false) < required.learners_required {
            lacking_learners.add(region.id);
        } else if required.violates_rules {
            misplaced.add(region.id);
        }
        for peer in &region.peers {
            if let Some(store) = stores.get_mut(&peer.node) {
                store.replicas += 1;
                store.leaders += u64::from(!is_unavailable && region.leader == Some(peer.node));
                store.unavailable_regions += u64::from(is_unavailable && peer.votes());
            }
        }
    }
    let members = (0..).zip(&facts.members).map(|(index, member)| {
        let selection = Selection { members: [index].into(), ..Selection::default() };
        MemberStatus { can_stop: groups.verdict(facts, &selection), ..member.status.clone() }
    });
    let problems = problems(facts, &groups, &regions);
    ClusterStatus {
        healthy: problems.is_empty(),
        problems,
        warnings: warnings(facts, &lacking_learners, &misplaced),
        cluster_version: facts.cluster_version.clone(),
        regions,
        stores: stores.into_values().collect(),
        members: members.collect(),
        can_stop: stopping.map(|selection| groups.verdict(facts, selection)),
    }
}

/// Finds the stores and members that a request names. A name that fits several selects them all.
pub(crate) fn select(facts: &Facts, names: &[String]) -> Result<Selection, String> {
    let mut selection = Selection::default();
    for given in names {
        let name = given.trim_start_matches('?');
        let is_at = |address: &str| {
            let address = without_scheme(address);
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host.trim_matches(['[', ']']));
            !address.is_empty() && (address == without_scheme(name) || host == name)
        };
        let stores = facts.stores.iter().map(|store| &store.status);
        let stores = stores.filter(|store| name.parse() == Ok(store.id) || is_at(&store.address));
        let stores: Vec<u64> = stores.map(|store| store.id).collect();
        let members = (0..).zip(&facts.members);
        let members = members.filter(|(_, member)| member.status.name == name || is_at(&member.status.url));
        let members: Vec<u64> = members.map(|(index, _)| index).collect();
        if stores.is_empty() && members.is_empty() && !given.starts_with('?') {
            return Err(format!("no store or PD member has the ID, name, address or host {name:?}"));
        }
        selection.stores.extend(stores);
        selection.members.extend(members);
    }
    Ok(selection)
}

fn without_scheme(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/')
}

impl Groups {
    fn of(facts: &Facts) -> Self {
        let reports = Reports::of(facts);
        let regions: Vec<Region> =
            facts.regions.iter().map(|region| reports.region(&region.record)).collect();
        let mut by_store: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
        for (index, region) in regions.iter().enumerate() {
            for peer in region.peers.iter().filter(|peer| peer.votes()) {
                by_store.entry(peer.node).or_default().push(index);
            }
        }
        let starts = facts.regions.iter().map(|region| &region.record.region.start_key[..]);
        let ends = facts.regions.iter().map(|region| &region.record.region.end_key[..]);
        let unbounded: &[u8] = &[];
        let covers_all_keys =
            !regions.is_empty() && starts.chain([unbounded]).eq([unbounded].into_iter().chain(ends));
        let (mut pd, mut colocated) = (Vec::new(), Vec::new());
        for (node, member) in (0..).zip(&facts.members) {
            let mut condition = member.condition;
            for StoreFacts { status, report } in facts.stores.iter().filter(|_| member.id != 0) {
                let Some(report) = report.as_ref().filter(|report| report.member_id == member.id) else {
                    continue;
                };
                colocated.push((status.id, node));
                if report.is_stopping {
                    condition = condition.min(Condition::Impaired);
                }
            }
            pd.push(Peer { node, role: member.role, condition });
        }
        Self { regions, by_store, covers_all_keys, pd, colocated }
    }

    /// Adds what stops together with the selection.
    fn whole_processes(&self, selection: &Selection) -> Selection {
        let mut whole = selection.clone();
        for (store, member) in &self.colocated {
            if selection.stores.contains(store) || selection.members.contains(member) {
                whole.stores.insert(*store);
                whole.members.insert(*member);
            }
        }
        whole
    }

    fn verdict(&self, facts: &Facts, selection: &Selection) -> StopVerdict {
        let stopping = self.whole_processes(selection);
        let mut objections = Vec::new();
        let affected = stopping.stores.iter().filter_map(|id| self.by_store.get(id)).flatten();
        let (mut endangered, mut obstacles) = (RegionSet::default(), BTreeMap::new());
        for index in affected.copied().collect::<BTreeSet<usize>>() {
            let region = &self.regions[index];
            if !survives(&region.peers, &stopping.stores) {
                endangered.add(region.id);
                obstacles.extend(
                    unreliable(&region.peers, &stopping.stores).map(|peer| (peer.node, peer.condition)),
                );
            }
        }
        if endangered.count > 0 {
            let causes = obstacles.iter().map(|(id, condition)| format!("store {id} {}", condition.words()));
            objections.push(format!("{} would have no majority: {}", endangered.words(), explain(causes)));
        }
        if !stopping.stores.is_empty() && !self.covers_all_keys {
            objections.push("PD does not know the region of every key yet".to_owned());
        }
        let stops_voter = self.pd.iter().any(|peer| peer.votes() && stopping.members.contains(&peer.node));
        if stops_voter && !survives(&self.pd, &stopping.members) {
            let name = |peer: &Peer| &facts.members[peer.node as usize].status.name;
            let causes = unreliable(&self.pd, &stopping.members)
                .map(|peer| format!("member {} {}", name(peer), peer.condition.words()));
            objections.push(format!("PD would have no majority: {}", explain(causes)));
        }
        if objections.is_empty() {
            return StopVerdict {
                safe: true,
                reason: "no region and no PD majority depends on it".to_owned(),
            };
        }
        StopVerdict { safe: false, reason: objections.join("; ") }
    }
}

/// The reports of the stores, indexed.
#[derive(Default)]
struct Reports<'a> {
    unknown_stores: BTreeSet<u64>,
    full_stores: BTreeSet<u64>,
    impaired_stores: BTreeSet<u64>,
    /// Pairs of a store ID and a peer ID.
    connected: BTreeSet<(u64, u64)>,
    damaged: BTreeSet<(u64, u64)>,
    /// By region: the store that leads in the highest term, and its report.
    leaders: BTreeMap<u64, (u64, &'a LeaderReport)>,
}

impl<'a> Reports<'a> {
    fn of(facts: &'a Facts) -> Self {
        let mut reports = Self::default();
        for store in &facts.stores {
            let id = store.status.id;
            reports.unknown_stores.extend((store.status.state == Liveness::Unknown).then_some(id));
            let Some(report) = &store.report else { continue };
            reports.full_stores.extend(report.is_full.then_some(id));
            reports.impaired_stores.extend((!report.problem.is_empty()).then_some(id));
            reports.connected.extend(report.connected_peers.iter().map(|peer| (id, *peer)));
            reports.damaged.extend(report.damaged_peers.iter().map(|peer| (id, *peer)));
            for leader in &report.leaders {
                // A deposed leader that sleeps or is cut off still claims its region.
                let known = reports.leaders.entry(leader.region_id).or_insert((id, leader));
                if leader.term > known.1.term {
                    *known = (id, leader);
                }
            }
        }
        reports
    }

    fn region(&self, record: &RegionRecord) -> Region {
        let region = &record.region;
        let conf_ver = region.region_epoch.map_or(0, |epoch| epoch.conf_ver);
        // If the leader has a newer membership, the majority of the recorded one proves nothing.
        let leader = self.leaders.get(&region.id).filter(|(_, leader)| leader.conf_ver <= conf_ver);
        let view = leader.map(|(_, leader)| *leader);
        let peers = region.peers.iter().map(|peer| {
            let key = (peer.store_id, peer.id);
            let condition = if view.is_some_and(|view| view.silent_peers.contains(&peer.id)) {
                Condition::Down
            } else if self.unknown_stores.contains(&peer.store_id) {
                Condition::Unknown
            } else if !self.connected.contains(&key) {
                Condition::Down
            } else if self.damaged.contains(&key)
                || view.is_none_or(|view| !view.current_peers.contains(&peer.id))
            {
                Condition::Behind
            } else if self.full_stores.contains(&peer.store_id) {
                Condition::Full
            } else if self.impaired_stores.contains(&peer.store_id) {
                Condition::Impaired
            } else {
                Condition::Current
            };
            Peer { node: peer.store_id, role: peer.role(), condition }
        });
        Region { id: region.id, peers: peers.collect(), leader: leader.map(|(store_id, _)| *store_id) }
    }
}

impl Peer {
    fn votes(&self) -> bool {
        self.role != PeerRole::Learner
    }
}

/// During a change of voters, both the old and the new ones must have a majority.
fn has_majority(peers: &[Peer], counts: impl Fn(&Peer) -> bool) -> bool {
    [PeerRole::DemotingVoter, PeerRole::IncomingVoter].into_iter().all(|changing| {
        let voters = peers.iter().filter(|peer| peer.role == PeerRole::Voter || peer.role == changing);
        voters.clone().filter(|peer| counts(peer)).count() * 2 > voters.count()
    })
}

fn survives(peers: &[Peer], stopping: &BTreeSet<u64>) -> bool {
    has_majority(peers, |peer| peer.condition == Condition::Current && !stopping.contains(&peer.node))
}

/// The voters that would keep running, but cannot be relied on.
fn unreliable<'a>(peers: &'a [Peer], stopping: &'a BTreeSet<u64>) -> impl Iterator<Item = &'a Peer> {
    peers
        .iter()
        .filter(|peer| peer.votes() && peer.condition != Condition::Current && !stopping.contains(&peer.node))
}

fn explain(causes: impl Iterator<Item = String>) -> String {
    let causes: Vec<String> = causes.collect();
    if causes.is_empty() { "too few other voters exist".to_owned() } else { causes.join(", ") }
}

impl Condition {
    fn words(self) -> &'static str {
        match self {
            Self::Down => "is down or disconnected",
            Self::Unknown => "has not reported yet",
            Self::Behind => "is not known to be up to date",
            Self::Impaired => "reports a problem",
            Self::Full => "has a full disk",
            Self::Current => "is up to date",
        }
    }
}

impl RegionSet {
    fn add(&mut self, region_id: u64) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(region_id);
        }
    }

    fn words(&self) -> String {
        let ids: Vec<String> = self.examples.iter().map(u64::to_string).collect();
        let more = if self.count > ids.len() as u64 { ", ..." } else { "" };
        match self.count {
            1 => format!("region {}", ids.concat()),
            count => format!("{count} regions ({}{more})", ids.join(", ")),
        }
    }
}

fn store_status(facts: &Facts, groups: &Groups, store: &StoreFacts) -> StoreStatus {
    let disk = store.report.as_ref().filter(|report| report.capacity_bytes > 0);
    let selection = Selection { stores: [store.status.id].into(), ..Selection::default() };
    StoreStatus {
        capacity_bytes: disk.map(|report| report.capacity_bytes),
        available_bytes: disk.map(|report| report.available_bytes),
        can_stop: groups.verdict(facts, &selection),
        ..store.status.clone()
    }
}

fn problems(facts: &Facts, groups: &Groups, regions: &RegionSummary) -> Vec<String> {
    let about = |set: &RegionSet, state: &str| (set.count > 0).then(|| format!("{state}: {}", set.words()));
    let mut problems = Vec::from_iter(about(&regions.unavailable, "unavailable"));
    for StoreFacts { status, report } in &facts.stores {
        let name = store_name(status);
        match report {
            Some(report) if report.problem.is_empty() => {}
            Some(report) => problems.push(format!("{name}: {}", report.problem)),
            None if status.state == Liveness::Down => problems.push(format!("{name} is down")),
            None => problems.push(format!("{name} has not reported to the new PD leader yet")),
        }
    }
    for MemberFacts { status, role, condition, .. } in &facts.members {
        if *condition != Condition::Current {
            problems.push(format!("PD member {} {}", status.name, condition.words()));
        } else if *role == PeerRole::Learner {
            problems.push(format!("PD member {} does not vote yet", status.name));
        }
    }
    problems.extend(about(&regions.under_replicated, "under-replicated"));
    problems.extend(about(&regions.unknown, "not confirmed by a leader"));
    if !groups.covers_all_keys {
        problems.push("PD does not know the region of every key yet".to_owned());
    }
    problems
}

fn warnings(facts: &Facts, lacking_learners: &RegionSet, misplaced: &RegionSet) -> Vec<String> {
    let mut warnings = Vec::new();
    if facts.members.len() < 3 && facts.stores.len() > 1 {
        warnings.push("PD has fewer than three members, so it does not survive the loss of one".to_owned());
    }
    let versions: BTreeSet<&str> = facts.stores.iter().map(|store| store.status.version.as_str()).collect();
    if versions.len() > 1 {
        warnings.push(format!("the stores run different releases: {}", Vec::from_iter(versions).join(", ")));
    }
    for StoreFacts { status, report } in &facts.stores {
        if status.removing {
            warnings.push(format!("{} is being removed", store_name(status)));
        }
        if report.as_ref().is_some_and(|report| report.available_bytes < report.capacity_bytes / 10) {
            warnings.push(format!("{} has less than 10% of its disk free", store_name(status)));
        }
    }
    if lacking_learners.count > 0 {
        warnings.push(format!("learners are missing or behind: {}", lacking_learners.words()));
    }
    if misplaced.count > 0 {
        warnings.push(format!("the placement rules are not met: {}", misplaced.words()));
    }
    warnings
}

fn store_name(store: &StoreStatus) -> String {
    match store.address.as_str() {
        "" => format!("store {}", store.id),
        address => format!("store {} at {address}", store.id),
    }
}
