//! The locks of large transactions: spilled, covered by ranges, or reserved. All must behave like key locks in memory.

use std::ops::Range;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::Key;
use tidewater_txn::internal::{
    RangeMode, Spill, check_conflict, enable_spill, lock_found, lock_ranges, memory_bytes, undo_and_release,
    use_range_locks,
};
use tidewater_txn::{LockOptions, LockWait, Locking, Transaction, TxnConfig, TxnError, TxnOptions};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::sleep;

use crate::cluster::{TestCluster, key, name, pairs};
use crate::shared_locks::{Store, commit, with_each_commit_on};

const BUSY: &str = "lock not available";
const NO_WAIT: LockOptions =
    LockOptions { wait: LockWait::NoWait, return_values: false, only_if_exists: false };

/// Even rows exist at the start.
const ROWS: u32 = 120;

fn row(number: u32) -> Key {
    key(&format!("r{number:04}"))
}

fn entry(number: u32) -> Key {
    key(&format!("c{number:04}"))
}

/// Runs a test on a store that spills after a few keys, or on one that does not.
async fn with_rows(spills: bool, test: impl AsyncFn(TestCluster, Store)) {
    let all = Shortcuts::default();
    with_each_commit_on(
        if spills { all.without(Shortcut::WritesInMemory) } else { all },
        async |cluster, store| {
            cluster
                .write(
                    &Vec::from_iter((0..ROWS).step_by(2).map(|number| format!("r{number:04}=0"))).join(" "),
                )
                .await;
            cluster.split_at(&["r0061"]).await;
            test(cluster, store).await;
        },
    )
    .await;
}

fn prepared(mut txn: Transaction, spills: bool) -> Transaction {
    txn.use_fair_locking();
    use_range_locks(&mut txn);
    if spills {
        enable_spill(&mut txn, &Spill::in_directory(&std::env::temp_dir(), Spill::FEW_KEYS, u64::MAX));
    }
    txn
}

async fn begin(cluster: &TestCluster, spills: bool) -> Transaction {
    prepared(cluster.pessimistic().await, spills)
}

/// What a statement does with a range of row numbers.
#[derive(Debug, Clone, Copy)]
enum Action {
    UpdateScan,
    DeleteScan,
    LockScan,
    InsertOdd,
    InsertEntries,
    UpdateEven,
    LockEach,
    ShareEach,
    ShareRanges,
}

const ACTIONS: [Action; 9] = {
    use Action::*;
    [UpdateScan, DeleteScan, LockScan, InsertOdd, InsertEntries, UpdateEven, LockEach, ShareEach, ShareRanges]
};

/// Runs a statement, which is undone if it fails.
async fn run(txn: &mut Transaction, action: Action, numbers: Range<u32>, wait: LockWait) -> &'static str {
    txn.refresh_for_update_ts().await.unwrap();
    let stage = txn.savepoint();
    let options = LockOptions { wait, ..LockOptions::default() };
    let mut result = act(txn, action, numbers, &options).await;
    if result.is_ok() {
        result = txn.lock_written_since(stage, options).await.map(drop);
    }
    match result {
        Ok(()) => txn.release(stage),
        Err(_) => undo_and_release(txn, stage).await,
    }
    name(&result)
}

