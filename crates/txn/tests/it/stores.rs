//! Several real stores under a real placement driver: columnar learners, and the upgrade of single-copy clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use prost::Message;
use tidewater_codec::{Key, StartTs};
use tidewater_kv::{Cf, Durability, Engine, IteratorOptions, MemoryEngine, Node, NodeConfig, WriteBatch};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver, ScheduleConfig};
use tidewater_proto::raftpb::request::Body;
use tidewater_proto::regionmovepb::InstallRequest;
use tidewater_proto::{
    PdService, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, metapb, tipb,
};
use tidewater_txn::{CoprocessorRequest, Snapshot, TxnClient, TxnConfig, TxnError, TxnOptions};
use tokio::time::{Duration, Instant, sleep};

use crate::cluster::TokioClock;

/// The running stores by name, and the names of those that have received a fragment.
#[derive(Clone, Default)]
struct Network {
    nodes: Arc<Mutex<BTreeMap<String, Arc<Node>>>>,
    readers: Arc<Mutex<BTreeSet<String>>>,
    snapshot_piece_delay: Arc<Mutex<Duration>>,
}

struct Link(Network, String);

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Link(self.clone(), address.to_owned())))
    }
}

#[async_trait]
impl StoreService for Link {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        sleep(Duration::from_millis(1)).await;
        if matches!(&request, StoreRequest::Raft(message) if matches!(message.body, Some(Body::Snapshot(_))))
        {
            let delay = *self.0.snapshot_piece_delay.lock();
            sleep(delay).await;
        }
        let node = self.0.nodes.lock().get(&self.1).cloned().ok_or(TransportError::Closed)?;
        if matches!(request, StoreRequest::Coprocessor(_)) {
            self.0.readers.lock().insert(self.1.clone());
        }
        node.call(request).await
    }
}

struct Stores {
    pd: Arc<PlacementDriver>,
    clock: Arc<TokioClock>,
    network: Network,
    engines: BTreeMap<&'static str, Arc<MemoryEngine>>,
    client: TxnClient,
}

fn table() -> Range<Key> {
    Key::new("k")..Key::new("l")
}

async fn insert(client: &TxnClient, key: String) {
    let mut txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.put(Key::new(key), b"value".to_vec()).unwrap();
    txn.commit().await.unwrap();
}

impl Stores {
    fn new(replicated: bool) -> Self {
        let (clock, network) = (Arc::new(TokioClock(Instant::now())), Network::default());
        let config =
            PdConfig { schedule: ScheduleConfig { replicated, ..Default::default() }, ..Default::default() };
        let pd = PlacementDriver::open(config, Arc::new(MemoryStorage::new()), clock.clone()).unwrap();
        let client = TxnClient::new(pd.clone(), Arc::new(network.clone()), TxnConfig::default());
        Self { pd, clock, network, engines: BTreeMap::new(), client }
    }

    /// Stores named `tiflash` and `columnar` are labeled so.
    fn prepare(&mut self, name: &'static str) -> (NodeConfig, Arc<MemoryEngine>) {
        let config = NodeConfig {
            address: name.to_owned(),
            labels: [("engine".to_owned(), name.to_owned())].into(),
            heartbeat_interval: Duration::from_millis(500),
            clock: self.clock.clone(),
            ..Default::default()
        };
        (config, self.engines.entry(name).or_insert_with(|| Arc::new(MemoryEngine::with_crashes())).clone())
    }

    async fn start(&mut self, name: &'static str) {
        let (config, engine) = self.prepare(name);
        let node =
            Node::open_in_cluster(config, engine, self.pd.clone(), Arc::new(self.network.clone())).await;
        self.network.nodes.lock().insert(name.to_owned(), node.unwrap());
    }

    /// Stores regions as a single-copy store of release 0.1.0 did.
    async fn start_without_raft(&mut self, name: &'static str) {
        let (config, engine) = self.prepare(name);
        let node = Node::open(config, engine, self.pd.clone()).await;
        self.network.nodes.lock().insert(name.to_owned(), node.unwrap());
    }

