use tidewater_codec::Handle;
use tidewater_columnar::SegmentKeys;

use super::*;
use crate::mvcc::DataKey;

fn key(table: i64, handle: i64) -> Vec<u8> {
    physical_key::row_key(PhysicalTableId(table), &Handle::Int(handle)).into_bytes()
}

fn at(ms: u64) -> TimeStamp {
    TimeStamp::compose(ms, 0)
}

fn open(cache: &Arc<MemoryTier>, slot: &ColumnSlot, table: i64, ms: u64) -> Arc<SegmentSet> {
    cache.open(slot, Keyspace::of(&key(table, 0)).unwrap(), at(ms))
}

fn keep(set: &SegmentSet, ticket: Ticket, start: i64, end: i64) -> bool {
    let mut keys = SegmentKeys::default();
    keys.push(&key(1, start));
    set.keep(ticket, &Arc::new(Segment::new(key(1, start), key(1, end), keys)), at(5), std::iter::empty())
}

fn write(slot: &ColumnSlot, table: i64, handle: i64, ms: u64) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Write, DataKey::from_raw(&key(table, handle)).with_ts(at(ms)), Vec::new());
    slot.note_write(&batch);
}

fn cached(set: &SegmentSet, ms: u64) -> Vec<i64> {
    let is_cached =
        |handle: &i64| matches!(set.find(Position::At(&key(1, *handle)), at(ms)), Found::Segment(_));
    (0..10).filter(is_cached).collect()
}

#[test]
fn a_write_removes_only_the_segment_of_its_key() {
    let (cache, slot) = (MemoryTier::new(1 << 20, 4).unwrap(), ColumnSlot::default());
    let set = open(&cache, &slot, 1, 5);
    set.earn(100);
    let ticket = set.ticket().unwrap();
    for (start, end) in [(2, 4), (3, 5), (1, 3), (0, 9), (4, 6), (8, 9)] {
        assert!(keep(&set, ticket, start, end));
    }
    assert_eq!((cached(&set, 5), cached(&set, 4)), (vec![2, 3, 4, 5, 8], vec![]));
    write(&slot, 2, 3, 6);
    assert!(keep(&set, ticket, 0, 1), "another table was written");
    write(&slot, 1, 4, 6);
    assert_eq!(cached(&set, 7), [0, 2, 3, 8]);
    assert!(!keep(&set, ticket, 4, 6));
    let Found::Gap(previous, next) = set.find(Position::Below(&key(1, 8)), at(7)) else { panic!("no gap") };
    assert_eq!((previous, next), (Some(key(1, 4)), Some(key(1, 8))));
    slot.clear();
    assert_eq!((cached(&set, 7), cache.bytes.load(Ordering::Relaxed)), (vec![], 0));
}

#[test]
fn a_set_in_use_sees_the_writes_after_a_clear() {
    let (cache, slot) = (MemoryTier::new(1 << 20, 4).unwrap(), ColumnSlot::default());
    let set = open(&cache, &slot, 1, 5);
    set.earn(100);
    slot.clear();
    assert!(keep(&set, set.ticket().unwrap(), 2, 4));
    write(&slot, 1, 3, 6);
    assert!(cached(&set, 7).is_empty());
}

#[test]
fn writes_prevent_builds_until_they_pause() {
    let (cache, slot) = (MemoryTier::new(1 << 20, 4).unwrap(), ColumnSlot::default());
    let may_build = |ms| {
        let set = open(&cache, &slot, 1, ms);
        set.earn(4);
        set.ticket().is_some()
    };
    assert!(may_build(10_000));
    (0..20).for_each(|handle| write(&slot, 1, handle, 10_001));
    assert!(!may_build(10_002) && !may_build(10_900));
    assert!(may_build(11_001));
    open(&cache, &slot, 1, 12_000).earn(200);
    write(&slot, 1, 0, 12_001);
    assert!(!may_build(12_002), "earlier reads do not pay for a build after a write");
}

#[test]
fn only_idle_segments_are_evicted() {
    let (cache, slot) = (MemoryTier::new(1, 4).unwrap(), ColumnSlot::default());
    let ticket = |table, ms| {
        let set = open(&cache, &slot, table, ms);
        set.earn(4);
        set.ticket()
    };
    let first = open(&cache, &slot, 1, 1_000);
    assert!(first.ticket().is_none(), "nothing was read yet");
    assert!(keep(&first, ticket(1, 1_000).unwrap(), 0, 1));
    assert!(ticket(2, 30_000).is_none());
    assert!(ticket(2, 61_000).is_some());
    assert!(cached(&first, 62_000).is_empty());
}
