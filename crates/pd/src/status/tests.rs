//! Compares the status with a model that enumerates quorums. The model knows the true state of a generated cluster,
//! and the status sees only what its stores would report.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use tidewater_proto::internal::{LeaderReport, StoreReport};
use tidewater_proto::metapb::{self, PeerRole};

use super::assess::Selection;
use super::*;
use crate::regions::RegionRecord;

const STORES: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Store {
    Running,
    Full,
    /// It reports, but its engine does not respond.
    Hung,
    Dead,
    NotHeardYet,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Replica {
    InSync,
    Lagging,
    Damaged,
    /// Its store has restarted, and no leader has contacted it. A sleeping leader still takes it for current.
    Restarted,
    /// It hears the leader, but the leader does not hear it.
    Muted,
}

#[derive(Debug, Clone)]
struct Region {
    /// By store.
    replicas: Vec<Option<(PeerRole, Replica)>>,
    leader: usize,
    /// A store that led in an earlier term and still believes that all is well.
    deposed: Option<usize>,
    required: usize,
}

#[derive(Debug, Clone)]
struct World {
    stores: Vec<Store>,
    regions: Vec<Region>,
    members: Vec<(PeerRole, Condition)>,
}

fn role() -> impl Strategy<Value = PeerRole> {
    use PeerRole::*;
    prop_oneof![12 => Just(Voter), 2 => Just(Learner), 1 => Just(IncomingVoter), 1 => Just(DemotingVoter)]
}

/// Mostly the first value, so that healthy clusters are common.
fn mostly<T: Copy + std::fmt::Debug + 'static>(values: &'static [T]) -> impl Strategy<Value = T> {
    (0..values.len() * 3).prop_map(move |index| values.get(index).copied().unwrap_or(values[0]))
}

fn world() -> impl Strategy<Value = World> {
    use Replica::*;
    let replica =
        proptest::option::weighted(0.8, (role(), mostly(&[InSync, Lagging, Damaged, Restarted, Muted])));
    let region = (vec(replica, STORES), 0..STORES, proptest::option::of(0..STORES), 1..4_usize);
    let region = region.prop_map(|(mut replicas, leader, deposed, required)| {
        replicas[leader] = Some((PeerRole::Voter, InSync));
        Region { replicas, leader, deposed: deposed.filter(|store| *store != leader), required }
    });
    let stores =
        vec(mostly(&[Store::Running, Store::Full, Store::Hung, Store::Dead, Store::NotHeardYet]), STORES);
    let members = vec((role(), mostly(&[Condition::Current, Condition::Behind, Condition::Down])), 1..6);
    (stores, vec(region, 1..4), members).prop_map(|(stores, regions, members)| World {
        stores,
        regions,
        members,
    })
}

fn peer_id(region: usize, store: usize) -> u64 {
    (100 + region * 10 + store) as u64
}

impl World {
    fn responds(&self, store: usize) -> bool {
        matches!(self.stores[store], Store::Running | Store::Full | Store::Hung)
    }

    fn report(&self, store: usize) -> StoreReport {
        let is_full = self.stores[store] == Store::Full;
        let problem = match self.stores[store] {
            Store::Full => "disk full".to_owned(),
            Store::Hung => "the storage engine does not respond".to_owned(),
            _ => String::new(),
        };
        let mut report = StoreReport { is_full, problem, ..StoreReport::default() };
        for (index, region) in self.regions.iter().enumerate() {
            let Some((_, own)) = region.replicas[store] else { continue };
            report.connected_peers.extend((own != Replica::Restarted).then_some(peer_id(index, store)));
            report.damaged_peers.extend((own == Replica::Damaged).then_some(peer_id(index, store)));
            let peers = |wanted: fn(Replica) -> bool| {
                let stores =
                    (0..STORES).filter(|other| region.replicas[*other].is_some_and(|(_, it)| wanted(it)));
                stores.map(|other| peer_id(index, other)).collect()
            };
            let leader = LeaderReport { region_id: index as u64, conf_ver: 1, ..LeaderReport::default() };
            if region.leader == store {
                let current_peers = peers(|replica| replica != Replica::Lagging);
                let silent_peers = peers(|replica| replica == Replica::Muted);
                report.leaders.push(LeaderReport { term: 7, current_peers, silent_peers, ..leader });
            } else if region.deposed == Some(store) && self.responds(region.leader) {
                report.leaders.push(LeaderReport { term: 6, current_peers: peers(|_| true), ..leader });
            }
        }
        report
    }

