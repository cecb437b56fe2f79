//! The shell without the server: `cargo run --example client -- -P 4000`.

use clap::Parser;
use tidewater_shell::{Options, ShellError};

fn main() -> Result<(), ShellError> {
    tidewater_shell::run(&Options::parse())
}
