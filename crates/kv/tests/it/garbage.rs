//! Garbage collection of many keys, and in the background.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidewater_kv::{Cf, Engine, IteratorOptions, MemoryEngine, NodeConfig};
use tidewater_proto::internal::wire;
use tidewater_proto::kvrpcpb::{self, Op};
use xxhash_rust::xxh3::xxh3_64;

use crate::call;
use crate::stores::Stores;
use crate::support::*;

const LONG_LEN: usize = 300;

async fn open(gc_poll_interval: Option<Duration>) -> Store {
    let config = NodeConfig { gc_poll_interval, ..NodeConfig::default() };
    Store::open(config, Arc::new(MemoryEngine::new()), Arc::default()).await
}

/// Puts or deletes keys in one phase.
async fn change(store: &Store, ts: u64, changes: &BTreeMap<String, Option<String>>) {
    let mutations = changes.iter().map(|(key, value)| match value {
        Some(value) => put(key, value),
        None => mutation(Op::Del, key, ""),
    });
    let primary = changes.keys().next().unwrap();
    let request = kvrpcpb::PrewriteRequest {
        mutations: mutations.collect(),
        try_one_pc: true,
        ..prewrite(ts, &[(primary, "")])
    };
    let response = store.prewrite(request).await;
    assert_eq!((response.errors, response.one_pc_commit_ts > 0), (Vec::new(), true));
}

async fn overwrite(store: &Store, ts: u64, keys: usize) {
    change(store, ts, &(0..keys).map(|key| (format!("k{key:05}"), Some(ts.to_string()))).collect()).await;
}

async fn collect(store: &Store, safe_point: u64, is_deferrable: bool) {
    store.pd.safe_point.store(safe_point, Ordering::SeqCst);
    let mut context = store.context(b"k");
    if is_deferrable {
        wire::set_deferrable(&mut context);
    }
    let response = call!(store, Gc, kvrpcpb::GcRequest { context: Some(context), safe_point });
    assert_eq!(response, kvrpcpb::GcResponse::default());
}

fn count(store: &Store, cf: Cf) -> usize {
    let mut records = store.node.engine().snapshot().iterator(cf, IteratorOptions::default());
    let (mut is_valid, mut count) = (records.seek(b"z").unwrap(), 0);
    while is_valid {
        count += 1;
        is_valid = records.next().unwrap();
    }
    count
}

