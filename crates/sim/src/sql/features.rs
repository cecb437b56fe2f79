//! What the workloads of materialized views, branches and transactional DDL share: clients that outlive their servers.

mod branches;
mod migrations;
mod views;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Database;
use tidewater_types::internal::Shortcuts;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::connection::Connection;
use super::run::GC_SETTINGS;
use super::{LOOK, SqlServer, UNDETERMINED, is_wrong, run_on_all, start_client};
use crate::check::Finding;
use crate::history::{History, Outcome};
use crate::life::Life;
use crate::{Incident, Options};

const WORKERS_PER_CLIENT: usize = 2;
/// The rows that table `t` begins with have the IDs from 1 to this.
const ROWS: usize = 12;
const LOGGED_STATEMENTS_MAX: usize = 40;
const ACKNOWLEDGED: Outcome = Outcome::Committed(0);

type Rows = Vec<Vec<String>>;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Feature {
    Views,
    Branches,
    Migrations,
}

/// The state that the clients of one run share.
pub(crate) struct FeatureRun {
    feature: Feature,
    servers: Vec<Arc<dyn SqlServer>>,
    history: Arc<History>,
    /// Of the transactions that asked to commit.
    outcomes: Mutex<Vec<Outcome>>,
    /// By worker.
    branches: Mutex<BTreeMap<usize, branches::Branch>>,
    migrations: Mutex<migrations::Ledger>,
}

impl FeatureRun {
    pub(crate) fn new(
        feature: Feature,
        servers: Vec<Arc<dyn SqlServer>>,
        history: Arc<History>,
    ) -> Arc<Self> {
        let (outcomes, branches, migrations) = Default::default();
        Arc::new(Self { feature, servers, history, outcomes, branches, migrations })
    }

    pub(crate) async fn create_tables(&self) {
        let mut statements = match self.feature {
            Feature::Views => views::setup(),
            Feature::Branches => branches::setup(),
            Feature::Migrations => migrations::setup(),
        };
        statements.extend(GC_SETTINGS.map(str::to_owned));
        run_on_all(&self.servers, &statements).await;
    }

    pub(crate) fn start_clients(self: &Arc<Self>, options: &Options) -> Vec<JoinHandle<()>> {
        let start = |worker: usize| {
            let mut client = self.client(self.servers.clone(), worker, options.seed);
            client.spared.clone_from(&options.spared);
            start_client(&self.servers, client.work(options.steps))
        };
        (0..WORKERS_PER_CLIENT * options.clients as usize).map(start).collect()
    }

    pub(crate) fn split(&self, rng: &mut SmallRng) -> String {
        let branch = self.branches.lock().get(&rng.random_range(0..4)).map(|branch| branch.name.clone());
        let table = match (self.feature, branch) {
            (Feature::Views, _) if rng.random_bool(0.3) => format!("m{}", rng.random_range(0..3)),
            (_, Some(branch)) if rng.random_bool(0.6) => format!("{branch}.t"),
            _ => "t".to_owned(),
        };
        format!("SPLIT TABLE {table} BY ({})", rng.random_range(1..2 * ROWS))
    }

    /// Checks the final state, after all faults have ended.
    pub(crate) async fn check(self: &Arc<Self>, database: &Arc<Database>) -> Result<(), Finding> {
        let (life, _death) = Life::begin();
        let mut client = self.client(vec![Arc::new(CalmServer(database.clone(), life))], 0, 0);
        while self.history.accusation().is_none() {
            let checked = match self.feature {
                Feature::Views => views::check(&mut client).await,
                Feature::Branches => branches::check(&mut client).await,
                Feature::Migrations => migrations::check(&mut client).await,
            };
            if checked.is_ok() {
                break;
            }
        }
        self.history.accusation().map_or(Ok(()), |text| Err(Finding { text, keys: Vec::new() }))
    }

    pub(crate) fn count(&self, outcome: Outcome) -> u64 {
        self.outcomes.lock().iter().filter(|own| **own == outcome).count() as u64
    }

    fn client(self: &Arc<Self>, servers: Vec<Arc<dyn SqlServer>>, worker: usize, seed: u64) -> Client {
        let rng = SmallRng::seed_from_u64(seed ^ ((worker as u64 + 1) << 40));
        Client {
            run: self.clone(),
            servers,
            worker,
            rng,
            spared: Vec::new(),
            connection: None,
            log: Vec::new(),
        }
    }
}

/// After any error it reconnects, so a sequence of statements must end at its first error.
struct Client {
    run: Arc<FeatureRun>,
    servers: Vec<Arc<dyn SqlServer>>,
    worker: usize,
    rng: SmallRng,
    spared: Vec<Incident>,
    connection: Option<(Arc<dyn SqlServer>, Connection)>,
    log: Vec<String>,
}

