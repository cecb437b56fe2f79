//! Random queries on rows, on column files and by MPP. `TIDEWATER_SEED` selects another case.

use std::sync::Arc;

use tidewater_embedded::{Database, OpenOptions, Session, SqlError, StatementResult};
use tidewater_kv::NodeConfig;
use tidewater_session::{SessionOptions, on_growing_stack};
use tidewater_sqlgen::{ColumnarCase, ColumnarReport, Connection, Outcome, Rows, Value};
use tidewater_types::{Datum, FieldType};

use crate::cluster::{self, COLUMNAR_STORES};

/// The rows of the largest table, and `column_cache_segment_rows`, which is half a block.
const SIZES: [(u32, usize); 4] = [(300, 4), (600, 64), (2_500, 600), (10_000, 4_096)];
const ROUNDS: u32 = 8;

#[tokio::test(flavor = "multi_thread")]
async fn results_agree_with_files_on_disk() {
    let (folder, (case, _, segment_rows)) = (tempfile::tempdir().unwrap(), case(1));
    let mut options = OpenOptions { path: Some(folder.path().join("data")), ..OpenOptions::default() };
    options.store.column_cache_segment_rows = segment_rows;
    let database = Database::open_with(options).await.unwrap();
    check(database.sql(), case).await;
    database.close().await;
}

/// One store receives every row of an exchange, so only several can show that rows are partitioned wrongly.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn results_agree_across_stores() {
    let (case, rows, column_cache_segment_rows) = case(0);
    let (region_keys_max, region_keys_split) = (rows, rows / 3);
    let store = || NodeConfig {
        column_cache_segment_rows,
        region_keys_max,
        region_keys_split,
        ..NodeConfig::default()
    };
    let report = check(&cluster::start(store).await, case.with_replicas(COLUMNAR_STORES)).await;
    assert!(report.across_stores > 0);
}

/// Returns a case and its entry of [`SIZES`].
fn case(default_seed: u64) -> (ColumnarCase, u64, usize) {
    let seed = std::env::var("TIDEWATER_SEED").map_or(default_seed, |seed| seed.parse().expect("a number"));
    let (rows, segment_rows) = SIZES[seed as usize % SIZES.len()];
    (ColumnarCase::new(seed, rows, ROUNDS), rows.into(), segment_rows)
}

async fn check(node: &Arc<tidewater_session::Database>, case: ColumnarCase) -> ColumnarReport {
    let root = || SessionOptions { user: "root".into(), database: Some("test".into()), ..Default::default() };
    let mut report = ColumnarReport::default();
    case.run(&mut [(); 3].map(|()| Client(node.session(root()).unwrap())), &mut report).await;
    eprintln!("{report}");
    assert!(report.differences.is_empty() && report.is_conclusive());
    report
}

struct Client(Session);

impl Client {
    async fn texts(&mut self, sql: &str) -> Result<Rows, SqlError> {
        texts(self.0.execute(sql).await?).await
    }
}

pub async fn texts(result: StatementResult) -> Result<Rows, SqlError> {
    let mut texts = Rows::new();
    if let StatementResult::Rows(mut records) = result {
        let types: Vec<_> = records.fields().iter().map(|field| field.field_type.clone()).collect();
        while let Some(chunk) = records.next().await? {
            for row in (0..chunk.num_rows()).map(|at| chunk.row(at, &types)) {
                texts.push(row.iter().zip(&types).map(|(value, own)| shown(value, own)).collect());
            }
        }
    }
    Ok(texts)
}

/// As a client of the text protocol sees a value: a `DOUBLE(M,D)` has `D` decimals.
fn shown(value: &Datum, own: &FieldType) -> Option<String> {
    match (value, usize::try_from(own.decimals)) {
        (Datum::Null, _) => None,
        (Datum::Double(number), Ok(decimals @ ..=30)) => Some(format!("{number:.decimals$}")),
        _ => Some(value.to_string()),
    }
}

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        let result = on_growing_stack(Box::pin(self.texts(sql))).await;
        // The seed does not determine the interleaving, so a failed test shows it.
        eprintln!("{sql}; -- {:?}", result.as_ref().map(Vec::len).map_err(ToString::to_string));
        result.map_err(|error| error.code)
    }

    async fn run_prepared(&mut self, _: &str, _: &[Value]) -> Outcome {
        unreachable!("a columnar case prepares no statements")
    }
}
