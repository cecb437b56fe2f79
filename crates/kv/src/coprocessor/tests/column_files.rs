//! Scans of columnar replicas return what scans of rows return.

#[cfg(feature = "hnsw")]
mod vector_search;
mod zones;

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::Pairs;
use tidewater_columnar::replica::{self, Declaration, FLAG_ANY_ORDER, TableSpec, TableStatus};
use tidewater_proto::metapb;
use tidewater_types::{Time, TypeCode};

use super::column_cache::between;
use super::*;
use crate::apply::{ApplyObserver, RegionEvent};
use crate::columnar::{ColumnStore, Maintenance};
use crate::mvcc::{data_range, split_ts};
use crate::replication::Outcome;
use crate::{Disk, DiskSpace, DiskWatch, IteratorOptions, NodeConfig};

const UNORDERED: u64 = FLAG_COLUMNAR | FLAG_ANY_ORDER;

/// A store with files of 64 rows, whose maintenance runs on demand.
struct Store {
    engine: Arc<dyn Engine>,
    columns: Arc<ColumnStore>,
    maintenance: Maintenance,
}

#[derive(Clone, Debug)]
struct Query {
    picked: Vec<usize>,
    /// A lower bound for the first picked column.
    above: Option<i64>,
    ranges: Vec<KeyRange>,
    page_rows: u64,
    time_zone: &'static str,
}

/// A write that has been announced.
type Announced = (WriteBatch, <ColumnStore as ApplyObserver>::Pending);

fn types() -> Vec<FieldType> {
    [schema(), vec![FieldType::new(TypeCode::Timestamp)]].concat()
}

fn scan_of(picked: &[usize]) -> tipb::TableScan {
    let columns = picked.iter().map(|at| column_info(*at as i64 + 1, &types()[*at])).collect();
    tipb::TableScan { table_id: TABLE.0, columns, ..Default::default() }
}

fn data_key(id: i64) -> DataKey {
    DataKey::from_raw(row_key(id).as_bytes())
}

fn row(score: i64, name_bytes: usize) -> Vec<u8> {
    let time = Time::from_micros_since_epoch(score * 90_000_000_000).unwrap();
    let values =
        [Datum::Bytes(vec![b'a' + (score % 3) as u8; name_bytes]), Datum::Int(score), Datum::Time(time)];
    let (types, mut row) = (types(), Vec::new());
    let columns = [0, 1, 2].map(|at| (ColumnId(at as i64 + 2), &values[at], &types[at + 1]));
    RowEncoder::new().encode(&columns, &mut row).unwrap();
    row
}

fn commit(ids: impl IntoIterator<Item = i64>, ts: u64, row: Option<Vec<u8>>) -> WriteBatch {
    let (mut batch, start_ts) = (WriteBatch::new(), StartTs::new(ts - 1));
    for id in ids {
        let (write_type, mut row) =
            (if row.is_some() { WriteType::Put } else { WriteType::Delete }, row.clone());
        if let Some(long) = row.take_if(|row| row.len() > 255) {
            batch.put(Cf::Default, data_key(id).with_ts(start_ts.0), long);
        }
        let record = Write::new(write_type, start_ts, row).to_bytes();
        batch.put(Cf::Write, data_key(id).with_ts(TimeStamp::new(ts)), record);
    }
    batch
}

impl Store {
    fn open(engine: Arc<dyn Engine>, disk: Option<DiskWatch>) -> Self {
        let config = NodeConfig { column_cache_segment_rows: 2, disk, ..NodeConfig::default() };
        let columns = ColumnStore::open(&config, Arc::clone(&engine)).unwrap();
        Self { engine, columns, maintenance: Maintenance::default() }
    }

    fn loaded(engine: Arc<dyn Engine>) -> Self {
        let mut store = Self::open(engine, None);
        (0..ROWS).for_each(|id| store.write(commit([id], 20, Some(row(id, 3)))));
        store.declare(1, Some(&[0, 1, 2, 3]));
        store.step(40);
        store
    }

    fn control(&self, request: replica::Request) -> replica::Response {
        let response = self.columns.control(&request.encode_to_vec(), &[metapb::Region::default()]);
        assert_eq!(response.other_error, "");
        replica::Response::decode(response.data).unwrap()
    }

    fn declare(&self, version: u64, picked: Option<&[usize]>) {
        let tables = picked.map(|picked| TableSpec { scan: scan_of(picked), ..Default::default() });
        let declaration = Some(Declaration { version, tables: tables.into_iter().collect() });
        self.control(replica::Request { declaration, ..Default::default() });
    }