impl Client {
    async fn work(mut self, steps: usize) {
        for step in 0..steps {
            // A fault can end a step early. Whatever is wrong has been recorded in the history.
            let _ = match self.run.feature {
                _ if self.run.history.accusation().is_some() => return,
                Feature::Views => views::step(&mut self).await,
                Feature::Branches => branches::step(&mut self, step).await,
                Feature::Migrations => migrations::step(&mut self).await,
            };
        }
    }

    async fn say(&mut self, sql: &str) -> Result<Rows, Outcome> {
        self.say_tolerating(sql, &[]).await
    }

    /// Returns sorted rows, or else whether the statement can have taken effect.
    async fn say_tolerating(&mut self, sql: &str, codes: &[u16]) -> Result<Rows, Outcome> {
        let (server, mut connection) = match self.connection.take() {
            Some(open) => open,
            None => Connection::open(&self.servers, self.worker, &self.run.history).await,
        };
        let life = connection.life.clone();
        self.note(format_args!("{sql}"));
        let result = tokio::select! {
            biased;
            () = life.ended() => None,
            result = connection.say(sql) => Some(result),
        };
        let error = match result.filter(|_| !life.is_over()) {
            Some(Ok(mut answer)) => {
                self.connection = Some((server, connection));
                answer.rows.sort();
                return Ok(answer.rows);
            }
            Some(Err(error)) => error,
            None => {
                self.note(format_args!("  connection lost"));
                return Err(Outcome::Unknown);
            }
        };
        self.note(format_args!("  error {}: {error}", error.code));
        if is_wrong(&error) && !codes.contains(&error.code) {
            self.accuse(format_args!("unexpected error {}: {error}", error.code));
        }
        tokio::select! {
            biased;
            () = life.ended() => {}
            () = connection.session.close() => sleep(LOOK).await,
        }
        Err(if error.code == UNDETERMINED { Outcome::Unknown } else { Outcome::Aborted })
    }

    /// Repeats an idempotent statement until it succeeds or the run has failed.
    async fn insist(&mut self, sql: &str) -> Result<Rows, Outcome> {
        self.insist_tolerating(sql, &[]).await
    }

    async fn insist_tolerating(&mut self, sql: &str, codes: &[u16]) -> Result<Rows, Outcome> {
        loop {
            let result = self.say_tolerating(sql, codes).await;
            if result.is_ok() || self.run.history.accusation().is_some() {
                return result;
            }
        }
    }

    /// Runs a statement that commits, and counts its outcome.
    async fn commit(&mut self, sql: &str) -> Outcome {
        let outcome = self.say(sql).await.err().unwrap_or(ACKNOWLEDGED);
        self.run.outcomes.lock().push(outcome);
        outcome
    }

    /// Sometimes makes the server crash during the next statement.
    fn risk_crash(&mut self, probability: f64) {
        if let Some((server, _)) = &self.connection
            && self.rng.random_bool(probability)
        {
            server.clone().crash_soon(&mut self.rng, &self.spared);
        }
    }

    fn expect<T: PartialEq + fmt::Debug>(&self, what: &str, found: T, expected: T) {
        if found != expected {
            self.accuse(format_args!("{what}: {found:?} instead of {expected:?}"));
        }
    }

    fn accuse(&self, problem: fmt::Arguments<'_>) {
        let recent = &self.log[self.log.len().saturating_sub(LOGGED_STATEMENTS_MAX)..];
        self.run.history.accuse(format!("{problem}\n{}", recent.join("\n")));
    }

    fn note(&mut self, event: fmt::Arguments<'_>) {
        self.log.push(format!("{:>8} ms  {event}", self.run.history.now_ms()));
    }
}

/// The server of the final check, which no fault affects.
struct CalmServer(Arc<Database>, Life);

impl SqlServer for CalmServer {
    fn running(&self) -> Option<(Arc<Database>, Life)> {
        Some((self.0.clone(), self.1.clone()))
    }

    fn note(&self, _: fmt::Arguments<'_>) {}

    fn crash_soon(self: Arc<Self>, _: &mut SmallRng, _: &[Incident]) {}

    fn shortcuts(&self) -> Shortcuts {
        tidewater_session::internal::shortcuts(&self.0)
    }
}

/// Inserts the first rows of `t`, given the values that follow each ID.
fn first_rows(values: impl Fn(usize) -> String) -> String {
    let rows = Vec::from_iter((1..=ROWS).map(|id| format!("({id}, {})", values(id))));
    format!("INSERT IGNORE INTO t VALUES {}", rows.join(", "))
}
