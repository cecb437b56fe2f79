//! Large values that versions share, long histories, and their garbage collection.

#![expect(deprecated, reason = "the store must understand the hint of release 0.1.1")]

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_catalog::internal::Pin;
use tidewater_codec::large_value::{LEN_MIN, PLACEHOLDER, hint};
use tidewater_codec::physical_key::row_key;
use tidewater_codec::row::{RowEncoder, RowView};
use tidewater_codec::{ColumnId, Handle, Key, PhysicalTableId, TableId};
use tidewater_kv::{Cf, IteratorOptions, NodeConfig, RocksEngine};
use tidewater_proto::{COMPACTION_SOURCE, kvrpcpb};
use tidewater_types::{Datum, FieldType};
use xxhash_rust::xxh3::xxh3_64;

use crate::call;
use crate::support::*;

const BODY: ColumnId = ColumnId(2);
const BODY_LEN: usize = 2 * LEN_MIN + 7;

fn row(number: i64, body: &[u8]) -> Bytes {
    let (int, text, mut row) = (FieldType::int(), FieldType::string(), Vec::new());
    let (number, body) = (Datum::Int(number), Datum::Bytes(body.to_vec()));
    let columns = [(ColumnId(1), &Datum::Null, &int), (BODY, &body, &text), (ColumnId(3), &number, &int)];
    RowEncoder::new().encode(&columns, &mut row).unwrap();
    row.into()
}

fn context(store: &Store, request_source: String) -> Option<kvrpcpb::Context> {
    Some(kvrpcpb::Context { request_source, ..store.context(b"k") })
}

async fn lock_with(store: &Store, start_ts: u64, op: kvrpcpb::Op, value: Bytes) {
    let mutations = vec![kvrpcpb::Mutation { value, ..mutation(op, "k", "") }];
    let context = context(store, hint(&[BODY]));
    let request = kvrpcpb::PrewriteRequest { context, mutations, ..prewrite(start_ts, &[("k", "")]) };
    assert_eq!(store.prewrite(request).await.errors, []);
}

async fn change(store: &Store, start_ts: u64, op: kvrpcpb::Op, value: Bytes) {
    lock_with(store, start_ts, op, value).await;
    assert_eq!(store.commit(&["k"], start_ts, start_ts + 1).await, None);
}

async fn collect(store: &Store, safe_point: u64, source: &str) {
    let response =
        call!(store, Gc, kvrpcpb::GcRequest { context: context(store, source.into()), safe_point });
    assert_eq!(response, kvrpcpb::GcResponse::default());
}

fn stored_bytes(store: &Store, cf: Cf) -> usize {
    let mut records = store.node.engine().snapshot().iterator(cf, IteratorOptions::default());
    let (mut is_valid, mut bytes) = (records.seek(b"z").unwrap(), 0);
    while is_valid {
        bytes += records.value().len();
        is_valid = records.next().unwrap();
    }
    bytes
}

#[tokio::test]
async fn a_large_value_is_stored_once_and_lasts_as_long_as_its_versions() {
    let (store, first, second) = (Store::memory().await, vec![1; BODY_LEN], vec![2; BODY_LEN]);
    let copies = || stored_bytes(&store, Cf::Default) / BODY_LEN;
    for (ts, body) in [(10, &first[..]), (20, &first), (30, PLACEHOLDER)] {
        change(&store, ts, kvrpcpb::Op::Put, row(ts as i64, body)).await;
    }
    for (ts, body) in [(40, PLACEHOLDER), (50, &second)] {
        lock_with(&store, ts, kvrpcpb::Op::Put, row(0, body)).await;
        assert_eq!(store.rollback(&["k"], ts).await, None);
    }
    collect(&store, 55, "").await;
    assert_eq!(copies(), 1);
    let request =
        kvrpcpb::GetRequest { context: context(&store, hint(&[BODY])), key: bytes("k"), version: 55 };
    let omitted = call!(store, Get, request).value;
    assert_eq!(RowView::parse(&omitted).unwrap().find(BODY), Some(Some(PLACEHOLDER)));
    assert_eq!(store.get("k", 55).await.value, row(30, &first));

    change(&store, 60, kvrpcpb::Op::Put, row(60, &second)).await;
    assert_eq!(copies(), 2);
    collect(&store, 65, "").await;
    assert_eq!((copies(), store.get("k", 65).await.value), (1, row(60, &second)));
    change(&store, 70, kvrpcpb::Op::Del, Bytes::new()).await;
    collect(&store, 75, "").await;
    assert_eq!(stored_bytes(&store, Cf::Default), 0);
}

