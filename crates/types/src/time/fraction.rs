//! Fractions of a second. Excess digits are rounded, or truncated under `TIME_TRUNCATE_FRACTIONAL`.

use super::{Time, fraction_unit};
use crate::{Decimal, Duration, SqlMode};

/// Reduces a time to `fsp` fractional digits. Returns `None` if a carry leaves the calendar.
pub fn fit_time(time: Time, fsp: u8, mode: SqlMode) -> Option<Time> {
    if truncates(mode) { Some(time.truncate(fsp)) } else { time.round(fsp) }
}

/// Reduces a TIME to `fsp` fractional digits.
pub fn fit_duration(duration: Duration, fsp: u8, mode: SqlMode) -> Duration {
    if truncates(mode) { duration.truncate(fsp) } else { duration.round(fsp) }
}

/// Converts seconds to microseconds. Returns `None` on overflow.
pub fn seconds_to_micros(seconds: Decimal, mode: SqlMode) -> Option<i64> {
    let seconds = if truncates(mode) { seconds.truncate(6) } else { seconds };
    seconds.checked_mul(Decimal::from_i64(1_000_000)).ok()?.to_i64()
}

fn truncates(mode: SqlMode) -> bool {
    mode.contains(SqlMode::TIME_TRUNCATE_FRACTIONAL)
}

/// A fraction of a second as written.
#[derive(Clone, Copy, Default)]
pub(crate) struct Fraction {
    /// The first seven digits. Later ones cannot affect rounding.
    tenths_of_micros: u32,
    /// At most 6.
    pub digits: u8,
}

impl Fraction {
    /// Reads `.ffffff` if the text starts with it, and returns the remaining text.
    pub(crate) fn scan(text: &[u8]) -> (Self, &[u8]) {
        let [b'.', rest @ ..] = text else { return (Self::default(), text) };
        let (digits, rest) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let digit = |at: usize| digits.get(at).map_or(0, |digit| u32::from(digit - b'0'));
        let tenths_of_micros = (0..7).fold(0, |value, at| value * 10 + digit(at));
        (Self { tenths_of_micros, digits: digits.len().min(6) as u8 }, rest)
    }

    /// Splits a number into its integer part and its unsigned fraction. Returns `None` on overflow.
    pub(crate) fn split(number: Decimal) -> Option<(i64, Self)> {
        let whole = number.truncate(0);
        let fraction = number.truncate(7).checked_sub(whole).ok()?.abs();
        let scaled = fraction.checked_mul(Decimal::from_i64(10_000_000)).ok()?.to_i64()?;
        Some((whole.to_i64()?, Self { tenths_of_micros: scaled as u32, digits: number.scale().min(6) }))
    }

    pub(crate) fn is_zero(self) -> bool {
        self.tenths_of_micros < 10
    }

    /// The microseconds that remain with `fsp` digits, up to a whole second.
    pub(crate) fn micros(self, fsp: u8, mode: SqlMode) -> u32 {
        let unit = fraction_unit(fsp);
        // MySQL rounds twice: to microseconds, and then to the type.
        let micros = match truncates(mode) {
            true => self.tenths_of_micros / 10,
            false => (self.tenths_of_micros + 5) / 10 + unit / 2,
        };
        micros / unit * unit
    }

    /// Adds the fraction to a whole second. Returns `None` if a carry leaves the calendar.
    pub(super) fn add_to(self, time: Time, fsp: u8, mode: SqlMode) -> Option<Time> {
        debug_assert_eq!(time.micro(), 0);
        match self.micros(fsp, mode) {
            micros @ ..1_000_000 => Some(Time(time.0 | u64::from(micros))),
            _ => time.next_second(),
        }
    }
}
