//! Converts values in Parquet's plain encoding to arrays, for the types that need no detour through text.
//!
//! Dictionaries and statistics have this encoding too. A value that its column cannot hold becomes NULL, and the caller
//! decides whether that is an error. The conversions of numbers preserve their order.

use std::sync::Arc;

use arrow::array::{ArrayRef, ArrowPrimitiveType, BinaryArray, PrimitiveArray};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{
    DataType as ArrowType, Decimal128Type, Float32Type, Float64Type, Int64Type, UInt64Type,
};
use parquet::basic::Type;
use parquet::schema::types::ColumnDescriptor;
use tidewater_chunk::{DECIMAL128_DIGITS, arrow_type, vectorized};
use tidewater_tabular::internal::parquet::Meaning;
use tidewater_types::{FieldType, Time, TimeZone, TypeCode};

const MICROS_PER_DAY: i64 = 86_400_000_000;
/// A power of two. It holds any 11 consecutive years.
const CACHED_DATES: usize = 4096;

/// Converts a number of values from the start of the bytes, and also returns how many bytes they took. Returns `None`
/// if there are too few. A Boolean takes a whole byte.
pub(super) type Convert = Box<dyn FnMut(&[u8], usize) -> Option<(ArrayRef, usize)> + Send>;

/// Returns the conversion of a column, if its type has one.
pub(super) fn conversion(
    column: &ColumnDescriptor,
    meaning: Meaning,
    to: &FieldType,
    zone: &TimeZone,
) -> Option<Convert> {
    let precision = u8::try_from(to.length).ok().filter(|digits| *digits <= DECIMAL128_DIGITS);
    let limit =
        precision.filter(|_| to.code == TypeCode::NewDecimal).map(|digits| 10_u128.pow(digits.into()));
    let (is_small, limit) = (limit.is_some(), limit.unwrap_or(0));
    // Arithmetic relies on the declared precision, which a file can exceed.
    let limit_word = u64::try_from(limit).unwrap_or(u64::MAX);
    let decimal = move |value: i64| (i128::from(value), value.unsigned_abs() < limit_word);
    let is_utc_session = zone.has_one_offset() && zone.offset_seconds(0) == 0;
    let (int32, int64) = (i32::from_le_bytes, i64::from_le_bytes);
    Some(match (column.physical_type(), meaning, arrow_type(to)) {
        (Type::BOOLEAN, Meaning::Plain, ArrowType::Int64) => {
            fixed::<Int64Type, 1>(to, |[value]| (i64::from(value), true))
        }
        (Type::INT32, Meaning::Plain, ArrowType::Int64) => {
            fixed::<Int64Type, 4>(to, move |value| (int32(value).into(), true))
        }
        (Type::INT64, Meaning::Plain, ArrowType::Int64) => {
            fixed::<Int64Type, 8>(to, move |value| (int64(value), true))
        }
        (Type::INT32, Meaning::Unsigned, ArrowType::UInt64) => {
            fixed::<UInt64Type, 4>(to, |value| (u32::from_le_bytes(value).into(), true))
        }
        (Type::INT64, Meaning::Unsigned, ArrowType::UInt64) => {
            fixed::<UInt64Type, 8>(to, |value| (u64::from_le_bytes(value), true))
        }
        (Type::FLOAT, Meaning::Plain, ArrowType::Float32) => fixed::<Float32Type, 4>(to, |value| {
            (f32::from_le_bytes(value), f32::from_le_bytes(value).is_finite())
        }),
        (Type::DOUBLE, Meaning::Plain, ArrowType::Float64) => fixed::<Float64Type, 8>(to, |value| {
            (f64::from_le_bytes(value), f64::from_le_bytes(value).is_finite())
        }),
        (Type::INT32, Meaning::Decimal { .. }, _) if is_small => {
            fixed::<Decimal128Type, 4>(to, move |value| decimal(int32(value).into()))
        }
        (Type::INT64, Meaning::Decimal { .. }, _) if is_small => {
            fixed::<Decimal128Type, 8>(to, move |value| decimal(int64(value)))
        }
        (Type::FIXED_LEN_BYTE_ARRAY, Meaning::Decimal { .. }, _)
            if is_small && (1..=16).contains(&column.type_length()) =>
        {
            big_endian_decimals(to, column.type_length() as usize, limit)
        }
        (Type::INT32, Meaning::Date, ArrowType::UInt64) => {
            let mut cache = vec![(i64::MIN, 0); CACHED_DATES];
            fixed::<UInt64Type, 4>(to, move |value| {
                let (days, entry) =
                    (i64::from(int32(value)), &mut cache[int32(value) as usize % CACHED_DATES]);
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
            fixed::<UInt64Type, 8>(to, move |ticks| time(int64(ticks).checked_mul(1_000_000 / per_second)))
        }
        (Type::BYTE_ARRAY, Meaning::Text | Meaning::Plain, _) => {
            let is_text = to.is_text();
            Box::new(move |bytes, count| strings(bytes, count, is_text))
        }
        _ => return None,
    })
}

/// Says why a conversion to this type has returned NULL.
pub(super) fn problem(to: &FieldType) -> String {
    match to.code {
        TypeCode::Float | TypeCode::Double => "a value is NaN or infinite".to_owned(),
        _ if to.is_text() => "a value is not UTF-8".to_owned(),
        _ => format!("a value is out of range for {}", to.to_sql()),
    }
}

/// `convert` also returns whether the value is valid, so that the loop over it has no branch.
fn fixed<A: ArrowPrimitiveType, const WIDTH: usize>(
    to: &FieldType,
    mut convert: impl FnMut([u8; WIDTH]) -> (A::Native, bool) + Send + 'static,
) -> Convert {
    let data_type = arrow_type(to);
    Box::new(move |bytes, count| {
        let values = bytes.as_chunks::<WIDTH>().0.get(..count)?;
        Some((array::<A, _>(&data_type, values.iter(), |value| convert(*value)), count * WIDTH))
    })
}

fn big_endian_decimals(to: &FieldType, width: usize, limit: u128) -> Convert {
    let data_type = arrow_type(to);
    Box::new(move |bytes, count| {
        // With padding, every value can be loaded as 16 bytes.
        let padded = [bytes.get(..count * width)?, &[0; 16]].concat();
        let decimal = |at: usize| {
            let word = padded[at * width..].first_chunk().expect("the values are padded");
            let value = i128::from_be_bytes(*word) >> (8 * (16 - width));
            (value, value.unsigned_abs() < limit)
        };
        Some((array::<Decimal128Type, _>(&data_type, 0..count, decimal), count * width))
    })
}

fn array<A: ArrowPrimitiveType, T>(
    data_type: &ArrowType,
    stored: impl ExactSizeIterator<Item = T> + Clone,
    mut convert: impl FnMut(T) -> (A::Native, bool),
) -> ArrayRef {
    let mut values = vec![A::Native::default(); stored.len()];
    let invalid = vectorized(
        &mut values,
        #[inline(always)]
        |values| {
            let mut invalid = 0_u64;
            for (value, stored) in values.iter_mut().zip(stored.clone()) {
                let (converted, is_valid) = convert(stored);
                *value = converted;
                invalid += u64::from(!is_valid);
            }
            invalid
        },
    );
    let nulls =
        (invalid > 0).then(|| NullBuffer::from(Vec::from_iter(stored.map(|stored| convert(stored).1))));
    if let Some(nulls) = &nulls {
        (!nulls.inner()).set_indices().for_each(|row| values[row] = A::Native::default());
    }
    Arc::new(PrimitiveArray::<A>::new(values.into(), nulls).with_data_type(data_type.clone()))
}

#[cold]
fn time(micros: Option<i64>) -> (u64, bool) {
    // MySQL's calendar differs from Parquet's in the year 0.
    let time = micros.and_then(Time::from_micros_since_epoch).filter(|time| time.year() > 0);
    (time.map_or(0, Time::packed), time.is_some())
}

/// Each string follows its length.
fn strings(plain: &[u8], count: usize, is_text: bool) -> Option<(ArrayRef, usize)> {
    let (mut offsets, mut rest, mut end) = (Vec::with_capacity(count.min(plain.len()) + 1), plain, 0_i32);
    offsets.push(0);
    for _ in 0..count {
        let (length, after) = rest.split_first_chunk()?;
        rest = after.get(u32::from_le_bytes(*length) as usize..)?;
        end = end.checked_add_unsigned(u32::from_le_bytes(*length))?;
        offsets.push(end);
    }
    let (offsets, mut bytes) = (OffsetBuffer::new(offsets.into()), Vec::with_capacity(end as usize));
    for (row, length) in offsets.lengths().enumerate() {
        bytes.extend_from_slice(&plain[bytes.len() + 4 * (row + 1)..][..length]);
    }
    let is_utf8 = |ends: &[i32]| str::from_utf8(&bytes[ends[0] as usize..ends[1] as usize]).is_ok();
    let nulls =
        (is_text && !bytes.is_ascii()).then(|| NullBuffer::from_iter(offsets.windows(2).map(is_utf8)));
    let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
    Some((Arc::new(BinaryArray::new(offsets, bytes.into(), nulls)), plain.len() - rest.len()))
}
