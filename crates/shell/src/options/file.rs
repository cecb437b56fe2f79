//! Reads option files by the rules of MySQL.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const INCLUDE_DEPTH_MAX: usize = 10;
const FILES_MAX: usize = 1000;
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A file and those that it includes.
#[derive(Default)]
pub(super) struct OptionFile {
    pub entries: Vec<Entry>,
    /// Syntax errors. They quote no text, which may be a password.
    pub errors: Vec<String>,
    /// Files that were skipped, and why.
    pub warnings: Vec<String>,
    file_count: usize,
}

pub(super) struct Entry {
    /// In lower case.
    pub group: String,
    pub name: String,
    pub value: Option<String>,
    pub place: String,
}

impl OptionFile {
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut file = Self::default();
        file.add(path, 0)?;
        Ok(file)
    }

    fn add(&mut self, path: &Path, depth: usize) -> io::Result<()> {
        let (file, mut bytes) = (File::open(path)?, Vec::new());
        let metadata = file.metadata()?;
        if metadata.is_file() && metadata.permissions().mode() & 0o002 != 0 {
            self.warnings.push(format!("ignoring {}, because every user can write to it", path.display()));
            return Ok(());
        }
        self.file_count += 1;
        if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other("the file is larger than 1 MiB"));
        }
        let (text, mut group) = (String::from_utf8_lossy(&bytes), None);
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim_ascii)) {
            let place = format!("{}, line {number}", path.display());
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            } else if let Some(directive) = line.strip_prefix('!') {
                if let Err(error) = self.include(directive.trim_ascii(), depth + 1) {
                    self.warnings.push(format!("{place}: cannot include: {error}"));
                }
            } else if let Some(rest) = line.strip_prefix('[') {
                group = rest.split_once(']').map(|(name, _)| name.trim_ascii_end().to_lowercase());
                if group.is_none() {
                    self.errors.push(format!("{place}: the name of the group must end with ]"));
                }
            } else if let Some(group) = group.clone() {
                let line = without_comment(line);
                let (name, value) =
                    line.split_once('=').map_or((line, None), |(name, rest)| (name, Some(rest)));
                let (name, value) =
                    (name.trim_ascii().to_owned(), value.map(|text| unescape(text.trim_ascii())));
                self.entries.push(Entry { group, name, value, place });
            } else {
                self.errors.push(format!("{place}: an option must follow a group, such as [client]"));
            }
        }
        Ok(())
    }

    fn include(&mut self, directive: &str, depth: usize) -> io::Result<()> {
        if depth > INCLUDE_DEPTH_MAX || self.file_count >= FILES_MAX {
            return Err(io::Error::other("too many nested files"));
        }
        match directive.split_once([' ', '\t']) {
            Some(("include", path)) => self.add(Path::new(path.trim_ascii()), depth),
            Some(("includedir", folder)) => {
                let entries = std::fs::read_dir(folder.trim_ascii())?.map(|entry| Ok(entry?.path()));
                let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
                paths.retain(|path| path.extension().is_some_and(|extension| extension == "cnf"));
                paths.sort();
                // An unreadable file does not hide the later ones.
                Vec::from_iter(paths.iter().map(|path| self.add(path, depth))).into_iter().collect()
            }
            _ => Err(io::Error::other("expected !include FILE or !includedir DIRECTORY")),
        }
    }
}

fn without_comment(line: &str) -> &str {
    let (mut quote, mut is_escaped) = (None, false);
    for (index, character) in line.char_indices() {
        match (character, quote) {
            ('#', None) => return &line[..index],
            ('\'' | '"', None) => quote = Some(character),
            (_, Some(open)) if open == character && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && character == '\\' && !is_escaped;
    }
    line
}

fn unescape(value: &str) -> String {
    let inner = ['\'', '"'].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    let (mut characters, mut text) = (inner.unwrap_or(value).chars(), String::new());
    while let Some(character) = characters.next() {
        match if character == '\\' { characters.next() } else { None } {
            None => text.push(character),
            Some('n') => text.push('\n'),
            Some('t') => text.push('\t'),
            Some('r') => text.push('\r'),
            Some('b') => text.push('\x08'),
            Some('s') => text.push(' '),
            Some(escaped @ ('\'' | '"' | '\\')) => text.push(escaped),
            Some(other) => text.extend(['\\', other]),
        }
    }
    text
}
