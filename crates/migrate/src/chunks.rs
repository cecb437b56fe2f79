//! Divides tables into key ranges, and reads their values in a form that loses nothing.

use std::borrow::Cow;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use tidewater_binlog_client::Row;

use crate::error::{MigrateError, Result};
use crate::inventory::{Column, Table};
use crate::json;
use crate::server::{Server, list};
use crate::tokens::{self, Token};

const CHUNK_BYTES: u64 = 8 << 20;
const CHUNKS_PER_TABLE_MAX: u64 = 4096;
const SHOWN_CHARS: usize = 64;
const INTEGERS: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];

pub(crate) struct Chunk<'a> {
    pub(crate) table: &'a Table,
    pub(crate) condition: String,
}

/// How the values of a column are transferred.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Transfer {
    /// As their text.
    Text,
    /// In the column's character set, because conversion to Unicode is not always reversible.
    Bytes,
    /// BIT as a number.
    Number,
    /// ENUM and SET as numbers, with their text as the detail.
    Member,
    /// As doubles, because a FLOAT prints only six digits.
    Real,
    /// As text, with the typed scalars as the detail.
    Json,
}

/// A value of a row.
pub(crate) struct Cell<'a> {
    pub(crate) column: &'a Column,
    pub(crate) transfer: Transfer,
    pub(crate) value: Option<&'a [u8]>,
    /// What the value alone does not show.
    pub(crate) detail: Option<&'a [u8]>,
}

impl Transfer {
    pub(crate) fn of(data_type: &str) -> Self {
        match data_type {
            "bit" => Self::Number,
            "enum" | "set" => Self::Member,
            "float" | "double" => Self::Real,
            "json" => Self::Json,
            "decimal" | "date" | "datetime" | "timestamp" | "time" | "year" => Self::Text,
            _ if INTEGERS.contains(&data_type) => Self::Text,
            _ => Self::Bytes,
        }
    }
}

/// Divides a row of [`Chunk::query`].
pub(crate) fn cells<'a>(columns: &[&'a Column], row: Row<'a>) -> Vec<Cell<'a>> {
    let mut fields = row.into_iter();
    let cell = |column: &&'a Column| {
        let value = fields.next().flatten();
        let detail = if column.has_detail { fields.next().flatten() } else { None };
        Cell { column, transfer: column.transfer, value, detail }
    };
    columns.iter().map(cell).collect()
}

impl Cell<'_> {
    /// Returns the beginning of the value, for a message.
    pub(crate) fn shown(&self) -> String {
        let Some(bytes) = self.value else { return "NULL".to_owned() };
        let start = |text: &str| match text.char_indices().nth(SHOWN_CHARS) {
            Some((end, _)) => format!("{}... ({} bytes)", &text[..end], text.len()),
            None => text.to_owned(),
        };
        let text = match (self.transfer, self.column.charset) {
            (Transfer::Bytes, Some(charset)) => charset.decode_reversibly(bytes),
            (Transfer::Member, _) => self.detail.map(Cow::Borrowed),
            _ => Some(Cow::Borrowed(bytes)),
        };
        let text = text.as_deref().and_then(|text| std::str::from_utf8(text).ok());
        match (text.filter(|text| !text.contains(char::is_control)), self.transfer, self.detail) {
            (Some(text), Transfer::Json, Some(typed)) => {
                format!("{} with {}", start(text), start(&json::summary(typed)))
            }
            (Some(text), Transfer::Json | Transfer::Number | Transfer::Real, _) => start(text),
            (Some(text), Transfer::Text, _)
                if !text.contains([':', ' ']) && text.matches('-').count() < 2 =>
            {
                start(text)
            }
            (Some(text), ..) => format!("'{}'", start(text)),
            (None, ..) if bytes.len() <= SHOWN_CHARS / 2 => tokens::hex(bytes),
            (None, ..) => format!("{}... ({} bytes)", tokens::hex(&bytes[..SHOWN_CHARS / 2]), bytes.len()),
        }
    }

    /// Returns why Tidewater cannot return this value as the source does.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let bytes = self.value?;
        if self.transfer == Transfer::Json {
            let is_number = |token: &[Token]| token[0].is("-") && token[1].is("0") && token[3].is("0");
            let has_zero = bytes.windows(4).any(|window| window == b"-0.0")
                && tokens::split(bytes).windows(4).any(is_number);
            return has_zero.then(|| "contains -0.0, which the target returns as 0.0".to_owned());
        }
        let charset = self.column.charset.filter(|_| self.transfer == Transfer::Bytes)?;
        let is_kept = match charset {
            _ if bytes.is_ascii() && !charset.is_wide() => true,
            _ if charset.is_utf8() => charset.accepts(bytes).is_ok(),
            _ => charset.decode_reversibly(bytes).is_some(),
        };
        (!is_kept)
            .then(|| format!("has bytes of {} that do not survive the conversion to Unicode", charset.name()))
    }
}

