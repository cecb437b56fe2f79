//! TIME values from text and numbers.

use super::{Duration, DurationError, MICROS_PER_HOUR, ParsedDuration};
use crate::time::{Fraction, MICROS_PER_SECOND, fit_duration, parse_with_time_of_day};
use crate::{Decimal, SqlMode, Time};

/// [`Duration::parse`] for a session. `to_local` converts a DATETIME that has an offset, in seconds, to its zone.
pub fn parse_duration(
    text: &str,
    fsp: u8,
    mode: SqlMode,
    to_local: &dyn Fn(Time, i32) -> Option<Time>,
) -> Result<ParsedDuration, DurationError> {
    let text = text.trim_ascii();
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if let Some(parsed) = parse_with_time_of_day(unsigned, SqlMode::TIME_TRUNCATE_FRACTIONAL) {
        let parsed = parsed.map_err(|_| DurationError::Invalid)?;
        // Rounding up to midnight gives 24:00:00, so the carry must not reach the date.
        let rounds_up = Time::parse(unsigned, 6, mode & SqlMode::TIME_TRUNCATE_FRACTIONAL) != Ok(parsed);
        let time = parsed.offset_seconds.map_or(Some(parsed.time), |offset| to_local(parsed.time, offset));
        let time = time.ok_or(DurationError::Invalid)?;
        // A day without a month counts as 24 hours.
        let days = if time.year() == 0 && time.month() == 0 { time.day() } else { 0 };
        let exact =
            Duration(time.micros_of_day() + i64::from(rounds_up) + i64::from(days) * 24 * MICROS_PER_HOUR);
        return Ok(ParsedDuration {
            duration: fit_duration(exact, fsp, mode),
            truncated: parsed.truncated,
            clamped: false,
            fraction_digits: parsed.fraction_digits,
        });
    }
    let (hours, minutes, seconds, rest) = scan_clock(unsigned.as_bytes()).ok_or(DurationError::Invalid)?;
    let (fraction, rest) = Fraction::scan(rest);
    let has_exponent =
        matches!(rest, [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..]);
    if minutes > 59 || seconds > 59 || has_exponent {
        return Err(DurationError::Invalid);
    }
    // The limit on hours prevents an overflow, and still exceeds the range.
    let whole = hours.min(1_000_000) as i64 * 3600 + (minutes * 60 + seconds) as i64;
    let magnitude = whole * MICROS_PER_SECOND + i64::from(fraction.micros(fsp, mode));
    Ok(ParsedDuration {
        duration: Duration::from_micros_clamped(if text.starts_with('-') { -magnitude } else { magnitude }),
        truncated: !rest.is_empty(),
        clamped: magnitude > Duration::MAX.0,
        fraction_digits: fraction.digits,
    })
}

/// Converts a number such as -101112.5.
pub fn duration_from_decimal(number: Decimal, fsp: u8, mode: SqlMode) -> Result<Duration, DurationError> {
    let (whole, fraction) = Fraction::split(number).ok_or(DurationError::OutOfRange)?;
    let magnitude = Duration::from_number(whole)?.0.abs() + i64::from(fraction.micros(fsp, mode));
    Duration::from_micros(if number.is_negative() { -magnitude } else { magnitude })
        .ok_or(DurationError::OutOfRange)
}

/// Returns hours, minutes, seconds and the remaining text.
fn scan_clock(text: &[u8]) -> Option<(u64, u64, u64, &[u8])> {
    let (first, after_first) = scan_number(text);
    let rest = after_first.trim_ascii_start();
    if first.is_none() && !matches!(rest, [b'.' | b':', b'0'..=b'9', ..] | [b'0'..=b'9', ..]) {
        return None;
    }
    let first = u64::from(u32::try_from(first.unwrap_or(0)).ok()?);
    let (hours, rest) = match scan_number(rest) {
        // `D HH[:MM[:SS]]`
        (Some(hours), rest) => (first * 24 + u64::from(u32::try_from(hours).ok()?), rest),
        _ if matches!(rest, [b':', b'0'..=b'9', ..]) => (first, rest),
        _ => return Some((first / 10_000, first / 100 % 100, first % 100, rest)),
    };
    let (minutes, seconds, rest) = scan_minutes(rest);
    Some((hours, minutes, seconds, rest))
}

/// `:MM[:SS]`, zeros where there is nothing.
fn scan_minutes(text: &[u8]) -> (u64, u64, &[u8]) {
    fn part(text: &[u8]) -> (u64, &[u8]) {
        let [b':', after @ ..] = text else { return (0, text) };
        match scan_number(after) {
            (Some(value), rest) => (value, rest),
            (None, _) => (0, text),
        }
    }
    let (minutes, rest) = part(text);
    let (seconds, rest) = part(rest);
    (minutes, seconds, rest)
}

fn scan_number(text: &[u8]) -> (Option<u64>, &[u8]) {
    let len = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let value = text[..len]
        .iter()
        .fold(0u64, |value, digit| value.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    ((len > 0).then_some(value), &text[len..])
}
