//! `cargo xtask dashboard`: builds, checks and tests the dashboard's pages through the npm scripts of its `web` folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Args, ValueEnum};

use crate::{command, system};

/// Options of `cargo xtask dashboard`.
#[derive(Args)]
pub struct Options {
    /// What to do.
    action: Action,
    /// The server for `test` and `screenshot`. The default is a new release build.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// Regenerate crates/dashboard/assets from the TypeScript sources.
    Build,
    /// Check formatting, types and lints, and that the assets match the sources.
    Check,
    /// Run the browser tests.
    Test,
    /// Regenerate docs/images/dashboard.png from `tidewater demo`.
    Screenshot,
}

/// Runs the chosen action.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let program = || command::release_program(options.program.as_deref());
    match options.action {
        Action::Build => command::run(&mut script("build")?),
        Action::Check => check(),
        Action::Test => test(&program()?),
        Action::Screenshot => run_in_browser("screenshot", &program()?),
    }
}

/// Checks the sources, and that the committed assets were built from them.
pub fn check() -> anyhow::Result<()> {
    command::run(&mut script("check")?)
}

/// Runs the browser tests against `program`, a build of `tidewater`.
pub fn test(program: &Path) -> anyhow::Result<()> {
    run_in_browser("test", program)
}

fn run_in_browser(name: &str, program: &Path) -> anyhow::Result<()> {
    if std::env::var_os("CHROMIUM").is_none() {
        system::ensure_browser_packages()?;
    }
    command::run(script(name)?.env("TIDEWATER_PROGRAM", std::path::absolute(program)?))
}

/// Returns the command for an npm script, after installing the locked packages if they have changed.
fn script(name: &str) -> anyhow::Result<Command> {
    system::ensure_node()?;
    let web = command::workspace_root().join("crates/dashboard/web");
    let npm = |arguments: &[&str]| {
        let mut command = Command::new("npm");
        command.args(arguments).current_dir(&web);
        command
    };
    let lock = std::fs::read(web.join("package-lock.json"))?;
    let stamp = web.join("node_modules/.installed-lock.json");
    if !std::fs::read(&stamp).is_ok_and(|installed| installed == lock) {
        command::run(&mut npm(&["ci", "--include=dev", "--prefer-offline"]))?;
        std::fs::write(stamp, lock)?;
    }
    Ok(npm(&["run", name]))
}
