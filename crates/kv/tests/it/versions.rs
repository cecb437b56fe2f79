//! Large values that versions share, long histories, and their garbage collection.

#![expect(deprecated, reason = "the store must understand the hint of release 0.1.1")]

use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::ColumnId;
use tidewater_codec::large_value::{LEN_MIN, PLACEHOLDER, hint};
use tidewater_codec::row::{RowEncoder, RowView};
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
