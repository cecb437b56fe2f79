//! Stores that crash, and the wires between them and their callers.

#[cfg(test)]
pub(crate) mod offline;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tidewater_codec::Key;
use tidewater_kv::internal::open_node;
use tidewater_kv::{Node, NodeConfig, RaftSettings};
use tidewater_mpp::{MppConfig, MppStore};
use tidewater_proto::{
    COMMAND_NAMES, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, command_index,
    store_commands,
};
use tidewater_raft::{RaftConfig, Spools};
use tidewater_txn::fault::{Faults, FaultyConnector};
use tidewater_types::internal::Shortcuts;

use crate::Options;
use crate::clock::SimClock;
use crate::columnar::Columnar;
use crate::disk::{Disk, Trouble};
use crate::engine::SimEngine;
use crate::gate::Gate;
use crate::life::{Death, Life};
use crate::log::{LogFlaw, SimLog};
use crate::network::{Network, Place};
use crate::nodes::pd_route;
use crate::pd::Pds;
use crate::range_lock;
use crate::sabotage::{Meddler, Sabotage, ScenarioMeddler};

/// How often stores report, and so get orders to move regions.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Replicas that are equal must never be found to differ, whatever happens meanwhile.
const CONSISTENCY_INTERVAL: Duration = Duration::from_secs(2);
/// How long clients wait for an answer: a leader that is cut off has none for a write.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_millis(1_500);
const REGION_KEYS_MAX: u64 = 40;
pub(crate) const SQL_REGION_KEYS_MAX: u64 = 400;
const REOPEN_PAUSE: Duration = Duration::from_millis(50);
/// How often stores look whether there is garbage that nobody needs. Only SQL nodes say so.
pub(crate) const GC_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The machine a store runs on.
pub(crate) struct StoreHost {
    place: Place,
    clock: Arc<SimClock>,
    disk: Arc<Disk>,
    state: Mutex<State>,
}

struct State {
    engine: Arc<SimEngine>,
    log: Arc<SimLog>,
    /// Snapshots that were received. Their pieces are synced one by one, as it were.
    spools: Arc<Spools>,
    /// Counts starts and crashes, so that a start that was overtaken by a crash knows.
    generation: u64,
    running: Option<Running>,
    /// How many disks were lost here with all that was on them. Each time another store began, which needs an address
    /// of its own.
    disks_lost: usize,
}

struct Running {
    node: Option<Arc<Node>>,
    /// Receives the requests in place of `node` in runs with columnar replicas.
    mpp: Option<Arc<MppStore>>,
    life: Life,
    death: Death,
}

/// What all stores have in common.
pub(crate) struct Stores {
    pub(crate) hosts: Vec<Arc<StoreHost>>,
    pub(crate) pds: Arc<Pds>,
    pub(crate) network: Arc<Network>,
    pub(crate) faults: Faults,
    pub(crate) seed: u64,
    /// Of the stores and their clients.
    pub(crate) shortcuts: Shortcuts,
    sabotage: Option<Sabotage>,
    meddler: Meddler,
    pub(crate) scenario_meddler: ScenarioMeddler,
    pub(crate) gate: Gate,
    /// The ranges of dropped tables whose destruction has begun. It goes from store to store, not through Raft.
    pub(crate) destroyed: Mutex<Vec<Range<Bytes>>>,
    pub(crate) replicated: bool,
    is_sql: bool,
    pub(crate) columnar: Option<Columnar>,
}

fn log_flaw(sabotage: Option<Sabotage>) -> Option<LogFlaw> {
    match sabotage {
        Some(Sabotage::ForgetLogSync) => Some(LogFlaw::ForgetsSync),
        Some(Sabotage::SwallowErrors) => Some(LogFlaw::SwallowsErrors),
        _ => None,
    }
}

impl Stores {
    pub(crate) fn new(
        count: usize,
        pds: Arc<Pds>,
        faults: Faults,
        options: &Options,
        shortcuts: Shortcuts,
    ) -> Arc<Self> {
        let Options { seed, sabotage, replicated, .. } = *options;
        let columnar = Columnar::of(options);
        let count = count + columnar.map_or(0, |columnar| columnar.labeled_stores);
        let mut clocks = SmallRng::seed_from_u64(seed ^ 0xc10c);
        let mut host = |index: usize| {
            let disk = Disk::new(seed ^ (index as u64 + 1) << 44);
            let state = Mutex::new(State::new(disk.clone(), sabotage));
            let clock = Arc::new(SimClock::new(&mut clocks));
            Arc::new(StoreHost { place: Place::Store(index), clock, disk, state })
        };
        Arc::new(Self {
            hosts: (0..count).map(&mut host).collect(),
            network: pds.network.clone(),
            pds,
            faults,
            seed,
            shortcuts,
            sabotage,
            meddler: Meddler::new(sabotage),
            scenario_meddler: ScenarioMeddler::default(),
            gate: Gate::default(),
            destroyed: Mutex::default(),
            replicated,
            is_sql: options.workload.is_sql(),
            columnar,
        })
    }

