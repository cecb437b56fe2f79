//! A client stalls at each request of a commit in turn, until garbage collection has passed its transaction.
//!
//! Meanwhile another client deletes one of the two written keys. What that client read before is the outcome: the
//! commit must report nothing else, and must change nothing afterward.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_codec::StartTs;
use tidewater_proto::{
    PdService, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, kvrpcpb,
};
use tidewater_txn::{
    AsyncCommit, Decision, OnePhaseCommit, Transaction, TxnClient, TxnConfig, TxnError, TxnKind, TxnOptions,
};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::cluster::{ADDRESS, StoreKind, TestCluster, apply, key};

const DAY: Duration = Duration::from_secs(86_400);
/// Longer than a claim lasts.
const ABSENCE: Duration = Duration::from_secs(900);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Stall {
    BeforeRequest,
    BeforeResponse,
    /// The request is executed, and times out after the stall.
    LostResponse,
    /// The request is executed after the stall, and its client never continues.
    BeforeLastRequest,
}

struct Link {
    stall: Stall,
    /// The number of requests before the one that stalls.
    countdown: AtomicI64,
    has_ended: watch::Sender<bool>,
}

struct Behind<T>(Arc<Link>, T);

#[async_trait]
impl StoreConnector for Behind<Arc<dyn StoreConnector>> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Behind(Arc::clone(&self.0), self.1.connect(address).await?)))
    }
}

#[async_trait]
impl StoreService for Behind<Arc<dyn StoreService>> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let Self(link, store) = self;
        // A stalled client sends none.
        if matches!(request, StoreRequest::TxnHeartBeat(_)) {
            return Err(TransportError::Timeout);
        }
        if link.countdown.fetch_sub(1, Ordering::Relaxed) != 0 {
            return store.call(request).await;
        }
        let end = async { drop(link.has_ended.subscribe().wait_for(|has_ended| *has_ended).await) };
        if matches!(link.stall, Stall::BeforeRequest | Stall::BeforeLastRequest) {
            end.await;
            let response = store.call(request).await;
            if link.stall == Stall::BeforeLastRequest {
                std::future::pending::<()>().await;
            }
            return response;
        }
        let response = store.call(request).await;
        end.await;
        if link.stall == Stall::LostResponse { Err(TransportError::Timeout) } else { response }
    }
}

struct Trial {
    cluster: TestCluster,
    link: Arc<Link>,
    client: TxnClient,
}

impl Trial {
    async fn new(config: &TxnConfig, regions: &[&str], stall: Stall) -> Self {
        let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
        cluster.split_at(regions).await;
        cluster.write("a=1 x=1").await;
        let link =
            Arc::new(Link { stall, countdown: AtomicI64::new(-1), has_ended: watch::Sender::new(false) });
        let connector = Arc::new(Behind(Arc::clone(&link), Arc::clone(&cluster.connector)));
        let client = TxnClient::new(cluster.pd.clone(), connector, config.clone());
        client.claim_versions("stalling", DAY).await.unwrap();
        Self { cluster, link, client }
    }

    async fn begin(&self, kind: TxnKind) -> Transaction {
        let mut txn = self.client.begin(TxnOptions { kind, ..TxnOptions::default() }).await.unwrap();
        if kind == TxnKind::Pessimistic {
            txn.lock_keys([key("a"), key("x")], Default::default()).await.unwrap();
        }
        apply(&mut txn, "a=2 x=2");
        txn
    }

    /// Returns the safe point.
    async fn collect(&self) -> StartTs {
        let now = StartTs(self.cluster.client.current_timestamp().await.unwrap());
        assert_eq!(self.cluster.client.collect_garbage(now).await.unwrap(), now);
        now
    }

    /// Collects the first region as a store does in the background: long after the locks were resolved.
    async fn collect_late(&self, safe_point: StartTs) {
        let region = self.cluster.pd.get_region(Default::default()).await.unwrap().region.unwrap();
        let context = Some(kvrpcpb::Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: region.peers.first().copied(),
            ..Default::default()
        });
        let request = StoreRequest::Gc(kvrpcpb::GcRequest { context, safe_point: safe_point.into_inner() });
        let store = self.cluster.connector.connect(ADDRESS).await.unwrap();
        let Ok(StoreResponse::Gc(response)) = store.call(request).await else { panic!("another response") };
        assert_eq!(response, kvrpcpb::GcResponse::default());
    }

    /// Runs the work with a stall at one request. Returns its result and whether the transaction has committed, or
    /// `None` if the work ends without that request.
    async fn play<T>(&self, position: i64, work: impl Future<Output = T>) -> Option<(T, bool)> {
        self.link.countdown.store(position, Ordering::Relaxed);
        let work = async {
            let result = work.await;
            (self.link.countdown.swap(-1, Ordering::Relaxed) < 0).then_some(result)
        };
        let others = async {
            sleep(ABSENCE).await;
            self.collect().await;
            self.cluster.client.recover_prepared().await.unwrap();
            let outcome = self.cluster.read("a x").await;
            self.cluster.write("a=-").await;
            self.collect().await;
            self.link.has_ended.send_replace(true);
            outcome
        };
        let (result, outcome) = tokio::join!(work, others);
        sleep(Duration::from_secs(60)).await;
        let (has_committed, expected) = match outcome.as_str() {
            "a=1 x=1" => (false, "a=- x=1"),
            "a=2 x=2" => (true, "a=- x=2"),
            partial => panic!("{partial}"),
        };
        assert_eq!(self.cluster.read("a x").await, expected, "{:?} at {position}", self.link.stall);
        Some((result?, has_committed))
    }
}

