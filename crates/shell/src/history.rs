//! The history file: a version line, then one JSON string per entry, so that entries can span lines.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use tidewater_types::SqlMode;

const HEADER: &str = "# tidewater history 1\n";
const ENTRIES_MAX: usize = 1000;
const ENTRY_BYTES_MAX: usize = 16 << 10;

pub(crate) struct HistoryFile(PathBuf);

impl HistoryFile {
    /// `TIDEWATER_HISTORY`, or a file in the home directory. An empty variable disables the file.
    pub fn locate() -> Option<Self> {
        match std::env::var_os("TIDEWATER_HISTORY") {
            Some(path) => (!path.is_empty()).then(|| Self(path.into())),
            None => Some(Self(std::env::home_dir()?.join(".tidewater_history"))),
        }
    }

    /// Returns the newest entries and removes the others.
    pub fn load(&self) -> io::Result<Vec<String>> {
        let text = io::read_to_string(self.open()?)?;
        if !text.is_empty() && !text.starts_with(HEADER) {
            return Err(io::Error::other(format!("{} has an unknown format", self.0.display())));
        }
        let lines: Vec<_> = text.split_inclusive('\n').skip(1).collect();
        let kept = &lines[lines.len().saturating_sub(ENTRIES_MAX)..];
        if text.is_empty() || kept.len() < lines.len() {
            std::fs::write(&self.0, HEADER.to_owned() + &kept.concat())?;
        }
        Ok(kept.iter().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }

    /// One write per entry lets concurrent shells share the file.
    pub fn append(&self, entry: &str) -> io::Result<()> {
        self.open()?.write_all(format!("{}\n", serde_json::Value::from(entry)).as_bytes())
    }

    fn open(&self) -> io::Result<std::fs::File> {
        OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(&self.0)
    }
}

/// Whether an entry may be remembered.
pub(crate) fn is_recordable(entry: &str) -> bool {
    (1..=ENTRY_BYTES_MAX).contains(&entry.len()) && !may_contain_password(entry)
}

/// The words also catch statements with syntax errors, and commands of the operating system.
pub(crate) fn may_contain_password(entry: &str) -> bool {
    let lower = entry.to_lowercase();
    let is_command = lower.starts_with(r"\!") || lower.starts_with("system");
    ["identified", "password", "mysql://", "mysql_pwd"].iter().any(|word| lower.contains(word))
        || (is_command && entry.contains(" -p"))
        || tidewater_parser::mask_passwords(entry, SqlMode::default()) != entry
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn passwords_are_not_recordable() {
        assert!(is_recordable("SELECT\n1;") && !is_recordable(r"\! mysqldump -psecret"));
        assert!(!is_recordable("CREATE USER a\nIdentified BY\n'b';") && !is_recordable("set password = 'b'"));
    }

    #[test]
    fn the_file_is_private_and_keeps_the_newest_entries() {
        let folder = tempfile::tempdir().unwrap();
        let file = HistoryFile(folder.path().join("history"));
        assert!(file.load().unwrap().is_empty());
        (0..=ENTRIES_MAX).for_each(|number| file.append(&format!("SELECT\n{number}")).unwrap());
        assert_eq!(file.load().unwrap()[0], "SELECT\n1");
        assert_eq!(std::fs::read_to_string(&file.0).unwrap().lines().count(), 1 + ENTRIES_MAX);
        assert_eq!(file.0.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}
