use tempfile::TempDir;

use super::*;

fn put(name: &str, value: &str) -> (String, Option<Vec<u8>>) {
    (name.to_owned(), Some(value.as_bytes().to_vec()))
}

fn written(directory: &TempDir, batches: &[Batch]) -> PathBuf {
    let storage = FileStorage::open(directory.path()).unwrap();
    for batch in batches {
        storage.write(batch.clone()).unwrap();
    }
    directory.path().join(FILE_NAME)
}

fn show(directory: &TempDir) -> String {
    let records = FileStorage::open(directory.path()).unwrap().load().unwrap();
    records
        .iter()
        .map(|(name, value)| format!("{name}={}", String::from_utf8_lossy(value)))
        .collect::<Vec<_>>()
        .join(" ")
}

fn three_batches() -> Vec<Batch> {
    vec![vec![put("a", "1"), put("b", "2")], vec![put("a", "3"), ("b".to_owned(), None)], vec![put("c", "4")]]
}

#[test]
fn records_survive_reopening() {
    let directory = TempDir::new().unwrap();
    written(&directory, &three_batches());
    assert_eq!(show(&directory), "a=3 c=4");
}

#[test]
fn every_torn_tail_is_cut_off_and_written_over() {
    let whole = TempDir::new().unwrap();
    let bytes = fs::read(written(&whole, &three_batches())).unwrap();
    let two = TempDir::new().unwrap();
    let boundary = fs::read(written(&two, &three_batches()[..2])).unwrap().len();
    for length in boundary..bytes.len() {
        for zeros in [0, 1, 600] {
            let directory = TempDir::new().unwrap();
            let mut torn = bytes[..length].to_vec();
            torn.resize(length + zeros, 0);
            fs::write(directory.path().join(FILE_NAME), torn).unwrap();
            assert_eq!(show(&directory), "a=3", "cut at {length}, {zeros} zeros");
            written(&directory, &[vec![put("d", "5")]]);
            assert_eq!(show(&directory), "a=3 d=5", "cut at {length}, {zeros} zeros");
        }
    }
}

#[test]
fn damage_to_synced_records_is_reported_not_repaired() {
    let whole = TempDir::new().unwrap();
    let path = written(&whole, &three_batches());
    let bytes = fs::read(&path).unwrap();
    for position in FILE_HEADER..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[position] ^= 0x10;
        fs::write(&path, &damaged).unwrap();
        let opened = FileStorage::open(whole.path());
        assert!(matches!(opened, Err(StorageError::Corrupt { .. })), "flipped at {position}: {opened:?}");
        assert_eq!(fs::read(&path).unwrap(), damaged, "the evidence is left alone");
    }
}

#[test]
fn a_truncated_or_missing_log_is_refused() {
    let directory = TempDir::new().unwrap();
    let path = written(&directory, &three_batches());
    let bytes = fs::read(&path).unwrap();
    for length in FILE_HEADER..bytes.len() {
        fs::write(&path, &bytes[..length]).unwrap();
        assert!(matches!(FileStorage::open(directory.path()), Err(StorageError::Corrupt { .. })), "{length}");
    }
    fs::remove_file(&path).unwrap();
    assert!(matches!(FileStorage::open(directory.path()), Err(StorageError::Io { action: "find", .. })));
    assert!(!path.exists());
}

#[test]
fn salvage_reads_past_a_damaged_record() {
    let directory = TempDir::new().unwrap();
    let path = written(&directory, &[vec![put("keyspace/1", "lost")], vec![put("keyspace/2", "kept")]]);
    let mut bytes = fs::read(&path).unwrap();
    bytes[FILE_HEADER] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert_eq!(FileStorage::salvage(directory.path()).portable_records(0)[1..], [put("keyspace/2", "kept")]);
}

#[test]
fn strange_and_newer_files_are_refused() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join(FILE_NAME);
    for strange in [&b""[..], b"TW", b"not a log at all"] {
        fs::write(&path, strange).unwrap();
        assert!(matches!(FileStorage::open(directory.path()), Err(StorageError::NotOurs { .. })));
    }
    fs::write(&path, [&MAGIC[..], &7u32.to_le_bytes()].concat()).unwrap();
    let error = FileStorage::open(directory.path()).unwrap_err();
    assert!(matches!(error, StorageError::Newer { found: 7, supported: 2, .. }), "{error}");
}

#[test]
fn one_process_at_a_time() {
    let directory = TempDir::new().unwrap();
    let first = FileStorage::open(directory.path()).unwrap();
    assert!(matches!(FileStorage::open(directory.path()), Err(StorageError::InUse { .. })));
    drop(first);
    FileStorage::open(directory.path()).unwrap();
}