    fn node_config(&self, index: usize, log: Arc<SimLog>, spools: Arc<Spools>) -> NodeConfig {
        // A few versions fill a region; what SQL nodes keep of themselves fills more than one.
        let (region_keys_max, bootstrap_split_keys) = match self.is_sql {
            true => (SQL_REGION_KEYS_MAX, Vec::new()),
            false => (REGION_KEYS_MAX, vec![Key::new(*b"k2"), Key::new(*b"k4")]),
        };
        let host = &self.hosts[index];
        // Logs lose their front all the time, so that members that were away get snapshots over what they have.
        let times = RaftConfig { log_entries_max: 60, log_entries_kept: 10, ..RaftConfig::default() };
        let config = host.clock.raft_times(times);
        // Tiny, so that most snapshots need several writes.
        let raft = RaftSettings { spools, config, install_bytes_max: 300, ..RaftSettings::new(log) };
        let is_labeled =
            self.columnar.is_some_and(|columnar| index + columnar.labeled_stores >= self.hosts.len());
        NodeConfig {
            labels: is_labeled.then(|| ("engine".to_owned(), "columnar".to_owned())).into_iter().collect(),
            raft: self.replicated.then_some(raft),
            address: host.address(),
            heartbeat_interval: HEARTBEAT_INTERVAL,
            gc_poll_interval: self.is_sql.then_some(GC_POLL_INTERVAL),
            raw_sweep_interval: None,
            region_keys_max,
            region_keys_split: region_keys_max / 2,
            clock: host.clock.clone(),
            bootstrap_split_keys,
            column_cache_segment_rows: self.columnar.map_or(4, |columnar| columnar.segment_rows),
            // Where something is broken on purpose, mending it would keep it from being found. Every other seed lets
            // groups sleep.
            consistency_check_interval: (self.sabotage.is_none() && self.seed.is_multiple_of(2))
                .then_some(CONSISTENCY_INTERVAL),
            flaws: Sabotage::flaws(self.sabotage),
            ..NodeConfig::default()
        }
    }

    /// Starts a store, however often that takes, unless it crashes meanwhile.
    pub(crate) async fn start(self: &Arc<Self>, index: usize, generation: u64) {
        let place = self.hosts[index].place;
        loop {
            let (life, death) = Life::begin();
            let (engine, log, spools) = {
                let mut state = self.hosts[index].state.lock();
                if state.generation != generation {
                    return;
                }
                state.running = Some(Running { node: None, mpp: None, life: life.clone(), death });
                (state.engine.clone(), state.log.clone(), state.spools.clone())
            };
            let config = self.node_config(index, log, spools);
            let pd = pd_route(self, place, &life);
            let peers = Arc::new(FaultyConnector::new(
                self.wire(place, Some(life.clone())),
                self.faults.clone(),
                self.seed ^ (generation << 8) ^ index as u64,
            ));
            let in_cluster = (self.hosts.len() > 1).then(|| peers.clone() as Arc<dyn StoreConnector>);
            let opening = open_node(config, engine, pd.clone(), in_cluster, self.shortcuts);
            let opened = tokio::select! {
                biased;
                () = life.ended() => return,
                opened = opening => opened,
            };
            match opened {
                Ok(node) => {
                    self.network.nodes.report_requests(index, &node, self.pds.clone());
                    let mut config = MppConfig::new(self.hosts[index].address());
                    config.shortcuts = self.shortcuts;
                    let mpp = self.columnar.map(|_| MppStore::new(node.clone(), pd, Some(peers), config));
                    let mut state = self.hosts[index].state.lock();
                    if state.generation == generation
                        && let Some(running) = &mut state.running
                    {
                        (running.node, running.mpp) = (Some(node), mpp);
                    }
                    return;
                }
                Err(error) => self.network.journal.note(format_args!("{place} does not open: {error}")),
            }
            tokio::time::sleep(REOPEN_PAUSE).await;
        }
    }

    /// Power fails: what was not synced is gone, and so is everything under way. Returns what to start it again with.
    fn crash(&self, index: usize) -> u64 {
        let mut state = self.hosts[index].state.lock();
        state.generation += 1;
        if let Some(running) = state.running.take() {
            running.death.strike();
            if let Some(node) = running.node {
                // The dead process has nothing to say; this ends its tasks.
                tokio::spawn(async move { node.close().await });
            }
        }
        state.log = state.log.crash();
        state.spools = state.spools.survivor();
        state.engine = state.engine.crash();
        state.generation
    }

