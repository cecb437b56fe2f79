//! To ENUM, SET and BIT.

use super::{ConvertError, Source, Stored};
use crate::internal::compared_definition;
use crate::{Datum, FieldType, TypeCode, number};

/// ENUM: a name, or the number of a member, or the text of that number.
pub(super) fn to_enum(source: &Source<'_>, to: &FieldType) -> Stored {
    let count = to.elements.len() as u64;
    let by_number = |index: u64| match index {
        index if (1..=count).contains(&index) => Stored::exact(Datum::UInt(index)),
        _ => Stored::wrong(Datum::UInt(0), ConvertError::Truncated),
    };
    // The value that marks an invalid member is copied without another complaint.
    if *source.value == Datum::UInt(0) && source.field_type.is_some_and(|from| from.code == TypeCode::Enum) {
        return Stored::exact(Datum::UInt(0));
    }
    if let Some(index) = number_without_name(source) {
        return by_number(index);
    }
    let name = names(source, to);
    if let Some(index) = index_of(&name, to).or_else(|| index_of(without_padding(&name, to), to)) {
        return Stored::exact(Datum::UInt(index));
    }
    by_number(whole_number(&name).unwrap_or(0))
}

/// The number of a member. As in MySQL, a character that the set lacks becomes `?` without a warning.
fn index_of(name: &[u8], to: &FieldType) -> Option<u64> {
    to.enum_index(name).or_else(|| {
        let charset = to.charset();
        let name = charset.without_unknown(name);
        let is_named =
            |member: &String| to.collation.eq(&compared_definition(charset, member.as_bytes()), &name);
        to.elements.iter().position(is_named).map(|position| position as u64 + 1)
    })
}

/// The text in which members are looked up. A binary string has the encoding of the column.
fn names(source: &Source<'_>, to: &FieldType) -> Vec<u8> {
    let text = source.text();
    if source.field_type.is_some_and(FieldType::is_binary_string)
        && let Ok(decoded) = to.charset().decode(&text)
    {
        return decoded.into_owned();
    }
    text
}

/// A string selects members by number only if it has no fraction or exponent.
fn whole_number(text: &[u8]) -> Option<u64> {
    let prefix = number::unsigned_prefix(text);
    (!prefix.truncated && !prefix.overflow).then_some(prefix.value)
}

/// Trailing spaces are not part of a member's name, even under a NO PAD collation. Only binary strings keep them.
fn without_padding<'t>(text: &'t [u8], to: &FieldType) -> &'t [u8] {
    if to.collation == crate::Collation::Binary {
        return text;
    }
    &text[..text.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1)]
}

/// SET: names separated by commas, or the bits as a number, or the text of that number.
pub(super) fn to_set(source: &Source<'_>, to: &FieldType) -> Stored {
    let all = match to.elements.len() {
        0 => 0,
        count => u64::MAX >> (64 - count.min(64)),
    };
    let by_number = |bits: u64| match bits {
        bits if bits & !all == 0 => Stored::exact(Datum::UInt(bits)),
        _ => Stored::wrong(Datum::UInt(bits & all), ConvertError::Truncated),
    };
    if let Some(bits) = number_without_name(source) {
        return by_number(bits);
    }
    let text = names(source, to);
    let text = without_padding(&text, to);
    if text.is_empty() {
        return Stored::exact(Datum::UInt(0));
    }
    let mut bits = 0u64;
    let mut unknown = false;
    for name in text.split(|byte| *byte == b',') {
        match index_of(name, to) {
            Some(index @ 1..=64) => bits |= 1 << (index - 1),
            _ => unknown = true,
        }
    }
    if !unknown {
        return Stored::exact(Datum::UInt(bits));
    }
    match whole_number(text) {
        Some(number) if bits == 0 && number & !all == 0 => Stored::exact(Datum::UInt(number)),
        _ => Stored::wrong(Datum::UInt(bits), ConvertError::Truncated),
    }
}

/// The bits of a number that is not a member of an ENUM or SET. A fraction is truncated, as in MySQL.
fn number_without_name(source: &Source<'_>) -> Option<u64> {
    let saturated = |value: i128| value.clamp(i64::MIN.into(), u64::MAX.into()) as u64;
    match source.value {
        Datum::Int(value) => Some(*value as u64),
        Datum::UInt(_) if source.member_name().is_some() => None,
        Datum::UInt(value) => Some(*value),
        Datum::Float(value) => Some(saturated(*value as i128)),
        Datum::Double(value) => Some(saturated(*value as i128)),
        Datum::Decimal(value) => Some(value.truncate(0).to_i128().map_or(u64::MAX, saturated)),
        _ => None,
    }
}

/// BIT(M): the bytes of a string as a big-endian number, numbers as they are.
pub(super) fn to_bit(source: &Source<'_>, to: &FieldType) -> Stored {
    let bits = to.length.clamp(1, 64) as u32;
    let max = u64::MAX >> (64 - bits);
    let value = match source.value {
        Datum::Int(value) => Some(*value as u64),
        Datum::UInt(value) => Some(*value),
        Datum::Float(real) if real.abs() < u64::MAX as f32 => number_without_name(source),
        Datum::Double(real) if real.abs() < u64::MAX as f64 => number_without_name(source),
        Datum::Decimal(value) if value.is_negative() => {
            return Stored::wrong(Datum::UInt(0), ConvertError::OutOfRange);
        }
        Datum::Bytes(bytes) if source.field_type.is_none_or(|from| from.code != TypeCode::Json) => {
            big_endian(bytes)
        }
        Datum::Time(_) | Datum::Duration(_) => big_endian(&source.text()),
        other => {
            let text = other.to_text();
            let prefix = number::parse_u64(&text);
            (!prefix.overflow).then_some(prefix.value)
        }
    };
    match value {
        Some(value) if value <= max => Stored::exact(Datum::UInt(value)),
        None if matches!(source.value, Datum::Decimal(_)) => {
            Stored::wrong(Datum::UInt(max), ConvertError::OutOfRange)
        }
        _ => Stored::wrong(Datum::UInt(max), ConvertError::DataTooLong),
    }
}

fn big_endian(bytes: &[u8]) -> Option<u64> {
    let significant = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    (significant.len() <= 8).then(|| significant.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
}
