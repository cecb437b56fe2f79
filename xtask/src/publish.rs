//! `cargo xtask publish`: uploads the crates that the registry lacks, each after its dependencies.
//!
//! The registry is the only record of progress, so the command can be interrupted and repeated at any time.

mod registry;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{bail, ensure};

use crate::crates::packages::{self, Package, Workspace};
use crate::crates::{WITHOUT_LOCK_FILES, inspect};
use registry::{Presence, Registry};

/// crates.io accepts one new crate every ten minutes. A rejected attempt does not count against that.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// Its longest limit is per day.
const WAIT_MAX: Duration = Duration::from_secs(25 * 3600);

/// What to do.
#[derive(clap::Args)]
pub struct Options {
    /// Upload the crates. This cannot be undone. Without it, the command only prints what it would upload.
    #[arg(long)]
    execute: bool,
    /// Rehearse on the sparse index at this URL, which replaces crates.io. Its token is read from
    /// CARGO_REGISTRIES_REHEARSAL_TOKEN.
    #[arg(long, value_name = "URL")]
    index: Option<String>,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    publish(&Workspace::ours("publish")?, options, &mut std::thread::park_timeout)
}

fn publish(workspace: &Workspace, options: &Options, pause: &mut dyn FnMut(Duration)) -> anyhow::Result<()> {
    let registry = Registry::open(options.index.as_deref(), &workspace.work)?;
    // Without `--allow-dirty`, uncommitted changes are refused now instead of after some uploads.
    let packages =
        workspace.package(if options.execute { &["--exclude-lockfile"] } else { WITHOUT_LOCK_FILES })?;
    inspect::all(&packages)?;
    let missing = plan(&registry, &packages)?;
    if !options.execute {
        println!(
            "{} of {} crates would be uploaded. Pass --execute to upload them.",
            missing.len(),
            packages.len()
        );
        return Ok(());
    }
    for (number, package) in missing.iter().enumerate() {
        println!("Uploading {} {} ({} of {})", package.name, package.version, number + 1, missing.len());
        upload(workspace, &registry, package, pause)?;
    }
    println!("The registry has all {} crates.", packages.len());
    Ok(())
}

/// Returns the packages to upload. Fails if a published version is not what its dependents were tested with.
fn plan<'a>(registry: &Registry, packages: &'a [Package]) -> anyhow::Result<Vec<&'a Package>> {
    let (mut missing, mut conflicts) = (Vec::new(), Vec::new());
    for package in packages {
        let title = format!("{} {}", package.name, package.version);
        match registry.find(package)? {
            presence @ (Presence::NewCrate | Presence::NewVersion) => {
                println!("{title}: new {}", if presence == Presence::NewCrate { "crate" } else { "version" });
                missing.push(package);
            }
            Presence::Yanked => conflicts.push(format!("{title} was yanked")),
            Presence::Published => {
                let (ours, theirs) =
                    (packages::files(&package.directory)?, packages::files(&registry.download(package)?)?);
                let differing: BTreeSet<_> = ours
                    .keys()
                    .chain(theirs.keys())
                    .filter(|path| ours.get(*path) != theirs.get(*path))
                    .collect();
                if differing.is_empty() {
                    println!("{title}: already published");
                } else {
                    conflicts.push(format!("{title} was published with different contents: {differing:?}"));
                }
            }
        }
    }
    ensure!(
        conflicts.is_empty(),
        "nothing was uploaded; these crates need a new version:\n{}",
        conflicts.join("\n")
    );
    Ok(missing)
}

fn upload(
    workspace: &Workspace,
    registry: &Registry,
    package: &Package,
    pause: &mut dyn FnMut(Duration),
) -> anyhow::Result<()> {
    let mut waited = Duration::ZERO;
    loop {
        // `cargo xtask crates` builds all packages at once; verifying each here would take hours.
        let mut cargo = workspace.cargo();
        cargo
            .args(["publish", "--no-verify", "--color=never", "--package", &package.name])
            .args(registry.cargo_options());
        let output = cargo.output()?;
        let messages = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            return Ok(());
        }
        // Cargo has no exit status for a rate limit, and does not retry.
        if !(messages.contains("status 429") || messages.contains("got 429")) || waited >= WAIT_MAX {
            bail!("cannot upload {}; repeat the command to resume:\n{messages}", package.name);
        }
        if waited.is_zero() {
            println!(
                "Waiting for the rate limit: {}",
                messages.trim().lines().last().unwrap_or_default().trim()
            );
        }
        let next = waited.clamp(PAUSE_MIN, PAUSE_MAX);
        pause(next);
        waited += next;
    }
}
