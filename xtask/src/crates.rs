//! `cargo xtask crates`: packages the crates, and runs the programs of `xtask/consumers` against the packages alone.

pub mod inspect;
pub mod outside;
pub mod packages;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::Context;

use crate::{command, system};
use outside::Outside;
use packages::{Package, Workspace};

/// Options of `cargo package`. Resolving a lock file for each crate takes most of its time.
pub const WITHOUT_LOCK_FILES: &[&str] = &["--allow-dirty", "--exclude-lockfile"];

/// What to run.
#[derive(clap::Args)]
pub struct Options {
    /// Only inspect the packages and resolve the dependencies of the programs, as CI does.
    #[arg(long)]
    short: bool,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    if options.short {
        return check();
    }
    system::ensure_build_packages()?;
    let (outside, programs) = prepare(&["--allow-dirty"])?;
    command::run(outside.cargo("build").args(["--workspace", "--keep-going"]))?;
    for program in &programs {
        let data = outside.target_directory().join("data");
        packages::remove(&data)?;
        fs::create_dir(&data)?;
        command::run(Command::new(outside.target_directory().join("debug").join(program)).current_dir(data))?;
    }
    // That build has the features of all programs, which would hide one that a crate forgets to request.
    let shared = features(&outside, "--workspace")?;
    for program in &programs {
        let selection = format!("--package={program}");
        if !features(&outside, &selection)?.is_subset(&shared) {
            command::run(outside.cargo("check").args([&selection, "--keep-going"]))?;
        }
    }
    println!("{} programs were built from the packages and passed.", programs.len());
    Ok(())
}

/// The part for CI, which compiles nothing.
pub fn check() -> anyhow::Result<()> {
    prepare(WITHOUT_LOCK_FILES).map(drop)
}

/// Returns the workspace of the programs, and their names.
fn prepare(package_options: &[&str]) -> anyhow::Result<(Outside, Vec<String>)> {
    let workspace = Workspace::ours("crates")?;
    let packages = workspace.package(package_options)?;
    inspect::all(&packages)?;
    report_sizes(&packages)?;
    let programs = write_programs(&workspace)?;
    let members = programs.iter().map(|name| format!("programs/{name}")).collect();
    Ok((Outside::create(&workspace, &packages, members, &[&command::host()?])?, programs))
}

fn report_sizes(packages: &[Package]) -> anyhow::Result<()> {
    let sizes = packages.iter().map(|package| Ok((package.archive.metadata()?.len() >> 10, &package.name)));
    let sizes = sizes.collect::<anyhow::Result<Vec<_>>>()?;
    let (largest, name) = sizes.iter().max().context("there are no packages")?;
    let total: u64 = sizes.iter().map(|(size, _)| size).sum();
    println!("{} packages take {total} KiB; the largest, {name}, takes {largest} KiB.", sizes.len());
    Ok(())
}

fn write_programs(workspace: &Workspace) -> anyhow::Result<Vec<String>> {
    let sources = workspace.root.join("xtask/consumers");
    let programs: toml::Table = fs::read_to_string(sources.join("dependencies.toml"))?.parse()?;
    let mut names = Vec::new();
    for (subject, dependencies) in programs {
        let name = format!("use-{subject}");
        let directory = workspace.work.join("programs").join(&name);
        fs::create_dir_all(directory.join("src"))?;
        fs::copy(sources.join(format!("{subject}.rs")), directory.join("src/main.rs"))?;
        let dependencies = toml::Table::from_iter([("dependencies".to_owned(), dependencies)]);
        let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n\n{dependencies}");
        fs::write(directory.join("Cargo.toml"), manifest)?;
        names.push(name);
    }
    Ok(names)
}

/// Returns one line for each library of a build, with its features.
fn features(outside: &Outside, selection: &str) -> anyhow::Result<BTreeSet<String>> {
    let options = ["--edges=normal,no-proc-macro", "--prefix=none", "--format={p} {f}", selection];
    let tree = command::output(outside.cargo("tree").args(options))?;
    Ok(tree.lines().map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect())
}
