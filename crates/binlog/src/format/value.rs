//! Row images: values in the layout of MySQL's storage engines.

use tidewater_cdc::Table;
use tidewater_types::{
    Datum, Duration, ErrorCode, FieldType, SqlError, Time, TimeZone, TypeCode as T, vector,
};

use super::{json, write_bitmap};

pub(super) fn write_row(table: &Table, row: &[Datum], out: &mut Vec<u8>) -> Result<(), SqlError> {
    write_bitmap(row.iter().map(Datum::is_null), out);
    for (column, value) in table.columns().zip(row) {
        write_value(&column.field_type, value, out).ok_or_else(|| {
            SqlError::new(
                ErrorCode::UnknownError,
                format!("a value of {table:?}.{} does not fit its type", column.name),
            )
        })?;
    }
    Ok(())
}

fn write_value(column: &FieldType, value: &Datum, out: &mut Vec<u8>) -> Option<()> {
    match (value, column.code) {
        (Datum::Null, _) => {}
        (Datum::Int(number), _) => write_integer(column, *number as u64, out)?,
        (Datum::UInt(number), _) => write_integer(column, *number, out)?,
        (Datum::Float(number), T::Float) => out.extend(number.to_le_bytes()),
        (Datum::Double(number), T::Float) => out.extend((*number as f32).to_le_bytes()),
        (Datum::Double(number), T::Double) => out.extend(number.to_le_bytes()),
        (Datum::Decimal(number), T::NewDecimal) => {
            let [precision, scale] = decimal_digits(column);
            number.write_mysql_bin(precision, scale, out).ok()?;
        }
        (Datum::Time(time), _) => write_time(column, *time, out)?,
        (Datum::Duration(time), T::Duration) => {
            let (bytes, fraction) = fraction(column, time.micro());
            let magnitude = (packed_duration(*time).abs() >> 24 << (8 * bytes)) | fraction as i64;
            write_big_endian(
                ((0x80_0000 << (8 * bytes)) + magnitude * time.micros().signum()) as u64,
                3 + bytes,
                out,
            );
        }
        (Datum::Json(document), T::Json) => write_string(&json::encode(document.as_ref())?, 4, out)?,
        (Datum::Bytes(stored), _) if column.is_vector() => {
            write_string(&vector::elements(stored).flat_map(f32::to_le_bytes).collect::<Vec<_>>(), 4, out)?;
        }
        (Datum::Bytes(bytes), T::Geometry) => write_string(bytes, 4, out)?,
        (Datum::Bytes(bytes), _) if column.is_string() => {
            let length_bytes =
                blob_length_bytes(column).unwrap_or(1 + usize::from(string_bytes_max(column) > 255));
            write_string(&column.charset().encode(bytes), length_bytes, out)?;
        }
        _ => return None,
    }
    Some(())
}

fn write_integer(column: &FieldType, number: u64, out: &mut Vec<u8>) -> Option<()> {
    let bytes = number.to_le_bytes();
    match column.code {
        T::Tiny => out.push(bytes[0]),
        T::Short => out.extend(&bytes[..2]),
        T::Int24 => out.extend(&bytes[..3]),
        T::Long => out.extend(&bytes[..4]),
        T::LongLong => out.extend(bytes),
        T::Enum | T::Set => out.extend(&bytes[..member_bytes(column)]),
        T::Year => out.push(number.saturating_sub(1900) as u8),
        T::Bit => write_big_endian(number, column.bit_bytes(), out),
        _ => return None,
    }
    Some(())
}

fn write_time(column: &FieldType, time: Time, out: &mut Vec<u8>) -> Option<()> {
    match column.code {
        T::Date => {
            out.extend(&(time.year() << 9 | time.month() << 5 | time.day()).to_le_bytes()[..3]);
            return Some(());
        }
        T::DateTime => write_big_endian((time.packed() >> 24) + (1 << 39), 5, out),
        T::Timestamp if time.has_zero_part() => out.extend([0; 4]),
        T::Timestamp => {
            out.extend(u32::try_from(TimeZone::utc().utc_micros(time).ok()? / 1_000_000).ok()?.to_be_bytes())
        }
        _ => return None,
    }
    let (bytes, fraction) = fraction(column, time.micro());
    write_big_endian(fraction, bytes, out);
    Some(())
}

/// The size and the value of fractional seconds, which take one byte for two digits.
fn fraction(column: &FieldType, micros: u32) -> (usize, u64) {
    let bytes = column.fsp().div_ceil(2);
    (bytes.into(), u64::from(micros) / 100u64.pow(3 - u32::from(bytes)))
}

pub(super) fn packed_duration(time: Duration) -> i64 {
    let seconds = i64::from(time.hours() << 12 | time.minute() << 6 | time.second());
    (seconds << 24 | i64::from(time.micro())) * time.micros().signum()
}

fn write_big_endian(number: u64, bytes: usize, out: &mut Vec<u8>) {
    out.extend(&number.to_be_bytes()[8 - bytes..]);
}

fn write_string(bytes: &[u8], length_bytes: usize, out: &mut Vec<u8>) -> Option<()> {
    let len = bytes.len() as u64;
    out.extend(&len.to_le_bytes()[..length_bytes]);
    out.extend_from_slice(bytes);
    (len >> (8 * length_bytes) == 0).then_some(())
}

pub(super) fn blob_length_bytes(column: &FieldType) -> Option<usize> {
    match column.code {
        _ if column.is_vector() => Some(4),
        T::TinyBlob => Some(1),
        T::Blob => Some(2),
        T::MediumBlob => Some(3),
        T::LongBlob | T::Json | T::Geometry => Some(4),
        _ => None,
    }
}

pub(super) fn string_bytes_max(column: &FieldType) -> usize {
    usize::try_from(column.length).unwrap_or(1) * column.charset().max_bytes()
}

/// The size of an ENUM or SET value.
pub(super) fn member_bytes(column: &FieldType) -> usize {
    match (column.code, column.elements.len()) {
        (T::Enum, members) => 1 + usize::from(members > 255),
        (_, members @ ..=32) => members.div_ceil(8),
        _ => 8,
    }
}

/// Precision and scale.
pub(super) fn decimal_digits(column: &FieldType) -> [u8; 2] {
    [u8::try_from(column.length).unwrap_or(10), u8::try_from(column.decimals).unwrap_or(0)]
}
