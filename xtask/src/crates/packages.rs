//! The publishable crates of a workspace, and the files of their packages.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};
use serde_json::Value;

use crate::command;

/// A workspace, and the directory that receives its packages.
pub struct Workspace {
    pub root: PathBuf,
    pub work: PathBuf,
    /// Additional variables for Cargo.
    pub environment: Vec<(&'static str, OsString)>,
}

pub struct Package {
    pub name: String,
    pub version: String,
    pub archive: PathBuf,
    /// The unpacked archive.
    pub directory: PathBuf,
}

impl Workspace {
    /// Returns this repository, with a subdirectory of the target directory for `task`.
    pub fn ours(task: &str) -> anyhow::Result<Self> {
        let work = std::path::absolute(command::target_dir().join(task))?;
        Ok(Self { root: command::workspace_root(), work, environment: Vec::new() })
    }

    pub fn cargo(&self) -> Command {
        let mut cargo = command::cargo();
        cargo.current_dir(&self.root).env("CARGO_TARGET_DIR", &self.work).envs(self.environment.clone());
        cargo
    }

    /// Packages and unpacks the publishable crates, and returns each after those that it depends on.
    pub fn package(&self, options: &[&str]) -> anyhow::Result<Vec<Package>> {
        let metadata = command::output(self.cargo().args(["metadata", "--format-version=1", "--no-deps"]))?;
        let order = publication_order(&serde_json::from_str(&metadata)?)?;
        eprintln!("Packaging {} crates", order.len());
        let selection = order.iter().map(|(name, _)| format!("--package={name}"));
        command::output(
            self.cargo().args(["package", "--no-verify", "--quiet"]).args(options).args(selection),
        )?;
        let unpacked = |(name, version): (String, String)| {
            let archive = self.work.join(format!("package/{name}-{version}.crate"));
            let directory = self.work.join("unpacked").join(&name);
            unpack(&archive, &directory)?;
            Ok(Package { name, version, archive, directory })
        };
        order.into_iter().map(unpacked).collect()
    }
}

/// Returns names and versions. A development dependency counts if it has a version, since only then is it published.
fn publication_order(metadata: &Value) -> anyhow::Result<Vec<(String, String)>> {
    fn text<'a>(value: &'a Value, key: &str) -> &'a str {
        value[key].as_str().unwrap_or_default()
    }
    let mut waiting = BTreeMap::new();
    for package in metadata["packages"].as_array().context("Cargo listed no packages")? {
        if package["publish"].is_null() {
            let dependencies = package["dependencies"].as_array().into_iter().flatten();
            let ours = dependencies
                .filter(|one| one["path"].is_string() && (one["kind"] != "dev" || one["req"] != "*"));
            let needs: BTreeSet<_> = ours.map(|one| text(one, "name")).collect();
            waiting.insert(text(package, "name"), (text(package, "version"), needs));
        }
    }
    let mut order = Vec::new();
    while let Some((&name, &(version, _))) = waiting.iter().find(|(_, (_, needs))| needs.is_empty()) {
        order.push((name.to_owned(), version.to_owned()));
        waiting.remove(name);
        for (_, needs) in waiting.values_mut() {
            needs.remove(name);
        }
    }
    if !waiting.is_empty() {
        let lines: Vec<_> =
            waiting.iter().map(|(name, (_, needs))| format!("  {name} needs {needs:?}")).collect();
        bail!(
            "these crates depend on each other or on an unpublished crate; give a development dependency only a path \
             to leave it out of the package:\n{}",
            lines.join("\n")
        );
    }
    Ok(order)
}

/// Gives `directory` the contents of an archive, except for the files that change with every commit. Unchanged files
/// keep their modification times, so that Cargo does not rebuild them.
pub fn unpack(archive: &Path, directory: &Path) -> anyhow::Result<()> {
    let staged = directory.with_extension("new");
    remove(&staged)?;
    fs::create_dir_all(&staged)?;
    fs::create_dir_all(directory)?;
    command::output(
        Command::new("tar").arg("-xzf").arg(archive).arg("--strip-components=1").arg("-C").arg(&staged),
    )?;
    let (old, mut new) = (files(directory)?, files(&staged)?);
    new.retain(|path, _| ![".cargo_vcs_info.json", "Cargo.lock"].map(Path::new).contains(&path.as_path()));
    for path in old.keys().filter(|path| !new.contains_key(*path)) {
        fs::remove_file(directory.join(path))?;
    }
    for (path, bytes) in new.iter().filter(|(path, bytes)| old.get(*path) != Some(bytes)) {
        let file = directory.join(path);
        fs::create_dir_all(file.parent().unwrap_or(directory))?;
        fs::write(file, bytes)?;
    }
    remove(&staged)
}

/// Removes a directory if it exists.
pub fn remove(directory: &Path) -> anyhow::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}

/// Reads all files below a directory, by their relative paths.
pub fn files(directory: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(next) = pending.pop() {
        for entry in fs::read_dir(next)? {
            let path = entry?.path();
            if path.is_dir() {
                pending.push(path);
            } else {
                files.insert(path.strip_prefix(directory)?.to_owned(), fs::read(&path)?);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_development_dependency_without_a_version_may_point_upward() {
        let order = |requirement: &str| {
            let (low, high) = (
                json!({"name": "low", "path": "", "req": "^1"}),
                json!({"name": "high", "path": "", "kind": "dev", "req": requirement}),
            );
            publication_order(&json!({"packages": [
                {"name": "high", "version": "2.0.0", "dependencies": [low, {"name": "serde", "req": "^1"}]},
                {"name": "low", "version": "1.0.0", "dependencies": [high]},
                {"name": "private", "publish": []},
            ]}))
        };
        assert_eq!(order("*").unwrap(), [("low".into(), "1.0.0".into()), ("high".into(), "2.0.0".into())]);
        assert!(order("^2").unwrap_err().to_string().contains(r#"low needs {"high"}"#));
    }
}