#[test]
fn a_log_of_dead_records_is_rewritten() {
    let directory = TempDir::new().unwrap();
    let path = {
        let storage = FileStorage::open(directory.path()).unwrap();
        let value = "x".repeat(100_000);
        for _ in 0..12 {
            storage.write(vec![put("window", &value)]).unwrap();
        }
        storage.write(vec![put("last", "1")]).unwrap();
        directory.path().join(FILE_NAME)
    };
    let length = fs::metadata(&path).unwrap().len();
    assert!(length < REWRITE_BYTES_MIN, "{length} bytes");
    assert_eq!(FileStorage::open(directory.path()).unwrap().load().unwrap().len(), 2);
}

#[test]
fn an_unfinished_rewrite_is_ignored() {
    let directory = TempDir::new().unwrap();
    written(&directory, &three_batches());
    fs::write(directory.path().join(REWRITE_NAME), b"half a fi").unwrap();
    assert_eq!(show(&directory), "a=3 c=4");
    assert!(!directory.path().join(REWRITE_NAME).exists());
}

#[test]
fn a_rewrite_that_fails_is_made_later_and_harms_nothing() {
    let directory = TempDir::new().unwrap();
    let storage = FileStorage::open(directory.path()).unwrap();
    // No file can be made there.
    let obstacle = directory.path().join(REWRITE_NAME);
    fs::create_dir(&obstacle).unwrap();
    let write = |count: usize| {
        let value = "x".repeat(100_000);
        (0..count).for_each(|_| storage.write(vec![put("window", &value)]).unwrap());
        fs::metadata(directory.path().join(FILE_NAME)).unwrap().len()
    };
    assert!(write(15) > REWRITE_BYTES_MIN);
    fs::remove_dir(&obstacle).unwrap();
    assert!(write(12) < REWRITE_BYTES_MIN);
    drop(storage);
    assert_eq!(FileStorage::open(directory.path()).unwrap().load().unwrap().len(), 1);
}

#[test]
fn an_encrypted_log_recovers_a_prefix_from_any_cut_and_detects_any_damage() {
    use tidewater_disk::internal::encryption::{MasterKey, unlock};

    let directory = TempDir::new().unwrap();
    let key_file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key_file, "5e".repeat(32)).unwrap();
    let key = MasterKey::File(key_file.path().to_owned());
    let unlocked = unlock(directory.path(), Some(&key)).unwrap();
    let path = written(&directory, &[]);
    let mut states = vec![(FILE_HEADER, Records::new())];
    for (name, value) in [("a", "marker"), (CLUSTER_VERSION, "0.2"), ("a", "another marker"), ("marker", "")]
    {
        written(&directory, &[vec![put(name, value)]]);
        let mut model = states.last().unwrap().1.clone();
        model.insert(name.to_owned(), value.into());
        states.push((fs::read(&path).unwrap().len(), model));
    }
    let whole = fs::read(&path).unwrap();
    assert_eq!(u32_at(&whole, 4), 258);
    assert!(!whole.windows(6).any(|window| window == b"marker"));
    for position in FILE_HEADER..whole.len() {
        let mut damaged = whole.clone();
        damaged[position] ^= 0x10;
        for bytes in [&damaged[..], &whole[..position]] {
            fs::write(&path, bytes).unwrap();
            assert!(matches!(read_log(directory.path()), Err(StorageError::Corrupt { .. })), "{position}");
        }
    }
    fs::remove_file(directory.path().join(WATERMARK_NAME)).unwrap();
    for cut in FILE_HEADER..=whole.len() {
        fs::write(&path, &whole[..cut]).unwrap();
        let (end, expected) = states.iter().rfind(|(end, _)| *end <= cut).unwrap();
        assert_eq!(
            read_log(directory.path()).unwrap(),
            Some((expected.clone(), *end as u64)),
            "cut at {cut}"
        );
    }

    // The same record at the same offset is encrypted differently.
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    let again = fs::read(written(&directory, &[vec![put("marker", "")]])).unwrap();
    assert!(again.len() == whole.len() && again != whole);

    let storage = FileStorage::open(directory.path()).unwrap();
    storage.rewrite(&mut storage.state.lock()).unwrap();
    drop(storage);
    assert!(!fs::read(&path).unwrap().windows(6).any(|window| window == b"marker"));
    assert_eq!(read_log(directory.path()).unwrap().unwrap().0, states[4].1);
    drop(unlocked);
    assert!(matches!(FileStorage::open(directory.path()), Err(StorageError::Io { action: "open", .. })));
}
