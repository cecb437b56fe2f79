//! Branch tables behave like copies of their bases. The model makes real copies.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::{Handle, Key, PhysicalTableId, StartTs, physical_key};
use tidewater_proto::internal::branch::{KEYS_START, MARKER};
use tidewater_proto::{Keys, tipb};
use tidewater_txn::internal::branch::{self, Base, Change};
use tidewater_txn::internal::{RangeMode, lock_ranges, use_range_locks};
use tidewater_txn::{
    CacheUse, CoprocessorRequest, Decision, LockOptions, LockWait, ScanOrder, Snapshot, TxnConfig, TxnError,
};

use crate::cluster::{StoreKind, TestCluster, name, value};

const ROOT: PhysicalTableId = PhysicalTableId(7);
/// The end of its range is shorter than a table's prefix.
const FIRST: PhysicalTableId = branch::physical_id(255);
const ROWS: u16 = 300;

type Pairs = Vec<(Key, Bytes)>;

fn row(table: PhysicalTableId, number: u16) -> Key {
    physical_key::row_key(table, &Handle::Int(i64::from(number) - 100))
}

async fn now(cluster: &TestCluster) -> Snapshot {
    cluster.client.snapshot(StartTs(cluster.client.current_timestamp().await.unwrap()))
}

async fn clone_table(cluster: &TestCluster, base: PhysicalTableId, table: PhysicalTableId) {
    let mut txn = cluster.optimistic().await;
    let base = Base { table: base, ts: txn.start_ts() };
    branch::put_base(&mut txn, table, base).unwrap();
    txn.commit().await.unwrap();
    assert_eq!(branch::base_of(&cluster.client, table).await.unwrap(), Some(base));
}

/// A branch whose base has rows 1 to 3.
async fn small_branch() -> TestCluster {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let mut txn = cluster.optimistic().await;
    (1..=3).for_each(|number| txn.put(row(ROOT, number), "base").unwrap());
    txn.commit().await.unwrap();
    clone_table(&cluster, ROOT, FIRST).await;
    cluster
}

fn crc64(bytes: &[u8]) -> u64 {
    let bit = |crc: u64, _| crc >> 1 ^ if crc & 1 == 1 { 0xc96c_5795_d787_0f42 } else { 0 };
    !bytes.iter().fold(u64::MAX, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), bit))
}

struct Trial {
    cluster: TestCluster,
    random: SmallRng,
    tables: Vec<PhysicalTableId>,
    rows: BTreeMap<Key, Bytes>,
    /// The rows of each branch when it was created.
    bases: BTreeMap<Key, Bytes>,
    direct_reads: usize,
}

impl Trial {
    fn table(&mut self) -> PhysicalTableId {
        self.tables[self.random.random_range(0..self.tables.len())]
    }

    fn key(&mut self) -> Key {
        row(self.table(), self.random.random_range(0..ROWS))
    }

    fn range_in(&mut self, table: PhysicalTableId) -> Range<Key> {
        let first = self.random.random_range(0..ROWS);
        match self.random.random_range(0..3) {
            0 => physical_key::row_range(table),
            _ => row(table, first)..row(table, self.random.random_range(first + 1..=ROWS)),
        }
    }

