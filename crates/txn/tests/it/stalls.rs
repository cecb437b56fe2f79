//! A transaction whose client is alive keeps its locks while its store, or its heartbeats, are slow.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_codec::StartTs;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_txn::internal::{Spill, enable_spill};
use tidewater_txn::{LockOptions, LockWait, TxnClient, TxnConfig, TxnKind, TxnOptions};
use tokio::sync::Mutex;
use tokio::time::{Duration, sleep};

use crate::cluster::{StoreKind, TestCluster, key, name};

#[derive(Clone)]
struct SlowStore {
    inner: Arc<dyn StoreService>,
    /// Requests pass it in the order of their arrival, as they pass the latch of a key.
    queue: Arc<Mutex<()>>,
    /// Makes heartbeats wait forever, and commits for longer than a lock lives.
    has_late_heartbeats: bool,
}

#[async_trait]
impl StoreConnector for SlowStore {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl StoreService for SlowStore {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        match request {
            StoreRequest::TxnHeartBeat(_) if self.has_late_heartbeats => std::future::pending().await,
            StoreRequest::Commit(_) if self.has_late_heartbeats => sleep(Duration::from_secs(30)).await,
            _ => {}
        }
        let _turn = self.queue.lock().await;
        self.inner.call(request).await
    }
}

async fn start(has_late_heartbeats: bool) -> (TestCluster, SlowStore) {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let inner = cluster.connector.connect("store-1").await.unwrap();
    (cluster, SlowStore { inner, queue: Arc::default(), has_late_heartbeats })
}

fn client(cluster: &TestCluster, store: &SlowStore) -> TxnClient {
    TxnClient::new(cluster.pd.clone(), Arc::new(store.clone()), TxnConfig::default())
}

fn pessimistic() -> TxnOptions {
    TxnOptions { kind: TxnKind::Pessimistic, ..TxnOptions::default() }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_stall_of_the_store_expires_no_lock() {
    for (from, length) in [(9, 12), (9, 45), (19, 25), (2, 31), (15, 100)] {
        let (cluster, store) = start(false).await;
        let mut owner = client(&cluster, &store).begin(pessimistic()).await.unwrap();
        owner.lock_keys([key("a")], LockOptions::default()).await.unwrap();
        let stall = async {
            sleep(Duration::from_secs(from)).await;
            let _stalled = store.queue.lock().await;
            sleep(Duration::from_secs(length)).await;
        };
        let other = client(&cluster, &store);
        let rivals = async {
            for _ in 0..from + 30 {
                sleep(Duration::from_millis(1_001)).await;
                let mut rival = other.begin(pessimistic()).await.unwrap();
                let at_once = LockOptions { wait: LockWait::NoWait, ..LockOptions::default() };
                let locked = rival.lock_keys([key("a")], at_once).await;
                assert_eq!(name(&locked), "lock not available", "a stall of {length} s after {from} s");
            }
        };
        tokio::join!(stall, rivals);
        owner.put(key("a"), "1").unwrap();
        owner.commit().await.unwrap();
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_client_never_expires_its_own_large_commit() {
    for is_own_reader in [true, false] {
        let (cluster, store) = start(true).await;
        let writer = client(&cluster, &store);
        let mut txn = writer.begin(TxnOptions::default()).await.unwrap();
        enable_spill(&mut txn, &Spill::in_directory(&std::env::temp_dir(), Spill::FEW_KEYS, u64::MAX));
        (0..100).for_each(|number| txn.put(key(&format!("k{number}")), "1").unwrap());
        let reader = if is_own_reader { &writer } else { &cluster.client };
        let read = async {
            sleep(Duration::from_secs(25)).await;
            let snapshot = reader.snapshot(StartTs(reader.current_timestamp().await.unwrap()));
            assert_eq!(snapshot.get(&key("k7")).await.unwrap(), None);
        };
        let (committed, ()) = tokio::join!(txn.commit(), read);
        assert_eq!(committed.is_ok(), is_own_reader, "{committed:?}");
    }
}
