//! Commits through a gate that somebody wants for himself, while stores are away or answers get lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_codec::{CommitTs, TimeStamp};
use tidewater_proto::{
    StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, errorpb, kvrpcpb,
};
use tidewater_txn::{CommitGate, CommitPass, Refusal, Transaction, TxnClient, TxnConfig};
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::cluster::{StoreKind, TestCluster, apply, name};
use crate::faults::optimistic;

const KINDS: [StoreKind; 2] = [StoreKind::Fake, StoreKind::Real];
/// One phase, async, two phases.
const WRITES: [(&str, bool); 3] = [("a=1 b=1", false), ("a=1 z=1", false), ("a=1 z=1", true)];

/// What becomes of a request that may commit.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fate {
    /// It is never answered.
    Hangs,
    /// The region cannot do anything now.
    Refused,
    /// The first is executed and its answer lost.
    AnswerLost,
    /// Likewise, and then the region is split.
    SplitMeanwhile,
    /// The first never arrives, and nobody hears of it.
    RequestLost,
}

struct Network {
    cluster: TestCluster,
    fate: Fate,
    /// Requests that may commit, so far.
    seen: Arc<AtomicUsize>,
    store: Option<Arc<dyn StoreService>>,
}

#[async_trait]
impl StoreConnector for Network {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        let store = Some(self.cluster.connector.connect(address).await?);
        let (cluster, fate, seen) = (self.cluster.clone(), self.fate, self.seen.clone());
        Ok(Arc::new(Self { cluster, fate, seen, store }))
    }
}

#[async_trait]
impl StoreService for Network {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let store = self.store.as_ref().unwrap();
        let server_is_busy = Some(errorpb::ServerIsBusy::default());
        let region_error = Some(errorpb::Error { server_is_busy, ..Default::default() });
        let refusal = match &request {
            StoreRequest::Prewrite(prewrite) if prewrite.try_one_pc || prewrite.use_async_commit => {
                StoreResponse::Prewrite(kvrpcpb::PrewriteResponse { region_error, ..Default::default() })
            }
            StoreRequest::Commit(_) => {
                StoreResponse::Commit(kvrpcpb::CommitResponse { region_error, ..Default::default() })
            }
            _ => return store.call(request).await,
        };
        let is_first = self.seen.fetch_add(1, Ordering::SeqCst) == 0;
        match self.fate {
            Fate::Hangs => std::future::pending().await,
            Fate::Refused => Ok(refusal),
            Fate::RequestLost if is_first => Err(TransportError::Timeout),
            Fate::AnswerLost | Fate::SplitMeanwhile if is_first => {
                store.call(request).await?;
                if self.fate == Fate::SplitMeanwhile {
                    self.cluster.split_at(&["b"]).await;
                }
                Err(TransportError::Timeout)
            }
            Fate::RequestLost | Fate::AnswerLost | Fate::SplitMeanwhile => store.call(request).await,
        }
    }
}

/// Commits hold it shared; nobody passes after so many did.
struct Gate {
    lock: Arc<RwLock<()>>,
    left: AtomicUsize,
}

#[async_trait]
impl CommitGate for Gate {
    async fn enter(&self, _: CommitTs) -> Result<CommitPass, Refusal> {
        let take = |left: usize| left.checked_sub(1);
        if self.left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, take).is_err() {
            return Err(Refusal::Changed("the gate is closed".to_owned()));
        }
        let held = self.lock.clone().read_owned().await;
        Ok(CommitPass { latest: CommitTs(TimeStamp::MAX), held: Box::new(held) })
    }
}

struct Commit {
    cluster: TestCluster,
    txn: Transaction,
    gate: Arc<RwLock<()>>,
    seen: Arc<AtomicUsize>,
}

/// A transaction before its commit, which meets this fate and gets so many passes.
async fn prepare(kind: StoreKind, fate: Fate, passes: usize, (writes, two_phases): (&str, bool)) -> Commit {
    let cluster = TestCluster::start(kind, TxnConfig::default()).await;
    cluster.split_at(&["m"]).await;
    let seen = Arc::new(AtomicUsize::new(0));
    let network = Network { cluster: cluster.clone(), fate, seen: seen.clone(), store: None };
    let client = TxnClient::new(cluster.pd.clone(), Arc::new(network), TxnConfig::default());
    let mut txn = client.begin(optimistic()).await.unwrap();
    apply(&mut txn, writes);
    if two_phases {
        txn.commit_in_two_phases();
    }
    let gate = Arc::new(RwLock::new(()));
    txn.set_commit_gate(Arc::new(Gate { lock: gate.clone(), left: AtomicUsize::new(passes) }));
    Commit { cluster, txn, gate, seen }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_without_an_answer_leaves_the_gate_to_others() {
    // Seconds: at once where nothing was done, else when it is too late for what may arrive.
    let cases = [(Fate::Refused, 0.0..0.1), (Fate::Hangs, 1.0..2.5)];
    for kind in KINDS {
        for (fate, expected) in &cases {
            for writes in WRITES {
                let Commit { mut txn, gate, seen, .. } = prepare(kind, *fate, usize::MAX, writes).await;
                let commit = tokio::spawn(async move { txn.commit().await });
                while seen.load(Ordering::SeqCst) == 0 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                let begun = Instant::now();
                drop(gate.write().await);
                let waited = begun.elapsed().as_secs_f64();
                assert!(expected.contains(&waited), "{kind:?}, {fate:?}, {writes:?}: {waited} s");
                assert!(!commit.is_finished(), "it goes on trying");
                commit.abort();
            }
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_that_was_given_up_keeps_the_gate_while_it_may_happen() {
    for kind in KINDS {
        let Commit { mut txn, gate, .. } = prepare(kind, Fate::Hangs, usize::MAX, WRITES[0]).await;
        let commit = tokio::time::timeout(Duration::from_millis(500), txn.commit()).await;
        assert!(commit.is_err(), "it hangs");
        assert!(gate.try_write().is_err(), "{kind:?}: the request may still arrive");
        drop(tokio::time::timeout(Duration::from_secs(2), gate.write()).await.expect("not any more"));
    }
}

/// The answer to the only request that was let through gets lost: the keys know.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_keys_tell_what_a_lost_answer_said() {
    for kind in KINDS {
        for writes in WRITES {
            // All requests but the lost one's second try: one for each region where any may commit.
            let passes = if writes == WRITES[1] { 2 } else { 1 };
            for (fate, expected, read) in
                [(Fate::AnswerLost, "ok", writes.0), (Fate::RequestLost, "refused", "a=-")]
            {
                let Commit { cluster, mut txn, .. } = prepare(kind, fate, passes, writes).await;
                let begun = Instant::now();
                let result = txn.commit().await;
                assert_eq!(name(&result), expected, "{kind:?}, {fate:?}, {writes:?}");
                let names: Vec<_> = read.split(' ').map(|write| &write[..1]).collect();
                assert_eq!(cluster.read(&names.join(" ")).await, read, "{kind:?}, {fate:?}, {writes:?}");
                assert!(begun.elapsed() < Duration::from_secs(1), "{kind:?}, {fate:?}, {writes:?}");
            }
        }
        let Commit { cluster, mut txn, .. } =
            prepare(kind, Fate::SplitMeanwhile, usize::MAX, ("a=1 b=1", false)).await;
        assert_eq!(name(&txn.commit().await), "ok", "{kind:?}: the halves of its region know");
        assert_eq!(cluster.read("a b").await, "a=1 b=1");
    }
}
