//! Writes the values of a leaf as text in MySQL's notation, or as JSON.

use std::fmt::Arguments;
use std::io::Write;

use jiff::SignedDuration;
use jiff::civil::{DateTime, date};
use num_bigint::BigInt;
use tidewater_types::internal::passes;
use tidewater_types::{Geometry, TimeZone};

use super::meaning::{Meaning, NANOS_PER_SECOND};
use crate::Error;

pub(super) const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

const NANOS: i128 = NANOS_PER_SECOND as i128;
pub(super) const NANOS_PER_DAY: i128 = 86_400 * NANOS;
const NANOS_PER_400_YEARS: i128 = 146_097 * NANOS_PER_DAY;
const DECIMAL_BYTES_MAX: usize = 64;
const DECIMAL_SCALE_MAX: usize = 160;
/// A JSON number is a double, which keeps this many digits.
const JSON_DIGITS_MAX: i32 = 15;

/// What to do with values that MySQL's types cannot hold exactly.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Conversion {
    /// The zone in which instants are shown; UTC if absent.
    pub time_zone: Option<TimeZone>,
    /// NaN and infinity.
    pub non_finite: NonFinite,
    /// Times with more than six fractional digits.
    pub nanoseconds: Nanoseconds,
    /// Replaces the reference system of all geometries.
    pub(super) srid: Option<u32>,
    /// Geometries remain the bytes of the file.
    pub(super) keeps_wkb: bool,
}

/// What becomes of NaN and infinity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum NonFinite {
    /// They are errors.
    Error,
    /// They are NULL, and are counted in [`Losses`].
    #[default]
    Null,
}

/// What becomes of a time that is not a whole number of microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Nanoseconds {
    /// It is an error.
    #[default]
    Error,
    /// Its last three digits are dropped, and it is counted in [`Losses`].
    Truncate,
}

/// The numbers of values that were changed. The user must be told of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Losses {
    /// NaN or infinity became NULL.
    pub non_finite: u64,
    /// Nanoseconds were dropped.
    pub nanoseconds: u64,
    /// An instant has a local time that occurs twice, so only a TIMESTAMP can hold it.
    pub repeated_times: u64,
}

