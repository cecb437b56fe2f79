//! Chooses column types that hold all values of a file.
//!
//! A column is text unless every value converts without loss under the notation that is chosen with the types, so a
//! table made from them can always be filled. A choice that rests on weak evidence comes with a warning.

mod dates;
mod evidence;
mod numbers;
mod overrides;

use self::evidence::Class;
pub(crate) use self::evidence::Evidence;
pub(crate) use self::overrides::Override;
use crate::notation::date::{DateOrder, SHORT_YEARS};
use crate::{Kind, Layout, Notation, Options};

/// More VARCHAR(255) columns would exceed MySQL's row size.
const VARCHAR_COLUMNS_MAX: usize = 60;
const POINTS: [u8; 2] = *b".,";

/// The conclusions about a file.
pub(crate) struct Inference<'a> {
    layout: &'a Layout,
    options: &'a Options,
    columns: &'a [Evidence],
    pub(crate) notation: Notation,
}

/// An SQL type, or `None` for text, and what the user should know about the choice.
struct Choice {
    sql_type: Option<String>,
    remarks: Vec<String>,
}

impl Choice {
    fn of(sql_type: impl Into<String>) -> Self {
        Self { sql_type: Some(sql_type.into()), remarks: Vec::new() }
    }

    fn text() -> Self {
        Self { sql_type: None, remarks: Vec::new() }
    }

    fn text_because(reason: impl std::fmt::Display) -> Self {
        Self { sql_type: None, remarks: vec![format!("was created as text because {reason}")] }
    }
}

impl<'a> Inference<'a> {
    pub(crate) fn new(layout: &'a Layout, options: &'a Options, columns: &'a [Evidence]) -> Self {
        let mut inference = Self { layout, options, columns, notation: layout.notation.clone() };
        inference.notation.decimal_separator = inference.decimal_separator();
        inference.notation.presumes_point = layout.separator != b";";
        inference.notation.date_order = inference.date_order();
        inference.notation.apply(options);
        inference
    }

    /// Returns the SQL type of a field, and warnings about it.
    pub(crate) fn sql_type(&self, field: usize) -> (String, Vec<String>) {
        let column = &self.columns[field];
        let declared = self.layout.types.get(field).cloned().flatten();
        let mut choice = match (self.overridden(field), declared) {
            (Some(wanted), _) => Choice::of(&wanted.sql_type),
            // Bytes that the format declares as such need not be valid text.
            (None, Some(sql_type)) if !self.options.is_all_text || is_binary(&sql_type) => {
                Choice::of(sql_type)
            }
            _ if self.options.is_all_text => Choice::text(),
            _ => self.choose(column),
        };
        if column.has_null_word && choice.sql_type.is_some() && self.overridden(field).is_none() {
            choice.remarks.push("has the word NULL, which was read as NULL".to_owned());
        }
        let is_short = column.bytes_max <= 255 && self.columns.len() <= VARCHAR_COLUMNS_MAX;
        let text = if is_short { "VARCHAR(255)" } else { "LONGTEXT" };
        let name = &self.layout.names[field];
        let warnings = choice.remarks.iter().map(|remark| format!("column '{name}' {remark}")).collect();
        (choice.sql_type.unwrap_or_else(|| text.to_owned()), warnings)
    }

    fn overridden(&self, field: usize) -> Option<&Override> {
        self.layout.overrides.get(field)?.as_ref()
    }

    /// Returns the columns that can be converted as this class, and whether the user has asked for that.
    fn voters(&self, class: Class) -> impl Iterator<Item = (&Evidence, bool)> {
        self.columns.iter().enumerate().filter_map(move |(field, column)| {
            let kind = self.overridden(field).map(|wanted| wanted.kind);
            let is_converted = match kind {
                Some(kind) => matches!(kind, Kind::Integer | Kind::Number | Kind::Date),
                None => !self.options.is_all_text && !column.has_inexact_string,
            };
            (is_converted && column.class == Some(class)).then_some((column, kind.is_some()))
        })
    }