async fn act(
    txn: &mut Transaction,
    action: Action,
    numbers: Range<u32>,
    options: &LockOptions,
) -> Result<(), TxnError> {
    let (range, value) = (row(numbers.start)..row(numbers.end), format!("{}", numbers.start + 1));
    match action {
        Action::UpdateScan | Action::DeleteScan | Action::LockScan => {
            let found = txn.scan_over(&txn.snapshot_for_update(), range.clone()).collect(usize::MAX).await?;
            let keys: Vec<Key> = found.into_iter().map(|(key, _)| key).collect();
            lock_ranges(txn, vec![range], RangeMode::Exclusive, options.wait).await?;
            lock_found(txn, keys.clone(), false, options.wait).await?;
            check_conflict(txn)?;
            keys.into_iter().try_for_each(|key| match action {
                Action::UpdateScan => txn.put(key, value.clone()),
                Action::DeleteScan => txn.delete(key),
                _ => Ok(()),
            })
        }
        Action::InsertOdd => numbers
            .filter(|number| number % 2 == 1)
            .try_for_each(|number| txn.insert(row(number), value.clone())),
        Action::InsertEntries => {
            let own = txn.start_ts().into_inner();
            let unique = |number| Key::new([entry(number).as_bytes(), &own.to_be_bytes()].concat());
            numbers.map(unique).try_for_each(|key| txn.put_with(key, "", Locking::Guarded))
        }
        Action::UpdateEven => {
            let keys: Vec<Key> = numbers.filter(|number| number.is_multiple_of(2)).map(row).collect();
            txn.lock_keys(keys.clone(), options.clone()).await?;
            keys.into_iter().try_for_each(|key| txn.put(key, value.clone()))
        }
        Action::LockEach => txn.lock_keys(numbers.step_by(3).map(row), options.clone()).await.map(drop),
        Action::ShareEach => {
            txn.lock_keys_shared(numbers.step_by(3).map(row), options.clone()).await.map(drop)
        }
        Action::ShareRanges => {
            let ranges = numbers.step_by(2).map(|number| entry(number)..entry(number + 1)).collect();
            lock_ranges(txn, ranges, RangeMode::Shared, options.wait).await
        }
    }
}

