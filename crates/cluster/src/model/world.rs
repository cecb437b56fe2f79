//! The model's PD, network and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_rpc::internal::Door;
use tidewater_trust::internal::{Bundle, Certificate, Fingerprint, NodeId, NodeKey, Token};
use tidewater_types::clock::ManualClock;

use super::checks;
use crate::enrollment::Enrollment;
use crate::error::{ClusterError, Result};
use crate::files::{AUTHORITIES, Files, NODE_CERTIFICATE, NODE_FILE, NODE_KEY, PD_DIRECTORY};
use crate::link::{Doors, Link, Seat, Store, Write};

pub(super) const MACHINES: usize = 7;
const LEASE: Duration = Duration::from_secs(10);

pub(super) type Shared = Arc<Mutex<World>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bug {
    SwapIgnoresRevision,
    KeyIsNotDurable,
    AuthoritiesAreNotWritten,
}

pub(super) struct World {
    pub(super) random: SmallRng,
    pub(super) clock: Arc<ManualClock>,
    pub(super) has_faults: bool,
    bug: Option<Bug>,
    pub(super) machines: Vec<Machine>,
    pub(super) keys: BTreeMap<String, (i64, Vec<u8>)>,
    revision: i64,
    leases: BTreeMap<NodeId, SystemTime>,
    pub(super) roster: Vec<Member>,
    pub(super) leader: Option<usize>,
    pub(super) tokens: Vec<Issued>,
    /// Every node that has been in the registry, and the index of its token.
    pub(super) admitted: BTreeMap<NodeId, Option<usize>>,
    /// The denials that the current PD has recorded.
    pub(super) denied: BTreeSet<NodeId>,
    pub(super) counts: BTreeMap<&'static str, usize>,
    pub(super) violation: Option<String>,
}

