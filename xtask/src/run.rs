//! `cargo xtask run`: from a fresh checkout to a running server.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;

use crate::{command, rocksdb, system};

/// The Cargo profile of the default build.
pub const DEFAULT_PROFILE: &str = "quick";

/// Where the server listens and keeps its data; the defaults are those of `tidewater serve`.
#[derive(Args)]
pub struct Options {
    /// Folder of the data; made when missing.
    #[arg(long, default_value = "./tidewater-data")]
    data: String,
    /// Address to listen on.
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Port for MySQL clients.
    #[arg(long, default_value_t = 4000)]
    port: u16,
    /// Port for status and metrics over HTTP.
    #[arg(long, default_value_t = 10080)]
    status_port: u16,
    /// Build the program as it is released: some minutes more, for link-time optimisation.
    #[arg(long)]
    release_build: bool,
    /// More options of `tidewater serve`, after `--`.
    #[arg(last = true)]
    more: Vec<String>,
}

/// Installs what is missing, builds the program and becomes it.
pub fn run(options: Options) -> anyhow::Result<()> {
    let program = build(if options.release_build { "release" } else { DEFAULT_PROFILE })?;
    let mut server = Command::new(program);
    server.args(["serve", "--data", &options.data, "--host", &options.host]);
    server.args(["--port", &options.port.to_string(), "--status-port", &options.status_port.to_string()]);
    server.args(&options.more);
    // The server takes over this process, so that Ctrl-C and signals reach it and nothing else.
    let error = std::os::unix::process::CommandExt::exec(&mut server);
    Err(anyhow::Error::new(error).context("cannot start the built server"))
}

/// Installs what is missing, builds the program with a Cargo profile, and returns its path.
pub fn build(profile: &str) -> anyhow::Result<PathBuf> {
    system::ensure_build_packages()?;
    let is_release = profile == "release";
    let program = command::target_dir().join(profile).join("tidewater");
    if !program.exists() {
        explain_first_build(is_release);
    }
    let mut build = command::cargo();
    // A release is built as `cargo build --release` builds it, so that neither makes the other begin again.
    if !is_release {
        build.envs(rocksdb::environment(rocksdb::Purpose::Server));
        if accepts_shorter_pipeline() {
            build.env("RUSTC_WORKSPACE_WRAPPER", command::wrapper("quick")).envs(dependency_wrapper());
        } else {
            eprintln!("This compiler rejects the shorter list of LLVM passes, so the build takes longer.");
        }
    }
    command::run(build.args(["build", "--profile", profile, "--package", "tidewater"]))?;
    Ok(program)
}

/// The variable that gives dependencies the shorter pipeline too, unless the user has a wrapper, such as a cache.
pub fn dependency_wrapper() -> Option<(&'static str, PathBuf)> {
    let is_free =
        ["RUSTC_WRAPPER", "CARGO_BUILD_RUSTC_WRAPPER"].iter().all(|name| std::env::var_os(name).is_none());
    is_free.then(|| ("RUSTC_WRAPPER", command::wrapper("dependencies")))
}

/// The names of LLVM's passes may change with the version of Rust.
pub fn accepts_shorter_pipeline() -> bool {
    let mut probe = Command::new(command::wrapper("quick"));
    probe.arg(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    probe.args(["-C", "opt-level=2", "--crate-type=lib", "--emit=llvm-ir=-", "-"]);
    probe.stdin(Stdio::null()).output().is_ok_and(|output| output.status.success())
}

/// What a first build compiles, in its order: cargo names the packages, but not which of them take long.
fn explain_first_build(release: bool) {
    eprintln!(
        "The first build takes {} on two cores. It compiles",
        if release { "well over half an hour" } else { "13 minutes or more" }
    );
    eprintln!("  1. RocksDB and the libraries");
    eprintln!(
        "  2. Tidewater's own packages{}",
        if release { ", with link-time optimisation at the end" } else { "" }
    );
    eprintln!("Later builds compile what has changed only.");
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_compiler_accepts_the_passes_of_the_default_build() {
        assert!(super::accepts_shorter_pipeline(), "update xtask/wrappers/quick for this version of LLVM");
    }
}
