//! `cargo xtask replication`: runs a scenario of `xtask/replication` with real MySQL and MariaDB servers.

use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use clap::Args;

use crate::{command, system};

/// Options of `cargo xtask replication`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `chain` (the default), `fanout`, `migrate`, `random`, `planted`, `short`, `backlog`, `overhead` or `large`;
    /// `chain --help` lists the options.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    scenario: Vec<String>,
}

/// Installs the other servers and the driver if they are missing, and runs the scenario.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_bench_packages()?;
    run_module("replication", options.program.as_deref(), &options.scenario)
}

/// Runs the scenario `short`, for CI. It uses only MariaDB, which Debian packages.
pub fn check(program: &Path) -> anyhow::Result<()> {
    system::ensure_mariadb()?;
    command::run(module_command("replication", program)?.arg("short"))
}

/// Runs a Python package of `xtask` that starts its servers with `replication.servers`.
pub fn run_module(module: &str, program: Option<&Path>, arguments: &[String]) -> anyhow::Result<()> {
    let mut scenario = module_command(module, &command::release_program(program)?)?;
    command::run(scenario.arg("--mysqld").arg(system::ensure_mysql()?).args(arguments))
}

/// The command that runs such a package.
pub fn module_command(module: &str, program: &Path) -> anyhow::Result<Command> {
    let mut scenario = python_module(module)?;
    scenario.arg("--program").arg(absolute(program)?);
    Ok(scenario)
}

/// The command that runs a Python package of `xtask` with the MySQL driver, without arguments.
pub fn python_module(module: &str) -> anyhow::Result<Command> {
    let environment = absolute(command::target_dir().join("python-replication"))?;
    let python = environment.join("bin/python");
    if !environment.join("bin/pip").exists() {
        system::ensure_python()?;
        command::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    }
    command::output(Command::new(&python).args(["-m", "pip", "install", "pymysql[rsa]"]))?;
    let mut scenario = Command::new(python);
    scenario.env("PYTHONPATH", command::workspace_root().join("xtask")).args(["-B", "-m", module]);
    Ok(scenario)
}
