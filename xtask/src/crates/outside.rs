//! A generated workspace in which the unpacked packages take the place of the registry's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use super::packages::{Package, Workspace};
use crate::command;

pub struct Outside {
    root: PathBuf,
}

impl Outside {
    /// `members` are relative to the work directory. Other dependencies have the versions of our lock file, and are
    /// downloaded for `targets`.
    pub fn create(
        workspace: &Workspace,
        packages: &[Package],
        members: Vec<String>,
        targets: &[&str],
    ) -> anyhow::Result<Self> {
        let mut patches = toml::Table::new();
        for Package { name, .. } in packages {
            let path = format!("unpacked/{name}");
            patches.insert(name.clone(), toml::toml! { path = path }.into());
        }
        let mut manifest = toml::toml! {
            [workspace]
            resolver = "3"
            members = members
            exclude = ["unpacked"]

            [profile.dev]
            debug = false
            incremental = false
        };
        manifest.insert(
            "patch".into(),
            toml::Table::from_iter([("crates-io".to_owned(), patches.into())]).into(),
        );
        fs::write(workspace.work.join("Cargo.toml"), manifest.to_string())?;
        fs::copy(workspace.root.join("Cargo.lock"), workspace.work.join("Cargo.lock"))?;
        let targets = targets.iter().map(|target| format!("--target={target}"));
        command::output(workspace.cargo().args(["fetch", "--locked"]).args(targets))?;

        let outside = Self { root: workspace.work.clone() };
        command::output(outside.cargo("update").arg("--workspace"))?;
        let lock: toml::Table = fs::read_to_string(outside.root.join("Cargo.lock"))?.parse()?;
        for locked in lock["package"].as_array().into_iter().flatten() {
            let is_ours = packages.iter().any(|package| locked["name"].as_str() == Some(&package.name));
            ensure!(
                !is_ours || locked.get("source").is_none(),
                "{} was taken from a registry",
                locked["name"]
            );
        }
        Ok(outside)
    }

    /// Returns a Cargo command without the repository's configuration, which Cargo finds from the current directory.
    pub fn cargo(&self, subcommand: &str) -> Command {
        let mut cargo = command::cargo();
        cargo.current_dir(Path::new("/")).env("CARGO_TARGET_DIR", self.target_directory());
        cargo.env_remove("RUSTFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
        cargo.args([subcommand, "--offline", "--manifest-path"]).arg(self.root.join("Cargo.toml"));
        cargo
    }

    pub fn target_directory(&self) -> PathBuf {
        self.root.join("build")
    }
}
