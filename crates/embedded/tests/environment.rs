//! Random scripts that vary zones, clocks and variables, with and without shortcuts and rewrites.
//! `TIDEWATER_SEED` selects other scripts.

use std::collections::HashMap;
use std::sync::Arc;

use tidewater_embedded::internal::{Setup, open_database};
use tidewater_embedded::{Database, OpenOptions, Session, SqlError};
use tidewater_session::{Parameter, SessionOptions, on_growing_stack};
use tidewater_sqlgen::internal::{EnvironmentRunner, Role, Script, Servers};
use tidewater_sqlgen::{Connection, Outcome, Rows, Value};
use tidewater_types::Datum;
use tidewater_types::internal::Shortcuts;

use crate::random::texts;

const SCRIPTS: u64 = 2;

#[tokio::test(flavor = "multi_thread")]
async fn results_do_not_depend_on_caches_or_rewrites() {
    let first = std::env::var("TIDEWATER_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let (subject, baseline) = (open(Shortcuts::ALL).await, open(Shortcuts::NONE).await);
    let mut runner = EnvironmentRunner::new(Pair { subject: &subject, baseline: &baseline }, "random");
    for seed in first..first + SCRIPTS {
        if let Some(finding) = runner.run(&Script::new(seed)).await.unwrap().into_iter().next() {
            panic!("seed {seed}:\n{}", runner.shrink(finding).await.unwrap());
        }
    }
    assert!(runner.report().is_conclusive(), "{}", runner.report());
    subject.close().await;
    baseline.close().await;
}

async fn open(shortcuts: Shortcuts) -> Database {
    let mut setup = Setup::default();
    setup.shortcuts = shortcuts;
    open_database(OpenOptions::default(), &Default::default(), Default::default(), setup).await.unwrap()
}

struct Pair<'a> {
    subject: &'a Database,
    baseline: &'a Database,
}

impl Servers for Pair<'_> {
    type Connection = Client;

    async fn connect(&self, role: Role) -> Result<Client, String> {
        let database = if role == Role::Subject { self.subject } else { self.baseline };
        Ok(Client::new(database.sql()))
    }

    fn has_mysql(&self) -> bool {
        false
    }
}

pub struct Client {
    session: Session,
    prepared: HashMap<String, u32>,
}

impl Client {
    pub fn new(node: &Arc<tidewater_session::Database>) -> Self {
        let session = node.session(SessionOptions { user: "root".into(), ..Default::default() }).unwrap();
        Self { session, prepared: HashMap::new() }
    }

    /// With values, the statement is prepared once for all its executions.
    async fn texts(&mut self, sql: &str, values: Option<&[Value]>) -> Result<Rows, SqlError> {
        let Some(values) = values else { return texts(self.session.execute(sql).await?).await };
        if !self.prepared.contains_key(sql) {
            self.prepared.insert(sql.to_owned(), self.session.prepare(sql).await?.id);
        }
        let datum = |value: &Value| match value {
            Value::Null => Datum::Null,
            Value::Int(value) => Datum::Int(*value),
            Value::Text(text) => Datum::from(text.as_str()),
        };
        let parameters = values.iter().map(datum).map(Parameter::from).collect();
        texts(self.session.execute_prepared(self.prepared[sql], parameters).await?).await
    }
}

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        on_growing_stack(Box::pin(self.texts(sql, None))).await.map_err(|error| code(sql, &error))
    }

    async fn run_prepared(&mut self, sql: &str, values: &[Value]) -> Outcome {
        on_growing_stack(Box::pin(self.texts(sql, Some(values)))).await.map_err(|error| code(sql, &error))
    }
}

/// A difference has only the number of an error, so a failed test also shows the messages.
fn code(sql: &str, error: &SqlError) -> u16 {
    eprintln!("error {}: {} -- {sql:.200}", error.code, error.message);
    error.code
}
