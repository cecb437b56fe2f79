//! Finds what crates.io would reject in a package, and the files that a build of it would miss.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use anyhow::ensure;

use super::packages::{self, Package};

/// The limits of crates.io.
const ARCHIVE_BYTES_MAX: u64 = 10 << 20;
const LABELS_MAX: usize = 5;
const KEYWORD_BYTES_MAX: usize = 20;
/// The categories of crates.io that we use. It does not accept an invented one.
const CATEGORIES: &str = "command-line-utilities compression config cryptography data-structures database \
    database-implementations development-tools::profiling development-tools::testing encoding network-programming \
    parser-implementations science::geo web-programming::http-server";

pub fn all(packages: &[Package]) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for package in packages {
        let found = findings(package.archive.metadata()?.len(), &packages::files(&package.directory)?)?;
        lines.extend(found.iter().map(|finding| format!("{}: {finding}", package.name)));
    }
    ensure!(lines.is_empty(), "some packages cannot be published:\n{}", lines.join("\n"));
    Ok(())
}

fn findings(archive_bytes: u64, files: &BTreeMap<PathBuf, Vec<u8>>) -> anyhow::Result<Vec<String>> {
    let mut findings = Vec::new();
    if archive_bytes > ARCHIVE_BYTES_MAX {
        findings.push(format!("the archive has {archive_bytes} bytes; the limit is {ARCHIVE_BYTES_MAX}"));
    }
    for name in ["README.md", "LICENSE-MIT", "LICENSE-APACHE"] {
        if !files.contains_key(Path::new(name)) {
            findings.push(format!("{name} is missing"));
        }
    }
    let manifest: toml::Table = str::from_utf8(&files[Path::new("Cargo.toml")])?.parse()?;
    findings.extend(metadata_findings(&manifest["package"]));
    for (path, bytes) in files.iter().filter(|(path, _)| path.extension().is_some_and(|end| end == "rs")) {
        let source = str::from_utf8(bytes)?;
        if path == Path::new("build.rs") && source.contains("\"../") {
            findings.push("build.rs names a path outside the package".to_owned());
        }
        // Integration tests are not run from a package: their support crate is not published.
        for included in included_paths(source).filter(|_| !path.starts_with("tests")) {
            if !resolve(path, included).is_some_and(|file| files.contains_key(&file)) {
                findings.push(format!("{} includes {included}, which is not in the package", path.display()));
            }
        }
    }
    Ok(findings)
}

fn metadata_findings(package: &toml::Value) -> Vec<String> {
    let mut findings = Vec::new();
    for key in ["description", "license", "readme", "rust-version"] {
        if package.get(key).and_then(toml::Value::as_str).is_none_or(str::is_empty) {
            findings.push(format!("the manifest has no {key}"));
        }
    }
    for key in ["keywords", "categories"] {
        let labels = package.get(key).and_then(toml::Value::as_array).map_or(&[][..], Vec::as_slice);
        if labels.len() > LABELS_MAX {
            findings.push(format!("the manifest has more than {LABELS_MAX} {key}"));
        }
        let is_valid = |label: &&str| match key {
            "keywords" => is_keyword(label),
            _ => CATEGORIES.split_whitespace().any(|known| known == *label),
        };
        let invalid = labels.iter().filter_map(toml::Value::as_str).filter(|label| !is_valid(label));
        findings.extend(invalid.map(|label| format!("{label:?} is not valid in {key}")));
    }
    findings
}

fn is_keyword(word: &str) -> bool {
    word.len() <= KEYWORD_BYTES_MAX
        && word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-+".contains(letter))
}

fn included_paths(source: &str) -> impl Iterator<Item = &str> {
    let arguments = ["include!(", "include_str!(", "include_bytes!(", "#[path ="]
        .into_iter()
        .flat_map(|start| source.split(start).skip(1));
    arguments.filter_map(|rest| Some(rest.trim_start().strip_prefix('"')?.split_once('"')?.0))
}

/// Returns `None` if the path leaves the package.
fn resolve(source: &Path, included: &str) -> Option<PathBuf> {
    let mut path = source.parent()?.to_owned();
    for component in Path::new(included).components() {
        match component {
            Component::ParentDir => path.pop().then_some(())?,
            Component::CurDir => {}
            other => path.push(other),
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_of_a_package_is_reported() {
        let manifest = r#"package = { license = "MIT", readme = "README.md", rust-version = "1.90", keywords = ["sql", "a b"], categories = ["database", "sql"] }"#;
        let files = [
            ("Cargo.toml", manifest),
            ("README.md", ""),
            ("LICENSE-MIT", ""),
            ("build.rs", r#"compile("../proto")"#),
            (
                "src/lib.rs",
                r#"include_str!("../README.md"); include_str!("../../README.md"); include_bytes!( "a.bin")"#,
            ),
        ];
        let files = files.map(|(path, text)| (path.into(), text.into())).into();
        assert_eq!(
            findings(ARCHIVE_BYTES_MAX + 1, &files).unwrap(),
            [
                "the archive has 10485761 bytes; the limit is 10485760",
                "LICENSE-APACHE is missing",
                "the manifest has no description",
                "\"a b\" is not valid in keywords",
                "\"sql\" is not valid in categories",
                "build.rs names a path outside the package",
                "src/lib.rs includes ../../README.md, which is not in the package",
                "src/lib.rs includes a.bin, which is not in the package",
            ]
        );
    }
}
