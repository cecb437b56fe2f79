//! TiKV's types and its encodings of values, after `tidb_query_datatype`.

use std::cmp::Ordering;

use tidewater_codec::{bytes, number};
use tidewater_proto::tipb::FieldType;
use tidewater_types::{Collation, Decimal};

use super::Checked;

/// A flag and a payload. Executors pass every value in this form.
pub(super) type Datum = Vec<u8>;

const FLOAT: i32 = 4;
const DATE: i32 = 10;
const YEAR: i32 = 13;
const BIT: i32 = 16;
const SET: i32 = 248;
const GEOMETRY: i32 = 255;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Int,
    Real,
    Decimal,
    Bytes,
    Time,
    Duration,
    Json,
    Enum,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    Null,
    /// An integer, a packed time or nanoseconds, with the sign that its type gives it.
    Int(i128),
    Real(f64),
    Decimal(Decimal),
    Bytes(Vec<u8>),
}

pub(super) fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

pub(super) fn kind(ty: &FieldType) -> Checked<Kind> {
    Ok(match ty.tp {
        1 | 2 | 3 | 8 | 9 | YEAR | BIT => Kind::Int,
        FLOAT | 5 => Kind::Real,
        246 => Kind::Decimal,
        6 | 15 | 249..=254 => Kind::Bytes,
        7 | DATE | 12 => Kind::Time,
        11 => Kind::Duration,
        245 => Kind::Json,
        247 => Kind::Enum,
        other => return Err(format!("type {other} cannot be evaluated")),
    })
}

pub(super) fn is_unsigned(ty: &FieldType) -> bool {
    ty.flag & 32 != 0
}

pub(super) fn collation(ty: &FieldType) -> Checked<Collation> {
    let id = match ty.collate {
        -33 | -45 => 45,
        -46 | -83 | -65 | -47 => 46,
        -63 | 63 | 47 => 63,
        -192 | -224 => 224,
        -255 => 255,
        -309 | 0.. => 309,
        other => return Err(format!("unsupported collation {other}")),
    };
    Ok(Collation::from_id(id).expect("a collation"))
}

/// The collation by which values of a kind are compared.
pub(super) fn order(kind: Kind, ty: &FieldType) -> Checked<Collation> {
    match ty.collate {
        -255 if kind == Kind::Bytes => Err("the weights of utf8mb4_0900_ai_ci are not ours".to_owned()),
        _ => collation(ty),
    }
}

/// Whether TiKV looks for a column of a clustered table outside of the key.
pub(super) fn needs_restored_data(ty: &FieldType) -> bool {
    matches!(ty.tp, 15 | 249..=254)
        && match collation(ty).map(Collation::id) {
            Ok(46) => matches!(ty.tp, 15 | 253),
            Ok(63) | Err(_) => false,
            Ok(_) => ty.collate != -309,
        }
}

/// Removes the first datum of a key.
pub(super) fn split(input: &mut &[u8]) -> Checked<Datum> {
    let whole = *input;
    let (flag, payload) = whole.split_first().ok_or("a column is missing in a key")?;
    let length = match flag {
        0 => 0,
        1 => 9 + 9 * payload.chunks(9).take_while(|group| group.last() == Some(&0xff)).count(),
        3 | 4 | 5 | 7 => 8,
        6 => 2 + read_decimal(payload)?.1,
        other => return Err(format!("unsupported flag {other} in a key")),
    };
    let (datum, rest) = whole.split_at_checked(1 + length).ok_or("a key is truncated")?;
    *input = rest;
    Ok(datum.to_vec())
}

pub(super) fn read_decimal(payload: &[u8]) -> Checked<(Decimal, usize)> {
    let [precision, scale, digits @ ..] = payload else { return Err("a decimal is truncated".to_owned()) };
    Decimal::from_mysql_bin(digits, *precision, *scale).map_err(text)
}

/// An integer of row format 2.
pub(super) fn little_endian(stored: &[u8], is_signed: bool) -> Checked<i128> {
    if !matches!(stored.len(), 1 | 2 | 4 | 8) {
        return Err(format!("an integer of {} bytes", stored.len()));
    }
    let value = stored.iter().rev().fold(0, |value, byte| value << 8 | i128::from(*byte));
    let shift = if is_signed { 128 - 8 * stored.len() } else { 0 };
    Ok(value << shift >> shift)
}

