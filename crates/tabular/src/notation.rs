//! Rewrites numbers and dates from a spreadsheet's notation to MySQL's.
//!
//! MySQL's own conversions are too lenient for this: they read `01/02/24` as 24 February 2001 and round `1.234` to 1.
//! Hot path: a value that needs no rewriting is scanned once and not copied.

use std::borrow::Cow;

use crate::{Kind, Options};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// How a file writes its values.
#[derive(Debug, Clone, Default)]
pub struct Notation {
    /// The file declares its types, so no value is rewritten.
    pub(crate) is_typed: bool,
    decimal_separator: Option<u8>,
    /// Nothing suggests a decimal comma, so `1.234` is a fraction.
    presumes_point: bool,
    date_order: Option<DateOrder>,
}

impl Notation {
    /// Draws conclusions from the columns of a sample. Those that hold anything but numbers or dates are ignored.
    pub(crate) fn detect(options: &Options, separator: &[u8], columns: &[Vec<&str>]) -> Self {
        let all = |test: fn(&str) -> bool| {
            columns.iter().filter(move |values| values.iter().all(|value| test(value))).flatten()
        };
        let rules_out = |point| all(is_number_like).any(|value| number(value, point).is_none());
        let dates: Vec<_> = all(is_date_like).filter_map(|value| Date::split(value)?.unordered()).collect();
        let (has_points, has_commas) = (rules_out(b','), rules_out(b'.'));
        let [day_first, month_first] = [0, 1].map(|part| dates.iter().any(|date| date[part] > 12));
        let order = if day_first { DateOrder::DayFirst } else { DateOrder::MonthFirst };
        Self {
            is_typed: false,
            decimal_separator: options
                .decimal_separator
                .or((has_points != has_commas).then_some(if has_points { b'.' } else { b',' })),
            presumes_point: !has_commas && separator != b";",
            date_order: options.date_order.or((day_first != month_first).then_some(order)),
        }
    }

    /// Returns a field as MySQL writes it, `None` for NULL, or the reason why it cannot be read safely.
    #[inline]
    pub fn normalize<'a>(&self, kind: Kind, field: &'a [u8]) -> Result<Option<Cow<'a, [u8]>>, String> {
        let is_plain = self.is_typed
            || match kind {
                Kind::Text | Kind::Generated => true,
                Kind::Number if self.decimal_separator == Some(b'.') => {
                    field.strip_prefix(b"-").unwrap_or(field).splitn(2, |byte| *byte == b'.').all(is_digits)
                }
                Kind::Integer | Kind::Number => is_digits(field.strip_prefix(b"-").unwrap_or(field)),
                Kind::Date => matches!(
                    field,
                    [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _]
                        | [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, b' ', _, _, b':', _, _, b':', _, _]
                ),
                Kind::Binary => !field.starts_with(br"\x"),
                Kind::Time | Kind::Structured => false,
            };
        if is_plain { Ok(Some(field.into())) } else { Ok(self.rewrite(kind, field)?.map(Cow::Owned)) }
    }

    fn rewrite(&self, kind: Kind, field: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let text = String::from_utf8_lossy(field);
        let text = text.trim();
        let rewritten = match kind {
            Kind::Binary => {
                return hex::decode(&field[2..])
                    .map(Some)
                    .map_err(|error| format!("invalid hexadecimal value: {error}"));
            }
            _ if text.is_empty() => return Ok(None),
            Kind::Text | Kind::Generated | Kind::Structured => return Ok(Some(field.to_vec())),
            _ if text.eq_ignore_ascii_case("null") => return Ok(None),
            Kind::Integer => self.integer(text),
            Kind::Number => self.number(text, kind),
            Kind::Date => self.date(text),
            Kind::Time => time(text),
        };
        rewritten.map(|text| Some(text.into_bytes())).map_err(|problem| format!("'{text:.64}' {problem}"))
    }

    fn integer(&self, text: &str) -> Result<String, &'static str> {
        if let Some(value) = ["false", "true"].iter().position(|word| text.eq_ignore_ascii_case(word)) {
            return Ok(value.to_string());
        }
        let number = self.number(text, Kind::Integer)?;
        match number.split_once('.').unwrap_or((&number, "")) {
            _ if number.contains('e') => Err("has an exponent, so a spreadsheet may have dropped digits"),
            (whole, fraction) if fraction.bytes().all(|digit| digit == b'0') => Ok(whole.to_owned()),
            _ => Err("is not an integer"),
        }
    }

    fn number(&self, text: &str, kind: Kind) -> Result<String, &'static str> {
        match (number(text, b'.'), number(text, b','), self.decimal_separator) {
            (None, None, _) => Err("is not a number; if it means NULL, set fields_defined_null_by"),
            (Some(value), _, Some(b'.')) | (_, Some(value), Some(b',')) | (Some(value), None, None) => {
                Ok(value)
            }
            (None, Some(value), None) if !self.presumes_point => Ok(value),
            (Some(one), Some(other), _) if one == other => Ok(one),
            (Some(value), Some(_), _)
                if self.presumes_point && kind == Kind::Number && text.contains('.') =>
            {
                Ok(value)
            }
            (Some(_), Some(_), _) => Err("is ambiguous; set decimal_separator to '.' or ','"),
            _ => Err("does not fit the file's decimal_separator"),
        }
    }

    fn date(&self, text: &str) -> Result<String, &'static str> {
        if is_digits(text.as_bytes()) && matches!(text.len(), 8 | 14) {
            return Ok(text.to_owned());
        }
        let date = Date::split(text)
            .ok_or("is not a date with a four-digit year; convert it with SET and STR_TO_DATE")?;
        let [month, day] = match (date.unordered(), self.date_order) {
            (None, _) | (_, Some(DateOrder::MonthFirst)) => date.parts,
            (Some([day, month]), Some(DateOrder::DayFirst)) => [month, day],
            (Some([day, month]), None) if day > 12 || day == month || date.is_dotted => [month, day],
            (Some([_, day]), None) if day > 12 => date.parts,
            (Some(_), None) => return Err("is ambiguous; set date_order to 'dmy' or 'mdy'"),
        };
        if month > 12 {
            return Err("has no valid month; check date_order");
        }
        let day = format!("{}-{month:02}-{day:02}", date.year);
        Ok(if date.time.is_empty() { day } else { format!("{day} {}", time(date.time)?) })
    }
}

