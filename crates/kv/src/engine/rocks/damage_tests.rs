//! Damaged directories are refused unchanged, and what is intact in them can be read offline.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use tidewater_codec::mvcc::{Lock, LockType, Write, WriteType};
use tidewater_codec::{Key, Pairs, StartTs, TimeStamp};
use tidewater_disk::internal::encryption::{MasterKey, unlock};

use crate::engine::journal::Lap;
use crate::mvcc::DataKey;
use crate::{
    Cf, Durability, Engine, EngineError, IteratorOptions, Loss, MemoryEngine, OfflineStore, RocksEngine,
    StoreSurvey, WriteBatch,
};

type Files = BTreeMap<String, Vec<u8>>;

/// Runs a test below an unencrypted directory, and below an encrypted one.
fn plain_and_encrypted(test: impl Fn(&Path)) {
    let key_file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key_file, "5e".repeat(32)).unwrap();
    for key in [None, Some(MasterKey::File(key_file.path().to_owned()))] {
        let root = TempDir::new().unwrap();
        let _unlocked = unlock(root.path(), key.as_ref()).unwrap();
        test(root.path());
    }
}

fn key(number: u32) -> DataKey {
    DataKey::from_raw(&number.to_be_bytes())
}

fn noise(seed: u32, length: u32) -> Vec<u8> {
    (0..length / 8)
        .flat_map(|at| xxhash_rust::xxh3::xxh3_64_with_seed(&at.to_le_bytes(), seed.into()).to_le_bytes())
        .collect()
}

/// Commits rows whose values of 1,000 bytes lie in `default`.
fn commit(engine: &dyn Engine, numbers: impl IntoIterator<Item = u32>) {
    let mut batch = WriteBatch::new();
    for number in numbers {
        batch.put(Cf::Default, key(number).with_ts(TimeStamp::new(1)), noise(number, 1000));
        let write = Write::new(WriteType::Put, StartTs::new(1), None);
        batch.put(Cf::Write, key(number).with_ts(TimeStamp::new(2)), write.to_bytes());
    }
    engine.write(batch, Durability::Sync).unwrap();
}

fn files(directory: &Path) -> Files {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries
        .filter_map(|entry| Some((entry.file_name().into_string().ok()?, fs::read(entry.path()).ok()?)))
        .collect()
}

/// A background compaction would replace table files while a test copies or damages them.
fn without_compaction(directory: &Path) -> RocksEngine {
    let engine = RocksEngine::open(directory).unwrap();
    set_option(&engine, "disable_auto_compactions", "true");
    engine
}

fn set_option(engine: &RocksEngine, name: &str, value: &str) {
    for family in engine.db.families.iter() {
        engine.db.db.set_options_cf(family, &[(name, value)]).unwrap();
    }
}

/// What a killed process leaves: 200 rows in table files, 100 in the write-ahead log and 10 in the journal.
fn killed(root: &Path) -> Files {
    let directory = TempDir::new_in(root).unwrap();
    let engine = without_compaction(directory.path());
    commit(&engine, 0..200);
    engine.flush().unwrap();
    commit(&engine, 200..300);
    (300..310).for_each(|number| commit(&engine, [number]));
    engine.db.watermark.refresh();
    files(directory.path())
}

/// Writes the files, after changing the largest one whose name contains `part`. An emptied file is left out.
fn damaged(root: &Path, files: &Files, part: &str, damage: impl FnOnce(&mut Vec<u8>)) -> (TempDir, PathBuf) {
    let (directory, mut files) = (TempDir::new_in(root).unwrap(), files.clone());
    let candidates = files.iter_mut().filter(|(name, _)| name.contains(part));
    let (name, bytes) = candidates
        .max_by_key(|(name, bytes)| (name.ends_with(".sst").then_some(bytes.len()), *name))
        .unwrap();
    damage(bytes);
    let path = directory.path().join(name);
    files.retain(|_, bytes| !bytes.is_empty());
    files.iter().for_each(|(name, bytes)| fs::write(directory.path().join(name), bytes).unwrap());
    (directory, path)
}

fn entries(engine: &dyn Engine, cf: Cf) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (mut cursor, mut found) = (engine.snapshot().iterator(cf, IteratorOptions::default()), Vec::new());
    cursor.seek(&[]).unwrap();
    while cursor.valid() {
        found.push((cursor.key().to_vec(), cursor.value().to_vec()));
        cursor.next().unwrap();
    }
    found
}

fn salvage(directory: &TempDir) -> (StoreSurvey, MemoryEngine) {
    let target = MemoryEngine::new();
    (OfflineStore::open(directory.path()).unwrap().survey(&[], Some(&target)).unwrap(), target)
}

#[test]
fn damage_is_refused_without_a_change_and_the_rest_is_salvaged() {
    plain_and_encrypted(refuse_and_salvage);
}

