//! Stores with replicas of the same regions, in one thread under paused time, and the wires between them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_kv::{DiskWatch, Node, NodeConfig, RaftSettings, ReplicaInfo, WriteCost};
use tidewater_proto::{
    PdService, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, kvrpcpb, metapb,
    pdpb,
    raftpb::{self, request::Body},
};
use tidewater_raft::{
    DeviceError, KeyAndValue, KeysAndValues, LogDevice, LogOp, MemoryDevice, RaftConfig, Urgency, Written,
};
use tidewater_types::clock::WallClock;
use tokio::time::{Instant, sleep};

use crate::{crash::Faulty, support::*};

/// As early as the placement driver's timestamps.
struct Dawn;

impl WallClock for Dawn {
    fn now_micros(&self) -> i64 {
        0
    }

    fn steady_micros(&self) -> i64 {
        0
    }
}

/// Which stores run, and what does not pass between them.
#[derive(Default)]
pub struct Network {
    nodes: Mutex<BTreeMap<String, Arc<Node>>>,
    /// Stores that no other one reaches, nor they any other.
    pub cut: Mutex<BTreeSet<String>>,
    /// Like `cut`, for the messages of one region on a store.
    pub cut_regions: Mutex<BTreeSet<(String, u64)>>,
    /// Stores that ask nobody for votes.
    pub modest: Mutex<BTreeSet<String>>,
    /// Pieces of snapshots from this number on are lost.
    pub first_lost_piece: Mutex<Option<u32>>,
}

struct Wire {
    network: Arc<Network>,
    from: String,
}

struct Line {
    network: Arc<Network>,
    from: String,
    to: String,
}

#[async_trait]
impl StoreConnector for Wire {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        let (network, from) = (self.network.clone(), self.from.clone());
        Ok(Arc::new(Line { network, from, to: address.to_owned() }))
    }
}

#[async_trait]
impl StoreService for Line {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        sleep(Duration::from_millis(1)).await;
        let asks_for_votes =
            matches!(&request, StoreRequest::Raft(request) if matches!(request.body, Some(Body::Vote(_))));
        let is_cut = {
            let cut = self.network.cut.lock();
            cut.contains(&self.from) || cut.contains(&self.to)
        };
        if let StoreRequest::Raft(raftpb::Request { body: Some(Body::Snapshot(piece)), .. }) = &request
            && self.network.first_lost_piece.lock().is_some_and(|first| piece.number >= first)
        {
            return Err(TransportError::Closed);
        }
        if let StoreRequest::Raft(request) = &request
            && [&self.from, &self.to]
                .into_iter()
                .any(|store| self.network.cut_regions.lock().contains(&(store.clone(), request.group_id)))
        {
            return Err(TransportError::Closed);
        }
        if is_cut || (asks_for_votes && self.network.modest.lock().contains(&self.from)) {
            return Err(TransportError::Closed);
        }
        let node = self.network.nodes.lock().get(&self.to).cloned().ok_or(TransportError::Closed)?;
        node.call(request).await
    }
}

/// A log device that can delay the completion of one region's writes.
pub struct SlowLog {
    inner: Arc<MemoryDevice>,
    held: Mutex<Option<(u64, Vec<Written>)>>,
}

impl SlowLog {
    pub fn hold(&self, region_id: u64) {
        *self.held.lock() = Some((region_id, Vec::new()));
    }

    pub fn release(&self) {
        let (_, held) = self.held.lock().take().expect("a region is held");
        for written in held {
            written(Ok(()));
        }
    }
}

impl LogDevice for SlowLog {
    fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        if let Some((region_id, held)) = &mut *self.held.lock()
            && matches!(ops.first(), Some(LogOp::Put(key, _)) if key.starts_with(&region_id.to_be_bytes()))
        {
            held.push(written);
            self.inner.submit(ops, urgency, Box::new(|_| ()));
            return;
        }
        self.inner.submit(ops, urgency, written);
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DeviceError> {
        self.inner.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8], bytes_max: usize) -> Result<KeysAndValues, DeviceError> {
        self.inner.scan(start, end, bytes_max)
    }

    fn last(&self, start: &[u8], end: &[u8]) -> Result<Option<KeyAndValue>, DeviceError> {
        self.inner.last(start, end)
    }
}

/// What a store is on, and the store while it runs.
pub struct Machine {
    pub address: String,
    pub engine: Arc<Faulty>,
    pub log: Arc<MemoryDevice>,
    /// The way to `log`.
    pub device: Arc<SlowLog>,
    pub disk: Option<DiskWatch>,
    pub node: Option<Arc<Node>>,
}

