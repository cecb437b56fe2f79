//! Shared and fair locks: fallback, expiry, and stores that lose their memory.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_kv::internal::open_node;
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_txn::{LockOptions, LockWait, OnePhaseCommit, Transaction, TxnClient, TxnConfig};
use tidewater_types::internal::Shortcuts;
use tokio::time::{Instant, sleep};

use crate::cluster::{StoreKind, TestCluster, TokioClock, apply, key, name, on_each_store};

const NO_WAIT: LockOptions =
    LockOptions { wait: LockWait::NoWait, return_values: false, only_if_exists: false };

async fn share(txn: &mut Transaction, keys: &str) -> &'static str {
    name(&txn.lock_keys_shared(keys.split(' ').map(key), NO_WAIT).await)
}

async fn lock(txn: &mut Transaction, keys: &str) -> &'static str {
    txn.use_fair_locking();
    name(&txn.lock_keys(keys.split(' ').map(key), NO_WAIT).await)
}

pub(crate) async fn commit(mut txn: Transaction, writes: &str) -> &'static str {
    apply(&mut txn, writes);
    name(&txn.commit().await)
}

/// A store that can be restarted, and can receive its last lock request again.
#[derive(Clone, Default)]
pub(crate) struct Store {
    engine: Arc<MemoryEngine>,
    shortcuts: Shortcuts,
    node: Arc<Mutex<Option<Arc<Node>>>>,
    last_lock: Arc<Mutex<Option<StoreRequest>>>,
}

impl Store {
    pub(crate) async fn restart(&self, cluster: &TestCluster) {
        let config = NodeConfig { gc_poll_interval: None, ..NodeConfig::default() };
        let node =
            open_node(config, self.engine.clone(), cluster.pd.clone(), None, self.shortcuts).await.unwrap();
        *self.node.lock() = Some(node);
    }
}

#[async_trait]
impl StoreService for Store {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        if matches!(request, StoreRequest::PessimisticLock(_)) {
            *self.last_lock.lock() = Some(request.clone());
        }
        let node = self.node.lock().clone().unwrap();
        node.call(request).await
    }
}

#[async_trait]
impl StoreConnector for Store {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(self.clone()))
    }
}

/// Runs a test with locks that are confirmed between two phases, and within one.
pub(crate) async fn with_each_commit(test: impl AsyncFn(TestCluster, Store)) {
    with_each_commit_on(Shortcuts::default(), test).await;
}