fn refuse_and_salvage(root: &Path) {
    type Damage = fn(&mut Vec<u8>);
    let (remove, shorten): (Damage, Damage) = (Vec::clear, |bytes| bytes.truncate(bytes.len() - 1));
    let cases: [(&str, Damage, usize); 12] = [
        ("CURRENT", remove, 310),
        ("MANIFEST", remove, 310),
        ("MANIFEST", shorten, 310),
        ("WATERMARK", remove, 310),
        ("WATERMARK", shorten, 310),
        (".log", remove, 210),
        (".log", shorten, 210),
        (".log", |bytes| bytes[50_000] ^= 1, 210),
        ("JOURNAL", |bytes| bytes.fill(0), 300),
        ("JOURNAL", |bytes| bytes[500] ^= 1, 309),
        (".sst", remove, 110),
        (".sst", shorten, 310),
    ];
    let intact = killed(root);
    for (case, (part, damage, rows)) in cases.into_iter().enumerate() {
        let (directory, _) = damaged(root, &intact, part, damage);
        let before = files(directory.path());
        let error = RocksEngine::open(directory.path()).err();
        assert!(matches!(error, Some(EngineError::Corrupt { .. })), "{case} {part}: {error:?}");
        let (survey, copy) = salvage(&directory);
        assert_eq!(entries(&copy, Cf::Write).len(), rows, "{case} {part}: {:?}", survey.problems);
        assert!(
            survey.problems.iter().any(|problem| rows == 310 || problem.loss != Loss::Nothing),
            "{case} {part}"
        );
        assert!(files(directory.path()) == before, "{case} {part}: files changed");
    }
}

#[test]
fn garbage_in_the_unsynced_tail_of_the_log_is_ignored() {
    plain_and_encrypted(|root| {
        let (directory, _) = damaged(root, &killed(root), ".log", |bytes| bytes.extend(noise(0, 70_000)));
        assert!(salvage(&directory).0.problems.is_empty());
        for _ in 0..2 {
            assert_eq!(entries(&RocksEngine::open(directory.path()).unwrap(), Cf::Write).len(), 310);
        }
    });
}

#[test]
fn an_encrypted_journal_recovers_a_prefix_from_a_cut_at_any_byte() {
    let root = TempDir::new().unwrap();
    let key_file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key_file, "5e".repeat(32)).unwrap();
    let master_key = MasterKey::File(key_file.path().to_owned());
    let unlocked = unlock(root.path(), Some(&master_key)).unwrap();
    let engine = RocksEngine::open(root.path().join("kv")).unwrap();
    let (path, mut ends) = (root.path().join("kv/JOURNAL"), Vec::<usize>::new());
    let values = [1, 2, 3].map(|count| b"marker".repeat(count));
    for value in &values {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, b"r-key".to_vec(), value.clone());
        engine.write(batch, Durability::Sync).unwrap();
        // The framing, the nonce, and RocksDB's encoding of the batch.
        ends.push(ends.last().unwrap_or(&0) + 16 + 20 + 20 + value.len());
    }
    let whole = fs::read(&path).unwrap();
    for cut in 0..=ends[2] {
        let lap = Lap::new(whole[..cut].to_vec(), whole.first_chunk().copied());
        let lap = super::journaled::decrypt(root.path(), lap).unwrap();
        let payloads = lap.payloads();
        assert_eq!(payloads.len(), ends.iter().filter(|end| **end <= cut).count(), "cut at {cut}");
        assert!(payloads.iter().zip(&values).all(|(payload, value)| payload.ends_with(value)));
    }
    engine.flush().unwrap();
    drop((engine, unlocked));
    for (name, bytes) in files(&root.path().join("kv")) {
        assert!(!bytes.windows(6).any(|window| window == b"marker"), "{name}");
    }

    // Without its keys, the store is refused, but not reported as damaged.
    for _ in 0..2 {
        let path = root.path().join("kv");
        for error in [RocksEngine::open(&path).err(), OfflineStore::open(&path).err()] {
            assert!(
                matches!(&error, Some(EngineError::Failed { reason, .. }) if reason.contains("is encrypted"))
            );
        }
        let _ = fs::remove_file(root.path().join("KEYRING"));
    }
}

#[test]
fn a_damaged_block_costs_only_its_keys_and_does_not_stop_writes() {
    plain_and_encrypted(lose_one_block);
}

fn lose_one_block(root: &Path) {
    let (directory, file) = damaged(root, &killed(root), ".sst", |bytes| bytes[80_000] ^= 1);
    let (survey, _) = salvage(&directory);
    let Loss::Keys(span) = &survey.problems[0].loss else { panic!("{:?}", survey.problems) };
    let lost: Vec<_> =
        (0..310_u32).filter(|number| !survey.values.contains_key(&number.to_be_bytes()[..])).collect();
    let is_listed = |number: u32| {
        span.overlaps(
            &(Key::new(number.to_be_bytes().to_vec())..Key::new((number + 1).to_be_bytes().to_vec())),
        )
    };
    assert!((1..40).contains(&lost.len()) && lost.into_iter().all(is_listed));
    assert!(!is_listed(0) && !is_listed(199));

    for _ in 0..2 {
        let engine = RocksEngine::open(directory.path()).unwrap();
        assert!((0..6000).any(|_| {
            std::thread::park_timeout(Duration::from_millis(10));
            engine.damaged_files() == std::slice::from_ref(&file)
        }));
        for _ in 0..5 {
            commit(&engine, [0, 199]);
            engine.flush().unwrap();
        }
        engine.db.db.wait_for_compact(&Default::default()).unwrap();
        assert_eq!(engine.write_error(), None);
    }
}

