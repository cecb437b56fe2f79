//! Reads the general and slow query logs of MySQL and MariaDB.
//!
//! Neither format quotes statements, so an entry extends to the next line that looks like the start of one. A string
//! that contains such a line yields malformed statements, which are not replayed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;

use super::tokens::unquote;
use crate::error::{MigrateError, Result, refuse};

const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// A log that was cut can start within a statement.
const LEADING_BYTES_MAX: usize = 64 << 20;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(super) struct Log {
    name: String,
    input: Box<dyn BufRead + Send>,
    /// The next line, with its line feed, or empty at the end. It is cut off beyond the limit of a statement.
    line: Vec<u8>,
    is_slow_log: bool,
    /// A slow log of MySQL names the database only if it differs from that of the previous entry.
    database: Option<String>,
}

pub(super) struct Entry {
    pub connection: u64,
    pub event: Event,
}

pub(super) enum Event {
    /// A session starts, with this default database.
    Reset(Option<String>),
    Quit,
    /// An attempt to change the default database.
    Use(String),
    /// A slow log also gives the default database.
    Query {
        text: Vec<u8>,
        database: Option<String>,
    },
    Oversized,
}

impl Log {
    /// Opens a log and finds its first entry.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let name = path.display().to_string();
        let input = open_input(path).map_err(|error| failure(&name, &error))?;
        let mut log = Self { name, input, line: Vec::new(), is_slow_log: false, database: None };
        let (mut skipped, mut has_banner) = (0, false);
        while skipped < LEADING_BYTES_MAX {
            log.advance()?;
            (log.is_slow_log, has_banner) = (is_slow_header(&log.line), has_banner || is_banner(&log.line));
            let is_empty_log = log.line.is_empty() && (has_banner || skipped == 0);
            if log.is_slow_log || general_header(&log.line).is_some() || is_empty_log {
                return Ok(log);
            }
            if log.line.is_empty() {
                break;
            }
            skipped += log.line.len();
        }
        refuse(format!("{} is not a general or slow query log of MySQL or MariaDB", log.name))
    }

    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>> {
        while !self.line.is_empty() {
            let entry = if self.is_slow_log { self.slow_entry()? } else { self.general_entry()? };
            if entry.is_some() {
                return Ok(entry);
            }
        }
        Ok(None)
    }

    fn general_entry(&mut self) -> Result<Option<Entry>> {
        let Some((connection, command, argument)) = general_header(&self.line) else {
            return self.advance().map(|()| None);
        };
        let (command, start) = (command.to_owned(), self.line.len() - argument.len());
        let Some(text) = self.text(start, |_, line| general_header(line).is_some())? else {
            return Ok(Some(Entry { connection, event: Event::Oversized }));
        };
        let event = match command.as_str() {
            // `Execute` has the text of a prepared statement with the values of its parameters.
            "Query" | "Execute" => Event::Query { text, database: None },
            "Init DB" => Event::Use(String::from_utf8_lossy(&text).into_owned()),
            "Connect" | "Change user" => match String::from_utf8_lossy(&text).split_once(" on ") {
                Some((_, rest)) => {
                    let database = rest.rsplit_once(" using ").map_or(rest, |(database, _)| database);
                    Event::Reset(Some(database.to_owned()).filter(|database| !database.is_empty()))
                }
                // Access was denied.
                None => Event::Quit,
            },
            "Quit" => Event::Quit,
            _ => return Ok(None),
        };
        Ok(Some(Entry { connection, event }))
    }

    fn slow_entry(&mut self) -> Result<Option<Entry>> {
        if !is_slow_header(&self.line) {
            return self.advance().map(|()| None);
        }
        let mut connection = 0;
        while self.line.starts_with(b"#") && !self.line.starts_with(b"# administrator command") {
            let line = String::from_utf8_lossy(&self.line);
            let id = field(&line, " Id:").or_else(|| field(&line, "# Thread_id:"));
            connection = id.and_then(|id| id.split_whitespace().next()?.parse().ok()).unwrap_or(connection);
            if let Some(rest) = field(&line, " Schema: ") {
                let name = rest.split("  ").next().unwrap_or(rest).trim_end();
                self.database = Some(name.to_owned()).filter(|name| !name.is_empty());
            }
            self.advance()?;
        }
        if let Some(name) =
            self.line.strip_prefix(b"use ").and_then(|it| it.trim_ascii_end().strip_suffix(b";"))
        {
            self.database = Some(unquote(name));
            self.advance()?;
        }
        if self.line.starts_with(b"SET ") && self.line.windows(10).any(|word| word == b"timestamp=") {
            self.advance()?;
        }
        let is_next = |previous: u8, line: &[u8]| previous == b';' && is_slow_header(line);
        let Some(mut text) = self.text(0, is_next)? else {
            return Ok(Some(Entry { connection, event: Event::Oversized }));
        };
        // An entry without its semicolon was cut off.
        if text.pop() != Some(b';') {
            return Ok(None);
        }
        let event = match text.strip_prefix(b"# administrator command: ") {
            Some(b"Quit") => Event::Quit,
            Some(b"Reset Connection" | b"Change user") => Event::Reset(self.database.clone()),
            Some(_) => return Ok(None),
            None => Event::Query { text, database: self.database.clone() },
        };
        Ok(Some(Entry { connection, event }))
    }

    /// Reads from an offset in the line up to the next entry, which `is_next` recognizes by the last byte of the
    /// previous line and its own first line. Returns `None` if the text is too long.
    fn text(&mut self, mut start: usize, is_next: impl Fn(u8, &[u8]) -> bool) -> Result<Option<Vec<u8>>> {
        let (mut text, mut is_too_long) = (Vec::new(), false);
        loop {
            is_too_long |= text.len() + self.line.len() > STATEMENT_BYTES_MAX;
            if !is_too_long {
                text.extend_from_slice(&self.line[start..]);
            }
            // The end of a line that was cut off is unknown.
            let is_cut = self.line.len() > STATEMENT_BYTES_MAX;
            let previous =
                if is_cut { b';' } else { self.line.trim_ascii_end().last().copied().unwrap_or(0) };
            start = 0;
            self.advance()?;
            if self.line.is_empty() || is_banner(&self.line) || is_next(previous, &self.line) {
                text.truncate(text.trim_ascii_end().len());
                return Ok((!is_too_long).then_some(text));
            }
        }
    }

    fn advance(&mut self) -> Result<()> {
        self.line.clear();
        let mut read = || {
            (&mut self.input).take(STATEMENT_BYTES_MAX as u64 + 1).read_until(b'\n', &mut self.line)?;
            if self.line.len() > STATEMENT_BYTES_MAX && !self.line.ends_with(b"\n") {
                self.input.skip_until(b'\n')?;
            }
            Ok(())
        };
        read().map_err(|error| failure(&self.name, &error))
    }
}

