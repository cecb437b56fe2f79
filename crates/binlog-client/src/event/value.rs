//! Column values in MySQL's storage formats. Hot path.

use tidewater_types::{
    Charset, Datum, Decimal, Duration, FieldType, Json, MAX_PRECISION, Time, TypeCode, vector,
};

use super::json;
use super::table_map::Format;
use crate::error::{ClientError, Result};
use crate::input::Input;
use crate::mariadb::value::{TextType, decompress};

/// Returns the bytes of the next value, without a length prefix.
pub(super) fn take<'a>(input: &mut Input<'a>, format: Format) -> Result<&'a [u8]> {
    match format {
        Format::Integer(bytes) | Format::Enum(bytes) | Format::Set(bytes) => input.take(bytes),
        Format::Float => input.take(4),
        Format::Double => input.take(8),
        Format::Decimal { precision, scale } if scale > precision || precision > MAX_PRECISION => {
            Err(input.malformed())
        }
        Format::Decimal { precision, scale } => input.take(Decimal::mysql_bin_len(precision, scale)),
        Format::Bit { bits } => input.take(bits.div_ceil(8)),
        Format::Year => input.take(1),
        Format::Date => input.take(3),
        Format::Time(digits) => input.take(3 + usize::from(digits).div_ceil(2)),
        Format::Timestamp(digits) => input.take(4 + usize::from(digits).div_ceil(2)),
        Format::DateTime(digits) => input.take(5 + usize::from(digits).div_ceil(2)),
        Format::Char(bytes) | Format::VarChar(bytes) | Format::CompressedVarChar(bytes) => {
            input.counted(if bytes < 256 { 1 } else { 2 })
        }
        Format::Blob { length_bytes } | Format::CompressedBlob { length_bytes } => {
            input.counted(length_bytes)
        }
        Format::Geometry | Format::Vector | Format::Json => input.counted(4),
        Format::Unknown { code } => Err(ClientError::Unsupported(format!("column type {code}"))),
    }
}

pub(super) fn decode(bytes: &[u8], format: Format, to: &FieldType) -> Result<Datum> {
    let (mut input, width) = (Input::new(bytes, "value"), bytes.len());
    let value = match format {
        Format::Integer(_) if to.is_unsigned() => Some(Datum::UInt(input.little(width)?)),
        Format::Integer(_) => Some(Datum::Int(input.signed(width)?)),
        Format::Float => {
            Some(f32::from_bits(input.little(4)? as u32)).filter(|x| x.is_finite()).map(Datum::Float)
        }
        Format::Double => Some(f64::from_bits(input.little(8)?)).filter(|x| x.is_finite()).map(Datum::Double),
        Format::Decimal { precision, scale } => {
            Decimal::from_mysql_bin(bytes, precision, scale).ok().map(|(value, _)| Datum::Decimal(value))
        }
        Format::Bit { .. } => Some(Datum::UInt(input.big(width)?)),
        Format::Year => Some(Datum::Int(if bytes == [0] { 0 } else { 1900 + i64::from(input.byte()?) })),
        Format::Date => {
            let date = input.little(3)? as u32;
            Time::from_date(date >> 9, (date >> 5) & 15, date & 31).map(Datum::Time)
        }
        Format::Time(_) => time(input.big(width)?, width - 3).map(Datum::Duration),
        Format::DateTime(_) => {
            let (whole, fraction) = (input.big(5)? ^ (1 << 39), input.big(width - 5)?);
            Time::from_packed((whole << 24) | micros(fraction, width - 5)).map(Datum::Time)
        }
        Format::Timestamp(_) => match input.big(4)? * 1_000_000 + micros(input.big(width - 4)?, width - 4) {
            0 => Some(Datum::Time(Time::default())),
            micros => Time::from_micros_since_epoch(micros as i64).map(Datum::Time),
        },
        Format::Enum(_) => {
            Some(input.little(width)?).filter(|at| *at <= to.elements.len() as u64).map(Datum::UInt)
        }
        Format::Set(_) => {
            let members = input.little(width)?;
            (64 - members.leading_zeros() as usize <= to.elements.len()).then_some(Datum::UInt(members))
        }
        Format::Json => Some(Datum::Json(json::decode(bytes)?.to_json())),
        Format::Geometry => Some(Datum::Bytes(bytes.to_vec())),
        Format::Char(size) => match TextType::of_logged(size, to) {
            Some(own) => own.print(bytes).map(|text| Datum::Bytes(text.into_bytes())),
            None => string(bytes, to),
        },
        Format::VarChar(_) | Format::Blob { .. } | Format::Vector => string(bytes, to),
        Format::CompressedVarChar(_) | Format::CompressedBlob { .. } => string(&decompress(bytes)?, to),
        Format::Unknown { .. } => None,
    };
    value.ok_or_else(|| ClientError::InvalidValue(to.to_sql()))
}

fn string(bytes: &[u8], to: &FieldType) -> Option<Datum> {
    if to.code == TypeCode::Json {
        return Json::parse(std::str::from_utf8(bytes).ok()?).ok().map(Datum::Json);
    }
    if to.is_vector() {
        let from = FieldType::binary_string();
        return vector::from_value(&Datum::Bytes(bytes.to_vec()), Some(&from), to).ok().map(Datum::Bytes);
    }
    if to.is_blob() && usize::try_from(to.length).is_ok_and(|limit| bytes.len() > limit) {
        return None;
    }
    let mut value = match to.charset() {
        Charset::Binary => bytes.to_vec(),
        charset if charset.is_utf8() => charset.accepts(bytes).ok().map(|()| bytes.to_vec())?,
        // A second code of a character would silently become the first.
        charset => charset.decode_reversibly(bytes)?.into_owned(),
    };
    // The log omits the padding of BINARY, which is part of the value. That of CHAR is not.
    if to.code == TypeCode::String && to.is_binary_string() {
        value.resize(value.len().max(to.length.max(0) as usize), 0);
    } else if to.code == TypeCode::String {
        value.truncate(value.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1));
    }
    Some(Datum::Bytes(value))
}

/// Each byte of a fraction holds two digits.
fn micros(fraction: u64, bytes: usize) -> u64 {
    fraction * 100u64.pow(3 - bytes as u32)
}

/// A TIME is one offset binary number, so the fraction of a negative value borrows from the seconds.
fn time(stored: u64, fraction_bytes: usize) -> Option<Duration> {
    let bits = 8 * fraction_bytes;
    let signed = stored as i64 - (1i64 << (23 + bits));
    let (whole, fraction) = (signed.unsigned_abs() >> bits, signed.unsigned_abs() & ((1 << bits) - 1));
    unpack_time(signed.signum() * ((whole << 24) | micros(fraction, fraction_bytes)) as i64)
}

/// Decodes MySQL's in-memory form of TIME.
pub(super) fn unpack_time(packed: i64) -> Option<Duration> {
    let field = |shift: u32, mask: u64| ((packed.unsigned_abs() >> shift) & mask) as u32;
    Duration::from_parts(packed < 0, field(36, 0x3ff), field(30, 63), field(24, 63), field(0, 0xff_ffff))
}