    fn facts(&self) -> Facts {
        let stores = (0..STORES).map(|store| {
            let state = match self.stores[store] {
                Store::Running | Store::Full | Store::Hung => Liveness::Up,
                Store::Dead => Liveness::Down,
                Store::NotHeardYet => Liveness::Unknown,
            };
            let address = format!("10.0.0.{}:2016{store}", store / 2);
            StoreFacts {
                status: StoreStatus { id: store as u64, address, state, ..StoreStatus::default() },
                report: self.responds(store).then(|| Arc::new(self.report(store))),
            }
        });
        let border =
            |index: usize| if index.is_multiple_of(self.regions.len()) { vec![] } else { vec![index as u8] };
        let regions = self.regions.iter().enumerate().map(|(index, region)| {
            let peers = (0..STORES).filter_map(|store| {
                let (role, _) = region.replicas[store]?;
                let peer =
                    metapb::Peer { id: peer_id(index, store), role: role.into(), ..Default::default() };
                Some(metapb::Peer { store_id: store as u64, ..peer })
            });
            let meta = metapb::Region {
                id: index as u64,
                start_key: border(index).into(),
                end_key: border(index + 1).into(),
                region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
                peers: peers.collect(),
            };
            let record = Arc::new(RegionRecord { region: meta, leader: None });
            RegionFacts {
                record,
                voters_required: region.required,
                learners_required: 0,
                violates_rules: false,
            }
        });
        let members = self.members.iter().enumerate().map(|(index, &(role, condition))| {
            let (name, url) = (format!("pd-{index}"), format!("https://10.0.0.{index}:2379"));
            let status = MemberStatus { name, url, ..MemberStatus::default() };
            MemberFacts { id: 100 + index as u64, status, role, condition }
        });
        Facts {
            cluster_version: String::new(),
            stores: stores.collect(),
            members: members.collect(),
            regions: regions.collect(),
        }
    }

    /// The stores, as bits, whose replica of the region passes the test.
    fn stores_where(&self, region: &Region, test: impl Fn(Store, Replica) -> bool) -> u32 {
        let passes =
            |store: &usize| region.replicas[*store].is_some_and(|(_, it)| test(self.stores[*store], it));
        (0..STORES).filter(passes).map(|store| 1 << store).sum()
    }

    fn state_of(&self, region: &Region) -> &'static str {
        use Replica::*;
        let roles: Vec<_> = region.replicas.iter().map(|replica| replica.map(|(role, _)| role)).collect();
        let is_led = self.responds(region.leader);
        let is_up = |store| matches!(store, Store::Running | Store::Full | Store::Hung);
        let working = self
            .stores_where(region, |store, it| is_up(store) && it != Restarted && !(is_led && it == Muted));
        let unheard =
            self.stores_where(region, |store, it| store == Store::NotHeardYet && !(is_led && it == Muted));
        let in_sync = self.stores_where(region, |store, it| is_up(store) && it == InSync);
        let copies = (0..STORES)
            .filter(|store| (in_sync >> store) & 1 == 1 && roles[*store] != Some(PeerRole::Learner));
        if !is_quorum(&roles, working | unheard) {
            "unavailable"
        } else if !is_led || !is_quorum(&roles, working) {
            "unknown"
        } else if copies.count() < region.required {
            "under-replicated"
        } else {
            "healthy"
        }
    }

    fn can_stop(&self, stores: u32, members: u32) -> bool {
        let survives = |roles: &[Option<PeerRole>], reliable: u32, stopped: u32| {
            let votes = |node: &usize| roles[*node].is_some_and(|role| role != PeerRole::Learner);
            (0..roles.len()).filter(votes).all(|node| (stopped >> node) & 1 == 0)
                || is_quorum(roles, reliable & !stopped)
        };
        let regions_survive = self.regions.iter().all(|region| {
            let roles: Vec<_> = region.replicas.iter().map(|replica| replica.map(|(role, _)| role)).collect();
            let is_led = self.responds(region.leader);
            let reliable = self
                .stores_where(region, |store, it| is_led && (store, it) == (Store::Running, Replica::InSync));
            survives(&roles, reliable, stores)
        });
        let roles: Vec<_> = self.members.iter().map(|(role, _)| Some(*role)).collect();
        let current = (0..roles.len()).filter(|member| self.members[*member].1 == Condition::Current);
        regions_survive && survives(&roles, current.map(|member| 1 << member).sum(), members)
    }
}