#[derive(Default)]
pub(super) struct Machine {
    pub(super) files: BTreeMap<String, Vec<u8>>,
    /// Parsed from the files.
    pub(super) id: Option<NodeId>,
    pub(super) certificate: Option<Certificate>,
    pub(super) authorities: Vec<Certificate>,
    pub(super) pd: PdData,
    pub(super) store: Option<Store>,
    pub(super) is_running: bool,
    /// It never starts again.
    pub(super) is_lost: bool,
    /// The operator wants it removed.
    pub(super) is_condemned: bool,
    /// The token of its latest attempt to join, and when that began.
    pub(super) attempt: Option<(usize, SystemTime)>,
    pub(super) door: Option<Arc<Enrollment>>,
    pub(super) denies: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PdData {
    #[default]
    None,
    Empty,
    Joined,
}

pub(super) struct Member {
    name: String,
    pub(super) machine: usize,
    pub(super) has_run: bool,
}

pub(super) struct Issued {
    pub(super) token: Token,
    pub(super) uses: usize,
    pub(super) expires_at: SystemTime,
}

pub(super) fn address(machine: usize) -> String {
    format!("m{machine}:2379")
}

/// Lets the scheduler run another task.
pub(super) async fn pause() {
    let mut has_paused = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_paused, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn unavailable() -> ClusterError {
    ClusterError::Unavailable("injected".to_owned())
}

impl Machine {
    pub(super) fn has_joined(&self) -> bool {
        self.files.contains_key(NODE_FILE)
    }

    pub(super) fn trusts_issuer_of(&self, other: &Self) -> bool {
        let is_issuer = |authority| other.certificate.as_ref().is_some_and(|own| own.names_issuer(authority));
        self.authorities.iter().any(is_issuer)
    }

    pub(super) fn is_valid_at(&self, time: SystemTime) -> bool {
        self.certificate.as_ref().is_some_and(|certificate| certificate.expires_at() >= time)
    }
}

impl World {
    pub(super) fn new(seed: u64, bug: Option<Bug>) -> Shared {
        Arc::new(Mutex::new(Self {
            random: SmallRng::seed_from_u64(seed),
            clock: Arc::new(ManualClock::new(1_800_000_000_000_000)),
            has_faults: false,
            bug,
            machines: (0..MACHINES).map(|_| Machine::default()).collect(),
            keys: BTreeMap::new(),
            revision: 0,
            leases: BTreeMap::new(),
            roster: Vec::new(),
            leader: None,
            tokens: Vec::new(),
            admitted: BTreeMap::new(),
            denied: BTreeSet::new(),
            counts: BTreeMap::new(),
            violation: None,
        }))
    }

    pub(super) fn now(&self) -> SystemTime {
        crate::registry::now(&*self.clock)
    }

    pub(super) fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub(super) fn report(&mut self, violation: &str) {
        self.violation.get_or_insert_with(|| violation.to_owned());
    }

    fn fails(&mut self, one_in: u32) -> bool {
        self.has_faults && self.random.random_range(0..one_in) == 0
    }

    /// The machines that have joined and are meant to stay.
    pub(super) fn staying(&self) -> Vec<usize> {
        let stays = |machine: &Machine| machine.has_joined() && !machine.is_condemned && !machine.is_lost;
        (0..MACHINES).filter(|index| stays(&self.machines[*index])).collect()
    }

    pub(super) fn usable(&self) -> Vec<usize> {
        self.staying().into_iter().filter(|index| self.machines[*index].is_running).collect()
    }

    /// Usually repeats an attempt whose outcome is unknown, and otherwise takes one of the latest tokens.
    pub(super) fn pick_token(&mut self, machine: usize) -> Option<Token> {
        let latest = self.tokens.len().checked_sub(1)?.saturating_sub(self.random.random_range(0..2));
        let state = &self.machines[machine];
        let index = match state.id.and_then(|id| self.admitted.get(&id)) {
            Some(&Some(earlier)) => {
                self.count("join resumed");
                earlier
            }
            _ => latest,
        };
        self.machines[machine].attempt = Some((index, self.now()));
        Some(self.tokens[index].token.clone())
    }

    pub(super) fn kill(&mut self, machine: usize) {
        let state = &mut self.machines[machine];
        (state.is_running, state.door) = (false, None);
        state.denies.clear();
        if self.bug == Some(Bug::KeyIsNotDurable) && !state.has_joined() {
            state.files.remove(NODE_KEY);
        }
    }

    pub(super) fn condemn(&mut self, machine: usize) {
        let staying = self.staying();
        self.machines[machine].is_condemned |= staying.len() > 2 && staying.contains(&machine);
    }

    /// Loses a machine for good, unless that could cost PD its majority.
    pub(super) fn lose(&mut self, machine: usize) -> bool {
        let is_safe = self.roster.iter().filter(|member| member.has_run).count() >= 3
            && self.staying().len() > 2
            && self.machines.iter().all(|machine| !machine.is_lost);
        self.machines[machine].is_lost |= is_safe;
        is_safe
    }

    /// A rebuilt PD needs valid certificates, and learns of stopped nodes only from its own node's directory.
    pub(super) fn can_rebuild_on(&self, machine: usize) -> bool {
        let later = self.now() + Duration::from_secs(6 * 60 * 60);
        let copy = self.machines[machine].files.get(NODE_FILE).map(|bytes| String::from_utf8_lossy(bytes));
        let is_known = |id: &NodeId| copy.as_ref().is_some_and(|copy| copy.contains(&id.to_string()));
        let mut joined = self.machines.iter().filter(|machine| machine.has_joined() && !machine.is_lost);
        self.staying().contains(&machine)
            && self.admitted.keys().all(is_known)
            && joined.all(|machine| machine.is_valid_at(later) || self.is_denied(machine))
    }

    pub(super) fn is_denied(&self, machine: &Machine) -> bool {
        machine.id.is_some_and(|id| self.denied.contains(&id))
    }

    pub(super) fn reset_pd(&mut self, machine: usize, name: String) {
        self.keys.clear();
        self.leases.clear();
        self.denied.clear();
        self.roster = vec![Member { name, machine, has_run: true }];
        self.machines[machine].pd = PdData::Joined;
    }

    fn is_serving(&self, machine: usize) -> bool {
        let state = &self.machines[machine];
        let is_listed = self.roster.iter().any(|member| member.machine == machine);
        is_listed && state.is_running && state.pd == PdData::Joined && state.is_valid_at(self.now())
    }

    fn has_majority_without(&self, absent: Option<usize>) -> bool {
        let voters = self.roster.iter().filter(|member| member.has_run && Some(member.machine) != absent);
        voters.clone().filter(|member| self.is_serving(member.machine)).count() * 2 > voters.count()
    }

    /// Elects a leader if necessary, and performs the TLS handshake with it.
    fn reaches_pd(&mut self, machine: usize) -> bool {
        if !self.has_majority_without(None) {
            return false;
        }
        if self.leader.is_none_or(|leader| !self.is_serving(leader)) {
            let voters = self.roster.iter().filter(|member| member.has_run).map(|member| member.machine);
            let serving: Vec<_> = voters.filter(|machine| self.is_serving(*machine)).collect();
            self.leader = Some(serving[self.random.random_range(0..serving.len())]);
        }
        let (client, server) = (&self.machines[machine], &self.machines[self.leader.expect("elected")]);
        client.is_running
            && client.is_valid_at(self.now())
            && client.trusts_issuer_of(server)
            && server.trusts_issuer_of(client)
            && client.id.is_some_and(|id| !server.denies.contains(&id))
    }

    /// Advances the machine's member by one step. Returns true if the member has learned of its removal.
    pub(super) fn run_member(&mut self, machine: usize, name: &str, is_wanted: bool) -> bool {
        if self.machines[machine].pd == PdData::None && is_wanted {
            self.machines[machine].pd = PdData::Empty;
        }
        if !self.reaches_pd(machine) {
            return false;
        }
        let seat = self.roster.iter().position(|member| member.machine == machine);
        match (self.machines[machine].pd, seat) {
            (PdData::None, _) => {}
            (PdData::Empty, None) => {
                self.roster.push(Member { name: name.to_owned(), machine, has_run: false })
            }
            (PdData::Empty, Some(seat)) if self.roster[seat].has_run => {}
            (PdData::Empty, Some(_)) => self.machines[machine].pd = PdData::Joined,
            (PdData::Joined, Some(seat)) => self.roster[seat].has_run = true,
            (PdData::Joined, None) => {
                self.machines[machine].pd = PdData::None;
                return true;
            }
        }
        false
    }

    pub(super) fn delete_member(&mut self, machine: usize) {
        let has_vote = self.roster.iter().any(|member| member.machine == machine && member.has_run);
        if std::mem::take(&mut self.machines[machine].pd) == PdData::Joined && has_vote {
            self.report("a voting member was deleted");
        }
    }

    fn store_file(&mut self, machine: usize, name: &str, bytes: &[u8]) {
        let (now, bug) = (self.now(), self.bug);
        let state = &mut self.machines[machine];
        let has_expired = state.has_joined() && !state.is_valid_at(now);
        match name {
            AUTHORITIES if bug == Some(Bug::AuthoritiesAreNotWritten) && state.has_joined() => return,
            AUTHORITIES => state.authorities = Bundle::from_pem(bytes).unwrap().certificates().to_vec(),
            NODE_CERTIFICATE => state.certificate = Some(Certificate::from_pem(bytes).unwrap()),
            NODE_KEY => state.id = Some(NodeId::of(NodeKey::from_pem(bytes).unwrap().public_key())),
            _ => {}
        }
        state.files.insert(name.to_owned(), bytes.to_vec());
        if name == NODE_CERTIFICATE && has_expired {
            self.count("expired certificate renewed");
        }
        checks::check_directories(self);
    }
}

/// The world as one machine sees it.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) world: Shared,
    pub(super) machine: usize,
}

impl Host {
    pub(super) fn lock(&self) -> MutexGuard<'_, World> {
        self.world.lock()
    }

