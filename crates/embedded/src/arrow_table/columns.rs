//! Converts the Arrow arrays of other programs to the columns of chunks. A value is converted exactly or refused.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryBuilder, Int64Array, PrimitiveArray, UInt64Array,
};
use arrow::compute::take;
use arrow::datatypes::{
    DataType, Date32Type, Date64Type, Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type,
    DurationMicrosecondType, DurationMillisecondType, DurationNanosecondType, DurationSecondType,
    Float16Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type, Time32MillisecondType,
    Time32SecondType, Time64MicrosecondType, Time64NanosecondType, TimeUnit, TimestampMicrosecondType,
    TimestampMillisecondType, TimestampNanosecondType, TimestampSecondType, UInt8Type, UInt16Type,
    UInt32Type, UInt64Type,
};
use arrow::error::ArrowError;
use tidewater_chunk::DECIMAL128_DIGITS;
use tidewater_types::{
    Collation, Duration, FieldType, MAX_PRECISION, MAX_SCALE, Time, TimeZone, TypeCode, TypeFlags, vector,
};

const SECONDS_PER_DAY: i64 = 86_400;

/// A column, or the reason why there is none.
type Converted<T = ArrayRef> = Result<T, String>;

/// The SQL type of a column. One without a counterpart is a `LONGBLOB` that cannot be read, so that the others can.
pub(super) fn sql_type(from: &DataType, collation: Collation) -> FieldType {
    let unsigned = |code| FieldType::new(code).with_flags(TypeFlags::UNSIGNED);
    let fsp = |unit: &TimeUnit| match unit {
        TimeUnit::Second => 0,
        TimeUnit::Millisecond => 3,
        TimeUnit::Microsecond | TimeUnit::Nanosecond => 6,
    };
    match from {
        DataType::Null => FieldType::null(),
        DataType::Boolean => FieldType { length: 1, ..FieldType::new(TypeCode::Tiny) },
        DataType::Int8 => FieldType::new(TypeCode::Tiny),
        DataType::Int16 => FieldType::new(TypeCode::Short),
        DataType::Int32 => FieldType::new(TypeCode::Long),
        DataType::Int64 => FieldType::new(TypeCode::LongLong),
        DataType::UInt8 => unsigned(TypeCode::Tiny),
        DataType::UInt16 => unsigned(TypeCode::Short),
        DataType::UInt32 => unsigned(TypeCode::Long),
        DataType::UInt64 => unsigned(TypeCode::LongLong),
        DataType::Float16 | DataType::Float32 => FieldType::float(),
        DataType::Float64 => FieldType::double(),
        DataType::Decimal32(digits, scale)
        | DataType::Decimal64(digits, scale)
        | DataType::Decimal128(digits, scale)
        | DataType::Decimal256(digits, scale)
            if u8::try_from(*scale).is_ok_and(|scale| scale <= MAX_SCALE.min(*digits)) =>
        {
            FieldType::decimal(MAX_PRECISION.min(*digits), scale.unsigned_abs())
        }
        DataType::Date32 | DataType::Date64 => FieldType::date(),
        DataType::Timestamp(unit, _) => FieldType::datetime(fsp(unit)),
        DataType::Time32(unit) | DataType::Time64(unit) | DataType::Duration(unit) => {
            FieldType::duration(fsp(unit))
        }
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => {
            FieldType::new(TypeCode::LongBlob).with_collation(collation)
        }
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)
            if *item.data_type() == DataType::Float32 =>
        {
            FieldType::vector(None)
        }
        DataType::Dictionary(_, values) => sql_type(values, collation),
        _ => FieldType::new(TypeCode::LongBlob).with_collation(Collation::Binary),
    }
}

