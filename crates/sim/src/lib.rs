//! Whole clusters in one thread: machines that crash, clocks that jump, disks that fail, a bad network; and checkers of
//! what clients saw.
//!
//! Sits above `kv`, `pd`, `txn` and `session`, whose real code runs here; nothing depends on it, and it ships with
//! nothing. One way in: [`run`] plays one seed and says what is wrong, if anything is.
//!
//! # Invariants
//! * **A seed is a history.** Time is tokio's paused clock, one thread runs everything, every choice comes from the
//!   seed: equal [`Options`] give equal [`Report`]s, down to the digest of all messages.
//! * **A crash is a power failure**: what was not synced is gone, and so are locks in memory, latches, and every
//!   message under way. What a dead process would have done next does not happen.
//! * **The checkers do not trust the clients' library**: "aborted" means that nothing of it is ever seen,
//!   "acknowledged" that all of it is, and "unknown" allows either, but never half.
//!
//! # Tour
//! `life` (processes); `clock`, `disk`, `network`, `gate` (what a machine has, and what is between them), `engine`,
//! `log`, `storage` (what it keeps); `pd` and `store` (the machines and the wires to them), `sql` (the machines of SQL
//! nodes, and their clients), `client` and `reader` (who works with the stores themselves, and writes it down), `world`
//! (all of it), `incident` (what befalls it), `journal` (what did); `workload` (what is done), `history` (what was
//! seen), `check` (whether that can be); `sabotage` (faults of our own, to see the checkers find them); [`shrink`] (a
//! smaller run that fails, too). `columnar` adds columnar replicas and MPP to every third seed of a SQL workload.
//! [`Standalone`] runs the SQL workloads on a single process, configured as `tidewater serve` is. `features` chooses
//! the shortcuts and the optional parts of a workload from the seed. [`Scenario`] checks range locks, large
//! transactions, materialized views, branches and transactional DDL in every topology; `range_lock` decodes the
//! commands of range locks. `nodes` puts a store, a PD member and a client into one process. `measure` runs clusters
//! without faults, to count what transactions cost.
//!
//! ```
//! use tidewater_sim::{Options, Workload, run};
//!
//! let report = run(&Options { steps: 3, ..Options::new(1, Workload::Bank) }).expect("the money is kept");
//! assert_eq!(report, run(&Options { steps: 3, ..Options::new(1, Workload::Bank) }).expect("again"));
//! ```

mod change_feed;
mod check;
mod client;
mod clock;
mod columnar;
mod commit_journal;
mod coverage;
mod disk;
mod engine;
mod features;
mod gate;
mod history;
mod incident;
mod journal;
mod life;
mod log;
mod measure;
mod network;
mod nodes;
mod panics;
mod pd;
mod range_lock;
mod reader;
mod sabotage;
mod scenario;
mod shrink;
mod sql;
mod standalone;
mod storage;
mod store;
mod workload;
mod world;

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidewater_txn::fault::Trace;
use tokio::time::Instant;

use check::Finding;
use history::{History, Outcome};
use journal::Journal;
use world::World;

pub use change_feed::FIRST_CHANGE_FEED_SEED;
pub use coverage::Path;
pub use features::FIRST_VARIED_SEED;
pub use incident::Incident;
pub use journal::Tracing;
pub use measure::{Growth, MeasureError, transaction_costs};
pub use sabotage::{Habitat, Sabotage, ScenarioBug};
pub use scenario::{Scenario, ScenarioFailure, Subject, Topology};
pub use shrink::shrink;
pub use standalone::{Standalone, StandaloneBug, StandaloneFailure, StandaloneReport};
pub use workload::{SqlTable, Workload};

/// A run that takes longer is stuck.
const SIMULATED_MAX: Duration = Duration::from_secs(1_200);

/// What each client does, and how many there are, unless somebody says otherwise.
const STEPS: usize = 16;
const CLIENTS: u64 = 3;

