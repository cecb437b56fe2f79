//! Decodes one column of a row group.
//!
//! Common types go straight to arrays. All others take the path of an import, through text, which also defines what the
//! direct path must return.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, new_null_array};
use arrow::datatypes::DataType as ArrowType;
use parquet::basic::Type;
use parquet::file::metadata::RowGroupMetaData;
use tidewater_chunk::{ColumnBuilder, arrow_type};
use tidewater_tabular::internal::parquet::{FieldReader, open_pages};

use super::batch::Batch;
use super::direct::Direct;
use super::input::Input;
use super::plain::conversion;
use super::{FileScan, Source};
use crate::columns::Column;
use crate::convert::Converter;

/// The changes of values that options can allow.
pub(super) const LOSSES: [&str; 2] =
    ["NaN or infinite values were read as NULL", "values were truncated to microseconds"];

pub(super) enum Decoder {
    /// The file lacks the column.
    Missing(ArrowType),
    Direct {
        direct: Box<Direct>,
        row_bytes: usize,
    },
    Text(Box<ThroughText>),
}

impl Decoder {
    pub(super) fn open(
        scan: &FileScan,
        input: &Arc<Input>,
        group: &RowGroupMetaData,
        column: &Column,
        source: Option<Source>,
    ) -> Result<Self, String> {
        let Some(source) = source else { return Ok(Self::Missing(arrow_type(&column.1))) };
        let (field, rows) = (&scan.footer.fields[source.field], group.num_rows() as usize);
        let bytes: u64 =
            field.leaves.clone().map(|leaf| group.column(leaf).uncompressed_size().unsigned_abs()).sum();
        let row_bytes = bytes as usize / rows.max(1);
        if let Some((leaf, meaning)) = field.flat.filter(|_| source.is_exact)
            && let chunk = group.column(leaf)
            && let Some(convert) =
                conversion(chunk.column_descr(), meaning, &column.1, &scan.request.eval.time_zone)
        {
            let pages = open_pages(input, chunk, rows).map_err(|error| error.to_string())?;
            let (descriptor, non_finite) = (chunk.column_descr_ptr(), scan.conversion.non_finite);
            let direct = Box::new(Direct::open(descriptor, pages, rows, (convert, &column.1), non_finite)?);
            let is_string = chunk.column_type() == Type::BYTE_ARRAY;
            let row_bytes = if is_string { row_bytes.max(direct.longest_entry()) } else { size_of::<i128>() };
            return Ok(Self::Direct { direct, row_bytes });
        }
        Ok(Self::Text(Box::new(ThroughText {
            reader: FieldReader::open(input, group, field, &scan.conversion)
                .map_err(|error| error.to_string())?,
            converter: Converter::new(column, &scan.request.eval.time_zone),
            bytes: Vec::new(),
            values: Vec::new(),
            row_bytes,
        })))
    }

    /// Estimates the size of a value.
    pub(super) fn row_bytes(&self) -> usize {
        match self {
            Self::Missing(_) => size_of::<i128>(),
            Self::Direct { row_bytes, .. } => *row_bytes,
            Self::Text(text) => text.row_bytes,
        }
    }

    pub(super) fn read(&mut self, rows: usize) -> Result<Batch, String> {
        match self {
            Self::Missing(data_type) => Ok(Batch::Values(new_null_array(data_type, rows))),
            Self::Direct { direct, .. } => direct.read(rows),
            Self::Text(text) => text.read(rows).map(Batch::Values),
        }
    }

    /// Returns the counts of [`LOSSES`].
    pub(super) fn losses(&self) -> [u64; 2] {
        match self {
            Self::Missing(_) => [0, 0],
            Self::Direct { direct, .. } => [direct.non_finite.unwrap_or(0), 0],
            Self::Text(text) => [text.reader.losses().non_finite, text.reader.losses().nanoseconds],
        }
    }
}

pub(super) struct ThroughText {
    reader: FieldReader,
    converter: Converter,
    bytes: Vec<u8>,
    values: Vec<Option<Range<usize>>>,
    row_bytes: usize,
}

impl ThroughText {
    fn read(&mut self, rows: usize) -> Result<ArrayRef, String> {
        self.bytes.clear();
        self.values.clear();
        self.reader.read(rows, &mut self.bytes, &mut self.values).map_err(|error| error.to_string())?;
        let mut builder = ColumnBuilder::new(&self.converter.column.1, rows);
        for value in &self.values {
            self.converter.append(value.clone().map(|range| &self.bytes[range]), &mut builder)?;
        }
        Ok(builder.finish())
    }
}
