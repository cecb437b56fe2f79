//! Results that a statement computes itself.

use tidewater_chunk::{Chunk, ChunkBuilder, MAX_CHUNK_ROWS};
use tidewater_types::{Collation, Datum, FieldType};

/// A row of a computed result or virtual table.
pub type Row = Vec<Datum>;

/// A result that is complete in memory, such as that of SHOW.
#[derive(Debug, Clone, Default)]
pub struct ResultTable {
    /// Names and types.
    pub columns: Vec<(String, FieldType)>,
    /// Each row has one value per column.
    pub rows: Vec<Row>,
    /// The column that `SHOW .. LIKE` matches.
    pub like_column: usize,
}

impl ResultTable {
    /// Creates a table with typed columns.
    pub fn new(columns: &[(&str, FieldType)], rows: Vec<Row>) -> Self {
        let columns =
            columns.iter().map(|(name, field_type)| ((*name).to_owned(), field_type.clone())).collect();
        Self { columns, rows, like_column: 0 }
    }

    /// A table of text columns.
    pub fn of_text(columns: &[&str], rows: Vec<Row>) -> Self {
        Self {
            columns: columns.iter().map(|name| ((*name).to_owned(), text_type())).collect(),
            rows,
            like_column: 0,
        }
    }

    /// A table of this shape without rows.
    pub fn empty(columns: &[&str]) -> Self {
        Self::of_text(columns, Vec::new())
    }

    /// Converts the rows to chunks.
    pub fn chunks(&self) -> Vec<Chunk> {
        let types: Vec<FieldType> = self.columns.iter().map(|(_, field_type)| field_type.clone()).collect();
        let chunk = |rows: &[Row]| {
            let mut builder = ChunkBuilder::new(&types, rows.len());
            for row in rows {
                builder.push_row(row);
            }
            builder.finish()
        };
        self.rows.chunks(MAX_CHUNK_ROWS).map(chunk).collect()
    }
}

/// The type of most columns.
pub fn text_type() -> FieldType {
    FieldType::varchar(256).with_collation(Collation::Utf8mb4GeneralCi)
}

/// Text.
pub fn text(value: impl Into<String>) -> Datum {
    Datum::Bytes(value.into().into_bytes())
}

/// Text or NULL.
pub fn optional(value: Option<impl Into<String>>) -> Datum {
    value.map_or(Datum::Null, text)
}

/// The text of a value.
pub fn datum_text(value: &Datum) -> String {
    tidewater_table::datum_text(value, &FieldType::string())
}
