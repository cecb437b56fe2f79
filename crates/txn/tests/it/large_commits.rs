//! Large commits with chunks of a few keys: random transactions and faults against a map.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::{Key, StartTs};
use tidewater_kv::{Cf, Engine, IteratorOptions, MemoryEngine, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_txn::fault::{Faults, FaultyConnector};
use tidewater_txn::internal::{Spill, enable_spill, has_spilled, new_client};
use tidewater_txn::{
    Decision, LockOptions, OnePhaseCommit, Transaction, TxnClient, TxnConfig, TxnError, TxnKind, TxnOptions,
};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::{Duration, Instant, sleep, timeout};

use crate::cluster::{TokioClock, key, value};

const KEYS: u32 = 120;

type Model = BTreeMap<Key, Bytes>;

struct World {
    pd: Arc<PlacementDriver>,
    engine: Arc<MemoryEngine>,
    store: Arc<dyn StoreService>,
    client: TxnClient,
    model: Model,
    rng: SmallRng,
}

/// The connection of a client that is killed after a number of requests.
#[derive(Clone)]
struct Link {
    store: Arc<dyn StoreService>,
    requests_left: Arc<AtomicI64>,
    delay: Duration,
}

#[async_trait]
impl StoreConnector for Link {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl StoreService for Link {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        if self.requests_left.fetch_sub(1, Ordering::Relaxed) <= 0 {
            return Err(TransportError::Closed);
        }
        if matches!(request, StoreRequest::Prewrite(_)) && !self.delay.is_zero() {
            sleep(self.delay).await;
        }
        self.store.call(request).await
    }
}

impl Link {
    fn to(store: &Arc<dyn StoreService>) -> Self {
        Self { store: store.clone(), requests_left: Arc::new(i64::MAX.into()), delay: Duration::ZERO }
    }
}

fn few_keys() -> Shortcuts {
    Shortcuts::ALL.without(Shortcut::WritesInMemory)
}

fn name(number: u32) -> Key {
    key(&format!("r{number:04}"))
}

impl World {
    /// The store writes sorted runs for even seeds, and batches for odd ones.
    async fn start(seed: u64) -> Self {
        let clock = Arc::new(TokioClock(Instant::now()));
        let pd = PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), clock).unwrap();
        let (engine, mut rng) = (Arc::new(MemoryEngine::new()), SmallRng::seed_from_u64(seed));
        let config = NodeConfig { address: "store".to_owned(), gc_poll_interval: None, ..Default::default() };
        let shortcuts = if seed.is_multiple_of(2) { few_keys() } else { Shortcuts::ALL };
        let node = tidewater_kv::internal::open_node(config, engine.clone(), pd.clone(), None, shortcuts);
        let store: Arc<dyn StoreService> = node.await.unwrap();
        let client = TxnClient::new(pd.clone(), Arc::new(Link::to(&store)), TxnConfig::default());
        let borders: Vec<_> = (0..seed % 4).map(|_| name(rng.random_range(0..KEYS))).collect();
        client.split_regions(borders).await.unwrap();
        let model: Model = (0..KEYS).step_by(2).map(|number| (name(number), value("old"))).collect();
        let mut txn = client.begin(TxnOptions::default()).await.unwrap();
        model.iter().for_each(|(key, value)| txn.put(key.clone(), value.clone()).unwrap());
        txn.commit().await.unwrap();
        sleep(Duration::from_secs(1)).await;
        Self { pd, engine, store, client, model, rng }
    }

    fn writer(&mut self, connector: Arc<dyn StoreConnector>, request_keys_max: usize) -> TxnClient {
        let modes = [OnePhaseCommit::WhenPossible, OnePhaseCommit::AcrossRegions];
        let config = TxnConfig {
            seed: self.rng.random(),
            request_keys_max,
            one_phase_commit: modes[self.rng.random_range(0..2_usize)],
            lifetime_max: Duration::from_secs(60),
            ..TxnConfig::default()
        };
        new_client(self.pd.clone(), connector, config, few_keys())
    }

    /// Returns a transaction that has spilled, and the data after its commit.
    async fn random_txn(&mut self, client: &TxnClient, kind: TxnKind) -> (Transaction, Model) {
        let mut txn = client.begin(TxnOptions { kind, ..TxnOptions::default() }).await.unwrap();
        enable_spill(&mut txn, &Spill::in_directory(&std::env::temp_dir(), Spill::FEW_KEYS, u64::MAX));
        let (mut after, locks_keys) = (self.model.clone(), self.rng.random_bool(0.7));
        for number in (0..KEYS).map(|step| step * 7 % KEYS) {
            let len = if self.rng.random_bool(0.1) { 300 } else { 3 };
            let (key, new) = (name(number), value(&self.rng.random_range(0..10_u8).to_string().repeat(len)));
            match self.rng.random_range(0..10) {
                0 | 1 => continue,
                2 if locks_keys => {}
                3 | 4 => {
                    after.remove(&key);
                    txn.delete(key.clone()).unwrap();
                }
                _ if after.insert(key.clone(), new.clone()).is_some() => txn.put(key.clone(), new).unwrap(),
                _ => txn.insert(key.clone(), new).unwrap(),
            }
            if locks_keys && self.rng.random_bool(0.3) {
                txn.lock_keys([key], LockOptions::default()).await.unwrap();
            }
        }
        assert!(has_spilled(txn.buffer()));
        (txn, after)
    }

    fn random_kind(&mut self) -> TxnKind {
        if self.rng.random_bool(0.3) { TxnKind::Optimistic } else { TxnKind::Pessimistic }
    }

    /// Reads everything at a new timestamp, by a scan in either direction or by keys.
    async fn read(&self) -> (StartTs, Model) {
        let ts = StartTs(self.client.current_timestamp().await.unwrap());
        let (snapshot, keys) = (self.client.snapshot(ts), (0..KEYS).map(name).collect::<Vec<_>>());
        let rows = match (ts.0.physical_ms() + ts.into_inner()) % 3 {
            0 => return (ts, snapshot.batch_get(&keys).await.unwrap()),
            1 => snapshot.scan(key("r")..key("s")),
            _ => snapshot.scan_reverse(key("r")..key("s")),
        };
        (ts, rows.collect(usize::MAX).await.unwrap().into_iter().collect())
    }

    fn count(&self, cf: Cf) -> usize {
        self.records(cf).len()
    }

    fn records(&self, cf: Cf) -> Vec<Vec<u8>> {
        let mut entries = self.engine.snapshot().iterator(cf, IteratorOptions::range(b"z".to_vec(), None));
        let first = entries.seek(b"z").unwrap().then(|| entries.value().to_vec());
        std::iter::successors(first, |_| entries.next().unwrap().then(|| entries.value().to_vec())).collect()
    }

    /// The locks of puts and deletes, which readers notice.
    fn blocking_locks(&self) -> usize {
        self.records(Cf::Lock).iter().filter(|lock| matches!(lock[0], b'P' | b'D')).count()
    }

    /// Another transaction can overwrite every key, and garbage collection leaves no lock.
    async fn check_usable(&self) {
        let mut txn = self.client.begin(TxnOptions::default()).await.unwrap();
        txn.lock_keys((0..KEYS).step_by(3).map(name), LockOptions::default()).await.unwrap();
        (0..KEYS).for_each(|number| txn.delete(name(number)).unwrap());
        txn.commit().await.unwrap();
        drop(txn);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(self.read().await.1, Model::new());
        self.client.collect_garbage(StartTs(self.client.current_timestamp().await.unwrap())).await.unwrap();
        assert_eq!(self.count(Cf::Lock), 0);
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_leaves_no_lock_and_readers_never_wait() {
    for seed in 0..8 {
        let mut world = World::start(seed).await;
        // The commit goes on well beyond the lifetime of the transaction.
        let link = Link { delay: Duration::from_secs(9), ..Link::to(&world.store) };
        let (writer, kind) = (world.writer(Arc::new(link), 1), world.random_kind());
        let (mut txn, after) = world.random_txn(&writer, kind).await;
        let mut seen = Vec::new();
        let watch = async {
            for _ in 0..8 {
                sleep(Duration::from_millis(6_100)).await;
                let asked = Instant::now();
                seen.push(world.read().await);
                assert_eq!(asked.elapsed(), Duration::ZERO, "{seed}");
            }
        };
        sleep(Duration::from_secs(50)).await;
        let commit = async { (txn.commit().await.unwrap(), world.count(Cf::Lock)) };
        let ((commit, locks), ()) = tokio::join!(commit, watch);
        assert_eq!(locks, 0, "{seed}");
        seen.push(world.read().await);
        for (ts, rows) in seen {
            assert_eq!(&rows, if ts.0 >= commit.0 { &after } else { &world.model }, "{seed}");
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_duplicate_in_the_last_key_leaves_nothing() {
    for seed in 0..6 {
        let mut world = World::start(seed).await;
        let mut other = world.client.begin(TxnOptions::default()).await.unwrap();
        other.put(key("t"), value("taken")).unwrap();
        other.commit().await.unwrap();
        let (writer, kind) = (world.writer(Arc::new(Link::to(&world.store)), 3), world.random_kind());
        let (mut txn, _) = world.random_txn(&writer, kind).await;
        txn.insert(key("t"), value("again")).unwrap();
        let versions = world.count(Cf::Write);
        assert!(matches!(txn.commit().await, Err(TxnError::KeyExists { .. })), "{seed}");
        // Only the primary has a rollback record.
        let counts = [Cf::Lock, Cf::Default, Cf::Write].map(|cf| world.count(cf));
        assert_eq!(counts, [0, 0, versions + 1], "{seed}");
        assert_eq!(world.read().await.1, world.model, "{seed}");
        drop((txn, other));
        world.check_usable().await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_kill_at_any_request_leaves_all_or_nothing() {
    let (mut rolled_back, mut read_through) = (0, 0);
    for seed in 0..4 {
        for requests in 0.. {
            let mut world = World::start(seed).await;
            let link = Link::to(&world.store);
            let (writer, kind) = (world.writer(Arc::new(link.clone()), 32), world.random_kind());
            let (mut txn, after) = world.random_txn(&writer, kind).await;
            link.requests_left.store(requests, Ordering::Relaxed);
            let is_acknowledged = txn.commit().await.is_ok();
            drop(txn);
            let was_killed = link.requests_left.load(Ordering::Relaxed) < 0;
            let locks = world.count(Cf::Lock);
            assert_eq!(
                &world.read().await.1,
                if is_acknowledged { &after } else { &world.model },
                "{seed} {requests}"
            );
            rolled_back += usize::from(locks > 0 && !is_acknowledged);
            read_through += usize::from(locks > 0 && is_acknowledged);
            // Each reader has one more region cleaned up.
            for _ in 0..4 * usize::from(requests % 2 == 0) {
                sleep(Duration::from_secs(30)).await;
                world.read().await;
            }
            sleep(Duration::from_secs(1)).await;
            assert!(requests % 2 == 1 || world.blocking_locks() == 0, "{seed} {requests}");
            sleep(Duration::from_secs(30)).await;
            world.check_usable().await;
            if !was_killed {
                break;
            }
        }
    }
    assert!(rolled_back > 10 && read_through > 4, "{rolled_back} {read_through}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_bad_network_and_a_dropped_commit_leave_all_or_nothing() {
    let mut commits = 0;
    for seed in 0..24_u64 {
        let mut world = World::start(seed).await;
        let faults = Faults { duplicate: 0.2, ..Faults::default() };
        let network = FaultyConnector::new(Arc::new(Link::to(&world.store)), faults, seed);
        let (writer, kind) = (world.writer(Arc::new(network), 4), world.random_kind());
        let (mut txn, after) = world.random_txn(&writer, kind).await;
        if seed.is_multiple_of(3) {
            txn.lock_keys_shared(
                (0..20).map(|number| key(&format!("parent{number}"))),
                LockOptions::default(),
            )
            .await
            .unwrap();
        }
        let patience = Duration::from_millis(if seed.is_multiple_of(2) { 60_000 } else { seed * 15 });
        let watch = async {
            let mut seen = Vec::new();
            for _ in 0..8 {
                sleep(Duration::from_millis(37)).await;
                seen.push(world.read().await.1);
            }
            seen
        };
        let commit = async move { timeout(patience, txn.commit()).await };
        let (result, mut seen) = tokio::join!(commit, watch);
        assert!(matches!(result, Ok(Ok(_))) || (result.is_err() && seed % 2 == 1), "{seed}: {result:?}");
        sleep(Duration::from_secs(60)).await;
        seen.push(world.read().await.1);
        let old = seen.iter().take_while(|rows| **rows == world.model).count();
        assert!(seen[old..].iter().all(|rows| *rows == after), "{seed}");
        assert!(old < seen.len() || result.is_err(), "{seed}");
        commits += usize::from(old < seen.len());
        world.check_usable().await;
    }
    assert!((12..24).contains(&commits), "{commits}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_prepared_transaction_is_finished_after_a_kill_at_any_step() {
    let (mut finished, mut unprepared) = (0, 0);
    for seed in 0..24_u64 {
        let mut world = World::start(seed).await;
        let link = Link::to(&world.store);
        let writer = world.writer(Arc::new(link.clone()), 32);
        let (mut txn, after) = world.random_txn(&writer, TxnKind::Pessimistic).await;
        // The record then has more pieces than are buffered.
        let (padding, has_padding) = (Bytes::from(vec![7; 900_000]), seed % 6 == 5);
        (0..4 * usize::from(has_padding))
            .for_each(|at| txn.put(key(&format!("u{at}")), padding.clone()).unwrap());
        let decision = if seed % 4 == 1 { Decision::Rollback } else { Decision::Commit };
        link.requests_left.store(seed as i64 * 3, Ordering::Relaxed);
        let is_promised = matches!(txn.prepare(value("name"), value("")).await, Ok(true));
        drop(txn);
        assert_eq!(world.read().await.1, world.model, "{seed}");
        for prepared in world.client.prepared_transactions().await.unwrap().iter().filter(|_| is_promised) {
            let _ = writer.finish_prepared(prepared, decision).await;
        }
        sleep(Duration::from_secs(120)).await;
        let (waiting, rescuer) = (
            world.client.recover_prepared().await.unwrap(),
            world.writer(Arc::new(Link::to(&world.store)), 32),
        );
        for prepared in &waiting {
            assert_eq!(rescuer.finish_prepared(prepared, decision).await.unwrap(), Some(decision), "{seed}");
        }
        let is_committed = decision == Decision::Commit && (is_promised || !waiting.is_empty());
        assert_eq!(&world.read().await.1, if is_committed { &after } else { &world.model }, "{seed}");
        let found = world.client.snapshot(world.read().await.0).get(&key("u3")).await.unwrap();
        assert!(found == (is_committed && has_padding).then_some(padding), "{seed}");
        assert_eq!(world.client.prepared_transactions().await.unwrap(), []);
        *(if is_promised { &mut finished } else { &mut unprepared }) += 1;
        world.check_usable().await;
    }
    assert!(finished > 6 && unprepared > 3, "{finished} {unprepared}");
}
