//! `cargo xtask api`: checks with cargo-semver-checks that programs written against a release still compile.
//!
//! The tool would build the dependencies once for each crate. Instead, rustdoc describes the whole workspace in one
//! run, and the tool compares these descriptions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;

use crate::{command, system};

/// A comparison with one release shows neither what that release broke, nor the loss of what a later one added.
const RELEASES: [&str; 2] = ["e2b79c0d", "d791e65a"];
/// It must support the rustdoc JSON format of the installed compiler.
const CHECKER_VERSION: &str = "0.51.0";
/// The checker's manifest fully optimises 300 dependencies even in a debug build, which takes longer than many runs do.
const CHECKER_PROFILE: [&str; 4] =
    ["'*'.opt-level=0", "'*'.debug-assertions=false", "pest.opt-level=1", "async-graphql-parser.opt-level=1"];
const RUSTDOC_FLAGS: &str =
    "--output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// What to compare the working tree with.
#[derive(Args)]
pub struct Options {
    /// A released commit. Repeat the option to compare with several.
    #[arg(long = "release", value_name = "COMMIT", default_values = RELEASES)]
    releases: Vec<String>,
}

/// Fails if a released crate is missing or incompatible, or has changed without a new version and changelog entry.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_build_packages()?;
    let resolve = |release: &String| {
        git(&["rev-parse", "--verify", "--end-of-options", &format!("{release}^{{commit}}")])
    };
    let commits = options.releases.iter().map(resolve).collect::<anyhow::Result<Vec<_>>>()?;
    let work = std::path::absolute(command::target_dir().join("api"))?;
    let checker = install_checker(&work)?;
    let current = work.join("current");
    describe(&mut command::cargo(), &work, &current)?;

    let mut findings = Vec::new();
    for (release, commit) in options.releases.iter().zip(&commits) {
        let found = compare(&checker, commit, &describe_release(&work, commit)?, &current)?;
        findings.extend(found.iter().map(|finding| format!("compared with {release}: {finding}")));
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    println!("No incompatible change since {} was found.", options.releases.join(" or "));
    Ok(())
}

/// Returns what breaks the promises of one release. `released` and `current` are directories of descriptions.
fn compare(checker: &Path, commit: &str, released: &Path, current: &Path) -> anyhow::Result<Vec<String>> {
    let mut findings = Vec::new();
    for folder in git(&["ls-tree", "-d", "--name-only", commit, "crates/", "apps/"])?.lines() {
        let old = Package::parse(&git(&["show", &format!("{commit}:{folder}/Cargo.toml")])?)?;
        let path = command::workspace_root().join(folder);
        let manifest = fs::read_to_string(path.join("Cargo.toml"));
        let new =
            Package::parse(&manifest.with_context(|| format!("{folder} was released but is missing"))?)?;
        let has_changed = !git(&["diff", "--name-only", commit, "--", &format!("{folder}/src")])?.is_empty();
        let changelog = fs::read_to_string(path.join("CHANGELOG.md")).unwrap_or_default();
        if has_changed && !new.announces_change(&old, &changelog) {
            findings.push(format!("{folder}: changed without a new version and an entry in CHANGELOG.md"));
        }
        let file = format!("{}.json", old.library);
        let mut check = Command::new(checker);
        // Compatibility is promised whatever the version numbers would allow.
        check.args(["semver-checks", "--release-type", "minor"]);
        check
            .arg("--baseline-rustdoc")
            .arg(released.join(&file))
            .arg("--current-rustdoc")
            .arg(current.join(&file));
        if command::run(&mut check).is_err() {
            findings.push(format!("{folder}: the compatibility check failed; see its output above"));
        }
    }
    Ok(findings)
}

fn git(arguments: &[&str]) -> anyhow::Result<String> {
    let output = command::output(Command::new("git").current_dir(command::workspace_root()).args(arguments))?;
    Ok(output.trim().to_owned())
}

fn install_checker(work: &Path) -> anyhow::Result<PathBuf> {
    let root = work.join(format!("checker-{CHECKER_VERSION}"));
    let program = root.join("bin/cargo-semver-checks");
    if !program.exists() {
        let install = ["install", "cargo-semver-checks", "--locked", "--debug", "--version", CHECKER_VERSION];
        let mut cargo = command::cargo();
        cargo.env_remove("CARGO_TARGET_DIR").env("CARGO_PROFILE_DEV_DEBUG", "0");
        cargo.args(install).arg("--root").arg(&root);
        for setting in CHECKER_PROFILE {
            cargo.arg("--config").arg(format!("profile.dev.package.{setting}"));
        }
        command::run(&mut cargo)?;
    }
    Ok(program)
}

