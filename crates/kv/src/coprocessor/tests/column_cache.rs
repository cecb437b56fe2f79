//! Requests that go by the column cache answer what the engine answers.

use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any, prop_assert_eq, proptest};
use tidewater_proto::metapb;

use super::*;
use crate::columnar::memory::MemoryTier;
use crate::region::Region;

fn cached_region(bytes_max: u64, segment_rows: usize) -> CachedRegion {
    let peers = vec![metapb::Peer { id: 2, store_id: 1, ..Default::default() }];
    let region = Arc::new(Region::new(metapb::Region { id: 1, peers, ..Default::default() }, 1).unwrap());
    let cache = MemoryTier::new(bytes_max, segment_rows).unwrap();
    CachedRegion { columns: cache.open(&region.columns, 1, TimeStamp::new(100)).unwrap(), region }
}

async fn run_with(engine: &MemoryEngine, cached: Option<&CachedRegion>, request: Request) -> Response {
    let view = ReadView { cached: cached.cloned(), ..view(engine, 100) };
    execute(request, view, CoprocessorConfig::default(), &tokio::runtime::Handle::current()).await
}

pub(super) fn between(from: i64, to: i64) -> KeyRange {
    KeyRange { start: row_key(from).into_bytes().into(), end: row_key(to).into_bytes().into() }
}

/// Some columns of the rows in `ranges`, page by page.
async fn read(
    engine: &MemoryEngine,
    cached: Option<&CachedRegion>,
    mut ranges: Vec<KeyRange>,
    picked: &[usize],
    page_rows: u64,
) -> Vec<Vec<Datum>> {
    let mut scan = table_scan(false);
    scan.tbl_scan.as_mut().unwrap().columns = picked.iter().map(|column| columns().remove(*column)).collect();
    let types: Vec<_> = picked.iter().map(|column| schema().remove(*column)).collect();
    let mut all = Vec::new();
    while !ranges.is_empty() {
        let page = run_with(engine, cached, request(vec![scan.clone()], ranges.clone(), page_rows)).await;
        all.extend(rows(&page, &types));
        let Some(scanned) = page.range else { break };
        ranges.retain(|range| range.end > scanned.end);
        ranges.iter_mut().for_each(|range| range.start = range.start.clone().max(scanned.end.clone()));
    }
    all
}

#[tokio::test]
async fn what_was_read_twice_needs_no_engine() {
    let (engine, empty, cached) = (engine(), MemoryEngine::new(), cached_region(1 << 20, 16));
    for picked in [&[2][..], &[2], &[1, 0, 2], &[1, 0, 2]] {
        read(&engine, Some(&cached), all_rows(), picked, 0).await;
    }
    let expected: Vec<_> = (0..ROWS).map(expected_row).collect();
    assert_eq!(read(&empty, Some(&cached), all_rows(), &[0, 1, 2], 0).await, expected);
    let some = vec![between(3, 4), between(15, 18), between(200, 201), between(ROWS, ROWS + 9)];
    assert_eq!(
        read(&empty, Some(&cached), some, &[0, 1, 2], 0).await,
        [3, 15, 16, 17, 200].map(expected_row)
    );
}

#[tokio::test]
async fn a_lock_is_met_by_those_who_read_its_key_and_by_no_others() {
    let (engine, cached) = (engine(), cached_region(1 << 20, 16));
    let lock = Lock::new(LockType::Put, row_key(207).into_bytes(), StartTs::new(50), 3000);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Lock, DataKey::from_raw(row_key(207).as_bytes()).to_vec(), lock.to_bytes());
    engine.write(batch, Durability::Sync).unwrap();
    for _ in 0..3 {
        let around = read(&engine, Some(&cached), vec![between(0, 207), between(208, ROWS)], &[0], 0).await;
        assert_eq!(around.len(), ROWS as usize - 1);
        let across = run_with(&engine, Some(&cached), request(vec![table_scan(false)], all_rows(), 0)).await;
        assert_eq!(across.locked.map(|lock| lock.lock_version), Some(50));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Each request finds the segments that those before it have left: with gaps, and without some columns.
    #[test]
    fn any_ranges_give_the_rows_of_the_engine(
        segment_rows in 1..60_usize,
        is_small in any::<bool>(),
        requests in vec((vec(-3..ROWS + 3, 2..24), vec(0..3_usize, 0..4), 0..80_u64), 1..12),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (engine, cached) = (engine(), cached_region(if is_small { 4 << 10 } else { 1 << 20 }, segment_rows));
        for (mut bounds, picked, page_rows) in requests {
            bounds.sort_unstable();
            bounds.dedup();
            let range = |ends: &[i64]| between(ends[0], if ends[1] % 3 == 0 { ends[0] + 1 } else { ends[1] });
            let ranges: Vec<_> = bounds.chunks_exact(2).map(range).collect();
            let found = runtime.block_on(read(&engine, Some(&cached), ranges.clone(), &picked, page_rows));
            prop_assert_eq!(found, runtime.block_on(read(&engine, None, ranges, &picked, 0)));
        }
    }
}
