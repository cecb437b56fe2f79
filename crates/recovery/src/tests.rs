use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tidewater_catalog::DbInfo;
use tidewater_codec::{DbId, Key, meta_key};
use tidewater_embedded::blocking::Database;
use tidewater_embedded::{KeyValueStore, OpenOptions};
use tidewater_kv::{Cf, Engine, RocksEngine};
use tidewater_txn::TxnOptions;

use crate::{RecoveryError, check, salvage};

/// Runs statements on a data directory, and returns the number that the last one selects.
fn run(path: &Path, statements: &[&str]) -> i64 {
    let database = Database::open(path).unwrap();
    let mut connection = database.connect().unwrap();
    let (query, changes) = statements.split_last().unwrap();
    for statement in changes {
        connection.execute(statement, ()).unwrap_or_else(|error| panic!("{statement}: {error}"));
    }
    let number = connection.query_one(query, ()).unwrap();
    drop(connection);
    database.close();
    number
}

/// A source with a table that spans several blocks followed by a small one, and an empty target.
fn directories() -> (TempDir, TempDir) {
    let source = TempDir::new().unwrap();
    run(
        source.path(),
        &[
            "CREATE TABLE test.big (id INT AUTO_INCREMENT PRIMARY KEY, n INT, s TEXT, KEY (n))",
            "INSERT INTO test.big (n, s) WITH RECURSIVE c (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 900) \
         SELECT n, CONCAT(SHA2(n, 512), SHA2(n, 384)) FROM c",
            "CREATE TABLE test.small (n INT)",
            "INSERT INTO test.small VALUES (1), (2)",
            "SELECT 1",
        ],
    );
    (source, TempDir::new().unwrap())
}

fn put(path: &Path, key: Key, value: Vec<u8>) {
    let write = async {
        let options = OpenOptions { path: Some(path.to_owned()), ..OpenOptions::default() };
        let store = KeyValueStore::open(options).await?;
        let mut txn = store.client.begin(TxnOptions::default()).await?;
        txn.put(key, value)?;
        txn.commit().await?;
        Ok::<_, RecoveryError>(())
    };
    crate::salvage::run(write).unwrap();
}

fn flip_in_largest_table(source: &TempDir, percent: usize) -> PathBuf {
    let files = tidewater_disk::files_with_extension(&source.path().join("kv"), "sst").unwrap();
    let file = files.into_iter().max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let at = bytes.len() * percent / 100;
    bytes[at] ^= 1;
    fs::write(&file, bytes).unwrap();
    file
}

#[test]
fn a_damaged_block_is_reported_by_table_and_the_copy_is_consistent() {
    let (source, target) = directories();
    assert!(check(source.path()).unwrap().is_intact());
    let file = flip_in_largest_table(&source, 50);
    let report = check(source.path()).unwrap();
    assert!(report.problems[0].description.contains(file.to_str().unwrap()), "{report}");
    assert_eq!(report.problems[0].affected, ["rows of test.big"]);

    let report = salvage(source.path(), target.path()).unwrap();
    assert_eq!(
        (report.problems.len(), report.repairs.join(";").as_str()),
        (1, "rebuilt the indexes of test.big"),
        "{report}"
    );
    assert!(check(target.path()).unwrap().is_intact());
    let rows = run(target.path(), &["ADMIN CHECK TABLE test.big", "SELECT COUNT(*) FROM test.big"]);
    assert!((700..900).contains(&rows), "{rows}");
}

#[test]
fn tables_survive_the_loss_of_the_block_with_the_schema() {
    let (source, target) = directories();
    flip_in_largest_table(&source, 0);
    let report = salvage(source.path(), target.path()).unwrap();
    assert_eq!(report.problems.len(), 1, "{report}");
    let text = report.to_string();
    let name = text.split_whitespace().find_map(|word| word.strip_suffix(".small")).unwrap();
    let rows = run(
        target.path(),
        &[
            &format!("USE {name}"),
            "CREATE TABLE fresh (n INT)",
            "INSERT INTO small VALUES (3)",
            "INSERT INTO big (n) VALUES (0)",
            "ADMIN CHECK TABLE big",
            "SELECT COUNT(*) FROM (SELECT n FROM big UNION ALL SELECT n FROM small UNION ALL SELECT n FROM fresh) t",
        ],
    );
    assert_eq!(rows, 904, "{report}");
}

