//! What clients in other languages expect of a store, beside the commands themselves: see client-go's `txnkv`.

use tidewater_proto::kvrpcpb::{self, Op, prewrite_request::PessimisticAction};

use crate::{call, stores::Stores, support::*};

/// A prewrite of one key that was locked before.
fn of_locked(start_ts: u64, for_update_ts: u64, op: Op, key: &str) -> kvrpcpb::PrewriteRequest {
    kvrpcpb::PrewriteRequest {
        mutations: vec![mutation(op, key, "")],
        for_update_ts,
        pessimistic_actions: vec![PessimisticAction::DoPessimisticCheck.into()],
        ..prewrite(start_ts, &[(key, "")])
    }
}

#[tokio::test]
async fn a_shared_lock_leaves_the_value_as_it_is() {
    let store = Store::memory().await;
    store.write(1, &[("k", "v")]).await;
    let request = kvrpcpb::PessimisticLockRequest {
        mutations: vec![mutation(Op::SharedPessimisticLock, "k", "")],
        ..lock(10, 10, &["k"])
    };
    assert_eq!(store.lock(request).await.errors, []);
    let rival = store.lock(lock(11, 11, &["k"])).await;
    assert_eq!(rival.errors[0].locked.as_ref().unwrap().lock_version, 10);
    assert_eq!(store.prewrite(of_locked(10, 10, Op::SharedLock, "k")).await.errors, []);
    assert_eq!(store.commit(&["k"], 10, 20).await, None);
    assert_eq!(store.value("k", 30).await.as_deref(), Some("v"));
}

#[tokio::test]
async fn numbers_of_a_later_protocol_are_refused() {
    const LATER: i32 = 77;
    let store = Store::memory().await;
    store.write(1, &[("k", "v")]).await;
    let of_later = |change: fn(&mut kvrpcpb::PrewriteRequest)| {
        let mut request = of_locked(10, 10, Op::Put, "k");
        change(&mut request);
        request
    };
    for (request, what) in [
        (of_later(|request| request.mutations[0].op = LATER), "operation"),
        (of_later(|request| request.mutations[0].assertion = LATER), "assertion"),
        (of_later(|request| request.assertion_level = LATER), "assertion level"),
        (of_later(|request| request.pessimistic_actions[0] = LATER), "pessimistic action"),
    ] {
        let answer = store.prewrite(request).await;
        assert_eq!(answer.errors[0].abort, format!("unknown {what} 77"));
    }
    let of_later = |change: fn(&mut kvrpcpb::PessimisticLockRequest)| {
        let mut request = lock(10, 10, &["k"]);
        change(&mut request);
        request
    };
    for (request, what) in [
        (of_later(|request| request.mutations[0].op = LATER), "operation"),
        (of_later(|request| request.mutations[0].assertion = LATER), "assertion"),
        (of_later(|request| request.wake_up_mode = LATER), "wake-up mode"),
    ] {
        let answer = store.lock(request).await;
        assert_eq!(answer.errors[0].abort, format!("unknown {what} 77"));
    }
    let context = Some(kvrpcpb::Context { isolation_level: LATER, ..store.context(b"k") });
    let answer = call!(store, Get, kvrpcpb::GetRequest { context, key: bytes("k"), version: 10 });
    assert_eq!(answer.error.unwrap().abort, "unknown isolation level 77");
    assert_eq!(store.value("k", 30).await.as_deref(), Some("v"));
}

#[tokio::test]
async fn what_a_lock_request_tells_of_a_key_is_a_read() {
    let store = Store::memory().await;
    let request = kvrpcpb::PessimisticLockRequest {
        return_values: true,
        lock_only_if_exists: true,
        ..lock(500, 500, &["absent"])
    };
    assert_eq!(store.lock(request).await.not_founds, [true]);
    assert!(store.write(10, &[("absent", "1")]).await > 500, "or the statement's next read would find it");
    // The same for inserts that are only checked, and for rollbacks that must stay.
    let request = kvrpcpb::PrewriteRequest {
        mutations: vec![mutation(Op::CheckNotExists, "never", "")],
        ..prewrite(600, &[("never", "")])
    };
    assert_eq!(store.prewrite(request).await.errors, []);
    assert!(store.write(11, &[("never", "1")]).await > 600);
    let request = kvrpcpb::CleanupRequest {
        context: Some(store.context(b"c")),
        key: bytes("c"),
        start_version: 700,
        current_ts: 0,
    };
    assert_eq!(call!(store, Cleanup, request), kvrpcpb::CleanupResponse::default());
    assert!(store.write(12, &[("d", "1")]).await > 700);
}

#[tokio::test]
async fn a_key_that_is_locked_again_has_the_new_primary() {
    let store = Store::memory().await;
    store.lock(lock(10, 10, &["old", "k"])).await;
    // The statement fails, the client gives the old primary back and chooses another.
    store.unlock(&["old"], 10, 10).await;
    let again = kvrpcpb::PessimisticLockRequest { min_commit_ts: 21, ..lock(10, 20, &["k"]) };
    assert_eq!(store.lock(again).await.errors, []);
    let met = store.lock(lock(30, 30, &["k"])).await.errors[0].locked.clone().unwrap();
    assert_eq!((met.primary_lock, met.min_commit_ts, met.lock_for_update_ts), (bytes("k"), 21, 20));
    let request = kvrpcpb::CheckTxnStatusRequest {
        primary_key: bytes("k"),
        lock_ts: 10,
        current_ts: 31,
        resolving_pessimistic_lock: true,
        verify_is_primary: true,
        ..Default::default()
    };
    let answer = store.check_txn(request).await;
    assert_eq!((answer.error, answer.lock_ttl), (None, 3000));
}

