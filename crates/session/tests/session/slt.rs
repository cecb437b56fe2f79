//! Runs every `.slt` file as the default server would, again without shortcuts, and on a model of TiKV. Five other
//! configurations each run a seventh of the files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Record, Runner, TestError, parse_with_name};
use tidewater_embedded::OpenOptions;
use tidewater_embedded::internal::Setup;
use tidewater_kv::NodeConfig;
use tidewater_session::{Database, ResultCache, Session, StoreProtocol, TableSplit};
use tidewater_types::SqlError;
use tidewater_types::internal::Shortcuts;

use crate::harness::{Answer, Regions, open_with, root, run};
use crate::strict::Tikv;

/// The number of parts into which the files are divided.
const PARTS: u32 = 7;

/// A query that contains one of these reports the use of a cache. Without shortcuts, its result is not checked.
const CACHE_REPORTS: [&str; 4] =
    ["last_plan_from_cache", "last_plan_cache_miss", "plan_cache_hits", "table_cache_hits"];

struct Client(Session);

/// An error as the files expect it: `1062 Duplicate entry ..`.
#[derive(Debug, thiserror::Error)]
#[error("{} {}", .0.code, .0.message)]
struct Failure(SqlError);

#[async_trait]
impl AsyncDB for Client {
    type Error = Failure;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Failure> {
        match run(&mut self.0, sql).await.map_err(Failure)? {
            Answer::Ok(affected) => Ok(DBOutput::StatementComplete(affected)),
            Answer::Rows(rows) => {
                let width = rows.first().map_or(0, Vec::len);
                Ok(DBOutput::Rows { types: vec![DefaultColumnType::Any; width], rows })
            }
        }
    }

    async fn sleep(duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    async fn shutdown(&mut self) {}
}

fn files() -> Vec<PathBuf> {
    let folder = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it")).join("tests/slt");
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder)
        .expect("the folder of SQL files")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "slt"))
        .collect();
    files.sort();
    files
}

/// The files that a configuration runs by default.
#[derive(Clone, Copy)]
enum Share {
    All,
    /// One of [`PARTS`].
    Part(u32),
}

/// `TIDEWATER_SLT=name` runs the files whose name contains it in every configuration; `TIDEWATER_FULL_TESTS` all files.
fn wanted(path: &Path, share: Share) -> bool {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    match (std::env::var("TIDEWATER_SLT"), share) {
        (Ok(filter), _) => name.contains(&filter),
        (_, Share::Part(part)) if std::env::var_os("TIDEWATER_FULL_TESTS").is_none() => part_of(path) == part,
        _ => true,
    }
}

fn part_of(path: &Path) -> u32 {
    path.file_stem().unwrap_or_default().to_string_lossy().bytes().map(u32::from).sum::<u32>() % PARTS
}

/// Checks all files of a share, and reports those that fail together.
fn check_files(share: Share, mut check: impl FnMut(&Path) -> Result<(), TestError>) {
    let failed: Vec<_> = files()
        .iter()
        .filter(|file| wanted(file, share))
        .filter_map(|file| check(file).err().map(|error| format!("{}\n{error}", file.display())))
        .collect();
    assert!(failed.is_empty(), "{} files failed:\n{}", failed.len(), failed.join("\n\n"));
}

/// Runs a file. `label` is for its `skipif` and `onlyif` lines.
async fn run_file(file: &Path, database: &Arc<Database>, label: Option<&str>) -> Result<(), TestError> {
    let has_shortcuts = tidewater_txn::internal::shortcuts(&database.services().client) == Shortcuts::ALL;
    let database = Arc::clone(database);
    let mut runner = Runner::new(move || {
        let session = root(&database);
        async move { Ok(Client(session)) }
    });
    if let Some(label) = label {
        runner.add_label(label);
    }
    let reports_cache = |sql: &str| CACHE_REPORTS.iter().any(|name| sql.to_lowercase().contains(name));
    // The parser would apply the condition of a `halt` to the next statement.
    let script = std::fs::read_to_string(file).expect("a SQL file");
    let script =
        script.replace("onlyif tikv\nhalt\n", if label == Some("tikv") { "\nhalt\n" } else { "\n\n" });
    for record in parse_with_name(&script, file.to_string_lossy())? {
        match &record {
            Record::Halt { .. } => break,
            Record::Query { sql, .. } if !has_shortcuts && reports_cache(sql) => {
                runner.apply_record(record).await;
            }
            _ => drop(runner.run_async(record).await?),
        }
    }
    Ok(())
}