fn open_input(path: &Path) -> io::Result<Box<dyn BufRead + Send>> {
    let input: Box<dyn Read + Send> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        // The source may be appending the statements of this rehearsal to the log.
        Box::new(file.take(if metadata.is_file() { metadata.len() } else { u64::MAX }))
    };
    let mut input = BufReader::new(input);
    if input.fill_buf()?.starts_with(&GZIP_MAGIC) {
        return Ok(Box::new(BufReader::new(MultiGzDecoder::new(input))));
    }
    Ok(Box::new(input))
}

fn failure(name: &str, error: &io::Error) -> MigrateError {
    MigrateError::Refused(format!("cannot read {name}: {error}"))
}

/// Parses `TIME ID COMMAND<tab>ARGUMENT`. MariaDB writes two tabs instead of a time that it has written before.
fn general_header(line: &[u8]) -> Option<(u64, &str, &[u8])> {
    let time = match line {
        [b'\t', b'\t', ..] => 2,
        _ if fits(line, b"000000 ?0:00:00\t") => 16,
        _ if fits(line, b"0000-00-00T00:00:00.000000Z") => 27,
        _ if fits(line, b"0000-00-00T00:00:00.000000?00:00") => 32,
        _ => return None,
    };
    let rest = line[time..].trim_ascii_start();
    let end = rest.iter().take(48).position(|byte| *byte == b'\t')?;
    let (id, command) = str::from_utf8(&rest[..end]).ok()?.split_once(' ')?;
    let is_command = command.starts_with(|first: char| first.is_ascii_uppercase())
        && command.as_bytes().get(1).is_some_and(u8::is_ascii_lowercase)
        && command.bytes().all(|byte| byte.is_ascii_alphabetic() || b" _".contains(&byte));
    is_command.then_some((id.parse().ok()?, command, &rest[end + 1..]))
}

/// In the pattern, `0` stands for a digit and `?` for any byte.
fn fits(line: &[u8], pattern: &[u8]) -> bool {
    line.len() >= pattern.len()
        && line.iter().zip(pattern).all(|(byte, wanted)| match wanted {
            b'0' => byte.is_ascii_digit(),
            b'?' => true,
            _ => byte == wanted,
        })
}

fn is_slow_header(line: &[u8]) -> bool {
    fits(line, b"# Time: 0") || line.starts_with(b"# User@Host: ")
}

/// A server writes this line and two more whenever it opens a log.
fn is_banner(line: &[u8]) -> bool {
    line.trim_ascii_end().ends_with(b"started with:") && line.windows(11).any(|words| words == b", Version: ")
}

fn field<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    line.split_once(label).map(|(_, rest)| rest)
}
