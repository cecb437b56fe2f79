//! Random queries on three healthy stores, with blocks so small that every table has several column files.

use tidewater_session::Session;
use tidewater_sqlgen::{ColumnarCase, ColumnarReport, Connection, Outcome, Value};

use crate::sql::{calm_database, connect, say};
use crate::world::World;
use crate::{Incident, Options, SqlTable, Workload};

struct Client(Session);

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        let rows = say(&mut self.0, sql).await.map_err(|error| error.code)?.rows;
        Ok(rows.into_iter().map(|row| row.into_iter().map(Some).collect()).collect())
    }

    async fn run_prepared(&mut self, _: &str, _: &[Value]) -> Outcome {
        unreachable!("a columnar case prepares no statements")
    }
}

#[tokio::test(start_paused = true)]
async fn random_queries_agree_on_rows_columns_and_mpp() {
    let usual = Options::new(2, Workload::Sql(SqlTable::Items));
    let world = World::with_stores(3, &Options { clients: 0, spared: Incident::ALL.to_vec(), ..usual });
    world.start().await;
    let database = calm_database(world.calm_client()).await.unwrap();
    let mut sessions = [(); 3].map(|()| Client(connect(&database).unwrap()));
    let mut report = ColumnarReport::default();
    let seeds = if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 8 } else { 3 };
    for seed in 0..seeds {
        ColumnarCase::new(seed, 200, 4).run(&mut sessions, &mut report).await;
        assert!(report.differences.is_empty(), "seed {seed}: {report}");
        sessions[0].run("DROP TABLE t0, t1, t2, t3").await.unwrap();
    }
    assert!(report.is_conclusive(), "{report}");
}
