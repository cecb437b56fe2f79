//! Files that nobody wrote: archives and programs that were committed with a `git add .` do not go away again.

use std::path::Path;
use std::process::Command;

/// How much of a file tells whether it is text.
const LOOK_BYTES: usize = 8192;

/// Folders whose files are data by right: what released versions stored, tables made from Unicode's, and the output of
/// `cargo xtask dashboard`, which ships so that the Rust build needs no Node.
const DATA: &[&str] = &[
    "apps/tidewater/tests/released/",
    "crates/types/src/charset/data/",
    "crates/types/src/collation/data/",
    "crates/dashboard/assets/",
    "docs/images/",
];

/// Reports committed files that are not text. A tree without git has none to report.
pub fn check(root: &Path) -> Vec<String> {
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(root).output();
    let Some(listed) = listed.ok().filter(|listed| listed.status.success()) else { return Vec::new() };
    let names = String::from_utf8_lossy(&listed.stdout).into_owned();
    let is_binary = |name: &&str| std::fs::read(root.join(name)).is_ok_and(|content| !is_text(&content));
    let is_data = |name: &&str| DATA.iter().any(|folder| name.starts_with(folder));
    let binaries = names.split('\0').filter(|name| !name.is_empty() && !is_data(name)).filter(is_binary);
    binaries.map(|name| format!("{name}: not a text; let a test or a task make it, or fetch it")).collect()
}

/// As git decides it: text has no zero bytes near its beginning.
fn is_text(content: &[u8]) -> bool {
    !content[..content.len().min(LOOK_BYTES)].contains(&0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archives_are_no_text() {
        assert!(is_text("größer als nichts\n".as_bytes()));
        assert!(is_text(b""));
        assert!(!is_text(b"PK\x03\x04\x14\x00\x00\x00"));
    }
}