/// A set is a quorum if no set of other voters is at least as large, in the old and in the new configuration.
fn is_quorum(roles: &[Option<PeerRole>], set: u32) -> bool {
    [PeerRole::IncomingVoter, PeerRole::DemotingVoter].iter().all(|absent| {
        let votes =
            |node: &usize| roles[*node].is_some_and(|role| role != PeerRole::Learner && role != *absent);
        let voters: u32 = (0..roles.len()).filter(votes).map(|node| 1 << node).sum();
        let mut rivals = (0..1_u32 << roles.len()).filter(|rival| rival & !voters == 0 && rival & set == 0);
        rivals.all(|rival| rival.count_ones() < (set & voters).count_ones())
    })
}

fn bits(set: u32) -> BTreeSet<u64> {
    (0..32).filter(|bit| (set >> bit) & 1 == 1).collect()
}

fn healthy_world() -> World {
    let replicas = vec![Some((PeerRole::Voter, Replica::InSync)); STORES];
    World {
        stores: vec![Store::Running; STORES],
        regions: vec![Region { replicas, leader: 0, deposed: None, required: 3 }; 3],
        members: vec![(PeerRole::Voter, Condition::Current); 3],
    }
}

proptest! {
    #[test]
    fn the_status_agrees_with_the_model(world in world(), members in 0..4_u32) {
        let facts = world.facts();
        let status = assess(&facts, None);
        let states: Vec<_> = world.regions.iter().map(|region| world.state_of(region)).collect();
        let ids = |state| (0..).zip(&states).filter(|(_, it)| **it == state).map(|(id, _)| id).collect::<Vec<u64>>();
        prop_assert_eq!(&status.regions.unavailable.examples, &ids("unavailable"));
        prop_assert_eq!(&status.regions.unknown.examples, &ids("unknown"));
        prop_assert_eq!(&status.regions.under_replicated.examples, &ids("under-replicated"));
        let is_healthy = states.iter().all(|state| *state == "healthy")
            && world.stores.iter().all(|store| *store == Store::Running)
            && world.members.iter().all(|(role, it)| *role != PeerRole::Learner && *it == Condition::Current);
        prop_assert_eq!(status.healthy, is_healthy);
        for (index, store) in status.stores.iter().enumerate() {
            prop_assert_eq!(store.can_stop.safe, world.can_stop(1 << index, 0));
            prop_assert!(world.responds(index) || store.leaders == 0);
        }
        for (index, member) in status.members.iter().enumerate() {
            prop_assert_eq!(member.can_stop.safe, world.can_stop(0, 1 << index));
        }
        for stores in 0..1_u32 << STORES {
            let selection = Selection { stores: bits(stores), members: bits(members) };
            let verdict = assess(&facts, Some(&selection)).can_stop.unwrap();
            prop_assert_eq!(verdict.safe, world.can_stop(stores, members), "{:?}: {}", selection, verdict.reason);
        }
    }
}

