//! `cargo xtask cluster`: runs the scenarios of `xtask/cluster`, with real processes in network namespaces.

use std::path::PathBuf;

use clap::Args;

use crate::{command, replication, system};

/// Options of `cargo xtask cluster`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `--only SCENARIO...` and `--encrypted`; `-- --help` lists the scenarios.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    scenarios: Vec<String>,
}

/// Installs HAProxy, `ip` and the driver if they are missing, and runs the scenarios.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_network_packages()?;
    let program = command::release_program(options.program.as_deref())?;
    command::run(replication::module_command("cluster", &program)?.args(&options.scenarios))
}

/// `cargo xtask bench cluster`: installs the peers if they are missing, and runs `xtask/cluster/bench`.
pub fn bench(arguments: &[String]) -> anyhow::Result<()> {
    let has = |option: &str| arguments.iter().any(|argument| argument.split('=').next() == Some(option));
    let mut bench = replication::python_module("cluster.bench")?;
    if !has("--help") && !has("-h") {
        system::ensure_cluster_bench_packages()?;
        if !has("--mysqld") {
            bench.arg("--mysqld").arg(system::ensure_mysql()?);
        }
        // Kept clusters go on with the program that they run.
        if !has("--program") && !has("--attach") {
            bench.arg("--program").arg(crate::run::build(crate::run::DEFAULT_PROFILE)?);
        }
    }
    command::run(bench.args(arguments))
}
