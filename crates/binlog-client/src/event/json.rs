//! MySQL's binary JSON, and the edits of `binlog_row_value_options = PARTIAL_JSON`.

use std::collections::BTreeMap;

use tidewater_types::{Datum, JSON_DEPTH_MAX, JsonPath, JsonValue, ModifyMode, PathLeg, Time, TypeCode};

use super::value::unpack_time;
use crate::error::{ClientError, Result};
use crate::input::Input;

const WHAT: &str = "JSON value";
const MALFORMED: ClientError = ClientError::Malformed(WHAT);

const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

const REPLACE: u8 = 0;
const INSERT: u8 = 1;
const REMOVE: u8 = 2;

pub(super) fn decode(bytes: &[u8]) -> Result<JsonValue> {
    match bytes {
        // The implicit default of a NOT NULL column.
        [] => Ok(JsonValue::Null),
        [kind, data @ ..] => Decoder { unclaimed: bytes.len() }.value(*kind, data, 0),
    }
}

pub(super) fn edit(before: Option<&Datum>, edits: &[u8]) -> Result<Datum> {
    let Some(Datum::Json(before)) = before else {
        return Err(ClientError::Unsupported("PARTIAL_JSON without binlog_row_image = FULL".to_owned()));
    };
    let (mut document, mut input) = (before.as_ref().to_value(), Input::new(edits, WHAT));
    while !input.rest.is_empty() {
        let (operation, path) = (input.byte()?, input.packed_bytes()?);
        let path =
            std::str::from_utf8(path).ok().and_then(|path| JsonPath::parse(path).ok()).ok_or(MALFORMED)?;
        let is_member = matches!(path.legs().last(), Some(PathLeg::Key(_)));
        let result = match operation {
            REPLACE => document.modify(&path, decode(input.packed_bytes()?)?, ModifyMode::Replace),
            INSERT if is_member => document.modify(&path, decode(input.packed_bytes()?)?, ModifyMode::Insert),
            INSERT => document.array_insert(&path, decode(input.packed_bytes()?)?),
            REMOVE => document.remove(&path),
            _ => return Err(MALFORMED),
        };
        if result.is_err() || document.depth() > JSON_DEPTH_MAX + 1 {
            return Err(MALFORMED);
        }
    }
    Ok(Datum::Json(document.to_json()))
}

struct Decoder {
    /// Bounds the output of a damaged document whose offsets point to the same bytes.
    unclaimed: usize,
}

impl Decoder {
    fn value(&mut self, kind: u8, data: &[u8], depth: usize) -> Result<JsonValue> {
        self.claim(1)?;
        let mut input = Input::new(data, WHAT);
        Ok(match kind {
            SMALL_OBJECT..=LARGE_ARRAY if depth <= JSON_DEPTH_MAX => self.container(kind, data, depth)?,
            LITERAL => match input.byte()? {
                0 => JsonValue::Null,
                literal => JsonValue::Bool(literal == 1),
            },
            INT16 => JsonValue::Int(input.signed(2)?),
            INT32 => JsonValue::Int(input.signed(4)?),
            INT64 => JsonValue::Int(input.signed(8)?),
            UINT16 => JsonValue::UInt(input.little(2)?),
            UINT32 => JsonValue::UInt(input.little(4)?),
            UINT64 => JsonValue::UInt(input.little(8)?),
            DOUBLE => JsonValue::Double(f64::from_bits(input.little(8)?)),
            STRING => JsonValue::String(self.text(counted(&mut input)?)?),
            OPAQUE => {
                let (code, bytes) = (input.byte()?, counted(&mut input)?);
                self.claim(bytes.len())?;
                opaque(code, bytes).ok_or(MALFORMED)?
            }
            _ => return Err(MALFORMED),
        })
    }

    fn container(&mut self, kind: u8, data: &[u8], depth: usize) -> Result<JsonValue> {
        let (width, last_inlined) =
            if matches!(kind, LARGE_OBJECT | LARGE_ARRAY) { (4, UINT32) } else { (2, UINT16) };
        let mut input = Input::new(data, WHAT);
        let (count, _size) = (input.little(width)?, input.little(width)?);
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        let is_object = kind <= LARGE_OBJECT;
        for _ in 0..if is_object { count } else { 0 } {
            let (start, length) = (input.little(width)? as usize, input.little(2)? as usize);
            keys.push(self.text(data.get(start..start + length).ok_or(MALFORMED)?)?);
        }
        for _ in 0..count {
            let kind = input.byte()?;
            let bytes = match (LITERAL..=last_inlined).contains(&kind) {
                true => input.take(width)?,
                false => data.get(input.little(width)? as usize..).ok_or(MALFORMED)?,
            };
            values.push(self.value(kind, bytes, depth + 1)?);
        }
        Ok(match is_object {
            true => JsonValue::Object(BTreeMap::from_iter(keys.into_iter().zip(values))),
            false => JsonValue::Array(values),
        })
    }

    fn text(&mut self, bytes: &[u8]) -> Result<String> {
        self.claim(bytes.len())?;
        String::from_utf8(bytes.to_vec()).map_err(|_| MALFORMED)
    }

    fn claim(&mut self, bytes: usize) -> Result<()> {
        self.unclaimed = self.unclaimed.checked_sub(bytes).ok_or(MALFORMED)?;
        Ok(())
    }
}

/// Bytes after a length in groups of seven bits.
fn counted<'a>(input: &mut Input<'a>) -> Result<&'a [u8]> {
    let mut length = 0;
    for shift in (0..35).step_by(7) {
        let byte = input.byte()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return input.take(length);
        }
    }
    Err(MALFORMED)
}

fn opaque(code: u8, bytes: &[u8]) -> Option<JsonValue> {
    let packed = bytes.try_into().ok().map(u64::from_le_bytes);
    Some(match TypeCode::try_from(code).ok()? {
        TypeCode::Date => JsonValue::Date(Time::from_packed(packed?)?),
        TypeCode::DateTime => JsonValue::DateTime(Time::from_packed(packed?)?),
        TypeCode::Timestamp => JsonValue::Timestamp(Time::from_packed(packed?)?),
        TypeCode::Duration => JsonValue::Time(unpack_time(packed? as i64)?),
        code => JsonValue::Opaque(code, bytes.to_vec()),
    })
}
