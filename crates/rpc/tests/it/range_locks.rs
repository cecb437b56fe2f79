//! Range locks across a planned change of leader.

use std::time::Duration;

use tidewater_codec::Key;
use tidewater_proto::PdService;
use tidewater_proto::internal::VersionRequest;
use tidewater_txn::internal::{RangeMode, held_ranges, lock_ranges};
use tidewater_txn::{LockWait, TxnOptions};

use crate::replicated::{Replicated, quick};
use crate::waiting::{TIMEOUT, attempts};

#[tokio::test(flavor = "multi_thread")]
async fn ranges_follow_the_leader_once_the_upgrade_is_finalized() {
    let cluster = Replicated::start(3, quick()).await;
    cluster.wait_for_replicas(3).await;
    let client = cluster.client();
    // Returns the ranges that are held after the transfer, and after the commit.
    let transfer = async || {
        let mut txn = client.begin(TxnOptions::default()).await.unwrap();
        let range = vec![Key::new("a")..Key::new("b")];
        lock_ranges(&mut txn, range, RangeMode::Exclusive, LockWait::NoWait).await.unwrap();
        cluster.node(cluster.leading_store().await).hand_over(TIMEOUT).await;
        // This waits until the new leader serves.
        txn.get(&Key::new("a")).await.unwrap();
        let during = held_ranges(&client, 9).await.unwrap().items.len();
        txn.put(Key::new("k"), "v").unwrap();
        txn.commit().await.unwrap();
        (during, held_ranges(&client, 9).await.unwrap().items.len())
    };
    assert_eq!(transfer().await, (0, 0));

    let finalize = VersionRequest { raise_to: "0.2".to_owned(), ..Default::default() };
    cluster.pd.cluster_version(finalize).await.unwrap();
    // The stores learn of it within a heartbeat interval.
    for _ in attempts() {
        tokio::time::sleep(Duration::from_millis(150)).await;
        match transfer().await {
            (0, 0) => {}
            held => return assert_eq!(held, (1, 0)),
        }
    }
    panic!("the range was never passed on");
}