/// What to play.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Decides everything that is not decided here. SQL tables have columnar replicas if it is 2 modulo 3.
    pub seed: u64,
    /// What the clients do.
    pub workload: Workload,
    /// How many things each client does.
    pub steps: usize,
    /// How many client processes there are, of two workers each.
    pub clients: u64,
    /// Whether five stores keep three replicas of each region, and a placement driver of three members looks after
    /// them. If not, the seed chooses one store or three stores with one copy, and the driver is alone.
    pub replicated: bool,
    /// Incidents that do not happen.
    pub spared: Vec<Incident>,
    /// What is printed meanwhile; makes no difference else.
    pub tracing: Tracing,
    /// What is broken on purpose.
    pub sabotage: Option<Sabotage>,
}

impl Options {
    /// A run of the usual length.
    pub fn new(seed: u64, workload: Workload) -> Self {
        Self {
            seed,
            workload,
            steps: STEPS,
            clients: CLIENTS,
            replicated: false,
            spared: Vec::new(),
            tracing: Tracing::Off,
            sabotage: None,
        }
    }

    /// The same with replicated regions.
    pub fn replicated(self) -> Self {
        Self { replicated: true, ..self }
    }

    /// The command that plays it again.
    pub fn command(&self) -> String {
        self.command_for(if self.replicated { "replicated" } else { "single" })
    }

    fn command_for(&self, topology: &str) -> String {
        self.command_with(&format!("--workload {} --{topology}", self.workload.name()))
    }

    /// `selection` holds the arguments that select the workload and the topology.
    fn command_with(&self, selection: &str) -> String {
        let Self { seed, steps, clients, spared, sabotage, .. } = self;
        let mut command = format!("cargo xtask sim --seeds {seed}..{} {selection}", seed + 1);
        if *steps != STEPS {
            command += &format!(" --steps {steps}");
        }
        if *clients != CLIENTS {
            command += &format!(" --clients {clients}");
        }
        if !spared.is_empty() {
            let names: Vec<_> = spared.iter().map(|incident| incident.name()).collect();
            command += &format!(" --without {}", names.join(","));
        }
        if let Some(sabotage) = sabotage {
            command += &format!(" --sabotage {sabotage:?}");
        }
        command
    }
}

/// How a run went in which nothing was wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Of all messages and all outcomes.
    pub digest: u64,
    /// Transactions, or raw operations, that were acknowledged.
    pub acknowledged: u64,
    /// Those that were refused.
    pub refused: u64,
    /// Those of which nobody knows.
    pub unknown: u64,
    /// Crashes and jumps.
    pub incidents: u64,
    /// Changes of the schema that were acknowledged.
    pub schema_changes: u64,
    /// What took a client longest: a transaction, or a read of a raw key and a write to it. SQL is not measured.
    pub longest: Duration,
    /// How long it took the cluster.
    pub simulated: Duration,
}

/// What is wrong, for people.
#[derive(Debug, Clone)]
pub struct Failure {
    /// How to see it again.
    pub options: Options,
    /// What was found.
    pub finding: String,
    /// What befell the cluster.
    pub incidents: String,
    /// The last operations on the keys in question.
    pub history: String,
}

impl Failure {
    fn new(options: &Options, finding: Finding, journal: &Journal, history: &History) -> Box<Self> {
        let (incidents, history) = (journal.tell(), history.tell(&finding.keys));
        Box::new(Self { options: options.clone(), finding: finding.text, incidents, history })
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, command: &str) -> fmt::Result {
        let Options { seed, workload, .. } = &self.options;
        writeln!(f, "seed {seed}, workload {}: {}", workload.name(), self.finding)?;
        writeln!(f, "again: {command}")?;
        write!(f, "what happened:\n{}what was done:\n{}", self.incidents, self.history)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &self.options.command())
    }
}

impl std::error::Error for Failure {}

/// Plays one seed. A panic, whoever it is that panics, is a failure.
pub fn run(options: &Options) -> Result<Report, Box<Failure>> {
    simulate(options, play(options))
}

