//! Range locks across a planned change of leader.

use std::time::Duration;

use tidewater_codec::Key;
use tidewater_proto::PdService;
use tidewater_proto::internal::VersionRequest;
use tidewater_txn::internal::{RangeMode, held_ranges, lock_ranges, use_range_locks};
use tidewater_txn::{LockOptions, LockWait, Locking, TxnError, TxnKind, TxnOptions};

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

/// The new leader does not know of an announced write, and grants a range over it. It still checks the prewrite.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_was_announced_to_the_previous_leader_is_no_phantom() {
    let cluster = Replicated::start(3, quick()).await;
    cluster.wait_for_replicas(3).await;
    let client = cluster.client();
    let begin = async |lock_wait_timeout| {
        let options = TxnOptions { kind: TxnKind::Pessimistic, lock_wait_timeout, ..Default::default() };
        let mut txn = client.begin(options).await.unwrap();
        use_range_locks(&mut txn);
        txn
    };
    let (mut patient, mut hasty) = (begin(None).await, begin(Some(Duration::from_millis(50))).await);
    for (writer, key) in [(&mut patient, "b"), (&mut hasty, "c")] {
        let stage = writer.savepoint();
        writer.put_with(Key::new(key), "v", Locking::Guarded).unwrap();
        writer.lock_written_since(stage, LockOptions::default()).await.unwrap();
    }
    let (mut reader, range) = (begin(None).await, || vec![Key::new("a")..Key::new("d")]);
    let refused = lock_ranges(&mut reader, range(), RangeMode::Shared, LockWait::NoWait).await;
    assert!(matches!(refused, Err(TxnError::LockNotAvailable { .. })), "{refused:?}");

    cluster.node(cluster.leading_store().await).hand_over(TIMEOUT).await;
    lock_ranges(&mut reader, range(), RangeMode::Shared, LockWait::NoWait).await.unwrap();
    let written = tokio::spawn(async move { patient.commit().await });
    let timed_out = hasty.commit().await;
    assert!(matches!(timed_out, Err(TxnError::LockWaitTimeout { .. })), "{timed_out:?}");
    assert!(!written.is_finished());
    reader.put(Key::new("k"), "v").unwrap();
    let read_until = reader.commit().await.unwrap();
    assert!(written.await.unwrap().unwrap() >= read_until);
}
