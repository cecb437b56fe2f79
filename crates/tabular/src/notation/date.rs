//! Dates and times as people and programs write them.

use std::fmt;

use super::number::is_digits;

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
/// As in MySQL, two-digit years from this one on are in the twentieth century.
const CENTURY_PIVOT: i16 = 70;
pub(crate) const SHORT_YEARS: &str = "two-digit years were read as 1970 to 2069";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DateOrder {
    DayFirst,
    MonthFirst,
}

/// A date as it is written.
pub(crate) struct Date<'a> {
    pub(crate) year: i16,
    pub(crate) has_short_year: bool,
    /// The month and the day if `is_ordered`, otherwise as written.
    pub(crate) parts: [i8; 2],
    /// The year comes first, or the month has a name.
    pub(crate) is_ordered: bool,
    pub(crate) has_month_name: bool,
    /// Both parts have two digits.
    pub(crate) is_padded: bool,
    /// `None` if the two separators differ.
    pub(crate) separator: Option<u8>,
    pub(crate) time: &'a str,
}

impl<'a> Date<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        const SEPARATORS: [char; 5] = ['-', '/', '.', ' ', ','];
        let (first, rest) = text.split_once(SEPARATORS)?;
        let (second, rest) = rest.split_once(SEPARATORS)?;
        let rest = rest.trim_start();
        let (third, time) = rest.split_once([' ', 'T', ',']).unwrap_or((rest, ""));
        let (year, parts, is_ordered) = match (month(first), month(second)) {
            (Some(month), _) => (third, [month, small(second)?], true),
            (_, Some(month)) => (third, [month, small(first)?], true),
            _ if first.len() == 4 => (first, [small(second)?, small(third)?], true),
            _ => (third, [small(first)?, small(second)?], false),
        };
        let number: i16 = year.parse().ok().filter(|_| is_digits(year.as_bytes()))?;
        let [one, other] = [first.len(), first.len() + 1 + second.len()].map(|at| text.as_bytes()[at]);
        Some(Self {
            year: match year.len() {
                4 => number,
                2 if number < CENTURY_PIVOT => 2000 + number,
                2 => 1900 + number,
                _ => return None,
            },
            has_short_year: year.len() == 2,
            parts,
            is_ordered,
            has_month_name: !is_digits(first.as_bytes()) || !is_digits(second.as_bytes()),
            is_padded: [first, second, third].iter().all(|part| part.len() >= 2),
            separator: (one == other).then_some(one),
            time: time.trim(),
        })
    }

    pub(crate) fn is_dotted(&self) -> bool {
        self.separator == Some(b'.')
    }

    pub(crate) fn month_and_day(&self, order: DateOrder) -> [i8; 2] {
        let [first, second] = self.parts;
        if self.is_ordered || order == DateOrder::MonthFirst { [first, second] } else { [second, first] }
    }

    pub(crate) fn exists(&self, order: DateOrder) -> bool {
        let [month, day] = self.month_and_day(order);
        jiff::civil::Date::new(self.year, month, day).is_ok()
    }
}

/// Whether a text has the form of a date with a four-digit year.
pub(crate) fn is_date_like(text: &str) -> bool {
    Date::parse(text).is_some_and(|date| {
        !date.has_short_year
            && date.parts.iter().all(|part| *part <= 31)
            && (date.time.is_empty() || Time::parse(date.time).is_ok())
    })
}

/// A time of day or a duration.
pub(crate) struct Time<'a> {
    pub(crate) is_negative: bool,
    pub(crate) hour: i16,
    pub(crate) minute: i8,
    pub(crate) second: Option<i8>,
    pub(crate) fraction: &'a str,
    pub(crate) has_am_or_pm: bool,
    pub(crate) offset_minutes: Option<i16>,
}