    /// The request or its response may be lost.
    async fn call<T>(&self, effect: impl FnOnce(&mut World) -> Result<T>) -> Result<T> {
        pause().await;
        let mut world = self.lock();
        if !world.reaches_pd(self.machine) || world.fails(100) {
            return Err(unavailable());
        }
        let result = effect(&mut world);
        if world.fails(100) { Err(unavailable()) } else { result }
    }

    /// The process may be killed before or after the change.
    fn change_file(&self, change: impl FnOnce(&mut World)) -> io::Result<()> {
        let mut world = self.lock();
        if world.machines[self.machine].is_running && !world.fails(30) {
            change(&mut world);
            if !world.fails(30) {
                return Ok(());
            }
        }
        world.machines[self.machine].is_running = false;
        Err(io::Error::other("killed"))
    }
}

impl Files for Host {
    fn root(&self) -> &Path {
        Path::new("model")
    }

    fn is_encrypted(&self) -> io::Result<bool> {
        Ok(false)
    }

    fn exists(&self, name: &str) -> io::Result<bool> {
        let world = self.lock();
        let machine = &world.machines[self.machine];
        Ok(if name == PD_DIRECTORY { machine.pd != PdData::None } else { machine.files.contains_key(name) })
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        Ok(self.lock().machines[self.machine].files[name].clone())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.change_file(|world| world.store_file(self.machine, name, bytes))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.change_file(|world| drop(world.machines[self.machine].files.remove(name)))
    }
}