/// Converts a column of row format 2.
pub(super) fn from_row(stored: &[u8], ty: &FieldType) -> Checked<Datum> {
    let integer = |flag, is_signed| Ok(integer(flag, little_endian(stored, is_signed)?));
    match ty.tp {
        1 | 2 | 3 | 8 | 9 if !is_unsigned(ty) => integer(3, true),
        YEAR => integer(3, true),
        1 | 2 | 3 | 8 | 9 | 7 | DATE | 12 | BIT | 247 | SET => integer(4, false),
        11 => integer(7, true),
        FLOAT | 5 => Ok([&[5], stored].concat()),
        246 => Ok([&[6], stored].concat()),
        245 => Ok([&[10], stored].concat()),
        15 | 249..=254 | GEOMETRY => encode(&Value::Bytes(stored.to_vec()), ty),
        other => Err(format!("unsupported type {other} in a row")),
    }
}

pub(super) fn integer(flag: u8, value: i128) -> Datum {
    let bits = value as u64 ^ if flag == 4 { 0 } else { 1 << 63 };
    [&[flag][..], &bits.to_be_bytes()].concat()
}

pub(super) fn encode(value: &Value, ty: &FieldType) -> Checked<Datum> {
    let mut datum = Vec::new();
    match value {
        Value::Null => datum.push(0),
        Value::Int(value) => {
            datum = match kind(ty)? {
                Kind::Duration => integer(7, *value),
                Kind::Int if !is_unsigned(ty) => integer(3, *value),
                _ => integer(4, *value),
            }
        }
        Value::Real(value) => {
            datum.push(5);
            number::write_f64(*value, &mut datum);
        }
        Value::Decimal(value) => {
            datum.extend([6, value.precision(), value.scale()]);
            value.write_mysql_bin(value.precision(), value.scale(), &mut datum).map_err(text)?;
        }
        Value::Bytes(value) => {
            datum.push(2);
            bytes::write_compact_bytes(value, &mut datum);
        }
    }
    Ok(datum)
}

/// Each type accepts only some flags.
pub(super) fn decode(datum: &[u8], ty: &FieldType) -> Checked<Value> {
    let (kind, (flag, mut payload)) = (kind(ty)?, datum.split_first().ok_or("an empty datum")?);
    let input = &mut payload;
    let bits = match (kind, flag) {
        (_, 0) => return Ok(Value::Null),
        (Kind::Int, 3 | 8) if ty.tp == BIT => return Err("a signed datum for a BIT".to_owned()),
        (Kind::Int, 3) | (Kind::Duration, 7) => number::read_i64(input).map_err(text)? as u64,
        (Kind::Int | Kind::Duration, 8) => number::read_var_i64(input).map_err(text)? as u64,
        (Kind::Int | Kind::Time | Kind::Enum, 4) => number::read_u64(input).map_err(text)?,
        (Kind::Int | Kind::Time | Kind::Enum, 9) => number::read_var_u64(input).map_err(text)?,
        (Kind::Real, 5) => {
            let value = number::read_f64(input).map_err(text)?;
            return Ok(Value::Real(if ty.tp == FLOAT { f64::from(value as f32) } else { value }));
        }
        (Kind::Decimal, 6) => return Ok(Value::Decimal(read_decimal(input)?.0)),
        (Kind::Bytes, 1) => {
            let mut value = Vec::new();
            return bytes::read_bytes(input, &mut value).map(|()| Value::Bytes(value)).map_err(text);
        }
        (Kind::Bytes, 2) => {
            return Ok(Value::Bytes(bytes::read_compact_bytes(input).map_err(text)?.to_vec()));
        }
        (Kind::Json, 10) => return Ok(Value::Bytes(payload.to_vec())),
        _ => return Err(format!("unsupported datum flag {flag} for {kind:?}")),
    };
    Ok(with_sign(bits, kind, ty))
}

