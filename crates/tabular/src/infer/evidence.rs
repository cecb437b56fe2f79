//! Summarizes the values of a field in constant space.

use super::dates::Dates;
use super::numbers::Numbers;
use crate::notation::number::is_number_like;

/// Once texts outnumber the other values by this many, a column is not examined further.
const TEXT_LEAD_MAX: u64 = 100;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Class {
    Number,
    Date,
    Time,
    Boolean,
    Binary,
    Text,
}

#[derive(Clone, Default)]
pub(crate) struct Evidence {
    /// `None` until a value is seen.
    pub(super) class: Option<Class>,
    pub(super) bytes_max: usize,
    /// With a decimal point, and with a decimal comma.
    pub(super) numbers: [Numbers; 2],
    pub(super) dates: Dates,
    pub(super) has_null_word: bool,
    /// A value that the file marks as a string would not be printed with the same characters after a conversion.
    pub(super) has_inexact_string: bool,
    /// Of the first string.
    seconds_bytes: Option<usize>,
    /// The values of the first class other than text, and the rest.
    typed: u64,
    texts: u64,
    typed_class: Option<Class>,
    first_text: Option<(u64, String)>,
}

impl Evidence {
    pub(crate) fn observe_length(&mut self, field: &[u8]) {
        self.bytes_max = self.bytes_max.max(field.len());
    }

    /// Examines a field that the file marks as a string.
    pub(crate) fn observe_string(&mut self, line: u64, field: &[u8]) {
        self.observe(line, field);
        // The server prints all values of a column with the same number of fractional digits.
        let seconds_bytes = memchr::memrchr(b':', field).map_or(0, |colon| field.len() - colon);
        let is_uniform = *self.seconds_bytes.get_or_insert(seconds_bytes) == seconds_bytes;
        self.has_inexact_string = self.has_inexact_string || !is_uniform || !is_printed_form(field);
    }

    /// Examines a field that can be of any type.
    pub(crate) fn observe(&mut self, line: u64, field: &[u8]) {
        self.observe_length(field);
        if self.texts > self.typed + TEXT_LEAD_MAX {
            return;
        }
        let text = String::from_utf8_lossy(field);
        let is_null_word = text.trim().eq_ignore_ascii_case("null");
        if text.trim().is_empty() || is_null_word {
            self.has_null_word |= is_null_word;
            return;
        }
        let class = if is_hex(field) { Class::Binary } else { self.classify(text.trim()) };
        if class != Class::Text && *self.typed_class.get_or_insert(class) == class {
            self.typed += 1;
        } else {
            self.texts += 1;
            self.first_text.get_or_insert_with(|| (line, format!("{:.64}", text.trim())));
        }
        self.class = Some(if self.texts == 0 { class } else { Class::Text });
    }

    fn classify(&mut self, text: &str) -> Class {
        let is_number = match self.typed_class {
            None | Some(Class::Number) if self.texts == 0 => {
                let [with_point, with_comma] = &mut self.numbers;
                with_point.observe(text, b'.') | with_comma.observe(text, b',')
            }
            Some(Class::Date) => false,
            _ => is_number_like(text),
        };
        if is_number {
            Class::Number
        } else if self.dates.observe_date(text) {
            Class::Date
        } else if self.dates.observe_time(text) {
            Class::Time
        } else if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            Class::Boolean
        } else {
            Class::Text
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.class.is_none() && !self.has_null_word
    }

    /// Whether the numbers have grouped digits under one decimal separator, and so another value under the other.
    pub(super) fn has_doubtful_digits(&self) -> bool {
        self.numbers.iter().any(|numbers| numbers.grouped.is_some())
    }

    /// The line and value of the first text among a majority of numbers or dates, as in a row of units or totals.
    pub(super) fn stray_text(&self) -> Option<&(u64, String)> {
        self.first_text.as_ref().filter(|_| self.texts < self.typed && self.seconds_bytes.is_none())
    }
}

fn is_hex(field: &[u8]) -> bool {
    matches!(field, [b'\\', b'x', digits @ ..] if digits.len().is_multiple_of(2) && digits.iter().all(u8::is_ascii_hexdigit))
}

/// Whether a field has the form in which the server prints a DATE, DATETIME or TIME.
fn is_printed_form(field: &[u8]) -> bool {
    const FORM: &[u8] = b"0000-00-00 00:00:00.000000";
    let begins = |text: &[u8], form: &[u8]| {
        let fits = |(byte, wanted): (&u8, &u8)| byte == wanted || (*wanted == b'0' && byte.is_ascii_digit());
        text.len() <= form.len() && text.iter().zip(form).all(fits)
    };
    let time = match field.strip_prefix(b"-").unwrap_or(field) {
        hundreds @ [b'1'..=b'9', _, _, b':', ..] => &hundreds[1..],
        time => time,
    };
    (matches!(field.len(), 10 | 19 | 21..) && begins(field, FORM))
        || (matches!(time.len(), 8 | 10..) && begins(time, &FORM[11..]))
}