    fn compact(&self) {
        self.control(replica::Request { compact: vec![TABLE.0], ..Default::default() });
    }

    fn status(&self) -> TableStatus {
        self.control(replica::Request::default()).tables.remove(0)
    }

    fn step(&mut self, steps: usize) {
        for _ in 0..steps {
            self.maintenance.step(&self.columns, &[metapb::Region::default()]);
        }
    }

    fn announce(&self, mut batch: WriteBatch) -> Announced {
        let mut pending = self.columns.before(&RegionEvent::Write { batch: &batch, served: &[] }).unwrap();
        batch.append(self.columns.records(&mut pending));
        (batch, pending)
    }

    fn finish(&self, (batch, pending): Announced) {
        self.engine.write(batch, Durability::Buffered).unwrap();
        self.columns.after(pending, Outcome::Visible);
    }

    fn write(&self, batch: WriteBatch) {
        self.finish(self.announce(batch));
    }

    fn entries(&self, cf: Cf, (lower, upper): (Vec<u8>, Vec<u8>)) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut cursor =
            self.engine.snapshot().iterator(cf, IteratorOptions::range(lower.clone(), Some(upper)));
        let mut entries = BTreeMap::new();
        cursor.seek(&lower).unwrap();
        while cursor.valid() {
            entries.insert(cursor.key().to_vec(), cursor.value().to_vec());
            cursor.next().unwrap();
        }
        entries
    }

    fn collect_garbage(&self, safe_point: u64) {
        let (mut batch, mut previous) = (WriteBatch::new(), Vec::new());
        for (version, record) in self.entries(Cf::Write, data_range(&[], &[])) {
            let (key, ts) = split_ts(&version).unwrap();
            if ts.into_inner() <= safe_point
                && (std::mem::replace(&mut previous, key.to_vec()) == key || record[0] == b'D')
            {
                batch.delete(Cf::Write, version);
            }
        }
        self.write(batch);
    }

    fn view(&self, read_ts: u64) -> ReadView {
        let (snapshot, parts) = self.columns.snapshot();
        ReadView { snapshot, parts, ..view(&MemoryEngine::new(), read_ts) }
    }

    /// Compares a full scan, and returns its rows from files, deltas and the row store.
    async fn sources(&self, read_ts: u64) -> [u64; 3] {
        let counts = Query::all().compare(&self.view(read_ts), UNORDERED).await;
        [counts.file_rows, counts.delta_rows, counts.fallback_rows]
    }
}

impl Query {
    fn all() -> Self {
        Self { picked: vec![0, 1, 2, 3], above: None, ranges: all_rows(), page_rows: 0, time_zone: "UTC" }
    }

    fn random(rng: &mut SmallRng) -> Self {
        let picked: Vec<usize> = (0..rng.random_range(0..5)).map(|_| rng.random_range(0..4)).collect();
        let mut bounds: Vec<i64> =
            (0..[2, 8, 200][rng.random_range(0..3)]).map(|_| rng.random_range(-30..400)).collect();
        bounds.sort_unstable();
        bounds.dedup();
        let ranges = bounds.chunks_exact(2).map(|ends| between(ends[0], ends[1])).collect();
        Self {
            above: matches!(picked[..], [0 | 2, ..]).then(|| rng.random_range(0..ROWS)),
            picked,
            ranges: if rng.random() { ranges } else { all_rows() },
            page_rows: [0, 9, 70][rng.random_range(0..3)],
            time_zone: if rng.random() { "UTC" } else { "+08:00" },
        }
    }

