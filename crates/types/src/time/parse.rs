//! Times out of text and numbers, in all forms that MySQL takes.

use super::{Fraction, Time, TimeError};
use crate::{Decimal, SqlMode};

/// A longer run of digits between delimiters is not a field of a date.
const FIELD_MAX: u32 = 999_999;
/// The length of `YYMMDDHHMMSS`.
const DATETIME_LENGTH_MIN: usize = 12;

/// What [`Time::parse`] found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ParsedTime {
    /// The value, rounded.
    pub time: Time,
    /// Text after the value was ignored.
    pub truncated: bool,
    /// The literal had a time of day.
    pub has_time: bool,
    /// How many digits of a second's fraction were written (at most 6).
    pub fraction_digits: u8,
    /// `+08:00` or `Z` after the time: seconds east of UTC.
    pub offset_seconds: Option<i32>,
}

impl Time {
    /// Parses any of MySQL's literal forms, rounds to `fsp` digits of the second's fraction, and checks the date under
    /// `mode`.
    ///
    /// Delimited (`2020-01-02 03:04:05.6`, any punctuation, `T` or spaces before the time, years of two digits) or not
    /// (`20200102030405.6`, `200102`).
    pub fn parse(text: &str, fsp: u8, mode: SqlMode) -> Result<ParsedTime, TimeError> {
        Fields::scan(text.trim_ascii().as_bytes()).ok_or(TimeError::Invalid)?.to_time(fsp, mode)
    }

    /// From a number such as 20200102, 20200102030405 or 200102.
    pub fn from_number(number: i64, mode: SqlMode) -> Result<Self, TimeError> {
        const DAY: i64 = 1_000_000;
        let full = match number {
            0 => 0,
            101..=691_231 => (number + 20_000_000) * DAY,
            700_101..=991_231 => (number + 19_000_000) * DAY,
            991_232..=99_991_231 => number * DAY,
            101_000_000..=691_231_235_959 => number + 20_000_000 * DAY,
            700_101_000_000..=991_231_235_959 => number + 19_000_000 * DAY,
            991_231_235_960..=99_991_231_235_959 => number,
            _ => return Err(TimeError::Invalid),
        };
        let (date, time) = ((full / DAY) as u32, (full % DAY) as u32);
        Self::from_parts(
            date / 10_000,
            date / 100 % 100,
            date % 100,
            time / 10_000,
            time / 100 % 100,
            time % 100,
            0,
        )
        .ok_or(TimeError::Invalid)?
        .check(mode)
    }
}

/// Parses text in a place that takes a DATETIME or a TIME. Returns `None` if it does not have the form of a DATETIME:
/// `10:11:12` is a TIME there, although it is also a valid date.
pub fn parse_with_time_of_day(text: &str, mode: SqlMode) -> Option<Result<ParsedTime, TimeError>> {
    let text = Some(text.trim_ascii().as_bytes()).filter(|text| text.len() >= DATETIME_LENGTH_MIN)?;
    let fields = Fields::scan(text).filter(|fields| fields.separates_time || !fields.has_delimiter)?;
    Some(fields.to_time(6, mode))
}

/// Converts a number such as 20200102030405.6. A date without a time of day has no fraction.
pub fn time_from_decimal(number: Decimal, fsp: u8, mode: SqlMode) -> Result<Time, TimeError> {
    let (whole, fraction) =
        Fraction::split(number).filter(|_| !number.is_negative()).ok_or(TimeError::Invalid)?;
    let time = Time::from_number(whole, mode)?;
    if (1..=99_991_231).contains(&whole) {
        return Ok(time);
    }
    fraction.add_to(time, fsp, mode).ok_or(TimeError::OutOfRange)
}

/// A date and time as written, before validation.
#[derive(Default)]
struct Fields {
    /// Year, month, day, hour, minute, second.
    values: [u32; 6],
    count: usize,
    year_digits: usize,
    fraction: Fraction,
    offset_seconds: Option<i32>,
    has_delimiter: bool,
    /// A space or `T` follows the day.
    separates_time: bool,
    has_trailing_text: bool,
}

