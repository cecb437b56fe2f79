//! What the values of a column show under one decimal separator.

use crate::notation::number::Number;

const DECIMAL_PRECISION_MAX: usize = 65;
const DECIMAL_SCALE_MAX: usize = 30;
/// Leaves room for larger values in later rows.
const DECIMAL_PRECISION_MIN: usize = 18;

#[derive(Clone, Default)]
pub(super) struct Numbers {
    /// Some value is not a number with this decimal separator.
    pub(super) is_ruled_out: bool,
    /// The first value with grouped digits.
    pub(super) grouped: Option<String>,
    /// A value such as `1,234.50` cannot be a list or an address.
    pub(super) proves_grouping: bool,
    pub(super) has_ip_address: bool,
    /// The first value with a fraction.
    pub(super) fractional: Option<String>,
    /// The first value whose fraction ends in a zero that a program which trims zeros would not have written.
    padded: Option<String>,
    whole_digits: usize,
    scale_min: Option<usize>,
    scale_max: usize,
    has_exponent: bool,
    has_signed_exponent: bool,
    has_plus: bool,
    has_minus: bool,
    has_leading_zero: bool,
    exceeds_signed: bool,
    exceeds_unsigned: bool,
    exceeds_double: bool,
}

impl Numbers {
    /// Returns whether the text is a number.
    pub(super) fn observe(&mut self, text: &str, point: u8) -> bool {
        let Some(number) = Number::parse(text, point) else {
            self.is_ruled_out = true;
            return false;
        };
        let (digits, scale) = (number.whole_digits().count(), number.fraction.len());
        let example = || format!("{text:.64}");
        if let Some(separator) = number.group_separator {
            self.grouped.get_or_insert_with(example);
            self.proves_grouping |= scale > 0 || !matches!(separator, '.' | ',' | ' ');
            self.has_ip_address |= text.parse::<std::net::Ipv4Addr>().is_ok();
        }
        if scale > 0 {
            self.fractional.get_or_insert_with(example);
            self.scale_min = Some(self.scale_min.map_or(scale, |known| known.min(scale)));
        }
        if scale > 1 && number.fraction.ends_with('0') {
            self.padded.get_or_insert_with(example);
        }
        self.whole_digits = self.whole_digits.max(digits);
        self.scale_max = self.scale_max.max(scale);
        if number.exponent.is_some() {
            self.has_exponent = true;
            self.has_signed_exponent |= text.get(1..).is_some_and(|rest| rest.contains(['+', '-']));
        }
        self.has_plus |= number.has_plus;
        self.has_minus |= number.is_negative;
        self.has_leading_zero |= digits > 1 && number.whole.starts_with('0');
        if digits > 18 {
            let value = number.integer().unwrap_or(i128::MAX);
            self.exceeds_signed |= i64::try_from(value).is_err();
            self.exceeds_unsigned |= u64::try_from(value).is_err();
        }
        self.exceeds_double = self.exceeds_double || !number.fits_double();
        true
    }

    /// Postal codes and telephone numbers would lose their first characters.
    pub(super) fn are_codes(&self) -> bool {
        self.has_leading_zero || (self.has_plus && !self.has_minus)
    }

    /// Values such as `12E3` are as often identifiers.
    pub(super) fn have_doubtful_exponents(&self) -> bool {
        self.has_exponent && !self.has_signed_exponent && self.scale_max == 0
    }

    /// Returns a value such as `1.10` if it stands beside one such as `1.9`, as in a list of versions.
    pub(super) fn meaningful_zero(&self) -> Option<&str> {
        self.padded.as_deref().filter(|_| !self.has_exponent && self.scale_min < Some(self.scale_max))
    }

    /// Returns `None` if no numeric type holds every digit.
    pub(super) fn sql_type(&self) -> Option<String> {
        let (scale, precision) = (self.scale_max, self.whole_digits + self.scale_max);
        let is_exact = !self.has_exponent && scale <= DECIMAL_SCALE_MAX && precision <= DECIMAL_PRECISION_MAX;
        Some(match is_exact {
            true if scale == 0 && !self.exceeds_signed => "BIGINT".to_owned(),
            true if scale == 0 && !self.exceeds_unsigned && !self.has_minus => "BIGINT UNSIGNED".to_owned(),
            true => format!("DECIMAL({},{scale})", precision.max(DECIMAL_PRECISION_MIN)),
            false if self.exceeds_double || (scale == 0 && !self.has_exponent) => return None,
            false => "DOUBLE".to_owned(),
        })
    }
}