    /// Power fails, and comes back after a while.
    pub(crate) fn crash_for(self: &Arc<Self>, index: usize, pause: Duration) {
        self.network.journal.note(format_args!("{} loses power for {pause:?}", self.hosts[index].place));
        let (stores, generation) = (self.clone(), self.crash(index));
        self.network.nodes.crash_with(Place::Store(index), pause);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            stores.start(index, generation).await;
        });
    }

    /// Likewise, for so long that others may have taken the store's place. If nobody counts on what it has by then,
    /// that is gone, and another store begins on this machine.
    pub(crate) fn lose_for(self: &Arc<Self>, index: usize, pause: Duration) {
        let place = self.hosts[index].place;
        self.network.journal.note(format_args!("{place} is away for {pause:?}"));
        let store_id = self.node(index).map(|node| node.store_id());
        let (stores, generation) = (self.clone(), self.crash(index));
        self.network.nodes.crash_with(place, pause);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            if store_id.is_some_and(|store_id| !stores.is_counted_on(store_id)) {
                let mut state = stores.hosts[index].state.lock();
                if state.generation == generation {
                    stores.network.journal.note(format_args!("{place} comes back as another store"));
                    let empty = State::new(stores.hosts[index].disk.clone(), stores.sabotage);
                    *state = State { generation, disks_lost: state.disks_lost + 1, ..empty };
                }
            }
            stores.start(index, generation).await;
        });
    }

    /// Whether a region has a peer there, or may have one.
    fn is_counted_on(&self, store_id: u64) -> bool {
        self.pds.driver().is_none_or(|driver| {
            let regions = driver.regions(&[], &[], usize::MAX);
            regions.is_empty()
                || regions.iter().any(|region| region.peers.iter().any(|peer| peer.store_id == store_id))
        })
    }

    /// Power fails right after so many more writes of the store.
    pub(crate) fn crash_after(self: &Arc<Self>, index: usize, writes: u64, pause: Duration) {
        let stores = self.clone();
        self.set_trap(index, writes, Box::new(move || stores.crash_for(index, pause)));
    }

    /// Has something happen right after so many more writes of a store.
    pub(crate) fn set_trap(&self, index: usize, writes: u64, spring: Box<dyn FnOnce() + Send>) {
        let engine = self.hosts[index].state.lock().engine.clone();
        engine.set_trap(writes, spring);
    }

    /// Something is wrong with a disk for a while; then it is as good as new, and the store is started again: a store
    /// goes on no more once a write has failed.
    pub(crate) fn trouble_disk(self: &Arc<Self>, index: usize, trouble: Trouble, pause: Duration) {
        let stores = self.clone();
        let disk = self.hosts[index].disk.clone();
        disk.set_trouble(trouble);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            disk.set_trouble(Trouble::None);
            if trouble != Trouble::Slow {
                stores.crash_for(index, REOPEN_PAUSE);
            }
        });
    }

    /// Notes a request that a store is about to execute.
    pub(crate) fn note_arrival(&self, request: &StoreRequest) {
        if let StoreRequest::UnsafeDestroyRange(request) = request {
            self.destroyed.lock().push(request.start_key.clone()..request.end_key.clone());
        }
    }

    /// The clock of one machine.
    pub(crate) fn clock(&self, index: usize) -> &SimClock {
        &self.hosts[index].clock
    }

    /// A way to all stores, cut only by partitions, for the process with that life, or for nobody in particular.
    pub(crate) fn wire(self: &Arc<Self>, from: Place, life: Option<Life>) -> Arc<dyn StoreConnector> {
        Arc::new(Wire { stores: self.clone(), from, caller: life })
    }

    /// The node of a machine, if it runs.
    pub(crate) fn node(&self, index: usize) -> Option<Arc<Node>> {
        self.hosts[index].running().map(|(node, _)| node)
    }

    /// The nodes that run.
    pub(crate) fn nodes(&self) -> Vec<Arc<Node>> {
        self.hosts.iter().filter_map(|host| host.running().map(|(node, _)| node)).collect()
    }

    /// Waits until a store serves a region, but not for long.
    pub(crate) async fn until_serves(&self, store_id: u64, region_id: u64, patience: Duration) {
        let serves = || {
            let nodes = self.nodes();
            let node = nodes.iter().find(|node| node.store_id() == store_id);
            node.is_some_and(|node| node.served_regions().iter().any(|region| region.id == region_id))
        };
        let deadline = tokio::time::Instant::now() + patience;
        while !serves() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl State {
    /// An empty disk in a machine that is switched off.
    fn new(disk: Arc<Disk>, sabotage: Option<Sabotage>) -> Self {
        Self {
            engine: SimEngine::new(disk.clone(), sabotage),
            log: SimLog::new(disk, log_flaw(sabotage)),
            spools: Spools::in_memory(),
            generation: 0,
            running: None,
            disks_lost: 0,
        }
    }
}

impl StoreHost {
    pub(crate) fn address(&self) -> String {
        match self.disks_lost() {
            0 => self.place.to_string(),
            lost => format!("{}-{}", self.place, lost + 1),
        }
    }

    fn disks_lost(&self) -> usize {
        self.state.lock().disks_lost
    }

    pub(crate) fn mpp(&self) -> Option<Arc<MppStore>> {
        self.state.lock().running.as_ref()?.mpp.clone()
    }

    pub(crate) fn running(&self) -> Option<(Arc<Node>, Life)> {
        let state = self.state.lock();
        let running = state.running.as_ref()?;
        Some((running.node.clone()?, running.life.clone()))
    }
}

struct Wire {
    stores: Arc<Stores>,
    from: Place,
    caller: Option<Life>,
}

#[async_trait]
impl StoreConnector for Wire {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        let host = self.stores.hosts.iter().find(|host| host.address() == address);
        let host = host.ok_or(TransportError::Closed)?.clone();
        let (disks_lost, from, caller) = (host.disks_lost(), self.from, self.caller.clone());
        Ok(Arc::new(Line { host, disks_lost, from, caller, stores: self.stores.clone() }))
    }
}

