//! A store and PD in one thread, with copies of their data, crashes and changes of address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_kv::internal::accept_directory;
use tidewater_kv::{MemoryEngine, Node, NodeConfig, NodeError, RaftSettings};
use tidewater_pd::{Batch, MemoryStorage, PdConfig, PlacementDriver, Residence, Storage, StorageError};
use tidewater_proto::{PdError, StoreConnector, StoreService, TransportError};
use tidewater_raft::MemoryDevice;
use tidewater_types::clock::SystemClock;
use tokio::time::{sleep, timeout};

const HEARTBEAT: Duration = Duration::from_millis(200);

/// PD's records. While it is broken, a store's reports do not arrive, as if the store were killed before each.
#[derive(Default)]
struct Records {
    inner: MemoryStorage,
    is_broken: AtomicBool,
}

impl Storage for Records {
    fn load(&self) -> Result<BTreeMap<String, Vec<u8>>, StorageError> {
        self.inner.load()
    }

    fn write(&self, batch: Batch) -> Result<(), StorageError> {
        let is_report = batch.iter().any(|(name, _)| name.starts_with("generation/"));
        match is_report && self.is_broken.load(Ordering::Relaxed) {
            true => Err(StorageError::LeadershipLost),
            false => self.inner.write(batch),
        }
    }

    fn residence(&self) -> Residence {
        Residence::Memory
    }
}

/// The stores that can be reached, by address.
#[derive(Default)]
struct Network(Mutex<BTreeMap<&'static str, Arc<Node>>>);

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        match self.0.lock().get(address) {
            Some(node) => Ok(node.clone()),
            None => {
                Err(TransportError::Unreachable { address: address.to_owned(), reason: "refused".to_owned() })
            }
        }
    }
}

struct Directory(Arc<MemoryEngine>, Arc<MemoryDevice>);

impl Directory {
    fn new() -> Self {
        Self(Arc::new(MemoryEngine::with_crashes()), Arc::default())
    }

    /// What a disk snapshot or a power failure leaves.
    fn copy(&self) -> Self {
        Self(Arc::new(self.0.crash()), Arc::new(MemoryDevice::clone(&self.1)))
    }
}

struct Site {
    records: Arc<Records>,
    pd: Arc<PlacementDriver>,
    network: Arc<Network>,
}

impl Site {
    fn on(records: Arc<Records>) -> Self {
        let pd = PlacementDriver::open(PdConfig::default(), records.clone(), Arc::new(SystemClock)).unwrap();
        Self { records, pd, network: Arc::default() }
    }

    async fn start(&self, directory: &Directory, address: &str) -> Result<Arc<Node>, NodeError> {
        let config = NodeConfig {
            address: address.to_owned(),
            raft: Some(RaftSettings::new(directory.1.clone())),
            heartbeat_interval: HEARTBEAT,
            ..NodeConfig::default()
        };
        Node::open_in_cluster(config, directory.0.clone(), self.pd.clone(), self.network.clone()).await
    }

    async fn refusal(&self, directory: &Directory, address: &str) -> String {
        self.start(directory, address).await.err().expect("the store is refused").to_string()
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn crashes_are_never_refused_and_older_copies_always_are() {
    for seed in 0..5 {
        let (mut site, mut random) = (Site::on(Arc::default()), SmallRng::seed_from_u64(seed));
        let (mut directory, mut copies) = (Directory::new(), Vec::<Directory>::new());
        for _ in 0..12 {
            if random.random_bool(0.3) {
                site = Site::on(site.records.clone());
            }
            site.records.is_broken.store(random.random_bool(0.3), Ordering::Relaxed);
            let started = site.start(&directory, "a").await;
            site.records.is_broken.store(false, Ordering::Relaxed);
            let node = match started {
                Ok(node) => node,
                Err(NodeError::Pd(PdError::LeadershipLost)) => continue,
                Err(error) => panic!("seed {seed}: {error}"),
            };
            for copy in &copies {
                assert!(site.refusal(copy, "a").await.contains("is an older copy"), "seed {seed}");
            }
            let while_running = directory.copy();
            match random.random_range(0..3) {
                0 => node.close().await,
                1 => sleep(HEARTBEAT * 2).await,
                _ => {
                    site.records.is_broken.store(true, Ordering::Relaxed);
                    sleep(HEARTBEAT * random.random_range(0..4_u32)).await;
                }
            }
            if !site.records.is_broken.load(Ordering::Relaxed) {
                assert!(site.refusal(&while_running, "a").await.contains("is an older copy"), "seed {seed}");
            }
            assert!(timeout(Duration::ZERO, node.failed()).await.is_err(), "seed {seed}");
            drop(node);
            directory = directory.copy();
            copies.extend([while_running, directory.copy()]);
        }
        site.records.is_broken.store(false, Ordering::Relaxed);
        let survivor = copies.first().expect("the store has run");
        accept_directory(&*survivor.0).unwrap();
        site.start(survivor, "a").await.unwrap().close().await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_refuses_an_older_copy_of_pd() {
    let (site, directory) = (Site::on(Arc::default()), Directory::new());
    let node = site.start(&directory, "a").await.unwrap();
    let old = Records::default();
    old.write(site.records.load().unwrap().into_iter().map(|(name, value)| (name, Some(value))).collect())
        .unwrap();
    sleep(HEARTBEAT * 3).await;
    node.close().await;
    drop(node);
    let restored = Site::on(Arc::new(old));
    for _ in 0..2 {
        assert!(restored.refusal(&directory, "a").await.contains("PD has lost changes"));
    }
    site.start(&directory, "a").await.unwrap().close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn stores_exchange_addresses_but_take_none_that_is_in_use() {
    let (site, directories) = (Site::on(Arc::default()), [Directory::new(), Directory::new()]);
    site.start(&directories[0], "a").await.unwrap().close().await;
    let second = site.start(&directories[1], "b").await.unwrap();
    site.network.0.lock().insert("b", second.clone());
    site.refusal(&directories[0], "b").await;
    assert!(site.refusal(&Directory::new(), "a").await.contains("already has the address a"));
    site.network.0.lock().clear();
    second.close().await;
    drop(second);
    let first = site.start(&directories[0], "b").await.unwrap();
    site.network.0.lock().insert("b", first.clone());
    let second = site.start(&directories[1], "a").await.unwrap();
    let addresses: Vec<_> = site.pd.stores().into_iter().map(|store| (store.id, store.address)).collect();
    assert_eq!(addresses, [(first.store_id(), "b".to_owned()), (second.store_id(), "a".to_owned())]);
}