/// Returns the directory of a commit's descriptions, which are cached for each compiler version.
fn describe_release(work: &Path, commit: &str) -> anyhow::Result<PathBuf> {
    let version = command::output(command::cargo().arg("--version"))?;
    let descriptions = work.join(format!("{commit}-{}", version.split(' ').nth(1).unwrap_or_default()));
    if descriptions.exists() {
        return Ok(descriptions);
    }
    // Outside the workspace, whose `.cargo/config.toml` would otherwise apply a second time.
    let source = std::env::temp_dir().join(format!("tidewater-api-{}", std::process::id()));
    fs::create_dir(&source)?;
    git(&["archive", "--output", &source.join("source.tar").to_string_lossy(), commit])?;
    command::run(Command::new("tar").current_dir(&source).args(["-xmf", "source.tar"]))?;
    use_current_profiles(&source.join("Cargo.toml"))?;
    // With a wrapper, cargo caches the release's crates separately from ours even where the versions are equal.
    let described = describe(
        command::cargo().current_dir(&source).env("RUSTC_WORKSPACE_WRAPPER", "env"),
        work,
        &descriptions,
    );
    fs::remove_dir_all(source)?;
    described.map(|()| descriptions)
}

/// Lets the release share compiled dependencies with the working tree.
fn use_current_profiles(manifest: &Path) -> anyhow::Result<()> {
    let mut current: toml::Table =
        fs::read_to_string(command::workspace_root().join("Cargo.toml"))?.parse()?;
    let mut released: toml::Table = fs::read_to_string(manifest)?.parse()?;
    released.extend(current.remove_entry("profile"));
    Ok(fs::write(manifest, released.to_string())?)
}

fn describe(cargo: &mut Command, work: &Path, destination: &Path) -> anyhow::Result<()> {
    let target = work.join("target");
    cargo.args(["doc", "--workspace", "--lib", "--no-deps", "--target-dir"]).arg(&target);
    // JSON output is unstable; cargo-semver-checks enables it in the same way.
    cargo.env("RUSTDOC", command::wrapper("rustdoc-unstable")).env("RUSTDOCFLAGS", RUSTDOC_FLAGS);
    // Nothing is linked, so any directory serves to keep the build script from compiling RocksDB.
    if std::env::var_os("ROCKSDB_LIB_DIR").is_none() {
        cargo.env("ROCKSDB_LIB_DIR", work);
    }
    command::run(cargo)?;
    if destination.exists() {
        fs::remove_dir_all(destination)?;
    }
    Ok(fs::rename(target.join("doc"), destination)?)
}

struct Package {
    library: String,
    version: String,
}

impl Package {
    fn parse(manifest: &str) -> anyhow::Result<Self> {
        let manifest: toml::Table = manifest.parse()?;
        let text = |section: &str, key: &str| manifest.get(section)?.get(key)?.as_str();
        let name = text("lib", "name").or(text("package", "name")).context("a package has no name")?;
        let version = text("package", "version").with_context(|| format!("{name} has no version"))?;
        Ok(Self { library: name.replace('-', "_"), version: version.to_owned() })
    }

    fn announces_change(&self, released: &Self, changelog: &str) -> bool {
        let is_heading = |line: &str| line.split_whitespace().take(2).eq(["##", &self.version]);
        self.version != released.version && changelog.lines().any(is_heading)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::{Options, Package, RELEASES};

    #[test]
    fn named_releases_replace_the_default_ones() {
        let releases = |line: &str| {
            let matches = Options::augment_args(clap::Command::new("api")).get_matches_from(line.split(' '));
            Options::from_arg_matches(&matches).unwrap().releases
        };
        assert_eq!(releases("api"), RELEASES);
        assert_eq!(releases("api --release 15e1fac"), ["15e1fac"]);
        assert_eq!(releases("api --release a --release b"), ["a", "b"]);
    }

    #[test]
    fn a_change_needs_a_new_version_and_its_heading() {
        let package =
            |version| Package::parse(&format!("[package]\nname = 'a-b'\nversion = '{version}'")).unwrap();
        let (old, new) = (package("0.1.0"), package("0.1.1"));
        assert!(new.announces_change(&old, "# Changelog\n\n## 0.1.1\n"));
        assert!(!new.announces_change(&old, "## 0.1.10\n## 0.1.0\n"));
        assert!(!old.announces_change(&old, "## 0.1.0\n"));
    }
}
