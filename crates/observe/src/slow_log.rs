//! The slow log's format, which is MySQL's with more attributes, and its reader.
//!
//! ```text
//! # Time: 2026-01-05T10:00:00.500000Z
//! # User@Host: ann[ann] @  [127.0.0.1]  Id: 7
//! # Query_time: 0.500000  Lock_time: 0.000000  Rows_sent: 1  Rows_examined: 90000
//! # ...
//! # | one line of the plan
//! use shop;
//! SET timestamp=1767607200;
//! SELECT ...;
//! ```
//!
//! No text from a client can start a line that a tool would take for a header: names are percent-encoded, plan lines
//! have a prefix, and the statement's continuation lines are indented by a tab.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use tidewater_disk::internal::encryption::{Keyring, SEALED_LINE_START, unseal_line};
use tidewater_sysvars::GlobalRecording;

use crate::text::{self, single_line};
use crate::{Measure, Measures, Sample, StatementRecord};

const ENTRY_START: &str = "\n# Time: ";
const PLAN_PREFIX: &str = "# | ";
const BLOCK_BYTES: u64 = 512 << 10;
const NAME_ESCAPES: &AsciiSet =
    &CONTROLS.add(b' ').add(b'%').add(b';').add(b'[').add(b']').add(b'@').add(b'#');

/// An entry of the slow log.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SlowQuery {
    /// The statement. The log omits its type, normalized text, tables and hints.
    pub sample: Sample,
    /// The client's address.
    pub host: String,
    /// `CONNECTION_ID()`.
    pub connection_id: u64,
    /// The transaction's start timestamp, or 0.
    pub start_ts: u64,
    /// It was part of a multi-statement transaction.
    pub in_transaction: bool,
    /// The error number, or 0. The message is not recorded, because it can contain data.
    pub error_code: u16,
    /// What it cost, with times rounded to microseconds.
    pub measures: Measures,
}

impl SlowQuery {
    pub(crate) fn new(record: &StatementRecord<'_>, global: &GlobalRecording) -> Self {
        let mut sample = text::sample(record, global, global.log_text_bytes_max);
        if !global.logs_plans {
            sample.plan.clear();
        }
        Self {
            sample,
            host: record.statement.client.host.to_owned(),
            connection_id: record.statement.client.connection_id,
            start_ts: record.start_ts,
            in_transaction: record.in_transaction,
            error_code: record.error.map_or(0, |error| error.code),
            measures: Measures::of(record),
        }
    }

    /// Returns the start, in microseconds since the Unix epoch.
    pub fn start_micros(&self) -> i64 {
        self.sample.end_micros.saturating_sub_unsigned(self.sample.latency_nanos / 1000)
    }

    /// Returns `None` for an incomplete entry.
    pub(crate) fn parse(entry: &str) -> Option<Self> {
        let (header, rest) = entry.split_once("\nSET timestamp=")?;
        let text = rest.split_once('\n')?.1.trim_end().strip_suffix(';')?;
        let mut query = Self::default();
        query.sample.text = text.trim_start_matches('\t').replace("\n\t", "\n");
        query.sample.end_micros = end_micros(header)?;
        let mut plan = Vec::new();
        for line in header.lines().skip(1) {
            if let Some(row) = line.strip_prefix(PLAN_PREFIX) {
                plan.push(row.strip_suffix(" |")?);
            } else if let Some(client) = line.strip_prefix("# User@Host: ") {
                let [user, _, _, host, id] = Vec::from_iter(client.split(['[', ']']))[..] else {
                    return None;
                };
                (query.sample.user, query.host) = (decode(user), decode(host));
                query.connection_id = id.strip_prefix("  Id: ")?.parse().ok()?;
            } else if let Some(database) = line.strip_prefix("use ") {
                query.sample.database = decode(database.strip_suffix(';')?);
            } else {
                let mut words = line.split_ascii_whitespace().skip(1);
                while let Some(name) = words.next() {
                    query.set(name.strip_suffix(':')?, words.next()?)?;
                }
            }
        }
        query.sample.plan = plan.join("\n");
        query.sample.latency_nanos = query.measures[Measure::Latency];
        Some(query)
    }

