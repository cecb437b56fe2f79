//! `cargo xtask python`: checks the format, lints and types of the Python package and scripts.

use std::process::Command;

use crate::{command, system};

/// Pinned, because new releases add checks.
const TOOLS: [&str; 2] = ["ruff==0.17.8", "mypy==2.5.0"];
/// The dialect and the pytest plugin are checked against the types of these.
const LIBRARIES: [&str; 2] = ["sqlalchemy==2.1.10", "pytest==9.2.0"];

/// Runs Ruff and mypy, from a virtual environment in the target directory.
pub fn check() -> anyhow::Result<()> {
    let environment = command::target_dir().join("python-lint");
    if !environment.join("bin/pip").exists() {
        system::ensure_python()?;
        command::run(Command::new("python3").args(["-m", "venv"]).arg(&environment))?;
    }
    let tool = |name: &str| {
        let mut tool = Command::new(environment.join("bin").join(name));
        tool.current_dir(command::workspace_root());
        tool
    };
    command::run(
        tool("pip")
            .args(["install", "--quiet", "--disable-pip-version-check", "--no-compile"])
            .args(TOOLS)
            .args(LIBRARIES),
    )?;
    command::run(tool("ruff").args(["format", "--check"]))?;
    command::run(tool("ruff").arg("check"))?;
    command::run(&mut tool("mypy"))?;
    let cache = std::path::absolute(command::target_dir().join("mypy-package"))?;
    command::run(
        tool("mypy").arg("--config-file=apps/tidewater-python/pyproject.toml").arg("--cache-dir").arg(cache),
    )
}
