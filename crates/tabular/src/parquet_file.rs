//! Reads flat Parquet files, column by column.

mod values;
pub(crate) mod write;
mod zstd_pages;

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use tidewater_types::TimeZone;

use self::values::Meaning;
use crate::reader::RowSource;
use crate::{Batch, Error, Expected, Layout, Options};

/// Small, because the size of a row is not known in advance.
const READ_ROWS: usize = 64;

pub(crate) fn open(
    file: File,
    options: &Options,
    expected: Expected<'_>,
) -> Result<(Layout, Box<dyn RowSource>), Error> {
    let metadata = ParquetMetaDataReader::new().parse_and_finish(&file)?;
    let mut layout = Layout { has_header: true, description: "Parquet".to_owned(), ..Layout::default() };
    layout.notation.is_typed = true;
    let mut meanings = Vec::new();
    for column in metadata.file_metadata().schema_descr().columns() {
        let unsupported =
            || Error::File(format!("column {} is nested or has an unsupported type", column.path()));
        let meaning = Meaning::of(column).ok_or_else(unsupported)?;
        let unnamed = || format!("column_{}", meanings.len() + 1);
        layout.names.push(if column.name().is_empty() { unnamed() } else { column.name().to_owned() });
        layout.types.push(meaning.sql_type(column));
        meanings.push(meaning);
    }
    layout.targets = expected.targets(Some(&layout.names), meanings.len())?;
    if layout.targets.len() != meanings.len() || meanings.is_empty() {
        return Err(Error::File(format!(
            "expected {} columns, but found {}",
            layout.targets.len(),
            meanings.len()
        )));
    }
    let (file, zone) = (Arc::new(file), options.time_zone.clone().unwrap_or_else(TimeZone::utc));
    let rows = ParquetRows {
        file,
        metadata,
        meanings,
        zone,
        next_group: 0,
        columns: Vec::new(),
        rows_left: 0,
        rows_read: 0,
    };
    Ok((layout, Box::new(rows)))
}

impl From<ParquetError> for Error {
    fn from(error: ParquetError) -> Self {
        Self::File(error.to_string())
    }
}

struct ParquetRows {
    file: Arc<File>,
    metadata: ParquetMetaData,
    meanings: Vec<Meaning>,
    zone: TimeZone,
    next_group: usize,
    /// The readers of the current row group.
    columns: Vec<ColumnReader>,
    rows_left: usize,
    rows_read: u64,
}

impl RowSource for ParquetRows {
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error> {
        while self.rows_left == 0 {
            let Some(group) = self.metadata.row_groups().get(self.next_group) else { return Ok(false) };
            (self.next_group, self.rows_left) = (self.next_group + 1, group.num_rows() as usize);
            self.columns.clear();
            for chunk in group.columns() {
                let pages = zstd_pages::open(&self.file, chunk, self.rows_left)?;
                self.columns.push(get_column_reader(chunk.column_descr_ptr(), pages));
            }
        }
        let (rows, width, first) = (self.rows_left.min(READ_ROWS), self.meanings.len(), batch.fields.len());
        batch.fields.resize(first + rows * width, None);
        for (index, (reader, meaning)) in self.columns.iter_mut().zip(&self.meanings).enumerate() {
            let fields = batch.fields[first + index..].iter_mut().step_by(width).collect();
            let (column, zone) = (Column { fields, bytes: &mut batch.bytes }, &self.zone);
            let integer = |value, out: &mut Vec<u8>| meaning.write_integer(value, zone, out);
            match reader {
                ColumnReader::BoolColumnReader(reader) => {
                    column.fill(reader, |value, out| integer((*value).into(), out))
                }
                ColumnReader::Int32ColumnReader(reader) if *meaning == Meaning::Unsigned => {
                    column.fill(reader, |value, out| integer((*value as u32).into(), out))
                }
                ColumnReader::Int32ColumnReader(reader) => {
                    column.fill(reader, |value, out| integer((*value).into(), out))
                }
                ColumnReader::Int64ColumnReader(reader) => {
                    column.fill(reader, |value, out| integer(*value, out))
                }
                ColumnReader::Int96ColumnReader(reader) => {
                    column.fill(reader, |value, out| integer(value.to_micros(), out))
                }
                ColumnReader::FloatColumnReader(reader) => {
                    column.fill(reader, |value, out| values::put(out, format_args!("{value:?}")))
                }
                ColumnReader::DoubleColumnReader(reader) => {
                    column.fill(reader, |value, out| values::put(out, format_args!("{value:?}")))
                }
                ColumnReader::ByteArrayColumnReader(reader) => {
                    column.fill(reader, |value, out| meaning.write_bytes(value.data(), out))
                }
                ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                    column.fill(reader, |value, out| meaning.write_bytes(value.data(), out))
                }
            }?;
        }
        batch.lines.extend((self.rows_read + 1..).take(rows));
        (self.rows_read, self.rows_left) = (self.rows_read + rows as u64, self.rows_left - rows);
        Ok(true)
    }
}

/// The part of a batch that one column fills.
struct Column<'a> {
    fields: Vec<&'a mut Option<Range<usize>>>,
    bytes: &'a mut Vec<u8>,
}

impl Column<'_> {
    fn fill<T: DataType>(
        self,
        reader: &mut ColumnReaderImpl<T>,
        write: impl Fn(&T::T, &mut Vec<u8>) -> Option<()>,
    ) -> Result<(), Error> {
        let (mut levels, mut values) = (Vec::new(), Vec::new());
        if reader.read_records(self.fields.len(), Some(&mut levels), None, &mut values)?.0
            != self.fields.len()
        {
            return Err(Error::File("a column has fewer rows than its row group".to_owned()));
        }
        // A required column has no definition levels.
        let present = self.fields.into_iter().enumerate().filter(|(row, _)| levels.get(*row) != Some(&0));
        for ((_, field), value) in present.zip(&values) {
            let start = self.bytes.len();
            write(value, self.bytes).ok_or_else(|| {
                Error::File(format!("the stored value {:.64} is out of range", format!("{value:?}")))
            })?;
            *field = Some(start..self.bytes.len());
        }
        Ok(())
    }
}