    /// The rows, or the key of the lock in the way.
    async fn run(&self, view: &ReadView, flags: u64, counts: &mut ScanCounts) -> Result<Vec<String>, Bytes> {
        let mut executors =
            vec![tipb::Executor { tbl_scan: Some(scan_of(&self.picked)), ..table_scan(false) }];
        let literal = |bound| Expr::literal(Datum::Int(bound), FieldType::int());
        executors.extend(self.above.map(|bound| selection(call("gt", vec![column(0), literal(bound)]))));
        let types: Vec<_> = self.picked.iter().map(|at| types().remove(*at)).collect();
        let (mut ranges, mut all) = (self.ranges.clone(), Vec::new());
        while !ranges.is_empty() {
            let mut request = request(executors.clone(), ranges.clone(), self.page_rows);
            let extra =
                tipb::DagRequest { flags, time_zone_name: self.time_zone.into(), ..Default::default() };
            request.data = [request.data.to_vec(), extra.encode_to_vec()].concat().into();
            request.pieces_max = 9;
            let config = CoprocessorConfig { cut_after_rows: 150, piece_rows_min: 8, ..Default::default() };
            let page = execute(request, view.clone(), config, &tokio::runtime::Handle::current()).await;
            if let Some(lock) = page.locked {
                return Err(lock.key);
            }
            select(&page).execution_summaries.iter().for_each(|summary| counts.add_summary(summary));
            all.extend(rows(&page, &types).iter().map(|row| format!("{row:?}")));
            let Some(scanned) = page.range else { break };
            assert!(
                page.cuts.len() < 9
                    && page.cuts.is_sorted()
                    && page.cuts.iter().all(|cut| *cut > scanned.end)
            );
            ranges.retain(|range| range.end > scanned.end);
            ranges.iter_mut().for_each(|range| range.start = range.start.clone().max(scanned.end.clone()));
        }
        Ok(all)
    }

