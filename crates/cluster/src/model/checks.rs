//! The invariants, checked on the stored bytes without the types of the implementation.

use std::collections::BTreeSet;

use serde_json::Value;
use tidewater_trust::internal::NodeId;

use super::profile;
use super::world::{MACHINES, PdData, World};

const REGISTRY: &str = "/tidewater/nodes/registry";

fn registry(world: &World) -> Option<Value> {
    world.keys.get(REGISTRY).map(|(_, bytes)| serde_json::from_slice(bytes).unwrap())
}

fn nodes(registry: &Value) -> Vec<NodeId> {
    let nodes = registry["nodes"].as_array().unwrap();
    nodes.iter().map(|node| node["id"].as_str().unwrap().parse().unwrap()).collect()
}

/// Runs after every write to PD.
pub(super) fn check_records(world: &mut World) {
    let registry = registry(world).expect("every transaction writes it");
    let denied: BTreeSet<NodeId> =
        registry["denied"].as_object().unwrap().keys().map(|id| id.parse().unwrap()).collect();
    if !denied.is_superset(&world.denied) {
        world.report("a denial was forgotten");
    }
    for id in nodes(&registry) {
        if denied.contains(&id) {
            world.report("a denied node is in the registry");
        }
        if !world.admitted.contains_key(&id) {
            check_admission(world, id);
        }
    }
    for machine in 0..MACHINES {
        let state = &world.machines[machine];
        if state.id.is_some_and(|id| denied.contains(&id)) && !state.is_condemned {
            world.report("a node was denied without being removed");
        }
    }
    world.denied = denied;
    if world.roster.len() > 5 {
        world.report("members are added faster than they are removed");
    }
    if String::from_utf8_lossy(&world.keys[REGISTRY].1).contains("PRIVATE KEY") {
        world.report("the registry holds a private key");
    }
}

fn check_admission(world: &mut World, id: NodeId) {
    let attempt =
        world.machines.iter().find(|machine| machine.id == Some(id)).and_then(|machine| machine.attempt);
    world.admitted.insert(id, attempt.map(|(token, _)| token));
    let Some((token, started_at)) = attempt else { return };
    if world.admitted.values().filter(|used| **used == Some(token)).count() > world.tokens[token].uses {
        world.report("a token admitted too many nodes");
    }
    if started_at >= world.tokens[token].expires_at {
        world.report("an expired token admitted a node");
    }
}

/// Runs after every write to a file. A crash at any moment must leave nodes that can connect to each other.
pub(super) fn check_directories(world: &mut World) {
    let staying = world.staying();
    for (one, other) in staying.iter().flat_map(|one| staying.iter().map(move |other| (*one, *other))) {
        if !world.machines[one].trusts_issuer_of(&world.machines[other]) {
            world.report(&format!("machine {one} does not trust the issuer of machine {other}"));
        }
    }
}

/// What distinguishes the world from the state that it must reach.
pub(super) fn difference_from_goal(world: &World) -> Option<String> {
    let Some(registry) = registry(world) else { return Some("there is no registry".to_owned()) };
    let staying = world.staying();
    let wanted: BTreeSet<_> = staying.iter().filter_map(|machine| world.machines[*machine].id).collect();
    if nodes(&registry).into_iter().collect::<BTreeSet<_>>() != wanted {
        return Some(format!("machines {staying:?} stay, but the registry is {registry}"));
    }
    let members: Vec<_> = world.roster.iter().filter(|seat| seat.has_run).map(|seat| seat.machine).collect();
    let zones =
        |machines: &[usize]| machines.iter().map(|machine| profile(*machine).zone).collect::<BTreeSet<_>>();
    let is_placed = members.len() == staying.len().min(3)
        && members.len() == world.roster.len()
        && members.iter().all(|member| staying.contains(member))
        && zones(&members) == zones(&staying);
    if !is_placed {
        return Some(format!("machines {staying:?} stay, and {members:?} are members; {registry}"));
    }
    if world.keys.len() != 2 {
        return Some(format!("PD holds {:?} instead of the registry and one key", world.keys.keys()));
    }
    staying.iter().find_map(|index| {
        let (machine, is_member) = (&world.machines[*index], members.contains(index));
        let conditions = [
            ("run", machine.is_running),
            ("trust one authority", machine.authorities.len() == 1),
            ("have a valid certificate", machine.is_valid_at(world.now())),
            (
                "hold the key exactly as a member",
                machine.files.contains_key("tls/authority.key") == is_member,
            ),
            ("have PD data exactly as a member", (machine.pd != PdData::None) == is_member),
            ("apply all denials", machine.denies == world.denied),
        ];
        let (condition, _) = conditions.into_iter().find(|(_, holds)| !holds)?;
        Some(format!("machine {index} does not {condition}"))
    })
}
