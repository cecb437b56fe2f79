//! Names of months and days, and the look of numbers, by locale.

use std::sync::OnceLock;

use tidewater_types::Time;

use crate::context::EvalContext;
use crate::expr::Expr;
use crate::registry::Inference;

/// One line of the table.
#[derive(Debug)]
pub(super) struct Locale {
    /// `de_DE`.
    pub(super) name: &'static str,
    /// Between the whole and its fraction.
    pub(super) point: &'static str,
    /// Between groups of digits; may be empty.
    pub(super) separator: &'static str,
    /// Digits of the last group, and of those before it.
    groups: (usize, usize),
    months: Vec<&'static str>,
    short_months: Vec<&'static str>,
    days: Vec<&'static str>,
    short_days: Vec<&'static str>,
}

fn all() -> &'static [Locale] {
    static ALL: OnceLock<Vec<Locale>> = OnceLock::new();
    ALL.get_or_init(|| {
        let lines = include_str!("locales.tsv").lines().filter(|line| !line.starts_with('#'));
        lines.map(|line| Locale::read(line).expect("the table is complete")).collect()
    })
}

/// The locale of this name, in any case.
pub(super) fn find(name: &str) -> Option<&'static Locale> {
    all().iter().find(|locale| locale.name.eq_ignore_ascii_case(name))
}

/// The name of the locale that a value of `lc_time_names` selects. `mysqlbinlog` sets that variable by number.
pub fn locale_name(value: &str) -> Option<&'static str> {
    value.parse().map_or_else(|_| find(value), |number: usize| all().get(number)).map(|locale| locale.name)
}

/// `en_US`, the default of everything.
pub(super) fn english() -> &'static Locale {
    static ENGLISH: OnceLock<&'static Locale> = OnceLock::new();
    ENGLISH.get_or_init(|| find("en_US").expect("the table has en_US"))
}

/// The locale of dates. Where it is not English it becomes an argument, so that stores know it, too.
pub(super) fn push_time_locale(i: &mut Inference<'_>) {
    if let Some(name) = time_locale_name(i.ctx) {
        i.args.push(Expr::string(name));
    }
}

fn time_locale_name(ctx: &EvalContext) -> Option<&'static str> {
    let name = ctx.variable("lc_time_names")?;
    find(&name).map(|locale| locale.name).filter(|name| *name != english().name)
}

/// The locale that [`push_time_locale`] put there.
pub(super) fn time_locale(argument: Option<&[u8]>) -> &'static Locale {
    argument.and_then(|name| find(std::str::from_utf8(name).ok()?)).unwrap_or_else(english)
}

impl Locale {
    fn read(line: &'static str) -> Option<Self> {
        let mut fields = line.split('\t');
        let (name, point, separator) = (fields.next()?, fields.next()?, fields.next()?);
        let (last, others) = fields.next()?.split_once(',')?;
        let mut names = || Some(fields.next()?.split(',').collect::<Vec<_>>());
        Some(Self {
            name,
            point,
            separator,
            groups: (last.parse().ok()?, others.parse().ok()?),
            months: names()?,
            short_months: names()?,
            days: names()?,
            short_days: names()?,
        })
    }

    /// The month's name, from 1; month 0 has none.
    pub(super) fn month(&self, month: u32) -> Option<&'static str> {
        self.months.get((month as usize).checked_sub(1)?).copied()
    }

    /// The month's short name, from 1.
    pub(super) fn short_month(&self, month: u32) -> Option<&'static str> {
        self.short_months.get((month as usize).checked_sub(1)?).copied()
    }

    /// The name of a day of the calendar.
    pub(super) fn day(&self, time: Time) -> &'static str {
        self.days[time.weekday() as usize % 7]
    }

    /// The short name of a day of the calendar.
    pub(super) fn short_day(&self, time: Time) -> &'static str {
        self.short_days[time.weekday() as usize % 7]
    }

    /// A plain number (`-1234.5`) with separators between its groups of digits.
    pub(super) fn group_digits(&self, number: &str) -> String {
        let (sign, number) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
        let (whole, fraction) =
            number.split_once('.').map_or((number, None), |(whole, rest)| (whole, Some(rest)));
        let mut out = String::from(sign);
        for (index, digit) in whole.chars().enumerate() {
            let left = whole.len() - index;
            let (last, others) = self.groups;
            if index > 0 && left >= last && (left - last) % others == 0 {
                out.push_str(self.separator);
            }
            out.push(digit);
        }
        if let Some(fraction) = fraction {
            out.push_str(self.point);
            out.push_str(fraction);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_complete() {
        for locale in all() {
            let counts =
                [&locale.months, &locale.short_months, &locale.days, &locale.short_days].map(Vec::len);
            assert_eq!(counts, [12, 12, 7, 7], "{}", locale.name);
        }
    }

    #[test]
    fn digits_are_grouped_as_people_there_do() {
        let shown = |name: &str| find(name).expect(name).group_digits("-12345678.50");
        assert_eq!(shown("en_US"), "-12,345,678.50");
        assert_eq!(shown("de_DE"), "-12.345.678,50");
        assert_eq!(shown("en_IN"), "-1,23,45,678.50");
        assert_eq!(shown("fr_FR"), "-12345678,50");
        assert_eq!(english().group_digits("123"), "123");
    }
}