impl Chunk<'_> {
    pub(crate) fn query(&self, columns: &[&Column]) -> String {
        let expressions = columns.iter().map(|column| {
            let name = format!("t.{}", column.name);
            match column.transfer {
                Transfer::Number => format!("CAST({name} AS UNSIGNED)"),
                Transfer::Member => format!("CAST({name} AS UNSIGNED), CONVERT({name} USING utf8mb4)"),
                Transfer::Real => format!("{name} * 1e0"),
                Transfer::Json if column.has_detail => format!("{name}, {}", json::typed_scalars(&name)),
                Transfer::Text | Transfer::Bytes | Transfer::Json => name,
            }
        });
        let expressions = if columns.is_empty() { "1".to_owned() } else { list(expressions) };
        // The read must pass the writers that wait for the snapshot's lock.
        let priority = if self.table.is_transactional { "" } else { "HIGH_PRIORITY " };
        format!("SELECT {priority}{expressions} FROM {} AS t WHERE {}", self.table.name, self.condition)
    }

    pub(crate) fn failure(&self, error: MigrateError) -> MigrateError {
        MigrateError::Table { table: self.table.name.clone(), error: Box::new(error) }
    }
}

/// Only tables whose primary key begins with an integer have several chunks.
pub(crate) async fn split<'a>(source: &mut Server, tables: &[&'a Table]) -> Result<Vec<Chunk<'a>>> {
    let mut chunks = Vec::new();
    for &table in tables {
        let mut conditions = vec!["TRUE".to_owned()];
        let count = table.estimated_bytes.div_ceil(CHUNK_BYTES).min(CHUNKS_PER_TABLE_MAX);
        let key = table.columns.iter().find(|column| {
            table.key.as_ref() == Some(&column.name) && INTEGERS.contains(&column.data_type.as_str())
        });
        if let Some(Column { name, .. }) = key.filter(|_| count > 1 && table.is_transactional) {
            let [min, max] =
                source.row(&format!("SELECT MIN({name}), MAX({name}) FROM {}", table.name)).await?;
            if let (Ok(min), Ok(max)) = (min.parse(), max.parse()) {
                conditions = ranges(name, min, max, count.into());
            }
        }
        chunks.extend(conditions.into_iter().map(|condition| Chunk { table, condition }));
    }
    Ok(chunks)
}

/// The outer ranges are open, so that a comparison also finds rows that only the target has.
fn ranges(key: &str, min: i128, max: i128, count: i128) -> Vec<String> {
    let bound = |index: i128| min + (max - min + 1) * index / count;
    let range = |index| match index {
        0 => format!("{key} < {}", bound(1)),
        last if last == count - 1 => format!("{key} >= {}", bound(last)),
        _ => format!("{key} >= {} AND {key} < {}", bound(index), bound(index + 1)),
    };
    (0..count).map(range).collect()
}

/// A bar of rows, which is drawn only on a terminal. Its length is the source's estimate.
pub(crate) fn progress_bar(action: &'static str, tables: &[&Table]) -> ProgressBar {
    let template = "{prefix} [{wide_bar}] {human_pos} of about {human_len} rows {elapsed_precise}";
    let style = ProgressStyle::with_template(template).expect("the template is valid").progress_chars("=> ");
    let bar = ProgressBar::new(tables.iter().map(|table| table.estimated_rows).sum());
    let bar = bar.with_style(style).with_prefix(action).with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

#[cfg(test)]
mod tests {
    #[test]
    fn ranges_cover_every_key_once() {
        assert_eq!(super::ranges("k", -3, 5, 3), ["k < 0", "k >= 0 AND k < 3", "k >= 3"]);
        assert_eq!(
            super::ranges("k", 0, u64::MAX.into(), 2),
            ["k < 9223372036854775808", "k >= 9223372036854775808"]
        );
    }
}
