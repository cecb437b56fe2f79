//! Rewrites numbers and dates from a spreadsheet's notation to MySQL's.
//!
//! MySQL's own conversions are too lenient for this: they read `01/02/24` as 24 February 2001 and round `1.234` to 1.
//! Hot path: a value that needs no rewriting is scanned once and not copied.

pub(crate) mod date;
pub(crate) mod number;

use std::borrow::Cow;

use self::date::{Date, DateOrder, Time};
use self::number::{Number, is_digits, is_number_like};
use crate::{Kind, Options};

/// Pairs of false and true. Integer columns accept only the first.
const BOOLEANS: [[&str; 2]; 5] = [["false", "true"], ["f", "t"], ["no", "yes"], ["n", "y"], ["off", "on"]];

/// How a file writes its values.
#[derive(Debug, Clone, Default)]
pub struct Notation {
    /// The format has its own numbers, so a decimal separator is a point and digits are not grouped.
    pub(crate) is_typed: bool,
    /// Bytes can be spelled as `\x` and hexadecimal digits.
    pub(crate) has_hex: bool,
    pub(crate) decimal_separator: Option<u8>,
    /// Nothing suggests a decimal comma, so `1.234` is a fraction.
    pub(crate) presumes_point: bool,
    pub(crate) date_order: Option<DateOrder>,
    /// The user has given the order, so it is known which part of `01/02/03` is the year.
    pub(crate) accepts_short_years: bool,
}

impl Notation {
    /// Draws conclusions from the sample of columns that must hold numbers or dates. Other columns are ignored.
    pub(crate) fn detect(separator: &[u8], columns: &[Vec<&str>]) -> Self {
        let all = |test: fn(&str) -> bool| {
            columns.iter().filter(move |values| values.iter().all(|value| test(value))).flatten()
        };
        let rules_out = |point| all(is_number_like).any(|value| Number::parse(value, point).is_none());
        let dates = all(date::is_date_like).filter_map(|value| Date::parse(value));
        let dates: Vec<_> = dates.filter(|date| !date.is_ordered).collect();
        let (has_points, has_commas) = (rules_out(b','), rules_out(b'.'));
        let [day_first, month_first] = [0, 1].map(|part| dates.iter().any(|date| date.parts[part] > 12));
        let order = if day_first { DateOrder::DayFirst } else { DateOrder::MonthFirst };
        Self {
            has_hex: true,
            decimal_separator: (has_points != has_commas).then_some(if has_points { b'.' } else { b',' }),
            presumes_point: !has_commas && separator != b";",
            date_order: (day_first != month_first).then_some(order),
            ..Self::default()
        }
    }

    /// Lets the options override what was detected.
    pub(crate) fn apply(&mut self, options: &Options) {
        self.decimal_separator = options.decimal_separator.or(self.decimal_separator);
        self.date_order = options.date_order.or(self.date_order);
        self.accepts_short_years = options.date_order.is_some();
    }

    /// Continues the description of a file.
    pub(crate) fn describe(&self) -> String {
        let numbers = if self.decimal_separator == Some(b',') { ", decimal comma" } else { "" };
        let dates = match self.date_order {
            Some(DateOrder::DayFirst) => ", day before month",
            Some(DateOrder::MonthFirst) => ", month before day",
            None => "",
        };
        [numbers, dates].concat()
    }

