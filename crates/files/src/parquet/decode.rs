//! Decodes one column of a row group.
//!
//! Common types go straight to arrays. All others take the path of an import, through text, which also defines what the
//! direct path must return.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, ArrowPrimitiveType, PrimitiveArray, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{
    DataType as ArrowType, Decimal128Type, Float32Type, Float64Type, Int64Type, UInt64Type,
};
use parquet::basic::Type;
use parquet::column::page::PageReader;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{self, DataType, FixedLenByteArray};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::statistics::{Statistics, ValueStatistics};
use tidewater_chunk::{ColumnBuilder, DECIMAL128_DIGITS, arrow_type};
use tidewater_tabular::internal::parquet::{FieldReader, Meaning, NonFinite, open_pages};
use tidewater_types::{FieldType, Time, TypeCode};

use super::input::Input;
use super::strings::Strings;
use super::{FileScan, Source};
use crate::columns::Column;
use crate::convert::Converter;

const MICROS_PER_DAY: i64 = 86_400_000_000;
/// A power of two. It holds any 11 consecutive years.
const CACHED_DATES: usize = 4096;

/// The changes of values that options can allow.
pub(super) const LOSSES: [&str; 2] =
    ["NaN or infinite values were read as NULL", "values were truncated to microseconds"];

pub(super) enum Decoder {
    /// The file lacks the column.
    Missing(ArrowType),
    Numbers(Box<dyn Numbers>),
    Strings(Box<Strings>),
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
        if let Some((leaf, meaning)) = field.flat.filter(|_| source.is_exact) {
            let chunk = group.column(leaf);
            let pages = || open_pages(input, chunk, rows).map_err(|error| error.to_string());
            if let Some(mut numbers) = numbers(scan, chunk, meaning, &column.1) {
                numbers.open(chunk, pages()?, scan.conversion.non_finite);
                return Ok(Self::Numbers(numbers));
            }
            if chunk.column_type() == Type::BYTE_ARRAY && matches!(meaning, Meaning::Text | Meaning::Plain) {
                return Ok(Self::Strings(Box::new(Strings::open(
                    chunk,
                    pages()?,
                    column.1.is_text(),
                    row_bytes,
                )?)));
            }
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

    /// Estimates the size of a value of variable length.
    pub(super) fn row_bytes(&self) -> usize {
        match self {
            Self::Missing(_) | Self::Numbers(_) => 0,
            Self::Strings(strings) => strings.row_bytes,
            Self::Text(text) => text.row_bytes,
        }
    }

    pub(super) fn read(&mut self, rows: usize) -> Result<ArrayRef, String> {
        match self {
            Self::Missing(data_type) => Ok(new_null_array(data_type, rows)),
            Self::Numbers(numbers) => numbers.read(rows),
            Self::Strings(strings) => strings.read(rows),
            Self::Text(text) => text.read(rows),
        }
    }

    /// Returns the counts of [`LOSSES`].
    pub(super) fn losses(&self) -> [u64; 2] {
        match self {
            Self::Missing(_) | Self::Strings(_) => [0, 0],
            Self::Numbers(numbers) => [numbers.non_finite(), 0],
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

/// A column of fixed width.
pub(super) trait Numbers: Send {
    fn open(&mut self, chunk: &ColumnChunkMetaData, pages: Box<dyn PageReader>, non_finite: NonFinite);

    fn read(&mut self, rows: usize) -> Result<ArrayRef, String>;

    /// The number of NaN and infinite values that were read as NULL.
    fn non_finite(&self) -> u64;

    /// Returns the minimum and the maximum as two rows.
    fn bounds(&mut self, statistics: &Statistics) -> Option<ArrayRef>;
}

/// Returns the direct decoder of a column, if its type has one. The conversions preserve the order of values.
pub(super) fn numbers(
    scan: &FileScan,
    chunk: &ColumnChunkMetaData,
    meaning: Meaning,
    to: &FieldType,
) -> Option<Box<dyn Numbers>> {
    use data_type::{
        BoolType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type as I32, Int64Type as I64,
    };
    let precision = u8::try_from(to.length).ok().filter(|digits| *digits <= DECIMAL128_DIGITS);
    let limit =
        precision.filter(|_| to.code == TypeCode::NewDecimal).map(|digits| 10_u128.pow(digits.into()));
    // Arithmetic relies on the declared precision, which a file can exceed.
    let decimal = move |value: i128| (value, value.unsigned_abs() < limit.unwrap_or(0));
    let is_small = limit.is_some();
    let zone = &scan.request.eval.time_zone;
    let is_utc_session = zone.has_one_offset() && zone.offset_seconds(0) == 0;
    Some(match (chunk.column_type(), meaning, arrow_type(to)) {
        (Type::BOOLEAN, Meaning::Plain, ArrowType::Int64) => {
            direct::<BoolType, Int64Type>(to, |value| (i64::from(*value), true))
        }
        (Type::INT32, Meaning::Plain, ArrowType::Int64) => {
            direct::<I32, Int64Type>(to, |value| (i64::from(*value), true))
        }
        (Type::INT64, Meaning::Plain, ArrowType::Int64) => {
            direct::<I64, Int64Type>(to, |value| (*value, true))
        }
        (Type::INT32, Meaning::Unsigned, ArrowType::UInt64) => {
            direct::<I32, UInt64Type>(to, |value| (u64::from(*value as u32), true))
        }
        (Type::INT64, Meaning::Unsigned, ArrowType::UInt64) => {
            direct::<I64, UInt64Type>(to, |value| (*value as u64, true))
        }
        (Type::FLOAT, Meaning::Plain, ArrowType::Float32) => {
            direct::<FloatType, Float32Type>(to, |value| (*value, value.is_finite()))
        }
        (Type::DOUBLE, Meaning::Plain, ArrowType::Float64) => {
            direct::<DoubleType, Float64Type>(to, |value| (*value, value.is_finite()))
        }
        (Type::INT32, Meaning::Decimal { .. }, _) if is_small => {
            direct::<I32, Decimal128Type>(to, move |value| decimal((*value).into()))
        }
        (Type::INT64, Meaning::Decimal { .. }, _) if is_small => {
            direct::<I64, Decimal128Type>(to, move |value| decimal((*value).into()))
        }
        (Type::FIXED_LEN_BYTE_ARRAY, Meaning::Decimal { .. }, _) if is_small => {
            direct::<FixedLenByteArrayType, Decimal128Type>(to, move |value| decimal(big_endian(value)))
        }
        (Type::INT32, Meaning::Date, ArrowType::UInt64) => {
            let mut cache = vec![(i64::MIN, 0); CACHED_DATES];
            direct::<I32, UInt64Type>(to, move |days| {
                let (days, entry) = (i64::from(*days), &mut cache[*days as usize % CACHED_DATES]);
                if entry.0 != days {
                    *entry = (days, time(days.checked_mul(MICROS_PER_DAY)).0);
                }
                (entry.1, entry.1 != 0)
            })
        }
        (
            Type::INT64,
            Meaning::Timestamp { per_second: per_second @ (1_000 | 1_000_000), is_utc },
            ArrowType::UInt64,
        ) if !is_utc || is_utc_session => {
            direct::<I64, UInt64Type>(to, move |ticks| time(ticks.checked_mul(1_000_000 / per_second)))
        }
        _ => return None,
    })
}

/// Returns a value that exceeds every precision if the bytes do not fit.
fn big_endian(value: &FixedLenByteArray) -> i128 {
    match value.data() {
        [first, rest @ ..] if rest.len() < 16 => {
            rest.iter().fold(i128::from(*first as i8), |high, low| high << 8 | i128::from(*low))
        }
        _ => i128::MAX,
    }
}

#[cold]
fn time(micros: Option<i64>) -> (u64, bool) {
    // MySQL's calendar differs from Parquet's in the year 0.
    let time = micros.and_then(Time::from_micros_since_epoch).filter(|time| time.year() > 0);
    (time.map_or(0, Time::packed), time.is_some())
}

/// `convert` also returns whether the value is valid, so that the loop over it has no branch.
fn direct<P: DataType, A: ArrowPrimitiveType>(
    to: &FieldType,
    convert: impl FnMut(&P::T) -> (A::Native, bool) + Send + 'static,
) -> Box<dyn Numbers>
where
    P::T: 'static,
{
    let (levels, values, output) = (Vec::new(), Vec::new(), std::marker::PhantomData::<fn() -> A>);
    Box::new(Direct::<P, A, _> {
        reader: None,
        levels,
        values,
        to: to.clone(),
        convert,
        non_finite: None,
        output,
    })
}

struct Direct<P: DataType, A, F> {
    reader: Option<ColumnReaderImpl<P>>,
    levels: Vec<i16>,
    /// Without NULLs.
    values: Vec<P::T>,
    to: FieldType,
    convert: F,
    /// Set if such values become NULL, and counts them.
    non_finite: Option<u64>,
    output: std::marker::PhantomData<fn() -> A>,
}

impl<P: DataType, A: ArrowPrimitiveType, F: FnMut(&P::T) -> (A::Native, bool)> Direct<P, A, F> {
    fn array(&mut self, rows: usize) -> Result<ArrayRef, String> {
        let mut are_valid = true;
        let mut values = Vec::from_iter(self.values.iter().map(|value| {
            let (value, is_valid) = (self.convert)(value);
            are_valid &= is_valid;
            value
        }));
        if !are_valid && self.non_finite.is_none() {
            return Err(match self.to.code {
                TypeCode::Float | TypeCode::Double => "a value is NaN or infinite".to_owned(),
                _ => format!("a value is out of range for {}", self.to.to_sql()),
            });
        }
        let mut nulls = None;
        if let Some(count) = self.non_finite.as_mut().filter(|_| !are_valid) {
            self.levels.resize(rows, 1);
            let present = self.levels.iter_mut().filter(|level| **level > 0);
            present.zip(&self.values).for_each(|(level, value)| *level = (self.convert)(value).1.into());
            values = self
                .values
                .iter()
                .map(&mut self.convert)
                .filter_map(|(value, is_valid)| is_valid.then_some(value))
                .collect();
            *count += (self.values.len() - values.len()) as u64;
        }
        if values.len() < rows {
            let mut present = values.into_iter();
            let value = |level: &i16| if *level > 0 { present.next() } else { None }.unwrap_or_default();
            values = self.levels.iter().map(value).collect();
            nulls = Some(NullBuffer::from_iter(self.levels.iter().map(|level| *level > 0)));
        }
        Ok(Arc::new(PrimitiveArray::<A>::new(values.into(), nulls).with_data_type(arrow_type(&self.to))))
    }
}

impl<P: DataType, A: ArrowPrimitiveType, F: FnMut(&P::T) -> (A::Native, bool) + Send> Numbers
    for Direct<P, A, F>
where
    P::T: 'static,
{
    fn open(&mut self, chunk: &ColumnChunkMetaData, pages: Box<dyn PageReader>, non_finite: NonFinite) {
        self.reader = Some(ColumnReaderImpl::new(chunk.column_descr_ptr(), pages));
        let is_float = matches!(self.to.code, TypeCode::Float | TypeCode::Double);
        self.non_finite = (is_float && non_finite == NonFinite::Null).then_some(0);
    }

    fn non_finite(&self) -> u64 {
        self.non_finite.unwrap_or(0)
    }

    fn read(&mut self, rows: usize) -> Result<ArrayRef, String> {
        let reader = self.reader.as_mut().expect("the column is open");
        if read_rows(reader, rows, &mut self.levels, &mut self.values)? < rows {
            return Err(too_few_rows());
        }
        self.array(rows)
    }

    fn bounds(&mut self, statistics: &Statistics) -> Option<ArrayRef> {
        let typed: &dyn std::any::Any = match statistics {
            Statistics::Boolean(typed) => typed,
            Statistics::Int32(typed) => typed,
            Statistics::Int64(typed) => typed,
            Statistics::Float(typed) => typed,
            Statistics::Double(typed) => typed,
            Statistics::FixedLenByteArray(typed) if typed.min_is_exact() && typed.max_is_exact() => typed,
            _ => return None,
        };
        let typed = typed.downcast_ref::<ValueStatistics<P::T>>()?;
        self.values = vec![typed.min_opt()?.clone(), typed.max_opt()?.clone()];
        self.array(2).ok()
    }
}

/// Replaces the levels and values with those of up to `rows` rows, and returns their number.
pub(super) fn read_rows<P: DataType>(
    reader: &mut ColumnReaderImpl<P>,
    rows: usize,
    levels: &mut Vec<i16>,
    values: &mut Vec<P::T>,
) -> Result<usize, String> {
    levels.clear();
    values.clear();
    reader
        .read_records(rows, Some(levels), None, values)
        .map(|(rows, ..)| rows)
        .map_err(|error| error.to_string())
}

pub(super) fn too_few_rows() -> String {
    "the column has fewer rows than its row group".to_owned()
}