impl<'a> Time<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, &'static str> {
        const INVALID: &str = "has no time of the form hh:mm[:ss]";
        let (is_negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
        let end = text.find(|letter| !matches!(letter, '0'..='9' | ':' | '.' | ',')).unwrap_or(text.len());
        let (clock, suffix) = (&text[..end], text[end..].trim_start());
        let (clock, fraction) = clock.split_once(['.', ',']).unwrap_or((clock, ""));
        let (hour, rest) = clock.split_once(':').ok_or(INVALID)?;
        let (minute, second) = match rest.split_once(':') {
            Some((minute, second)) => (minute, Some(small(second).ok_or(INVALID)?)),
            None => (rest, None),
        };
        if !fraction.is_empty() && (second.is_none() || !is_digits(fraction.as_bytes())) {
            return Err(INVALID);
        }
        let half =
            [("AM", 0), ("PM", 12)].into_iter().find_map(|(word, hours)| Some((hours, after(word, suffix)?)));
        let (hour, zone) = match (half, hour.parse::<i16>()) {
            (Some((hours, zone)), Ok(hour @ 1..=12)) => (hour % 12 + hours, zone.trim_start()),
            (None, Ok(hour)) => (hour, suffix),
            _ => return Err(INVALID),
        };
        Ok(Self {
            is_negative,
            hour,
            minute: small(minute).ok_or(INVALID)?,
            second,
            fraction,
            has_am_or_pm: half.is_some(),
            offset_minutes: match offset_minutes(zone) {
                _ if zone.is_empty() => None,
                Some(minutes) => Some(minutes),
                None if zone.starts_with(char::is_alphabetic) => {
                    return Err(
                        "ends in a time zone name or other text; only UTC, GMT and offsets are accepted",
                    );
                }
                None => return Err("has no offset between -13:59 and +14:00 after its time"),
            },
        })
    }

    pub(crate) fn is_time_of_day(&self) -> bool {
        !self.is_negative && self.hour < 24 && self.minute < 60 && self.second.unwrap_or(0) < 60
    }
}

/// MySQL's notation.
impl fmt::Display for Time<'_> {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        // An offset is recognized only after the seconds.
        match self.second.or(self.offset_minutes.map(|_| 0)) {
            Some(second) => write!(output, "{sign}{:02}:{:02}:{second:02}", self.hour, self.minute)?,
            None => write!(output, "{sign}{}:{:02}", self.hour, self.minute)?,
        }
        if !self.fraction.is_empty() {
            write!(output, ".{}", self.fraction)?;
        }
        let Some(offset) = self.offset_minutes else { return Ok(()) };
        write!(
            output,
            "{}{:02}:{:02}",
            if offset < 0 { '-' } else { '+' },
            offset.abs() / 60,
            offset.abs() % 60
        )
    }
}

/// Reads `Z`, `UTC`, `GMT+1`, `+01`, `+0100` or `+01:00`. Abbreviations such as `CST` name several zones.
fn offset_minutes(zone: &str) -> Option<i16> {
    let offset = ["UTC", "GMT", "Z"].into_iter().find_map(|name| after(name, zone)).unwrap_or(zone);
    if offset.is_empty() {
        return Some(0);
    }
    let digits = offset.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let total = i16::from(small(hours)?) * 60 + i16::from(small(minutes).filter(|minutes| *minutes < 60)?);
    Some(if offset.starts_with('-') { -total } else { total }).filter(|total| (-839..=840).contains(total))
}

/// Returns the text after a prefix in either case.
fn after<'a>(prefix: &str, text: &'a str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn small(text: &str) -> Option<i8> {
    text.parse().ok().filter(|_| text.len() <= 2 && is_digits(text.as_bytes()))
}

fn month(text: &str) -> Option<i8> {
    if !text.starts_with(|letter: char| letter.is_ascii_alphabetic()) {
        return None;
    }
    let is_named = |month: &&str| month.eq_ignore_ascii_case(text) || month[..3].eq_ignore_ascii_case(text);
    Some(MONTHS.iter().position(is_named)? as i8 + 1)
}