/// Converts an array to the column of its [`sql_type`]. Instants become local times of `zone`.
pub(super) fn convert(array: &ArrayRef, to: &FieldType, zone: &TimeZone) -> Converted {
    let is_decimal = to.code == TypeCode::NewDecimal;
    match array.data_type() {
        DataType::Null => Ok(Arc::new(Int64Array::new_null(array.len()))),
        DataType::Boolean => {
            Ok(Arc::new(Int64Array::from_iter(array.as_boolean().iter().map(|value| value.map(i64::from)))))
        }
        DataType::Int8 => Ok(Arc::new(widen::<Int8Type, Int64Type>(array))),
        DataType::Int16 => Ok(Arc::new(widen::<Int16Type, Int64Type>(array))),
        DataType::Int32 => Ok(Arc::new(widen::<Int32Type, Int64Type>(array))),
        DataType::Int64 => Ok(Arc::new(widen::<Int64Type, Int64Type>(array))),
        DataType::UInt8 => Ok(Arc::new(widen::<UInt8Type, UInt64Type>(array))),
        DataType::UInt16 => Ok(Arc::new(widen::<UInt16Type, UInt64Type>(array))),
        DataType::UInt32 => Ok(Arc::new(widen::<UInt32Type, UInt64Type>(array))),
        DataType::UInt64 => Ok(Arc::new(widen::<UInt64Type, UInt64Type>(array))),
        DataType::Float16 => finite(&widen::<Float16Type, Float32Type>(array)),
        DataType::Float32 => finite(array.as_primitive::<Float32Type>()),
        DataType::Float64 => finite(array.as_primitive::<Float64Type>()),
        DataType::Decimal32(..) if is_decimal => decimals(widen::<Decimal32Type, _>(array), to),
        DataType::Decimal64(..) if is_decimal => decimals(widen::<Decimal64Type, _>(array), to),
        DataType::Decimal128(..) if is_decimal => decimals(widen::<Decimal128Type, _>(array), to),
        DataType::Decimal256(..) if is_decimal => wide_decimals(array.as_primitive(), to),
        DataType::Date32 => {
            let seconds = widen::<Date32Type, Int64Type>(array).unary(|days| days * SECONDS_PER_DAY);
            times(&seconds, TimeUnit::Second, None)
        }
        DataType::Date64 => {
            let millis = widen::<Date64Type, Int64Type>(array);
            if millis.iter().flatten().any(|millis| millis % (SECONDS_PER_DAY * 1000) != 0) {
                return Err("a date has a time of day".to_owned());
            }
            times(&millis, TimeUnit::Millisecond, None)
        }
        DataType::Timestamp(unit, own_zone) => {
            let ticks = match unit {
                TimeUnit::Second => widen::<TimestampSecondType, _>(array),
                TimeUnit::Millisecond => widen::<TimestampMillisecondType, _>(array),
                TimeUnit::Microsecond => widen::<TimestampMicrosecondType, _>(array),
                TimeUnit::Nanosecond => widen::<TimestampNanosecondType, _>(array),
            };
            times(&ticks, *unit, own_zone.as_ref().map(|_| zone))
        }
        DataType::Time32(unit @ TimeUnit::Second) => durations(&widen::<Time32SecondType, _>(array), *unit),
        DataType::Time32(unit) => durations(&widen::<Time32MillisecondType, _>(array), *unit),
        DataType::Time64(unit @ TimeUnit::Microsecond) => {
            durations(&widen::<Time64MicrosecondType, _>(array), *unit)
        }
        DataType::Time64(unit) => durations(&widen::<Time64NanosecondType, _>(array), *unit),
        DataType::Duration(unit) => {
            let ticks = match unit {
                TimeUnit::Second => widen::<DurationSecondType, _>(array),
                TimeUnit::Millisecond => widen::<DurationMillisecondType, _>(array),
                TimeUnit::Microsecond => widen::<DurationMicrosecondType, _>(array),
                TimeUnit::Nanosecond => widen::<DurationNanosecondType, _>(array),
            };
            durations(&ticks, *unit)
        }
        DataType::Utf8 => strings(array.as_string::<i32>().iter()),
        DataType::LargeUtf8 => strings(array.as_string::<i64>().iter()),
        DataType::Utf8View => strings(array.as_string_view().iter()),
        DataType::Binary => strings(array.as_binary::<i32>().iter()),
        DataType::LargeBinary => strings(array.as_binary::<i64>().iter()),
        DataType::BinaryView => strings(array.as_binary_view().iter()),
        DataType::FixedSizeBinary(_) => strings(array.as_fixed_size_binary().iter()),
        DataType::List(_) if to.is_vector() => vectors(&mut array.as_list::<i32>().iter()),
        DataType::LargeList(_) if to.is_vector() => vectors(&mut array.as_list::<i64>().iter()),
        DataType::FixedSizeList(..) if to.is_vector() => vectors(&mut array.as_fixed_size_list().iter()),
        DataType::Dictionary(..) => {
            let dictionary = array.as_any_dictionary();
            convert(&take(dictionary.values(), dictionary.keys(), None).map_err(text)?, to, zone)
        }
        other => Err(format!("its type {other} has no counterpart in SQL")),
    }
}

fn text(error: ArrowError) -> String {
    error.to_string()
}