impl Machine {
    pub fn node(&self) -> &Arc<Node> {
        self.node.as_ref().expect("the store runs")
    }

    /// Its replica of a region.
    pub fn replica(&self, region_id: u64) -> Option<ReplicaInfo> {
        self.node().replica_infos().into_iter().find(|info| info.region_id == region_id)
    }

    pub fn serves(&self, region_id: u64) -> bool {
        // Nobody renews the lease of a sleeper, until somebody wants to read.
        let can_read = |replica: &ReplicaInfo| replica.has_lease || replica.is_asleep;
        self.replica(region_id).is_some_and(|replica| replica.served.is_some() && can_read(&replica))
    }

    pub async fn call(&self, request: StoreRequest) -> StoreResponse {
        self.node().call(request).await.expect("a node in the process answers")
    }
}

pub struct Stores {
    pub pd: Arc<TestPd>,
    pub network: Arc<Network>,
    pub machines: Vec<Machine>,
    raft: RaftConfig,
}

impl Stores {
    /// So many stores, and one region with a replica on each.
    pub async fn start(count: usize) -> Self {
        Self::start_on(vec![None; count]).await
    }

    pub async fn start_on(disks: Vec<Option<DiskWatch>>) -> Self {
        Self::start_with(disks, RaftConfig::default()).await
    }

    pub async fn start_with(disks: Vec<Option<DiskWatch>>, raft: RaftConfig) -> Self {
        let mut stores = Self { pd: Arc::default(), network: Arc::default(), machines: Vec::new(), raft };
        for (index, disk) in disks.into_iter().enumerate() {
            let (engine, log) = (Faulty::new(WriteCost::Memory), Arc::new(MemoryDevice::new()));
            let address = format!("store {index}");
            let device = Arc::new(SlowLog { inner: log.clone(), held: Mutex::default() });
            stores.machines.push(Machine { address, engine, log, device, disk, node: None });
            stores.boot(index).await;
        }
        let region_id = stores.pd.regions()[0].id;
        for index in 1..stores.machines.len() {
            stores.add_replica(region_id, index).await;
        }
        stores
    }

    pub async fn boot(&mut self, index: usize) {
        let Machine { address, engine, device, disk, .. } = &self.machines[index];
        let config = NodeConfig {
            address: address.clone(),
            raft: Some(RaftSettings { config: self.raft.clone(), ..RaftSettings::new(device.clone()) }),
            heartbeat_interval: Duration::from_millis(100),
            gc_poll_interval: None,
            raw_sweep_interval: None,
            clock: Arc::new(Dawn),
            disk: disk.clone(),
            ..NodeConfig::default()
        };
        let peers = Arc::new(Wire { network: self.network.clone(), from: address.clone() });
        let node = Node::open_in_cluster(config, engine.clone(), self.pd.clone(), peers).await;
        let node = node.expect("the node opens");
        self.network.nodes.lock().insert(address.clone(), node.clone());
        self.machines[index].node = Some(node);
    }

    /// The store stops without a word to anybody.
    pub async fn kill(&mut self, index: usize) {
        self.network.nodes.lock().remove(&self.machines[index].address);
        let node = self.machines[index].node.take().expect("the store runs");
        node.close().await;
    }

    /// As [`Self::kill`], by a power failure: the engine forgets what was not synced, and the log nothing.
    pub async fn crash(&mut self, index: usize) {
        let image = self.machines[index].engine.inner.crash();
        self.kill(index).await;
        self.machines[index].engine = Faulty::on(image, WriteCost::Memory);
    }

    async fn add_replica(&self, region_id: u64, index: usize) {
        let id = self.pd.alloc_id(1).await.unwrap();
        let store_id = self.machines[index].node().store_id();
        let peer = metapb::Peer { id, store_id, ..Default::default() };
        self.change_peer(region_id, pdpb::ConfChangeType::AddLearnerNode, peer).await;
        self.change_peer(region_id, pdpb::ConfChangeType::AddNode, peer).await;
    }

    /// Orders a change of members until the region reports it.
    pub async fn change_peer(&self, region_id: u64, change: pdpb::ConfChangeType, peer: metapb::Peer) {
        let wanted = match change {
            pdpb::ConfChangeType::AddLearnerNode => Some(metapb::PeerRole::Learner),
            pdpb::ConfChangeType::AddNode => Some(metapb::PeerRole::Voter),
            pdpb::ConfChangeType::RemoveNode => None,
        };
        self.order(region_id, peer_change(change, peer), || {
            let region = self.pd.region_by_id(region_id)?;
            let role = region.peers.iter().find(|known| known.id == peer.id).map(metapb::Peer::role);
            (role == wanted).then_some(())
        })
        .await;
    }

