//! Runs the real agents, enrollment and commands against a model of PD, TLS and disks.
//!
//! A seeded scheduler interleaves them at every message, loses requests and responses, and kills nodes before or after
//! any write. `checks` watches the stored bytes. `CLUSTER_MODEL_SEEDS=100` runs more seeds.

mod checks;
mod world;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use rand::RngExt;
use tidewater_trust::internal::{Fingerprint, NodeId, Token};

use crate::agent::{Agent, Role};
use crate::directory::NodeDirectory;
use crate::error::{ClusterError, Refusal, Result};
use crate::link::{Store, StoreState};
use crate::operator::{begin_rotation, continue_rotation, create_token};
use crate::records;
use crate::registry::{Node, Profile, Registry};
use world::{Bug, Host, Issued, MACHINES, PdData, Shared, World, address, pause};

const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
const FAULTY_STEPS: usize = 12_000;
const CALM_STEPS_MAX: usize = 30_000;
const STEP_MICROS: i64 = 10_000;
const MINUTE_MICROS: i64 = 60_000_000;

fn profile(machine: usize) -> Profile {
    let zone = ["a", "a", "b", "a", "c", "b", "c"][machine];
    Profile::new(address(machine), format!("m{machine}:20160"), String::new(), String::new(), zone.to_owned())
}

/// The life of one process, from its start until it is killed or stops.
async fn serve(host: Host) {
    let error = match open(&host).await {
        Ok(directory) => run_agent(&host, directory).await,
        Err(error) => error,
    };
    let mut world = host.lock();
    match error {
        ClusterError::Refused(Refusal::Removed(_)) => world.count("removed node stopped"),
        ClusterError::Refused(Refusal::WrongToken) => world.count("wrong token"),
        ClusterError::Refused(Refusal::ExpiredToken) => world.count("expired token"),
        ClusterError::Refused(Refusal::UsedToken) => world.count("used token"),
        ClusterError::Refused(Refusal::AddressInUse { .. }) => world.report("a retry is another node"),
        ClusterError::ForeignToken(_) | ClusterError::Unavailable(_) | ClusterError::Io(_) => {}
        other => world.report(&format!("unexpected error: {other}")),
    }
}

async fn open(host: &Host) -> Result<Arc<NodeDirectory>> {
    if host.lock().machines[host.machine].has_joined() {
        return NodeDirectory::open_files(Box::new(host.clone()));
    }
    let token = host.lock().pick_token(host.machine);
    let token = token.ok_or_else(|| ClusterError::Unavailable("no token yet".to_owned()))?;
    NodeDirectory::join_files(Box::new(host.clone()), host, &token, &profile(host.machine)).await
}

async fn run_agent(host: &Host, directory: Arc<NodeDirectory>) -> ClusterError {
    let (id, member, shared) = (directory.id(), directory.member_name(), Arc::new(host.clone()));
    let clock = host.lock().clock.clone();
    let started = Agent::with(directory.clone(), profile(host.machine), shared.clone(), shared, clock);
    let mut agent = match started {
        Ok(agent) => agent,
        Err(error) => return error,
    };
    host.lock().machines[host.machine].door = Some(agent.enrollment());
    let (mut role, mut is_evicted) = (agent.role(), false);
    loop {
        match agent.heartbeat().await {
            Ok(_) => {
                let store = Store { id: 0, node: Some(id), state: StoreState::Up, is_columnar: false };
                host.lock().machines[host.machine].store.get_or_insert(store);
            }
            Err(error @ (ClusterError::Refused(_) | ClusterError::Unreadable { .. })) => return error,
            // The operator's help for a node that has slept through the replacement of all members.
            Err(_) if !host.lock().has_faults => {
                let all: Vec<_> = (0..MACHINES).map(address).collect();
                directory.add_pd_endpoints(&all).expect("no faults");
            }
            Err(_) => {}
        }
        // Its clients take a few heartbeats to leave.
        if agent.departure().is_cancelled() && host.lock().random.random_bool(0.3) {
            return agent.leave().await;
        }
        is_evicted &= !role.has_changed().expect("the agent exists");
        let wanted = role.borrow_and_update().clone();
        for _ in 0..2 {
            pause().await;
            match wanted {
                Role::NotMember => host.lock().delete_member(host.machine),
                _ if is_evicted => {}
                _ => is_evicted = host.lock().run_member(host.machine, &member, wanted != Role::Unknown),
            }
        }
    }
}

