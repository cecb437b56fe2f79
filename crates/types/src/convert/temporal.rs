//! To DATE, DATETIME, TIMESTAMP and TIME.

use super::{ConvertContext, ConvertError, Source, Stored, ValueKind};
use crate::duration::{duration_from_decimal, parse_duration};
use crate::time::{fit_duration, fit_time, time_from_decimal};
use crate::time_zone::instants::timestamp_at;
use crate::{Datum, Decimal, Duration, DurationError, FieldType, LocalTimeError, Time, TimeError, TypeCode};

/// '1970-01-01 00:00:01' UTC.
const TIMESTAMP_MIN_MICROS: i64 = 1_000_000;
/// '2038-01-19 03:14:07.999999' UTC.
const TIMESTAMP_MAX_MICROS: i64 = i32::MAX as i64 * 1_000_000 + 999_999;

pub(super) fn to_time(source: &Source<'_>, to: &FieldType, ctx: &ConvertContext) -> Stored {
    let kind = match to.code {
        TypeCode::Date => ValueKind::Date,
        TypeCode::Timestamp => ValueKind::Timestamp,
        _ => ValueKind::DateTime,
    };
    // MySQL rounds to whole seconds before a DATE drops the time of day.
    let fsp = if to.code == TypeCode::Date { 0 } else { to.fsp() };
    let found = match parse_time(source, fsp, ctx) {
        Ok(found) => found,
        Err(problem) => {
            let problem = match problem {
                Problem::Incorrect => source.incorrect(kind),
                Problem::OutOfRange => ConvertError::OutOfRange,
            };
            return Stored::wrong(Datum::Time(Time::ZERO), problem);
        }
    };
    // What stands behind a time, such as the Z of ISO 8601, is an error or left out.
    let mut problem =
        found.truncated.then(|| if ctx.strict { source.incorrect(kind) } else { ConvertError::Truncated });
    let mut time = match found.instant {
        Some(micros) if to.code == TypeCode::Timestamp => timestamp_at(&ctx.time_zone, micros),
        _ => found.time,
    };
    match to.code {
        TypeCode::Date => {
            let lost = time.date() != time;
            return Stored { value: Datum::Time(time.date()), noted: lost && problem.is_none(), problem };
        }
        TypeCode::Timestamp if !time.is_zero() => match timestamp(time, ctx) {
            Ok(valid) => time = valid,
            Err((best, error)) => {
                time = best;
                problem = Some(error.unwrap_or_else(|| source.incorrect(kind)));
            }
        },
        _ => {}
    }
    Stored { value: Datum::Time(time), problem, noted: false }
}

struct Found {
    time: Time,
    /// Microseconds since the epoch, if the source says more than a local time.
    instant: Option<i64>,
    truncated: bool,
}

enum Problem {
    Incorrect,
    OutOfRange,
}

impl From<TimeError> for Problem {
    fn from(error: TimeError) -> Self {
        match error {
            TimeError::Invalid | TimeError::Zero => Self::Incorrect,
            TimeError::OutOfRange => Self::OutOfRange,
        }
    }
}

fn parse_time(source: &Source<'_>, fsp: u8, ctx: &ConvertContext) -> Result<Found, Problem> {
    let mode = ctx.sql_mode;
    let exact = |time: Time| Ok(Found { time, instant: None, truncated: false });
    let from_text = |text: &[u8]| {
        let text = std::str::from_utf8(text).map_err(|_| Problem::Incorrect)?;
        let parsed = Time::parse(text, fsp, mode)?;
        let Some(offset) = parsed.offset_seconds else {
            return Ok(Found { time: parsed.time, instant: None, truncated: parsed.truncated });
        };
        let micros =
            parsed.time.micros_since_epoch().ok_or(Problem::Incorrect)? - i64::from(offset) * 1_000_000;
        let time = Some(ctx.time_zone.local_time(micros)).filter(|local| !local.is_zero());
        Ok(Found {
            time: time.ok_or(Problem::OutOfRange)?,
            instant: Some(micros),
            truncated: parsed.truncated,
        })
    };
    match source.value {
        Datum::Null => exact(Time::ZERO),
        Datum::Time(time) => {
            let rounded = fit_time(*time, fsp, mode).ok_or(Problem::OutOfRange)?.check(mode)?;
            let is_instant = time.is_second_pass()
                || source.field_type.is_some_and(|from| from.code == TypeCode::Timestamp);
            // Rounding up can cross a change of the clocks.
            let instant = || {
                let added = rounded.micros_since_epoch()? - time.micros_since_epoch()?;
                Some(ctx.time_zone.utc_micros(*time).ok()? + added)
            };
            Ok(Found {
                time: rounded.without_pass(),
                instant: is_instant.then(instant).flatten(),
                truncated: false,
            })
        }
        // A time of day is one of today.
        Datum::Duration(duration) => {
            let today = ctx.time_zone.local_time(ctx.now_micros).date();
            exact(today.add_duration(fit_duration(*duration, fsp, mode)).ok_or(Problem::OutOfRange)?)
        }
        Datum::Int(value) => exact(Time::from_number(*value, mode)?),
        Datum::UInt(_) | Datum::Float(_) | Datum::Double(_) | Datum::Decimal(_) => match number_of(source) {
            Some(number) => exact(time_from_decimal(number, fsp, mode)?),
            None => from_text(&source.text()),
        },
        Datum::Bytes(bytes) => from_text(bytes),
        Datum::Json(json) => match json.as_ref().as_time() {
            Some(time) => parse_time(&Source { value: &Datum::Time(time), field_type: None }, fsp, ctx),
            None => from_text(json.as_ref().unquote().as_bytes()),
        },
    }
}

