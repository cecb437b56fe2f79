//! RocksDB on the encrypted environment.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rocksdb::{DB, DBCompressionType, DBRecoveryMode, ErrorKind, IteratorMode, Options, SstFileWriter};
use tempfile::TempDir;
use tidewater_disk::files_with_extension;
use tidewater_disk::internal::encryption::{self, HEADER_BYTES, MasterKey, Unlocked};
use tidewater_rocks_env::internal::configure;

const MARKER: &str = "plaintext-marker";

fn encrypted() -> (TempDir, Unlocked) {
    let root = TempDir::new().unwrap();
    let key = root.path().join("master.key");
    fs::write(&key, "5e".repeat(32)).unwrap();
    let unlocked = encryption::unlock(root.path(), Some(&MasterKey::File(key))).unwrap();
    (root, unlocked)
}

fn options(directory: &Path) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_compression_type(DBCompressionType::None);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    configure(&mut options, directory).unwrap();
    options
}

fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn has_marker(bytes: &[u8]) -> bool {
    bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes())
}

fn count(db: &DB) -> usize {
    db.iterator(IteratorMode::Start).map(|entry| usize::from(has_marker(&entry.unwrap().1))).sum()
}

#[test]
fn every_file_is_encrypted_in_the_common_format() {
    let (root, _unlocked) = encrypted();
    let (directory, run) = (root.path().join("db"), root.path().join("run.sst"));
    let options = options(&directory);
    let db = DB::open(&options, &directory).unwrap();
    db.put(format!("{MARKER}-flushed"), MARKER).unwrap();
    db.flush().unwrap();
    let mut writer = SstFileWriter::create(&options);
    writer.open(&run).unwrap();
    writer.put("ingested", MARKER).unwrap();
    writer.finish().unwrap();
    db.ingest_external_file(vec![&run]).unwrap();
    db.put("logged", MARKER).unwrap();
    drop(db);

    let mut with_marker = 0;
    for (path, stored) in files(&directory) {
        assert!(!has_marker(&stored), "{path:?}");
        assert!(stored.is_empty() || encryption::is_encrypted(&stored), "{path:?}");
        with_marker += usize::from(has_marker(&encryption::read(&path).unwrap()));
    }
    assert_eq!(with_marker, 4, "two tables, the write-ahead log and the manifest");
    assert_eq!(count(&DB::open(&options, &directory).unwrap()), 3);
}

#[test]
fn a_log_that_is_cut_at_any_byte_yields_its_complete_records() {
    let (root, _unlocked) = encrypted();
    let directory = root.path().join("db");
    let options = options(&directory);
    let db = DB::open(&options, &directory).unwrap();
    let log = files_with_extension(&directory, "log").unwrap().pop().unwrap();
    let ends = ["a", "b"].map(|key| {
        db.put(key, MARKER).unwrap();
        log.metadata().unwrap().len() as usize
    });
    drop(db);
    let (intact, whole) = (files(&directory), fs::read(&log).unwrap());
    let cuts =
        (0..=whole.len()).map(|cut| (whole[..cut].to_vec(), ends.iter().filter(|end| **end <= cut).count()));
    for (case, (bytes, expected)) in cuts.chain([(vec![0; whole.len()], 0)]).enumerate() {
        fs::write(&log, &bytes).unwrap();
        assert_eq!(count(&DB::open_for_read_only(&options, &directory, false).unwrap()), expected, "{case}");
        if [0, 1, HEADER_BYTES - 1, HEADER_BYTES, ends[0] + 1, whole.len() + 1].contains(&case) {
            DB::open(&options, &directory).unwrap().put("c", MARKER).unwrap();
            assert_eq!(count(&DB::open(&options, &directory).unwrap()), expected + 1, "{case}");
            fs::remove_dir_all(&directory).unwrap();
            fs::create_dir(&directory).unwrap();
            intact.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
        }
    }
}

#[test]
fn a_damaged_header_is_corruption_but_a_foreign_keyring_is_not() {
    let ((root, _unlocked), (other, _other_unlocked)) = (encrypted(), encrypted());
    let directory = root.path().join("db");
    drop(DB::open(&options(&directory), &directory).unwrap());
    let error = DB::open_for_read_only(&options(other.path()), &directory, false).unwrap_err();
    assert!(error.kind() == ErrorKind::IOError && error.as_ref().contains("KEYRING"), "{error}");

    let mut current = fs::read(directory.join("CURRENT")).unwrap();
    current[30] ^= 1;
    fs::write(directory.join("CURRENT"), current).unwrap();
    assert_eq!(
        DB::open_for_read_only(&options(&directory), &directory, false).unwrap_err().kind(),
        ErrorKind::Corruption
    );
}

/// Opens a database with two rows after appending a header of each type to its log or manifest.
fn recover_from_every_record_type(root: &Path, is_damaged: fn(&str) -> bool) {
    let directory = root.join("db");
    let options = options(&directory);
    let db = DB::open(&options, &directory).unwrap();
    ["a", "b"].iter().for_each(|key| db.put(key, MARKER).unwrap());
    drop(db);
    let (path, intact) = files(&directory)
        .into_iter()
        .find(|(path, _)| is_damaged(path.file_name().unwrap().to_str().unwrap()))
        .unwrap();
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    // The cipher is a stream, so these are all the types in an encrypted file too.
    for record_type in 0..=u8::MAX {
        let tail = [&[1, 2, 3, 4, 9, 0, record_type][..], &[0xaa; 20]].concat();
        file.write_all_at(&tail, intact.len() as u64).unwrap();
        match DB::open_for_read_only(&options, &directory, false) {
            Ok(db) => assert_eq!(count(&db), 2, "type {record_type}"),
            Err(error) => {
                let is_manifest = path.extension().is_none();
                assert!(is_manifest && error.kind() == ErrorKind::Corruption, "type {record_type}: {error}");
            }
        }
    }
}

#[test]
fn no_record_type_in_a_damaged_tail_hangs_recovery() {
    for is_damaged in [|name: &str| name.ends_with(".log"), |name: &str| name.starts_with("MANIFEST-")] {
        recover_from_every_record_type(TempDir::new().unwrap().path(), is_damaged);
        let (root, _unlocked) = encrypted();
        recover_from_every_record_type(root.path(), is_damaged);
    }
}
