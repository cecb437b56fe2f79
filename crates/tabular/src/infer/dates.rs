//! What the dates or times of a column show.

use std::ops::RangeInclusive;

use crate::notation::date::{Date, DateOrder, Time};

/// Outside these years, only ISO 8601 is taken for a date: `6.1.7601` is a version and `1-2-3456` a code.
const USUAL_YEARS: RangeInclusive<i16> = 1600..=2199;
const FRACTION_DIGITS_MAX: usize = 6;
const TIME_HOURS_MAX: i16 = 838;

#[derive(Clone, Default)]
pub(super) struct Dates {
    rules_out_day_first: bool,
    rules_out_month_first: bool,
    /// The first value in which the day and the month could be exchanged.
    pub(super) ambiguous: Option<String>,
    /// The first value with periods.
    pub(super) dotted: Option<String>,
    /// The first value with a two-digit year.
    pub(super) short_year: Option<String>,
    /// The first value with a time zone.
    pub(super) zoned: Option<String>,
    pub(super) has_local: bool,
    pub(super) has_time: bool,
    /// Some time cannot be a score or a verse, as `3:16` can.
    pub(super) has_clear_time: bool,
    has_ambiguous_without_periods: bool,
    has_leading_zero: bool,
    has_unpadded: bool,
    pub(super) exceeds_microseconds: bool,
    pub(super) fraction_digits: usize,
}

impl Dates {
    /// Returns whether the text is a date that exists.
    pub(super) fn observe_date(&mut self, text: &str) -> bool {
        let Some(date) = Date::parse(text) else { return false };
        let is_iso =
            date.is_ordered && date.is_padded && date.separator == Some(b'-') && !date.has_month_name;
        let is_plausible = (date.has_month_name || matches!(date.separator, Some(b'-' | b'/' | b'.')))
            && (USUAL_YEARS.contains(&date.year) || date.year == 9999 || (is_iso && date.year > 0))
            && !(date.has_short_year && date.is_dotted() && !date.is_padded);
        let [day_first, month_first] =
            [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| date.exists(order));
        if !is_plausible || !(day_first || month_first) {
            return false;
        }
        let example = || format!("{text:.64}");
        match Time::parse(date.time) {
            _ if date.time.is_empty() => self.has_local = true,
            Ok(time) if time.is_time_of_day() && time.offset_minutes.is_none() => self.observe_clock(&time),
            // The conversion to another zone must stay within the years 1 to 9999.
            Ok(time) if time.is_time_of_day() && (2..9999).contains(&date.year) => {
                self.zoned.get_or_insert_with(example);
                self.observe_clock(&time);
            }
            _ => return false,
        }
        self.rules_out_day_first |= !day_first;
        self.rules_out_month_first |= !month_first;
        if !date.is_ordered && day_first && month_first && date.parts[0] != date.parts[1] {
            self.ambiguous.get_or_insert_with(example);
            self.has_ambiguous_without_periods |= !date.is_dotted();
        }
        if date.is_dotted() {
            self.dotted.get_or_insert_with(example);
            self.has_leading_zero |= date.is_padded && date.parts.iter().any(|part| *part < 10);
            self.has_unpadded |= !date.is_padded;
        }
        if date.has_short_year {
            self.short_year.get_or_insert_with(example);
        }
        true
    }

    /// Returns whether the text is a time of day or a duration, without a zone.
    pub(super) fn observe_time(&mut self, text: &str) -> bool {
        let Ok(time) = Time::parse(text) else { return false };
        let is_padded =
            text.split(':').skip(1).all(|part| part.bytes().take_while(u8::is_ascii_digit).count() == 2);
        let is_duration = time.minute < 60
            && time.second.is_some_and(|second| second < 60)
            && (time.hour < TIME_HOURS_MAX || (time.hour == TIME_HOURS_MAX && time.fraction.is_empty()));
        // These are not how a program prints a duration.
        let is_odd = text.starts_with("-00:00:00") || (text.starts_with('0') && text.find(':') > Some(2));
        let is_time =
            (time.is_time_of_day() || is_duration) && time.offset_minutes.is_none() && is_padded && !is_odd;
        if is_time {
            self.observe_clock(&time);
        }
        is_time
    }

    fn observe_clock(&mut self, time: &Time<'_>) {
        self.has_time = true;
        self.has_local |= time.offset_minutes.is_none();
        self.has_clear_time |= time.second.is_some() || time.has_am_or_pm;
        self.exceeds_microseconds |= time.fraction.trim_end_matches('0').len() > FRACTION_DIGITS_MAX;
        self.fraction_digits = self.fraction_digits.max(time.fraction.len().min(FRACTION_DIGITS_MAX));
    }

    pub(super) fn allows(&self, order: DateOrder) -> bool {
        !if order == DateOrder::DayFirst { self.rules_out_day_first } else { self.rules_out_month_first }
    }

    /// Returns the order if only one fits all values.
    pub(super) fn order(&self) -> Option<DateOrder> {
        let order = if self.rules_out_day_first { DateOrder::MonthFirst } else { DateOrder::DayFirst };
        (self.rules_out_day_first != self.rules_out_month_first).then_some(order)
    }

    /// Whether some value can be read in two ways that fit all other values. Periods imply that the day is first.
    pub(super) fn needs_order(&self) -> bool {
        self.has_ambiguous_without_periods && !self.rules_out_day_first && !self.rules_out_month_first
    }

    /// Values such as `6.1.2019` could be versions, which have no leading zeros and no time.
    pub(super) fn could_be_versions(&self) -> bool {
        self.dotted.is_some()
            && !self.has_time
            && !self.has_leading_zero
            && (self.has_unpadded || self.rules_out_day_first)
    }
}