    async fn compare(&self, view: &ReadView, flags: u64) -> ScanCounts {
        let mut counts = ScanCounts::default();
        let mut results = [self.run(view, flags, &mut counts).await, self.run(view, 0, &mut counts).await];
        if flags == UNORDERED {
            results.iter_mut().flatten().for_each(|rows| rows.sort_unstable());
        }
        assert_eq!(results[0], results[1], "{self:?} at {}", view.read_ts);
        counts
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn random_histories_read_the_same_from_files_and_rows() {
    let seeds = std::env::var("TIDEWATER_COLUMNAR_SEEDS").map_or(3, |count| count.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let [files, deltas, rows] = random_history(&mut SmallRng::seed_from_u64(seed)).await;
        assert!(files > 500 && deltas > 20 && rows > 0, "{files} {deltas} {rows}");
    }
}

async fn random_history(rng: &mut SmallRng) -> [u64; 3] {
    let mut engine = Arc::new(MemoryEngine::with_crashes());
    let mut store = Store::loaded(engine.clone());
    let (mut safe_point, mut sources) = (30, [0; 3]);
    let (mut unfinished, mut old_view) = (None::<(u64, Announced)>, None);
    for now in (1..200).map(|round| round * 1_000) {
        let first = rng.random_range(-20..350);
        let ids = first..first + [1, 1, 1, 3, 12, 40][rng.random_range(0..6)];
        let value =
            rng.random_bool(0.7).then(|| row(rng.random_range(1..ROWS), [2, 5, 300][rng.random_range(0..3)]));
        let (lower, upper) = (data_key(ids.start).to_vec(), data_key(ids.end).to_vec());
        // In a node, a lock keeps readers below an unfinished commit.
        let newest = unfinished.as_ref().map_or(now - 1, |(ts, _)| ts - 1);
        let past = rng.random_range(safe_point..=newest);
        match rng.random_range(0..40) {
            0..=9 => store.write(commit(ids, now, value)),
            10..=13 => match unfinished.take() {
                Some((_, write)) => store.finish(write),
                None => unfinished = Some((now, store.announce(commit(ids, now, value)))),
            },
            14 => {
                // Backdated, at a timestamp that no other round uses.
                store.write(commit(ids, (past + 1).next_multiple_of(1_000) + now / 1_000, value));
                old_view = None;
            }
            15 => {
                store.collect_garbage(past);
                (safe_point, old_view) = (past, None);
            }
            16 if rng.random() => {
                let _pending = store.columns.before(&RegionEvent::Snapshot { lower: &lower, upper: &upper });
                store.step(3);
                engine.delete_range(Cf::Write, &lower, &upper).unwrap();
                old_view = None;
            }
            16 => {
                let mut records = Pairs::with_capacity(0);
                let record = Write::new(WriteType::Put, StartTs::new(now - 1), Some(row(1, 1))).to_bytes();
                ids.for_each(|id| records.push(&data_key(id).with_ts(TimeStamp::new(now)), &record));
                let _pending = store.columns.before(&RegionEvent::Ingest { records: &records, served: &[] });
                engine.ingest(Cf::Write, &records).unwrap();
            }
            17 => {
                engine = Arc::new(engine.crash_keeping(rng.random_range(0..=engine.unsynced_batches())));
                (store, unfinished, old_view) = (Store::open(engine.clone(), None), None, None);
            }
            18 => store.declare(now, Some(&[0, 1, 2, 3][..rng.random_range(3..5)])),
            19 => store.compact(),
            20..=26 => store.step(rng.random_range(1..5)),
            _ => {
                let mut view = store.view(if rng.random_bool(0.7) { newest } else { past });
                if rng.random_bool(0.3) {
                    view = old_view.replace(view.clone()).unwrap_or(view);
                }
                let flags = if rng.random() { UNORDERED } else { FLAG_COLUMNAR };
                let counts = Query::random(rng).compare(&view, flags).await;
                let [files, deltas, rows] = sources;
                sources = [files + counts.file_rows, deltas + counts.delta_rows, rows + counts.fallback_rows];
            }
        }
    }
    sources
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn files_and_changes_survive_gc_and_a_crash() {
    let engine = Arc::new(MemoryEngine::with_crashes());
    let store = Store::loaded(engine.clone());
    store.write(commit([5, 100, 900], 30, Some(row(7, 300))));
    store.write(commit([6, 100], 40, None));
    store.collect_garbage(50);
    let mut store = Store::open(Arc::new(engine.crash_keeping(usize::MAX)), None);
    assert_eq!(store.sources(60).await, [297, 2, 0]);
    store.compact();
    assert!(store.status().is_compacting);
    store.step(10);
    let status = store.status();
    assert_eq!((status.is_compacting, status.progress, status.rows, status.delta_rows), (false, 1.0, 299, 0));
    assert_eq!(status.ready, all_rows());
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_rebuilt_file_serves_older_snapshots() {
    let mut store = Store::loaded(Arc::new(MemoryEngine::new()));
    (0..40).for_each(|at| store.write(commit([-1, 5], 50 + 2 * at, Some(row(at as i64, 300)))));
    store.write(commit([7], 200, None));
    store.compact();
    store.step(10);
    assert_eq!(store.sources(200).await, [300, 0, 0]);
    assert_eq!(store.sources(60).await, [298, 3, 0]);
    assert_eq!(store.sources(40).await, [298, 2, 0]);
    // A transaction can commit long after it has received its timestamp.
    store.write(commit([9], 35, None));
    assert_eq!(store.sources(40).await, [297, 2, 0]);
    assert_eq!(store.sources(10).await, [0, 0, 0]);
    store.write(commit(10..40, 300, None));
    store.compact();
    store.step(10);
    assert!(store.sources(250).await[2] > 0, "too many commits to undo");
}

#[cfg(feature = "rocksdb")]
#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_clean_shutdown_saves_changed_rows_and_the_columns_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(crate::RocksEngine::open(directory.path()).unwrap());
    let store = Store::loaded(engine.clone());
    store.write(commit([5, 900], 30, Some(row(7, 300))));
    store.write(commit([100], 30, None));
    let _never_written = store.announce(commit([150], 50, None));
    store.sources(40).await;
    store.columns.close();

    let mut store = Store::open(engine.clone(), None);
    assert_eq!(store.columns.pending_changes_and_cached_bytes(), (0, 0));
    store.step(1);
    assert!(store.columns.pending_changes_and_cached_bytes().1 > 0);
    assert_eq!(store.sources(60).await, [298, 2, 0]);
    store.write(commit([5], 70, None));

    // After a crash, the saved state lacks the last change.
    let store = Store::open(engine, None);
    assert_eq!(store.columns.pending_changes_and_cached_bytes(), (1, 0));
    assert_eq!([store.sources(60).await, store.sources(80).await], [[298, 2, 0], [298, 1, 0]]);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn locks_block_or_are_read_through_as_in_rows() {
    let store = Store::loaded(Arc::new(MemoryEngine::new()));
    let mut batch = commit([200], 30, Some(row(1, 1)));
    let lock = Lock::new(LockType::Delete, row_key(207).into_bytes(), StartTs::new(50), 3000);
    batch.put(Cf::Lock, data_key(207).to_vec(), lock.to_bytes());
    store.write(batch);
    assert_eq!(store.sources(40).await, [299, 1, 0]);
    let mut view = store.view(60);
    let locked = Query::all().run(&view, UNORDERED, &mut ScanCounts::default()).await;
    assert_eq!(locked, Err(row_key(207).into_bytes().into()));
    let around = Query { ranges: vec![between(0, 207), between(208, ROWS)], ..Query::all() };
    assert_eq!(around.compare(&view, UNORDERED).await.file_rows, 298);
    view.passable.committed.push(50);
    assert!(Query::all().compare(&view, UNORDERED).await.file_rows >= 206);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn zone_maps_skip_blocks_but_not_their_changed_rows() {
    let store = Store::loaded(Arc::new(MemoryEngine::new()));
    store.write(commit([3], 30, Some(row(999, 1))));
    let query = Query { picked: vec![2, 1], above: Some(295), ..Query::all() };
    assert_eq!(query.compare(&store.view(40), FLAG_COLUMNAR).await.skipped_blocks, 74);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_bulk_load_a_range_deletion_and_a_failed_write_cause_rebuilds() {
    let mut store = Store::loaded(Arc::new(MemoryEngine::new()));
    let mut batch = commit(ROWS..2 * ROWS, 30, Some(row(1, 1)));
    batch.delete(Cf::Write, data_key(3).with_ts(TimeStamp::new(20)));
    store.write(batch);
    store.columns.after(store.announce(commit([150], 30, None)).1, Outcome::Refused);
    assert_eq!((store.status().files, store.status().delta_rows), (2, 0));
    assert!(store.status().progress < 1.0 && store.sources(40).await[2] > 0);
    store.step(40);
    assert_eq!(store.sources(40).await, [599, 0, 0]);
    store.write(commit(0..2 * ROWS, 50, None));
    store.step(60);
    assert_eq!((store.status().files, store.status().rows), (1, 0));
    store.write(commit(0..20, 60, Some(row(1, 1))));
    assert_eq!(store.sources(70).await, [0, 20, 0]);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_full_disk_is_reported() {
    struct Full;
    impl Disk for Full {
        fn space(&self) -> Option<DiskSpace> {
            Some(DiskSpace { total: 1 << 20, available: 110 })
        }
    }
    let mut store =
        Store::open(Arc::new(engine()), Some(DiskWatch { disk: Arc::new(Full), reserve_bytes: 100 }));
    let response = store.control(replica::Request { estimate: vec![TABLE.0], ..Default::default() });
    assert!(response.available_bytes == Some(10) && response.required_bytes > 1_000);
    store.declare(1, Some(&[0]));
    store.step(2);
    assert!(store.status().last_error.starts_with("not enough disk space"));
    assert!(store.columns.control(&[0xff], &[]).other_error.starts_with("malformed"));
}

#[cfg(feature = "rocksdb")]
#[tokio::test(crate = "testkit", start_paused = true)]
async fn damaged_files_are_rebuilt_and_dropped_ones_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(crate::RocksEngine::open(directory.path()).unwrap());
    Store::loaded(engine.clone()).write(commit([0], 30, Some(row(1, 1))));
    let folder = directory.path().join("columnar");
    let mut bytes = std::fs::read(folder.join("42-1.col")).unwrap();
    bytes[200..300].fill(0xa5);
    std::fs::write(folder.join("42-1.col"), bytes).unwrap();
    std::fs::remove_file(folder.join("42-3.col")).unwrap();
    std::fs::copy(folder.join("42-5.col"), folder.join("42-4.col")).unwrap();
    let mut store = Store::open(engine, None);
    assert_eq!(store.status().files, 3);
    store.sources(40).await;
    assert_eq!(store.status().files, 2);
    store.step(10);
    store.declare(0, None);
    assert_eq!(store.sources(40).await, [300, 0, 0]);
    store.declare(2, None);
    store.step(1);
    assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
    assert_eq!(
        store.entries(Cf::Default, (vec![1], vec![2])).len(),
        2,
        "only the declaration and the format remain"
    );
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_agree_beside_a_writer_and_the_background_task() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Arc::new(crate::RocksEngine::open(directory.path()).unwrap());
    let store = Arc::new(Store::loaded(open()));
    let (columns, compute) = (Arc::downgrade(&store.columns), tokio::runtime::Handle::current());
    let task = tokio::spawn(crate::columnar::maintain(columns, compute, || Some(vec![Default::default()])));
    let (mut rng, mut now) = (SmallRng::seed_from_u64(1), 100);
    while now < 4_000 || store.status().is_compacting {
        let batches: Vec<_> = (1..20)
            .map(|at| {
                commit(
                    [rng.random_range(0..ROWS)],
                    now + 2 * at,
                    Some(row(now as i64 / 100, 20 * at as usize)),
                )
            })
            .collect();
        let shared = Arc::clone(&store);
        let writer = std::thread::spawn(move || batches.into_iter().for_each(|batch| shared.write(batch)));
        if now < 4_000 {
            store.compact();
        }
        store.sources(now).await;
        writer.join().unwrap();
        now += 100;
    }
    task.abort();
    store.columns.close();
    drop(store);
    assert!(Store::open(open(), None).sources(now).await[0] > 0);
}
