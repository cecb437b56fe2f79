//! Plays seeds of the simulation, several at once, and shows how far it is: what `cargo xtask sim` runs.
//!
//! `cargo run -p tidewater-sim --example play_seeds -- --seeds 42..43 --workload bank --trace`
//!
//! The first run that fails ends it: it is made smaller, and printed with the command that plays it again. With
//! `--keep-going` all are played, and those that fail are listed.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use tidewater_sim::{
    Failure, Growth, Incident, Options, Report, Sabotage, Scenario, ScenarioBug, ScenarioFailure, Standalone,
    StandaloneBug, StandaloneFailure, Subject, Topology, Tracing, Workload, run, shrink, transaction_costs,
};
use tidewater_types::internal::Shortcuts;
use tokio::time::Instant;

/// Plays seeds of the simulated cluster, and checks what its clients saw.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    measurement: Option<Measurement>,
    /// A number of seeds, or a range such as `700..900`.
    #[arg(long, default_value = "100", value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Only this workload: bank, lists, registers, readers, raw, index, sql-bank, sql-lists, sql-index, sql-moves or
    /// sql-cascades.
    #[arg(long, value_parser = parse_workload)]
    workload: Option<Workload>,
    /// Only the predicate workload, which checks range locks.
    #[arg(long, group = "subject", conflicts_with_all = ["workload", "sabotage", "bug", "disable_shortcuts"])]
    predicates: bool,
    /// Only the workload of large transactions.
    #[arg(long, group = "subject", conflicts_with_all = ["workload", "sabotage", "bug", "disable_shortcuts"])]
    large: bool,
    /// Only the workload of materialized views.
    #[arg(long, group = "subject", conflicts_with_all = ["workload", "sabotage", "bug", "disable_shortcuts"])]
    views: bool,
    /// Only the workload of branches.
    #[arg(long, group = "subject", conflicts_with_all = ["workload", "sabotage", "bug", "disable_shortcuts"])]
    branches: bool,
    /// Only the workload of transactional DDL.
    #[arg(long, group = "subject", conflicts_with_all = ["workload", "sabotage", "bug", "disable_shortcuts"])]
    migrations: bool,
    /// A planted bug of these five workloads, by its name.
    #[arg(long, requires = "subject", value_parser = parse_scenario_bug)]
    scenario_bug: Option<ScenarioBug>,
    /// Only clusters with replicated regions and a replicated placement driver.
    #[arg(long, conflicts_with = "single")]
    replicated: bool,
    /// Only clusters with single copies.
    #[arg(long)]
    single: bool,
    /// Only the standalone server, which runs the SQL workloads.
    #[arg(long, conflicts_with_all = ["single", "replicated"])]
    standalone: bool,
    /// Shortcuts to disable, with commas, or `all`. Without this option, the seed chooses them.
    #[arg(long, requires = "standalone", value_parser = parse_shortcuts)]
    disable_shortcuts: Option<Shortcuts>,
    /// A planted bug of the standalone server, by its name.
    #[arg(long, requires = "standalone", value_parser = parse_bug)]
    bug: Option<StandaloneBug>,
    /// How many things each client does.
    #[arg(long)]
    steps: Option<usize>,
    /// How many client processes there are.
    #[arg(long)]
    clients: Option<u64>,
    /// Kinds of incidents that do not happen, with commas: store-crash, pd-crash, client-crash, clock-jump, partition,
    /// disk-trouble, split, operator, bad-network.
    #[arg(long, value_delimiter = ',', value_parser = parse_incident)]
    without: Vec<Incident>,
    /// A fault of our own, by its name.
    #[arg(long, value_parser = parse_sabotage)]
    sabotage: Option<Sabotage>,
    /// Print what befalls the cluster, or also all messages, with simulated times.
    #[arg(long, num_args = 0..=1, default_missing_value = "events")]
    trace: Option<Trace>,
    /// Runs that are played at the same time; as many as there are cores if not given.
    #[arg(long)]
    jobs: Option<usize>,
    /// Leave a run that fails as large as it is.
    #[arg(long)]
    no_shrink: bool,
    /// Play all runs, and only list those that fail.
    #[arg(long)]
    keep_going: bool,
}

