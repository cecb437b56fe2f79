//! A row store and several columnar stores in memory, for a runtime with paused time.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use tidewater_kv::{MemoryEngine, Node, NodeConfig, RaftSettings};
use tidewater_mpp::{MppConfig, MppStore};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_raft::MemoryDevice;
use tidewater_session::{Database, DatabaseOptions, TableSplit};
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::clock::WallClock;
use tokio::time::{Duration, Instant};

pub const COLUMNAR_STORES: usize = 3;

/// Returns the SQL node. Everything runs until the runtime ends.
pub async fn start(template: impl Fn() -> NodeConfig) -> Arc<Database> {
    let clock = Arc::new(PausedClock(Instant::now()));
    let mut config = PdConfig::default();
    config.replication.max_replicas = 1;
    config.schedule.replicated = true;
    config.schedule.moves_per_store_minute_max = u32::MAX;
    let pd = PlacementDriver::open(config, Arc::new(MemoryStorage::new()), clock.clone()).unwrap();
    let network = Arc::new(Network::default());
    for (number, endpoint) in network.0.iter().enumerate() {
        let mut config = NodeConfig { address: number.to_string(), clock: clock.clone(), ..template() };
        config.raft = Some(RaftSettings::new(Arc::new(MemoryDevice::default())));
        config.heartbeat_interval = Duration::from_millis(250);
        config.labels.extend((number > 0).then(|| ("engine".into(), "columnar".into())));
        let mpp = MppConfig::new(&config.address);
        let node =
            Node::open_in_cluster(config, Arc::new(MemoryEngine::new()), pd.clone(), network.clone()).await;
        endpoint.0.get_or_init(|| MppStore::new(node.unwrap(), pd.clone(), Some(network.clone()), mpp));
    }
    let options = DatabaseOptions {
        txn: Arc::new(TxnClient::new(pd, network, TxnConfig::default())),
        several_nodes: true,
        split_tables: TableSplit::Apart,
        clock,
        seed: 1,
        gc: true,
        server_version: "8.0.11".to_owned(),
        protocol: Default::default(),
        compute: None,
        result_cache: None,
        sleeper: None,
    };
    Database::open(options).await.unwrap()
}

/// The address of a store is its position.
#[derive(Default)]
struct Network([Arc<Endpoint>; COLUMNAR_STORES + 1]);

#[derive(Default)]
struct Endpoint(OnceLock<Arc<MppStore>>);

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0[address.parse::<usize>().unwrap()].clone())
    }
}

#[async_trait]
impl StoreService for Endpoint {
    /// Uses another task, so that chunks are encoded as they are between processes.
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let store = self.0.get().cloned().ok_or(TransportError::Closed)?;
        tokio::spawn(async move { store.call(request).await }).await.unwrap()
    }
}

pub struct PausedClock(pub Instant);

impl WallClock for PausedClock {
    fn now_micros(&self) -> i64 {
        1_750_000_000_000_000 + self.steady_micros()
    }

    fn steady_micros(&self) -> i64 {
        self.0.elapsed().as_micros().try_into().unwrap()
    }
}