pub(crate) async fn with_each_commit_on(shortcuts: Shortcuts, test: impl AsyncFn(TestCluster, Store)) {
    for one_phase_commit in [OnePhaseCommit::WhenPossible, OnePhaseCommit::AcrossRegions] {
        let clock = Arc::new(TokioClock(Instant::now()));
        let pd = PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), clock).unwrap();
        let store = Store { shortcuts, ..Store::default() };
        let connector = Arc::new(store.clone());
        let client = TxnClient::new(
            pd.clone(),
            connector.clone(),
            TxnConfig { one_phase_commit, ..TxnConfig::default() },
        );
        let cluster = TestCluster { pd, connector, client };
        store.restart(&cluster).await;
        cluster.split_at(&["d"]).await;
        cluster.write("p=1").await;
        test(cluster, store).await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_without_shared_locks_grants_exclusive_ones() {
    for (kind, expected) in [(StoreKind::Real, "ok"), (StoreKind::Fake, "lock not available")] {
        let cluster = TestCluster::start(kind, TxnConfig::default()).await;
        let (mut first, mut second) = (cluster.pessimistic().await, cluster.pessimistic().await);
        assert_eq!([share(&mut first, "p").await, share(&mut second, "p").await], ["ok", expected]);
        assert_eq!([commit(first, "a=1").await, commit(second, "b=1").await], ["ok", "ok"]);
        assert_eq!(lock(&mut cluster.pessimistic().await, "p").await, "ok");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn of_an_optimistic_holder_and_writer_the_first_to_commit_wins() {
    on_each_store(|cluster| async move {
        for first in [0, 1] {
            let mut both = [(cluster.optimistic().await, "c=1"), (cluster.optimistic().await, "p=1")];
            assert_eq!(share(&mut both[0].0, "p").await, "ok");
            both.rotate_left(first);
            for ((txn, writes), expected) in both.into_iter().zip(["ok", "write conflict"]) {
                assert_eq!(commit(txn, writes).await, expected);
            }
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn shared_locks_last_as_long_as_their_heartbeats() {
    let config = TxnConfig { lifetime_max: Duration::from_secs(60), ..TxnConfig::default() };
    let cluster = TestCluster::start(StoreKind::Real, config).await;
    cluster.split_at(&["d"]).await;
    let mut holder = cluster.pessimistic().await;
    assert_eq!(share(&mut holder, "a b p").await, "ok");
    sleep(Duration::from_secs(55)).await;
    let mut writer = cluster.pessimistic().await;
    assert_eq!([lock(&mut writer, "b").await, lock(&mut writer, "p").await], ["lock not available"; 2]);
    writer.lock_keys(["a", "b", "p"].map(key), LockOptions::default()).await.unwrap();
    assert_eq!(commit(holder, "c=1").await, "rolled back");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lost_shared_lock_fails_the_commit_only_if_the_key_was_written() {
    with_each_commit(async |cluster, store| {
        for (write, expected) in [("q=1", "ok"), ("p=2", "rolled back")] {
            let mut holder = cluster.pessimistic().await;
            assert_eq!(share(&mut holder, "p").await, "ok");
            store.restart(&cluster).await;
            cluster.write(write).await;
            assert_eq!(commit(holder, "c=1").await, expected);
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_writer_that_read_before_a_holder_committed_reads_again_with_its_lock() {
    with_each_commit(async |cluster, store| {
        for restarts in [false, true] {
            let (mut holder, mut writer) = (cluster.pessimistic().await, cluster.pessimistic().await);
            assert_eq!([share(&mut holder, "p").await, commit(holder, "c=1").await], ["ok"; 2]);
            if restarts {
                store.restart(&cluster).await;
            }
            assert_eq!([lock(&mut writer, "p").await, lock(&mut writer, "p").await], ["write conflict"; 2]);
            assert_eq!(share(&mut cluster.pessimistic().await, "p").await, "lock not available");
            writer.refresh_for_update_ts().await.unwrap();
            assert_eq!([lock(&mut writer, "p").await, commit(writer, "p=2").await], ["ok"; 2]);
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_writer_fails_if_a_holder_may_have_committed_while_its_lock_was_lost() {
    with_each_commit(async |cluster, store| {
        let (mut holder, mut writer) = (cluster.pessimistic().await, cluster.pessimistic().await);
        writer.require_unbroken_locks();
        assert_eq!(lock(&mut writer, "p").await, "ok");
        store.restart(&cluster).await;
        assert_eq!([share(&mut holder, "p").await, commit(holder, "c=1").await], ["ok"; 2]);
        store.restart(&cluster).await;
        assert_eq!(commit(writer, "p=-").await, "rolled back");
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_delayed_duplicate_does_not_restore_a_lost_lock() {
    with_each_commit(async |cluster, store| {
        for is_shared in [false, true] {
            let mut txn = cluster.pessimistic().await;
            assert_eq!(if is_shared { share(&mut txn, "p").await } else { lock(&mut txn, "p").await }, "ok");
            let duplicate = store.last_lock.lock().take().unwrap();
            store.restart(&cluster).await;
            cluster.write("p=2").await;
            store.call(duplicate).await.unwrap();
            txn.refresh_for_update_ts().await.unwrap();
            assert_eq!(commit(txn, "c=1").await, "rolled back");
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_waiter_keeps_its_place_while_holders_come_and_go() {
    let cluster = &TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let served = &Mutex::new(Vec::new());
    // Later arrivals wait for several seconds, and each of their requests reports a holder that has ended since.
    let clients = (0..20).map(|arrival| async move {
        sleep(Duration::from_millis(170) * arrival).await;
        let mut txn = cluster.pessimistic().await;
        txn.use_fair_locking();
        txn.get_for_update(&key("p")).await.unwrap();
        served.lock().push(arrival);
        sleep(Duration::from_millis(610)).await;
        assert_eq!(commit(txn, "p=1").await, "ok");
    });
    futures::future::join_all(clients).await;
    assert_eq!(*served.lock(), (0..20).collect::<Vec<_>>());
}