struct Line {
    host: Arc<StoreHost>,
    /// It does not lead to another store that began there later.
    disks_lost: usize,
    from: Place,
    caller: Option<Life>,
    stores: Arc<Stores>,
}

impl Line {
    async fn out_of_patience(&self) {
        match self.from {
            Place::Client(_) | Place::Sql(_) => tokio::time::sleep(CALL_TIMEOUT).await,
            Place::Store(_) | Place::Pd(_) | Place::Outside => std::future::pending().await,
        }
    }

    async fn must_live(&self) {
        if let Some(caller) = &self.caller {
            caller.must_live().await;
        }
    }
}

#[async_trait]
impl StoreService for Line {
    async fn call(&self, mut request: StoreRequest) -> Result<StoreResponse, TransportError> {
        self.must_live().await;
        let Stores { network, meddler, scenario_meddler, gate, .. } = &*self.stores;
        gate.pass(&request).await;
        network.pass(self.from, self.host.place).await?;
        meddler.request(&mut request);
        let running = self.host.running().filter(|_| self.host.disks_lost() == self.disks_lost);
        let (node, life) = running.ok_or(TransportError::Closed)?;
        self.stores.note_arrival(&request);
        meddler.arrival(&mut request, &node);
        scenario_meddler.arrival(&mut request, &node).await;
        let service: Arc<dyn StoreService> = match self.host.mpp() {
            Some(mpp) => mpp,
            None => node,
        };
        let what = COMMAND_NAMES[command_index(&request)];
        let way = (self.from, self.host.place);
        network.journal.message(way, what, &encode(&request), || brief(&request));
        let mut answer = tokio::select! {
            biased;
            () = life.ended() => Err(TransportError::Closed),
            answer = service.call(request) => answer,
            () = self.out_of_patience() => Err(TransportError::Timeout),
        };
        network.pass(self.host.place, self.from).await?;
        self.must_live().await;
        if let Ok(answer) = &mut answer {
            meddler.answer(answer);
        }
        answer
    }
}

/// A request as it goes over a wire.
pub(crate) fn encode(request: &StoreRequest) -> Vec<u8> {
    macro_rules! encode {
        ($($variant:ident $name:ident $method:ident $request:path => $response:path;)*) => {
            match request {
                $(StoreRequest::$variant(request) => request.encode_to_vec(),)*
            }
        };
    }
    store_commands!(encode)
}

/// As much of a request as one wants to read.
pub(crate) fn brief(request: &StoreRequest) -> String {
    const SHOWN: usize = 300;
    let text = match range_lock::decode(request) {
        Some(command) => format!("range lock of {}: {:?}", command.start_ts, command.command),
        None => format!("{request:?}"),
    };
    // What all requests begin with says little.
    let text = text.split_once("cluster_id: 0 }), ").map_or(&text[..], |(_, rest)| rest);
    format!(" {}", text.chars().take(SHOWN).collect::<String>())
}
