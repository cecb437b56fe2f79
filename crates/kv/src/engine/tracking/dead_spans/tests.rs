use std::ops::Range;

use tidewater_codec::{Pairs, StartTs, mvcc::Write};
use tidewater_types::internal::{Shortcut, Shortcuts};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;
use crate::engine::TrackingEngine;
use crate::mvcc::{DataKey, ScanStep, Scanner, ScannerOptions};
use crate::{Durability, Engine, MemoryEngine};

/// An engine whose reports the test verifies itself.
fn open(shortcuts: Shortcuts) -> TrackingEngine {
    TrackingEngine::unattended(Arc::new(MemoryEngine::new()), shortcuts, false)
}

fn key(row: u64) -> DataKey {
    DataKey::from_raw(&row.to_be_bytes())
}

fn range(rows: Range<u64>) -> KeyRange {
    key(rows.start).to_vec()..key(rows.end).to_vec()
}

fn batch(rows: Range<u64>, kind: WriteType, ts: u64) -> WriteBatch {
    let record = Write::new(kind, StartTs::new(ts - 1), (kind == WriteType::Put).then(|| vec![1])).to_bytes();
    let mut batch = WriteBatch::new();
    rows.for_each(|row| batch.put(Cf::Write, key(row).with_ts(TimeStamp::new(ts)), record.clone()));
    batch
}

fn scan(snapshot: &Arc<dyn Snapshot>, rows: Range<u64>, direction: Direction, ts: u64) -> Vec<u64> {
    let [start, middle, end] =
        [rows.start, rows.start.midpoint(rows.end), rows.end].map(|row| row.to_be_bytes().to_vec());
    let options = ScannerOptions {
        start: start.clone(),
        end: end.clone(),
        direction,
        read_ts: TimeStamp::new(ts),
        ..Default::default()
    };
    let (mut scanner, mut found) = (Scanner::new(snapshot, options), Vec::new());
    for (start, end) in [(&start, &middle), (&middle, &end)] {
        if direction == Direction::Forward {
            scanner.restart(start, end);
        }
        while scanner.next().unwrap() == ScanStep::Row {
            found.push(u64::from_be_bytes(scanner.key().unwrap().try_into().unwrap()));
        }
    }
    found
}

#[test]
fn scans_agree_with_an_engine_that_skips_nothing() {
    for seed in 0..6 {
        let (engine, model) = (open(Shortcuts::ALL), MemoryEngine::new());
        let (spans, draws) = (&engine.shared.dead, std::cell::Cell::new(0_u64));
        let draw =
            |below: u64| xxh3_64_with_seed(&draws.replace(draws.get() + 1).to_le_bytes(), seed) % below;
        let write = |ts: u64| {
            let kinds =
                [(WriteType::Put, 1), (WriteType::Put, 9), (WriteType::Delete, 120), (WriteType::Lock, 5)];
            let ((kind, rows), first) = (kinds[draw(4) as usize], draw(200));
            // Commits do not arrive in the order of their timestamps, but no two have the same.
            let batch = batch(first..first + 1 + draw(rows), kind, ts - 11 * draw(3));
            engine.write(batch.clone(), Durability::Buffered).unwrap();
            model.write(batch, Durability::Buffered).unwrap();
        };
        let (mut snapshots, mut skips) = (Vec::new(), 0);
        for ts in (100..1100).step_by(10) {
            write(ts);
            snapshots.insert(0, [engine.snapshot(), model.snapshot()]);
            snapshots.truncate(3);
            for direction in [Direction::Forward, Direction::Backward] {
                let [real, expected] = &snapshots[draw(snapshots.len() as u64) as usize];
                let (first, ts) = (draw(200), ts + 30 - draw(90));
                let rows = first..first + 2 + draw(200);
                skips += usize::from(
                    real.skip_deleted(key(first).as_bytes(), direction, TimeStamp::new(ts)).is_some(),
                );
                assert_eq!(
                    scan(real, rows.clone(), direction, ts),
                    scan(expected, rows, direction, ts),
                    "seed {seed}"
                );
            }
            if let Ok(report) = engine.shared.reports.1.try_recv() {
                spans.verify(&report, &|| {
                    let snapshot = engine.snapshot();
                    write(ts + 5);
                    snapshot
                });
            }
            spans.spans.write().merge(spans.epoch().saturating_sub(draw(8)));
        }
        assert!(skips > 10, "seed {seed}: {skips} skips");
    }
}

