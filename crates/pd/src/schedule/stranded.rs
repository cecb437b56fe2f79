//! Whether the placement rules are met, and whether they let a replica leave its store.
//!
//! A replica is only ever replaced, so it stays if the other stores can fill fewer places of the rules than are filled
//! now. A store can fill one place of a region, which makes this a bipartite matching.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_proto::metapb;

use super::operator::is_learner;
use super::rules::{ReplicaRole, Wanted, label_of};

/// Whether the replica of a region on `leaving` cannot move to any of the `staying` stores.
pub(crate) fn is_stranded(
    rules: &[Wanted<'_>],
    region: &metapb::Region,
    leaving: &metapb::Store,
    staying: &[&metapb::Store],
) -> bool {
    let all: Vec<&metapb::Store> = staying.iter().copied().chain([leaving]).collect();
    places_filled(rules, staying, |_, _| true)
        < places_filled(rules, &all, |rule, store| has_peer(region, rule, store))
}

/// Whether the replicas of a region, which are on `stores`, fill fewer places than the rules have.
pub(crate) fn violates_rules(
    rules: &[Wanted<'_>],
    region: &metapb::Region,
    stores: &[&metapb::Store],
) -> bool {
    let wanted: usize = rules.iter().map(|rule| rule.count).sum();
    places_filled(rules, stores, |rule, store| has_peer(region, rule, store)) < wanted
}

fn has_peer(region: &metapb::Region, rule: &Wanted<'_>, store: &metapb::Store) -> bool {
    let wants_learner = rule.role == ReplicaRole::Learner;
    region.peers.iter().any(|peer| peer.store_id == store.id && is_learner(peer) == wants_learner)
}

/// Returns how many of the peers that the rules ask for the eligible stores can hold.
fn places_filled(
    rules: &[Wanted<'_>],
    stores: &[&metapb::Store],
    is_eligible: impl Fn(&Wanted<'_>, &metapb::Store) -> bool,
) -> usize {
    let mut places: Vec<Vec<u64>> = Vec::new();
    for rule in rules {
        let mut candidates = stores.to_vec();
        candidates.retain(|store| rule.accepts(store) && is_eligible(rule, store));
        let ids: Vec<u64> = candidates.iter().map(|store| store.id).collect();
        places.extend(std::iter::repeat_n(ids, rule.count.min(isolated_count(rule, &candidates))));
    }
    let mut taken = BTreeMap::new();
    (0..places.len()).filter(|place| fill(*place, &places, &mut taken, &mut BTreeSet::new())).count()
}

/// Returns how many of the stores the isolation level of a rule lets it use. One that lacks a label always counts.
fn isolated_count(rule: &Wanted<'_>, stores: &[&metapb::Store]) -> usize {
    let (Some(level), Some(labels)) = (rule.isolation_level, rule.own_labels()) else { return stores.len() };
    let mut locations = BTreeSet::new();
    for store in stores {
        let location: Option<Vec<&str>> =
            labels.iter().take(level + 1).map(|key| label_of(store, key)).collect();
        locations.insert(location.ok_or(store.id));
    }
    locations.len()
}

/// Finds a store for a place, if need be by moving the places that have `taken` stores.
fn fill(
    place: usize,
    places: &[Vec<u64>],
    taken: &mut BTreeMap<u64, usize>,
    tried: &mut BTreeSet<u64>,
) -> bool {
    for &store in &places[place] {
        if tried.insert(store)
            && taken.get(&store).copied().is_none_or(|other| fill(other, places, taken, tried))
        {
            taken.insert(store, place);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{LabelConstraint, LabelOp, PlacementRule, Rules};

    /// A rule for voters in one zone, or in any.
    fn rule(count: usize, zone: Option<&str>) -> PlacementRule {
        let constraint = |zone: &str| LabelConstraint {
            key: "zone".to_owned(),
            op: LabelOp::In,
            values: vec![zone.to_owned()],
        };
        PlacementRule {
            id: format!("{count}-{}", zone.unwrap_or("any")),
            start_key: Default::default(),
            end_key: Default::default(),
            role: ReplicaRole::Voter,
            count,
            constraints: zone.map(constraint).into_iter().collect(),
            location_labels: vec!["zone".to_owned()],
            isolation_level: None,
        }
    }

    /// Each letter is the zone of a store. The first three have the region.
    fn placed(rules: &[PlacementRule], zones: &str) -> (Rules, metapb::Region, Vec<metapb::Store>) {
        let store = |(id, zone): (u64, char)| metapb::Store {
            id,
            labels: vec![metapb::StoreLabel { key: "zone".to_owned(), value: zone.to_string() }],
            ..Default::default()
        };
        let stores: Vec<metapb::Store> = (1..).zip(zones.chars()).map(store).collect();
        let peers = (1..=3).map(|store_id| metapb::Peer { store_id, ..Default::default() }).collect();
        let (region, mut table) = (metapb::Region { peers, ..Default::default() }, Rules::default());
        rules.iter().for_each(|rule| table.insert(rule.clone()));
        (table, region, stores)
    }

    /// The first store leaves.
    fn strands(rules: &[PlacementRule], zones: &str) -> bool {
        let (table, region, stores) = placed(rules, zones);
        is_stranded(&table.wanted(b"", 3), &region, &stores[0], &Vec::from_iter(&stores[1..]))
    }

    #[test]
    fn enough_replicas_in_the_wrong_zones_violate_the_rules() {
        let violates = |rules: &[PlacementRule], zones| {
            let (table, region, stores) = placed(rules, zones);
            violates_rules(&table.wanted(b"", 3), &region, &Vec::from_iter(&stores))
        };
        let one_in_a = [rule(1, Some("a")), rule(2, None)];
        assert!(violates(&one_in_a, "bbb") && !violates(&one_in_a, "bab") && !violates(&[], "bbb"));
        let apart = [PlacementRule { isolation_level: Some("zone".to_owned()), ..rule(3, None) }];
        assert!(violates(&apart, "abb") && !violates(&apart, "abc"));
    }

    #[test]
    fn a_replica_is_stranded_if_the_rules_allow_no_other_store() {
        assert!(strands(&[], "aaa") && !strands(&[], "aaab"));
        let one_in_a = [rule(1, Some("a")), rule(2, None)];
        assert!(strands(&one_in_a, "abbb") && !strands(&one_in_a, "abba") && !strands(&one_in_a, "aabb"));
        let all_in_a = [rule(1, Some("a")), rule(2, Some("a"))];
        assert!(
            strands(&all_in_a, "aaab") && !strands(&all_in_a, "aaaa"),
            "each rule alone has enough stores"
        );
        let apart = [PlacementRule { isolation_level: Some("zone".to_owned()), ..rule(3, None) }];
        assert!(strands(&apart, "abcc") && !strands(&apart, "abca"));
        assert!(!strands(&[rule(1, Some("z")), rule(3, None)], "abcd"), "another rule is unsatisfied anyway");
    }
}