async fn issue_token(host: Host) {
    let (now, uses, minutes) = {
        let mut world = host.lock();
        (world.now(), world.random.random_range(1..=2), [5, 5000][world.random.random_range(0..2)])
    };
    let lifetime = Duration::from_secs(minutes * 60);
    if let Ok(token) = create_token(&host, now, lifetime, uses).await {
        host.lock().tokens.push(Issued { token, uses: uses as usize, expires_at: now + lifetime });
    }
}

async fn rotate(host: Host) {
    let now = host.lock().now();
    if let Ok(directory) = NodeDirectory::open_files(Box::new(host.clone())) {
        // An operator whose command fails may never repeat it.
        let _ = begin_rotation(&host, &directory, now).await;
    }
}

/// Marks the condemned nodes as leaving, and empties the stores of those that have no PD member.
async fn remove(host: Host) {
    let condemned: Vec<(usize, NodeId)> = {
        let world = host.lock();
        let machines = world.machines.iter().enumerate().filter(|(_, machine)| machine.is_condemned);
        machines.filter_map(|(index, machine)| Some((index, machine.id?))).collect()
    };
    let leave = |registry: &mut Registry| -> Result<()> {
        for node in &mut registry.nodes {
            node.is_leaving |= condemned.iter().any(|(_, id)| *id == node.id);
        }
        Ok(())
    };
    if records::update(&host, &[], &leave).await.is_ok() {
        let mut world = host.lock();
        for (machine, _) in &condemned {
            if world.roster.iter().all(|seat| seat.machine != *machine)
                && let Some(store) = &mut world.machines[*machine].store
            {
                store.state = StoreState::Tombstone;
            }
        }
    }
}

struct Run {
    world: Shared,
    /// One process for each machine, followed by the operator's commands.
    tasks: Vec<Option<LocalBoxFuture<'static, ()>>>,
    was_rebuilt: bool,
}

