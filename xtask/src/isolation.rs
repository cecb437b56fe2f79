//! `cargo xtask isolation`: runs a check of `xtask/isolation`, which compares isolation levels with MySQL's.

use std::path::PathBuf;

use clap::Args;

use crate::replication;

/// Options of `cargo xtask isolation`.
#[derive(Args)]
pub struct Options {
    /// The `tidewater` program to test, instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// `hermitage CHECKOUT` or `patterns`; `patterns --help` lists the options.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    check: Vec<String>,
}

/// Installs MySQL and the driver if they are missing, and runs the check.
pub fn run(options: &Options) -> anyhow::Result<()> {
    replication::run_module("isolation", options.program.as_deref(), &options.check)
}
