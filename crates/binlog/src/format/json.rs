//! MySQL's binary JSON. It differs from the stored layout in the order of keys, offset sizes and inlined values.

use tidewater_codec::number::write_var_u64;
use tidewater_types::{JsonRef, JsonType, TypeCode};

use super::value::packed_duration;

/// The forms of these two with four-byte offsets have the next number.
const OBJECT: u8 = 0;
const ARRAY: u8 = 2;
const LITERAL: u8 = 4;
/// The 32-bit and 64-bit forms of these two follow in steps of two.
const INT16: u8 = 5;
const UINT16: u8 = 6;
const UINT32: u8 = 8;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

/// Returns the type byte followed by the value.
pub(super) fn encode(json: JsonRef<'_>) -> Option<Vec<u8>> {
    let opaque = |code: TypeCode, bytes: &[u8]| with_length(vec![OPAQUE, code.into()], bytes);
    let time = |code| Some(opaque(code, &json.as_time()?.packed().to_le_bytes()));
    let integer = |kind: u8, bytes: [u8; 8], too_small: [bool; 2]| {
        let size = u8::from(too_small[0]) + u8::from(too_small[1]);
        [&[kind + 2 * size], &bytes[..2 << size]].concat()
    };
    Some(match json.json_type() {
        JsonType::Object => {
            let (keys, values): (Vec<_>, Vec<_>) = json.members().unzip();
            container(OBJECT, &keys, values)?
        }
        JsonType::Array => container(ARRAY, &[], json.elements().collect())?,
        JsonType::Null => vec![LITERAL, 0],
        JsonType::Boolean => vec![LITERAL, if json.as_bool()? { 1 } else { 2 }],
        JsonType::Integer => {
            let number = json.as_i64()?;
            integer(
                INT16,
                number.to_le_bytes(),
                [i16::try_from(number).is_err(), i32::try_from(number).is_err()],
            )
        }
        JsonType::UnsignedInteger => {
            let number = json.as_u64()?;
            integer(UINT16, number.to_le_bytes(), [number >> 16 != 0, number >> 32 != 0])
        }
        JsonType::Double => [&[DOUBLE][..], &json.as_f64()?.to_le_bytes()].concat(),
        JsonType::String => with_length(vec![STRING], json.as_str()?.as_bytes()),
        JsonType::Decimal | JsonType::Opaque => json.as_opaque().map(|(code, bytes)| opaque(code, bytes))?,
        JsonType::Date => time(TypeCode::Date)?,
        JsonType::DateTime => time(TypeCode::DateTime)?,
        JsonType::Timestamp => time(TypeCode::Timestamp)?,
        JsonType::Time => opaque(TypeCode::Duration, &packed_duration(json.as_duration()?).to_le_bytes()),
    })
}

fn with_length(mut out: Vec<u8>, bytes: &[u8]) -> Vec<u8> {
    write_var_u64(bytes.len() as u64, &mut out);
    out.extend(bytes);
    out
}

fn container(kind: u8, keys: &[&str], values: Vec<JsonRef<'_>>) -> Option<Vec<u8>> {
    let values = values.into_iter().map(encode).collect::<Option<Vec<_>>>()?;
    lay_out(kind, 2, keys, &values).or_else(|| lay_out(kind + 1, 4, keys, &values))
}

/// Returns `None` if offsets of `width` bytes are too small.
fn lay_out(kind: u8, width: usize, keys: &[&str], values: &[Vec<u8>]) -> Option<Vec<u8>> {
    let is_inline = |value: &[u8]| (LITERAL..=UINT32).contains(&value[0]) && value.len() - 1 <= width;
    let outside = values.iter().filter(|value| !is_inline(value)).map(|value| &value[1..]);
    let payloads = keys.iter().map(|key| key.as_bytes()).chain(outside);
    let mut offset = 2 * width + keys.len() * (width + 2) + values.len() * (1 + width);
    let size = offset + payloads.clone().map(<[u8]>::len).sum::<usize>();
    if size as u64 >> (8 * width) != 0 {
        return None;
    }
    let mut out = vec![kind];
    out.extend(&values.len().to_le_bytes()[..width]);
    out.extend(&size.to_le_bytes()[..width]);
    for key in keys {
        out.extend(&offset.to_le_bytes()[..width]);
        out.extend(u16::try_from(key.len()).ok()?.to_le_bytes());
        offset += key.len();
    }
    for value in values {
        if is_inline(value) {
            let sign = if value[0] == INT16 && value[2] >= 0x80 { 0xff } else { 0 };
            out.extend(value.iter().copied().chain(std::iter::repeat(sign)).take(1 + width));
        } else {
            out.push(value[0]);
            out.extend(&offset.to_le_bytes()[..width]);
            offset += value.len() - 1;
        }
    }
    payloads.for_each(|payload| out.extend(payload));
    Some(out)
}
