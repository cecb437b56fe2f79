//! DATE '..', TIME '..' and TIMESTAMP '..': stricter than texts that are read as times.

use std::sync::LazyLock;

use regex::Regex;
use tidewater_types::{Datum, Duration, ErrorCode, FieldType, SqlMode, Time};

use crate::cast::shift_offset;
use crate::context::EvalContext;
use crate::error::ExprError;

/// Year, month and day with anything between them, or digits alone.
static DATE: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^\s*(0*\d{1,4}(\D0*\d{1,2}){2}|\d{2,4}(\d{2}){2})\s*$"));

/// A date, spaces or `T`, at least the hour, and perhaps a fraction and an offset.
static TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"^\s*0*\d{1,4}(\D+0*\d{1,2}){2}(\s+|T)0*\d{1,2}(\D+0*\d{1,2}){0,2}(\.\d*)?([+-]\d{2}:\d{2})?\s*$",
    )
});

/// A date and a time without punctuation.
static COMPACT_TIMESTAMP: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^\s*(\d{10}|(\d{6}|\d{8})T?\d{6}(\.\d*)?)\s*$"));

/// Days, hours, minutes and seconds, or digits alone.
static TIME: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^\s*-?((\d{1,2}\s+)?0*\d{0,3}(:0*\d{1,2}){0,2}|0*\d{1,7})?(\.\d*)?\s*$"));

fn pattern(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is well-formed")
}

fn incorrect(type_name: &'static str, text: &str) -> ExprError {
    ExprError::IncorrectValue { type_name, value: text.to_owned() }
}

/// `DATE 'text'`.
pub fn date_literal(text: &str, ctx: &EvalContext) -> Result<(Datum, FieldType), ExprError> {
    if !DATE.is_match(text) {
        return Err(incorrect("date", text));
    }
    let lenient = ctx.sql_mode().difference(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
    let parsed = Time::parse(text, 0, lenient).map_err(|_| incorrect("datetime", text))?;
    // Zeros are the mode's affair; all else is no date in any.
    let parsed = Time::parse(text, 0, ctx.sql_mode()).map_err(|_| incorrect("date", text)).map(|_| parsed)?;
    Ok((Datum::Time(parsed.time.date()), FieldType::date()))
}

/// `TIMESTAMP 'text'`. One with an offset is turned into the session's zone.
pub fn timestamp_literal(text: &str, ctx: &EvalContext) -> Result<(Datum, FieldType), ExprError> {
    if !COMPACT_TIMESTAMP.is_match(text) && !TIMESTAMP.is_match(text) {
        return Err(ExprError::refused(ErrorCode::WrongPartitionValue, &[&"datetime", &text]));
    }
    let parsed = Time::parse(text, 6, ctx.sql_mode()).ok().filter(|parsed| !parsed.truncated);
    let parsed = parsed.ok_or_else(|| incorrect("datetime", text))?;
    let time = match parsed.offset_seconds {
        Some(offset) => shift_offset(parsed.time, offset, ctx).ok_or_else(|| incorrect("datetime", text))?,
        None => parsed.time,
    };
    Ok((Datum::Time(time), FieldType::datetime(parsed.fraction_digits)))
}

/// `TIME 'text'`.
pub fn time_literal(text: &str) -> Result<(Datum, FieldType), ExprError> {
    let parsed = Duration::parse(text, 6).ok().filter(|parsed| !parsed.clamped && TIME.is_match(text));
    let parsed = parsed.ok_or_else(|| incorrect("time", text))?;
    Ok((Datum::Duration(parsed.duration), FieldType::duration(parsed.fraction_digits)))
}
