//! `cargo xtask ci`: everything that must be green, with the quick checks first.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;

use crate::totals::Totals;
use crate::{
    command, crates, dashboard, dist, memory, monitoring, python, replication, rocksdb, run, system, tidy,
    warnings,
};

/// What `cargo xtask dist` adds to the program.
const FEATURES: &str = "--features=tidewater/manuals";

/// The package whose tests run in simulated time, so that waiting for a core cannot fail them.
const SIMULATOR: &str = "tidewater-sim";

/// What to run.
#[derive(Args)]
pub struct Options {
    /// Run the long seed ranges, every SQL file in every configuration, and TPC-H at scale 0.1; render the docs.
    #[arg(long)]
    full: bool,
    /// Skip rustdoc's lints and the documentation build.
    #[arg(long)]
    no_docs: bool,
    /// Compile RocksDB as a few large units. For a target directory that no plain `cargo build` shares: the two
    /// would undo each other's work.
    #[arg(long)]
    unity_rocksdb: bool,
}

/// Runs all steps. The first that fails ends the run, except that tests run to their end, also after a lint warning.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let steps = Steps::new();
    steps.time("packages", system::ensure_build_packages)?;
    steps.time("format", || command::run(command::cargo().args(["fmt", "--all", "--check"])))?;
    steps.time("tidy", tidy::run)?;
    // The checks of scripts use one core each, and so do parts of the build.
    let (build, ()) = concurrently(
        || Build::run(options, &steps),
        || {
            steps.time("dashboard sources", dashboard::check)?;
            steps.time("Python scripts", python::check)
        },
    )?;
    let totals = test(&build, &steps)?;
    if options.full {
        // The build has linted each library only as its unit tests configure it.
        let clippy = ["clippy", "--workspace", "--", "--deny", "warnings"];
        steps.time("Clippy", || command::run(build.cargo().args(clippy)))?;
    }
    if options.full && !options.no_docs {
        let mut docs = build.cargo();
        docs.args(["doc", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "--deny warnings");
        steps.time("documentation", || command::run(&mut docs))?;
    }
    println!("{steps}");
    println!("{totals}");
    ensure!(build.warnings == 0, "the compiler or Clippy reported {} warnings; see above", build.warnings);
    totals.must_be_green()
}

