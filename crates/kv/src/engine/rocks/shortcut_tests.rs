//! Each shortcut of the engine is taken by default, and is not taken when only its switch is off.

use std::sync::Arc;

use tidewater_types::internal::{Shortcut, Shortcuts};

use super::{RocksConfig, RocksEngine, VerifiedEngine, journaled};
use crate::{Cf, Durability, Engine, IteratorOptions, WriteBatch};

fn check_switch(shortcut: Shortcut, is_taken: impl Fn(&mut RocksEngine) -> bool) {
    for shortcuts in [Shortcuts::ALL, Shortcuts::ALL.without(shortcut)] {
        let folder = tempfile::tempdir().unwrap();
        let verified = VerifiedEngine::new(folder.path()).unwrap();
        let mut engine = verified.open_with(&RocksConfig::default(), shortcuts).unwrap();
        assert_eq!(is_taken(&mut engine), shortcuts.has(shortcut), "with {shortcuts:?}");
    }
}

fn put(engine: &RocksEngine, value: &[u8]) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, b"key".to_vec(), value.to_vec());
    engine.write(batch, Durability::Sync).unwrap();
}

#[test]
fn shared_snapshots_can_be_disabled() {
    check_switch(Shortcut::SharedSnapshots, |engine| {
        put(engine, b"value");
        // The settler releases the shared snapshot from time to time.
        (0..2).any(|_| Arc::ptr_eq(&engine.writer.snapshot(), &engine.writer.snapshot()))
    });
}

#[test]
fn the_journal_can_be_disabled() {
    const VALUE: &[u8] = b"a value that is easy to find";
    check_switch(Shortcut::Journal, |engine| {
        put(engine, VALUE);
        let journal = std::fs::read(engine.directory().unwrap().join(journaled::FILE_NAME)).unwrap();
        journal.windows(VALUE.len()).any(|bytes| bytes == VALUE)
    });
}

#[test]
fn inherited_iterators_match_their_snapshot_beside_concurrent_writes() {
    let folder = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(folder.path()).unwrap();
    let write = |number: u32| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Write, b"key12345678".to_vec(), number.to_be_bytes().to_vec());
        engine.write(batch, Durability::Buffered).unwrap();
    };
    write(0);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (1..5000).for_each(write));
        let mut is_last = false;
        while !std::mem::replace(&mut is_last, writer.is_finished()) {
            let snapshot = engine.snapshot();
            let mut iterator = snapshot.iterator(Cf::Write, IteratorOptions::range(b"k".to_vec(), None));
            assert!(iterator.seek(b"k").unwrap());
            assert_eq!(iterator.value(), snapshot.get(Cf::Write, b"key12345678").unwrap().unwrap());
        }
    });
}