    async fn crash(&mut self, name: &'static str) {
        const GENERATION: &[u8] = b"\x01generation";
        let crashed = self.engines[name].crash();
        let node = self.network.nodes.lock().remove(name).unwrap();
        node.close().await;
        // Closing reports a new generation to PD, which would then refuse the crashed engine as an older copy.
        if let Some(generation) = self.engines[name].get(Cf::Default, GENERATION).unwrap() {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Default, GENERATION.to_vec(), generation.to_vec());
            crashed.write(batch, Durability::Sync).unwrap();
        }
        self.engines.insert(name, Arc::new(crashed));
    }

    fn node(&self, name: &str) -> Arc<Node> {
        self.network.nodes.lock()[name].clone()
    }

    async fn await_regions(&self, names: [&str; 2], expected: [usize; 2]) {
        let counts = || names.map(|name| self.node(name).held_regions().len());
        let deadline = Instant::now() + Duration::from_secs(120);
        while counts() != expected {
            assert!(Instant::now() < deadline, "{:?} instead of {expected:?}", counts());
            sleep(Duration::from_millis(100)).await;
        }
        // Lets the heartbeats arrive and the client's topology expire.
        sleep(Duration::from_secs(3)).await;
    }

    async fn snapshot(&self) -> Snapshot {
        self.client.snapshot(StartTs(self.client.current_timestamp().await.unwrap()))
    }

    /// Counts the table's keys with checksum requests. Also returns the stores that were asked.
    async fn count(&self, snapshot: &Snapshot) -> Result<(u64, String), TxnError> {
        let request = CoprocessorRequest {
            kind: 105,
            data: Default::default(),
            paging_rows: 0,
            order: Default::default(),
            pieces_max: 0,
            cache: Default::default(),
            schema_version: 0,
        };
        self.network.readers.lock().clear();
        let (mut tasks, mut count) = (self.client.split_ranges(&[table()]).await?, 0);
        while let Some(task) = tasks.pop() {
            let page = self.client.send_columnar(snapshot, task, &request).await?;
            count += tipb::ChecksumResponse::decode(page.response.data).unwrap().total_kvs;
            tasks.extend(page.rest);
        }
        Ok((count, Vec::from_iter(self.network.readers.lock().clone()).join(" ")))
    }

    async fn count_now(&self) -> (u64, String) {
        self.count(&self.snapshot().await).await.unwrap()
    }
}

const COLUMNAR: [&str; 2] = ["columnar", "tiflash"];