impl Conversion {
    /// Sets an option, or returns false if it is not one of Parquet's.
    pub fn set(&mut self, name: &str, value: &str) -> Result<bool, Error> {
        let invalid = |expected: &str| {
            Error::Option(format!("invalid value {value:?} for {name}: expected {expected}"))
        };
        match (name, value.to_ascii_lowercase().as_str()) {
            ("non_finite", "null") => self.non_finite = NonFinite::Null,
            ("non_finite", "error") => self.non_finite = NonFinite::Error,
            ("non_finite", _) => return Err(invalid("null or error")),
            ("nanoseconds", "truncate") => self.nanoseconds = Nanoseconds::Truncate,
            ("nanoseconds", "error") => self.nanoseconds = Nanoseconds::Error,
            ("nanoseconds", _) => return Err(invalid("truncate or error")),
            ("geometry_as", kind @ ("geometry" | "wkb")) => self.keeps_wkb = kind == "wkb",
            ("geometry_as", _) => return Err(invalid("geometry or wkb")),
            ("srid", _) => self.srid = Some(value.parse().map_err(|_| invalid("a number"))?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// A stored value.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Boolean(bool),
    Integer(i64),
    /// The nanoseconds of an INT96 since 1970.
    Nanos(i128),
    Float(f32),
    Double(f64),
    Bytes(&'a [u8]),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Written {
    Value,
    Null,
}

/// Writes the values of one field. An error is the reason why a value cannot be kept.
pub(super) struct Printer {
    conversion: Conversion,
    zone: TimeZone,
    pub(super) losses: Losses,
}

impl Printer {
    pub(super) fn new(conversion: &Conversion) -> Self {
        let zone = conversion.time_zone.clone().unwrap_or_else(TimeZone::utc);
        Self { conversion: conversion.clone(), zone, losses: Losses::default() }
    }

    pub(super) fn text(
        &mut self,
        meaning: Meaning,
        value: Value<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Written, String> {
        match (meaning, value) {
            (_, Value::Boolean(value)) => out.push(b'0' + u8::from(value)),
            (_, Value::Float(number)) if number.is_finite() => put(out, format_args!("{number:?}")),
            (_, Value::Double(number)) if number.is_finite() => put(out, format_args!("{number:?}")),
            (_, Value::Float(number)) => return self.non_finite(number.into()),
            (_, Value::Double(number)) => return self.non_finite(number),
            (Meaning::Unsigned, Value::Integer(number)) => put(out, format_args!("{}", number as u64)),
            (Meaning::Decimal { scale }, Value::Integer(number)) => {
                write_decimal(&number.to_string(), scale, out)?
            }
            (Meaning::Date, Value::Integer(days)) => {
                put(out, format_args!("{}", civil(i128::from(days) * NANOS_PER_DAY)?.date()));
            }
            (_, Value::Integer(ticks)) => match nanos_of(meaning, ticks) {
                Some(nanos) => self.time(meaning, nanos, out)?,
                None => put(out, format_args!("{ticks}")),
            },
            (_, Value::Nanos(nanos)) => self.time(meaning, nanos, out)?,
            (Meaning::Half, Value::Bytes(&[low, high])) => {
                return self.text(meaning, Value::Float(widen(u16::from_le_bytes([low, high]))), out);
            }
            (_, Value::Bytes(bytes)) => self.bytes(meaning, bytes, out)?,
        }
        Ok(Written::Value)
    }

    /// Whatever a JSON number would change is a string. `precision` is that of a decimal.
    pub(super) fn json(
        &mut self,
        (meaning, precision): (Meaning, i32),
        value: Value<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let nanos = match value {
            Value::Integer(ticks) => nanos_of(meaning, ticks),
            Value::Nanos(nanos) => Some(nanos),
            _ => None,
        };
        match (meaning, value, nanos) {
            (Meaning::Timestamp { is_utc, .. }, _, Some(nanos)) => {
                // A string can hold any year, and the calendar repeats after 400.
                let (time, zone) =
                    (civil(nanos.rem_euclid(NANOS_PER_400_YEARS))?, if is_utc { "+00:00" } else { "" });
                let year = i128::from(time.year()) + 400 * nanos.div_euclid(NANOS_PER_400_YEARS);
                put(
                    out,
                    format_args!("\"{year:04}-{:02}-{:02} {}{zone}\"", time.month(), time.day(), time.time()),
                );
            }
            (_, _, Some(nanos)) => {
                out.push(b'"');
                write_duration(nanos, out);
                out.push(b'"');
            }
            (_, Value::Boolean(value), _) => put(out, format_args!("{value}")),
            (Meaning::Text, Value::Bytes(bytes), _) => {
                write_string(std::str::from_utf8(bytes).map_err(|_| "a string is not UTF-8")?, out);
            }
            (Meaning::Json, Value::Bytes(bytes), _) => {
                serde_json::from_slice::<serde_json::Value>(bytes)
                    .map_err(|error| format!("invalid JSON: {error}"))?;
                out.extend_from_slice(bytes);
            }
            (Meaning::Plain | Meaning::Geometry { .. }, Value::Bytes(bytes), _) => write_escaped(bytes, out),
            _ => {
                let is_string = matches!(meaning, Meaning::Date | Meaning::Uuid)
                    || (matches!(meaning, Meaning::Decimal { .. }) && precision > JSON_DIGITS_MAX);
                out.extend(is_string.then_some(b'"'));
                if self.text(meaning, value, out)? == Written::Null {
                    out.extend_from_slice(b"null");
                }
                out.extend(is_string.then_some(b'"'));
            }
        }
        Ok(())
    }

    fn non_finite(&mut self, number: f64) -> Result<Written, String> {
        if self.conversion.non_finite == NonFinite::Error {
            return Err(format!(
                "MySQL's types have no {number}; set non_finite = 'null' to read it as NULL"
            ));
        }
        self.losses.non_finite += 1;
        Ok(Written::Null)
    }

    fn time(&mut self, meaning: Meaning, mut nanos: i128, out: &mut Vec<u8>) -> Result<(), String> {
        let is_timestamp = matches!(meaning, Meaning::Timestamp { .. });
        if is_timestamp {
            civil(nanos)?;
        }
        if nanos % 1000 != 0 {
            if self.conversion.nanoseconds == Nanoseconds::Error {
                return Err("a time has more than six fractional digits; set nanoseconds = 'truncate' to drop the rest"
                    .to_owned());
            }
            self.losses.nanoseconds += 1;
            nanos -= if is_timestamp { nanos.rem_euclid(1000) } else { nanos % 1000 };
        }
        match meaning {
            Meaning::Timestamp { is_utc, .. } => {
                let micros = (nanos / 1000) as i64;
                let offset = if is_utc { self.zone.offset_seconds(micros) } else { 0 };
                let time = civil(nanos + i128::from(offset) * NANOS)?;
                put(out, format_args!("{} {}", time.date(), time.time()));
                // A local time that occurs twice needs its offset to remain the same instant.
                if is_utc && offset % 60 == 0 && passes(&self.zone, self.zone.local_time(micros)).is_some() {
                    out.extend_from_slice(TimeZone::fixed(offset).name().as_bytes());
                    self.losses.repeated_times += 1;
                }
            }
            Meaning::Time { .. } if !(0..=NANOS_PER_DAY).contains(&nanos) => {
                return Err("a time of day is negative or exceeds 24 hours".to_owned());
            }
            _ => write_duration(nanos, out),
        }
        Ok(())
    }

    fn bytes(&self, meaning: Meaning, bytes: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        match (meaning, bytes.as_chunks::<4>()) {
            (Meaning::Decimal { .. }, _) if bytes.len() > DECIMAL_BYTES_MAX => {
                return Err(format!("a decimal has more than {DECIMAL_BYTES_MAX} bytes"));
            }
            (Meaning::Decimal { scale }, _) => {
                write_decimal(&BigInt::from_signed_bytes_be(bytes).to_string(), scale, out)?;
            }
            (Meaning::Uuid, ([_, _, _, _], [])) => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&bytes[group]));
                out.extend_from_slice(groups.join("-").as_bytes());
            }
            (Meaning::Interval, (&[months, days, millis], [])) => {
                let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
                put(out, format_args!(r#"{{"months":{months},"days":{days},"milliseconds":{millis}}}"#));
            }
            (Meaning::Geometry { srid }, _) if !self.conversion.keeps_wkb => {
                let geometry = Geometry::from_wkb(bytes, self.conversion.srid.unwrap_or(srid));
                out.extend(geometry.ok_or_else(|| geometry_problem(bytes))?.to_bytes());
            }
            _ => out.extend_from_slice(bytes),
        }
        Ok(())
    }
}

fn put(out: &mut Vec<u8>, text: Arguments<'_>) {
    out.write_fmt(text).expect("a vector accepts any bytes");
}

pub(super) fn write_string(text: &str, out: &mut Vec<u8>) {
    serde_json::to_writer(out, text).expect("a vector accepts any string");
}

/// Writes bytes as a JSON string in which all but printable ASCII is `\xHH`. Old writers store their text as bytes.
fn write_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for &byte in bytes {
        match byte {
            b'"' => out.extend_from_slice(br#"\""#),
            b' '..=b'~' if byte != b'\\' => out.push(byte),
            _ => put(out, format_args!(r"\\x{byte:02X}")),
        }
    }
    out.push(b'"');
}

fn nanos_of(meaning: Meaning, ticks: i64) -> Option<i128> {
    match meaning {
        Meaning::Time { per_second }
        | Meaning::Duration { per_second }
        | Meaning::Timestamp { per_second, .. } => {
            Some(i128::from(ticks) * i128::from(NANOS_PER_SECOND / per_second))
        }
        _ => None,
    }
}

fn civil(nanos: i128) -> Result<DateTime, &'static str> {
    let since_epoch =
        i64::try_from(nanos / NANOS).map(|seconds| SignedDuration::new(seconds, (nanos % NANOS) as i32));
    let time = since_epoch.ok().and_then(|duration| EPOCH.checked_add(duration).ok());
    time.filter(|time| time.year() >= 0).ok_or("a date is outside the years 0 to 9999")
}

fn write_duration(nanos: i128, out: &mut Vec<u8>) {
    let (sign, seconds, fraction) =
        (if nanos < 0 { "-" } else { "" }, nanos.abs() / NANOS, nanos.abs() % NANOS);
    put(out, format_args!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60));
    if fraction > 0 {
        out.extend_from_slice(format!(".{fraction:09}").trim_end_matches('0').as_bytes());
    }
}

fn write_decimal(unscaled: &str, scale: usize, out: &mut Vec<u8>) -> Result<(), String> {
    if scale > DECIMAL_SCALE_MAX {
        return Err(format!("a decimal has more than {DECIMAL_SCALE_MAX} fractional digits"));
    }
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    put(out, format_args!("{sign}{digits:0>width$}", width = scale + 1));
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
    Ok(())
}

/// Converts IEEE 754 binary16, which is always exact.
fn widen(half: u16) -> f32 {
    let (exponent, fraction) = (u32::from(half >> 10 & 0x1f), u32::from(half & 0x3ff));
    let magnitude = match exponent {
        0 => fraction as f32 / (1 << 24) as f32,
        0x1f => f32::from_bits(0xff << 23 | fraction << 13),
        _ => f32::from_bits((exponent + 112) << 23 | fraction << 13),
    };
    if half >> 15 == 1 { -magnitude } else { magnitude }
}

fn geometry_problem(wkb: &[u8]) -> String {
    let code = match *wkb {
        [0, a, b, c, d, ..] => u32::from_be_bytes([a, b, c, d]),
        [1, a, b, c, d, ..] => u32::from_le_bytes([a, b, c, d]),
        _ => 0,
    };
    let problem = if code > 1000 { "has Z or M coordinates" } else { "is empty, malformed or not finite" };
    format!("a geometry {problem}, which GEOMETRY cannot hold; set geometry_as = 'wkb' to read its bytes")
}
