//! A copy of an open database is what a killed process leaves: RocksDB's buffer is not in it.

use std::fs;
use std::path::PathBuf;
use std::sync::{Barrier, mpsc};
use std::time::Duration;

use tempfile::TempDir;
use tidewater_codec::Pairs;

use super::journaled::{CAPACITY, FILE_NAME};
use crate::Durability::{Buffered, Sync};
use crate::engine::journal::JOURNALED_BYTES_MAX;
use crate::{Cf, Durability, Engine, EngineError, IteratorOptions, RocksEngine, Snapshot, WriteBatch};

struct Running {
    engine: RocksEngine,
    folder: TempDir,
}

impl Running {
    fn new() -> Self {
        Self::on(tempfile::tempdir().unwrap())
    }

    fn on(folder: TempDir) -> Self {
        Self { engine: RocksEngine::open(folder.path()).unwrap(), folder }
    }

    fn put(&self, key: &str, value: &str, durability: Durability) {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, key.into(), value.into());
        self.engine.write(batch, durability).unwrap();
    }

    fn get(&self, key: &str) -> Option<String> {
        let value = self.engine.get(Cf::Default, key.as_bytes()).unwrap();
        assert_eq!(self.engine.snapshot().get(Cf::Default, key.as_bytes()).unwrap(), value);
        value.map(|value| String::from_utf8(value.to_vec()).unwrap())
    }

    /// Puts a key by way of the journal, with `sync` in place of its sync.
    fn put_syncing(
        &self,
        key: &str,
        value: &str,
        sync: impl FnOnce() -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let (mut batch, writer) = (rocksdb::WriteBatch::default(), &self.engine.writer);
        batch.put(key, value);
        writer.write_syncing(batch, sync)
    }

    fn kill(&self) -> TempDir {
        let list = || {
            let entries = fs::read_dir(self.folder.path()).unwrap().map(Result::unwrap);
            let size = |entry: &fs::DirEntry| entry.metadata().map_or(0, |metadata| metadata.len());
            let mut files: Vec<_> = entries.map(|entry| (entry.file_name(), size(&entry))).collect();
            // The watermark is overwritten in place, and must not be newer than the other files.
            files.sort_by_key(|(name, _)| (name != "WATERMARK", name.clone()));
            files
        };
        loop {
            let (copy, files) = (tempfile::tempdir().unwrap(), list());
            for (name, _) in &files {
                // Folders are not needed.
                let _ = fs::copy(self.folder.path().join(name), copy.path().join(name));
            }
            // A flush during the copy could leave a manifest that names a missing file.
            if list() == files {
                return copy;
            }
        }
    }
}

fn rocksdb_log(folder: &TempDir) -> PathBuf {
    let files = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|ending| ending == "log")).max().unwrap()
}

