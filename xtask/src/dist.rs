//! `cargo xtask dist`: builds the program once, and has `xtask/dist` make, check and measure the packages.

use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use clap::Args;

use crate::{command, replication, rocksdb, system};

const PROFILE: &str = "dist";
/// Each crate has already inlined what the default build does. At link time, only what does not grow the program is.
const LINK_TIME_INLINING: [&str; 2] =
    ["-Cllvm-args=-inline-threshold=5", "-Cllvm-args=-inlinehint-threshold=5"];
const ARTIFACTS: [&str; 8] =
    ["tarball", "debian", "image", "helm", "compose", "wheel", "program", "workflow"];

/// Options of `cargo xtask dist`.
#[derive(Args)]
pub struct Options {
    /// Write the artifacts to `target/packages`; install and run them; or measure the Debian package and the wheel.
    #[arg(value_parser = ["build", "check", "bench"], default_value = "build")]
    actions: Vec<String>,
    /// Only these artifacts. `program` and `workflow` are only checked.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = ARTIFACTS)]
    only: Vec<String>,
    /// Package this program, built with the feature `manuals`, instead of building one.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Options of the wheel's benchmark, after `--`.
    #[arg(last = true)]
    wheel_bench: Vec<String>,
}

/// Builds the program unless one is given, and runs the actions.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let program = options.program.clone().map_or_else(build, Ok)?;
    let mut driver = driver(&program, &command::target_dir().join("packages"))?;
    driver.args(&options.actions);
    driver.args(options.wheel_bench.iter().map(|argument| format!("--wheel-bench={argument}")));
    if options.only.is_empty() || options.only.iter().any(|artifact| artifact == "wheel") {
        // With the same environment, the wheel's build reuses the crates of the program's.
        if options.actions.iter().any(|action| action == "build") {
            driver.envs(rocksdb::environment(rocksdb::Purpose::Package));
        }
        if options.actions.iter().any(|action| action != "build") {
            driver.env("MYSQLD", system::ensure_mysql()?);
        }
    }
    if !options.only.is_empty() {
        driver.arg("--only").args(&options.only);
    }
    command::run(&mut driver)
}

/// The version for CI: builds all artifacts from a debug program, and runs their fast checks.
pub fn check(program: &Path) -> anyhow::Result<()> {
    let output = command::target_dir().join("packages-debug");
    command::run(driver(program, &output)?.args(["build", "check", "--short"]))?;
    // They are uncompressed, and several times as large as those of a release.
    Ok(std::fs::remove_dir_all(output)?)
}

fn build() -> anyhow::Result<PathBuf> {
    system::ensure_build_packages()?;
    let mut build = command::cargo();
    build.envs(rocksdb::environment(rocksdb::Purpose::Package));
    build.args(["rustc", "--profile", PROFILE, "--package", "tidewater", "--bin", "tidewater"]);
    command::run(build.args(["--features", "manuals", "--"]).args(LINK_TIME_INLINING))?;
    Ok(command::target_dir().join(PROFILE).join("tidewater"))
}

fn driver(program: &Path, output: &Path) -> anyhow::Result<Command> {
    let mut driver = replication::module_command("dist", program)?;
    driver.env("CARGO_TARGET_DIR", absolute(command::target_dir())?);
    driver.arg("--output").arg(output).arg("--tools").arg(command::target_dir().join("package-tools"));
    Ok(driver)
}
