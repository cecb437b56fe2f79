//! The standalone topology: the single process of `tidewater serve`, opened by the same function.
//!
//! ```text
//!  SQL clients ─► sessions ─► client ─┬─ direct reads and locks ──┬─► store ─► journal     ┐
//!                                     ├─ requests, with pauses ───┘                        ├ one disk
//!                                     └─ direct timestamps ─► placement driver ─► records  ┘
//! ```
//!
//! There is no network. `link` pauses requests as a thread scheduler would, so that statements interleave. A crash ends
//! all components at once, and `server` opens the next process on what the disk has kept.

mod bugs;
mod link;
mod server;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_types::internal::Shortcuts;
use tokio::time::{Instant, sleep};

use crate::check::{self, Finding};
use crate::columnar::Columnar;
use crate::coverage::Path;
use crate::features::{self, Features};
use crate::history::History;
use crate::journal::Journal;
use crate::sql::{SqlRun, SqlServer, connect, failed_at_end, insist};
use crate::{Failure, Incident, Options, Report, Sabotage, SqlTable, Workload};

pub use bugs::StandaloneBug;
pub(crate) use server::Server;

const WORKERS_PER_CLIENT: usize = 2;
/// The planted bugs of clusters that also exist in a standalone server.
const DISK_SABOTAGE: [Sabotage; 3] = [Sabotage::ForgetSync, Sabotage::LoseCommits, Sabotage::LoseWindow];

/// A run of a SQL workload on a standalone server.
///
/// ```
/// use tidewater_sim::{Path, SqlTable, Standalone};
///
/// let mut run = Standalone::new(0, SqlTable::Accounts);
/// run.options.steps = 3;
/// assert!(run.run().expect("the total is preserved").paths[&Path::DirectGet] > 0);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standalone {
    /// The workload must be a SQL one, without replication. A `sabotage` must be one of the disk: `ForgetSync`,
    /// `LoseCommits` or `LoseWindow`.
    pub options: Options,
    /// The enabled shortcuts.
    pub shortcuts: Shortcuts,
    /// A planted bug.
    pub bug: Option<StandaloneBug>,
}

/// The result of a standalone run that passed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandaloneReport {
    /// The figures that runs of clusters also have.
    pub report: Report,
    /// How often each path was used. Unused paths are absent.
    pub paths: BTreeMap<Path, u64>,
}

/// A standalone run that failed. Its text includes the command that reproduces it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StandaloneFailure {
    /// The run.
    pub run: Standalone,
    cause: Box<Failure>,
}

impl Standalone {
    /// A run of the usual length. Odd seeds disable a random subset of the shortcuts.
    pub fn new(seed: u64, table: SqlTable) -> Self {
        Self {
            options: Options::new(seed, Workload::Sql(table)),
            shortcuts: features::shortcuts(seed),
            bug: None,
        }
    }

    /// Plays the run.
    pub fn run(&self) -> Result<StandaloneReport, Box<StandaloneFailure>> {
        crate::simulate(&self.options, self.play())
            .map_err(|cause| Box::new(StandaloneFailure { run: self.clone(), cause }))
    }

    /// The command that plays it again.
    pub fn command(&self) -> String {
        let mut command = self.options.command_for("standalone");
        if self.shortcuts != features::shortcuts(self.options.seed) {
            let names: Vec<_> = self.shortcuts.disabled().map(|shortcut| shortcut.name()).collect();
            command += &format!(" --disable-shortcuts={}", names.join(","));
        }
        if let Some(bug) = self.bug {
            command += &format!(" --bug {bug:?}");
        }
        command
    }

