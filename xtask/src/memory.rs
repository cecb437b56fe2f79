//! `cargo xtask memory`: runs a scenario of `xtask/memory`, with large transactions and a memory limit.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::{command, replication, system};

/// Options of `cargo xtask memory`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `transaction`, `bulk`, `mixed`, `wide` or `computed`; `bulk --help` lists the options.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    scenario: Vec<String>,
}

/// Installs MariaDB and the driver if they are missing, and runs the scenario.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_mariadb()?;
    let program = command::release_program(options.program.as_deref())?;
    command::run(replication::module_command("memory", &program)?.args(&options.scenario))
}

/// Commits and kills a transaction, and kills a load, that are just large enough to spill. For CI.
pub fn check(program: &Path) -> anyhow::Result<()> {
    let scenario = ["transaction", "--memory=512", "--mebibytes=24"];
    let endings = ["--only", "commit", "kill-committing", "kill-loading"];
    command::run(replication::module_command("memory", program)?.args(scenario).args(endings))
}
