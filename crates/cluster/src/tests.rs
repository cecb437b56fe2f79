//! Cases that the model does not reach: real files, malformed input, and the decisions about removals.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use tidewater_disk::internal::encryption;
use tidewater_proto::{metapb, pdpb};
use tidewater_rpc::internal::Door;
use tidewater_trust::internal::{Authority, Fingerprint, NodeId, NodeKey, Token};

use crate::internal::{Agent, ClusterError, NodeDirectory, Profile, Refusal, RemovalStep};
use crate::leader::Leader;
use crate::link::{Seat, Store, StoreState};
use crate::members::{self, Change, Situation};
use crate::operator::{find, find_removed, replicas_wanted, stranded_in};
use crate::registry::{FORMAT, Node, Registry, TokenRecord};
use crate::removal::Facts;
use crate::rotation::Trust;

fn profile(host: &str) -> Profile {
    let address = |port: u16| format!("{host}:{port}");
    Profile::new(address(2379), address(20160), address(4000), address(10080), String::new())
}

/// Nodes 1 to `count`, on the hosts `h1` and so on, with members of the same names.
fn registry(count: u64) -> Registry {
    let authority = Authority::create(UNIX_EPOCH).unwrap();
    let node = |number: u64| {
        let host = format!("h{number}");
        let mut node = Node { id: NodeId(number), ..Node::new(host.as_bytes(), profile(&host)) };
        (node.member, node.report.issuer) = (host, Some(authority.certificate().fingerprint()));
        node
    };
    Registry {
        format: FORMAT,
        certificate_lifetime: Duration::from_secs(60),
        trust: Trust::new(authority.certificate()),
        nodes: (1..=count).map(node).collect(),
        denied: BTreeMap::new(),
        tokens: Vec::new(),
        invited: None,
    }
}

/// One store for each node, and one region on the first three.
fn facts(count: u64, dead: &[u64]) -> Facts {
    let store = |id| Store { id, node: Some(NodeId(id)), state: StoreState::Up, is_columnar: false };
    Facts {
        roster: Vec::new(),
        live: (1..=count).filter(|id| !dead.contains(id)).map(NodeId).collect(),
        stores: (1..=count).map(store).collect(),
        heard: BTreeSet::new(),
        full: BTreeSet::new(),
        replicas_wanted: 3,
        regions: BTreeMap::from([(10, vec![1, 2, 3])]),
        stranded: 0,
    }
}

async fn join_error(path: &Path, token: &str) -> ClusterError {
    NodeDirectory::join(path, token, &profile("127.0.0.1")).await.err().expect("the join must fail")
}