/// Copies even if the types are equal: the program can change its own buffer while an operator holds the result.
fn widen<From, To>(array: &ArrayRef) -> PrimitiveArray<To>
where
    From: ArrowPrimitiveType<Native: Into<To::Native>>,
    To: ArrowPrimitiveType,
{
    array.as_primitive::<From>().unary(Into::into)
}

fn finite<T: ArrowPrimitiveType<Native: Into<f64>>>(array: &PrimitiveArray<T>) -> Converted {
    let check = |value: T::Native| match value.into() {
        wide if wide.is_finite() => Ok(value),
        wide => Err(format!("SQL has no value {wide}; replace it with a null")),
    };
    Ok(Arc::new(array.try_unary::<_, T, _>(check)?))
}

fn decimals(values: PrimitiveArray<Decimal128Type>, to: &FieldType) -> Converted {
    let values = values.with_precision_and_scale(DECIMAL128_DIGITS, to.decimals as i8).map_err(text)?;
    // Arithmetic relies on the declared precision, which Arrow does not enforce.
    values.validate_decimal_precision(DECIMAL128_DIGITS.min(to.length as u8)).map_err(text)?;
    // The same goes for the slots of nulls.
    let values =
        values.try_unary::<_, Decimal128Type, String>(Ok)?.with_data_type(values.data_type().clone());
    Ok(Arc::new(values))
}

fn wide_decimals(values: &PrimitiveArray<Decimal256Type>, to: &FieldType) -> Converted {
    values.validate_decimal_precision(to.length as u8).map_err(text)?;
    if values.validate_decimal_precision(DECIMAL128_DIGITS).is_ok() {
        return decimals(values.unary(|value| value.as_i128()), to);
    }
    let wide = values.try_unary::<_, Decimal256Type, String>(Ok)?;
    let wide = wide.with_precision_and_scale(crate::batches::DECIMAL256_DIGITS, to.decimals as i8);
    Ok(Arc::new(wide.map_err(text)?))
}

fn micros(ticks: i64, unit: TimeUnit) -> Converted<i64> {
    // The callers refuse a saturated product as out of range.
    match unit {
        TimeUnit::Second => Ok(ticks.saturating_mul(1_000_000)),
        TimeUnit::Millisecond => Ok(ticks.saturating_mul(1000)),
        TimeUnit::Microsecond => Ok(ticks),
        TimeUnit::Nanosecond if ticks % 1000 == 0 => Ok(ticks / 1000),
        TimeUnit::Nanosecond => Err("a value has nanoseconds; round it to microseconds".to_owned()),
    }
}

fn times(ticks: &Int64Array, unit: TimeUnit, zone: Option<&TimeZone>) -> Converted {
    let packed: UInt64Array = ticks.try_unary(|ticks| {
        let micros = micros(ticks, unit)?;
        let offset = zone.map_or(0, |zone| i64::from(zone.offset_seconds(micros)) * 1_000_000);
        let time = Time::from_micros_since_epoch(micros.saturating_add(offset));
        let time = time.filter(|time| time.year() > 0);
        time.map(Time::packed).ok_or_else(|| "a value lies outside the years 1 to 9999".to_owned())
    })?;
    Ok(Arc::new(packed))
}

fn durations(ticks: &Int64Array, unit: TimeUnit) -> Converted {
    let micros: Int64Array = ticks.try_unary(|ticks| {
        let micros = micros(ticks, unit)?;
        Duration::from_micros(micros).map(|_| micros).ok_or_else(|| "a value exceeds 838:59:59".to_owned())
    })?;
    Ok(Arc::new(micros))
}

fn strings(values: impl ExactSizeIterator<Item = Option<impl AsRef<[u8]>>>) -> Converted {
    let mut builder = BinaryBuilder::with_capacity(values.len(), 0);
    for value in values {
        let length = value.as_ref().map_or(0, |value| value.as_ref().len());
        if i32::try_from(builder.values_slice().len() + length).is_err() {
            return Err("the values of one chunk exceed 2 GiB; lower tidb_max_chunk_size".to_owned());
        }
        builder.append_option(value);
    }
    Ok(Arc::new(builder.finish()))
}

fn vectors(lists: &mut dyn Iterator<Item = Option<ArrayRef>>) -> Converted {
    let encode = |list: ArrayRef| match list.null_count() {
        0 => vector::encode(list.as_primitive::<Float32Type>().values().iter().copied())
            .map_err(|error| error.to_string()),
        _ => Err("a vector has a null element".to_owned()),
    };
    strings(lists.map(|list| list.map(encode).transpose()).collect::<Converted<Vec<_>>>()?.into_iter())
}
