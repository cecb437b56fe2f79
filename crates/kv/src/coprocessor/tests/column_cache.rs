//! Requests that go by the column cache answer what the engine answers.

use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert_eq, proptest};
use tidewater_proto::metapb;

use super::*;
use crate::columnar::memory::MemoryTier;
use crate::region::Region;

fn cached_region(bytes_max: u64, segment_rows: usize) -> (Arc<MemoryEngine>, CachedRegion) {
    let peers = vec![metapb::Peer { id: 2, store_id: 1, ..Default::default() }];
    let region = Arc::new(Region::new(metapb::Region { id: 1, peers, ..Default::default() }, 1).unwrap());
    let (engine, cache) = (Arc::new(engine()), MemoryTier::new(bytes_max, segment_rows).unwrap());
    (Arc::clone(&engine), CachedRegion { region, cache, engine })
}

async fn run_with(view: ReadView, request: Request) -> Response {
    execute(request, view, CoprocessorConfig::default(), &tokio::runtime::Handle::current()).await
}

fn cached_view(engine: &MemoryEngine, cached: &CachedRegion, read_ts: u64) -> ReadView {
    ReadView { cached: Some(cached.clone()), ..view(engine, read_ts) }
}

/// Deletes a row, or replaces it with one whose score is the commit timestamp.
fn commit(cached: &CachedRegion, id: i64, commit_ts: u64, deletes: bool) {
    let (mut batch, mut value) = (WriteBatch::new(), Vec::new());
    RowEncoder::new()
        .encode(&[(ColumnId(3), &Datum::Int(commit_ts as i64), &FieldType::int())], &mut value)
        .unwrap();
    let (kind, value) = if deletes { (WriteType::Delete, None) } else { (WriteType::Put, Some(value)) };
    let key = DataKey::from_raw(row_key(id).as_bytes()).with_ts(TimeStamp::new(commit_ts));
    batch.put(Cf::Write, key, Write::new(kind, StartTs::new(commit_ts - 1), value).to_bytes());
    cached.region.columns.note_write(&batch);
    cached.engine.write(batch, Durability::Sync).unwrap();
}

pub(super) fn between(from: i64, to: i64) -> KeyRange {
    KeyRange { start: row_key(from).into_bytes().into(), end: row_key(to).into_bytes().into() }
}

/// Some columns of the rows in `ranges`, page by page.
async fn read(
    view: ReadView,
    mut ranges: Vec<KeyRange>,
    picked: &[usize],
    page_rows: u64,
    desc: bool,
) -> Vec<Vec<Datum>> {
    let mut scan = table_scan(desc);
    scan.tbl_scan.as_mut().unwrap().columns = picked.iter().map(|column| columns().remove(*column)).collect();
    let types: Vec<_> = picked.iter().map(|column| schema().remove(*column)).collect();
    let mut all = Vec::new();
    while !ranges.is_empty() {
        let page = run_with(view.clone(), request(vec![scan.clone()], ranges.clone(), page_rows)).await;
        all.extend(rows(&page, &types));
        let Some(scanned) = page.range else { break };
        for range in &mut ranges {
            match desc {
                true => range.end = range.end.clone().min(scanned.start.clone()),
                false => range.start = range.start.clone().max(scanned.end.clone()),
            }
        }
        ranges.retain(|range| range.start < range.end);
    }
    all
}

#[tokio::test]
async fn repeated_reads_need_no_engine_except_for_written_segments() {
    for desc in [false, true] {
        let ((engine, cached), empty) = (cached_region(1 << 20, 16), MemoryEngine::new());
        for picked in [&[2][..], &[2], &[1, 0, 2], &[1, 0, 2]] {
            read(cached_view(&engine, &cached, 100), all_rows(), picked, 0, desc).await;
        }
        let without_engine = CachedRegion { engine: Arc::new(MemoryEngine::new()), ..cached.clone() };
        let from_cache =
            |ranges, desc| read(cached_view(&empty, &without_engine, 200), ranges, &[0, 1, 2], 0, desc);
        let expected: Vec<_> = (0..ROWS).map(expected_row).collect();
        assert_eq!(from_cache(all_rows(), false).await, expected);
        assert!(from_cache(all_rows(), true).await.iter().eq(expected.iter().rev()));
        commit(&cached, 100, 150, false);
        let some = vec![between(3, 4), between(15, 18), between(200, 201), between(ROWS, ROWS + 9)];
        assert_eq!(from_cache(some, false).await, [3, 15, 16, 17, 200].map(expected_row));
        assert!(from_cache(vec![between(99, 102)], false).await.len() < 3);
    }
}

#[tokio::test]
async fn a_lock_is_met_by_those_who_read_its_key_and_by_no_others() {
    let (engine, cached) = cached_region(1 << 20, 16);
    let view = || cached_view(&engine, &cached, 100);
    for _ in 0..2 {
        read(view(), all_rows(), &[0, 1, 2], 0, false).await;
    }
    let lock = Lock::new(LockType::Put, row_key(207).into_bytes(), StartTs::new(50), 3000);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Lock, DataKey::from_raw(row_key(207).as_bytes()).to_vec(), lock.to_bytes());
    cached.region.columns.note_write(&batch);
    engine.write(batch, Durability::Sync).unwrap();
    for desc in [false, true, false, true] {
        let around = read(view(), vec![between(0, 207), between(208, ROWS)], &[0], 0, desc).await;
        assert_eq!(around.len(), ROWS as usize - 1);
        let across = run_with(view(), request(vec![table_scan(desc)], all_rows(), 0)).await;
        assert_eq!(across.locked.map(|lock| lock.lock_version), Some(50));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each request finds the segments that earlier requests and writes have left: with gaps, without some columns,
    /// and newer than its snapshot.
    #[test]
    fn any_ranges_give_the_rows_of_the_engine(
        segment_rows in 1..60_usize,
        is_small in any::<bool>(),
        requests in vec((vec(-3..ROWS + 3, 2..24), vec(0..3_usize, 0..4), 0..80_u64, any::<bool>()), 1..20),
        writes in vec((vec((-3..ROWS + 3, any::<bool>()), 0..3), 0..3_u64), 20),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (engine, cached) = cached_region(if is_small { 4 << 10 } else { 1 << 20 }, segment_rows);
        let mut now = 100;
        for ((mut bounds, picked, page_rows, desc), (written, age)) in requests.into_iter().zip(writes) {
            for (id, deletes) in written {
                now += 2;
                commit(&cached, id, now, deletes);
            }
            bounds.sort_unstable();
            bounds.dedup();
            let range = |ends: &[i64]| between(ends[0], if ends[1] % 3 == 0 { ends[0] + 1 } else { ends[1] });
            let ranges: Vec<_> = bounds.chunks_exact(2).map(range).collect();
            let found = read(cached_view(&engine, &cached, now - age), ranges.clone(), &picked, page_rows, desc);
            let expected = read(view(&engine, now - age), ranges, &picked, 0, desc);
            prop_assert_eq!(runtime.block_on(found), runtime.block_on(expected));
        }
    }
}
