//! `cargo xtask tikv`: runs the scenarios of `xtask/tikv` on TiKV's PD and a store that is not Tidewater's.

use std::path::PathBuf;

use clap::Args;

use crate::{command, replication};

/// Options of `cargo xtask tikv`.
#[derive(Args)]
pub struct Options {
    /// The `pd-server` program.
    #[arg(long, value_name = "PATH")]
    pd: PathBuf,
    /// The `tikv-server` program, or a unistore server.
    #[arg(long, value_name = "PATH")]
    store: PathBuf,
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `--only SCENARIO...` and `--files NAME...`; `-- --help` lists the scenarios.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    scenarios: Vec<String>,
}

/// Installs the driver if it is missing, and runs the scenarios.
pub fn run(options: &Options) -> anyhow::Result<()> {
    for path in [&options.pd, &options.store] {
        anyhow::ensure!(path.is_file(), "{} is not a file", path.display());
    }
    let program = command::release_program(options.program.as_deref())?;
    let mut harness = replication::module_command("tikv", &program)?;
    command::run(
        harness.arg("--pd").arg(&options.pd).arg("--store").arg(&options.store).args(&options.scenarios),
    )
}