    fn table(&self) -> Result<SqlTable, &'static str> {
        match self.options {
            Options { replicated: true, .. } => Err("a standalone server has no replicas"),
            Options { sabotage: Some(sabotage), .. } if !DISK_SABOTAGE.contains(&sabotage) => {
                Err("this planted bug exists only in clusters")
            }
            Options { workload: Workload::Sql(table), .. } => Ok(table),
            _ => Err("a standalone server runs only SQL workloads"),
        }
    }

    async fn play(&self) -> Result<StandaloneReport, Box<Failure>> {
        let (begun, options) = (Instant::now(), &self.options);
        let (history, journal) = (Arc::new(History::new()), Arc::new(Journal::new(options.tracing)));
        let failure = |finding| Failure::new(options, finding, &journal, &history);
        let run = SqlRun {
            table: self
                .table()
                .map_err(|text| failure(Finding { text: text.to_owned(), keys: Vec::new() }))?,
            features: Features::STANDALONE,
            columnar: Columnar::of(options),
            history: history.clone(),
            journal: journal.clone(),
            schema_changes: Arc::default(),
        };
        journal.note(format_args!("{:?}", self.shortcuts));
        let server = Server::new(self, history.clone(), journal.clone());
        let incidents = crate::supervise(async {
            self.open(&server, &run).await?;
            let incidents = self.work(&server, &run).await;
            self.judge(&server, &run).await.map(|()| incidents)
        });
        let incidents = incidents.await.map_err(failure)?;
        let schema_changes = run.schema_changes.load(Ordering::Relaxed) as u64;
        let report = Report::new(&journal, &[], &history, begun.elapsed());
        Ok(StandaloneReport {
            report: Report { incidents, schema_changes, ..report },
            paths: history.coverage.counts(),
        })
    }

    fn crashes(&self) -> bool {
        !self.options.spared.contains(&Incident::StoreCrash)
    }

    async fn open(&self, server: &Arc<Server>, run: &SqlRun) -> Result<(), Finding> {
        let mut rng = SmallRng::seed_from_u64(self.options.seed ^ 0x09e4);
        if rng.random_bool(0.25) && self.crashes() {
            server.crash_after(rng.random_range(1..40), Duration::from_millis(10));
        }
        server.start();
        let database = server.wait_until_running().await;
        server.cancel_crash();
        let mut session = connect(&database).map_err(failed_at_end)?;
        run.create_tables(&mut session).await;
        // Each transaction also writes to the ledger, which is thus in another region than some rows.
        insist(&mut session, "SPLIT TABLE t BY (3)").await.expect("a healthy server splits regions");
        drop((session, database));
        // The garbage collection settings take effect at the next start.
        server.restart(Duration::ZERO);
        server.wait_until_running().await;
        Ok(())
    }

    /// Injects faults until all clients are done, and returns the number of faults.
    async fn work(&self, server: &Arc<Server>, run: &SqlRun) -> u64 {
        let options = &self.options;
        let servers: Vec<Arc<dyn SqlServer>> = vec![server.clone()];
        let mut clients = run.start_clients(servers, WORKERS_PER_CLIENT * options.clients as usize, options);
        let mut rng = SmallRng::seed_from_u64(options.seed ^ 0xbad);
        // Every crash interrupts all clients, so faults are less frequent than in a cluster.
        let (interval_max, mut incidents) = (rng.random_range(200..1_500), 0);
        while !clients.is_empty() {
            sleep(Duration::from_millis(rng.random_range(10..interval_max))).await;
            // Drawn in any case, so that sparing one kind does not change the others.
            let (incident, mut fate) = (Incident::draw(&mut rng), SmallRng::seed_from_u64(rng.random()));
            if let Some(incident) = incident.filter(|incident| !options.spared.contains(incident)) {
                incidents += u64::from(server.inject(incident, &mut fate));
            }
            clients.retain(|client| !client.is_finished());
        }
        run.journal.note("all clients are done");
        incidents
    }

    async fn judge(&self, server: &Arc<Server>, run: &SqlRun) -> Result<(), Finding> {
        if let Some(text) = run.history.accusation() {
            return Err(Finding { text, keys: Vec::new() });
        }
        let database = server.recover().await;
        run.read_at_end(&mut connect(&database).map_err(failed_at_end)?).await?;
        check::check(self.options.workload, &run.history, &check::Truth::new(), &BTreeMap::new())
    }
}

impl StandaloneFailure {
    /// What the checks found.
    pub fn finding(&self) -> &str {
        &self.cause.finding
    }

    /// Like [`shrink`](crate::shrink()): returns the smallest failing run that was found, and the number of runs played.
    pub fn shrink(self) -> (Self, usize) {
        let with = |options: &Options| Standalone { options: options.clone(), ..self.run.clone() };
        let (cause, runs) = crate::shrink::shrink_by(self.cause, |options| {
            with(options).run().err().map(|failure| failure.cause)
        });
        (Self { run: with(&cause.options), cause }, runs)
    }
}

impl fmt::Display for StandaloneFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cause.write(f, &self.run.command())
    }
}

impl std::error::Error for StandaloneFailure {}
