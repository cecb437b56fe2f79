//! Divides tables into key ranges, and reads their values in a form that loses nothing.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::error::{MigrateError, Result};
use crate::inventory::{Column, Table};
use crate::server::{Server, list};

const CHUNK_BYTES: u64 = 8 << 20;
const CHUNKS_PER_TABLE_MAX: u64 = 4096;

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
    /// ENUM, SET and BIT as numbers.
    Number,
    /// As doubles, because a FLOAT prints only six digits.
    Real,
    Json,
}

impl Transfer {
    pub(crate) fn of(column: &Column) -> Self {
        match column.data_type.as_str() {
            "enum" | "set" | "bit" => Self::Number,
            "float" | "double" => Self::Real,
            "json" => Self::Json,
            "decimal" | "date" | "datetime" | "timestamp" | "time" | "year" => Self::Text,
            _ if is_integer(column) => Self::Text,
            _ => Self::Bytes,
        }
    }
}

impl Chunk<'_> {
    pub(crate) fn query(&self, columns: &[&Column]) -> String {
        let expressions = list(columns.iter().map(|column| match Transfer::of(column) {
            Transfer::Number => format!("CAST({} AS UNSIGNED)", column.name),
            Transfer::Real => format!("{} * 1e0", column.name),
            Transfer::Text | Transfer::Bytes | Transfer::Json => column.name.clone(),
        }));
        // The read must pass the writers that wait for the snapshot's lock.
        let priority = if self.table.is_transactional { "" } else { "HIGH_PRIORITY " };
        format!("SELECT {priority}{expressions} FROM {} WHERE {}", self.table.name, self.condition)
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
        let key = table
            .columns
            .iter()
            .find(|column| table.key.as_ref() == Some(&column.name) && is_integer(column));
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

fn is_integer(column: &Column) -> bool {
    ["tinyint", "smallint", "mediumint", "int", "bigint"].contains(&column.data_type.as_str())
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