/// The compiled workspace.
struct Build<'a> {
    options: &'a Options,
    /// The variables that select the RocksDB library.
    library: Vec<(&'static str, OsString)>,
    dependency_wrapper: Option<(&'static str, PathBuf)>,
    plugins: Option<PathBuf>,
    warnings: usize,
}

impl<'a> Build<'a> {
    /// Compiles and lints every target.
    fn run(options: &'a Options, steps: &Steps) -> anyhow::Result<Self> {
        // Only the full run installs a second compiler for them.
        let builds_plugins = options.full || xtask::plugins::has_target();
        let plugins =
            builds_plugins.then(|| steps.time("example plugins", xtask::plugins::build)).transpose()?;
        let purpose = if options.full { rocksdb::Purpose::Server } else { rocksdb::Purpose::Tests };
        let library = options.unity_rocksdb.then(|| steps.time("RocksDB", || rocksdb::environment(purpose)));
        let dependency_wrapper = run::dependency_wrapper().filter(|_| run::accepts_shorter_pipeline());
        let library = library.unwrap_or_default();
        let build = Self { options, library, dependency_wrapper, plugins, warnings: 0 };
        let mut all = build.wrapped_cargo();
        all.args(["build", "--workspace", "--all-targets", FEATURES]);
        let warnings = steps.time("build and Clippy", || warnings::count(&mut all))?;
        Ok(Self { warnings, ..build })
    }

    fn cargo(&self) -> Command {
        let mut cargo = command::cargo();
        cargo.envs(self.library.clone());
        cargo
    }

    fn wrapped_cargo(&self) -> Command {
        let mut cargo = self.cargo();
        cargo.env("RUSTC_WORKSPACE_WRAPPER", command::wrapper("rustc")).envs(self.dependency_wrapper.clone());
        if self.options.full {
            cargo.env("TIDEWATER_FULL_TESTS", "1").env("TIDEWATER_TPCH_SCALE", "0.1");
            cargo.env("PROPTEST_RNG_SEED", std::process::id().to_string());
        }
        cargo
    }

    fn tests(&self, targets: &str) -> Command {
        let mut tests = self.wrapped_cargo();
        tests.args(["test", "--workspace", "--no-fail-fast", FEATURES, targets]);
        tests.envs(self.plugins.iter().map(|folder| ("TIDEWATER_PLUGIN_EXAMPLES", folder)));
        tests
    }

    /// The unit and integration tests of `only` the simulator, or of all packages `except` it.
    fn selected_tests(&self, selection: &str) -> Command {
        let runner = serde_json::json!([command::wrapper("select-tests"), selection, SIMULATOR]);
        let mut tests = self.tests("--tests");
        tests.arg("--config").arg(format!("target.'cfg(all())'.runner = {runner}"));
        tests
    }
}

fn test(build: &Build<'_>, steps: &Steps) -> anyhow::Result<Totals> {
    let program = command::target_dir().join("debug/tidewater");
    let mut documentation = build.tests("--doc");
    if !build.options.no_docs {
        documentation.env("RUSTDOC", command::wrapper("rustdoc-lint"));
    }
    let foreground = || {
        let rust = || steps.time("tests", || Totals::of(&mut build.selected_tests("except")));
        let clients = || {
            steps.time("browser tests", || dashboard::test(&program))?;
            steps.time("monitoring", || monitoring::check(&program))?;
            steps.time("replication", || replication::check(&program))?;
            steps.time("large transactions", || memory::check(&program))?;
            steps.time("packages of crates", crates::check)?;
            steps.time("artifacts", || dist::check(&program))
        };
        concurrently(rust, clients).map(|(totals, ())| totals)
    };
    // These only compute, so they can use the time in which other tests wait or use one core.
    let in_background = |name, tests: &Command| {
        let mut tests = with_low_priority(tests);
        let output =
            steps.time(name, || tests.output()).with_context(|| format!("cannot start the {name}"))?;
        anyhow::Ok((tests, output))
    };
    let background = || {
        concurrently(
            || in_background("documentation tests", &documentation),
            || in_background("simulations", &build.selected_tests("only")),
        )
    };
    let (mut totals, outputs) = concurrently(foreground, background)?;
    for (tests, output) in <[_; 2]>::from(outputs) {
        let finished = Totals::of_output(&tests, &output)?;
        ensure!(finished.passed + finished.failed > 0, "{} ran no tests", command::display(&tests));
        totals += finished;
    }
    Ok(totals)
}

/// Runs both to their end. If both fail, returns the error of the first.
fn concurrently<A, B: Send>(
    first: impl FnOnce() -> anyhow::Result<A>,
    second: impl FnOnce() -> anyhow::Result<B> + Send,
) -> anyhow::Result<(A, B)> {
    std::thread::scope(|scope| {
        let second = scope.spawn(second);
        let first = first();
        let second = second.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((first?, second?))
    })
}

fn with_low_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"])
        .arg(command.get_program())
        .args(command.get_args())
        .current_dir(command::workspace_root());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

/// The duration of each step. Steps overlap, so their sum exceeds the total.
struct Steps {
    start: Instant,
    durations: Mutex<Vec<(&'static str, Duration)>>,
}

impl Steps {
    fn new() -> Self {
        Self { start: now(), durations: Mutex::default() }
    }

    fn time<T>(&self, name: &'static str, step: impl FnOnce() -> T) -> T {
        let start = now();
        let result = step();
        self.durations.lock().expect("no holder panics").push((name, now() - start));
        result
    }
}

impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} s in all", (now() - self.start).as_secs())?;
        let durations = self.durations.lock().expect("no holder panics");
        durations.iter().try_for_each(|(name, took)| write!(f, ", {name} {}", took.as_secs()))
    }
}

#[expect(clippy::disallowed_methods, reason = "measures how long a build takes; no simulation runs this")]
fn now() -> Instant {
    Instant::now()
}