#[async_trait]
impl Link for Host {
    async fn get(&self, key: &str) -> Result<Option<(i64, Vec<u8>)>> {
        self.call(|world| Ok(world.keys.get(key).cloned())).await
    }

    async fn swap(&self, key: &str, revision: i64, writes: Vec<Write>) -> Result<bool> {
        self.call(|world| {
            let current = world.keys.get(key).map_or(0, |(revision, _)| *revision);
            if current != revision && world.bug != Some(Bug::SwapIgnoresRevision) {
                return Ok(false);
            }
            world.revision += 1;
            for (key, value) in writes {
                if let Some(value) = value {
                    world.keys.insert(key, (world.revision, value));
                } else if world.keys.remove(&key).is_some() {
                    world.count("authority dropped");
                }
            }
            checks::check_records(world);
            Ok(true)
        })
        .await
    }

    async fn announce(&self) -> Result<()> {
        self.call(|world| {
            let (id, until) = (world.machines[self.machine].id.expect("it has joined"), world.now() + LEASE);
            world.leases.insert(id, until);
            Ok(())
        })
        .await
    }

    async fn live_nodes(&self) -> Result<BTreeSet<NodeId>> {
        self.call(|world| {
            let now = world.now();
            Ok(world.leases.iter().filter(|(_, until)| **until > now).map(|(id, _)| *id).collect())
        })
        .await
    }

    async fn roster(&self) -> Result<Vec<Seat>> {
        self.call(|world| {
            let seat = |member: &Member| Seat {
                name: member.name.clone(),
                has_run: member.has_run,
                is_silent: !world.is_serving(member.machine),
                is_leader: world.leader == Some(member.machine),
            };
            Ok(world.roster.iter().map(seat).collect())
        })
        .await
    }

    async fn remove_member(&self, name: &str) -> Result<()> {
        self.call(|world| {
            let seat = world.roster.iter().position(|member| member.name == name);
            let seat = seat.filter(|seat| world.has_majority_without(Some(world.roster[*seat].machine)));
            world.roster.remove(seat.ok_or_else(|| ClusterError::Rejected("no majority".to_owned()))?);
            world.count("member removed");
            Ok(())
        })
        .await
    }

    async fn stores(&self) -> Result<Vec<Store>> {
        self.call(|world| Ok(world.machines.iter().filter_map(|machine| machine.store.clone()).collect()))
            .await
    }

    fn deny(&self, nodes: &[NodeId]) -> Result<()> {
        self.lock().machines[self.machine].denies.extend(nodes);
        Ok(())
    }
}

#[async_trait]
impl Doors for Host {
    async fn knock(&self, at: &str, trusted: &[Fingerprint], request: &[u8], _: Duration) -> Result<Vec<u8>> {
        pause().await;
        let door = {
            let world = self.lock();
            let server = (0..MACHINES).find(|machine| address(*machine) == at).ok_or_else(unavailable)?;
            let server = &world.machines[server];
            let is_open = server.pd != PdData::None && server.is_valid_at(world.now());
            let door = server.door.clone().filter(|_| is_open).ok_or_else(unavailable)?;
            let certificate = server.certificate.as_ref().expect("it is valid");
            let mut issuers =
                server.authorities.iter().filter(|authority| certificate.names_issuer(authority));
            if !issuers.any(|issuer| trusted.contains(&issuer.fingerprint())) {
                return Err(ClusterError::ForeignToken(at.to_owned()));
            }
            door
        };
        let response = door.answer(([127, 0, 0, 1], 0).into(), request.to_vec()).await;
        pause().await;
        if self.lock().fails(10) { Err(unavailable()) } else { Ok(response) }
    }
}