#[tokio::test]
async fn values_that_resemble_rows_or_placeholders_are_returned_unchanged() {
    let store = Store::memory().await;
    let with_tail = [&row(1, &vec![1; BODY_LEN])[..], b"tail"].concat();
    for (ts, value) in [(10, with_tail.into()), (20, vec![128; BODY_LEN].into()), (30, row(1, PLACEHOLDER))] {
        change(&store, ts, kvrpcpb::Op::Put, Bytes::clone(&value)).await;
        assert_eq!(store.get("k", ts + 5).await.value, value);
    }
}

#[tokio::test]
async fn a_long_history_is_read_at_any_time_and_collected_in_steps() {
    let store = Store::memory().await;
    for number in 0..2200_u64 {
        let op = if number.is_multiple_of(100) { kvrpcpb::Op::Put } else { kvrpcpb::Op::Lock };
        change(&store, 10 + number * 10, op, number.to_string().into()).await;
    }
    for number in (0..2200_u64).step_by(33) {
        let (version, expected) = (15 + number * 10, (number / 100 * 100).to_string());
        assert_eq!(store.value("k", version).await.unwrap(), expected);
        for reverse in [false, true] {
            let pairs =
                store.scan(kvrpcpb::ScanRequest { version, reverse, limit: 9, ..Default::default() }).await;
            assert_eq!(Vec::from_iter(pairs.iter().map(|pair| text(&pair.value))), [&expected[..]]);
        }
    }
    change(&store, 30_000, kvrpcpb::Op::Del, Bytes::new()).await;
    collect(&store, 40_000, "").await;
    assert_eq!(stored_bytes(&store, Cf::Write), 0);
}

#[tokio::test]
async fn compaction_returns_the_space_of_a_region_that_was_clean_before() {
    let folder = tempfile::tempdir().unwrap();
    let engine = Arc::new(RocksEngine::open(folder.path()).unwrap());
    let store = Store::open(NodeConfig::default(), engine, Arc::default()).await;
    let body: Vec<u8> = (0..BODY_LEN).flat_map(|at| xxh3_64(&at.to_le_bytes()).to_le_bytes()).collect();
    for (ts, op, value) in [(10, kvrpcpb::Op::Put, row(1, &body)), (20, kvrpcpb::Op::Del, Bytes::new())] {
        change(&store, ts, op, value).await;
        collect(&store, ts + 5, "").await;
        collect(&store, 0, COMPACTION_SOURCE).await;
        let on_disk = store.node.engine().approximate_size(Cf::Default, b"z", b"{");
        assert_eq!(on_disk > BODY_LEN as u64, op == kvrpcpb::Op::Put, "{on_disk} bytes");
    }
}

/// Commits one mutation of any key at `ts + 1`, or rolls it back.
async fn mutate(store: &Store, key: &Key, ts: u64, op: kvrpcpb::Op, value: Bytes, commits: bool) {
    let (key, context) = (Bytes::copy_from_slice(key.as_bytes()), Some(store.context(key.as_bytes())));
    let mutations = vec![kvrpcpb::Mutation { key: key.clone(), value, ..mutation(op, "k", "") }];
    // Only with the hint does the store separate large values.
    let context = context.map(|context| kvrpcpb::Context { request_source: hint(&[BODY]), ..context });
    let request = kvrpcpb::PrewriteRequest {
        context: context.clone(),
        mutations,
        primary_lock: key.clone(),
        ..prewrite(ts, &[("k", "")])
    };
    assert_eq!(store.prewrite(request).await.errors, []);
    let (keys, start_version) = (vec![key], ts);
    if commits {
        let request = kvrpcpb::CommitRequest { context, start_version, keys, commit_version: ts + 1 };
        assert_eq!(call!(store, Commit, request).error, None);
    } else {
        let request = kvrpcpb::BatchRollbackRequest { context, start_version, keys };
        assert_eq!(call!(store, BatchRollback, request).error, None);
    }
}

fn count_records(store: &Store, key: &Key) -> usize {
    let prefix = [b"z", key.encode().as_bytes()].concat();
    let mut records = store.node.engine().snapshot().iterator(Cf::Write, IteratorOptions::default());
    let (mut is_valid, mut count) = (records.seek(&prefix).unwrap(), 0);
    while is_valid && records.key().starts_with(&prefix) {
        count += 1;
        is_valid = records.next().unwrap();
    }
    count
}