pub(crate) fn is_number_like(text: &str) -> bool {
    number(text, b'.').or_else(|| number(text, b',')).is_some()
}

pub(crate) fn is_date_like(text: &str) -> bool {
    Date::split(text).is_some_and(|date| {
        date.parts.iter().all(|part| *part <= 31) && (date.time.is_empty() || time(date.time).is_ok())
    })
}

fn is_digits(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}

/// Parses a number with this decimal separator, whose digits may be grouped in threes.
fn number(text: &str, point: u8) -> Option<String> {
    let (sign, text) = text
        .strip_prefix(['-', '−'])
        .map_or(("", text.strip_prefix('+').unwrap_or(text)), |rest| ("-", rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unzip();
    let mantissa = mantissa.unwrap_or(text);
    let (whole, fraction) = mantissa.split_once(char::from(point)).unwrap_or((mantissa, ""));
    let groups: Vec<_> = whole.split(['.', ',', ' ', '\'', '’', '\u{a0}', '\u{202f}']).collect();
    let is_grouped = (1..=3).contains(&groups[0].len())
        && !whole.starts_with('0')
        && exponent.is_none()
        && groups[1..].iter().all(|group| group.len() == 3);
    let whole = groups.concat();
    if !(groups.len() == 1 || is_grouped) || !is_digits([&whole, fraction].concat().as_bytes()) {
        return None;
    }
    let number = [
        sign,
        if whole.is_empty() { "0" } else { &whole },
        if fraction.is_empty() { "" } else { "." },
        fraction,
    ]
    .concat();
    match exponent {
        Some(exponent) => Some(format!("{number}e{}", exponent.parse::<i16>().ok()?)),
        None => Some(number),
    }
}

/// Converts the 12-hour clock and the zone `Z`.
fn time(text: &str) -> Result<String, &'static str> {
    const INVALID: &str = "has no time of the form hh:mm[:ss]";
    let text = text.to_ascii_uppercase();
    let (hour, rest) = text.split_once(':').ok_or(INVALID)?;
    let half =
        [("AM", 0), ("PM", 12)].into_iter().find_map(|(word, hours)| Some((rest.strip_suffix(word)?, hours)));
    match (half, hour.parse::<i16>()) {
        (Some((rest, hours)), Ok(hour @ 1..=12)) => Ok(format!("{}:{}", hour % 12 + hours, rest.trim_end())),
        (None, Ok(_)) => Ok(text.replace('Z', "+00:00").replace(',', ".")),
        _ => Err(INVALID),
    }
}

struct Date<'a> {
    year: &'a str,
    /// The month and the day if `is_ordered`, otherwise as written.
    parts: [u8; 2],
    is_ordered: bool,
    /// No locale puts the month first when it uses periods.
    is_dotted: bool,
    time: &'a str,
}

impl<'a> Date<'a> {
    fn split(text: &'a str) -> Option<Self> {
        const SEPARATORS: [char; 5] = ['-', '/', '.', ' ', ','];
        let (first, rest) = text.split_once(SEPARATORS)?;
        let (second, rest) = rest.split_once(SEPARATORS)?;
        let rest = rest.trim_start();
        let (third, time) = rest.split_once([' ', 'T', ',']).unwrap_or((rest, ""));
        let small = |text: &str| text.parse::<u8>().ok().filter(|_| text.len() <= 2);
        let named = |text: &str| {
            let is_named =
                |month: &&str| month.eq_ignore_ascii_case(text) || month[..3].eq_ignore_ascii_case(text);
            Some(MONTHS.iter().position(is_named)? as u8 + 1)
        };
        let (year, parts, is_ordered) = match (named(first), named(second)) {
            (Some(month), _) => (third, [month, small(second)?], true),
            (_, Some(month)) => (third, [month, small(first)?], true),
            _ if first.len() == 4 => (first, [small(second)?, small(third)?], true),
            _ => (third, [small(first)?, small(second)?], false),
        };
        let date = Self {
            year,
            parts,
            is_ordered,
            is_dotted: text[first.len()..].starts_with('.'),
            time: time.trim(),
        };
        (year.len() == 4 && is_digits(year.as_bytes())).then_some(date)
    }

    fn unordered(&self) -> Option<[u8; 2]> {
        (!self.is_ordered).then_some(self.parts)
    }
}
