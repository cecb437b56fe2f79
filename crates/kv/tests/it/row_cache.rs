//! Point reads beside writes on the same keys, from many threads: what was acknowledged is seen, and nobody goes back.

#![expect(deprecated, reason = "the released interface must keep working")]

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use tidewater_kv::{NodeConfig, RocksEngine};
use tidewater_meter::Meter;
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::{DirectStore, Keys, StoreService, coprocessor::KeyRange, kvrpcpb};

use crate::support::*;

const KEYS: usize = 4;
const WRITES: u64 = 400;

async fn readers_never_go_back(store: Store) {
    let store = Arc::new(store);
    let clock = Arc::new(AtomicU64::new(10));
    let acknowledged: Arc<Vec<AtomicU64>> = Arc::new((0..KEYS).map(|_| AtomicU64::new(0)).collect());
    let done = Arc::new(AtomicBool::new(false));
    let name = |key: usize| format!("key{key}");
    let writers = (0..KEYS).map(|key| {
        let (store, clock, acknowledged) = (store.clone(), clock.clone(), acknowledged.clone());
        tokio::spawn(async move {
            for number in 1..=WRITES {
                let start_ts = clock.fetch_add(2, Ordering::SeqCst);
                let one_phase = !number.is_multiple_of(3);
                let request = kvrpcpb::PrewriteRequest {
                    mutations: vec![put(&name(key), &number.to_string())],
                    primary_lock: bytes(&name(key)),
                    start_version: start_ts,
                    lock_ttl: 3000,
                    try_one_pc: one_phase,
                    ..Default::default()
                };
                let answer = store.prewrite(request).await;
                assert!(answer.errors.is_empty(), "{:?}", answer.errors);
                if !one_phase {
                    let commit_ts = clock.fetch_add(2, Ordering::SeqCst);
                    assert_eq!(store.commit(&[&name(key)], start_ts, commit_ts).await, None);
                }
                acknowledged[key].store(number, Ordering::SeqCst);
            }
        })
    });
    let readers = (0..2 * KEYS).map(|reader| {
        let (store, acknowledged, done) = (store.clone(), acknowledged.clone(), done.clone());
        tokio::spawn(async move {
            let key = reader % KEYS;
            let mut last = 0;
            while !done.load(Ordering::SeqCst) {
                let at_least = acknowledged[key].load(Ordering::SeqCst).max(last);
                let answer = store.get(&name(key), u64::MAX).await;
                // A lock in the way is an answer, too.
                if answer.error.is_none() {
                    let value = if answer.not_found { 0 } else { text(&answer.value).parse().unwrap() };
                    assert!(value >= at_least, "{value} after {at_least}");
                    last = value;
                }
                tokio::task::yield_now().await;
            }
            last
        })
    });
    let (writers, readers): (Vec<_>, Vec<_>) = (writers.collect(), readers.collect());
    for writer in writers {
        writer.await.unwrap();
    }
    for key in 0..KEYS {
        assert_eq!(store.value(&name(key), u64::MAX).await, Some(WRITES.to_string()));
    }
    done.store(true, Ordering::SeqCst);
    for reader in readers {
        reader.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn readers_never_go_back_in_memory() {
    readers_never_go_back(Store::memory().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn readers_never_go_back_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path()).unwrap());
    // On a slow disk the reads last long enough to split the region.
    let config = NodeConfig { split_qps_threshold: 0, split_byte_threshold: 0, ..NodeConfig::default() };
    readers_never_go_back(Store::open(config, engine, Arc::default()).await).await;
}

#[tokio::test]
async fn a_hot_range_of_handles_is_read_without_the_engine() {
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path()).unwrap());
    let store = Store::open(NodeConfig::default(), engine, Arc::default()).await;
    let keys: Vec<_> = ('a'..='u').map(|last| format!("t--table--r-handle{last}")).collect();
    let (start, end) = (keys[0].as_bytes(), keys[20].as_bytes());
    let stored: Vec<_> =
        keys.iter().map(|key| (&key[..], "old")).filter(|(key, _)| *key != keys[7]).collect();
    store.write(10, &stored).await;
    // Returns the values, and the number of engine reads.
    let read = async |part: Keys<'_>, ts| {
        let (meter, mut values) = (Meter::default(), Vec::new());
        let mut visit = |_, key: &[u8], value: &[u8]| {
            values.push((text(key), text(value)));
            true
        };
        meter.run(async { store.node.read(&store.context(start), &[part], ts, &mut visit) }).await?;
        Some((values, meter.usage().engine_reads))
    };
    for (key, _) in &stored {
        store.get(key, 20).await;
    }
    store.write(30, &[(&keys[3], "new")]).await;
    // The first read caches that a key is absent.
    for (ts, missing_keys) in [(20, 2), (40, 0)] {
        let (values, engine_reads) = read(Keys::Handles(start, end), ts).await.unwrap();
        assert_eq!(values, read(Keys::Ascending(start, end), ts).await.unwrap().0);
        assert_eq!(values.len(), 19);
        // Each key that the cache cannot serve costs a seek, and perhaps a lookup of its lock.
        assert!((missing_keys..=2 * missing_keys).contains(&engine_reads), "{engine_reads} at {ts}");
    }
    assert_eq!(read(Keys::Handles(start, keys[7].as_bytes()), 40).await.unwrap().1, 0);
    // The lock of an insert stops the read, although its key is cached as absent.
    assert!(store.prewrite(prewrite(50, &[(&keys[7], "inserted")])).await.errors.is_empty());
    assert_eq!(read(Keys::Handles(start, end), 60).await, None);
}

