//! `cargo xtask monitoring`: real monitoring tools against a real server.

mod process;
mod prometheus;
mod tools;

use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;

use crate::{command, system};
use process::{Scratch, Server};

/// Enough orders for every kind of statement, and few enough for an unoptimized server.
const DEMO: [&str; 3] = ["demo", "--orders", "2000"];

/// What to test.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Only what CI runs: Prometheus and the exporter with a standalone server.
    #[arg(long)]
    short: bool,
}

/// Runs [`check`], then the command-line tools, then Prometheus with a cluster.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let program = command::release_program(options.program.as_deref())?;
    if options.short {
        return check(&program);
    }
    system::ensure_monitoring_tools()?;
    report([
        ("standalone server", check(&program)),
        ("command-line tools", tools::check(&program)),
        ("cluster", check_cluster(&program)),
    ])
}

/// Checks the alert rules, and the metrics, panels and exporter of a standalone server under the demo workload.
pub fn check(program: &Path) -> anyhow::Result<()> {
    let scratch = Scratch::new()?;
    let server = Server::start(&scratch, program, &DEMO, "workload is running")?;
    report([
        ("alert rules", prometheus::check_rules()),
        (
            "panels",
            prometheus::check_panels(
                &scratch,
                &server,
                std::slice::from_ref(&server.http),
                &["sql", "storage"],
            ),
        ),
        ("prometheus-mysqld-exporter", prometheus::check_exporter(&scratch, &server)),
    ])
}

fn check_cluster(program: &Path) -> anyhow::Result<()> {
    let scratch = Scratch::new()?;
    let server =
        Server::start(&scratch, program, &[&DEMO[..], &["--nodes", "3"]].concat(), "workload is running")?;
    let targets = server.sql("SELECT status_address FROM information_schema.cluster_info")?;
    let targets: Vec<_> = targets.lines().map(str::to_owned).collect();
    report([
        ("panels", prometheus::check_panels(&scratch, &server, &targets, &["sql", "storage", "cluster"])),
        ("go tool pprof", targets.iter().try_for_each(|target| tools::pprof(&scratch, target))),
    ])
}

fn report<const N: usize>(outcomes: [(&str, anyhow::Result<()>); N]) -> anyhow::Result<()> {
    let mut failed = Vec::new();
    for (name, outcome) in outcomes {
        match outcome {
            Ok(()) => println!("ok      {name}"),
            Err(error) => {
                println!("FAILED  {name}: {error:#}");
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "failed checks: {}", failed.join(", "));
    Ok(())
}
