//! `cargo xtask ci`: everything that must be green, with the quick checks first.

use std::fmt;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;

use crate::totals::Totals;
use crate::{command, dashboard, monitoring, python, rocksdb, system, tidy};

/// What to run.
#[derive(Args)]
pub struct Options {
    /// Run the long seed ranges, every SQL file in every configuration, and TPC-H at scale 0.1; render the docs.
    #[arg(long)]
    full: bool,
    /// Skip rustdoc's lints and the documentation build.
    #[arg(long)]
    no_docs: bool,
    /// Link the RocksDB of `cargo xtask rocksdb`. For a target directory that no plain `cargo build` shares: the two
    /// would undo each other's work.
    #[arg(long)]
    unity_rocksdb: bool,
}

/// Runs all steps; the first that fails ends the run, but for the tests, which are counted to their end.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let mut steps = Steps::default();
    steps.time("packages", system::ensure_build_packages)?;
    steps.time("format", || command::run(command::cargo().args(["fmt", "--all", "--check"])))?;
    steps.time("tidy", tidy::run)?;
    steps.time("dashboard sources", dashboard::check)?;
    steps.time("Python scripts", python::check)?;
    // Only the full run installs a second compiler for them.
    let builds_plugins = options.full || xtask::plugins::has_target();
    let plugins = builds_plugins.then(|| steps.time("example plugins", xtask::plugins::build)).transpose()?;
    let library = if options.unity_rocksdb {
        steps.time("RocksDB", || rocksdb::environment(None))
    } else {
        Default::default()
    };
    let cargo = || {
        let mut cargo = command::cargo();
        cargo.envs(library.clone());
        cargo
    };
    // Builds the programs, too. `cargo build` would compile most libraries once more: without the features that only
    // tests need. Clippy checks the examples, so only the full run links them.
    let tests = |targets: &str| {
        let mut tests = cargo();
        tests.args(["test", "--workspace", "--no-fail-fast", targets]);
        tests.env("RUSTC_WORKSPACE_WRAPPER", command::wrapper("rustc"));
        tests.envs(plugins.iter().map(|folder| ("TIDEWATER_PLUGIN_EXAMPLES", folder)));
        if options.full {
            tests.env("TIDEWATER_FULL_TESTS", "1").env("TIDEWATER_TPCH_SCALE", "0.1");
            tests.env("PROPTEST_RNG_SEED", std::process::id().to_string());
        }
        tests
    };
    let examples = options.full.then_some("--examples");
    steps.time("build", || command::run(tests("--tests").args(examples).arg("--no-run")))?;
    let mut documentation = tests("--doc");
    if !options.no_docs {
        documentation.env("RUSTDOC", command::wrapper("rustdoc-lint"));
    }
    let mut documentation = with_low_priority(&documentation);
    let program = command::target_dir().join("debug/tidewater");
    let mut lints = with_low_priority(cargo().args([
        "clippy",
        "--workspace",
        "--all-targets",
        "--",
        "--deny",
        "warnings",
    ]));
    // Documentation tests and Clippy mostly compile, so they can use the time in which other tests wait or use one
    // core. Clippy comes second because it holds Cargo's lock, which the tests need in order to start.
    let (mut totals, (documented, linted)) = std::thread::scope(|scope| {
        let background = scope.spawn(|| (documentation.output(), lints.output()));
        let totals = steps.time("tests", || Totals::of(&mut tests("--tests")))?;
        steps.time("browser tests", || dashboard::test(&program))?;
        steps.time("monitoring", || monitoring::check(&program))?;
        let outputs = steps.time("rest of documentation tests and clippy", || background.join());
        anyhow::Ok((totals, outputs.expect("it only runs commands")))
    })?;
    totals +=
        Totals::of_output(&documentation, &documented.context("cannot start the documentation tests")?)?;
    let linted = linted.context("cannot start Clippy")?;
    eprintln!("$ {}\n{}", command::display(&lints), String::from_utf8_lossy(&linted.stderr));
    if options.full && !options.no_docs {
        let mut docs = cargo();
        docs.args(["doc", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "--deny warnings");
        steps.time("documentation", || command::run(&mut docs))?;
    }
    println!("{steps}");
    println!("{totals}");
    ensure!(linted.status.success(), "Clippy failed: {}", linted.status);
    totals.must_be_green()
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

/// How long each step took, for whoever has to keep the whole within its hour.
#[derive(Default)]
struct Steps(Vec<(&'static str, Duration)>);

impl Steps {
    fn time<T>(&mut self, name: &'static str, step: impl FnOnce() -> T) -> T {
        #[expect(clippy::disallowed_methods, reason = "tells how long a build took; no simulation runs this")]
        let start = Instant::now();
        let result = step();
        self.0.push((name, start.elapsed()));
        result
    }
}

impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total: Duration = self.0.iter().map(|(_, took)| *took).sum();
        write!(f, "{} s in all", total.as_secs())?;
        self.0.iter().try_for_each(|(name, took)| write!(f, ", {name} {}", took.as_secs()))
    }
}