#[test]
fn a_gap_in_the_key_space_is_neither_healthy_nor_safe() {
    assert!(assess(&healthy_world().facts(), None).healthy);
    for missing in [0..1, 1..2, 2..3, 0..3] {
        let mut facts = healthy_world().facts();
        facts.regions.drain(missing);
        let status = assess(&facts, None);
        assert_eq!(status.problems, ["PD does not know the region of every key yet"]);
        assert!(status.stores.iter().all(|store| !store.can_stop.safe));
    }
}

#[test]
fn a_store_and_a_member_in_one_process_stop_together() {
    let with_report = |change: fn(&mut StoreReport)| {
        let mut facts = healthy_world().facts();
        change(Arc::make_mut(facts.stores[0].report.as_mut().unwrap()));
        facts
    };
    let mut facts = with_report(|report| report.member_id = 100);
    assert!(assess(&facts, None).stores[0].can_stop.safe);
    facts.members[1].condition = Condition::Down;
    let stores = assess(&facts, None).stores;
    assert!(stores[0].can_stop.reason.starts_with("PD would have no majority") && stores[1].can_stop.safe);

    let facts = with_report(|report| (report.member_id, report.is_stopping) = (100, true));
    let members = assess(&facts, None).members;
    assert_eq!(Vec::from_iter(members.iter().map(|member| member.can_stop.safe)), [true, false, false]);
}

#[test]
fn a_membership_that_pd_has_not_recorded_is_unknown() {
    let mut facts = healthy_world().facts();
    Arc::make_mut(facts.stores[0].report.as_mut().unwrap()).leaders[1].conf_ver += 1;
    let status = assess(&facts, None);
    assert_eq!(status.regions.unknown.examples, [1]);
    assert!(!status.stores[4].can_stop.safe);
}

#[test]
fn parts_are_selected_by_id_name_address_or_host_and_the_verdict_names_the_obstacles() {
    let mut world = healthy_world();
    (world.stores[4], world.members[2].1) = (Store::Dead, Condition::Behind);
    let facts = world.facts();
    let select =
        |names: &[&str]| select(&facts, &names.iter().map(|name| name.to_string()).collect::<Vec<_>>());
    let selection = |stores, members| Ok(Selection { stores: bits(stores), members: bits(members) });
    assert_eq!(select(&["3", "pd-1"]), selection(0b1000, 0b10));
    assert_eq!(select(&["10.0.0.0:20161", "?10.0.0.2:2379", "?10.0.0.9:2379"]), selection(0b10, 0b100));
    assert_eq!(select(&["10.0.0.1"]), selection(0b1100, 0b10));
    assert!(select(&["9"]).is_err() && select(&[""]).is_err());
    let verdict = assess(&facts, select(&["10.0.0.1"]).ok().as_ref()).can_stop.unwrap();
    assert_eq!(
        verdict.reason,
        "3 regions (0, 1, 2) would have no majority: store 4 is down or disconnected; \
         PD would have no majority: member pd-2 is not known to be up to date"
    );
}

#[tokio::test(start_paused = true)]
async fn a_survey_counts_only_reports_made_after_it_began() {
    use tidewater_proto::internal::SurveyRequest;

    let surveys = Surveys::new(1_000);
    let request = |store_id, survey, report| SurveyRequest { header: None, store_id, survey, report };
    let respond = async |store_id, known| {
        let survey = surveys.poll(request(store_id, known, None)).await.survey;
        surveys.poll(request(store_id, survey, Some(StoreReport::default()))).await.survey
    };
    let (reports, first, _) = tokio::join!(surveys.take(&[1, 2]), respond(1, 0), respond(2, 0));
    assert_eq!(reports.len(), 2);
    // Store 2 repeats its earlier report, and store 3 sends one that was meant for another leader.
    let late = surveys.poll(request(2, first, Some(StoreReport::default())));
    let foreign = surveys.poll(request(3, 5_000, Some(StoreReport::default())));
    let (reports, ..) = tokio::join!(surveys.take(&[1, 2, 3]), respond(1, first), late, foreign);
    assert_eq!(reports.into_keys().collect::<Vec<_>>(), [1]);
}