/// What is measured, in clusters without faults, instead of playing seeds.
#[derive(Subcommand)]
enum Measurement {
    /// Counts the timestamps, requests, Raft rounds and syncs of transactions.
    Counts,
    /// Measures CPU time and messages per transaction as the cluster grows.
    Growth {
        /// The sizes of the clusters, with commas.
        #[arg(long, value_delimiter = ',', default_value = "3,9,27,81")]
        nodes: Vec<usize>,
        /// How many transactions each node runs in ten seconds.
        #[arg(long, default_value_t = 60)]
        transactions: u32,
    },
}

impl Measurement {
    fn run(&self) -> ExitCode {
        let report = match self {
            Self::Counts => transaction_costs(),
            Self::Growth { nodes, transactions } => {
                Growth::measure(nodes, *transactions).map(|growth| growth.to_string())
            }
        };
        match report {
            Ok(report) => {
                print!("{report}");
                ExitCode::SUCCESS
            }
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        }
    }
}

/// What `--trace` prints.
#[derive(Clone, Copy, ValueEnum)]
enum Trace {
    Events,
    Messages,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |text: &str| text.parse().map_err(|_| format!("{text:?} is not a number"));
    match text.split_once("..") {
        Some((first, end)) => Ok(number(first)?..number(end)?),
        None => Ok(0..number(text)?),
    }
}

fn parse_workload(name: &str) -> Result<Workload, String> {
    let known = Workload::ALL.map(Workload::name).join(", ");
    Workload::parse(name).ok_or_else(|| format!("there are {known}"))
}

fn parse_incident(name: &str) -> Result<Incident, String> {
    let known = Incident::ALL.map(Incident::name).join(", ");
    Incident::parse(name).ok_or_else(|| format!("there are {known}"))
}

fn parse_sabotage(name: &str) -> Result<Sabotage, String> {
    Sabotage::parse(name).ok_or_else(|| format!("there are {:?}", Sabotage::ALL))
}

fn parse_bug(name: &str) -> Result<StandaloneBug, String> {
    StandaloneBug::parse(name).ok_or_else(|| format!("there are {:?}", StandaloneBug::ALL))
}

fn parse_scenario_bug(name: &str) -> Result<ScenarioBug, String> {
    ScenarioBug::parse(name).ok_or_else(|| format!("there are {:?}", ScenarioBug::ALL))
}

fn parse_shortcuts(names: &str) -> Result<Shortcuts, String> {
    Shortcuts::all_except(names).map_err(|error| error.to_string())
}

enum Run {
    Cluster(Options),
    Standalone(Standalone),
    Scenario(Scenario),
}

enum Failed {
    Cluster(Box<Failure>),
    Standalone(Box<StandaloneFailure>),
    Scenario(Box<ScenarioFailure>),
}

impl Run {
    fn play(&self) -> Result<Report, Failed> {
        match self {
            Self::Cluster(options) => run(options).map_err(Failed::Cluster),
            Self::Standalone(run) => run.run().map(|passed| passed.report).map_err(Failed::Standalone),
            Self::Scenario(run) => run.run().map_err(Failed::Scenario),
        }
    }

    /// Its workload and topology.
    fn kind(&self) -> String {
        let (options, topology) = match self {
            Self::Cluster(options) => (options, if options.replicated { "replicated" } else { "single" }),
            Self::Standalone(run) => (&run.options, "standalone"),
            Self::Scenario(run) => return format!("{} {}", run.subject.name(), run.topology.name()),
        };
        format!("{} {topology}", options.workload.name())
    }
}

impl Failed {
    fn summary(&self) -> String {
        match self {
            Self::Cluster(failure) => format!("{}\n{}", failure.options.command(), failure.finding),
            Self::Standalone(failure) => format!("{}\n{}", failure.run.command(), failure.finding()),
            Self::Scenario(failure) => format!("{}\n{}", failure.run.command(), failure.finding()),
        }
    }