#[tokio::test(crate = "testkit", start_paused = true)]
async fn learners_serve_exact_snapshots_beside_writers() {
    let mut stores = Stores::new(true);
    for name in ["a", "tiflash", "columnar", "b", "c"] {
        stores.start(name).await;
    }
    stores.client.place_columnar_learners(&[(table(), 1, Vec::new())]).await.unwrap();
    stores.await_regions(COLUMNAR, [0, 1]).await;
    stores.client.split_regions(["k1", "k2", "k3"].map(Key::new)).await.unwrap();
    stores.await_regions(COLUMNAR, [2, 2]).await;
    let placement = stores.client.columnar_placement(table()).await.unwrap();
    let routes = stores.client.route_columnar(&stores.snapshot().await, &[table()]).await.unwrap();
    assert_eq!(
        Vec::from_iter(routes.iter().map(|route| (route.task.ranges[0].clone(), vec![route.store_id]))),
        placement
    );
    let keys = |writer: u32| (0..20).map(move |row| format!("k{writer}-{row}"));
    let writers = Vec::from_iter((0..8).map(|writer| {
        let client = stores.client.clone();
        tokio::spawn(async move {
            for key in keys(writer) {
                insert(&client, key).await;
            }
        })
    }));
    let all = Vec::from_iter((0..8).flat_map(keys).map(Key::new));
    while writers.iter().any(|writer| !writer.is_finished()) {
        let snapshot = stores.snapshot().await;
        let counted = stores.count(&snapshot).await.unwrap();
        assert_eq!(counted, (snapshot.batch_get(&all).await.unwrap().len() as u64, COLUMNAR.join(" ")));
    }
    assert_eq!(stores.count_now().await.0, 160);
    stores.client.place_columnar_learners(&[]).await.unwrap();
    stores.await_regions(COLUMNAR, [0, 0]).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn reads_fall_back_to_another_learner_and_then_to_the_leader() {
    let mut stores = Stores::new(false);
    for name in ["a", "tiflash", "columnar"] {
        stores.start(name).await;
    }
    stores.client.place_columnar_learners(&[(table(), 5, Vec::new())]).await.unwrap();
    stores.await_regions(COLUMNAR, [1, 1]).await;
    for (count, failed, reader) in [(1, "tiflash", "columnar"), (2, "columnar", "a")] {
        let store_id = stores.node(failed).store_id();
        stores.crash(failed).await;
        insert(&stores.client, format!("k{count}")).await;
        let snapshot = stores.snapshot().await.with_preferred_store(store_id);
        assert_eq!(stores.count(&snapshot).await.unwrap(), (count, reader.to_owned()));
    }
    let isolated = stores.snapshot().await.without_columnar_fallback();
    let error = stores.count(&isolated).await.unwrap_err().to_string();
    assert!(error.contains("no columnar replica"), "{error}");
    // The second restart finds the group asleep.
    for _ in 0..2 {
        stores.start("tiflash").await;
        assert_eq!(stores.count(&isolated).await.unwrap(), (2, "tiflash".to_owned()));
        sleep(Duration::from_secs(60)).await;
        stores.crash("tiflash").await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_sleeping_leader_completes_an_interrupted_and_slow_snapshot() {
    let mut stores = Stores::new(false);
    for name in ["a", "tiflash", "columnar"] {
        stores.start(name).await;
    }
    assert_eq!(
        stores.client.store_ids().await.unwrap().len(),
        3,
        "stores with either label receive requests"
    );
    for piece in 0..3 {
        let mut txn = stores.client.begin(TxnOptions::default()).await.unwrap();
        txn.put(Key::new(format!("k{piece}")), vec![0_u8; 1 << 20]).unwrap();
        txn.commit().await.unwrap();
    }
    *stores.network.snapshot_piece_delay.lock() = Duration::from_secs(60);
    stores.client.place_columnar_learners(&[(table(), 2, Vec::new())]).await.unwrap();
    sleep(Duration::from_secs(60)).await;
    *stores.network.snapshot_piece_delay.lock() = Duration::from_secs(8);
    stores.await_regions(COLUMNAR, [1, 1]).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn single_copies_become_raft_groups_and_move() {
    let mut stores = Stores::new(false);
    stores.start_without_raft("a").await;
    stores.client.split_regions(["k1", "k2", "k3"].map(Key::new)).await.unwrap();
    for row in 0..4 {
        insert(&stores.client, format!("k{row}")).await;
        stores.crash("a").await;
        stores.start("a").await;
        assert_eq!(stores.node("a").region_count(), 4);
    }
    stores.start("b").await;
    stores.await_regions(["a", "b"], [2, 2]).await;
    assert_eq!(stores.count_now().await, (4, "a b".to_owned()));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_move_interrupted_before_the_upgrade_leaves_one_owner() {
    for was_received in [false, true] {
        let mut stores = Stores::new(false);
        stores.start_without_raft("a").await;
        stores.start_without_raft("b").await;
        insert(&stores.client, "k1".to_owned()).await;
        let mut moved = stores.node("a").served_regions().remove(0);
        let id = stores.pd.alloc_id(1).await.unwrap();
        moved.peers = vec![metapb::Peer { id, store_id: stores.node("b").store_id(), ..Default::default() }];
        moved.region_epoch.as_mut().unwrap().conf_ver += 2;
        let record = |prefix: &[u8]| [prefix, &moved.id.to_be_bytes()].concat();
        let (mut sent, mut received) = (WriteBatch::new(), WriteBatch::new());
        sent.put(Cf::Default, record(b"\x01move"), moved.peers[0].encode_to_vec());
        let mut row = stores.engines["a"].snapshot().iterator(Cf::Write, IteratorOptions::default());
        assert!(row.seek(b"z").unwrap());
        received.put(Cf::Write, row.key().to_vec(), row.value().to_vec());
        if was_received {
            received.put(Cf::Default, record(b"\x01region"), moved.encode_to_vec());
        }
        for (name, batch) in [("a", sent), ("b", received)] {
            stores.engines[name].write(batch, Durability::Sync).unwrap();
            stores.crash(name).await;
        }
        stores.start("a").await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(stores.node("a").replica_count(), 0, "only the receiver knows the outcome");
        stores.start("b").await;
        let offer = InstallRequest { region: Some(moved), ..Default::default() };
        let response = stores.node("b").call(StoreRequest::InstallRegion(offer)).await.unwrap();
        assert!(matches!(response, StoreResponse::InstallRegion(it) if it.already_installed == was_received));
        sleep(Duration::from_secs(10)).await;
        stores.crash("a").await;
        stores.start("a").await;
        assert_eq!(
            ["a", "b"].map(|name| stores.node(name).region_count() == 1),
            [!was_received, was_received]
        );
        assert_eq!(stores.engines["a"].get(Cf::Write, row.key()).unwrap().is_none(), was_received);
        assert_eq!(stores.count_now().await.0, 1);
    }
}