#[tokio::test]
async fn a_pessimistic_lock_that_was_left_over_decides_nothing() {
    let store = Store::memory().await;
    // The primary is "new"; the lock on "k" is from before, and names another.
    let left_over = kvrpcpb::PessimisticLockRequest { primary_lock: bytes("old"), ..lock(10, 10, &["k"]) };
    store.lock(left_over).await;
    let ask = |resolving_pessimistic_lock| kvrpcpb::CheckTxnStatusRequest {
        primary_key: bytes("k"),
        lock_ts: 10,
        current_ts: 11,
        rollback_if_not_exist: true,
        resolving_pessimistic_lock,
        verify_is_primary: true,
        ..Default::default()
    };
    let answer = store.check_txn(ask(true)).await;
    assert!(answer.error.unwrap().primary_mismatch.is_some(), "the transaction may still choose");
    let answer = store.check_txn(ask(false)).await;
    assert_eq!((answer.error.clone(), answer.action()), (None, kvrpcpb::Action::LockNotExistRollback));
    assert_eq!(store.lock(lock(20, 20, &["k"])).await.errors, [], "the lock is gone");
}

#[tokio::test]
async fn who_commits_a_pessimistic_transaction_need_not_wait() {
    let store = Store::memory().await;
    store.prewrite(prewrite(5, &[("index", "1")])).await;
    let skips = vec![PessimisticAction::SkipPessimisticCheck.into()];
    let request = kvrpcpb::PrewriteRequest {
        for_update_ts: 10,
        pessimistic_actions: skips,
        ..prewrite(10, &[("index", "2")])
    };
    let ttl = async |request| store.prewrite(request).await.errors[0].locked.as_ref().unwrap().lock_ttl;
    assert_eq!(ttl(request.clone()).await, 0, "settle it at once");
    assert_eq!(ttl(kvrpcpb::PrewriteRequest { guarded: true, ..request }).await, 3000, "ours knows how long");
    assert_eq!(ttl(prewrite(10, &[("index", "2")])).await, 3000);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_deadlock_names_the_key_by_its_hash() {
    let store = std::sync::Arc::new(Store::memory().await);
    store.lock(lock(10, 10, &["a"])).await;
    store.lock(lock(20, 20, &["b"])).await;
    let waiter = tokio::spawn({
        let store = store.clone();
        let request = kvrpcpb::PessimisticLockRequest { wait_timeout: 1000, ..lock(10, 10, &["b"]) };
        async move { store.lock(request).await }
    });
    while store.node.lock_wait_count() == 0 {
        tokio::task::yield_now().await;
    }
    let request = kvrpcpb::PessimisticLockRequest { wait_timeout: 1000, ..lock(20, 20, &["a"]) };
    let deadlock = store.lock(request).await.errors[0].deadlock.clone().unwrap();
    // What the transaction has, and the other one waits for.
    assert_eq!(deadlock.deadlock_key, bytes("b"));
    // FarmHash's fingerprint, as Go has it.
    assert_eq!(deadlock.deadlock_key_hash, farmhash::fingerprint64(b"b"));
    assert_ne!(deadlock.deadlock_key_hash, 0);
    waiter.abort();
}

#[tokio::test]
async fn a_write_conflict_has_words_for_old_clients() {
    let store = Store::memory().await;
    store.write(10, &[("k", "1")]).await;
    let error = store.prewrite(prewrite(5, &[("k", "2")])).await.errors[0].clone();
    assert!(error.conflict.is_some() && error.retryable.contains("conflict"), "{error:?}");
}

/// Raw requests to the store that leads.
async fn raw_get(stores: &Stores, key: &str) -> Option<String> {
    let leader = stores.leader(key).await;
    let request = kvrpcpb::RawGetRequest {
        context: stores.context(leader, key),
        key: bytes(key),
        ..Default::default()
    };
    let answer = call!(stores.machines[leader], RawGet, request);
    assert_eq!((answer.region_error, answer.error), (None, String::new()));
    (!answer.not_found).then(|| text(&answer.value))
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_deleted_raw_range_stays_deleted_under_another_leader() {
    let stores = Stores::start(3).await;
    let leader = stores.leader("k").await;
    for key in ["k1", "k2", "l"] {
        let request = kvrpcpb::RawPutRequest {
            context: stores.context(leader, key),
            key: bytes(key),
            value: bytes("v"),
            ..Default::default()
        };
        assert_eq!(call!(stores.machines[leader], RawPut, request), kvrpcpb::RawPutResponse::default());
    }
    let request = kvrpcpb::RawDeleteRangeRequest {
        context: stores.context(leader, "k"),
        start_key: bytes("k"),
        end_key: bytes("l"),
        ..Default::default()
    };
    let answer = call!(stores.machines[leader], RawDeleteRange, request);
    assert_eq!(answer, kvrpcpb::RawDeleteRangeResponse::default());
    stores.transfer(stores.pd.regions()[0].id, (leader + 1) % 3).await;
    let found = [raw_get(&stores, "k1").await, raw_get(&stores, "k2").await, raw_get(&stores, "l").await];
    assert_eq!(found, [None, None, Some("v".to_owned())]);
}
