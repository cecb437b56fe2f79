//! Range locks: conflicts, expiry, stores that lose their memory, and stores that have none.

use std::time::Duration;

use tidewater_proto::PdService;
use tidewater_proto::internal::VersionRequest;
use tidewater_txn::internal::{
    RangeMode, lock_ranges, note_unlocked_read, use_range_locks, uses_range_locks,
};
use tidewater_txn::{LockOptions, LockWait, Locking, Transaction, TxnConfig};
use tokio::time::sleep;

use crate::cluster::{StoreKind, TestCluster, key, name};
use crate::shared_locks::{commit, with_each_commit};

const BUSY: &str = "lock not available";

async fn begin(cluster: &TestCluster) -> Transaction {
    let mut txn = cluster.pessimistic().await;
    txn.use_fair_locking();
    use_range_locks(&mut txn);
    txn
}

async fn lock(txn: &mut Transaction, start: &str, end: &str) -> &'static str {
    name(&lock_ranges(txn, vec![key(start)..key(end)], RangeMode::Exclusive, LockWait::NoWait).await)
}

/// A statement that writes one key.
async fn write(txn: &mut Transaction, written: &str, locking: Locking) -> &'static str {
    let stage = txn.savepoint();
    txn.put_with(key(written), "1", locking).unwrap();
    name(&txn.lock_written_since(stage, LockOptions { wait: LockWait::NoWait, ..Default::default() }).await)
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn ranges_conflict_over_keys_and_with_writes() {
    with_each_commit(async |cluster, _| {
        for locking in [Locking::WithStatement, Locking::Guarded] {
            let (mut first, mut second) = (begin(&cluster).await, begin(&cluster).await);
            assert_eq!([lock(&mut first, "b", "q").await, lock(&mut second, "a", "p").await], ["ok"; 2]);
            assert_eq!(lock(&mut second, "a", "q").await, BUSY);
            assert_eq!(write(&mut second, "e", locking).await, BUSY);
            assert_eq!(write(&mut second, "r", locking).await, "ok");
            assert_eq!(lock(&mut first, "q", "s").await, BUSY);
            second.rollback().await.unwrap();
            assert_eq!(lock(&mut first, "q", "s").await, "ok");
            first.rollback().await.unwrap();
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_write_that_the_statement_has_missed_is_a_conflict() {
    with_each_commit(async |cluster, _| {
        let mut txn = begin(&cluster).await;
        cluster.write("e=1").await;
        assert_eq!(lock(&mut txn, "a", "z").await, "write conflict");
        assert_eq!(
            write(&mut begin(&cluster).await, "f", Locking::Guarded).await,
            BUSY,
            "the range stays locked"
        );
        txn.refresh_for_update_ts().await.unwrap();
        assert_eq!([lock(&mut txn, "a", "z").await, commit(txn, "b=1").await], ["ok"; 2]);
        assert_eq!(write(&mut begin(&cluster).await, "f", Locking::Guarded).await, "ok");
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lost_range_fails_the_commit_only_if_it_was_written() {
    with_each_commit(async |cluster, store| {
        for (rival, own, expected) in
            [("q=1", "x=1", "ok"), ("f=1", "x=1", "rolled back"), ("f=2", "", "rolled back")]
        {
            let mut txn = begin(&cluster).await;
            assert_eq!(lock(&mut txn, "e", "m").await, "ok");
            store.restart(&cluster).await;
            cluster.write(rival).await;
            // A new lease must not vouch for the old range.
            assert_eq!(lock(&mut txn, "m", "n").await, "ok");
            assert_eq!(commit(txn, own).await, expected, "{rival}");
            sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_uncommitted_write_in_a_lost_range_fails_the_commit() {
    with_each_commit(async |cluster, store| {
        for locking in [Locking::Guarded, Locking::WithStatement] {
            for (written, expected) in [("f", "rolled back"), ("q", "ok")] {
                let mut txn = begin(&cluster).await;
                assert_eq!(lock(&mut txn, "e", "m").await, "ok");
                store.restart(&cluster).await;
                let mut rival = begin(&cluster).await;
                assert_eq!(write(&mut rival, written, locking).await, "ok");
                assert_eq!(commit(txn, "x=1").await, expected, "{written}, {locking:?}");
                rival.rollback().await.unwrap();
                sleep(Duration::from_millis(1)).await;
            }
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lost_range_with_a_key_fails_the_commit_if_it_may_have_been_shared() {
    with_each_commit(async |cluster, store| {
        let finalize = VersionRequest { raise_to: "0.2".to_owned(), ..Default::default() };
        cluster.pd.cluster_version(finalize).await.unwrap();
        cluster.write("f=1").await;
        for (start, reads, has_rival, expected) in [
            ("e", true, false, "rolled back"),
            ("e", false, true, "rolled back"),
            ("e", false, false, "ok"),
            ("g", true, true, "ok"),
        ] {
            let mut txn = begin(&cluster).await;
            assert_eq!(lock(&mut txn, start, "m").await, "ok");
            if reads {
                note_unlocked_read(&mut txn);
            }
            store.restart(&cluster).await;
            let mut rival = begin(&cluster).await;
            if has_rival {
                assert_eq!(lock(&mut rival, start, "m").await, "ok");
            }
            assert_eq!(commit(txn, "x=1").await, expected, "from {start}, {reads}, {has_rival}");
            rival.rollback().await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lost_write_fails_the_commit_only_after_a_later_read() {
    with_each_commit(async |cluster, store| {
        cluster.write("h0=1 h1=1 h2=1").await;
        for (written, locking) in
            [("f", Locking::Guarded), ("g", Locking::WithStatement), ("h", Locking::WithStatement)]
        {
            for (number, (reads, is_lost, expected)) in
                [(true, true, "rolled back"), (true, false, "ok"), (false, true, "ok")]
                    .into_iter()
                    .enumerate()
            {
                let (mut txn, written) = (begin(&cluster).await, format!("{written}{number}"));
                assert_eq!(write(&mut txn, &written, locking).await, "ok");
                if reads {
                    note_unlocked_read(&mut txn);
                }
                if is_lost {
                    store.restart(&cluster).await;
                }
                // Writing the key again must not conceal the loss.
                assert_eq!(write(&mut txn, &written, locking).await, "ok");
                assert_eq!(commit(txn, "x=1").await, expected, "{written}");
                sleep(Duration::from_millis(1)).await;
            }
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn ranges_last_as_long_as_their_heartbeats() {
    let config = TxnConfig { lifetime_max: Duration::from_secs(60), ..TxnConfig::default() };
    let cluster = TestCluster::start(StoreKind::Real, config).await;
    let mut holder = begin(&cluster).await;
    assert_eq!(lock(&mut holder, "a", "m").await, "ok");
    cluster.split_at(&["d"]).await;
    sleep(Duration::from_secs(55)).await;
    let mut writer = begin(&cluster).await;
    assert_eq!(write(&mut writer, "e", Locking::WithStatement).await, BUSY);
    writer.lock_keys([key("e")], LockOptions::default()).await.unwrap();
    assert_eq!([commit(writer, "e=1").await, commit(holder, "x=1").await], ["ok", "rolled back"]);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_without_range_locks_makes_the_statement_run_again_without_them() {
    let cluster = TestCluster::start(StoreKind::Fake, TxnConfig::default()).await;
    let mut txn = begin(&cluster).await;
    assert_eq!(write(&mut txn, "e", Locking::Guarded).await, "ok");
    assert_eq!(lock(&mut txn, "a", "z").await, "write conflict");
    assert!(!uses_range_locks(&txn));
    assert_eq!(commit(txn, "b=1").await, "ok");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_duplicate_in_a_lost_range_is_reported_as_the_loss() {
    with_each_commit(async |cluster, store| {
        let mut txn = begin(&cluster).await;
        assert_eq!(lock(&mut txn, "e", "g").await, "ok");
        store.restart(&cluster).await;
        cluster.write("f=1").await;
        txn.refresh_for_update_ts().await.unwrap();
        let stage = txn.savepoint();
        txn.insert(key("f"), "2").unwrap();
        assert_eq!(name(&txn.lock_written_since(stage, LockOptions::default()).await), "rolled back");
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_releases_gap_locks_even_if_a_store_has_lost_them() {
    with_each_commit(async |cluster, store| {
        for is_lost in [false, true] {
            let mut txn = begin(&cluster).await;
            lock_ranges(&mut txn, vec![key("e")..key("g")], RangeMode::Gap, LockWait::NoWait).await.unwrap();
            assert_eq!(write(&mut begin(&cluster).await, "f", Locking::Guarded).await, BUSY);
            if is_lost {
                store.restart(&cluster).await;
            }
            assert_eq!(commit(txn, "e=1").await, "ok");
            let mut writer = begin(&cluster).await;
            assert_eq!(write(&mut writer, "f", Locking::Guarded).await, "ok");
            writer.rollback().await.unwrap();
        }
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_missing_key_that_stays_unlocked_passes_a_range() {
    with_each_commit(async |cluster, _| {
        let (mut holder, mut other) = (begin(&cluster).await, begin(&cluster).await);
        assert_eq!(lock(&mut holder, "e", "g").await, "ok");
        let options = LockOptions { wait: LockWait::NoWait, return_values: true, only_if_exists: true };
        assert_eq!(other.lock_keys([key("f")], options).await.unwrap().values[&key("f")], None);
        assert_eq!(write(&mut other, "f", Locking::WithStatement).await, BUSY);
    })
    .await;
}
