//! Reads JSON Lines: one object in each line, whose keys name the columns.

mod keys;
mod scan;

use std::collections::HashMap;

pub(crate) use self::keys::Key;
use tidewater_disk::internal::encryption::FileCursor;

use self::scan::Shape;
pub use self::scan::json_column_alters;
use crate::columns::COLUMNS_MAX;
use crate::infer::Override;
use crate::reader::RowSource;
use crate::text::{RECORD_BYTES_MAX, Text, trim_line_end};
use crate::{Batch, Error, Expected, Kind, Layout, Options, names};

/// Begins bytes that are written as a string. A writer spells the backslash of a text that begins so differently.
const BINARY_PREFIX: &[u8] = br#""\\x"#;

pub(crate) struct JsonRows {
    text: Text,
    fields: Fields,
    keeps_rejected: bool,
}

/// Maps keys to fields.
struct Fields {
    /// A key without a field belongs to a generated column.
    known: HashMap<Vec<u8>, Option<usize>>,
    /// The columns of an existing table, in which other spellings of a key are looked up.
    columns: Vec<(String, Kind)>,
    targets: Vec<Option<usize>>,
    /// Whether each field gets JSON text, in which strings keep their quotes.
    is_document: Vec<bool>,
    /// The last line that had a value for each field.
    lines: Vec<u64>,
}

/// Whether a text begins with an object or an array of objects, or has an object below a damaged first line.
pub(crate) fn is_json(text: &[u8]) -> bool {
    let text = text.trim_ascii_start();
    let object = text.strip_prefix(b"[").map_or(text, <[u8]>::trim_ascii_start);
    let mut lines = text.split(|byte| *byte == b'\n');
    let (first, second) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let begins =
        object.strip_prefix(b"{").is_some_and(|rest| matches!(rest.trim_ascii_start(), [b'"' | b'}', ..]));
    // With a single member, it could be a value below a header.
    (begins && !scan::has_text_after_object(first))
        || scan::members(second).is_ok_and(|members| members.len() > 1)
}

impl JsonRows {
    pub(crate) fn open(
        file: &FileCursor,
        text: Text,
        options: &Options,
        expected: Expected<'_>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(Layout, Box<dyn RowSource>), Error> {
        if text.unread().trim_ascii_start().starts_with(b"[") {
            return Err(Error::File(
                "this is a JSON array; write one object in each line, for example with jq -c '.[]'"
                    .to_owned(),
            ));
        }
        let description = format!("JSON Lines, {}", text.describe());
        let mut layout = Layout { has_header: true, marks_strings: true, description, ..Layout::default() };
        (layout.notation.is_typed, layout.notation.has_hex) = (true, true);
        let mut text = match &options.settled {
            Some(settled) => {
                layout.keys.clone_from(&settled.keys);
                text
            }
            None => {
                layout.keys = keys::collect(text, expected, is_cancelled)?;
                Text::open(file, options)?
            }
        };
        let fields = match expected {
            Expected::Unknown if layout.keys.is_empty() => return Err(without_keys(&mut text)),
            Expected::Unknown => Fields::for_new_table(&mut layout, options)?,
            _ => Fields::for_table(&mut layout, expected),
        };
        Ok((layout, Box::new(Self { text, fields, keeps_rejected: options.keep_rejected })))
    }
}