#[test]
fn a_compaction_that_finds_damage_stops_writes_only_until_the_next_start() {
    let directory = TempDir::new().unwrap();
    let engine = without_compaction(directory.path());
    for rows in [0..200, 10..20, 10..20, 10..20] {
        commit(&engine, rows);
        engine.flush().unwrap();
    }
    let (name, mut bytes) = files(directory.path())
        .into_iter()
        .find(|(name, bytes)| name.ends_with(".sst") && bytes.len() > 100_000)
        .unwrap();
    bytes[80_000] ^= 1;
    fs::write(directory.path().join(name), bytes).unwrap();
    set_option(&engine, "disable_auto_compactions", "false");
    let error = (0..3000).find_map(|_| {
        std::thread::park_timeout(Duration::from_millis(10));
        engine.write_error()
    });
    assert!(matches!(error, Some(EngineError::Corrupt { .. })), "{error:?}");
    drop(engine);
    let engine = RocksEngine::open(directory.path()).unwrap();
    assert_eq!(engine.damaged_files().len(), 1);
    commit(&engine, [500]);
}

#[test]
fn offline_reading_agrees_with_rocksdb_with_and_without_a_manifest() {
    for is_finalized in [false, true] {
        plain_and_encrypted(|root| compare_offline_reading(root, is_finalized));
    }
}

fn compare_offline_reading(root: &Path, is_finalized: bool) {
    let directory = TempDir::new_in(root).unwrap();
    let engine = without_compaction(directory.path());
    for round in 0..3 {
        if is_finalized && round == 2 {
            engine.use_finalized_format();
        }
        engine.flush().unwrap();
        commit(&engine, round * 50..round * 50 + 100);
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, b"r-overwritten".to_vec(), vec![round as u8; 500]);
        batch.delete(Cf::Write, key(round).with_ts(TimeStamp::new(2)));
        batch.put(
            Cf::Lock,
            key(round).to_vec(),
            Lock::new(LockType::Delete, vec![1], StartTs::new(9), 1).to_bytes(),
        );
        engine.write(batch, Durability::Sync).unwrap();
        engine
            .delete_range(Cf::Write, key(round * 30 + 20).as_bytes(), key(round * 30 + 45).as_bytes())
            .unwrap();
    }
    let mut run = Pairs::default();
    for number in 1000..6000 {
        let write = Write::new(WriteType::Put, StartTs::new(1), Some(vec![7; 250]));
        run.push(&key(number).with_ts(TimeStamp::new(2)), &write.to_bytes());
    }
    engine.ingest(Cf::Write, &run).unwrap();
    let (mut locks, lock) =
        (Pairs::default(), Lock::new(LockType::Delete, vec![1; 1000], StartTs::new(9), 1));
    (7000..8100).for_each(|number| locks.push(key(number).as_bytes(), &lock.to_bytes()));
    engine.ingest(Cf::Lock, &locks).unwrap();
    let expected = Cf::ALL.map(|cf| entries(&engine, cf));
    drop(engine);
    for problems in 0..2 {
        let (survey, copy) = salvage(&directory);
        assert_eq!(
            (survey.problems.len(), survey.newest_ts),
            (problems, TimeStamp::new(9)),
            "{:?}",
            survey.problems
        );
        assert!(Cf::ALL.map(|cf| entries(&copy, cf)) == expected);
        fs::write(directory.path().join("CURRENT"), "").unwrap();
    }
}

#[test]
fn a_second_engine_is_refused_even_without_the_lock_file() {
    let directory = TempDir::new().unwrap();
    let _first = RocksEngine::open(directory.path()).unwrap();
    fs::remove_file(directory.path().join("LOCK")).unwrap();
    assert!(RocksEngine::open(directory.path()).err().unwrap().to_string().contains("in use"));
    assert!(!directory.path().join("LOCK").exists());
}

#[test]
fn a_deleted_range_returns_its_space_without_further_writes() {
    let directory = TempDir::new().unwrap();
    let engine = without_compaction(directory.path());
    commit(&engine, 0..2000);
    engine.flush().unwrap();
    commit(&engine, 2000..4000);
    engine.delete_range(Cf::Default, key(1).as_bytes(), key(3999).as_bytes()).unwrap();
    engine.db.deleted.reclaim(&engine.db);
    assert!((0..600).any(|_| {
        std::thread::park_timeout(Duration::from_millis(50));
        files(directory.path()).values().map(Vec::len).sum::<usize>() < super::journaled::CAPACITY + 500_000
    }));
    assert_eq!(entries(&engine, Cf::Default).len(), 2);
}