#[test]
fn a_lost_placement_driver_costs_no_rows() {
    let (source, target) = directories();
    fs::remove_dir_all(source.path().join("pd")).unwrap();
    assert!(!check(source.path()).unwrap().is_intact());
    assert!(matches!(salvage(source.path(), &source.path().join("a/b")), Err(RecoveryError::BadTarget(_))));
    salvage(source.path(), target.path()).unwrap();
    assert!(matches!(salvage(source.path(), target.path()), Err(RecoveryError::BadTarget(_))));
    assert_eq!(
        run(target.path(), &["INSERT INTO test.big (n) VALUES (0)", "SELECT COUNT(*) FROM test.big"]),
        901
    );
}

#[test]
fn rows_without_a_definition_are_listed_and_the_copy_starts() {
    let (source, target) = directories();
    // The first file that is flushed holds the long values, which include all table definitions.
    let files = tidewater_disk::files_with_extension(&source.path().join("kv"), "sst").unwrap();
    fs::remove_file(&files[0]).unwrap();
    let report = salvage(source.path(), target.path()).unwrap().to_string();
    assert!(report.contains("the table with id") && report.contains("WITHOUT A PASSWORD"), "{report}");
    assert_eq!(run(target.path(), &["CREATE TABLE test.big (n INT)", "SELECT COUNT(*) FROM test.big"]), 0);
}

#[test]
fn a_salvage_that_stops_in_its_repairs_leaves_a_copy_that_is_refused() {
    let (source, target) = directories();
    // The SQL layer refuses this version, so the repair of the indexes fails.
    put(source.path(), meta_key::bootstrap(), b"999".to_vec());
    flip_in_largest_table(&source, 50);
    assert!(matches!(salvage(source.path(), target.path()), Err(RecoveryError::Open(_))));
    let report = check(target.path()).unwrap().to_string();
    assert!(report.contains("unfinished salvage"), "{report}");
    assert!(tidewater_disk::internal::encryption::unlock(target.path(), None).is_err());
    assert!(tidewater_embedded::DataDirectory::verify(target.path()).is_err());
}

#[test]
fn an_unfinished_restore_is_reported_and_stays_unfinished_in_a_copy() {
    let [source, target] = [(); 2].map(|()| TempDir::new().unwrap());
    let definition = serde_json::to_vec(&DbInfo::new(DbId(1), "shop".to_owned())).unwrap();
    put(source.path(), meta_key::database(DbId(1)), definition);
    put(source.path(), meta_key::bootstrap(), b"-7".to_vec());
    let report = check(source.path()).unwrap().to_string();
    assert!(report.contains("--resume"), "{report}");

    // Any key may be missing from a store of a cluster, so its copy is due for repairs.
    fs::create_dir(source.path().join("snap")).unwrap();
    let report = salvage(source.path(), target.path()).unwrap();
    assert!(report.repairs.is_empty() && report.to_string().contains("--resume"), "{report}");
    let report = check(target.path()).unwrap().to_string();
    assert!(report.contains("--resume"), "{report}");
}

#[test]
fn only_a_copy_with_separated_values_has_format_4() {
    for (length, format) in [(1_000, 2), (100_000, 4)] {
        let [source, target] = [(); 2].map(|()| TempDir::new().unwrap());
        let insert = format!("INSERT INTO test.t VALUES (REPEAT('x', {length}))");
        run(source.path(), &["CREATE TABLE test.t (s LONGTEXT)", &insert, "SELECT 1"]);
        salvage(source.path(), target.path()).unwrap();
        let record = RocksEngine::open(target.path().join("kv")).unwrap().get(Cf::Default, b"\x01format");
        assert_eq!(record.unwrap().unwrap().last(), Some(&format));
        assert_eq!(run(target.path(), &["SELECT LENGTH(s) FROM test.t"]), length);
    }
}
