//! Benchmarks of columnar replicas and MPP. They are written in Python, in which DuckDB needs no build.

use std::path::Path;
use std::process::Command;

use super::Options;
use super::operators::python_with_peers;
use crate::command;

/// Runs the benchmark of this name from `analytics/main.py`.
pub fn run(name: &str, options: &Options, program: &Path) -> anyhow::Result<()> {
    let Options { scale, seconds, turns, tables, rows, clients, script_options, .. } = options;
    let mut python = Command::new(python_with_peers()?);
    python.arg("-Bu").arg(command::workspace_root().join("xtask/measure/src/bench/analytics/main.py"));
    python.args([name, "--program"]).arg(program).arg("--generator").arg(std::env::current_exe()?);
    python.arg(format!("--scale={scale}"));
    for (option, value) in [("seconds", seconds), ("turns", turns), ("tables", tables), ("rows", rows)] {
        python.arg(format!("--{option}={value}"));
    }
    if !clients.is_empty() {
        python.arg("--clients").arg(clients.iter().map(u32::to_string).collect::<Vec<_>>().join(","));
    }
    command::run(python.args(script_options))
}
