//! The queries of TPC-DS: DuckDB's answers, and its times.

use std::path::Path;
use std::process::Command;

use super::operators::python_with_peers;
use super::{Options, Server};
use crate::command;

/// Starts a server, and leaves the rest to the script beside this file.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let server = Server::tidewater(program)?;
    let script = command::workspace_root().join("xtask/measure/src/bench/tpcds.py");
    let arguments = [server.port.to_string(), options.scale.to_string()];
    command::run(Command::new(python_with_peers()?).arg(script).args(arguments))
}