/// The histories are long enough for batches to end at every point within a key.
#[tokio::test]
async fn exactly_the_visible_versions_of_many_keys_stay() {
    for seed in 0..3_u64 {
        let (store, mut draws) = (open(None).await, 0..);
        let mut random = |count: u64| xxh3_64(&(seed << 32 | draws.next().unwrap()).to_le_bytes()) % count;
        let mut history = Vec::<BTreeMap<String, Option<String>>>::new();
        for step in 1..=24_u64 {
            let mut draw = || {
                let value = step.to_string() + &" ".repeat(LONG_LEN * random(2) as usize);
                (format!("k{:03}", random(700)), (random(3) > 0).then_some(value))
            };
            history.push((0..400).map(|_| draw()).collect());
            change(&store, at_ms(step * 10), history.last().unwrap()).await;
        }
        for steps in [3, 20, 21, 24] {
            let safe_point = at_ms(steps as u64 * 10 + 5);
            collect(&store, safe_point, false).await;
            let visible: BTreeMap<_, _> = history[..steps].iter().flatten().collect();
            for (key, value) in &visible {
                assert_eq!(
                    store.value(key, safe_point).await,
                    **value,
                    "seed {seed}, {key} after {steps} steps"
                );
            }
            let recent = history[steps..].iter().flat_map(|changes| changes.values());
            let kept: Vec<_> = visible.into_values().filter(|value| value.is_some()).chain(recent).collect();
            let long = kept.iter().filter(|value| value.as_ref().is_some_and(|value| value.len() > LONG_LEN));
            assert_eq!([Cf::Write, Cf::Default].map(|cf| count(&store, cf)), [kept.len(), long.count()]);
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_deferrable_request_starts_a_round_or_is_executed() {
    for (interval, versions_at_response) in [(Some(Duration::from_secs(60)), 20), (None, 10)] {
        let store = open(interval).await;
        overwrite(&store, at_ms(10), 10).await;
        overwrite(&store, at_ms(20), 10).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        collect(&store, at_ms(30), true).await;
        assert_eq!(count(&store, Cf::Write), versions_at_response);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(count(&store, Cf::Write), 10);
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_round_postpones_a_large_region_with_few_changes() {
    const KEYS: usize = 30_000;
    let store = open(Some(Duration::from_secs(1))).await;
    let garbage_after_round = async |ms: u64, changes: usize| {
        if changes > 0 {
            overwrite(&store, at_ms(ms), changes).await;
        }
        store.pd.safe_point.store(at_ms(ms + 5), Ordering::SeqCst);
        tokio::time::sleep(Duration::from_secs(10)).await;
        count(&store, Cf::Write) - KEYS
    };
    assert_eq!(garbage_after_round(10, KEYS).await, 0);
    assert_eq!(garbage_after_round(20, 60).await, 60);
    assert_eq!(garbage_after_round(30, 60).await, 0, "changes add up");
    assert_eq!(garbage_after_round(40, 1).await, 1);
    assert_eq!(garbage_after_round(600_000, 0).await, 0, "time has passed");
    assert_eq!(garbage_after_round(600_010, 1).await, 1);
    collect(&store, at_ms(600_015), false).await;
    assert_eq!(count(&store, Cf::Write), KEYS, "a request is never postponed");
}

fn assert_refused_as_collected(response: &kvrpcpb::PrewriteResponse) {
    assert!(response.errors.iter().any(|error| error.abort.contains("GC safe point")), "{response:?}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_restarted_store_refuses_a_prewrite_below_the_safe_point() {
    let engine = Arc::new(MemoryEngine::with_crashes());
    let store = Store::open(NodeConfig::default(), engine.clone(), Arc::default()).await;
    change(&store, at_ms(20), &BTreeMap::from([("k".to_owned(), None)])).await;
    collect(&store, at_ms(30), false).await;
    engine.flush().unwrap();
    let (remains, pd) = (Arc::new(engine.crash()), store.pd.clone());
    drop(store);
    pd.set_ts(at_ms(40));
    let store = Store::open(NodeConfig::default(), remains, pd).await;
    assert_refused_as_collected(&store.prewrite(prewrite(at_ms(10), &[("k", "late")])).await);
    overwrite(&store, at_ms(35), 1).await;
}

async fn prewrite_at_leader(stores: &Stores, start_ts: u64) -> kvrpcpb::PrewriteResponse {
    let leader = stores.leader("k").await;
    let context = stores.context(leader, "k");
    let request = kvrpcpb::PrewriteRequest { context, ..prewrite(start_ts, &[("k", "late")]) };
    call!(stores.machines[leader], Prewrite, request)
}

async fn collect_at_leader(stores: &Stores, safe_point: u64) {
    let leader = stores.leader("k").await;
    let request = kvrpcpb::GcRequest { context: stores.context(leader, "k"), safe_point };
    assert_eq!(call!(stores.machines[leader], Gc, request), kvrpcpb::GcResponse::default());
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_new_leader_refuses_a_prewrite_below_the_safe_point() {
    let stores = Stores::start(3).await;
    let (start_ts, safe_point) = (stores.ts().await, stores.ts().await);
    stores.pd.safe_point.store(safe_point, Ordering::SeqCst);
    collect_at_leader(&stores, safe_point).await;
    let follower = (stores.leader("k").await + 1) % 3;
    stores.transfer(stores.pd.regions()[0].id, follower).await;
    assert_refused_as_collected(&prewrite_at_leader(&stores, start_ts).await);
    stores.write("k", "1").await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_restarted_store_remembers_a_safe_point_that_pd_does_not_know() {
    let mut stores = Stores::start(1).await;
    let start_ts = stores.ts().await;
    collect_at_leader(&stores, at_ms(1000)).await;
    stores.crash(0).await;
    stores.boot(0).await;
    assert_refused_as_collected(&prewrite_at_leader(&stores, start_ts).await);
    // The part of that safe point which lies in the future does not count.
    stores.write("k", "1").await;
}
