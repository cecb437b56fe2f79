//! `cargo xtask upgrade`: runs release 0.1.1 and this build mixed, rolled back and finalized, with `xtask/upgrade`.

use std::path::{PathBuf, absolute};
use std::process::Command;

use clap::Args;

use crate::{command, system};

/// Options of `cargo xtask upgrade`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program of release 0.1.1.
    #[arg(long)]
    old: PathBuf,
    /// The program to upgrade to, instead of a fresh release build.
    #[arg(long)]
    new: Option<PathBuf>,
    /// Upgrade the cluster in one order of its nodes instead of all six.
    #[arg(long)]
    short: bool,
    /// Stop each scenario before finalization.
    #[arg(long)]
    rollback_only: bool,
}

/// Installs the driver if it is missing, and runs the scenarios.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let environment = absolute(command::target_dir().join("python-upgrade"))?;
    let python = environment.join("bin/python");
    if !python.exists() {
        system::ensure_python()?;
        command::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    }
    command::output(Command::new(&python).args(["-m", "pip", "install", "pymysql"]))?;
    let mut scenarios = Command::new(python);
    scenarios.env("PYTHONPATH", command::workspace_root().join("xtask")).args(["-B", "-m", "upgrade"]);
    scenarios.arg("--old").arg(absolute(&options.old)?);
    scenarios.arg("--new").arg(absolute(command::release_program(options.new.as_deref())?)?);
    scenarios.args(options.short.then_some("--short"));
    command::run(scenarios.args(options.rollback_only.then_some("--rollback-only")))
}