pub(super) fn with_sign(bits: u64, kind: Kind, ty: &FieldType) -> Value {
    let is_signed = kind == Kind::Duration || (kind == Kind::Int && !is_unsigned(ty));
    Value::Int(if is_signed { i128::from(bits as i64) } else { i128::from(bits) })
}

/// NULL is the least value.
pub(super) fn compare(left: &Value, right: &Value, collation: Collation) -> Ordering {
    match (left, right) {
        (Value::Int(left), Value::Int(right)) => left.cmp(right),
        (Value::Real(left), Value::Real(right)) => left.partial_cmp(right).expect("no NaN"),
        (Value::Decimal(left), Value::Decimal(right)) => left.cmp(right),
        (Value::Bytes(left), Value::Bytes(right)) => collation.compare(left, right),
        _ => (*left != Value::Null).cmp(&(*right != Value::Null)),
    }
}

/// Appends a column in the chunk encoding.
pub(super) fn write_column(datums: &[&Datum], ty: &FieldType, out: &mut Vec<u8>) -> Checked<()> {
    let kind = kind(ty)?;
    let width = match kind {
        Kind::Bytes | Kind::Json | Kind::Enum => 0,
        _ if ty.tp == BIT => 0,
        _ if ty.tp == FLOAT => 4,
        Kind::Decimal => 40,
        _ => 8,
    };
    let (mut data, mut offsets) = (Vec::new(), vec![0; 8]);
    let (mut present, mut nulls) = (vec![0; datums.len().div_ceil(8)], 0_u32);
    for (row, datum) in datums.iter().enumerate() {
        let value = decode(datum, ty)?;
        present[row / 8] |= u8::from(value != Value::Null) << (row % 8);
        match value {
            Value::Null => {
                nulls += 1;
                data.resize(data.len() + width, 0);
            }
            Value::Int(value) if ty.tp == BIT => {
                data.extend(&(value as u64).to_be_bytes()[(64 - ty.flen) as usize / 8..]);
            }
            Value::Int(value) if kind == Kind::Enum => {
                data.extend((value as u64).to_le_bytes());
                if value > 0 {
                    data.extend(
                        ty.elems.get(value as usize - 1).ok_or("an ENUM is out of range")?.as_bytes(),
                    );
                }
            }
            Value::Int(value) if kind == Kind::Time => data.extend(core_time(value as u64, ty).to_le_bytes()),
            Value::Int(value) => data.extend((value as u64).to_le_bytes()),
            Value::Real(value) if ty.tp == FLOAT => data.extend((value as f32).to_le_bytes()),
            Value::Real(value) => data.extend(value.to_le_bytes()),
            Value::Decimal(value) => write_decimal(value, &mut data),
            Value::Bytes(value) => data.extend(value),
        }
        offsets.extend((data.len() as u64).to_le_bytes());
    }
    out.extend([datums.len() as u32, nulls].into_iter().flat_map(u32::to_le_bytes));
    out.extend(if nulls > 0 { present } else { Vec::new() });
    out.extend(if width == 0 { offsets } else { Vec::new() });
    out.extend(data);
    Ok(())
}

/// The year, the month and the day of a packed time.
pub(super) fn date_of(packed: u64) -> [u64; 3] {
    [(packed >> 46) / 13, (packed >> 46) % 13, (packed >> 41) & 31]
}

fn core_time(packed: u64, ty: &FieldType) -> u64 {
    let [year, month, day] = date_of(packed);
    let (clock, micros) = ((packed >> 24) & 0x1_ffff, packed & 0xff_ffff);
    let mark = if ty.tp == DATE { 14 } else { (ty.decimal.max(0) as u64) << 1 | u64::from(ty.tp == 7) };
    year << 50 | month << 46 | day << 41 | clock << 24 | micros << 4 | mark
}

fn write_decimal(value: Decimal, out: &mut Vec<u8>) {
    let digits = value.abs().to_string();
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, ""));
    let scale = fraction.len() as u8;
    out.extend([whole.len() as u8, scale, scale, u8::from(value.is_negative())]);
    let padded = format!("{whole:0>width$}{fraction:0<81}", width = whole.len().next_multiple_of(9));
    for word in 0..9 {
        out.extend(padded[9 * word..][..9].parse::<u32>().expect("digits").to_le_bytes());
    }
}
