//! Numbers with a decimal point or comma, grouped digits and an exponent.

use std::fmt;

const GROUP_SEPARATORS: [char; 7] = ['.', ',', ' ', '\'', '’', '\u{a0}', '\u{202f}'];
/// A double holds every decimal number with this many significant digits, unless it is near the limits of the range.
const DOUBLE_DIGITS: usize = 15;

/// A number as it is written.
pub(crate) struct Number<'a> {
    pub(crate) is_negative: bool,
    pub(crate) has_plus: bool,
    /// Includes the group separators.
    pub(crate) whole: &'a str,
    pub(crate) group_separator: Option<char>,
    pub(crate) fraction: &'a str,
    pub(crate) exponent: Option<i16>,
}

impl<'a> Number<'a> {
    /// Parses a number with this decimal separator. Its digits may be grouped in threes.
    pub(crate) fn parse(text: &'a str, point: u8) -> Option<Self> {
        let (is_negative, has_plus) = (text.starts_with(['-', '−']), text.starts_with('+'));
        let text = text.strip_prefix(['-', '−', '+']).unwrap_or(text);
        let (mantissa, exponent) = match text.bytes().position(|byte| matches!(byte, b'e' | b'E')) {
            Some(at) => (&text[..at], Some(text[at + 1..].parse().ok()?)),
            None => (text, None),
        };
        let (whole, fraction) = mantissa.split_once(char::from(point)).unwrap_or((mantissa, ""));
        let group_separator = whole.chars().find(|letter| !letter.is_ascii_digit());
        if let Some(separator) = group_separator {
            let mut groups = whole.split(separator);
            let is_grouped = GROUP_SEPARATORS.contains(&separator)
                && exponent.is_none()
                && groups
                    .next()
                    .is_some_and(|first| (1..=3).contains(&first.len()) && !first.starts_with('0'))
                && groups.all(|group| group.len() == 3 && is_digits(group.as_bytes()));
            if !is_grouped {
                return None;
            }
        }
        let has_digits = if fraction.is_empty() { !whole.is_empty() } else { is_digits(fraction.as_bytes()) };
        has_digits.then_some(Self { is_negative, has_plus, whole, group_separator, fraction, exponent })
    }

    pub(crate) fn whole_digits(&self) -> impl Iterator<Item = u8> {
        self.whole.bytes().filter(u8::is_ascii_digit)
    }

    /// Returns the part before the decimal separator, or `None` if it is very long.
    pub(crate) fn integer(&self) -> Option<i128> {
        let add = |high: i128, digit: u8| high.checked_mul(10)?.checked_add((digit - b'0').into());
        self.whole_digits().try_fold(0, add).map(|value| if self.is_negative { -value } else { value })
    }

    /// Whether the nearest double, printed with as many digits, is this number again.
    pub(crate) fn fits_double(&self) -> bool {
        if self.whole.len() + self.fraction.len() <= DOUBLE_DIGITS
            && self.exponent.unwrap_or(0).unsigned_abs() < 290
        {
            return true;
        }
        let digits: String = self.whole_digits().chain(self.fraction.bytes()).map(char::from).collect();
        let (digits, value) = (digits.trim_matches('0'), self.to_string().parse().unwrap_or(f64::NAN));
        let has_digits = |printed: String| {
            let mantissa = printed.bytes().take_while(|byte| *byte != b'e');
            mantissa.filter(u8::is_ascii_digit).eq(digits.bytes())
        };
        digits.is_empty()
            || (digits.len() <= 40
                && (has_digits(format!("{value:e}")) || has_digits(format!("{value:.*e}", digits.len() - 1))))
    }
}

/// MySQL's notation.
impl fmt::Display for Number<'_> {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        output.write_str(if self.is_negative { "-" } else { "" })?;
        output.write_str(if self.whole.is_empty() { "0" } else { "" })?;
        self.whole.split(GROUP_SEPARATORS).try_for_each(|group| output.write_str(group))?;
        if !self.fraction.is_empty() {
            write!(output, ".{}", self.fraction)?;
        }
        self.exponent.map_or(Ok(()), |exponent| write!(output, "e{exponent}"))
    }
}

pub(crate) fn is_number_like(text: &str) -> bool {
    Number::parse(text, b'.').or_else(|| Number::parse(text, b',')).is_some()
}

pub(crate) fn is_digits(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}

/// Explains why a text is not a number.
pub(super) fn diagnose(text: &str) -> &'static str {
    let is_decoration = |letter: char| !letter.is_ascii_digit();
    if !text.contains(char::is_numeric) {
        return match text.trim_start_matches(['-', '+']).to_ascii_lowercase().as_str() {
            "nan" | "inf" | "infinity" => {
                "is not a finite number, which a column cannot hold; if it means NULL, set fields_defined_null_by"
            }
            "t" | "f" | "true" | "false" | "yes" | "no" => "is a Boolean, but the column is not BOOLEAN",
            _ => "is not a number; if it means NULL, set fields_defined_null_by",
        };
    }
    match text {
        _ if text.starts_with('#') => "is not a number; if it means NULL, set fields_defined_null_by",
        _ if !is_number_like(text.trim_matches(is_decoration)) => "is not a number",
        _ if text.ends_with([')', '-']) => "is not a number; a negative number needs a leading minus sign",
        _ => "is not a number; remove the currency symbol, unit or other text around the digits",
    }
}