/// Runs files as `tidewater serve` would: on RocksDB, with several threads, each file in a new directory.
fn check_standalone(shortcuts: Shortcuts, split_tables: TableSplit, store: &NodeConfig, share: Share) {
    check_files(share, |file| {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = Some(folder.path().to_owned());
        let options = OpenOptions { path, store: store.clone(), ..OpenOptions::default() };
        let mut setup = Setup::default();
        setup.shortcuts = shortcuts;
        setup.adjust_sql = Some(Box::new(move |options| options.split_tables = split_tables));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let database = crate::standalone::open(options, setup).await;
            let label = (shortcuts != Shortcuts::ALL).then_some("no_shortcuts");
            let result = run_file(file, database.sql(), label).await;
            // The directory is deleted, so the engine need not be flushed.
            database.sql().close().await;
            result
        })
    });
}

/// Which responses of the store are cached.
#[derive(Clone, Copy)]
enum Keep {
    /// The slow ones.
    Usual,
    /// All that may be.
    All,
}

/// Runs files on the memory engine, each in a new database. Returns the hits of the result cache under [`Keep::All`].
fn check_in_memory(regions: Regions, keep: Keep, share: Share) -> u64 {
    let mut runtime = testkit::runtime::Builder::new_current_thread();
    match regions {
        Regions::Faulty => runtime.enable_time().start_paused(true),
        _ => runtime.enable_all(),
    };
    let mut hits = 0;
    check_files(share, |file| {
        let cache = match keep {
            Keep::Usual => None,
            Keep::All => Some(Arc::new(ResultCache::keeping_from(Duration::ZERO))),
        };
        // A runtime of its own ends the file's stores, whose heartbeats would slow all later files.
        let result = runtime.build().expect("a runtime").block_on(async {
            let database = open_with(regions, StoreProtocol::default(), cache.clone()).await;
            let result =
                run_file(file, &database, (regions == Regions::Faulty).then_some("bad_network")).await;
            database.close().await;
            result
        });
        hits += cache.map_or(0, |cache| cache.hits());
        result
    });
    hits
}

#[test]
fn sql_files_pass_on_the_default_server() {
    check_standalone(Shortcuts::ALL, TableSplit::Never, &NodeConfig::default(), Share::All);
}

#[test]
fn sql_files_pass_without_shortcuts() {
    check_standalone(Shortcuts::NONE, TableSplit::Never, &NodeConfig::default(), Share::All);
}

#[test]
fn sql_files_pass_with_commits_across_many_regions() {
    // Tables of a few rows get into the column cache, in several segments.
    let store = NodeConfig { column_cache_segment_rows: 3, ..NodeConfig::default() };
    check_standalone(Shortcuts::ALL, TableSplit::Tiny, &store, Share::Part(6));
}

#[test]
fn sql_files_give_the_same_answers_in_many_regions() {
    check_in_memory(Regions::Many, Keep::Usual, Share::Part(0));
}

#[test]
fn sql_files_give_the_same_answers_on_tikv() {
    let mut violations = Vec::new();
    check_files(Share::All, |file| {
        let split_tables = if part_of(file) < 2 { TableSplit::Tiny } else { TableSplit::Never };
        let runtime = testkit::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(async {
            let tikv = Tikv::open(split_tables).await;
            let result = run_file(file, &tikv.database, Some("tikv")).await;
            tikv.database.close().await;
            let found = tikv.take_violations().into_iter().map(|text| format!("{}: {text}", file.display()));
            violations.extend(found.take(3).inspect(|violation| eprintln!("{violation}")));
            result
        })
    });
    assert!(violations.is_empty(), "{} requests would fail on TiKV", violations.len());
}

#[test]
fn sql_files_give_the_same_answers_when_all_of_them_are_kept() {
    let hits = check_in_memory(Regions::One, Keep::All, Share::Part(3));
    // A single file need not repeat a query.
    assert!(hits > 0 || std::env::var_os("TIDEWATER_SLT").is_some());
}

#[test]
fn sql_files_give_the_same_answers_over_a_bad_network() {
    check_in_memory(Regions::Faulty, Keep::Usual, Share::Part(4));
}

#[test]
fn sql_files_give_the_same_answers_from_three_stores_by_grpc() {
    check_in_memory(Regions::Remote, Keep::Usual, Share::Part(5));
}
