//! Single operators beside DuckDB and DataFusion, which come as Python wheels.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command;

/// Runs the executor's example, then the peers on its data. `program` is the example if it is built already.
pub fn run(program: Option<&Path>) -> anyhow::Result<()> {
    let folder = command::target_dir().join("bench-operators");
    std::fs::create_dir_all(&folder)?;
    let mut ours = program.map_or_else(command::cargo, Command::new);
    if program.is_none() {
        ours.args(["run", "--release", "--package", "tidewater-executor", "--example", "in_memory", "--"]);
    }
    std::fs::write(folder.join("times.tsv"), command::output(ours.arg(&folder))?)?;
    let script = command::workspace_root().join("xtask/measure/src/bench/operators.py");
    command::run(Command::new(python_with_peers()?).arg(script).arg(&folder))
}

/// A Python that has DuckDB, DataFusion, Arrow and clients of MySQL and PostgreSQL, in the target folder.
pub fn python_with_peers() -> anyhow::Result<PathBuf> {
    let folder = command::target_dir().join("python-peers");
    let python = folder.join("bin/python");
    if !python.exists() {
        command::run(Command::new("python3").args(["-m", "venv"]).arg(&folder))?;
    }
    command::output(Command::new(&python).args([
        "-m",
        "pip",
        "install",
        "duckdb",
        "datafusion",
        "numpy",
        "pyarrow",
        "pymysql",
        "psycopg[binary]",
    ]))?;
    Ok(python)
}
