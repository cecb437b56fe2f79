//! Values as messages show them.

use tidewater_types::{Datum, FieldType, TypeCode, TypeFlags};

/// The text of a value.
pub fn datum_text(value: &Datum, field_type: &FieldType) -> String {
    match value {
        Datum::Null => "NULL".to_owned(),
        value if is_shown_as_in_results(field_type) => {
            let mut text = Vec::new();
            field_type.write_text(value, &mut text);
            String::from_utf8_lossy(&text).into_owned()
        }
        Datum::Int(value) => value.to_string(),
        Datum::UInt(value) => match field_type.code {
            TypeCode::Enum => value
                .checked_sub(1)
                .and_then(|index| field_type.elements.get(index as usize))
                .cloned()
                .unwrap_or_default(),
            TypeCode::Set => field_type
                .elements
                .iter()
                .enumerate()
                .filter(|(bit, _)| value >> bit & 1 == 1)
                .map(|(_, element)| element.as_str())
                .collect::<Vec<_>>()
                .join(","),
            _ => value.to_string(),
        },
        Datum::Float(value) => value.to_string(),
        Datum::Double(value) => value.to_string(),
        Datum::Decimal(value) => value.to_string(),
        Datum::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Datum::Time(time) if field_type.code == TypeCode::Date => time.format_date(),
        Datum::Time(time) => time.format(field_type.fsp()),
        Datum::Duration(duration) => duration.format(field_type.fsp()),
        Datum::Json(json) => {
            let mut text = Vec::new();
            json.as_ref().write_to(&mut text);
            String::from_utf8_lossy(&text).into_owned()
        }
    }
}

fn is_shown_as_in_results(field_type: &FieldType) -> bool {
    match field_type.code {
        // A plain FLOAT shows fewer digits than it has, and defaults are kept as such text.
        TypeCode::Float => field_type.decimals >= 0,
        TypeCode::Double | TypeCode::Year => true,
        _ => field_type.flags.contains(TypeFlags::ZEROFILL) || field_type.is_vector(),
    }
}

/// The text of a value in the message for a duplicate key: bytes that are no text are shown as `\x0A`.
pub(crate) fn key_text(value: &Datum, field_type: &FieldType) -> String {
    match value {
        // The padding of BINARY(n) is omitted, except for one byte of an empty value.
        Datum::Bytes(bytes) if field_type.is_binary_string() && field_type.code == TypeCode::String => {
            let last = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            escaped(bytes.get(..=last).unwrap_or_default())
        }
        Datum::Bytes(bytes) if field_type.is_binary_string() => escaped(bytes),
        Datum::UInt(bits) if field_type.code == TypeCode::Bit => {
            let width = (field_type.length.clamp(1, 64) as usize).div_ceil(8);
            escaped(&bits.to_be_bytes()[8 - width..])
        }
        _ => datum_text(value, field_type),
    }
}

fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => text.push_str(&format!("\\x{byte:02X}")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_shown_as_in_mysqls_messages() {
        let bit = FieldType { length: 9, ..FieldType::new(TypeCode::Bit) };
        assert_eq!(key_text(&Datum::UInt(0x141), &bit), "\\x01A");
        assert_eq!(key_text(&Datum::Bytes(b"~\x7f".to_vec()), &FieldType::binary_string()), "~\\x7F");
        let fixed = FieldType { code: TypeCode::String, ..FieldType::binary_string() };
        assert_eq!(key_text(&Datum::from("\0a\0\0"), &fixed), "\\x00a");
        assert_eq!(key_text(&Datum::from("\0\0"), &fixed), "\\x00");
        assert_eq!(key_text(&Datum::from("a\0"), &FieldType::binary_string()), "a\\x00");
        assert_eq!(key_text(&Datum::Int(0), &FieldType::new(TypeCode::Year)), "0000");
        assert_eq!(key_text(&Datum::from("ä"), &FieldType::varchar(3)), "ä");
    }
}
