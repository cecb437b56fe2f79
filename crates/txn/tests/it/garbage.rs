//! What open snapshots see is not collected, as long as their client claims it.

use std::time::Duration;

use tidewater_codec::StartTs;
use tidewater_txn::{TxnConfig, TxnError};
use tokio::time::sleep;

use crate::cluster::{StoreKind, TestCluster, key, pairs};

const DAY: Duration = Duration::from_secs(86_400);
const FIVE_MINUTES: Duration = Duration::from_secs(300);

#[tokio::test(crate = "testkit", start_paused = true)]
async fn claimed_versions_are_kept_and_others_are_missed() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let collector = cluster.another_client(TxnConfig::default());
    let collect = || async {
        let now = StartTs(collector.current_timestamp().await.unwrap());
        (now, collector.collect_garbage(now).await.unwrap())
    };
    let client = &cluster.client;
    cluster.write("a=1 b=1 c=1").await;
    let old = client.snapshot(StartTs(client.current_timestamp().await.unwrap()));
    cluster.write("a=2 b=-").await;
    for _ in 0..4 {
        client.claim_versions("reader", DAY).await.unwrap();
        sleep(FIVE_MINUTES).await;
        let (_, safe_point) = collect().await;
        assert!(safe_point < old.ts(), "{safe_point}");
        assert_eq!(pairs(old.scan(key("a")..key("d")).collect(9).await.unwrap()), "a=1 b=1 c=1");
    }
    // The client is not heard of for some time.
    sleep(FIVE_MINUTES * 3).await;
    assert_eq!(old.get(&key("a")).await.unwrap().as_deref(), Some(&b"1"[..]), "nobody has collected it");
    let (now, safe_point) = collect().await;
    assert_eq!(safe_point, now);
    let results = [
        old.get(&key("b")).await.map(drop),
        old.batch_get([&key("b")]).await.map(drop),
        old.scan(key("a")..key("d")).collect(9).await.map(drop),
    ];
    for result in results {
        assert!(matches!(result, Err(TxnError::Collected { .. })), "{result:?}");
    }
    assert_eq!(cluster.read("a b c").await, "a=2 b=- c=1");
}

/// Locks go no further than the safe point does: their transactions may be alive.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn locks_of_transactions_that_are_claimed_stay() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let collector = cluster.another_client(TxnConfig::default());
    cluster.write("a=1").await;
    let mut txn = cluster.pessimistic().await;
    txn.lock_keys([key("a")], Default::default()).await.unwrap();
    cluster.client.claim_versions("writer", DAY).await.unwrap();
    sleep(FIVE_MINUTES).await;
    let now = collector.current_timestamp().await.unwrap();
    collector.collect_garbage(StartTs(now)).await.unwrap();
    txn.put(key("a"), "2").unwrap();
    txn.commit().await.unwrap();
    drop(txn);
    assert_eq!(cluster.read("a").await, "a=2");
    // Once nobody reads, what is claimed follows the present.
    sleep(FIVE_MINUTES).await;
    cluster.client.claim_versions("writer", DAY).await.unwrap();
    let now = collector.current_timestamp().await.unwrap();
    let safe_point = collector.collect_garbage(StartTs(now)).await.unwrap();
    let behind_ms = now.physical_ms() - safe_point.0.physical_ms();
    assert!((1..=61_000).contains(&behind_ms), "{behind_ms}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn snapshots_of_a_transaction_stay_claimed_after_its_end() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    cluster.write("a=1").await;
    let earlier = StartTs(cluster.client.current_timestamp().await.unwrap());
    cluster.write("a=2").await;
    let txn = cluster.pessimistic().await;
    cluster.write("a=3").await;
    let later = StartTs(cluster.client.current_timestamp().await.unwrap());
    let snapshots =
        [(earlier, "1"), (later, "3")].map(|(ts, value)| (txn.snapshot_at(ts, Default::default()), value));
    drop(txn);
    cluster.write("a=4").await;
    for (snapshot, value) in snapshots {
        sleep(FIVE_MINUTES).await;
        cluster.client.claim_versions("reader", DAY).await.unwrap();
        let now = StartTs(cluster.client.current_timestamp().await.unwrap());
        assert!(cluster.client.collect_garbage(now).await.unwrap() < snapshot.ts());
        assert_eq!(snapshot.get(&key("a")).await.unwrap().as_deref(), Some(value.as_bytes()));
    }
}