    fn details(&self) -> String {
        match self {
            Self::Cluster(failure) => failure.to_string(),
            Self::Standalone(failure) => failure.to_string(),
            Self::Scenario(failure) => failure.to_string(),
        }
    }

    fn shrink(self) -> (Self, usize) {
        match self {
            Self::Cluster(failure) => {
                let (smallest, count) = shrink(failure);
                (Self::Cluster(smallest), count)
            }
            Self::Standalone(failure) => {
                let (smallest, count) = failure.shrink();
                (Self::Standalone(Box::new(smallest)), count)
            }
            Self::Scenario(failure) => {
                let (smallest, count) = failure.shrink();
                (Self::Scenario(Box::new(smallest)), count)
            }
        }
    }
}

impl Arguments {
    /// All runs, the workloads of a seed one after the other.
    fn runs(&self) -> Vec<Run> {
        let is_any = !(self.single || self.replicated || self.standalone);
        let subjects = [
            (self.predicates, Subject::Predicates),
            (self.large, Subject::LargeTransactions),
            (self.views, Subject::Views),
            (self.branches, Subject::Branches),
            (self.migrations, Subject::Migrations),
        ];
        let has_subject = subjects.iter().any(|(is_chosen, _)| *is_chosen);
        let workloads = match self.workload {
            Some(workload) => vec![workload],
            None if has_subject => Vec::new(),
            None => Workload::ALL.to_vec(),
        };
        let mut runs = Vec::new();
        for seed in self.seeds.clone() {
            for &workload in &workloads {
                for (is_chosen, replicated) in [(self.single, false), (self.replicated, true)] {
                    if is_chosen || is_any {
                        runs.push(Run::Cluster(self.options(seed, workload, replicated)));
                    }
                }
                // Most planted bugs of clusters do not exist in a standalone server.
                if let Workload::Sql(table) = workload
                    && (self.standalone || (is_any && self.sabotage.is_none()))
                {
                    let mut run = Standalone::new(seed, table);
                    run.options = self.options(seed, workload, false);
                    run.shortcuts = self.disable_shortcuts.unwrap_or(run.shortcuts);
                    run.bug = self.bug;
                    runs.push(Run::Standalone(run));
                }
            }
            for (is_chosen, subject) in subjects {
                if is_chosen || !has_subject {
                    runs.extend(self.scenarios(subject, seed));
                }
            }
        }
        runs
    }

    /// There are none if an option applies only to the other workloads.
    fn scenarios(&self, subject: Subject, seed: u64) -> Vec<Run> {
        if self.workload.is_some()
            || self.sabotage.is_some()
            || self.bug.is_some()
            || self.disable_shortcuts.is_some()
        {
            return Vec::new();
        }
        let is_any = !(self.single || self.replicated || self.standalone);
        let topologies = [
            (self.single, Topology::Single),
            (self.replicated, Topology::Replicated),
            (self.standalone, Topology::Standalone),
        ];
        let mut runs = Vec::new();
        for (is_chosen, topology) in topologies {
            if is_chosen || is_any {
                let mut run = Scenario::new(subject, seed, topology);
                run.steps = self.steps.unwrap_or(run.steps);
                run.clients = self.clients.unwrap_or(run.clients);
                (run.spared, run.tracing, run.bug) =
                    (self.without.clone(), self.tracing(), self.scenario_bug);
                runs.push(Run::Scenario(run));
            }
        }
        runs
    }

    fn tracing(&self) -> Tracing {
        match self.trace {
            None => Tracing::Off,
            Some(Trace::Events) => Tracing::Events,
            Some(Trace::Messages) => Tracing::Messages,
        }
    }

    fn options(&self, seed: u64, workload: Workload, replicated: bool) -> Options {
        let usual = Options::new(seed, workload);
        Options {
            replicated,
            steps: self.steps.unwrap_or(usual.steps),
            clients: self.clients.unwrap_or(usual.clients),
            spared: self.without.clone(),
            sabotage: self.sabotage,
            tracing: self.tracing(),
            ..usual
        }
    }
}

