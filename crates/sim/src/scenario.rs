//! Runs of the SQL workloads that check one mechanism in every topology.
//!
//! Besides the usual faults, these runs frequently split the regions that are in use and transfer their leaders.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_session::Database;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::change_feed::Follower;
use crate::check::Finding;
use crate::features::cluster_shortcuts;
use crate::history::{History, Outcome};
use crate::journal::Journal;
use crate::sql::{
    Feature, FeatureRun, LargeRun, PredicateRun, SqlServer, calm_database, connect, failed_at_end, say,
};
use crate::standalone::Server;
use crate::workload::{large, predicates};
use crate::world::World;
use crate::{Failure, Incident, Options, Report, ScenarioBug, SqlTable, Standalone, Tracing, Workload};

const FAULT_INTERVAL_MILLIS: std::ops::Range<u64> = 10..300;
/// Exceeds the time for which a crashed SQL node holds back garbage collection.
const LEAP_MILLIS: i64 = 15 * 60 * 1_000;
/// Frequent faults can starve a client indefinitely. It must finish once they stop.
const FAULTS_DURATION_MAX: Duration = Duration::from_secs(240);

/// The processes that make up a simulated database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topology {
    /// One process, configured as `tidewater serve` is.
    Standalone,
    /// A cluster with one copy of each region.
    Single,
    /// A cluster with three replicas of each region.
    Replicated,
}

impl Topology {
    /// All topologies.
    pub const ALL: &[Self] = &[Self::Standalone, Self::Single, Self::Replicated];

    /// Its name, as an argument.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Single => "single",
            Self::Replicated => "replicated",
        }
    }
}

/// The workload of a [`Scenario`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// Transactions write depending on locking reads of predicates. The run fails if one commits a phantom.
    Predicates,
    /// Transactions spill, and servers crash during their commits. The run fails if a result differs from a model.
    LargeTransactions,
    /// Tables with materialized views change. The run fails if a view or a rewritten query differs from the query.
    Views,
    /// Branches and their parent change beside garbage collection. The run fails if a branch differs from a model.
    Branches,
    /// Transactions with DDL replace columns, indexes and tables. The run fails if one is visible in part.
    Migrations,
}

impl Subject {
    /// Its name, as an argument.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Predicates => "predicates",
            Self::LargeTransactions => "large",
            Self::Views => "views",
            Self::Branches => "branches",
            Self::Migrations => "migrations",
        }
    }
}

/// A run of a workload that checks one mechanism.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scenario {
    /// What the clients do.
    pub subject: Subject,
    /// Decides everything that is not decided here.
    pub seed: u64,
    /// What the clients connect to.
    pub topology: Topology,
    /// The number of transactions of each worker.
    pub steps: usize,
    /// The number of clients, of two workers each. A cluster has a SQL node for each client.
    pub clients: u64,
    /// Incidents that do not occur.
    pub spared: Vec<Incident>,
    /// What is printed during the run.
    pub tracing: Tracing,
    /// A planted bug.
    pub bug: Option<ScenarioBug>,
}

/// A scenario that failed. Its text includes the command that reproduces it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ScenarioFailure {
    /// The run.
    pub run: Scenario,
    cause: Box<Failure>,
}

impl Scenario {
    /// A run of the usual length.
    pub fn new(subject: Subject, seed: u64, topology: Topology) -> Self {
        let (steps, clients) = (usual_steps(subject, topology), crate::CLIENTS);
        Self { subject, seed, topology, steps, clients, spared: Vec::new(), tracing: Tracing::Off, bug: None }
    }

    /// Plays the run. Of the predicate workload, the report counts only the transactions that read and wrote.
    pub fn run(&self) -> Result<Report, Box<ScenarioFailure>> {
        let options = self.options();
        crate::simulate(&options, self.play(&options))
            .map_err(|cause| Box::new(ScenarioFailure { run: self.clone(), cause }))
    }

    /// The command that plays it again.
    pub fn command(&self) -> String {
        let mut command =
            self.options().command_with(&format!("--{} --{}", self.subject.name(), self.topology.name()));
        // Any other number is already in the command.
        if self.steps == crate::STEPS && self.steps != usual_steps(self.subject, self.topology) {
            command += &format!(" --steps {}", self.steps);
        }
        if let Some(bug) = self.bug {
            command += &format!(" --scenario-bug {bug:?}");
        }
        command
    }

    /// The machines are the same for all SQL workloads.
    fn options(&self) -> Options {
        Options {
            steps: self.steps,
            clients: self.clients,
            replicated: self.topology == Topology::Replicated,
            spared: self.spared.clone(),
            tracing: self.tracing,
            ..Options::new(self.seed, Workload::Sql(SqlTable::Items))
        }
    }

    fn shortcuts(&self, usual: Shortcuts) -> Shortcuts {
        match self.subject {
            Subject::LargeTransactions => usual.without(Shortcut::WritesInMemory),
            _ => usual,
        }
    }

