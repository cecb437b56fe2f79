//! Prepared transactions under garbage collection, crashes and competing coordinators.

use std::sync::Arc;

use tidewater_codec::StartTs;
use tidewater_txn::fault::{Faults, FaultyConnector};
use tidewater_txn::{Decision, TxnClient, TxnConfig, TxnError, TxnOptions};
use tokio::time::{Duration, sleep, timeout};

use crate::cluster::{StoreKind, TestCluster, apply, key, read, value};

const BEFORE: &str = "a=0 b=0 c=-";
const AFTER: &str = "a=1 b=- c=1";

async fn start() -> TestCluster {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    cluster.split_at(&["b", "c", "d"]).await;
    cluster.write(BEFORE).await;
    cluster
}

fn unreliable(cluster: &TestCluster, seed: u64) -> TxnClient {
    let faults = Faults { duplicate: 0.2, ..Faults::default() };
    let network = Arc::new(FaultyConnector::new(cluster.connector.clone(), faults, seed));
    TxnClient::new(cluster.pd.clone(), network, TxnConfig { seed, ..TxnConfig::default() })
}

async fn prepare(client: &TxnClient, name: u64, writes: &str) -> Result<bool, TxnError> {
    let mut txn = client.begin(TxnOptions::default()).await?;
    apply(&mut txn, writes);
    txn.prepare(value(&name.to_string()), value("note")).await
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn garbage_collection_passes_a_prepared_transaction() {
    let cluster = start().await;
    let (client, long) = (&cluster.client, "v".repeat(300));
    // More locks than one page of the collector's scan, and more bytes than one piece of the record.
    let many: Vec<_> = (0..1100).map(|number| format!("d{number}={long}")).collect();
    assert!(prepare(client, 0, &format!("{AFTER} {}", many.join(" "))).await.unwrap());
    assert!(!prepare(client, 0, "e=1").await.unwrap());
    sleep(Duration::from_secs(600)).await;
    let now = StartTs(client.current_timestamp().await.unwrap());
    assert_eq!(client.collect_garbage(now).await.unwrap(), now);

    let mut earlier = cluster.pessimistic().await;
    assert_eq!(read(&earlier, "a b c").await, BEFORE);
    assert!(matches!(earlier.get_for_update(&key("c")).await, Err(TxnError::LockWaitTimeout { .. })));
    let prepared = &client.recover_prepared().await.unwrap()[0];
    assert_eq!(client.finish_prepared(prepared, Decision::Commit).await.unwrap(), Some(Decision::Commit));
    assert_eq!(read(&earlier, "a b c").await, BEFORE);
    assert_eq!(cluster.read("a b c d999 e").await, format!("{AFTER} d999={long} e=-"));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_duplicate_key_fails_the_preparation() {
    let cluster = start().await;
    let mut txn = cluster.pessimistic().await;
    txn.insert(key("a"), value("1")).unwrap();
    assert!(matches!(txn.prepare(value("name"), value("")).await, Err(TxnError::KeyExists { .. })));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_that_cannot_amend_locks_fails_the_preparation() {
    let cluster = TestCluster::start(StoreKind::Fake, TxnConfig::default()).await;
    assert!(matches!(prepare(&cluster.client, 0, AFTER).await, Err(TxnError::Store { .. })));
    assert_eq!(cluster.client.prepared_transactions().await.unwrap(), []);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_crash_at_any_step_leaves_all_writes_or_none() {
    let (cluster, mut commits) = (start().await, 0);
    for millis in 0..150 {
        let (crashing, mut is_promised) = (unreliable(&cluster, millis), false);
        let work = async {
            is_promised = prepare(&crashing, millis, AFTER).await?;
            crashing.finish_prepared(&crashing.prepared_transactions().await?[0], Decision::Commit).await
        };
        let outcome = timeout(Duration::from_millis(millis), work).await;
        assert!(matches!(outcome, Err(_) | Ok(Ok(Some(Decision::Commit)))), "{millis}: {outcome:?}");
        sleep(Duration::from_secs(60)).await;
        assert!([BEFORE, AFTER].contains(&&*cluster.read("a b c").await), "{millis}");
        for prepared in cluster.client.recover_prepared().await.unwrap() {
            is_promised = true;
            cluster.client.finish_prepared(&prepared, Decision::Commit).await.unwrap();
        }
        assert_eq!(cluster.read("a b c").await, if is_promised { AFTER } else { BEFORE }, "{millis}");
        commits += u32::from(is_promised);
        cluster.write(BEFORE).await;
    }
    assert!((10..140).contains(&commits), "{commits}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn competing_coordinators_agree() {
    let cluster = start().await;
    for seed in 0..60 {
        assert!(prepare(&cluster.client, 0, AFTER).await.unwrap());
        let prepared = &cluster.client.prepared_transactions().await.unwrap()[0];
        let [one, other] = [seed, seed + 100].map(|seed| unreliable(&cluster, seed));
        let watch = async {
            let mut readers = Vec::new();
            for _ in 0..30 {
                readers.push(cluster.optimistic().await);
                sleep(Duration::from_millis(3)).await;
            }
            readers
        };
        let (first, second, readers) = tokio::join!(
            one.finish_prepared(prepared, Decision::Commit),
            other.finish_prepared(prepared, Decision::Rollback),
            watch
        );
        for outcome in [first.unwrap(), second.unwrap()].into_iter().flatten() {
            assert_eq!(
                cluster.read("a b c").await,
                if outcome == Decision::Commit { AFTER } else { BEFORE },
                "{seed}"
            );
        }
        for reader in readers {
            assert!([BEFORE, AFTER].contains(&&*read(&reader, "a b c").await), "{seed}");
        }
        cluster.write(BEFORE).await;
    }
}