#[tokio::test]
async fn repeating_a_command_opens_the_node_and_other_directories_are_refused() {
    let (root, profile) = (tempfile::tempdir().unwrap(), profile("127.0.0.1"));
    let (first, other) = (root.path().join("first"), root.path().join("other"));
    let directory = NodeDirectory::create(&first, &profile, None).unwrap();
    assert_eq!(NodeDirectory::create(&first, &profile, None).unwrap().id(), directory.id());

    let token = |authority| Token::generate(vec![profile.pd.clone()], authority).unwrap().to_text();
    let (own, foreign) = (token(directory.authorities().fingerprints()[0]), token(Fingerprint::of(b"other")));
    assert_eq!(NodeDirectory::join(&first, &own, &profile).await.unwrap().id(), directory.id());
    assert!(matches!(join_error(&first, &foreign).await, ClusterError::OtherCluster(_)));
    assert!(matches!(join_error(&other, "password").await, ClusterError::Token(_)));
    assert!(matches!(NodeDirectory::open(&other), Err(ClusterError::NotANode(_))));

    std::fs::create_dir_all(other.join("kv")).unwrap();
    assert!(matches!(join_error(&other, &own).await, ClusterError::HasData(_)));
    assert_eq!(std::fs::read_dir(&other).unwrap().count(), 1, "a refused join writes nothing");

    directory.retire();
    assert!(matches!(NodeDirectory::open(&first), Err(ClusterError::Refused(Refusal::Removed(_)))));
    assert!(!first.join("tls/authority.key").exists());

    std::fs::write(first.join("node.json"), r#"{"format": 2}"#).unwrap();
    assert!(NodeDirectory::open(&first).is_err_and(|error| error.to_string().contains("has format 2")));
    std::fs::remove_file(first.join("node.json")).unwrap();
    assert!(matches!(NodeDirectory::open(&first), Err(ClusterError::Unfinished(_))));
}

#[tokio::test]
async fn a_directory_has_one_agent_and_its_door_refuses_malformed_requests() {
    let root = tempfile::tempdir().unwrap();
    let directory = NodeDirectory::create(root.path(), &profile("127.0.0.1"), None).unwrap();
    let agent = Agent::new(directory.clone(), profile("localhost")).unwrap();
    assert!(Agent::new(directory, profile("127.0.0.1")).is_err());
    assert_eq!(NodeDirectory::open(root.path()).unwrap().pd_endpoints(), ["https://localhost:2379"]);
    for (request, answer) in [
        ("", "Invalid"),
        (r#"{"format": 2}"#, "has format 2"),
        (r#"{"format": 1, "public_key": "text"}"#, "Invalid"),
        (r#"{"format": 1, "public_key": [4]}"#, "does not know the node"),
    ] {
        let response = agent.enrollment().answer(([127, 0, 0, 1], 0).into(), request.into()).await;
        assert!(String::from_utf8(response).unwrap().contains(answer), "{request}");
    }
}

#[test]
fn a_first_start_can_be_repeated_with_encryption() {
    let (root, key) = (tempfile::tempdir().unwrap(), NodeKey::generate().unwrap());
    let (data, master) = (root.path().join("data"), root.path().join("master"));
    std::fs::create_dir_all(data.join("tls")).unwrap();
    std::fs::write(data.join("tls/node.key"), key.to_pem()).unwrap();
    encryption::write_atomically(&master, "ab".repeat(32).as_bytes()).unwrap();
    let _unlocked = encryption::unlock(&data, Some(&encryption::MasterKey::File(master))).unwrap();
    let directory = NodeDirectory::create(&data, &profile("127.0.0.1"), None).unwrap();
    assert_eq!(directory.id(), NodeId::of(key.public_key()));
    assert!(directory.describe(false).is_encrypted);
    for name in ["tls/node.key", "tls/authority.key", "node.json"] {
        assert!(encryption::is_encrypted(&std::fs::read(data.join(name)).unwrap()), "{name}");
    }
}

#[test]
fn a_refused_node_consumes_no_use_of_its_token() {
    let (mut registry, hash) = (registry(1), Fingerprint::of(b"secret"));
    let expires_at = UNIX_EPOCH + Duration::from_secs(1);
    registry.add_token(TokenRecord { hash, expires_at, uses_left: 1 }, UNIX_EPOCH).unwrap();
    let mut admit = |key: &[u8], host: &str, now| registry.admit(&Node::new(key, profile(host)), hash, now);
    assert!(matches!(admit(b"new", "h1", UNIX_EPOCH), Err(Refusal::AddressInUse { .. })));
    assert!(matches!(admit(b"new", "h 2", UNIX_EPOCH), Err(Refusal::Invalid(_))));
    assert_eq!(admit(b"new", "h2", expires_at), Err(Refusal::ExpiredToken));
    assert_eq!(admit(b"new", "h2", UNIX_EPOCH), Ok(()));
    assert_eq!(admit(b"new", "h2", expires_at), Ok(()));
    assert_eq!(admit(b"next", "h3", UNIX_EPOCH), Err(Refusal::UsedToken));
}

#[test]
fn a_node_needs_encryption_once_all_others_have_it() {
    let (mut registry, hash) = (registry(2), Fingerprint::of(b"secret"));
    let expires_at = UNIX_EPOCH + Duration::from_secs(1);
    registry.add_token(TokenRecord { hash, expires_at, uses_left: 1 }, UNIX_EPOCH).unwrap();
    let plain = Node::new(b"new", profile("h3"));
    registry.nodes[0].is_encrypted = true;
    assert_eq!(registry.clone().admit(&plain, hash, UNIX_EPOCH), Ok(()));
    registry.nodes[1].is_encrypted = true;
    assert_eq!(registry.admit(&plain, hash, UNIX_EPOCH), Err(Refusal::NotEncrypted));
    assert_eq!(registry.admit(&Node { is_encrypted: true, ..plain }, hash, UNIX_EPOCH), Ok(()));
}

#[test]
fn a_dead_member_is_replaced_only_after_a_long_time_and_by_a_spare_node() {
    let plan = |nodes: u64, members: u64, long_silent: Vec<&'static str>| {
        let (registry, facts) = (registry(nodes), facts(nodes, &[3]));
        let seat =
            |id| Seat { name: format!("h{id}"), has_run: true, is_silent: id == 3, is_leader: id == 1 };
        let roster: Vec<_> = (1..=members).map(seat).collect();
        members::plan(&Situation {
            registry: &registry,
            roster: &roster,
            live: &facts.live,
            stores: &facts.stores,
            long_silent,
            invitation_is_overdue: false,
            invitations: &[],
        })
    };
    assert_eq!(plan(4, 3, vec![]), None);
    assert_eq!(plan(3, 3, vec!["h3"]), None);
    assert_eq!(plan(4, 3, vec!["h3"]), Some(Change::Invite(NodeId(4))));
    assert_eq!(plan(4, 4, vec!["h3"]), Some(Change::Remove("h3".to_owned())));
}

#[test]
fn a_removal_needs_room_for_the_replicas_or_a_majority_without_them() {
    let check = |count, dead: &[u64]| facts(count, dead).check(&registry(count), NodeId(3)).is_ok();
    assert!(check(4, &[]) && !check(3, &[]) && !check(4, &[4]), "a running node");
    assert!(check(3, &[3]) && !check(3, &[2, 3]) && !check(5, &[2, 3]), "a dead node");
    assert!(facts(3, &[]).step(&registry(3), NodeId(3)).is_err(), "a dead node that has returned");
    let mut other_is_leaving = registry(4);
    other_is_leaving.nodes[0].is_leaving = true;
    assert!(facts(4, &[]).check(&other_is_leaving, NodeId(3)).is_err());
}

#[test]
fn a_removal_names_the_full_stores_that_it_may_wait_for() {
    let facts = Facts { full: BTreeSet::from([3, 4]), ..facts(5, &[]) };
    assert_eq!(facts.step(&registry(5), NodeId(3)).unwrap(), RemovalStep::MoveReplicas(1, vec![4]));
}

#[test]
fn a_removal_does_not_wait_for_replicas_that_the_rules_keep_in_place() {
    let stranded = stranded_in(r#"{"stores": [{"id": 1}, {"id": 3, "stranded_replicas": 1}]}"#, 3).unwrap();
    let (id, mut registry) = (NodeId(3), registry(4));
    let error = Facts { stranded, ..facts(4, &[]) }.check(&registry, id).unwrap_err();
    assert!(error.to_string().contains("placement rules"), "{error}");

    let mut dead = Facts { stranded, ..facts(4, &[3]) };
    dead.check(&registry, id).unwrap();
    dead.stores[2].state = StoreState::Destroyed;
    registry.deny(id, "h3".to_owned());
    registry.nodes.iter_mut().for_each(|node| node.denials = 1);
    assert_eq!(dead.step(&registry, id).unwrap(), RemovalStep::Done { regions_short: 1 });
}

#[test]
fn a_removal_is_refused_unless_the_status_counts_the_stranded_replicas() {
    assert_eq!(stranded_in(r#"{"stores": [{"id": 3, "stranded_replicas": 0, "new": 1}]}"#, 3).unwrap(), 0);
    for status in
        ["", "{}", r#"{"stores": [{"id": 3}]}"#, r#"{"stores": [{"id": 3, "stranded_replicas": "1"}]}"#]
    {
        assert!(matches!(stranded_in(status, 3), Err(ClusterError::Unreadable { .. })), "{status}");
    }
    assert!(matches!(stranded_in(r#"{"stores": [{"id": 1}]}"#, 3), Err(ClusterError::Unavailable(_))));
}

#[test]
fn a_settled_region_can_need_more_replicas_than_the_default() {
    let region = |voters: usize, is_scheduled| pdpb::Region {
        region: Some(metapb::Region { peers: vec![metapb::Peer::default(); voters], ..Default::default() }),
        statistics: Some(pdpb::RegionStatistics { is_scheduled, ..Default::default() }),
        ..Default::default()
    };
    assert_eq!(replicas_wanted(3, &[region(3, false), region(5, false)]), 5);
    assert_eq!(replicas_wanted(3, &[region(1, false), region(4, true)]), 3);
}

#[test]
fn a_dead_node_is_denied_before_its_replicas_are_replaced() {
    let id = NodeId(3);
    assert!(facts(4, &[2, 3]).step(&registry(4), id).is_err(), "another node has died since the check");
    for (count, last) in
        [(3, RemovalStep::Done { regions_short: 1 }), (4, RemovalStep::MoveReplicas(1, Vec::new()))]
    {
        let (mut registry, mut facts) = (registry(count), facts(count, &[3]));
        assert_eq!(facts.step(&registry, id).unwrap(), RemovalStep::WriteOff(3));
        facts.stores[2].state = StoreState::Destroyed;
        assert_eq!(facts.step(&registry, id).unwrap(), RemovalStep::Deny);
        registry.deny(id, "h3".to_owned());
        registry.nodes[1..].iter_mut().for_each(|node| node.denials = 1);
        assert_eq!(facts.step(&registry, id).unwrap(), RemovalStep::ApplyDenial(vec![NodeId(1)]));
        registry.nodes[0].denials = 1;
        assert_eq!(facts.step(&registry, id).unwrap(), last);
    }
}

#[test]
fn a_running_node_keeps_its_certificate_for_a_limited_time_while_it_drains() {
    let id = NodeId(4);
    for (state, without_lease, denied_at) in [
        (StoreState::Tombstone, 0..0, 3600),
        (StoreState::Tombstone, 100..110, 3600),
        (StoreState::Tombstone, 100..4000, 115),
        (StoreState::Tombstone, 0..4000, 0),
        (StoreState::Destroyed, 0..0, 0),
    ] {
        let (mut registry, mut leader) = (registry(4), Leader::default());
        let second = (0..4000).find(|second| {
            let mut facts = facts(4, if without_lease.contains(second) { &[4] } else { &[] });
            facts.stores[3].state = state;
            leader.finish_removals(
                &mut registry,
                &[],
                &facts.stores,
                &facts.live,
                Duration::from_secs(*second),
            );
            registry.denied.contains_key(&id)
        });
        assert_eq!(second, Some(denied_at), "{state:?} {without_lease:?}");
    }
}

#[test]
fn a_name_must_match_exactly_one_node() {
    let registry = registry(2);
    for name in ["h2", "h2:4000", "0000000000000002", "node-0000000000000002"] {
        assert_eq!(find(&registry, name).unwrap(), NodeId(2), "{name}");
    }
    for name in ["", "h", "0000", "h3"] {
        assert!(find(&registry, name).is_err(), "{name}");
    }
}

#[test]
fn a_removed_node_is_found_by_its_store_unless_the_name_matches_another() {
    let mut registry = registry(3);
    for id in [2, 3] {
        registry.deny(NodeId(id), format!("h{id}"));
    }
    let stores = [("h1:1", Some(1)), ("h2:1", Some(2)), ("h3:1", Some(3)), ("h3:2", None)]
        .map(|(address, node)| (address.to_owned(), node.map(NodeId)));
    for (name, found) in [("h1", None), ("h2", Some(2)), ("h3", None), ("h3:1", Some(3)), ("h4", None)] {
        assert_eq!(find_removed(&registry, &stores, name), found.map(NodeId), "{name}");
    }
}