    /// Returns a field as MySQL writes it, `None` for NULL, or the reason why it cannot be read safely.
    #[inline]
    pub fn normalize<'a>(&self, kind: Kind, field: &'a [u8]) -> Result<Option<Cow<'a, [u8]>>, String> {
        let is_plain = match kind {
            Kind::Text | Kind::Generated => true,
            Kind::Number if self.is_typed || self.decimal_separator == Some(b'.') => {
                field.strip_prefix(b"-").unwrap_or(field).splitn(2, |byte| *byte == b'.').all(is_digits)
            }
            Kind::Integer | Kind::Boolean | Kind::Number => {
                is_digits(field.strip_prefix(b"-").unwrap_or(field))
            }
            Kind::Date => {
                matches!(
                    field,
                    [_, _, _, _, b'-', _, _, b'-', _, _]
                        | [_, _, _, _, b'-', _, _, b'-', _, _, b' ', _, _, b':', _, _, b':', _, _]
                ) && is_digits(&field[..4])
            }
            Kind::Binary => !(self.has_hex && field.starts_with(br"\x")),
            Kind::Structured | Kind::Json => field.first().is_some_and(u8::is_ascii_graphic),
            Kind::Time => false,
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
            Kind::Text | Kind::Generated | Kind::Structured | Kind::Json => return Ok(Some(field.to_vec())),
            _ if text.eq_ignore_ascii_case("null") => return Ok(None),
            Kind::Integer => self.integer(text, &BOOLEANS[..1]),
            Kind::Boolean => self.integer(text, &BOOLEANS),
            Kind::Number => self.number(text, kind),
            Kind::Date => self.date(text),
            Kind::Time => Time::parse(text).and_then(|time| match time.offset_minutes {
                None => Ok(time.to_string()),
                Some(_) => Err("has a time zone, which a TIME column cannot hold"),
            }),
        };
        rewritten.map(|text| Some(text.into_bytes())).map_err(|problem| format!("'{text:.64}' {problem}"))
    }

    fn integer(&self, text: &str, booleans: &[[&str; 2]]) -> Result<String, &'static str> {
        if let Some(index) = booleans.iter().flatten().position(|word| text.eq_ignore_ascii_case(word)) {
            return Ok((index % 2).to_string());
        }
        let number = self.number(text, Kind::Integer)?;
        match number.split_once('.').unwrap_or((&number, "")) {
            _ if number.contains('e') && self.is_typed => {
                whole_double(&number).ok_or("is not an exact integer")
            }
            _ if number.contains('e') => Err("has an exponent, so a spreadsheet may have dropped digits"),
            (whole, fraction) if fraction.bytes().all(|digit| digit == b'0') => Ok(whole.to_owned()),
            _ => Err("is not an integer"),
        }
    }

    fn number(&self, text: &str, kind: Kind) -> Result<String, &'static str> {
        let [with_point, with_comma] = b".,".map(|point| Number::parse(text, point));
        if with_point.is_none() && with_comma.is_none() {
            return Err(number::diagnose(text));
        } else if self.is_typed {
            let plain = with_point.filter(|number| number.group_separator.is_none());
            return plain.map(|number| number.to_string()).ok_or("has grouped digits or a decimal comma");
        }
        let [with_point, with_comma] = [with_point, with_comma].map(|number| Some(number?.to_string()));
        match (with_point, with_comma, self.decimal_separator) {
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
        let date = Date::parse(text).ok_or_else(|| match is_number_like(text) {
            true => {
                "is a number, such as a spreadsheet's count of days, and not a date with a four-digit year"
            }
            false => "is not a date with a four-digit year",
        })?;
        if date.has_short_year && !self.accepts_short_years {
            return Err(
                "is not a date with a four-digit year; if the year is last and between 1970 and 2069, set \
                        date_order to 'dmy' or 'mdy'",
            );
        }
        let order = match (self.date_order, date.parts) {
            (Some(order), _) => order,
            // No locale puts the month first when it uses periods.
            (None, [first, second])
                if date.is_ordered || first > 12 || first == second || date.is_dotted() =>
            {
                DateOrder::DayFirst
            }
            (None, [_, second]) if second > 12 => DateOrder::MonthFirst,
            (None, _) => return Err("is ambiguous; set date_order to 'dmy' or 'mdy'"),
        };
        let [month, day] = date.month_and_day(order);
        // The error of the column would quote the rewritten value, which is not in the file.
        if !date.is_ordered && !date.exists(order) && (date.year, month, day) != (0, 0, 0) {
            return Err(if month > 12 {
                "has no valid month; check date_order"
            } else {
                "is not a valid date"
            });
        }
        let day = format!("{:04}-{month:02}-{day:02}", date.year);
        Ok(if date.time.is_empty() { day } else { format!("{day} {}", Time::parse(date.time)?) })
    }
}

/// Returns the digits of a number such as `1e16` if it is an integer that a double holds exactly.
fn whole_double(text: &str) -> Option<String> {
    let value = text.parse::<f64>().ok().filter(|value| value.fract() == 0.0)?;
    let digits = format!("{value:.0}");
    let significant = |text: &str| text.replace(['-', '.'], "").trim_matches('0').to_owned();
    (significant(&digits) == significant(text.split_once('e')?.0)).then_some(digits)
}