const STALLS: [Stall; 3] = [Stall::BeforeRequest, Stall::BeforeResponse, Stall::LostResponse];

async fn sweep(config: TxnConfig, regions: &[&str]) {
    for (kind, stall) in [TxnKind::Optimistic, TxnKind::Pessimistic]
        .into_iter()
        .flat_map(|kind| STALLS.map(|stall| (kind, stall)))
    {
        for position in 0.. {
            let trial = Trial::new(&config, regions, stall).await;
            let mut txn = trial.begin(kind).await;
            let Some((result, has_committed)) = trial.play(position, txn.commit()).await else {
                assert!(position > 0);
                break;
            };
            let is_true =
                matches!(result, Err(TxnError::Undetermined { .. })) || result.is_ok() == has_committed;
            assert!(is_true, "{kind:?}, {stall:?} at {position}: {result:?}");
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn one_phase() {
    sweep(TxnConfig::default(), &[]).await;
    sweep(TxnConfig { one_phase_commit: OnePhaseCommit::AcrossRegions, ..TxnConfig::default() }, &["m"])
        .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn asynchronous() {
    sweep(TxnConfig { async_commit: AsyncCommit::WhenPossible, ..TxnConfig::default() }, &["m"]).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn two_phases() {
    sweep(TxnConfig { async_commit: AsyncCommit::Never, ..TxnConfig::default() }, &["m"]).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_prepared_transaction_that_has_committed_is_not_reported_as_rolled_back() {
    for stall in STALLS {
        for position in 0.. {
            let trial = Trial::new(&TxnConfig::default(), &["m"], stall).await;
            let mut txn = trial.begin(TxnKind::Pessimistic).await;
            assert!(txn.prepare("name".into(), "".into()).await.unwrap());
            drop(txn);
            let prepared = trial.client.prepared_transactions().await.unwrap().remove(0);
            // Another client of the coordinator repeats the decision.
            let repeat = async {
                sleep(ABSENCE / 2).await;
                trial.cluster.client.finish_prepared(&prepared, Decision::Commit).await.unwrap();
            };
            let finish = trial.client.finish_prepared(&prepared, Decision::Commit);
            let (Some((result, has_committed)), ()) = tokio::join!(trial.play(position, finish), repeat)
            else {
                break;
            };
            let is_true = has_committed && !matches!(result, Ok(Some(Decision::Rollback)));
            assert!(is_true, "{stall:?} at {position}: {result:?}");
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_prepared_transaction_whose_commit_stalls_commits_all_keys() {
    for stall in [Stall::BeforeRequest, Stall::BeforeLastRequest] {
        for position in 0.. {
            let trial = Trial::new(&TxnConfig::default(), &["m"], stall).await;
            let mut txn = trial.begin(TxnKind::Pessimistic).await;
            // The commit record of a deleted primary is garbage as soon as it is below the safe point.
            apply(&mut txn, "a=-");
            assert!(txn.prepare("name".into(), "".into()).await.unwrap());
            drop(txn);
            let prepared = trial.client.prepared_transactions().await.unwrap().remove(0);
            trial.link.countdown.store(position, Ordering::Relaxed);
            let finish = trial.client.finish_prepared(&prepared, Decision::Commit);
            let (_, safe_point) = tokio::join!(timeout(ABSENCE * 2, finish), async {
                sleep(ABSENCE).await;
                let safe_point = trial.collect().await;
                trial.link.has_ended.send_replace(true);
                safe_point
            });
            let has_stalled = trial.link.countdown.swap(-1, Ordering::Relaxed) < 0;
            sleep(Duration::from_secs(60)).await;
            trial.collect_late(safe_point).await;
            trial.cluster.client.finish_prepared(&prepared, Decision::Commit).await.unwrap();
            assert_eq!(trial.cluster.read("a x").await, "a=- x=2", "{stall:?} at {position}");
            if !has_stalled {
                break;
            }
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_that_has_seen_no_later_timestamp_refuses_a_delayed_request() {
    let trial = Trial::new(&TxnConfig::default(), &[], Stall::BeforeRequest).await;
    let mut txn = trial.begin(TxnKind::Optimistic).await;
    trial.cluster.write("a=-").await;
    let safe_point = StartTs(trial.cluster.client.current_timestamp().await.unwrap());
    trial.link.countdown.store(0, Ordering::Relaxed);
    let (result, ()) = tokio::join!(txn.commit(), async {
        sleep(ABSENCE).await;
        assert_eq!(trial.cluster.client.collect_garbage(safe_point).await.unwrap(), safe_point);
        trial.link.has_ended.send_replace(true);
    });
    assert!(result.is_err());
    assert_eq!(trial.cluster.read("a x").await, "a=- x=1");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_old_transaction_commits_if_nothing_has_been_collected() {
    let trial = Trial::new(&TxnConfig::default(), &[], Stall::BeforeRequest).await;
    let mut txn = trial.begin(TxnKind::Optimistic).await;
    sleep(ABSENCE).await;
    txn.commit().await.unwrap();
    assert_eq!(trial.cluster.read("a x").await, "a=2 x=2");
}
