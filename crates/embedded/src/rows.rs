//! The rows of a query: one by one, all at once, or in Arrow batches.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use futures::Stream;
use tidewater_chunk::Chunk;
use tidewater_session::{RecordSet, ResultField};

use crate::batches::Layout;
use crate::values::{FromRow, FromValue};
use crate::{Datum, Error, FieldType, SqlError};

/// The rows of a query, read while the database finds them. Dropping it ends the query.
///
/// Other statements may run on the same connection while rows are read.
#[derive(Debug)]
pub struct Rows {
    records: RecordSet,
    chunk: Option<Arc<Chunk>>,
    next: usize,
}

impl Rows {
    pub(crate) fn new(records: RecordSet) -> Self {
        Self { records, chunk: None, next: 0 }
    }

    pub(crate) fn empty() -> Self {
        Self::new(RecordSet::empty())
    }

    /// The columns.
    pub fn fields(&self) -> &Arc<[ResultField]> {
        self.records.fields()
    }

    /// The next row, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Row>, Error> {
        loop {
            if let Some(chunk) = &self.chunk
                && self.next < chunk.num_rows()
            {
                let row = Row {
                    fields: Arc::clone(self.records.fields()),
                    chunk: Arc::clone(chunk),
                    index: self.next,
                };
                self.next += 1;
                return Ok(Some(row));
            }
            match self.next_chunk().await? {
                Some(chunk) => (self.chunk, self.next) = (Some(Arc::new(chunk)), 0),
                None => return Ok(None),
            }
        }
    }

    /// What is left of the chunk under way, or the next one.
    async fn next_chunk(&mut self) -> Result<Option<Chunk>, SqlError> {
        match self.chunk.take() {
            Some(chunk) if self.next < chunk.num_rows() => {
                Ok(Some(chunk.slice(self.next, chunk.num_rows() - self.next)))
            }
            _ => self.records.next().await,
        }
    }

    /// All rows that are left, as this type.
    pub async fn collect<T: FromRow>(mut self) -> Result<Vec<T>, Error> {
        let mut rows = Vec::new();
        while let Some(row) = self.next().await? {
            rows.push(row.get()?);
        }
        Ok(rows)
    }

    /// The rows as a stream.
    pub fn into_stream(self) -> impl Stream<Item = Result<Row, Error>> {
        futures::stream::try_unfold(self, async |mut rows| Ok(rows.next().await?.map(|row| (row, rows))))
    }

    /// The Arrow schema of [`next_batch`](Self::next_batch).
    pub fn schema(&self) -> SchemaRef {
        Layout::new(self.fields()).schema().clone()
    }

    /// The next rows as Arrow arrays of their own types: `Date32`, `Timestamp`, `Decimal128`, `Utf8`. A date without a
    /// year, month or day becomes NULL, as do such times.
    pub async fn next_batch(&mut self) -> Result<Option<RecordBatch>, Error> {
        let Some(chunk) = self.next_chunk().await? else { return Ok(None) };
        Ok(Some(Layout::new(self.fields()).batch(&chunk)?))
    }
}

/// One row. It stays valid while others are read.
#[derive(Debug, Clone)]
pub struct Row {
    fields: Arc<[ResultField]>,
    chunk: Arc<Chunk>,
    index: usize,
}

impl Row {
    /// The row as a tuple of its columns, or as the type of its only column.
    pub fn get<T: FromRow>(&self) -> Result<T, Error> {
        T::from_row(self)
    }

    /// One column, by position from 0 or by name.
    pub fn column<T: FromValue>(&self, column: impl ColumnKey) -> Result<T, Error> {
        let position = column.position(&self.fields).ok_or_else(|| Error::NoColumn(column.describe()))?;
        let field = &self.fields[position];
        let value = self.chunk.datum(self.index, position, &field.field_type);
        typed(&field.name, value, &field.field_type)
    }

    /// The columns.
    pub fn fields(&self) -> &[ResultField] {
        &self.fields
    }

    pub(crate) fn expect_columns(&self, wanted: usize) -> Result<(), Error> {
        let found = self.fields.len();
        if found == wanted { Ok(()) } else { Err(Error::ColumnCount { found, wanted }) }
    }
}

pub(crate) fn typed<T: FromValue>(column: &str, value: Datum, field_type: &FieldType) -> Result<T, Error> {
    T::from_value(value, field_type).map_err(|mismatch| Error::Type {
        column: column.to_owned(),
        found: mismatch.found.to_string().chars().take(SHOWN_CHARS).collect(),
        wanted: mismatch.wanted,
    })
}

/// How much of a value an error shows.
const SHOWN_CHARS: usize = 64;

/// What names a column of a [`Row`]: its position from 0, or its name in any case.
pub trait ColumnKey {
    /// The column's position.
    fn position(&self, fields: &[ResultField]) -> Option<usize>;

    /// The key, for messages.
    fn describe(&self) -> String;
}

impl ColumnKey for usize {
    fn position(&self, fields: &[ResultField]) -> Option<usize> {
        (*self < fields.len()).then_some(*self)
    }

    fn describe(&self) -> String {
        self.to_string()
    }
}

impl ColumnKey for &str {
    fn position(&self, fields: &[ResultField]) -> Option<usize> {
        fields.iter().position(|field| field.name.eq_ignore_ascii_case(self))
    }

    fn describe(&self) -> String {
        format!("`{self}`")
    }
}