#[tokio::test]
async fn a_range_of_one_cached_key_is_checked_without_the_engine() {
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path()).unwrap());
    let store = Store::open(NodeConfig::default(), engine, Arc::default()).await;
    // Returns the conflict unless the range is locked, and whether the engine was read.
    let probe = async |end: &str, read_ts| {
        let ranges = vec![KeyRange { start: bytes("k"), end: bytes(end) }];
        let lock = rangelockpb::Lock {
            ranges,
            mode: rangelockpb::Mode::Probe.into(),
            read_ts,
            ..Default::default()
        };
        let request = rangelockpb::Request {
            context: Some(store.context(b"k")),
            start_ts: 5,
            command: Some(rangelockpb::request::Command::Lock(lock)),
            ..Default::default()
        };
        let meter = Meter::default();
        let response = meter.run(store.node.range_lock(request)).await.unwrap().unwrap();
        (response.error.is_none().then_some(response.conflict_ts), meter.usage().engine_reads > 0)
    };
    store.get("k", 5).await;
    // The lock family is read until a thread has found it empty.
    for _ in 0..6000 {
        if !probe("k\0", 5).await.1 {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert_eq!(probe("k\0", 5).await, (Some(0), false));
    let inserted = store.write(10, &[("k", "1")]).await;
    let neighbor = store.write(20, &[("k\0", "2")]).await;
    assert_eq!(probe("k\0", inserted - 1).await, (Some(inserted), false));
    assert_eq!(probe("k\0", inserted).await, (Some(0), false));
    assert_eq!(probe("k\0\0", inserted).await, (Some(neighbor), true));
    assert!(store.prewrite(prewrite(30, &[("k", "3")])).await.errors.is_empty());
    assert_eq!(probe("k\0", inserted).await.0, None);
    assert_eq!(store.commit(&["k"], 30, 40).await, None);
    assert_eq!(probe("k\0", inserted).await.0, Some(40));
}

#[tokio::test]
async fn a_lock_seeks_a_key_that_is_not_cached_once() {
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path()).unwrap());
    let store = Store::open(NodeConfig::default(), engine, Arc::default()).await;
    store.write(10, &[("a", "1"), ("b", "2"), ("d", "4"), ("e", "5"), ("f", "6")]).await;
    let run = async |keys: &[&str], return_values| {
        let request = kvrpcpb::PessimisticLockRequest { return_values, ..lock(20, 20, keys) };
        let meter = Meter::default();
        let response = meter.run(store.lock(request)).await;
        (response.values, meter.usage().engine_reads)
    };
    let (_, reads_without_values) = run(&["e", "f", "g", "h"], false).await;
    let (values, reads) = run(&["a", "b", "c", "d"], true).await;
    assert_eq!(values, ["1", "2", "", "4"].map(bytes));
    assert!((4..=reads_without_values).contains(&reads), "{reads} and {reads_without_values} reads");
}