    /// Gives a region an order until something is so.
    async fn order<T>(
        &self,
        region_id: u64,
        order: pdpb::RegionHeartbeatResponse,
        look: impl FnMut() -> Option<T>,
    ) -> T {
        self.pd.orders.lock().insert(region_id, order);
        let found = self.wait("an order is not carried out", look).await;
        self.pd.orders.lock().remove(&region_id);
        found
    }

    /// Has another store lead a region.
    pub async fn transfer(&self, region_id: u64, index: usize) {
        let store_id = self.machines[index].node().store_id();
        let region = self.pd.region_by_id(region_id).expect("the region is known");
        let peer = region.peers.iter().find(|peer| peer.store_id == store_id).copied();
        let transfer = pdpb::TransferLeader { peer, ..Default::default() };
        let order = pdpb::RegionHeartbeatResponse { transfer_leader: Some(transfer), ..Default::default() };
        self.order(region_id, order, || self.machines[index].serves(region_id).then_some(())).await;
    }

    pub async fn wait<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + Duration::from_secs(60);
        while Instant::now() < deadline {
            if let Some(found) = look() {
                return found;
            }
            sleep(Duration::from_millis(10)).await;
        }
        let running = self.machines.iter().filter_map(|machine| machine.node.as_ref());
        panic!("{what}: {:#?}", running.map(|node| node.replica_infos()).collect::<Vec<_>>());
    }

    /// The index of the store that serves the region of a key.
    pub async fn leader(&self, key: &str) -> usize {
        self.wait("nobody leads", || {
            let region_id = self.pd.region_of(key.as_bytes()).id;
            let runs = |machine: &Machine| machine.node.is_some() && machine.serves(region_id);
            self.machines.iter().position(runs)
        })
        .await
    }

    /// What a client sends along for a key to a store.
    pub fn context(&self, index: usize, key: &str) -> Option<kvrpcpb::Context> {
        let region = self.pd.region_of(key.as_bytes());
        let store_id = self.machines[index].node().store_id();
        let peer = region.peers.iter().find(|peer| peer.store_id == store_id).copied();
        Some(kvrpcpb::Context { peer, ..context_of(&region) })
    }

    pub async fn ts(&self) -> u64 {
        let ts = self.pd.timestamps(1).await.unwrap();
        ((ts.physical as u64) << 18) + ts.logical as u64
    }

    /// Writes a key in one phase, at the store that leads.
    pub async fn write(&self, key: &str, value: &str) {
        let leader = self.leader(key).await;
        let answer = self.try_write(leader, key, value).await;
        assert_eq!((answer.region_error, answer.errors), (None, Vec::new()));
    }

    pub async fn try_write(&self, index: usize, key: &str, value: &str) -> kvrpcpb::PrewriteResponse {
        let request = kvrpcpb::PrewriteRequest {
            context: self.context(index, key),
            try_one_pc: true,
            ..prewrite(self.ts().await, &[(key, value)])
        };
        crate::call!(self.machines[index], Prewrite, request)
    }

    /// The newest value of a key, at the store that leads.
    pub async fn value(&self, key: &str) -> Option<String> {
        let leader = self.leader(key).await;
        let (context, version) = (self.context(leader, key), self.ts().await);
        let request = kvrpcpb::GetRequest { context, key: bytes(key), version };
        let answer = crate::call!(self.machines[leader], Get, request);
        assert_eq!((answer.region_error, answer.error), (None, None));
        (!answer.not_found).then(|| text(&answer.value))
    }

    /// Cuts the region of a key there; returns the id of the part that begins with it.
    pub async fn split(&self, key: &str) -> u64 {
        let leader = self.leader(key).await;
        let request = kvrpcpb::SplitRegionRequest {
            context: self.context(leader, key),
            split_keys: vec![bytes(key)],
            ..Default::default()
        };
        let answer = crate::call!(self.machines[leader], SplitRegion, request);
        assert_eq!(answer.region_error, None);
        answer.right.expect("there are two parts").id
    }
}

/// The order for one change of members.
pub fn peer_change(change: pdpb::ConfChangeType, peer: metapb::Peer) -> pdpb::RegionHeartbeatResponse {
    let change = pdpb::ChangePeer { peer: Some(peer), change_type: change.into() };
    pdpb::RegionHeartbeatResponse { change_peer: Some(change), ..Default::default() }
}