/// The outcome of each step of three transactions, and the rows at the end.
async fn transcript(seed: u64, spills: bool) -> Vec<String> {
    let lines = Mutex::new(Vec::new());
    with_rows(spills, async |cluster, _| {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut sessions: [Option<(Transaction, _)>; 3] = Default::default();
        for _ in 0..60 {
            let number = random.random_range(0..sessions.len());
            let (mut txn, mut savepoint) = match sessions[number].take() {
                Some(open) => open,
                None => (begin(&cluster, spills).await, None),
            };
            let outcome = match random.random_range(0..16) {
                0 | 1 => format!("commit: {}", name(&txn.commit().await)),
                2 => format!("rollback: {}", name(&txn.rollback().await)),
                3 | 4 => {
                    match savepoint.take() {
                        Some(stage) => undo_and_release(&mut txn, stage).await,
                        None => savepoint = Some(txn.savepoint()),
                    }
                    "savepoint".to_owned()
                }
                _ => {
                    let (action, first) =
                        (ACTIONS[random.random_range(0..ACTIONS.len())], random.random_range(0..ROWS));
                    let numbers = first..first + random.random_range(1..36);
                    let outcome = run(&mut txn, action, numbers.clone(), LockWait::NoWait).await;
                    // A statement that meets both may report either.
                    format!("{action:?} {numbers:?}: {}", outcome.replace("key exists", BUSY))
                }
            };
            lines.lock().push(format!("{number} {outcome}"));
            sessions[number] = (!txn.is_over()).then_some((txn, savepoint));
            sleep(Duration::from_millis(1)).await;
        }
        drop(sessions);
        sleep(Duration::from_millis(100)).await;
        let mut last = begin(&cluster, spills).await;
        let locked =
            lock_ranges(&mut last, vec![key("a")..key("z")], RangeMode::Exclusive, LockWait::NoWait).await;
        assert_eq!(name(&locked), "ok", "seed {seed}: dropped transactions leave no locks");
        let rows = last.scan(row(0)..key("s")).collect(usize::MAX).await.unwrap();
        let entries = last.scan(entry(0)..key("d")).collect(usize::MAX).await.unwrap();
        lines.lock().push(format!("{} entries, {}", entries.len(), pairs(rows)));
    })
    .await;
    lines.into_inner()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn spilling_changes_neither_conflicts_nor_results() {
    for seed in 0..12 {
        let (expected, spilled) =
            (Box::pin(transcript(seed, false)).await, Box::pin(transcript(seed, true)).await);
        assert!(expected.iter().any(|line| line.ends_with(BUSY)), "seed {seed} has no conflict");
        for (step, (found, wanted)) in spilled.iter().zip(&expected).enumerate() {
            assert_eq!(found, wanted, "seed {seed}, after {:#?}", &expected[..step]);
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn large_scans_and_inserts_take_no_key_locks() {
    with_rows(true, async |cluster, _| {
        let (mut txn, mut other) = (begin(&cluster, true).await, begin(&cluster, false).await);
        assert_eq!(run(&mut txn, Action::UpdateScan, 0..80, LockWait::NoWait).await, "ok");
        assert_eq!(run(&mut txn, Action::InsertOdd, 200..280, LockWait::NoWait).await, "ok");
        assert_eq!(txn.locks_held(), 0);
        for (number, expected) in [(40, BUSY), (80, "ok"), (241, BUSY), (242, "ok")] {
            assert_eq!(name(&other.lock_keys_shared([row(number)], NO_WAIT).await), expected, "row {number}");
            assert_eq!(name(&other.lock_keys([row(number)], NO_WAIT).await), expected, "row {number}");
        }
        // A gap lock does not delay updates, and a rival that has given up leaves nothing in the way.
        lock_ranges(&mut other, vec![row(0)..row(80)], RangeMode::Gap, LockWait::NoWait).await.unwrap();
        let mut rival = cluster.optimistic().await;
        rival.yield_to_locks();
        assert_ne!(commit(rival, "r0243=9").await, "ok");
        assert_eq!(name(&txn.commit().await), "ok");
        assert_eq!(cluster.read("r0000 r0078 r0080 r0243").await, "r0000=1 r0078=1 r0080=0 r0243=201");
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lost_range_or_reservation_fails_the_commit_only_if_its_key_was_written() {
    for (action, rival, expected) in [
        (Action::UpdateScan, "r0100=9", "ok"),
        (Action::UpdateScan, "r0040=9", "rolled back"),
        (Action::InsertOdd, "r0040=9", "ok"),
        (Action::InsertOdd, "r0041=9", "key exists"),
    ] {
        with_rows(true, async |cluster, store| {
            let mut txn = begin(&cluster, true).await;
            assert_eq!(run(&mut txn, action, 0..80, LockWait::NoWait).await, "ok");
            store.restart(&cluster).await;
            cluster.write(rival).await;
            txn.refresh_for_update_ts().await.unwrap();
            assert_eq!(name(&txn.commit().await), expected, "{action:?} and {rival}");
            assert_eq!(cluster.read(&rival[..5]).await, rival);
        })
        .await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_commit_that_only_locked_a_covered_row_is_no_conflict() {
    with_rows(true, async |cluster, _| {
        let (mut txn, mut holder) = (begin(&cluster, true).await, begin(&cluster, false).await);
        holder.lock_keys([row(0)], NO_WAIT).await.unwrap();
        let outcomes = tokio::join!(run(&mut txn, Action::UpdateScan, 0..80, LockWait::Default), async {
            sleep(Duration::from_millis(100)).await;
            commit(holder, "x=1").await
        });
        assert_eq!((outcomes, name(&txn.commit().await)), (("ok", "ok"), "ok"));
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn waits_end_with_the_large_transaction_and_the_small_one_loses_a_deadlock() {
    let cases = [
        (Action::UpdateScan, 40),
        (Action::InsertOdd, 41),
        (Action::UpdateEven, 40),
        (Action::ShareEach, 39),
    ];
    for (action, number) in cases {
        with_rows(true, async |cluster, _| {
            let (mut large, mut small) = (begin(&cluster, true).await, begin(&cluster, false).await);
            for first in (0..96).step_by(24) {
                assert_eq!(run(&mut large, action, first..first + 24, LockWait::NoWait).await, "ok");
            }
            assert_eq!(run(&mut large, Action::InsertEntries, 0..8, LockWait::NoWait).await, "ok");
            small.lock_keys([key("x")], NO_WAIT).await.unwrap();
            let outcomes = tokio::join!(large.lock_keys([key("x")], LockOptions::default()), async {
                sleep(Duration::from_millis(100)).await;
                let outcome = name(&small.lock_keys([row(number)], LockOptions::default()).await);
                small.rollback().await.unwrap();
                outcome
            });
            assert_eq!((name(&outcomes.0), outcomes.1), ("ok", "deadlock"), "{action:?}");

            let (mut waiter, begun) = (begin(&cluster, false).await, tokio::time::Instant::now());
            let (waited, ()) = tokio::join!(waiter.lock_keys([row(number)], LockOptions::default()), async {
                sleep(Duration::from_millis(100)).await;
                large.rollback().await.unwrap();
            });
            assert_eq!(name(&waited), "ok", "{action:?}");
            assert!((100..500).contains(&begun.elapsed().as_millis()), "{action:?} wakes its waiters");
        })
        .await;
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_duplicate_in_the_last_batch_frees_the_keys_of_the_statement_only() {
    with_rows(true, async |cluster, _| {
        cluster.write("r0079=9").await;
        let (mut txn, mut other) = (begin(&cluster, true).await, begin(&cluster, false).await);
        assert_eq!(run(&mut txn, Action::InsertOdd, 0..16, LockWait::NoWait).await, "ok");
        let stage = txn.savepoint();
        (1..80).step_by(2).chain([40]).for_each(|number| match number {
            ..16 | 40 => txn.put(row(number), "2").unwrap(),
            _ => txn.insert(row(number), "2").unwrap(),
        });
        let failed = txn.lock_written_since(stage, NO_WAIT).await;
        assert!(matches!(failed, Err(TxnError::KeyExists { key }) if key == row(79)));
        txn.rollback_to(stage);
        assert_eq!(name(&other.lock_keys((16..80).map(row), NO_WAIT).await), "ok");
        assert_eq!(name(&other.lock_keys([row(15)], NO_WAIT).await), BUSY);
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_statement_locks_all_batches_before_it_reports_a_write_conflict() {
    with_rows(true, async |cluster, _| {
        let (mut txn, mut other) = (begin(&cluster, true).await, begin(&cluster, false).await);
        cluster.write("r0002=9").await;
        let stage = txn.savepoint();
        (0..80).step_by(2).for_each(|number| txn.put(row(number), "1").unwrap());
        assert_eq!(name(&txn.lock_written_since(stage, NO_WAIT).await), "write conflict");
        assert_eq!((txn.locks_held(), name(&other.lock_keys([row(78)], NO_WAIT).await)), (40, BUSY));
    })
    .await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn scattered_locks_take_bounded_memory_and_expire_with_their_client() {
    with_rows(true, async |cluster, _| {
        let client = cluster
            .another_client(TxnConfig { lifetime_max: Duration::from_secs(60), ..TxnConfig::default() });
        let mut txn = prepared(client.begin(TxnOptions::default()).await.unwrap(), true);
        for first in (0..1_200).step_by(24) {
            for action in [Action::LockEach, Action::ShareRanges] {
                assert_eq!(run(&mut txn, action, first..first + 24, LockWait::NoWait).await, "ok");
            }
            assert_eq!(run(&mut txn, Action::ShareEach, first + 1..first + 24, LockWait::NoWait).await, "ok");
        }
        // The 1,400 locks would take more than 200 KiB.
        assert!(memory_bytes(&txn) < 64 << 10, "{} bytes", memory_bytes(&txn));
        assert_eq!(txn.locks_held(), 400);
        for (seconds, expected) in [(55, BUSY), (60, "ok")] {
            sleep(Duration::from_secs(seconds)).await;
            let mut other = begin(&cluster, false).await;
            for wanted in [row(0), row(1), row(1_197), row(1_198), entry(1_198)] {
                assert_eq!(name(&other.lock_keys([wanted.clone()], NO_WAIT).await), expected, "{wanted}");
            }
            assert_eq!(name(&other.lock_keys([row(2), entry(1_197)], NO_WAIT).await), "ok");
            other.rollback().await.unwrap();
        }
    })
    .await;
}
