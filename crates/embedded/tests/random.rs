//! Random queries on rows, on column files on disk, and by MPP, with real threads.

use tidewater_embedded::{Connection, Database, Datum, Error, OpenOptions};
use tidewater_sqlgen::{ColumnarCase, ColumnarReport, Outcome, Rows, Value};

/// The rows of the largest table, and `column_cache_segment_rows`, which is half a block.
const SIZES: [(u32, usize); 4] = [(300, 4), (600, 64), (2_500, 600), (10_000, 4_096)];

struct Client(Connection);

impl Client {
    async fn texts(&mut self, sql: &str) -> Result<Rows, Error> {
        let (mut rows, mut texts) = (self.0.query(sql, ()).await?, Rows::new());
        while let Some(row) = rows.next().await? {
            let text = |at: usize| row.column::<Option<Datum>>(at).unwrap().map(|value| value.to_string());
            texts.push((0..row.fields().len()).map(text).collect());
        }
        Ok(texts)
    }
}

impl tidewater_sqlgen::Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        let result = self.texts(sql).await;
        // The interleaving cannot be replayed, so a failed test shows it.
        eprintln!("{sql}; -- {:?}", result.as_ref().map(Vec::len).map_err(ToString::to_string));
        result.map_err(|error| if let Error::Sql(error) = error { error.code } else { 0 })
    }

    async fn run_prepared(&mut self, _: &str, _: &[Value]) -> Outcome {
        unreachable!("a columnar case prepares no statements")
    }
}

/// `TIDEWATER_SEEDS=7,8,9` selects other seeds.
#[tokio::test(flavor = "multi_thread")]
async fn rows_columns_and_mpp_agree() {
    let mut report = ColumnarReport::default();
    for seed in std::env::var("TIDEWATER_SEEDS").as_deref().unwrap_or("0,1").split(',') {
        let seed: usize = seed.parse().expect("seeds are numbers");
        let (folder, (rows, segment_rows)) = (tempfile::tempdir().unwrap(), SIZES[seed % SIZES.len()]);
        let mut options = OpenOptions { path: Some(folder.path().join("data")), ..OpenOptions::default() };
        options.store.column_cache_segment_rows = segment_rows;
        let database = Database::open_with(options).await.unwrap();
        let mut sessions = [(); 3].map(|()| Client(database.connect().unwrap()));
        for session in &mut sessions {
            session.texts("USE test").await.unwrap();
        }
        ColumnarCase::new(seed as u64, rows, 8).run(&mut sessions, &mut report).await;
        assert!(report.differences.is_empty(), "seed {seed}: {report}");
        drop(sessions);
        database.close().await;
    }
    eprintln!("{report}");
    assert!(report.is_conclusive());
}
