//! `cargo xtask fuzz-programs`: runs `xtask/programs`, which compares random stored procedures with MySQL.

use std::path::PathBuf;

use clap::Args;

use crate::replication;

/// Options of `cargo xtask fuzz-programs`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `--seed FIRST` and `--seeds COUNT`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    seeds: Vec<String>,
}

/// Installs MySQL and the driver if they are missing, and runs the comparison.
pub fn run(options: &Options) -> anyhow::Result<()> {
    replication::run_module("programs", options.program.as_deref(), &options.seeds)
}