    fn set(&mut self, name: &str, value: &str) -> Option<()> {
        match name {
            "Digest" => self.sample.digest = decode(value),
            "Plan_digest" => self.sample.plan_digest = decode(value),
            "Index_names" => self.sample.indexes = decode(value),
            "Txn_start_ts" => self.start_ts = value.strip_prefix('@')?.parse().ok()?,
            "Last_errno" => self.error_code = value.parse().ok()?,
            "Prepared" => self.sample.is_prepared = value == "Yes",
            "In_transaction" => self.in_transaction = value == "Yes",
            _ => {
                if let Some(measure) = Measure::ALL.iter().find(|measure| measure.name() == name) {
                    let scale = if name.ends_with("_time") {
                        1e9
                    } else if name.starts_with("Request_unit") {
                        1e6
                    } else {
                        1.0
                    };
                    self.measures[*measure] = (value.parse::<f64>().ok()? * scale).round() as u64;
                }
            }
        }
        Some(())
    }
}

impl Display for SlowQuery {
    /// Writes the entry as it appears in the file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sample = &self.sample;
        let (user, host) = (encode(&sample.user), encode(&self.host));
        writeln!(f, "# Time: {}", text::timestamp(sample.end_micros))?;
        writeln!(f, "# User@Host: {user}[{user}] @  [{host}]  Id: {}", self.connection_id)?;
        for line in Measure::ALL.chunks(4) {
            for (separator, measure) in ["# ", "  ", "  ", "  "].into_iter().zip(line) {
                match (measure.name(), self.measures[*measure]) {
                    (name, nanos) if name.ends_with("_time") => {
                        write!(f, "{separator}{name}: {}", seconds(nanos))?
                    }
                    (name, micros) if name.starts_with("Request_unit") => {
                        write!(f, "{separator}{name}: {:.6}", micros as f64 / 1e6)?
                    }
                    (name, count) => write!(f, "{separator}{name}: {count}")?,
                }
            }
            writeln!(f)?;
        }
        let [prepared, in_transaction] =
            [sample.is_prepared, self.in_transaction].map(|on| if on { "Yes" } else { "No" });
        write!(
            f,
            "# Execute_time: {}  Last_errno: {}",
            seconds(self.measures.execute_nanos()),
            self.error_code
        )?;
        writeln!(f, "  Prepared: {prepared}  In_transaction: {in_transaction}")?;
        if self.start_ts != 0 {
            // The prefix keeps tools from adding timestamps up as if they were quantities.
            writeln!(f, "# Txn_start_ts: @{}", self.start_ts)?;
        }
        for (name, value) in [
            ("Digest", &sample.digest),
            ("Plan_digest", &sample.plan_digest),
            ("Index_names", &sample.indexes),
        ] {
            if !value.is_empty() {
                writeln!(f, "# {name}: {}", encode(value))?;
            }
        }
        for row in sample.plan.lines() {
            // A semicolon at the end of the line would end the entry.
            writeln!(f, "{PLAN_PREFIX}{} |", single_line(row))?;
        }
        if !sample.database.is_empty() {
            writeln!(f, "use {};", encode(&sample.database))?;
        }
        writeln!(f, "SET timestamp={};", self.start_micros() / 1_000_000)?;
        let indent = if resembles_header(&sample.text) { "\t" } else { "" };
        writeln!(f, "{indent}{};", Vec::from_iter(sample.text.lines().map(single_line)).join("\n\t"))
    }
}

