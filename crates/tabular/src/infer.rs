//! Chooses a column type that holds all values of a field.

use crate::notation::{is_date_like, is_number_like};
use crate::{Kind, Notation};

/// More VARCHAR(255) columns would exceed MySQL's row size.
const VARCHAR_COLUMNS_MAX: usize = 60;
/// Once texts outnumber the other values by this many, a column is not examined further.
const TEXT_LEAD_MAX: u64 = 100;

#[derive(Clone, Copy, PartialEq)]
enum Class {
    Number,
    Date,
    Text,
}

#[derive(Clone, Default)]
pub(crate) struct Evidence {
    class: Option<Class>,
    bytes_max: usize,
    whole_digits: usize,
    /// Of a number or of seconds.
    fraction_digits: usize,
    has_exponent: bool,
    has_time: bool,
    /// The values that look like numbers or dates.
    typed: u64,
    texts: u64,
    first_text: Option<(u64, String)>,
}

impl Evidence {
    pub(crate) fn observe(&mut self, notation: &Notation, line: u64, field: &[u8]) {
        self.bytes_max = self.bytes_max.max(field.len());
        let field = field.trim_ascii();
        if self.texts > self.typed + TEXT_LEAD_MAX
            || notation.is_typed
            || field.is_empty()
            || field == b"NULL"
        {
            return;
        }
        let text = String::from_utf8_lossy(field);
        // Postal codes and telephone numbers would lose their first characters.
        let is_code = matches!(field, [b'0', b'0'..=b'9', ..] | [b'+', ..]);
        let (class, kind) = if is_number_like(&text) && !is_code {
            (Class::Number, Kind::Number)
        } else if is_date_like(&text) {
            (Class::Date, Kind::Date)
        } else {
            (Class::Text, Kind::Text)
        };
        if class != Class::Text {
            self.typed += 1;
        } else if !(is_code && is_number_like(&text)) {
            self.texts += 1;
            self.first_text.get_or_insert_with(|| (line, format!("{text:.64}")));
        }
        self.class = Some(if self.class.is_none_or(|known| known == class) { class } else { Class::Text });
        // An ambiguous value keeps its class, so that loading it reports the ambiguity.
        let Ok(Some(value)) = notation.normalize(kind, field) else { return };
        let mut parts = value.strip_prefix(b"-").unwrap_or(&value).split(|byte| *byte == b'.');
        let mut digits =
            || parts.next().map_or(0, |part| part.iter().take_while(|byte| byte.is_ascii_digit()).count());
        self.whole_digits = self.whole_digits.max(digits());
        self.fraction_digits = self.fraction_digits.max(digits());
        self.has_exponent |= value.contains(&b'e') || value.contains(&b'E');
        self.has_time |= value.contains(&b':');
    }

    /// The line and value of the first text among a majority of numbers or dates, as in a row of units or totals.
    pub(crate) fn stray_text(&self) -> Option<&(u64, String)> {
        self.first_text.as_ref().filter(|_| self.texts < self.typed)
    }

    pub(crate) fn sql_type(&self, width: usize) -> String {
        let (scale, precision) = (self.fraction_digits, self.whole_digits + self.fraction_digits);
        match self.class {
            Some(Class::Number) if self.has_exponent => "DOUBLE".to_owned(),
            Some(Class::Number) if scale == 0 && precision <= 18 => "BIGINT".to_owned(),
            Some(Class::Number) if scale <= 30 && precision <= 65 => {
                format!("DECIMAL({},{scale})", precision.max(18))
            }
            Some(Class::Date) if self.has_time => format!("DATETIME({})", scale.min(6)),
            Some(Class::Date) => "DATE".to_owned(),
            _ if self.bytes_max <= 255 && width <= VARCHAR_COLUMNS_MAX => "VARCHAR(255)".to_owned(),
            _ => "LONGTEXT".to_owned(),
        }
    }
}