#[test]
fn a_write_in_progress_prevents_verification() {
    let engine = open(Shortcuts::ALL);
    let spans = &engine.shared.dead;
    let verifies = |_guard: Option<RwLockReadGuard<'_, ()>>| {
        spans.verify(&range(0..100), &|| engine.snapshot());
        !spans.spans.read().0.is_empty()
    };
    assert!(!verifies(Some(spans.begin_write(&batch(5..6, WriteType::Put, 9)))));
    assert!(!verifies(Some(spans.begin_ingestion(&mut std::iter::empty()))));
    assert!(verifies(None));
}

#[test]
fn ingested_rows_are_found_and_spans_stay_bounded() {
    let engine = open(Shortcuts::ALL);
    engine.shared.dead.verify(&range(0..1 << 40), &|| engine.snapshot());
    let record = Write::new(WriteType::Put, StartTs::new(1), Some(vec![1; 200])).to_bytes();
    let (mut run, mut rows) = (Pairs::default(), 0);
    while rows <= SPANS_MAX as u64 {
        run.push(&key(rows).with_ts(TimeStamp::new(2)), &record);
        rows += 1;
    }
    engine.ingest(Cf::Write, &run).unwrap();
    assert!(engine.shared.dead.spans.read().0.len() <= SPANS_MAX);
    assert_eq!(scan(&engine.snapshot(), 0..rows, Direction::Forward, 2), Vec::from_iter(0..rows));
}

#[test]
#[cfg(feature = "rocksdb")]
fn the_batches_of_a_purge_form_one_span_without_a_scan() {
    use tidewater_codec::{Handle, PhysicalTableId, physical_key::row_key};

    let directory = tempfile::tempdir().unwrap();
    let engine = crate::RocksEngine::open(directory.path()).unwrap();
    let engine = TrackingEngine::start(Arc::new(engine), Shortcuts::ALL).unwrap();
    let key = |row| DataKey::from_raw(row_key(PhysicalTableId(7), &Handle::Int(row)).as_bytes());
    let (record, ts) = (Write::new(WriteType::Delete, StartTs::new(1), None).to_bytes(), TimeStamp::new(2));
    for rows in [0..200, 200..400] {
        let mut batch = WriteBatch::new();
        rows.for_each(|row| batch.put(Cf::Write, key(row).with_ts(ts), record.clone()));
        engine.write(batch, Durability::Buffered).unwrap();
    }
    assert!((0..6000).any(|_| {
        std::thread::park_timeout(Duration::from_millis(5));
        engine.snapshot().skip_deleted(key(0).as_bytes(), Direction::Forward, ts) > Some(key(399).to_vec())
    }));
}

#[test]
fn disabled_spans_receive_no_reports() {
    use tidewater_codec::{Handle, PhysicalTableId, physical_key::row_key};

    let by_scan =
        |engine: &TrackingEngine| engine.snapshot().report_deleted(key(0).as_bytes(), key(9).as_bytes());
    let by_write = |engine: &TrackingEngine| {
        let key = |row| DataKey::from_raw(row_key(PhysicalTableId(7), &Handle::Int(row)).as_bytes());
        let (record, mut batch) = (Write::new(WriteType::Delete, StartTs::new(1), None), WriteBatch::new());
        (0..200).for_each(|row| batch.put(Cf::Write, key(row).with_ts(TimeStamp::new(2)), record.to_bytes()));
        engine.write(batch, Durability::Buffered).unwrap();
    };
    for report in [by_scan as fn(&TrackingEngine), by_write] {
        // Spans come only from reports, which stay in their queue without a verifier.
        for shortcuts in [Shortcuts::ALL, Shortcuts::ALL.without(Shortcut::DeadSpans)] {
            let engine = open(shortcuts);
            report(&engine);
            assert_eq!(engine.shared.reports.1.is_empty(), !shortcuts.has(Shortcut::DeadSpans));
        }
    }
}
