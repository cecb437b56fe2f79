//! `cargo xtask applications`: real applications, each installed from its registry, put to work on a fresh server, and
//! asked for its data after that was killed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use clap::Args;

use crate::bench::Server;
use crate::{command, system};

/// Each has a script of its name.
const APPLICATIONS: [&str; 13] = [
    "directus",
    "django",
    "flowable",
    "gitea",
    "mediawiki",
    "mlflow",
    "optuna",
    "powerdns",
    "redmine",
    "sqlalchemy",
    "tidb_vector_client",
    "wagtail",
    "wordpress",
];
/// What the manuals of applications have their users do.
const SETUP: &str = "CREATE DATABASE app COLLATE utf8mb4_0900_ai_ci; CREATE USER app IDENTIFIED BY 'secret';
    GRANT ALL ON app.* TO app";

/// What to run.
#[derive(Args)]
pub struct Options {
    /// These in place of all.
    #[arg(value_parser = APPLICATIONS)]
    names: Vec<String>,
    /// A program to check in place of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
}

/// Prints a line for each application.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_bench_packages()?;
    let program = command::release_program(options.program.as_deref())?;
    let mut failed = Vec::new();
    for name in APPLICATIONS
        .into_iter()
        .filter(|name| options.names.is_empty() || options.names.iter().any(|own| own == name))
    {
        match check(name, &program) {
            Ok(()) => println!("{name}: ok"),
            Err(error) => {
                println!("{name}: FAILED: {error:#}");
                failed.push(name);
            }
        }
    }
    anyhow::ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

fn check(name: &str, program: &Path) -> anyhow::Result<()> {
    let scripts = command::workspace_root().join("apps/tidewater/tests/applications");
    let home = command::target_dir().join("applications").join(name);
    let (work, log_path) = (home.join("work"), home.join("log"));
    if work.exists() {
        std::fs::remove_dir_all(&work)?;
    }
    std::fs::create_dir_all(&work)?;
    // Django refuses older versions of MySQL.
    let options: &[&str] = if name == "django" { &["--server-version", "8.4.0"] } else { &[] };
    let (mut server, log) = (Server::tidewater_with(program, options)?, std::fs::File::create(&log_path)?);
    server.sql("", SETUP)?;
    for step in ["install", "work", "verify"] {
        if step == "verify" {
            server.restart()?;
        }
        let mut script = Command::new("bash");
        script.arg(scripts.join("step")).arg(scripts.join(format!("{name}.sh"))).arg(step).current_dir(&work);
        script.env("PORT", server.port.to_string()).env("PREFIX", home.join("installed"));
        command::run(script.stdout(log.try_clone()?).stderr(log.try_clone()?))
            .with_context(|| format!("see {}", log_path.display()))?;
    }
    Ok(())
}