#[tokio::test]
async fn collection_keeps_exactly_what_the_pins_and_the_safe_point_see() {
    use kvrpcpb::Op;
    let [key, unpinned] = [7, 8].map(|table| row_key(PhysicalTableId(table), &Handle::Int(1)));
    for seed in 0..20_u64 {
        let (store, mut draws) = (Store::memory().await, 0..);
        let mut random = |count: u64| xxh3_64(&(seed << 32 | draws.next().unwrap()).to_le_bytes()) % count;
        // Each put or deletion with its commit timestamp. A put has a number and the byte of its large value.
        let mut history: Vec<(u64, Option<(i64, u8)>)> = vec![(0, None)];
        let (mut pins, mut ts, mut body) = (Vec::<(i64, u64)>::new(), 0, 0);
        for step in 1..=60 {
            ts += 10;
            match random(10) {
                0..=2 => {
                    // An unchanged large value is shared with the version before.
                    body += random(2) as u8;
                    mutate(&store, &key, ts, Op::Put, row(step, &vec![body; BODY_LEN]), true).await;
                    mutate(&store, &unpinned, ts, Op::Put, row(step, b"short"), true).await;
                    history.push((ts + 1, Some((step, body))));
                }
                3 => {
                    mutate(&store, &key, ts, Op::Del, Bytes::new(), true).await;
                    history.push((ts + 1, None));
                    body += 1;
                }
                4 => mutate(&store, &key, ts, Op::Put, row(0, b"undone"), false).await,
                5 => mutate(&store, &key, ts, Op::Lock, Bytes::new(), true).await,
                6 | 7 => {
                    // This may be the very timestamp of the last commit.
                    let (holder, base) = (PhysicalTableId(step), PhysicalTableId(7));
                    let pin = Pin {
                        format: 1,
                        table: Some(TableId(step)),
                        holder,
                        base,
                        ts: ts - 9,
                        indexes: None,
                    };
                    mutate(
                        &store,
                        &Pin::key(holder),
                        ts,
                        Op::Put,
                        serde_json::to_vec(&pin).unwrap().into(),
                        true,
                    )
                    .await;
                    pins.push((step, pin.ts));
                }
                8 if !pins.is_empty() => {
                    let (holder, _) = pins.remove(random(pins.len() as u64) as usize);
                    mutate(&store, &Pin::key(PhysicalTableId(holder)), ts, Op::Del, Bytes::new(), true).await;
                }
                _ => {}
            }
            if (seed, step) == (0, 59) {
                // More records than one command deletes.
                for _ in 0..2100 {
                    ts += 10;
                    mutate(&store, &key, ts, Op::Lock, Bytes::new(), true).await;
                }
            }
            if step % 20 != 0 && random(8) != 0 {
                continue;
            }
            // A pin at the next step is not below this safe point.
            collect(&store, ts + 1, "").await;
            let mut seen = Vec::new();
            for version in pins.iter().map(|(_, ts)| *ts).chain([ts + 1]) {
                let (commit_ts, value) =
                    *history.iter().rfind(|(commit_ts, _)| *commit_ts <= version).unwrap();
                let context = Some(store.context(key.as_bytes()));
                let request = kvrpcpb::GetRequest { context, key: key.as_bytes().to_vec().into(), version };
                let expected = value.map(|(number, body)| row(number, &vec![body; BODY_LEN]));
                let found = call!(store, Get, request).value;
                assert!(found == expected.unwrap_or_default(), "seed {seed}, step {step}, read at {version}");
                let hides_value =
                    seen.last().is_some_and(|(_, last): &(u64, Option<(i64, u8)>)| last.is_some());
                seen.extend((value.is_some() || hides_value).then_some((commit_ts, value)));
            }
            seen.dedup();
            let bodies =
                BTreeSet::from_iter(seen.iter().filter_map(|(_, value)| value.map(|(_, body)| body)));
            let stored = (count_records(&store, &key), stored_bytes(&store, Cf::Default) / BODY_LEN);
            assert_eq!(stored, (seen.len(), bodies.len()), "seed {seed}, step {step}");
            assert!(count_records(&store, &unpinned) <= 1);
        }
    }
}