impl Fields {
    fn scan(mut rest: &[u8]) -> Option<Self> {
        // If the leading digits end the text or precede a period, fields have fixed widths. Otherwise each field
        // extends to its delimiter, so `2024-01-123` is invalid instead of being the 12th.
        let run = rest.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b'T').count();
        let is_compact = matches!(rest.get(run), None | Some(b'.')) || rest[..run].contains(&b'T');
        let year_digits = match run {
            _ if !is_compact => run,
            4 | 8 | 14.. => 4,
            _ if rest.get(8) == Some(&b'T') && run > 8 => 4,
            _ => 2,
        };
        let mut fields = Self { year_digits, ..Self::default() };
        while fields.count < 6 && rest.first().is_some_and(u8::is_ascii_digit) {
            let width = match fields.count {
                0 => year_digits,
                _ if is_compact => 2,
                _ => usize::MAX,
            };
            fields.values[fields.count] = take_number(&mut rest, width)?;
            fields.count += 1;
            rest = match rest {
                _ if fields.count == 6 => {
                    (fields.fraction, rest) = Fraction::scan(rest);
                    rest
                }
                [b'T', b'0'..=b'9', ..] if fields.count == 3 => {
                    fields.separates_time = true;
                    &rest[1..]
                }
                _ => fields.skip_delimiters(rest)?,
            };
        }
        match rest {
            [b'Z'] if fields.count > 3 => fields.offset_seconds = Some(0),
            [sign @ (b'+' | b'-'), offset @ ..] => {
                fields.offset_seconds = Some(offset_seconds(*sign, offset)?)
            }
            _ => fields.has_trailing_text = !rest.is_empty(),
        }
        (fields.count > 0).then_some(fields)
    }

    /// Any punctuation separates fields, but a space can only follow the day.
    fn skip_delimiters<'t>(&mut self, mut rest: &'t [u8]) -> Option<&'t [u8]> {
        while let [byte, after @ ..] = rest {
            match byte.is_ascii_whitespace() {
                true if self.count == 3 => self.separates_time = true,
                true => return None,
                false if byte.is_ascii_punctuation() => {}
                false => break,
            }
            (self.has_delimiter, rest) = (true, after);
        }
        Some(rest)
    }

    fn to_time(&self, fsp: u8, mode: SqlMode) -> Result<ParsedTime, TimeError> {
        let [mut year, month, day, hour, minute, second] = self.values;
        if self.year_digits == 2 && !(self.values == [0; 6] && self.fraction.is_zero()) {
            year += if year < 70 { 2000 } else { 1900 };
        }
        let time = Time::from_parts(year, month, day, hour, minute, second, 0).filter(|_| self.count >= 3);
        let time = time.ok_or(TimeError::Invalid)?.check(mode)?;
        Ok(ParsedTime {
            time: self.fraction.add_to(time, fsp, mode).ok_or(TimeError::OutOfRange)?,
            truncated: self.has_trailing_text,
            has_time: self.count > 3,
            fraction_digits: self.fraction.digits,
            offset_seconds: self.offset_seconds,
        })
    }
}

/// Takes up to `width` digits.
fn take_number(text: &mut &[u8], width: usize) -> Option<u32> {
    let (digits, rest) =
        text.split_at(text.iter().take(width).take_while(|byte| byte.is_ascii_digit()).count());
    *text = rest;
    digits.iter().try_fold(0, |value, digit| {
        Some(value * 10 + u32::from(digit - b'0')).filter(|value| *value <= FIELD_MAX)
    })
}

/// `08:00`, or `0800` or `08` as in ISO 8601.
fn offset_seconds(sign: u8, text: &[u8]) -> Option<i32> {
    let digits = match *text {
        [h1, h2] => [h1, h2, b'0', b'0'],
        [h1, h2, m1, m2] | [h1, h2, b':', m1, m2] => [h1, h2, m1, m2],
        _ => return None,
    };
    let [h1, h2, m1, m2] = digits.map(|digit| char::from(digit).to_digit(10));
    let (hours, minutes) = (h1? * 10 + h2?, m1? * 10 + m2?);
    let seconds = (hours * 3600 + minutes * 60) as i32;
    let is_valid = minutes < 60 && seconds <= 14 * 3600 && (sign == b'+' || seconds > 0);
    is_valid.then_some(if sign == b'-' { -seconds } else { seconds })
}
