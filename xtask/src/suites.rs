//! `cargo xtask suites`: runs the test suites of drivers and ORMs on Tidewater and MySQL, with `xtask/client_suites`.

use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use clap::Args;

use crate::{command, system};

/// Options of `cargo xtask suites`.
#[derive(Args)]
pub struct Options {
    /// The suites to run, instead of all.
    #[arg(value_parser = ["mysqli", "pdo", "sequel", "alembic", "activerecord", "migrations"])]
    names: Vec<String>,
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Run only the tests whose names contain a match of this regular expression.
    #[arg(long, value_name = "REGEX")]
    filter: Option<String>,
    /// Use the stored results of this server instead of running it. May be repeated.
    #[arg(long, value_name = "SERVER", value_parser = ["mysql", "tidewater"])]
    reuse: Vec<String>,
    /// Run only the tests that differ in the stored results, and only on Tidewater.
    #[arg(long, conflicts_with = "reuse")]
    rerun_failed: bool,
}

/// Installs MySQL and the driver if they are missing, and runs the suites.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let directory = absolute(command::target_dir().join("suites"))?;
    let interpreter = directory.join("python/bin/python");
    if !directory.join("python/bin/pip").exists() {
        system::ensure_python()?;
        command::run(Command::new("python3").args(["-m", "venv"]).arg(directory.join("python")))?;
    }
    command::output(Command::new(&interpreter).args(["-m", "pip", "install", "pymysql[rsa]"]))?;
    let mut suites = python_module(&interpreter, "client_suites");
    suites.arg("--directory").arg(directory).arg("--mysqld").arg(system::ensure_mysql()?);
    suites.arg("--program").arg(absolute(command::release_program(options.program.as_deref())?)?);
    suites.args(options.filter.iter().map(|pattern| format!("--filter={pattern}")));
    suites.args(options.reuse.iter().map(|server| format!("--reuse={server}")));
    suites.args(options.rerun_failed.then_some("--rerun-failed"));
    command::run(suites.args(&options.names))
}

fn python_module(interpreter: &Path, module: &str) -> Command {
    let mut python = Command::new(interpreter);
    python.env("PYTHONPATH", command::workspace_root().join("xtask")).args(["-B", "-m", module]);
    python
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_comparison_passes_its_unit_tests() -> anyhow::Result<()> {
        let mut tests = python_module(Path::new("python3"), "unittest");
        command::output(tests.arg("client_suites.test_comparison")).map(drop)
    }
}