impl RowSource for JsonRows {
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error> {
        while let Some(bytes) = next_line(&mut self.text)? {
            let (record, line, mark) = (&self.text.unread()[..bytes], self.text.line, batch.mark());
            let is_blank = record.trim_ascii().is_empty();
            if !is_blank {
                let appended =
                    self.text.damage(bytes).map_or_else(|| self.fields.append(batch, line, record), Err);
                let record = self.keeps_rejected.then_some(record);
                match appended {
                    Ok(()) => batch.accept(line, record),
                    Err(problem) => {
                        batch.rewind(mark);
                        batch.reject(line, problem, record)?;
                    }
                }
            }
            self.text.consume(bytes);
            if !is_blank {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Fields {
    fn for_new_table(layout: &mut Layout, options: &Options) -> Result<Self, Error> {
        layout.names = layout.keys.iter().map(|key| key.name.clone()).collect();
        layout.targets = (0..layout.keys.len()).map(Some).collect();
        let (names, mut is_document) = (names::distinct(&layout.names), Vec::new());
        let overrides = Override::resolve(&options.overrides, &names)?;
        for ((key, name), wanted) in layout.keys.iter().zip(&names).zip(overrides) {
            let is_inferred = key.holds_documents() && wanted.is_none() && !options.is_all_text;
            let (sql_type, remark) = match key.exceeds_json_column {
                true => (
                    "LONGTEXT",
                    Some("text because a JSON column would round a number or drop a repeated key"),
                ),
                false => ("JSON", key.is_mixed().then_some("JSON because its values are of several types")),
            };
            layout.warnings.extend(
                remark
                    .filter(|_| is_inferred)
                    .map(|remark| format!("column '{name}' was created as {remark}")),
            );
            layout.types.push(is_inferred.then(|| sql_type.to_owned()));
            is_document.push(is_inferred || wanted.is_some_and(|wanted| wanted.kind == Kind::Json));
        }
        let known =
            layout.keys.iter().enumerate().map(|(field, key)| (key.name.clone().into_bytes(), Some(field)));
        Ok(Self {
            known: known.collect(),
            columns: Vec::new(),
            targets: layout.targets.clone(),
            lines: vec![0; is_document.len()],
            is_document,
        })
    }

    fn for_table(layout: &mut Layout, expected: Expected<'_>) -> Self {
        let columns = expected.columns().to_vec();
        let mut targets: Vec<_> = layout.keys.iter().filter_map(|key| expected.position(&key.name)).collect();
        targets.sort_unstable();
        targets.dedup();
        layout.targets = targets.iter().copied().map(Some).collect();
        Self {
            known: HashMap::new(),
            targets: layout.targets.clone(),
            is_document: targets.iter().map(|target| columns[*target].1 == Kind::Json).collect(),
            lines: vec![0; targets.len()],
            columns,
        }
    }

    fn find(&mut self, key: &[u8]) -> Result<Option<usize>, String> {
        if let Some(field) = self.known.get(key) {
            return Ok(*field);
        }
        let name = String::from_utf8_lossy(key);
        let Some(column) = Expected::ByName(&self.columns).position(&name) else {
            return Err(format!(
                "the table has no column '{name:.64}'; give a column list with @variables named after the keys to skip"
            ));
        };
        let field = self.targets.iter().position(|target| *target == Some(column));
        if self.known.len() < COLUMNS_MAX && key.len() <= keys::KEY_BYTES_MAX {
            self.known.insert(key.to_vec(), field);
        }
        Ok(field)
    }

    fn append(&mut self, batch: &mut Batch, line: u64, record: &[u8]) -> Result<(), String> {
        let (first, first_string) = (batch.fields.len(), batch.strings.len());
        batch.fields.resize(first + self.targets.len(), None);
        for member in scan::members(trim_line_end(record))? {
            let Some(field) = self.find(&member.key)? else { continue };
            if std::mem::replace(&mut self.lines[field], line) == line {
                return Err(format!(
                    "the object has the key '{:.64}' twice",
                    String::from_utf8_lossy(&member.key)
                ));
            }
            let start = batch.bytes.len();
            match member.shape {
                Shape::Null => continue,
                Shape::String if !self.is_document[field] => {
                    batch.bytes.extend_from_slice(&scan::unescape(member.value)?);
                    if self.columns.is_empty() && !member.value.starts_with(BINARY_PREFIX) {
                        batch.strings.push(first + field);
                    }
                }
                _ => batch.bytes.extend_from_slice(member.value),
            }
            batch.fields[first + field] = Some(start..batch.bytes.len());
        }
        batch.strings[first_string..].sort_unstable();
        Ok(())
    }
}

/// Explains why no line has yielded a key.
fn without_keys(text: &mut Text) -> Error {
    let blank = text.unread().len() - text.unread().trim_ascii_start().len();
    text.consume(blank);
    let first_line = text.unread().split(|byte| *byte == b'\n').next().filter(|line| !line.is_empty());
    match first_line.map(scan::members) {
        Some(Err(problem)) => Error::Line(text.line, problem),
        _ => Error::File("the file has no JSON object with a key".to_owned()),
    }
}

/// Returns the length of the next line with its end, or `None` at the end of the file.
fn next_line(text: &mut Text) -> Result<Option<usize>, Error> {
    loop {
        match memchr::memchr(b'\n', text.unread()) {
            Some(length) => return Ok(Some(length + 1)),
            None if text.is_complete => return Ok(Some(text.unread().len()).filter(|bytes| *bytes > 0)),
            None if text.unread().len() > RECORD_BYTES_MAX => {
                return Err(Error::Line(text.line, "the line exceeds 16 MiB".to_owned()));
            }
            None => text.read_more()?,
        }
    }
}
