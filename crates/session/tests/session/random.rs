//! Random statements give the same answer with and without indexes, prepared and plain, and whatever the store
//! computes; in memory and spilled, in one worker and in several.

use std::collections::{BTreeSet, HashMap};

use tidewater_session::{Parameter, Session, StatementResult, StoreProtocol, TableSplit};
use tidewater_sqlgen::{Case, Connection, Outcome, Pressed, Pressure, Rows, Value, differences};
use tidewater_types::{Datum, SqlError};

use crate::harness::{Regions, open, open_with, root};
use crate::nodes::values;
use crate::strict::Tikv;

/// Cases of a test run; `cargo xtask fuzz-sql` plays more.
const SEEDS: u64 = 12;

pub struct Client {
    session: Session,
    prepared: HashMap<String, u32>,
}

impl Client {
    pub fn new(session: Session) -> Self {
        Self { session, prepared: HashMap::new() }
    }

    async fn rows(result: Result<StatementResult, SqlError>) -> Outcome {
        let StatementResult::Rows(mut rows) = result.map_err(|error| error.code)? else {
            return Ok(Rows::new());
        };
        let fields = rows.fields().clone();
        let mut lines = Rows::new();
        while let Some(chunk) = rows.next().await.map_err(|error| error.code)? {
            for row in 0..chunk.num_rows() {
                let values = fields.iter().enumerate().map(|(column, field)| {
                    let value = chunk.datum(row, column, &field.field_type);
                    (!value.is_null()).then(|| tidewater_table::datum_text(&value, &field.field_type))
                });
                lines.push(values.collect());
            }
        }
        Ok(lines)
    }
}

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        Self::rows(self.session.execute(sql).await).await
    }

    async fn run_prepared(&mut self, sql: &str, values: &[Value]) -> Outcome {
        if !self.prepared.contains_key(sql) {
            let prepared = self.session.prepare(sql).await.map_err(|error| error.code)?;
            self.prepared.insert(sql.to_owned(), prepared.id);
        }
        let parameters = values.iter().map(parameter).collect();
        Self::rows(self.session.execute_prepared(self.prepared[sql], parameters).await).await
    }
}

#[tokio::test]
async fn a_text_parameter_is_compared_as_a_literal_is() {
    let mut client = Client::new(root(&open(Regions::One).await));
    let table =
        "CREATE TABLE t (s VARCHAR(9) COLLATE utf8mb4_0900_as_cs PRIMARY KEY); INSERT INTO t VALUES ('e')";
    values(&mut client.session, &format!("{table}; SELECT 1")).await;
    // MySQL's results for 'E' and for 'e '. The collation of the column wins in the last.
    for (collation, expected) in
        [("general_ci", ["1110", "1100"]), ("0900_ai_ci", ["1110", "0000"]), ("bin", ["0000", "1100"])]
    {
        client.run(&format!("SET NAMES utf8mb4 COLLATE utf8mb4_{collation}")).await.unwrap();
        // A prepared statement keeps its collation.
        client.prepared.clear();
        let sql = "SELECT CONCAT('e' = ?, ? IN ('x', 'e'), ? LIKE 'e', (SELECT COUNT(*) FROM t WHERE s = ?))";
        for (text, expected) in ["E", "e "].into_iter().zip(expected) {
            let expected = Ok(vec![vec![Some(expected.to_owned())]]);
            assert_eq!(client.run(&sql.replace('?', &format!("'{text}'"))).await, expected, "{collation}");
            let parameters = vec![Value::Text(text.to_owned()); 4];
            assert_eq!(client.run_prepared(sql, &parameters).await, expected, "{collation}, {text:?}");
        }
    }
}

#[tokio::test]
async fn answers_do_not_depend_on_the_plan() {
    let mut found = Vec::new();
    for seed in 0..testkit::seeds(SEEDS / 3, SEEDS) {
        let own = open_with(Regions::Many, StoreProtocol::default(), None).await;
        let public = Tikv::open(TableSplit::Never).await;
        let mut clients = [Client::new(root(&own)), Client::new(root(&public.database))];
        for difference in differences(&Case::new(seed), &mut clients).await {
            found.push(format!("seed {seed}: {difference}"));
        }
        own.close().await;
        public.close().await;
    }
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn answers_do_not_depend_on_memory() {
    let pressure = Pressure { quota: 25 << 20, one_in: 3 };
    let mut client = Client::new(root(&open(Regions::Alone).await));
    pressure.prepare(&mut client).await.unwrap();
    for seed in 0..testkit::seeds(SEEDS / 3, SEEDS) {
        if let Pressed::Wrong(difference) = pressure.play(seed, &mut client).await {
            panic!("seed {seed}: {difference}");
        }
    }

    // What a store gathers for these is larger than the quota, unless it comes in parts.
    for (query, rows_and_sum) in [
        ("SELECT COUNT(*) n, s FROM wide GROUP BY s", "27307/40960"),
        ("SELECT /*+ STREAM_AGG() */ COUNT(*) n, MAX(s) s FROM wide GROUP BY k", "20480/40960"),
        ("SELECT id n, s FROM wide ORDER BY -id LIMIT 40000", "40000/838380000"),
        ("SELECT 1 n, s FROM wide FORCE INDEX (k) WHERE k >= 0 ORDER BY k LIMIT 50000", "40958/40958"),
    ] {
        let digest =
            format!("SELECT CONCAT(COUNT(IF(CONNECTION_ID() >= 0, s, NULL)), '/', SUM(n)) FROM ({query}) q");
        assert_eq!(values(&mut client.session, &digest).await, rows_and_sum, "{query}");
    }
}

#[test]
fn scripts_turn_off_every_rewrite() {
    let known = BTreeSet::from_iter(tidewater_sqlgen::internal::REWRITES.iter().copied());
    assert_eq!(BTreeSet::from_iter(tidewater_planner::RuleSet::names()), known);
}

fn parameter(value: &Value) -> Parameter {
    Parameter::from(match value {
        Value::Null => Datum::Null,
        Value::Int(value) => Datum::Int(*value),
        Value::Text(text) => Datum::from(text.as_str()),
    })
}
