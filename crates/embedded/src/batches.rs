//! Chunks as Arrow record batches: columns with the types that other Arrow programs expect.
//!
//! Inside the database dates are packed numbers, text is binary and a DECIMAL may be wider than declared.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, Date32Array, Decimal128Array, Decimal256Array, DurationMicrosecondArray,
    Int32Array, ListArray, NullArray, StringArray, TimestampMicrosecondArray, UInt32Array,
};
use arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Field, Float32Type, Int64Type, Schema, SchemaRef, TimeUnit,
    UInt64Type, i256,
};
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use tidewater_chunk::{Chunk, DECIMAL128_DIGITS, datum_at, decimal_scale};
use tidewater_session::ResultField;
use tidewater_types::{Datum, FieldType, Time, TypeCode};

/// Most digits of a DECIMAL, and of a `Decimal256` that can hold one.
pub(crate) const DECIMAL256_DIGITS: u8 = 76;

/// The Arrow schema of a result.
pub struct Layout<'a> {
    fields: &'a [ResultField],
    schema: SchemaRef,
}

impl<'a> Layout<'a> {
    /// The layout of a result with these columns.
    pub fn new(fields: &'a [ResultField]) -> Self {
        let columns = fields.iter().map(|field| Field::new(&field.name, data_type(field), true));
        Self { fields, schema: Arc::new(Schema::new(columns.collect::<Vec<_>>())) }
    }

    /// The schema of every batch.
    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    /// The chunk's rows with this schema.
    pub fn batch(&self, chunk: &Chunk) -> Result<RecordBatch, ArrowError> {
        let columns = self.fields.iter().zip(chunk.columns()).zip(self.schema.fields());
        let columns = columns
            .map(|((field, column), wanted)| convert(column, &field.field_type, wanted.data_type()))
            .collect::<Result<Vec<_>, _>>()?;
        // A result without columns has rows, too.
        let options = RecordBatchOptions::new().with_row_count(Some(chunk.num_rows()));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)
    }
}

/// The Arrow type of a result's column. INT columns of tables are 32 bits wide, computed integers always 64.
fn data_type(field: &ResultField) -> DataType {
    let field_type = &field.field_type;
    let is_stored = !field.org_name.is_empty();
    match field_type.code {
        TypeCode::Null => DataType::Null,
        TypeCode::Tiny | TypeCode::Short | TypeCode::Int24 | TypeCode::Long if is_stored => {
            if field_type.is_unsigned() { DataType::UInt32 } else { DataType::Int32 }
        }
        TypeCode::Tiny | TypeCode::Short | TypeCode::Int24 | TypeCode::Long | TypeCode::LongLong => {
            if field_type.is_unsigned() {
                DataType::UInt64
            } else {
                DataType::Int64
            }
        }
        TypeCode::Year => DataType::Int64,
        TypeCode::Bit => DataType::UInt64,
        TypeCode::Float => DataType::Float32,
        TypeCode::Double => DataType::Float64,
        TypeCode::NewDecimal => {
            let scale = decimal_scale(field_type) as i8;
            // A declared length may lack; then the widest is right.
            match u8::try_from(field_type.length) {
                Ok(digits) if (1..=DECIMAL128_DIGITS).contains(&digits) => {
                    DataType::Decimal128(DECIMAL128_DIGITS, scale)
                }
                _ => DataType::Decimal256(DECIMAL256_DIGITS, scale),
            }
        }
        TypeCode::Date => DataType::Date32,
        TypeCode::DateTime | TypeCode::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        TypeCode::Duration => DataType::Duration(TimeUnit::Microsecond),
        TypeCode::Enum | TypeCode::Set | TypeCode::Json => DataType::Utf8,
        _ if field_type.is_vector() => DataType::new_list(DataType::Float32, true),
        TypeCode::VarChar
        | TypeCode::VarString
        | TypeCode::String
        | TypeCode::TinyBlob
        | TypeCode::Blob
        | TypeCode::MediumBlob
        | TypeCode::LongBlob
        | TypeCode::Geometry => {
            if field_type.is_binary_string() {
                DataType::Binary
            } else {
                DataType::Utf8
            }
        }
    }
}