    async fn play(&self, options: &Options) -> Result<Report, Box<Failure>> {
        if self.bug == Some(ScenarioBug::DropAtLeaderChange) && !options.replicated {
            return Err(Box::new(Failure {
                options: options.clone(),
                finding: "this planted bug requires replicas".to_owned(),
                incidents: String::new(),
                history: String::new(),
            }));
        }
        match self.topology {
            Topology::Standalone => self.play_standalone(options).await,
            Topology::Single | Topology::Replicated => self.play_cluster(options).await,
        }
    }

    async fn play_standalone(&self, options: &Options) -> Result<Report, Box<Failure>> {
        let begun = Instant::now();
        let (history, journal) = (Arc::new(History::new()), Arc::new(Journal::new(self.tracing)));
        let mut machine = Standalone::new(self.seed, SqlTable::Items);
        (machine.options, machine.shortcuts) = (options.clone(), self.shortcuts(machine.shortcuts));
        let server = Server::new(&machine, history.clone(), journal.clone());
        let run = Clients::new(self.subject, vec![server.clone() as Arc<dyn SqlServer>], history.clone());
        let verdict = crate::supervise(async {
            server.start();
            run.create_table().await;
            server.scenario_meddler.plant(self.bug);
            let inject = |fault: Fault, rng: &mut SmallRng| match fault {
                Fault::Split => run.split(rng),
                Fault::LeaderTransfer => false,
                Fault::Leap => {
                    server.clock.advance_to(server.clock.furthest_micros());
                    server.clock.jump(LEAP_MILLIS);
                    true
                }
                Fault::Any => Incident::draw(rng)
                    .is_some_and(|incident| !self.spared.contains(&incident) && server.inject(incident, rng)),
            };
            let incidents = self.work(&run, options, inject).await;
            run.check(&server.recover().await).await.map(|()| incidents)
        });
        let incidents =
            verdict.await.map_err(|finding| Failure::new(options, finding, &journal, &history))?;
        Ok(report(&run, incidents, Report::new(&journal, &[], &history, begun.elapsed())))
    }

    async fn play_cluster(&self, options: &Options) -> Result<Report, Box<Failure>> {
        let begun = Instant::now();
        let mut world = World::with_shortcuts(options, self.shortcuts(cluster_shortcuts(self.seed)));
        let (history, journal) = (world.history.clone(), world.network.journal.clone());
        let servers = world.sql_nodes.iter().map(|host| host.clone() as Arc<dyn SqlServer>).collect();
        let run = Clients::new(self.subject, servers, history.clone());
        let verdict = crate::supervise(async {
            world.start().await;
            let follower = match self.subject {
                Subject::LargeTransactions => {
                    Some(Follower::start(world.calm_client(), history.clone()).await)
                }
                _ => None,
            };
            run.create_table().await;
            world.stores.scenario_meddler.plant(self.bug);
            let inject = |fault: Fault, rng: &mut SmallRng| match fault {
                Fault::Split => run.split(rng),
                Fault::LeaderTransfer => {
                    world.hand_over(rng);
                    options.replicated
                }
                Fault::Leap => {
                    world.pds.repair_clocks();
                    (0..world.pds.count()).for_each(|index| world.pds.clock(index).jump(LEAP_MILLIS));
                    // A store that has fallen a day behind PD refuses to start.
                    (0..world.stores.hosts.len())
                        .for_each(|index| world.stores.clock(index).jump(LEAP_MILLIS));
                    true
                }
                Fault::Any => {
                    let before = world.incidents;
                    world.befall(rng, &self.spared);
                    world.incidents > before
                }
            };
            let incidents = self.work(&run, options, inject).await;
            world.end_faults().await;
            world.settle().await?;
            if let Some(follower) = follower {
                follower.catch_up().await;
            }
            let database = calm_database(world.calm_client()).await.map_err(failed_at_end)?;
            let verdict = run.check(&database).await;
            database.close().await;
            verdict.map(|()| incidents)
        });
        let incidents =
            verdict.await.map_err(|finding| Failure::new(options, finding, &journal, &history))?;
        Ok(report(&run, incidents, Report::new(&journal, &world.traces(), &history, begun.elapsed())))
    }

    /// Injects faults while the clients work. Returns the number of those for which `inject` returned `true`.
    async fn work(
        &self,
        run: &Clients,
        options: &Options,
        mut inject: impl FnMut(Fault, &mut SmallRng) -> bool,
    ) -> u64 {
        let clients = run.start_clients(options);
        let (mut rng, mut incidents) = (SmallRng::seed_from_u64(self.seed ^ 0xbad), 0);
        let needs_leaps = self.subject == Subject::Branches;
        let last_fault = Instant::now() + FAULTS_DURATION_MAX;
        while clients.iter().any(|client| !client.is_finished()) {
            sleep(Duration::from_millis(rng.random_range(FAULT_INTERVAL_MILLIS))).await;
            if Instant::now() > last_fault {
                continue;
            }
            // Drawn in any case, so that sparing one kind does not change the others.
            let mut fate = SmallRng::seed_from_u64(rng.random());
            let fault = match rng.random_range(0..10) {
                0..=1 if !self.spared.contains(&Incident::Split) => Fault::Split,
                2..=3 if !self.spared.contains(&Incident::Operator) => Fault::LeaderTransfer,
                4..=5 => Fault::Any,
                6 if needs_leaps && !self.spared.contains(&Incident::ClockJump) && fate.random_bool(0.3) => {
                    Fault::Leap
                }
                _ => continue,
            };
            incidents += u64::from(inject(fault, &mut fate));
        }
        if needs_leaps {
            inject(Fault::Leap, &mut rng);
        }
        incidents
    }
}