/// The builder of a seeded runtime with simulated time.
fn runtime_builder(seed: u64) -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    tidewater_raft::seed_randomness(Some(seed));
    builder
}

/// Drives a run on a seeded runtime with simulated time.
fn simulate<T>(
    options: &Options,
    play: impl Future<Output = Result<T, Box<Failure>>>,
) -> Result<T, Box<Failure>> {
    let runtime = runtime_builder(options.seed).build().expect("a runtime without sockets needs nothing");
    panics::begin();
    let played = catch_unwind(AssertUnwindSafe(|| runtime.block_on(play)));
    let failure = |finding: String| {
        Err(Box::new(Failure {
            options: options.clone(),
            finding,
            incidents: String::new(),
            history: String::new(),
        }))
    };
    match (played, panics::end()) {
        (Ok(Err(mut failure)), Some(said)) => {
            failure.finding = said;
            Err(failure)
        }
        (Ok(played), None) => played,
        (_, Some(said)) => failure(said),
        (Err(_), None) => failure("a panic without words".to_owned()),
    }
}

async fn play(options: &Options) -> Result<Report, Box<Failure>> {
    let begun = Instant::now();
    let mut world = World::new(options);
    let verdict = supervise(async {
        world.start().await;
        world.open(options.workload).await;
        world.work(options).await;
        judge(&world, options).await
    });
    let verdict = verdict.await;
    let (journal, history) = (&world.network.journal, &world.history);
    verdict.map_err(|finding| Failure::new(options, finding, journal, history))?;
    Ok(Report {
        incidents: world.incidents,
        schema_changes: world.schema_changes.load(Ordering::Relaxed) as u64,
        ..Report::new(journal, &world.traces(), history, begun.elapsed())
    })
}

/// Ends a run when any task panics, or when it is stuck.
async fn supervise<T>(run: impl Future<Output = Result<T, Finding>>) -> Result<T, Finding> {
    let verdict = tokio::time::timeout(SIMULATED_MAX, Box::pin(run));
    let simple = |text: &str| Err(Finding { text: text.to_owned(), keys: Vec::new() });
    tokio::select! {
        biased;
        () = panics::wait() => simple("somebody panicked"),
        verdict = verdict => verdict.unwrap_or_else(|_| simple("it does not come to an end")),
    }
}

async fn judge(world: &World, options: &Options) -> Result<(), Finding> {
    world.settle().await?;
    if let Some(text) = world.history.accusation() {
        return Err(Finding { text, keys: Vec::new() });
    }
    let (truth, last) = match options.workload {
        Workload::Raw => (check::Truth::new(), world.raw_values().await),
        Workload::Sql(table) => {
            world.last_read(table).await?;
            (check::Truth::new(), BTreeMap::new())
        }
        _ => (world.truth(options.workload).await?, BTreeMap::new()),
    };
    world.pds.check()?;
    check::check(options.workload, &world.history, &truth, &last)?;
    if options.replicated {
        world.await_stale_replicas().await?;
        world.compare_replicas().await?;
    }
    Ok(())
}

impl Report {
    /// The figures of a history. The caller adds those of incidents and schema changes.
    fn new(journal: &Journal, traces: &[Arc<Trace>], history: &History, simulated: Duration) -> Self {
        let mut digest = DefaultHasher::new();
        journal.digest().hash(&mut digest);
        for trace in traces {
            trace.digest().hash(&mut digest);
        }
        let (txns, points) = (history.txns(), history.points());
        format!("{txns:?} {points:?}").hash(&mut digest);
        let count =
            |wanted: fn(&Outcome) -> bool| txns.iter().filter(|txn| wanted(&txn.outcome)).count() as u64;
        Self {
            digest: digest.finish(),
            acknowledged: count(|outcome| matches!(outcome, Outcome::Committed(_))) + points.len() as u64,
            refused: count(|outcome| *outcome == Outcome::Aborted),
            unknown: count(|outcome| *outcome == Outcome::Unknown),
            incidents: 0,
            schema_changes: 0,
            longest: history.longest(),
            simulated,
        }
    }
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