fn convert(column: &ArrayRef, field_type: &FieldType, wanted: &DataType) -> Result<ArrayRef, ArrowError> {
    let out_of_range = |value: &dyn std::fmt::Display| {
        ArrowError::CastError(format!("{value} does not fit a column of type {wanted}"))
    };
    Ok(match wanted {
        _ if column.data_type() == wanted => Arc::clone(column),
        DataType::Null => Arc::new(NullArray::new(column.len())),
        DataType::List(_) => {
            let elements = |stored| tidewater_types::vector::elements(stored).map(Some);
            let vectors = column.as_binary::<i32>().iter().map(|stored| stored.map(elements));
            Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>(vectors))
        }
        DataType::Int32 => {
            let narrow = |value: i64| i32::try_from(value).map_err(|_| out_of_range(&value));
            let narrowed: Int32Array = column.as_primitive::<Int64Type>().try_unary(narrow)?;
            Arc::new(narrowed)
        }
        DataType::UInt32 => {
            let narrow = |value: u64| u32::try_from(value).map_err(|_| out_of_range(&value));
            let narrowed: UInt32Array = column.as_primitive::<UInt64Type>().try_unary(narrow)?;
            Arc::new(narrowed)
        }
        DataType::Date32 => {
            let days = |time: Time| i32::try_from(time.micros_since_epoch()?.div_euclid(MICROS_PER_DAY)).ok();
            Arc::new(times(column).map(|time| time.and_then(days)).collect::<Date32Array>())
        }
        DataType::Timestamp(..) => {
            let micros = times(column).map(|time| time.and_then(Time::micros_since_epoch));
            Arc::new(micros.collect::<TimestampMicrosecondArray>())
        }
        DataType::Duration(_) => {
            let micros = column.as_primitive::<Int64Type>();
            Arc::new(DurationMicrosecondArray::new(micros.values().clone(), micros.nulls().cloned()))
        }
        DataType::Decimal128(digits, scale) => {
            let narrow = |value: i256| value.to_i128().ok_or_else(|| out_of_range(&value));
            let values: Decimal128Array = match column.data_type() {
                DataType::Decimal128(..) => column.as_primitive::<Decimal128Type>().clone(),
                _ => column.as_primitive::<Decimal256Type>().try_unary(narrow)?,
            };
            Arc::new(values.with_precision_and_scale(*digits, *scale)?)
        }
        DataType::Decimal256(digits, scale) => {
            let values: Decimal256Array = match column.data_type() {
                DataType::Decimal256(..) => column.as_primitive::<Decimal256Type>().clone(),
                _ => column.as_primitive::<Decimal128Type>().unary(i256::from_i128),
            };
            Arc::new(values.with_precision_and_scale(*digits, *scale)?)
        }
        DataType::Utf8 => match column.as_binary_opt::<i32>() {
            Some(text) if field_type.is_text() => Arc::new(StringArray::try_from_binary(text.clone())?),
            _ => Arc::new(texts(column, field_type)),
        },
        _ => return Err(ArrowError::CastError(format!("cannot convert {} to {wanted}", column.data_type()))),
    })
}

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Dates and times that the calendar has.
fn times(column: &ArrayRef) -> impl Iterator<Item = Option<Time>> {
    let packed = column.as_primitive::<UInt64Type>();
    packed.iter().map(|value| value.and_then(Time::from_packed).filter(|time| time.is_calendar_date()))
}

/// The values as MySQL prints them: names of ENUMs and SETs, JSON texts.
fn texts(column: &ArrayRef, field_type: &FieldType) -> StringArray {
    let text = |row| match datum_at(column, row, field_type) {
        Datum::Null => None,
        value => {
            let mut text = Vec::new();
            field_type.write_text(&value, &mut text);
            Some(String::from_utf8_lossy(&text).into_owned())
        }
    };
    (0..column.len()).map(text).collect()
}