    fn decimal_separator(&self) -> Option<u8> {
        let [points, commas] = [0, 1].map(|index| {
            let shows = |(column, is_wanted): &(&Evidence, bool)| {
                let (numbers, other) = (&column.numbers[index], &column.numbers[1 - index]);
                // Where commas separate fields, "1,2" is as likely a list.
                let is_weak = numbers.grouped.is_some() || self.layout.separator == [POINTS[index]];
                let is_clear = (!is_weak || numbers.proves_grouping) && !numbers.are_codes();
                other.is_ruled_out && !numbers.is_ruled_out && (is_clear || *is_wanted)
            };
            self.voters(Class::Number).filter(shows).count()
        });
        match (points, commas) {
            // A value such as `1,234` must not become a number by default.
            (0, 0)
                if self
                    .voters(Class::Number)
                    .any(|(column, is_wanted)| is_wanted && column.has_doubtful_digits()) =>
            {
                None
            }
            (0, 0) => Some(b'.'),
            (0, _) => Some(b','),
            _ if commas >= points && self.layout.separator == b";" => Some(b','),
            _ => Some(b'.'),
        }
    }

    fn date_order(&self) -> Option<DateOrder> {
        let is_clear =
            |column: &Evidence| !column.dates.could_be_versions() && column.dates.short_year.is_none();
        let mut voters =
            self.voters(Class::Date).filter(|(column, is_wanted)| *is_wanted || is_clear(column));
        voters.find_map(|(column, _)| column.dates.order())
    }

    fn choose(&self, column: &Evidence) -> Choice {
        let choice = match column.class {
            Some(Class::Number) => self.number(column),
            Some(Class::Date | Class::Time) if column.dates.exceeds_microseconds => {
                Choice::text_because("its times are more precise than microseconds")
            }
            Some(Class::Date) => self.date(column),
            Some(Class::Time) if column.dates.has_clear_time => {
                Choice::of(format!("TIME({})", column.dates.fraction_digits))
            }
            Some(Class::Time) => Choice::text_because(
                "its values need not be hours and minutes; set column_types if they are times",
            ),
            Some(Class::Boolean) => Choice::of("BOOLEAN"),
            // A binary column would keep an empty field or the word NULL as bytes.
            Some(Class::Binary) if !column.has_null_word && !column.has_inexact_string => Choice {
                remarks: vec![
                    r"was created as binary because its values are \x and hexadecimal digits".to_owned(),
                ],
                ..Choice::of("LONGBLOB")
            },
            Some(Class::Binary | Class::Text) | None => {
                column.stray_text().map_or_else(Choice::text, |(line, text)| {
                    Choice::text_because(format_args!("line {line} has '{text}'"))
                })
            }
        };
        match column.has_inexact_string {
            true if choice.sql_type.is_some() => {
                Choice::text_because("its values are quoted as strings; set column_types to convert them")
            }
            true => Choice::text(),
            false => choice,
        }
    }

