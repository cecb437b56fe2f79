//! Placement rules, against the model in [`crate::fake`].

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_pd::{
    LabelConstraint, LabelOp, PlacementRule, ReplicaRole, ReplicationConfig, ScheduleConfig, StoreState,
};
use tidewater_proto::metapb;

use crate::fake::{Fake, FakeRegion, key, now, schedule};
use crate::schedule::{by_zone, random_cluster, random_event};

/// For all keys, on all stores.
fn rule(id: &str, role: ReplicaRole, count: usize) -> PlacementRule {
    PlacementRule {
        id: id.to_owned(),
        start_key: Bytes::new(),
        end_key: Bytes::new(),
        role,
        count,
        constraints: Vec::new(),
        location_labels: Vec::new(),
        isolation_level: None,
    }
}

fn zone(op: LabelOp, zone: &str) -> Vec<LabelConstraint> {
    vec![LabelConstraint { key: "zone".to_owned(), op, values: vec![zone.to_owned()] }]
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

fn set(fake: &Fake, rule: PlacementRule) {
    now(fake.pd.set_placement_rule(rule)).unwrap();
}

fn learners(region: &FakeRegion) -> Vec<u64> {
    let learners = region.meta.peers.iter().filter(|peer| peer.role() == metapb::PeerRole::Learner);
    learners.map(|peer| peer.store_id).collect()
}

#[test]
fn rules_put_learners_and_voters_where_they_say() {
    let mut fake = Fake::new(1, &["a", "b", "c", "d", "a"], 6, schedule(), by_zone());
    let away = rule("away", ReplicaRole::Voter, 3);
    set(&fake, PlacementRule { constraints: zone(LabelOp::NotIn, "d"), ..away });
    let readers = rule("readers", ReplicaRole::Learner, 1);
    set(&fake, PlacementRule { constraints: zone(LabelOp::In, "d"), ..readers });
    assert!(now(fake.pd.set_placement_rule(rule("", ReplicaRole::Voter, 1))).is_err());
    fake.restart_driver();
    assert_eq!(fake.pd.placement_rules().len(), 2);
    fake.settle(300);
    for region in fake.regions.values() {
        assert_eq!(learners(region), [4], "{:?}", region.meta);
        assert_eq!(region.voters().count(), 3);
    }
    now(fake.pd.remove_placement_rule("readers")).unwrap();
    fake.settle(300);
    assert_eq!(fake.peers_on(4), 0);
}

#[test]
fn leaders_go_where_a_rule_wants_them_while_there_is_such_a_store() {
    let mut fake = Fake::new(1, &["a", "b", "c"], 9, schedule(), by_zone());
    set(&fake, PlacementRule { constraints: zone(LabelOp::In, "c"), ..rule("lead", ReplicaRole::Leader, 1) });
    set(&fake, rule("follow", ReplicaRole::Voter, 2));
    fake.restart_driver();
    fake.settle(300);
    assert_eq!(fake.led_by(3), fake.regions.len());
    fake.kill(3);
    (0..5).for_each(|_| fake.round());
    assert_eq!(fake.led_by(1) + fake.led_by(2), fake.regions.len());
    fake.revive(3);
    fake.settle(300);
    assert_eq!(fake.led_by(3), fake.regions.len());
    assert!(fake.regions.values().all(|region| region.voters().count() == 3));
}

#[test]
fn regions_with_one_copy_each_have_no_rules() {
    let fake = Fake::new(1, &["a"], 1, ScheduleConfig::default(), ReplicationConfig::default());
    let refused =
        now(fake.pd.set_placement_rule(rule("any", ReplicaRole::Voter, 1))).unwrap_err().to_string();
    assert!(refused.contains("not replicated"), "{refused}");
}

#[test]
fn a_voter_in_the_wrong_place_is_better_than_none() {
    let mut fake = Fake::new(1, &["a", "b", "c"], 6, schedule(), by_zone());
    let away = rule("away", ReplicaRole::Voter, 3);
    set(&fake, PlacementRule { constraints: zone(LabelOp::NotIn, "c"), ..away });
    fake.settle(100);
    assert_eq!(fake.peers_on(3), 6);
    fake.add_store(4, "b");
    fake.settle(300);
    assert_eq!((fake.peers_on(3), fake.peers_on(4)), (0, 6));
}

/// Stores in these zones and racks, of which the cluster by itself looks at zones only.
fn racked(places: &[(&str, &str)], regions: u64) -> Fake {
    let zones: Vec<_> = places.iter().map(|(zone, _)| *zone).collect();
    let fake = Fake::new(1, &zones, regions, schedule(), by_zone());
    for (id, (_, rack)) in (1..).zip(places) {
        label_rack(&fake, id, rack);
    }
    fake
}

fn label_rack(fake: &Fake, store_id: u64, rack: &str) {
    now(fake.pd.set_store_labels(store_id, vec![("rack".to_owned(), rack.to_owned())])).unwrap();
}

#[test]
fn a_label_cannot_attach_a_store_to_a_node() {
    let fake = racked(&[("a", "1")], 1);
    let label = |value: &str| now(fake.pd.set_store_labels(1, vec![("node".to_owned(), value.to_owned())]));
    label("db1").unwrap();
    assert!(label("00000000000000a1").unwrap_err().to_string().contains("ties a store to its node"));
}

#[test]
fn the_peers_of_a_rule_are_apart_by_its_own_labels() {
    let places = [("a", "1"), ("b", "1"), ("c", "1"), ("a", "2"), ("a", "3"), ("a", "3")];
    let mut fake = racked(&places, 12);
    fake.settle(300);
    let places_of = |region: &FakeRegion| {
        let places = region.stores().into_iter().map(|id| places[id as usize - 1]);
        let (zones, racks): (BTreeSet<_>, BTreeSet<_>) = places.unzip();
        (zones.len(), racks.len())
    };
    assert!(fake.regions.values().all(|region| places_of(region).0 == 3), "the cluster goes by zones");
    let voters = PlacementRule { location_labels: texts(&["rack"]), ..rule("racks", ReplicaRole::Voter, 3) };
    set(&fake, voters);
    fake.restart_driver();
    fake.settle(400);
    assert!(fake.regions.values().all(|region| places_of(region).1 == 3), "the rule goes by racks");
    // Balance and scattering go by them, too.
    let ids: Vec<_> = fake.regions.keys().copied().collect();
    fake.pd.scatter_regions(ids, "all").unwrap();
    fake.settle(400);
    assert!(fake.regions.values().all(|region| places_of(region).1 == 3), "scattered");
    assert!((1..=6).all(|id| fake.peers_on(id) > 0));
    now(fake.pd.remove_placement_rule("racks")).unwrap();
    fake.settle(400);
    assert!(fake.regions.values().all(|region| places_of(region).0 == 3), "the rule is gone");
}

#[test]
fn a_rule_with_an_isolation_level_rather_has_a_peer_too_few() {
    let places = [("a", "1"), ("b", "1"), ("c", "1"), ("a", "2"), ("b", "2")];
    let mut fake = racked(&places, 6);
    let apart = PlacementRule {
        location_labels: texts(&["zone", "rack"]),
        isolation_level: Some("zone".to_owned()),
        ..rule("apart", ReplicaRole::Voter, 3)
    };
    set(&fake, apart.clone());
    fake.settle(300);
    // The only store of its zone: its peers have no other place, though two stores are free.
    fake.kill(3);
    fake.settle(300);
    assert_eq!(fake.peers_on(3), 6);
    fake.add_store(6, "d");
    fake.settle(300);
    assert_eq!((fake.peers_on(3), fake.peers_on(6)), (0, 6));
    // By racks there is another place.
    set(&fake, PlacementRule { isolation_level: Some("rack".to_owned()), ..apart.clone() });
    fake.kill(6);
    fake.settle(300);
    assert_eq!(fake.peers_on(6), 0);
    let unknown = PlacementRule { isolation_level: Some("host".to_owned()), ..apart };
    let refused = now(fake.pd.set_placement_rule(unknown)).unwrap_err().to_string();
    assert!(refused.contains("not one of its location labels"), "{refused}");
}

#[test]
fn regions_are_cut_where_rules_begin_and_end() {
    let mut fake = Fake::new(1, &["a", "b", "c", "d"], 3, schedule(), ReplicationConfig::default());
    fake.settle(100);
    fake.loss = 30;
    // From within the first region to within the last one.
    let readers = PlacementRule {
        start_key: key("b"),
        end_key: key("k000002x"),
        constraints: zone(LabelOp::In, "d"),
        ..rule("readers", ReplicaRole::Learner, 1)
    };
    let unfit = PlacementRule { start_key: Bytes::from_static(b"b"), ..readers.clone() };
    assert!(now(fake.pd.set_placement_rule(unfit)).is_err(), "no region begins there");
    let away = rule("away", ReplicaRole::Voter, 3);
    set(&fake, PlacementRule { constraints: zone(LabelOp::NotIn, "d"), ..away });
    set(&fake, readers.clone());
    fake.settle(600);
    assert_eq!(fake.regions.len(), 5);
    for region in fake.regions.values() {
        let is_read = region.meta.start_key >= readers.start_key && region.meta.start_key < readers.end_key;
        let is_inside = is_read && !region.meta.end_key.is_empty() && region.meta.end_key <= readers.end_key;
        assert_eq!(is_read, is_inside, "{:?}", region.meta);
        assert_eq!(learners(region).len(), usize::from(is_read), "{:?}", region.meta);
    }
    // They are not merged over a border, even by hand.
    let last = fake.regions.values().find(|region| region.meta.start_key == readers.end_key).unwrap();
    let before = fake.regions.values().find(|region| region.meta.end_key == readers.end_key).unwrap();
    let (last, before) = (last.meta.id, before.meta.id);
    assert!(now(fake.pd.merge_regions(last, before)).is_err());
    now(fake.pd.remove_placement_rule("readers")).unwrap();
    fake.settle(300);
    now(fake.pd.merge_regions(last, before)).unwrap();
    fake.settle(300);
    assert_eq!(fake.regions.len(), 4);
}

#[test]
fn a_region_that_cannot_be_cut_is_looked_after_nevertheless() {
    let mut fake = Fake::new(1, &["", "", "", ""], 1, schedule(), ReplicationConfig::default());
    fake.settle(100);
    fake.loses_splits = true;
    set(&fake, PlacementRule { start_key: key("b"), ..rule("late", ReplicaRole::Voter, 3) });
    fake.kill(2);
    (0..60).for_each(|_| fake.round());
    assert_eq!(fake.regions[&1_000].stores(), BTreeSet::from([1, 3, 4]));
    fake.loses_splits = false;
    fake.settle(100);
    assert_eq!(fake.regions.len(), 2);
}

#[test]
fn any_cluster_with_rules_comes_to_rest() {
    for seed in 1..=32 {
        let mut fake = random_cluster(seed);
        for store_id in 1..=9 {
            let _ = now(fake.pd.set_store_labels(
                store_id,
                vec![
                    ("rack".to_owned(), fake.dice.below(4).to_string()),
                    ("row".to_owned(), (store_id % 3).to_string()),
                ],
            ));
        }
        let racks = PlacementRule {
            start_key: key("k000002"),
            end_key: key("k000005x"),
            location_labels: texts(&["row", "rack"]),
            isolation_level: fake.dice.percent(50).then(|| "row".to_owned()),
            ..rule("racks", ReplicaRole::Voter, 1 + fake.dice.below(3) as usize)
        };
        let more = PlacementRule {
            start_key: key("k000004"),
            location_labels: if fake.dice.percent(50) { texts(&["rack"]) } else { Vec::new() },
            ..rule("more", ReplicaRole::Voter, 1 + fake.dice.below(2) as usize)
        };
        let readers =
            PlacementRule { location_labels: texts(&["row"]), ..rule("readers", ReplicaRole::Learner, 1) };
        for rule in [racks, more, readers] {
            set(&fake, rule);
            for _ in 0..20 {
                random_event(&mut fake);
                fake.round();
            }
        }
        let stores: Vec<_> = fake.stores.keys().copied().collect();
        stores.into_iter().for_each(|store_id| fake.revive(store_id));
        fake.settle(2_000);
        let up = fake.pd.stores().iter().filter(|store| store.state == StoreState::Up).count();
        for region in fake.regions.values() {
            let has_all_stores = region.stores().len() == up;
            assert!(learners(region).len() == 1 || has_all_stores, "seed {seed}: {:?}", region.meta);
            assert!(
                region.meta.start_key >= key("k000002") || region.meta.end_key <= key("k000002"),
                "seed {seed}"
            );
        }
    }
}

fn make_columnar(fake: &Fake, store_id: u64, engine: &str) {
    now(fake.pd.set_store_labels(store_id, vec![("engine".to_owned(), engine.to_owned())])).unwrap();
}

#[test]
fn columnar_stores_share_the_learners_of_their_rules_and_hold_nothing_else() {
    let mut fake = Fake::new(1, &["a", "b", "c", "a"], 12, schedule(), by_zone());
    fake.settle(300);
    make_columnar(&fake, 4, "tiflash");
    fake.settle(300);
    assert_eq!(fake.peers_on(4), 0);
    let engine = LabelConstraint { key: "engine".to_owned(), op: LabelOp::In, values: texts(&["tiflash"]) };
    set(&fake, PlacementRule { constraints: vec![engine], ..rule("columns", ReplicaRole::Learner, 1) });
    fake.settle(300);
    assert!(fake.regions.values().all(|region| learners(region) == [4]));
    for store_id in [5, 6] {
        fake.add_store(store_id, "b");
        make_columnar(&fake, store_id, "columnar");
    }
    fake.settle(300);
    assert_eq!([1, 2, 3, 4, 5, 6].map(|id| fake.peers_on(id)), [12, 12, 12, 4, 4, 4]);
    now(fake.pd.remove_placement_rule("columns")).unwrap();
    fake.settle(300);
    assert_eq!([4, 5, 6].map(|id| fake.peers_on(id)), [0; 3]);
}

#[test]
fn single_copies_move_by_changes_of_members() {
    let one = ReplicationConfig { max_replicas: 1, ..Default::default() };
    let config = ScheduleConfig { replicated: false, moves_per_store_minute_max: 600, ..schedule() };
    let mut fake = Fake::new(1, &["a"], 6, config, one);
    fake.add_store(2, "a");
    fake.settle(300);
    assert_eq!((fake.peers_on(1), fake.peers_on(2)), (3, 3));
    fake.offline(1);
    fake.settle(300);
    assert_eq!((fake.peers_on(1), fake.peers_on(2)), (0, 6));
}
