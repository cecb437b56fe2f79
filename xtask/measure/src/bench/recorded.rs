//! Page views that are recorded from WordPress and Django, beside MariaDB and MySQL.

use std::path::Path;
use std::process::Command;

use super::Options;
use super::operators::python_with_peers;
use crate::{command, system};

/// Runs `recorded/replay.py`, which starts the servers itself so that it can keep their data.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let Options { seconds, turns, clients, script_options, .. } = options;
    let mut python = Command::new(python_with_peers()?);
    python.arg("-Bu").arg(command::workspace_root().join("xtask/measure/src/bench/recorded/replay.py"));
    python.arg("--program").arg(program).arg("--mysql").arg(system::ensure_mysql()?);
    python.args([format!("--seconds={seconds}"), format!("--turns={turns}")]);
    if !clients.is_empty() {
        python.arg("--clients").arg(clients.iter().map(u32::to_string).collect::<Vec<_>>().join(","));
    }
    command::run(python.args(script_options))
}