/// Reads the slow log from the newest entry to the oldest, in batches. Iterating blocks on file I/O.
#[derive(Debug)]
pub struct SlowLogReader {
    ends: RangeInclusive<i64>,
    in_memory: Vec<Arc<str>>,
    /// Oldest first, each with the length of its unread part.
    files: Vec<(File, u64)>,
    /// The end of an entry that starts in the unread part.
    partial: Vec<u8>,
    keyring: Option<Arc<Keyring>>,
}

impl SlowLogReader {
    pub(crate) fn new(
        ends: RangeInclusive<i64>,
        in_memory: Vec<Arc<str>>,
        files: Vec<(File, u64)>,
        keyring: Option<Arc<Keyring>>,
    ) -> Self {
        Self { ends, in_memory, files, partial: Vec::new(), keyring }
    }

    fn parse<'a>(&self, entries: impl Iterator<Item = &'a str>) -> Vec<SlowQuery> {
        entries
            .filter(|entry| end_micros(entry).is_some_and(|end| self.ends.contains(&end)))
            .filter_map(SlowQuery::parse)
            .collect()
    }

    fn read_block(&mut self, file: File, end: u64) -> io::Result<Vec<SlowQuery>> {
        let partial = std::mem::take(&mut self.partial);
        let start = end.saturating_sub(BLOCK_BYTES);
        let mut block = vec![0; (end - start) as usize];
        file.read_exact_at(&mut block, start)?;
        block.extend(partial);
        let (mut rest, mut entries) = (&block[..], Vec::new());
        for position in memchr::memmem::rfind_iter(&block, "\n# ") {
            let entry = &rest[position + 1..];
            if entry.starts_with(SEALED_LINE_START.as_bytes()) {
                entries.extend(self.unseal(entry).map(Cow::Owned));
            } else if rest[position..].starts_with(ENTRY_START.as_bytes()) {
                entries.extend(std::str::from_utf8(entry).map(Cow::Borrowed));
            } else {
                continue;
            }
            rest = &rest[..position];
        }
        // Entries are only roughly in order, so one that is too old does not end the search.
        let newest = entries.iter().filter_map(|entry| end_micros(entry)).max();
        if start > 0 && newest.is_none_or(|newest| newest >= *self.ends.start()) {
            self.files.push((file, start));
            self.partial = rest.to_vec();
        }
        Ok(self.parse(entries.iter().map(|entry| &**entry)))
    }

    /// Skips an entry that is torn, or that was written with the keys of another directory.
    fn unseal(&self, lines: &[u8]) -> Option<String> {
        let line = lines.split(|byte| *byte == b'\n').next()?;
        String::from_utf8(unseal_line(self.keyring.as_deref()?, line).ok()?).ok()
    }
}

impl Iterator for SlowLogReader {
    type Item = io::Result<Vec<SlowQuery>>;

    fn next(&mut self) -> Option<Self::Item> {
        let in_memory = std::mem::take(&mut self.in_memory);
        if !in_memory.is_empty() {
            return Some(Ok(self.parse(in_memory.iter().rev().map(|entry| &**entry))));
        }
        let (file, unread) = self.files.pop()?;
        Some(self.read_block(file, unread))
    }
}

/// Whether `pt-query-digest` would skip the statement's first line as part of a header or the server's banner.
fn resembles_header(sql: &str) -> bool {
    ["#", "use ", "SET timestamp", "SET insert_id", "SET last_insert_id"]
        .iter()
        .any(|start| sql.starts_with(start))
        || sql.contains("mysqld,")
}

fn end_micros(entry: &str) -> Option<i64> {
    let time: jiff::Timestamp = entry.lines().next()?.strip_prefix(&ENTRY_START[1..])?.parse().ok()?;
    Some(time.as_microsecond())
}

fn seconds(nanos: u64) -> String {
    format!("{}.{:06}", nanos / 1_000_000_000, nanos / 1000 % 1_000_000)
}

fn encode(name: &str) -> impl Display {
    utf8_percent_encode(name, NAME_ESCAPES)
}

fn decode(name: &str) -> String {
    percent_decode_str(name).decode_utf8_lossy().into_owned()
}