impl Run {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let world = World::new(seed, bug);
        let (first, now) = (Host { world: world.clone(), machine: 0 }, world.lock().now());
        world.lock().machines[0].is_running = true;
        NodeDirectory::create_files(Box::new(first), &profile(0), CERTIFICATE_LIFETIME, now).unwrap();
        world.lock().reset_pd(0, "pd".to_owned());
        world.lock().has_faults = true;
        let mut run = Self { world, tasks: (0..MACHINES + 2).map(|_| None).collect(), was_rebuilt: false };
        run.start(0);
        run
    }

    fn host(&self, machine: usize) -> Host {
        Host { world: self.world.clone(), machine }
    }

    fn below(&self, bound: usize) -> usize {
        self.world.lock().random.random_range(0..bound)
    }

    fn start(&mut self, machine: usize) {
        if self.tasks[machine].is_none() && !self.world.lock().machines[machine].is_lost {
            self.world.lock().machines[machine].is_running = true;
            self.tasks[machine] = Some(Box::pin(serve(self.host(machine))));
        }
    }

    fn kill(&mut self, machine: usize) {
        self.tasks[machine] = None;
        self.world.lock().kill(machine);
    }

    fn command(&mut self, command: fn(Host) -> LocalBoxFuture<'static, ()>) {
        let usable = self.world.lock().usable();
        let free = (MACHINES..self.tasks.len()).find(|slot| self.tasks[*slot].is_none());
        if let Some(slot) = free.filter(|_| !usable.is_empty()) {
            let host = self.host(usable[self.below(usable.len())]);
            self.tasks[slot] = Some(command(host));
        }
    }

    fn step(&mut self) {
        self.world.lock().clock.advance_micros(STEP_MICROS);
        let busy: Vec<_> = (0..self.tasks.len()).filter(|slot| self.tasks[*slot].is_some()).collect();
        if busy.is_empty() {
            return;
        }
        let slot = busy[self.below(busy.len())];
        let task = self.tasks[slot].as_mut().expect("it is busy");
        let is_finished = task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        if slot < MACHINES && (is_finished || !self.world.lock().machines[slot].is_running) {
            self.kill(slot);
        } else if is_finished {
            self.tasks[slot] = None;
        }
    }

    /// Runs a command to its end, interleaved with the nodes.
    fn finish<T>(&mut self, command: impl Future<Output = Result<T>>) -> T {
        let mut command = std::pin::pin!(command);
        loop {
            if let Poll::Ready(result) = command.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                return result.unwrap();
            }
            self.step();
        }
    }

    fn disturb(&mut self) {
        let machine = self.below(MACHINES);
        match self.below(100) {
            // Several at once, so that they compete for the uses of a token.
            0..40 => (machine..MACHINES).chain([0]).for_each(|machine| self.start(machine)),
            40..50 => (0..machine).for_each(|machine| self.start(machine)),
            50..60 => self.kill(machine),
            60..68 => self.command(|host| Box::pin(issue_token(host))),
            68..70 => self.command(|host| Box::pin(rotate(host))),
            70..85 => self.command(|host| Box::pin(remove(host))),
            85..87 => self.world.lock().condemn(machine),
            87..88 => {
                if self.world.lock().lose(machine) {
                    self.kill(machine);
                }
            }
            88..92 => self.world.lock().clock.advance_micros(6 * MINUTE_MICROS),
            92..94 if !self.was_rebuilt => {
                (0..MACHINES).for_each(|machine| self.kill(machine));
                let hours = [13, 25][self.below(2)];
                self.world.lock().clock.advance_micros(hours * 60 * MINUTE_MICROS);
            }
            94 => self.rebuild_pd(machine),
            95..97 => {
                let mut world = self.world.lock();
                if let Some(real) = world.tokens.last().map(|issued| issued.token.clone()) {
                    let token = Token::generate(real.addresses().to_vec(), real.authority()).unwrap();
                    let expires_at = world.now();
                    world.tokens.push(Issued { token, uses: 0, expires_at });
                }
            }
            _ => self.world.lock().leader = None,
        }
    }

    /// Loses all of PD, and starts an empty one on a machine that need not have been a member.
    fn rebuild_pd(&mut self, machine: usize) {
        if !self.world.lock().can_rebuild_on(machine) {
            return;
        }
        let member = NodeDirectory::open_files(Box::new(self.host(machine))).unwrap().member_name();
        self.tasks.fill_with(|| None);
        (0..MACHINES).for_each(|machine| self.kill(machine));
        self.world.lock().reset_pd(machine, member);
        self.world.lock().count("PD rebuilt");
        self.was_rebuilt = true;
    }

    /// Without faults, and with the dead nodes removed, the cluster must reach its intended state.
    fn settle(&mut self) {
        self.world.lock().has_faults = false;
        for machine in 0..MACHINES {
            let mut world = self.world.lock();
            let state = &mut world.machines[machine];
            state.is_lost |= !state.has_joined();
            state.is_condemned |= state.is_lost;
            let is_lost = state.is_lost;
            drop(world);
            if is_lost {
                self.kill(machine);
            }
        }
        let mut difference = None;
        for step in 0..CALM_STEPS_MAX {
            if step % 200 == 0 {
                difference = checks::difference_from_goal(&self.world.lock());
                if difference.is_none() {
                    return;
                }
                (0..MACHINES).for_each(|machine| self.start(machine));
                self.command(|host| Box::pin(remove(host)));
            }
            self.step();
        }
        self.world.lock().report(&format!("the cluster does not settle: {difference:?}"));
    }
}

/// Returns how often notable events occurred, or the first violation.
fn run(seed: u64, bug: Option<Bug>) -> Result<BTreeMap<&'static str, usize>, String> {
    let mut run = Run::new(seed, bug);
    for _ in 0..FAULTY_STEPS {
        if run.below(50) == 0 {
            run.disturb();
        }
        run.step();
        if let Some(violation) = run.world.lock().violation.clone() {
            return Err(violation);
        }
    }
    run.settle();
    (0..MACHINES).for_each(|machine| run.kill(machine));
    let world = run.world.lock();
    world.violation.clone().map_or(Ok(world.counts.clone()), Err)
}

#[test]
fn joins_crashes_expiry_and_removals_keep_the_invariants() {
    let seeds = std::env::var("CLUSTER_MODEL_SEEDS").map_or(10, |count| count.parse().unwrap());
    let mut counts = BTreeMap::new();
    for seed in 0..seeds {
        for (event, count) in run(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")) {
            *counts.entry(event).or_insert(0) += count;
        }
    }
    let expected = [
        "wrong token",
        "expired token",
        "used token",
        "join resumed",
        "expired certificate renewed",
        "authority dropped",
        "member removed",
        "removed node stopped",
        "PD rebuilt",
    ];
    println!("{counts:?}");
    assert!(expected.iter().all(|event| counts.contains_key(event)), "an event never occurred");
}

