//! `cargo xtask tidy`: what a machine can see of our habits, a machine reports.

mod calls;
mod context_reads;
mod floors;
mod links;
mod strays;

use std::path::Path;

use anyhow::bail;

use crate::command;
use crate::sources;

/// Runs every check and lists all findings, each with its place and what to do.
pub fn run() -> anyhow::Result<()> {
    let root = command::workspace_root();
    let mut findings = Vec::new();
    findings.extend(floors::check(&root)?);
    findings.extend(crate_papers(&root)?);
    let sources = sources::rust_files(&root);
    findings.extend(calls::check(&sources));
    findings.extend(context_reads::check(&sources));
    findings.extend(links::check(&root)?);
    findings.extend(strays::check(&root));
    if findings.is_empty() {
        eprintln!("tidy: nothing to mend");
        return Ok(());
    }
    for finding in &findings {
        eprintln!("tidy: {finding}");
    }
    bail!("tidy found {} things to mend", findings.len())
}

/// What a registry shows of a package, and what its users need to find and use it.
const MANIFEST_KEYS: &[&str] = &["description", "readme", "keywords", "categories", "license"];

/// Every crate has a README, its licences, what a registry asks for, module docs on its `lib.rs`, and an example.
fn crate_papers(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut findings = Vec::new();
    for krate in floors::member_folders(root)? {
        let name = krate.strip_prefix(root).unwrap_or(&krate).display().to_string();
        if !krate.join("README.md").is_file() {
            findings.push(format!("{name}: no README.md; say what the crate is and show five lines of use"));
        }
        for licence in ["LICENSE-MIT", "LICENSE-APACHE"] {
            if !krate.join(licence).is_file() {
                findings.push(format!("{name}: no {licence}; link to the one at the root"));
            }
        }
        let manifest = std::fs::read_to_string(krate.join("Cargo.toml"))?;
        let has = |key: &str| manifest.lines().any(|line| line.starts_with(key));
        findings.extend(
            MANIFEST_KEYS.iter().filter(|key| !has(key)).map(|key| format!("{name}/Cargo.toml: no {key}")),
        );
        let lib = std::fs::read_to_string(krate.join("src/lib.rs")).unwrap_or_default();
        if !lib.starts_with("//!") {
            findings.push(format!("{name}/src/lib.rs: no module docs at the top"));
        }
        let has_example = std::fs::read_dir(krate.join("examples")).is_ok_and(|entries| entries.count() > 0);
        if !has_example {
            findings.push(format!("{name}: no program in examples/"));
        }
    }
    Ok(findings)
}
