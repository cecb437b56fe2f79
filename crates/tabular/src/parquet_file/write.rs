//! Writes Parquet files with Snappy compression.

use std::io::Write;
use std::str::FromStr;
use std::sync::Arc;

use jiff::civil::DateTime;
use num_bigint::{BigInt, Sign};
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type, Int64Type,
};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;

use super::values::EPOCH;
use crate::writer::RowSink;
use crate::{Batch, Error, OutputType};

const GROUP_BYTES_DEFAULT: usize = 64 << 20;

pub(crate) struct ParquetSink {
    file: SerializedFileWriter<Box<dyn Write + Send>>,
    columns: Vec<(String, OutputType)>,
    group: Batch,
    group_bytes: usize,
}

impl ParquetSink {
    pub(crate) fn new(
        output: Box<dyn Write + Send>,
        columns: Vec<(String, OutputType)>,
        group_bytes: Option<usize>,
    ) -> Result<Self, Error> {
        let fields =
            columns.iter().map(|(name, kind)| field(name, *kind).map(Arc::new)).collect::<Result<_, _>>()?;
        let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        Ok(Self {
            file: SerializedFileWriter::new(output, schema.into(), properties.into())?,
            columns,
            group: Batch::default(),
            group_bytes: group_bytes.unwrap_or(GROUP_BYTES_DEFAULT),
        })
    }

    fn write_group(&mut self) -> Result<(), Error> {
        let (rows, mut group) = (std::mem::take(&mut self.group), self.file.next_row_group()?);
        let since_epoch = |text: &[u8]| Some(parse::<DateTime>(text)?.duration_since(EPOCH));
        for (index, (name, kind)) in self.columns.iter().enumerate() {
            let fields = rows.fields[index..].iter().step_by(self.columns.len());
            let values = fields.map(|field| field.clone().map(|range| &rows.bytes[range])).collect();
            let column =
                Column { name, values, writer: group.next_column()?.expect("the schema has the column") };
            match *kind {
                OutputType::Int => column.write::<Int64Type>(&parse),
                OutputType::UInt => column.write::<Int64Type>(&|text| Some(parse::<u64>(text)? as i64)),
                OutputType::Float => column.write::<FloatType>(&parse),
                OutputType::Double => column.write::<DoubleType>(&parse),
                OutputType::Decimal(precision, scale) => column
                    .write::<FixedLenByteArrayType>(&|text| Some(unscaled(text, precision, scale)?.into())),
                OutputType::Date => {
                    column.write::<Int32Type>(&|text| Some((since_epoch(text)?.as_hours() / 24) as i32))
                }
                OutputType::DateTime | OutputType::UtcTimestamp => {
                    column.write::<Int64Type>(&|text| Some(since_epoch(text)?.as_micros() as i64))
                }
                OutputType::Text | OutputType::Json | OutputType::Binary => {
                    column.write::<ByteArrayType>(&|bytes| Some(bytes.to_vec().into()))
                }
            }?;
        }
        group.close()?;
        Ok(())
    }
}

impl RowSink for ParquetSink {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error> {
        let Batch { bytes, fields, .. } = &mut self.group;
        for value in row {
            fields.push(value.as_ref().map(|value| bytes.len()..bytes.len() + value.len()));
            bytes.extend_from_slice(value.as_deref().unwrap_or_default());
        }
        if bytes.len() + size_of_val(&fields[..]) >= self.group_bytes { self.write_group() } else { Ok(()) }
    }

    fn finish(mut self: Box<Self>) -> Result<(), Error> {
        if !self.group.fields.is_empty() {
            self.write_group()?;
        }
        Ok(self.file.into_inner()?.flush()?)
    }
}

struct Column<'a> {
    name: &'a str,
    values: Vec<Option<&'a [u8]>>,
    writer: SerializedColumnWriter<'a>,
}

impl Column<'_> {
    fn write<T: DataType>(mut self, convert: &dyn Fn(&[u8]) -> Option<T::T>) -> Result<(), Error> {
        let invalid = |text| {
            Error::File(format!(
                "Parquet cannot represent '{}' in column '{}'",
                String::from_utf8_lossy(text),
                self.name
            ))
        };
        let levels: Vec<_> = self.values.iter().map(|value| i16::from(value.is_some())).collect();
        let values = self.values.iter().flatten().map(|&text| convert(text).ok_or_else(|| invalid(text)));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        self.writer.typed::<T>().write_batch(&values, Some(&levels), None)?;
        Ok(self.writer.close()?)
    }
}

fn field(name: &str, kind: OutputType) -> Result<Type, Error> {
    let of = |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let builder = match kind {
        OutputType::Int => of(Physical::INT64, None),
        OutputType::UInt => of(Physical::INT64, Some(LogicalType::integer(64, false))),
        OutputType::Float => of(Physical::FLOAT, None),
        OutputType::Double => of(Physical::DOUBLE, None),
        OutputType::Decimal(precision, scale) => {
            of(Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale.into(), precision.into())))
                .with_precision(precision.into())
                .with_scale(scale.into())
                .with_length(decimal_bytes(precision) as i32)
        }
        OutputType::Date => of(Physical::INT32, Some(LogicalType::Date)),
        OutputType::DateTime => of(Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        OutputType::UtcTimestamp => of(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        OutputType::Text => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        OutputType::Json => of(Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        OutputType::Binary => of(Physical::BYTE_ARRAY, None),
    };
    Ok(builder.with_repetition(Repetition::OPTIONAL).build()?)
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// A digit takes less than 3.33 bits, and the sign one.
fn decimal_bytes(precision: u8) -> usize {
    (usize::from(precision) * 333 / 100 + 2).div_ceil(8)
}

fn unscaled(text: &[u8], precision: u8, scale: u8) -> Option<Vec<u8>> {
    let text = std::str::from_utf8(text).ok()?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let zeros = "0".repeat(usize::from(scale).checked_sub(fraction.len())?);
    let number: BigInt = [whole, fraction, &zeros].concat().parse().ok()?;
    let (bytes, sign) = (number.to_signed_bytes_be(), if number.sign() == Sign::Minus { 0xff } else { 0 });
    Some([vec![sign; decimal_bytes(precision).checked_sub(bytes.len())?], bytes].concat())
}