/// Under faults, a step on a replicated branch takes half a simulated minute. With more steps, a healthy run can exceed
/// the journal's limit of requests.
fn usual_steps(subject: Subject, topology: Topology) -> usize {
    if subject == Subject::Branches && topology == Topology::Replicated { 6 } else { crate::STEPS }
}

impl ScenarioFailure {
    /// What the checks found.
    pub fn finding(&self) -> &str {
        &self.cause.finding
    }

    /// Like [`shrink`](crate::shrink()): returns the smallest failing run found, and the number of runs played.
    pub fn shrink(self) -> (Self, usize) {
        let Self { run, cause } = self;
        let with = |options: &Options| Scenario {
            steps: options.steps,
            clients: options.clients,
            spared: options.spared.clone(),
            ..run.clone()
        };
        let (cause, runs) =
            crate::shrink::shrink_by(cause, |options| with(options).run().err().map(|failure| failure.cause));
        (Self { run: with(&cause.options), cause }, runs)
    }
}

impl fmt::Display for ScenarioFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, workload {}: {}", self.run.seed, self.run.subject.name(), self.cause.finding)?;
        write!(f, "again: {}\nwhat happened:\n{}", self.run.command(), self.cause.incidents)
    }
}

impl std::error::Error for ScenarioFailure {}

struct Clients {
    servers: Vec<Arc<dyn SqlServer>>,
    run: Run,
}

enum Run {
    Predicates(Arc<PredicateRun>),
    Large(Arc<LargeRun>),
    Feature(Arc<FeatureRun>),
}

impl Clients {
    fn new(subject: Subject, servers: Vec<Arc<dyn SqlServer>>, history: Arc<History>) -> Self {
        let run = match subject {
            Subject::Predicates => Run::Predicates(PredicateRun::new(servers.clone(), history)),
            Subject::LargeTransactions => Run::Large(LargeRun::new(servers.clone(), history)),
            Subject::Views => Run::Feature(FeatureRun::new(Feature::Views, servers.clone(), history)),
            Subject::Branches => Run::Feature(FeatureRun::new(Feature::Branches, servers.clone(), history)),
            Subject::Migrations => {
                Run::Feature(FeatureRun::new(Feature::Migrations, servers.clone(), history))
            }
        };
        Self { servers, run }
    }

    async fn create_table(&self) {
        match &self.run {
            Run::Predicates(run) => run.create_table().await,
            Run::Large(run) => run.create_table().await,
            Run::Feature(run) => run.create_tables().await,
        }
    }

    fn start_clients(&self, options: &Options) -> Vec<JoinHandle<()>> {
        match &self.run {
            Run::Predicates(run) => run.start_clients(options),
            Run::Large(run) => run.start_clients(options),
            Run::Feature(run) => run.start_clients(options),
        }
    }

    /// Splits a region that is in use, in the background. Returns `false` if no server runs.
    fn split(&self, rng: &mut SmallRng) -> bool {
        let sql = match &self.run {
            Run::Predicates(run) => predicates::split(run.draw_group(rng), rng),
            Run::Large(_) => large::split(rng),
            Run::Feature(run) => run.split(rng),
        };
        let running = self.servers.iter().find_map(|server| Some((server, server.running()?.0)));
        let Some((server, database)) = running else { return false };
        server.note(format_args!("{sql}"));
        tokio::spawn(async move {
            let Ok(mut session) = connect(&database) else { return };
            // Other faults can make it fail.
            let _ = say(&mut session, &sql).await;
        });
        true
    }

    async fn check(&self, database: &Arc<Database>) -> Result<(), Finding> {
        match &self.run {
            Run::Predicates(run) => run.check(database).await,
            Run::Large(run) => run.check(database).await,
            Run::Feature(run) => run.check(database).await,
        }
    }

    fn count(&self, outcome: Outcome) -> u64 {
        match &self.run {
            Run::Predicates(run) => run.count(outcome),
            Run::Large(run) => run.count(outcome),
            Run::Feature(run) => run.count(outcome),
        }
    }
}

#[derive(Clone, Copy)]
enum Fault {
    Split,
    LeaderTransfer,
    /// The clock of timestamps jumps so far ahead that garbage collection can pass all existing branches.
    Leap,
    /// One of the incidents of the other workloads.
    Any,
}

fn report(run: &Clients, incidents: u64, base: Report) -> Report {
    Report {
        acknowledged: run.count(Outcome::Committed(0)),
        refused: run.count(Outcome::Aborted),
        unknown: run.count(Outcome::Unknown),
        incidents,
        ..base
    }
}