#[test]
fn planted_bugs_are_found() {
    for (bug, symptom) in [
        (Bug::SwapIgnoresRevision, "a token admitted too many nodes"),
        (Bug::KeyIsNotDurable, "a retry is another node"),
        (Bug::AuthoritiesAreNotWritten, "does not trust the issuer"),
    ] {
        let is_found = |seed| run(seed, Some(bug)).is_err_and(|violation| violation.contains(symptom));
        assert!((0..30).any(is_found), "{bug:?} was not found");
    }
}

#[test]
fn a_member_that_lost_its_data_is_replaced() {
    let mut run = Run::new(0, None);
    run.world.lock().has_faults = false;
    for _ in 0..30 {
        run.command(|host| Box::pin(issue_token(host)));
        (0..3).for_each(|machine| run.start(machine));
        (0..100).for_each(|_| run.step());
        assert_eq!(run.world.lock().violation, None);
    }
    run.settle();
    run.kill(1);
    run.world.lock().machines[1].pd = PdData::None;
    run.settle();
    let world = run.world.lock();
    assert_eq!((&world.violation, world.counts.get("member removed")), (&None, Some(&1)));
}

#[test]
fn a_running_node_whose_store_was_drained_gives_up_its_vote() {
    let mut run = Run::new(0, None);
    run.world.lock().has_faults = false;
    for _ in 0..30 {
        run.command(|host| Box::pin(issue_token(host)));
        (0..3).for_each(|machine| run.start(machine));
        (0..100).for_each(|_| run.step());
    }
    run.settle();
    run.world.lock().machines[1].store.as_mut().unwrap().state = StoreState::Tombstone;
    (0..10_000).for_each(|_| run.step());
    let world = run.world.lock();
    assert!(world.is_denied(&world.machines[1]) && world.roster.iter().all(|seat| seat.machine != 1));
}

#[test]
fn a_removal_during_a_rotation_causes_another() {
    let mut run = Run::new(0, None);
    run.world.lock().has_faults = false;
    (0..200).for_each(|_| run.step());
    let host = run.host(0);
    let (directory, now) = (NodeDirectory::open_files(Box::new(host.clone())).unwrap(), host.lock().now());
    let (mut stopped, removed) = (Node::new(b"stopped", profile(1)), Node::new(b"removed", profile(2)));
    // An earlier rotation waits in its last step for a node that still trusts two authorities.
    stopped.report.trusts = vec![Fingerprint::of(b"old"), Fingerprint::of(b"new")];
    let add = |registry: &mut Registry| -> Result<()> {
        registry.nodes.extend([stopped.clone(), removed.clone()]);
        Ok(())
    };
    let exposed = run.finish(records::update(&host, &[], &add)).trust.fingerprints();

    run.finish(create_token(&host, now, CERTIFICATE_LIFETIME, 1));
    let registry = run.finish(begin_rotation(&host, &directory, now));
    assert!(registry.tokens.is_empty());
    assert_eq!(registry.trust.fingerprints(), exposed, "without a removal, the command only waits");

    let deny = |registry: &mut Registry| -> Result<()> {
        registry.deny(removed.id, removed.member.clone());
        Ok(())
    };
    run.finish(records::update(&host, &[], &deny));
    run.finish(begin_rotation(&host, &directory, now));
    let step = run.finish(continue_rotation(&host, &directory, now)).unwrap();
    assert_eq!((step.number, step.is_exposed), (3, true));

    // The stopped node has no agent that could take part in the next rotation.
    let forget = |registry: &mut Registry| -> Result<()> {
        registry.nodes.retain(|node| node.id != stopped.id);
        Ok(())
    };
    run.finish(records::update(&host, &[], &forget));
    assert!((0..2_000).any(|_| run.finish(continue_rotation(&host, &directory, now)).is_none()));
    let trust = run.finish(records::load(&host)).registry.trust;
    assert!(trust.settled().is_some_and(|authority| !exposed.contains(&authority)));
    assert!(!run.finish(records::update(&host, &[], &deny)).trust.is_exposed, "a restored denial is not new");
    assert_eq!(run.world.lock().violation, None);
}
