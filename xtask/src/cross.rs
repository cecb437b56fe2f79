//! `cargo xtask cross`: runs `cargo check` on the packaged program and library for other platforms.
//!
//! A check links nothing, so a stand-in replaces the C compilers and no SDK is needed. C and C++ are not checked.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::crates::WITHOUT_LOCK_FILES;
use crate::crates::outside::Outside;
use crate::crates::packages::Workspace;
use crate::{command, system};

const TARGETS: [&str; 2] = ["aarch64-unknown-linux-gnu", "aarch64-apple-darwin"];

/// What to check.
#[derive(clap::Args)]
pub struct Options {
    /// A target triple. May be repeated.
    #[arg(long = "target", value_name = "TRIPLE", default_values = TARGETS)]
    targets: Vec<String>,
}

pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_build_packages()?;
    let targets: Vec<_> = options.targets.iter().map(String::as_str).collect();
    let workspace = Workspace::ours("cross")?;
    let compiler = compiler_for(&targets, &workspace.work)?;
    let packages = workspace.package(WITHOUT_LOCK_FILES)?;
    let outside = Outside::create(&workspace, &packages, vec!["unpacked/tidewater".to_owned()], &targets)?;
    let mut failed = Vec::new();
    for target in &targets {
        let mut check = outside.cargo("check");
        check.args(["--package=tidewater", "--keep-going", "--target", target]).env("RUSTC", &compiler);
        let suffix = target.replace('-', "_");
        for tool in ["CC", "CXX", "AR"] {
            check.env(format!("{tool}_{suffix}"), command::wrapper("no-compiler"));
        }
        // bindgen has system headers only for this machine. RocksDB's C interface is the same on all 64-bit platforms.
        check.env(format!("BINDGEN_EXTRA_CLANG_ARGS_{suffix}"), format!("--target={}", command::host()?));
        if target.contains("-apple-") {
            check.env(format!("CXXFLAGS_{suffix}"), "-DHAVE_FULLFSYNC");
        }
        if command::run(&mut check).is_err() {
            failed.push(*target);
        }
    }
    ensure!(failed.is_empty(), "the check failed for {}", failed.join(" and "));
    let version = command::output(Command::new(compiler).arg("--version"))?;
    println!("The check passed for {} with {}.", targets.join(" and "), version.trim());
    Ok(())
}

/// Returns the current compiler if it has the targets. Otherwise installs our minimum Rust version from conda-forge.
fn compiler_for(targets: &[&str], work: &Path) -> anyhow::Result<PathBuf> {
    let has_targets =
        |sysroot: &Path| targets.iter().all(|target| sysroot.join("lib/rustlib").join(target).exists());
    let current = PathBuf::from(command::output(Command::new("rustc").arg("--print=sysroot"))?.trim());
    if has_targets(&current) {
        return Ok(current.join("bin/rustc"));
    }
    let version = format!("{}.0", env!("CARGO_PKG_RUST_VERSION"));
    let prefix = work.join(format!("rust-{version}"));
    if !has_targets(&prefix) {
        ensure!(
            command::exists("micromamba"),
            "a target is missing: run `rustup target add {}`",
            targets.join(" ")
        );
        let host = command::host()?;
        let libraries = targets
            .iter()
            .copied()
            .chain([host.as_str()])
            .map(|target| format!("rust-std-{target}={version}"));
        let mut create = Command::new("micromamba");
        create
            .args(["create", "-y", "--no-deps", "--override-channels", "-c", "conda-forge", "-p"])
            .arg(&prefix);
        command::output(create.arg(format!("rust={version}")).args(libraries))
            .context("cannot install the targets")?;
    }
    Ok(prefix.join("bin/rustc"))
}