/// How far it is.
struct Progress {
    begun: Instant,
    total: usize,
    is_terminal: bool,
    state: Mutex<Done>,
}

#[derive(Default)]
struct Done {
    runs: usize,
    simulated: Duration,
    acknowledged: u64,
    unknown: u64,
    incidents: u64,
    by_kind: BTreeMap<String, usize>,
}

impl Progress {
    fn new(total: usize) -> Self {
        let is_terminal = std::io::stderr().is_terminal();
        Self { begun: Instant::now(), total, is_terminal, state: Mutex::default() }
    }

    fn note(&self, run: &Run, report: &Report) {
        const LINES: usize = 20;
        const WIDTH: usize = 30;
        let mut done = self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        done.runs += 1;
        done.simulated += report.simulated;
        done.acknowledged += report.acknowledged;
        done.unknown += report.unknown;
        done.incidents += report.incidents;
        *done.by_kind.entry(run.kind()).or_default() += 1;
        let is_due = done.runs.is_multiple_of(self.total.div_ceil(LINES)) || done.runs == self.total;
        if !self.is_terminal && !is_due {
            return;
        }
        let filled = done.runs * WIDTH / self.total.max(1);
        let bar = "#".repeat(filled) + &"-".repeat(WIDTH - filled);
        let end = if self.is_terminal { "\r" } else { "\n" };
        let (runs, total, figures) = (done.runs, self.total, self.figures(&done));
        // Who does not see it misses nothing.
        let _ = write!(std::io::stderr(), "[{bar}] {runs}/{total}  {figures}{end}");
    }

    fn figures(&self, done: &Done) -> String {
        let rate = done.runs as f64 / self.begun.elapsed().as_secs_f64().max(0.001);
        let hours = done.simulated.as_secs_f64() / 3_600.0;
        format!("{rate:.2} runs/s  {hours:.3} simulated hours")
    }

    fn finish(&self) {
        let done = self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let Done { runs, acknowledged, unknown, incidents, .. } = &*done;
        eprintln!();
        println!("{runs} runs: {}", self.figures(&done));
        println!(
            "{acknowledged} operations acknowledged, {unknown} with an unknown outcome, {incidents} incidents"
        );
        for (kind, count) in &done.by_kind {
            println!("{count:>6} {kind}");
        }
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(measurement) = &arguments.measurement {
        return measurement.run();
    }
    let runs = arguments.runs();
    if runs.is_empty() {
        eprintln!("no run matches: the range of seeds is empty, or --standalone has no SQL workload");
        return ExitCode::FAILURE;
    }
    let progress = Progress::new(runs.len());
    let (next, stops) = (AtomicUsize::new(0), AtomicBool::new(false));
    let failures: Mutex<Vec<Failed>> = Mutex::default();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.unwrap_or(cores).clamp(1, runs.len().max(1)) {
            scope.spawn(|| {
                while !stops.load(Ordering::Relaxed) {
                    let Some(run) = runs.get(next.fetch_add(1, Ordering::Relaxed)) else { return };
                    match run.play() {
                        Ok(report) => progress.note(run, &report),
                        Err(found) => {
                            stops.store(!arguments.keep_going, Ordering::Relaxed);
                            println!("\nFAILED: {}", found.summary());
                            let mut failures =
                                failures.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                            failures.push(found);
                        }
                    }
                }
            });
        }
    });
    progress.finish();
    let failures = failures.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    let count = failures.len();
    let Some(failure) = failures.into_iter().next() else { return ExitCode::SUCCESS };
    if arguments.keep_going {
        println!("{count} runs failed");
    } else if arguments.no_shrink {
        println!("{}", failure.details());
    } else {
        let (smallest, count) = failure.shrink();
        println!("\nThe smallest of {count} runs that were tried:\n{}", smallest.details());
    }
    ExitCode::FAILURE
}