/// Checks a TIMESTAMP; else the best value, and the error unless it is that the value is incorrect.
fn timestamp(time: Time, ctx: &ConvertContext) -> Result<Time, (Time, Option<ConvertError>)> {
    let micros = match ctx.time_zone.utc_micros(time) {
        Ok(micros) => micros,
        Err(LocalTimeError::Gap { jump_micros }) => {
            // As in MySQL, the fraction of the second stays.
            return Err((ctx.time_zone.local_time(jump_micros + i64::from(time.micro())), None));
        }
        Err(LocalTimeError::Invalid) => return Err((Time::ZERO, None)),
    };
    if (TIMESTAMP_MIN_MICROS..=TIMESTAMP_MAX_MICROS).contains(&micros) {
        Ok(time)
    } else {
        Err((Time::ZERO, None))
    }
}

pub(super) fn to_duration(source: &Source<'_>, to: &FieldType, ctx: &ConvertContext) -> Stored {
    let (fsp, mode) = (to.fsp(), ctx.sql_mode);
    let fitted = |duration| Stored::exact(Datum::Duration(fit_duration(duration, fsp, mode)));
    let incorrect = || Stored::wrong(Datum::Duration(Duration::ZERO), source.incorrect(ValueKind::Time));
    let to_local = |time: Time, offset: i32| {
        Some(ctx.time_zone.local_time(time.micros_since_epoch()? - i64::from(offset) * 1_000_000))
    };
    let from_text = |text: &[u8]| {
        // MySQL stores a blank string without a warning, although it casts one to NULL.
        if text.trim_ascii().is_empty() && !matches!(source.value, Datum::Json(_)) {
            return fitted(Duration::ZERO);
        }
        let Ok(Ok(parsed)) = std::str::from_utf8(text).map(|text| parse_duration(text, fsp, mode, &to_local))
        else {
            return incorrect();
        };
        let problem = if parsed.clamped {
            Some(ConvertError::OutOfRange)
        } else {
            parsed.truncated.then_some(ConvertError::Truncated)
        };
        Stored { value: Datum::Duration(parsed.duration), problem, noted: false }
    };
    match (source.value, number_of(source)) {
        (Datum::Duration(duration), _) => fitted(*duration),
        (Datum::Time(time), _) => fitted(time.time_of_day()),
        (Datum::Json(json), _) => from_text(json.as_ref().unquote().as_bytes()),
        (_, None) => from_text(&source.text()),
        (_, Some(number)) => match duration_from_decimal(number, fsp, mode) {
            Ok(duration) => Stored::exact(Datum::Duration(duration)),
            Err(DurationError::Invalid) => incorrect(),
            Err(DurationError::OutOfRange) => {
                let best = if number.is_negative() { Duration::MIN } else { Duration::MAX };
                Stored::wrong(Datum::Duration(best), ConvertError::OutOfRange)
            }
        },
    }
}

/// The value, if it is a number and not a member of an ENUM or SET.
fn number_of(source: &Source<'_>) -> Option<Decimal> {
    // These limits are beyond every date, and within the range of DECIMAL.
    let of_real = |real: f64| Decimal::from_f64(real.clamp(-1e15, 1e15));
    match *source.value {
        Datum::Int(value) => Some(Decimal::from_i64(value)),
        Datum::UInt(value) if source.member_name().is_none() => Some(Decimal::from_u64(value)),
        Datum::Decimal(value) => Some(value),
        Datum::Float(value) => of_real(value.into()),
        Datum::Double(value) => of_real(value),
        _ => None,
    }
}