    fn number(&self, column: &Evidence) -> Choice {
        let index = usize::from(self.notation.decimal_separator == Some(b','));
        let (numbers, other) = (&column.numbers[index], &column.numbers[1 - index]);
        let is_given = self.options.decimal_separator.is_some();
        let shows_grouping = |voter: &Evidence| {
            voter.numbers[index].proves_grouping && voter.numbers[index].fractional.is_some()
        };
        let is_grouping_known = || {
            !numbers.has_ip_address
                && (is_given || self.voters(Class::Number).any(|(voter, _)| shows_grouping(voter)))
        };
        if numbers.are_codes() || (numbers.is_ruled_out && other.are_codes()) {
            return Choice::text();
        } else if numbers.is_ruled_out
            || (numbers.grouped.is_some() && !numbers.proves_grouping && !is_grouping_known())
        {
            let examples = [&numbers.grouped, &other.fractional, &other.grouped];
            return match examples.into_iter().flatten().next() {
                Some(example) if !numbers.has_ip_address && !other.has_ip_address => {
                    Choice::text_because(format_args!(
                        "'{example}' is ambiguous: it could be a list or a code, or have a fraction or grouped \
                         digits; set decimal_separator to read it as a number"
                    ))
                }
                _ => Choice::text(),
            };
        } else if numbers.have_doubtful_exponents() && !self.layout.marks_strings {
            return Choice::text_because(
                "its exponents could be letters in codes; set column_types to convert it",
            );
        }
        let Some(sql_type) = numbers.sql_type() else {
            return Choice::text_because("no numeric type holds all its digits");
        };
        let mut choice = Choice::of(sql_type);
        if let Some(example) = numbers.grouped.as_ref().filter(|_| !is_given) {
            choice.remarks.push(format!("has values such as '{example}', which were read as grouped digits"));
        }
        // Semicolons suggest decimal commas, and any other separator decimal points.
        let is_expected = is_given || (self.layout.separator == b";") == (index == 1);
        if let Some(example) =
            numbers.fractional.as_ref().filter(|_| !is_expected && (index == 1 || !other.is_ruled_out))
        {
            choice.remarks.push(format!(
                "has values such as '{example}', which were read as fractions; set decimal_separator if that is wrong"
            ));
        }
        if let Some(example) = numbers.meaningful_zero().filter(|_| !self.layout.marks_strings) {
            choice.remarks.push(format!(
                "was created as a number; set column_types if the last zero of '{example}' matters, as in a version"
            ));
        }
        choice
    }

    fn date(&self, column: &Evidence) -> Choice {
        let (dates, is_given) = (&column.dates, self.options.date_order.is_some());
        let unclear = |example: &str, doubt: &str| {
            Choice::text_because(format_args!("'{example}' {doubt}; set date_order to read it as a date"))
        };
        let order = self.notation.date_order.or(dates.dotted.as_ref().map(|_| DateOrder::DayFirst));
        match (&dates.short_year, &dates.dotted, &dates.ambiguous) {
            (Some(example), ..) if !is_given => return unclear(example, "has no four-digit year"),
            (_, Some(example), _) if !is_given && dates.could_be_versions() => {
                return unclear(example, "could be a version");
            }
            (.., Some(example)) if self.notation.date_order.is_none() && dates.needs_order() => {
                return unclear(example, "is ambiguous");
            }
            _ if !dates.allows(order.unwrap_or(DateOrder::DayFirst)) => {
                return Choice::text_because(
                    "its dates do not all fit the same date_order as the rest of the file",
                );
            }
            _ if dates.zoned.is_some() && dates.has_local => {
                return Choice::text_because("only some of its values have a time zone");
            }
            _ => {}
        }
        let mut choice = match dates.has_time {
            true => Choice::of(format!("DATETIME({})", dates.fraction_digits)),
            false => Choice::of("DATE"),
        };
        if let Some(example) = dates.ambiguous.as_ref().filter(|_| !is_given && dates.order().is_none()) {
            let first = if order == Some(DateOrder::MonthFirst) { "month" } else { "day" };
            choice.remarks.push(format!(
                "has dates such as '{example}', which were read with the {first} first; set date_order if that is wrong"
            ));
        }
        if let Some(example) = &dates.short_year {
            choice.remarks.push(format!("has dates such as '{example}', whose {SHORT_YEARS}"));
        }
        if let Some(example) = &dates.zoned {
            choice.remarks.push(format!(
                "has times such as '{example}', which were converted to the time zone of the session"
            ));
        }
        choice
    }
}

fn is_binary(sql_type: &str) -> bool {
    ["BLOB", "BINARY", "GEOMETRY"].iter().any(|name| sql_type.contains(name))
}