    fn expected(&self, range: &Range<Key>) -> Pairs {
        self.rows.range(range.clone()).map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    async fn add_branch(&mut self) {
        let (base, table) = (self.table(), PhysicalTableId(FIRST.0 + self.tables.len() as i64 - 1));
        clone_table(&self.cluster, base, table).await;
        for number in 0..ROWS {
            if let Some(value) = self.rows.get(&row(base, number)).cloned() {
                self.bases.insert(row(table, number), value.clone());
                self.rows.insert(row(table, number), value);
            }
        }
        self.tables.push(table);
    }

    async fn write_many(&mut self) {
        let (mut txn, table) = (self.cluster.optimistic().await, self.table());
        for _ in 0..self.random.random_range(1..200) {
            let key = row(table, self.random.random_range(0..ROWS));
            if self.random.random_bool(0.4) {
                self.rows.remove(&key);
                txn.delete(key).unwrap();
            } else {
                let new = value(&self.random.random_range(0..20).to_string());
                self.rows.insert(key.clone(), new.clone());
                txn.put(key, new).unwrap();
            }
        }
        txn.commit().await.unwrap();
    }

    /// Inserts a key, which is checked at commit, when it is locked, or by a lock taken before.
    async fn insert(&mut self) {
        let (key, way) = (self.key(), self.random.random_range(0..5));
        let mut txn =
            if way == 0 { self.cluster.optimistic().await } else { self.cluster.pessimistic().await };
        if self.random.random_bool(0.5) {
            txn.use_fair_locking();
        }
        if way == 1 {
            assert_eq!(txn.get_for_update(&key).await.unwrap().as_ref(), self.rows.get(&key));
        } else if way == 2 {
            txn.lock_keys([key.clone()], LockOptions::default()).await.unwrap();
        }
        let stage = txn.savepoint();
        txn.insert(key.clone(), "inserted").unwrap();
        let mut result = Ok(());
        if way < 4 {
            result = txn.lock_written_since(stage, LockOptions::default()).await.map(drop);
        }
        match result {
            Ok(()) => result = txn.commit().await.map(drop),
            Err(_) => txn.rollback().await.unwrap(),
        }
        assert_eq!(
            name(&result),
            if self.rows.contains_key(&key) { "key exists" } else { "ok" },
            "way {way}"
        );
        self.rows.entry(key).or_insert_with(|| value("inserted"));
    }

    async fn lock_existing(&mut self) {
        let keys: Vec<_> = (0..self.random.random_range(1..4)).map(|_| self.key()).collect();
        let mut txn = self.cluster.pessimistic().await;
        let options = LockOptions { return_values: true, only_if_exists: true, ..LockOptions::default() };
        let locked = txn.lock_keys(keys.clone(), options).await.unwrap();
        for key in &keys {
            assert_eq!(locked.values[key].as_ref(), self.rows.get(key));
            assert!(txn.holds_lock(key) || !self.rows.contains_key(key));
        }
        assert!(txn.locks_held() == 0 || keys.iter().any(|key| self.rows.contains_key(key)));
        txn.rollback().await.unwrap();
    }

    async fn check_points(&mut self, snapshot: &Snapshot) {
        let keys: Vec<_> = (0..20).map(|_| self.key()).collect();
        let expected: Vec<_> = keys.iter().map(|key| self.rows.get(key).cloned()).collect();
        assert_eq!(snapshot.get(&keys[0]).await.unwrap(), expected[0]);
        assert_eq!(snapshot.get_each(&Vec::from_iter(&keys)).await.unwrap(), expected);
        let found = snapshot.batch_get(&keys).await.unwrap();
        assert_eq!(Vec::from_iter(keys.iter().map(|key| found.get(key).cloned())), expected);
    }

    async fn check_scans(&mut self, snapshot: &Snapshot) {
        let (table, one, other) = (self.table(), self.key(), self.key());
        let all = Key::new(*b"t")..Key::new(*b"u");
        for range in [self.range_in(table), one.clone().min(other.clone())..one.max(other), all] {
            let mut expected = self.expected(&range);
            let rows = |pairs: Pairs| {
                Vec::from_iter(pairs.into_iter().filter(|(key, _)| !branch::is_record(key.as_bytes())))
            };
            let first_page = self.random.random_range(1..100);
            let found = snapshot.scan(range.clone()).expecting(first_page).collect(usize::MAX).await.unwrap();
            assert_eq!(rows(found), expected, "{range:?}");
            expected.reverse();
            expected.iter_mut().for_each(|(_, value)| *value = Bytes::new());
            let scan = snapshot.scan_reverse(range.clone()).expecting(first_page).key_only();
            assert_eq!(rows(scan.collect(usize::MAX).await.unwrap()), expected, "{range:?} in reverse");
        }
    }

    fn check_direct_read(&mut self, snapshot: &Snapshot) {
        let (table, limit) = (self.table(), self.random.random_range(1..usize::from(ROWS)));
        let range = self.range_in(table);
        let (start, end, mut expected) =
            (range.start.as_bytes(), range.end.as_bytes(), self.expected(&range));
        let parts = [Keys::Ascending(start, end), Keys::Handles(start, end), Keys::Descending(start, end)];
        let part = parts[self.random.random_range(0..parts.len())];
        if matches!(part, Keys::Descending(..)) {
            expected.reverse();
        }
        expected.truncate(limit);
        let mut found = Pairs::new();
        let read = snapshot.try_read(&[part], &mut |_, key, value| {
            found.push((Key::new(key), Bytes::copy_from_slice(value)));
            found.len() < limit
        });
        if read.is_some() {
            assert_eq!(found, expected, "{part:?}");
            self.direct_reads += usize::from(table != ROOT);
        }
    }

    async fn check_fragments(&mut self, snapshot: &Snapshot) {
        let ranges: Vec<_> = self.tables.clone().into_iter().map(|table| self.range_in(table)).collect();
        let request = CoprocessorRequest {
            kind: 105,
            data: tipb::ChecksumRequest::default().encode_to_vec().into(),
            paging_rows: self.random.random_range(0..2),
            order: if self.random.random_bool(0.5) { ScanOrder::Ascending } else { ScanOrder::Descending },
            pieces_max: self.random.random_range(1..3),
            cache: CacheUse::Never,
            schema_version: 0,
        };
        let client = &self.cluster.client;
        let (mut tasks, mut found) = (client.split_ranges(&ranges).await.unwrap(), (0, 0));
        while let Some(task) = tasks.pop() {
            let page = client.send_coprocessor(snapshot, task, &request).await.unwrap();
            let part = tipb::ChecksumResponse::decode(page.response.data).unwrap();
            found = (found.0 + part.total_kvs, found.1 ^ part.checksum);
            tasks.extend(page.rest);
        }
        let pairs = ranges.iter().flat_map(|range| self.expected(range));
        let sums = pairs.map(|(key, value)| crc64(&[key.as_bytes(), &value].concat()));
        assert_eq!(found, sums.fold((0, 0), |(count, all), sum| (count + 1, all ^ sum)), "{ranges:?}");
    }

    async fn check_changes(&mut self, snapshot: &Snapshot) {
        let table = self.tables[self.random.random_range(1..self.tables.len())];
        let (mut changes, mut found) =
            (branch::changes(snapshot, physical_key::table_range(table)), Vec::new());
        while let Some(change) = changes.next().await.unwrap() {
            found.push(change);
        }
        let change =
            |key| Change { value: self.rows.get(&key).cloned(), base: self.bases.get(&key).cloned(), key };
        let all = (0..ROWS).map(|number| change(row(table, number)));
        assert_eq!(found, Vec::from_iter(all.filter(|change| change.value != change.base)));
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn branches_equal_copies() {
    let mut direct_reads = 0;
    for seed in 0..4 {
        let mut trial = Trial {
            cluster: TestCluster::start(StoreKind::Real, TxnConfig::default()).await,
            random: SmallRng::seed_from_u64(seed),
            tables: vec![ROOT],
            rows: BTreeMap::new(),
            bases: BTreeMap::new(),
            direct_reads: 0,
        };
        trial.write_many().await;
        for round in 0..20 {
            if round % 5 == 0 {
                trial.add_branch().await;
            }
            if seed % 2 == 1 {
                let key = trial.key();
                trial.cluster.client.split_regions([key]).await.unwrap();
            }
            if round % 7 == 6 {
                trial.cluster.client = trial.cluster.another_client(TxnConfig::default());
            }
            trial.write_many().await;
            for _ in 0..6 {
                trial.insert().await;
            }
            trial.lock_existing().await;
            let snapshot = now(&trial.cluster).await;
            trial.check_points(&snapshot).await;
            trial.check_scans(&snapshot).await;
            (0..30).for_each(|_| trial.check_direct_read(&snapshot));
            trial.check_fragments(&snapshot).await;
            trial.check_changes(&snapshot).await;
        }
        direct_reads += trial.direct_reads;
    }
    assert!(direct_reads >= 300, "{direct_reads}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_copy_of_a_scan_needs_no_base() {
    let (source, target) =
        (small_branch().await, TestCluster::start(StoreKind::Real, TxnConfig::default()).await);
    let everything = Key::default()..Key::default();
    let pairs = now(&source).await.scan(everything.clone()).collect(usize::MAX).await.unwrap();
    let mut txn = target.optimistic().await;
    pairs.iter().for_each(|(key, value)| txn.put(key.clone(), value.clone()).unwrap());
    txn.commit().await.unwrap();
    assert_eq!(branch::base_of(&target.client, FIRST).await.unwrap(), None);
    assert_eq!(now(&target).await.scan(everything).collect(usize::MAX).await.unwrap(), pairs);

    let mut txn = target.optimistic().await;
    txn.delete(row(FIRST, 1)).unwrap();
    txn.commit().await.unwrap();
    let rows = now(&target).await.scan(physical_key::row_range(FIRST)).collect(9).await.unwrap();
    assert_eq!(rows, [(row(FIRST, 2), value("base")), (row(FIRST, 3), value("base"))]);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_safe_point_applies_to_the_reader_and_not_to_the_base() {
    let cluster = small_branch().await;
    let old = now(&cluster).await;
    cluster.client.claim_versions("reader", Duration::from_secs(60)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(900)).await;
    let safe_point = now(&cluster).await.ts();
    assert_eq!(cluster.client.collect_garbage(safe_point).await.unwrap(), safe_point);
    assert_eq!(now(&cluster).await.get(&row(FIRST, 1)).await.unwrap(), Some(value("base")));
    assert!(matches!(old.get(&row(FIRST, 1)).await, Err(TxnError::Collected { .. })));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_keeps_the_base_of_a_table_that_has_lost_its_pin() {
    let (cluster, second) = (small_branch().await, PhysicalTableId(FIRST.0 + 2));
    for (round, table) in [FIRST, second].into_iter().enumerate() {
        if table != FIRST {
            clone_table(&cluster, ROOT, table).await;
            cluster.client.split_regions([physical_key::table_prefix(table)]).await.unwrap();
        }
        let mut txn = cluster.optimistic().await;
        txn.put(row(ROOT, 1), round.to_string()).unwrap();
        txn.put(row(table, 2), "own").unwrap();
        txn.commit().await.unwrap();
        tokio::time::sleep(Duration::from_secs(900)).await;
        cluster.client.collect_garbage(now(&cluster).await.ts()).await.unwrap();
    }
    assert_eq!(now(&cluster).await.get(&row(FIRST, 1)).await.unwrap(), Some(value("base")));
    assert_eq!(now(&cluster).await.get(&row(second, 1)).await.unwrap(), Some(value("0")));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_application_can_use_the_prefix_except_for_markers_and_records() {
    let cluster = TestCluster::start(StoreKind::Real, TxnConfig::default()).await;
    let (mut random, mut model) = (SmallRng::seed_from_u64(1), BTreeMap::<Key, Bytes>::new());
    // Few different bytes, so that keys share tables and lie at their bounds.
    let mut key = move || {
        let tail = (0..random.random_range(0..9)).map(|_| [0, 0xff][random.random_range(0..2)]);
        Key::new(KEYS_START.iter().copied().chain(tail).collect::<Vec<u8>>())
    };
    for step in 0..150 {
        let (mut txn, written, deleted) = (cluster.optimistic().await, key(), key());
        match model.insert(written.clone(), value(&step.to_string())) {
            Some(_) => txn.put(written, step.to_string()).unwrap(),
            None => txn.insert(written, step.to_string()).unwrap(),
        }
        model.remove(&deleted);
        txn.delete(deleted).unwrap();
        txn.commit().await.unwrap();
        let (snapshot, mut bounds) = (now(&cluster).await, [key(), key()]);
        bounds.sort();
        let [start, end] = bounds;
        assert_eq!(snapshot.get(&start).await.unwrap().as_ref(), model.get(&start));
        let mut expected: Pairs = model
            .range(start.clone()..end.clone())
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        assert_eq!(snapshot.scan(start.clone()..end.clone()).collect(usize::MAX).await.unwrap(), expected);
        expected.reverse();
        assert_eq!(snapshot.scan_reverse(start..end).collect(usize::MAX).await.unwrap(), expected);
    }

    let record = Key::new([physical_key::table_prefix(FIRST).as_bytes(), b"_b"].concat());
    let mut txn = cluster.optimistic().await;
    assert!(txn.put(row(FIRST, 1), MARKER).is_err() && txn.insert(record.clone(), "mine").is_err());
    txn.put(row(ROOT, 1), MARKER).unwrap();
    // Release 0.1.1 accepted any key. Its value can still be read, and moved elsewhere.
    let moment = cluster.client.reserve_moment().await.unwrap();
    assert!(cluster.client.backdate(vec![(record.clone(), b"mine".to_vec())], moment).await.unwrap());
    let mut txn = cluster.optimistic().await;
    assert_eq!(txn.get(&record).await.unwrap(), Some(value("mine")));
    assert!(txn.get(&row(FIRST, 1)).await.is_err());
    txn.delete(record).unwrap();
    txn.commit().await.unwrap();
    assert_eq!(now(&cluster).await.get(&row(FIRST, 1)).await.unwrap(), None);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_prepared_deletion_leaves_a_marker() {
    let cluster = small_branch().await;
    let mut txn = cluster.pessimistic().await;
    txn.get_for_update(&row(FIRST, 1)).await.unwrap();
    txn.delete(row(FIRST, 1)).unwrap();
    assert!(txn.prepare("name".into(), Bytes::new()).await.unwrap());
    drop(txn);
    let client = cluster.another_client(TxnConfig::default());
    let prepared = client.prepared_transaction("name".into()).await.unwrap().unwrap();
    client.finish_prepared(&prepared, Decision::Commit).await.unwrap();
    assert_eq!(now(&cluster).await.get(&row(FIRST, 1)).await.unwrap(), None);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn range_locks_see_the_rows_of_the_base() {
    let cluster = small_branch().await;
    let rows = || vec![physical_key::row_range(FIRST)];
    let at_once = || LockOptions { wait: LockWait::NoWait, ..LockOptions::default() };
    for mode in [RangeMode::Exclusive, RangeMode::Gap] {
        let (mut holder, mut other) = (cluster.pessimistic().await, cluster.pessimistic().await);
        for txn in [&mut holder, &mut other] {
            txn.use_fair_locking();
            use_range_locks(txn);
        }
        lock_ranges(&mut holder, rows(), mode, LockWait::NoWait).await.unwrap();
        let of_rows = if mode == RangeMode::Gap { "ok" } else { "lock not available" };
        assert_eq!(name(&other.lock_keys([row(FIRST, 1)], at_once()).await), of_rows);
        assert_eq!(
            name(&lock_ranges(&mut other, rows(), RangeMode::Shared, LockWait::NoWait).await),
            of_rows
        );
        other.insert(row(FIRST, 4), "new").unwrap();
        assert_eq!(name(&other.lock_keys([row(FIRST, 4)], at_once()).await), "lock not available");
        holder.rollback().await.unwrap();
        other.rollback().await.unwrap();
    }
}