/// Changes a byte of the journal's record that holds `value`.
fn damage(folder: &TempDir, value: &str) {
    let path = folder.path().join(FILE_NAME);
    let mut bytes = fs::read(&path).unwrap();
    let at = bytes.windows(value.len()).position(|window| window == value.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn synced_writes_survive_at_any_place_of_a_lap_and_a_second_crash() {
    let running = Running::new();
    let value = |number: usize| format!("{number:9000}");
    for number in 0..3 * CAPACITY / 9000 {
        running.put(&format!("{}", number % 7), &value(number), Sync);
        if number % 58 == 6 {
            let survivor = Running::on(Running::on(running.kill()).kill());
            for last in number - 6..=number {
                assert_eq!(survivor.get(&format!("{}", last % 7)), Some(value(last)));
            }
        }
    }
}

#[test]
fn a_lap_is_not_replayed_over_what_has_bypassed_it() {
    let large = "v".repeat(JOURNALED_BYTES_MAX);
    let running = Running::new();
    let check = |expected: Option<&str>| {
        assert_eq!(Running::on(running.kill()).get("k").as_deref(), expected);
        // The first of them begins a lap where that is needed.
        (0..2).for_each(|_| running.put("k", "journaled", Sync));
    };
    check(None);
    running.put("k", "buffered", Buffered);
    check(Some("buffered"));
    running.put("k", &large, Sync);
    check(Some(&large));
    running.engine.delete_range(Cf::Default, b"a", b"z").unwrap();
    check(None);
    let (mut run, long) = (Pairs::default(), "v".repeat(super::ingest::FILE_BYTES_MIN));
    run.push(b"k", long.as_bytes());
    running.engine.ingest(Cf::Default, &run).unwrap();
    check(Some(&long));
}

#[test]
fn a_lap_counts_until_its_end_is_durable() {
    let running = Running::new();
    let synced = fs::metadata(rocksdb_log(&running.folder)).unwrap().len();
    running.put("k", "journaled", Sync);
    running.put("k", "buffered", Buffered);
    let copy = running.kill();
    // The power fails, too.
    fs::File::options().write(true).open(rocksdb_log(&copy)).unwrap().set_len(synced).unwrap();
    assert_eq!(Running::on(copy).get("k").as_deref(), Some("journaled"));
}

#[test]
fn a_torn_end_is_left_out_and_other_damage_is_refused() {
    let running = Running::new();
    running.put("k", "first", Sync);
    let mut torn = None;
    let crash = || {
        torn = Some(running.kill());
        Ok(())
    };
    running.put_syncing("k", "second", crash).unwrap();
    let torn = torn.unwrap();
    damage(&torn, "second");
    assert_eq!(Running::on(torn).get("k").as_deref(), Some("first"));

    let refusal = |copy: &TempDir| RocksEngine::open(copy.path()).err().unwrap();
    let copy = running.kill();
    damage(&copy, "first");
    assert!(matches!(refusal(&copy), EngineError::Corrupt { what: "journal", .. }));
    fs::write(copy.path().join(FILE_NAME), []).unwrap();
    assert!(matches!(refusal(&copy), EngineError::Corrupt { what: "journal", .. }));
    fs::remove_file(copy.path().join(FILE_NAME)).unwrap();
    assert!(refusal(&copy).to_string().contains(FILE_NAME));
    // Nothing was lost by trying.
    fs::copy(running.folder.path().join(FILE_NAME), copy.path().join(FILE_NAME)).unwrap();
    assert_eq!(Running::on(copy).get("k").as_deref(), Some("second"));
}

#[test]
fn a_batch_is_hidden_until_its_record_is_synced() {
    let running = Running::new();
    running.put("k", "first", Sync);
    let read = || {
        assert_eq!(running.get("k").as_deref(), Some("first"));
        Ok(())
    };
    running.put_syncing("k", "second", read).unwrap();
    assert_eq!(running.get("k").as_deref(), Some("second"));

    let fail = || Err(EngineError::Failed { operation: "sync", reason: "no device".into() });
    running.put_syncing("k", "third", fail).unwrap_err();
    for durability in [Sync, Buffered] {
        let refused = running.engine.write(WriteBatch::new(), durability);
        assert!(matches!(refused, Err(EngineError::ReadOnly { .. })), "{refused:?}");
    }
    assert_eq!(running.get("k").as_deref(), Some("second"));
}

#[test]
fn a_reused_iterator_sees_exactly_its_snapshot() {
    let running = Running::new();
    let keys = |snapshot: &dyn Snapshot| {
        let options = IteratorOptions { fill_cache: true, ..IteratorOptions::default() };
        let (mut iterator, mut keys) = (snapshot.iterator(Cf::Write, options), String::new());
        let mut is_valid = iterator.seek(b"").unwrap();
        while is_valid {
            keys += std::str::from_utf8(iterator.key()).unwrap();
            is_valid = iterator.next().unwrap();
        }
        keys
    };
    let (engine, mut expected, mut snapshots) = (&running.engine, String::new(), Vec::new());
    for key in ["a", "b", "c", "d", "e"] {
        let (mut batch, writer) = (rocksdb::WriteBatch::default(), &engine.writer);
        batch.put_cf(engine.db.family(Cf::Write), key, "");
        let read = || {
            assert_eq!(keys(&*engine.snapshot()), expected, "the batch is not synced yet");
            Ok(())
        };
        writer.write_syncing(batch, read).unwrap();
        expected += key;
        match key {
            "b" => engine.db.flush().unwrap(),
            "d" => {
                engine.delete_range(Cf::Write, b"a", b"c").unwrap();
                running.put("other", "", Sync);
                expected.drain(..2);
            }
            _ => {}
        }
        snapshots.push((engine.snapshot(), expected.clone()));
        assert_eq!(keys(&*engine.snapshot()), expected);
    }
    // Deleting a range may remove the files of earlier snapshots.
    for (snapshot, expected) in &snapshots[3..] {
        assert_eq!(keys(&**snapshot), *expected);
    }
}

#[test]
fn a_batch_that_outlives_its_record_stays_whole() {
    let running = Running::new();
    running.put("k", "first", Sync);
    let mut batch = WriteBatch::new();
    ["k", "other"].into_iter().for_each(|key| batch.put(Cf::Default, key.into(), "second".into()));
    running.engine.write(batch, Sync).unwrap();
    running.engine.db.db.flush_wal(true).unwrap();
    let copy = running.kill();
    damage(&copy, "second");
    let survivor = Running::on(copy);
    assert_eq!(["k", "other"].map(|key| survivor.get(key).unwrap()), ["second"; 2]);
    // That position says nothing of the next lap.
    survivor.put("k", "3", Sync);
    assert_eq!(Running::on(survivor.kill()).get("k").as_deref(), Some("3"));
}

#[test]
fn a_file_is_seen_though_it_comes_while_a_batch_is_hidden() {
    let running = Running::new();
    let (engine, step) = (&running.engine, Barrier::new(2));
    let mut run = Pairs::default();
    run.push(b"file", b"ingested");
    std::thread::scope(|scope| {
        let (read, was_read) = mpsc::channel::<()>();
        let (step, running) = (&step, &running);
        let slow_sync = move || {
            step.wait();
            step.wait();
            let _ = was_read.recv_timeout(Duration::from_millis(100));
            Ok(())
        };
        let add = || {
            scope.spawn(move || running.put_syncing("k", "v", slow_sync).unwrap());
            step.wait();
            let added = engine.ingester.ingest(&engine.db, Cf::Default, &run);
            engine.writer.db.latest.release();
            step.wait();
            added
        };
        engine.writer.ingest(add).unwrap();
        assert_eq!(running.get("file").as_deref(), Some("ingested"));
        drop(read);
    });
}
