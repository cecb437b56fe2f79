//! Finds the header among the first records, and the titles above it.

use super::sample::{Cell, HEADER_ROWS_MAX, Row, Sample};
use crate::notation::date::{Time, is_date_like};
use crate::notation::number::is_number_like;
use crate::{Expected, Options};

/// A row is compared with this many rows below it.
const COMPARED_ROWS_MAX: usize = 100;
/// These stand among values of any type, so they do not show that a row is a header.
const PLACEHOLDERS: [&str; 10] = ["", "-", "?", ".", "na", "n/a", "#n/a", "nan", "none", "null"];

#[derive(Clone, Copy, PartialEq)]
enum Class {
    Number,
    Date,
    Time,
    Boolean,
    Text,
}

impl Cell {
    /// Returns `None` for a placeholder.
    fn class(&self) -> Option<Class> {
        match &self.text {
            text if PLACEHOLDERS.iter().any(|word| text.eq_ignore_ascii_case(word)) => None,
            text if is_number_like(text) => Some(Class::Number),
            text if is_date_like(text) => Some(Class::Date),
            text if Time::parse(text).is_ok() => Some(Class::Time),
            text if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
                Some(Class::Boolean)
            }
            _ => Some(Class::Text),
        }
    }

    pub(super) fn is_value(&self) -> bool {
        self.class().is_some_and(|class| class != Class::Text)
    }

    fn year(&self) -> Option<i16> {
        self.text.parse().ok().filter(|year| (1800..2200).contains(year))
    }
}

impl Row {
    pub(super) fn has_values(&self) -> bool {
        self.cells.iter().any(Cell::is_value)
    }

    /// Whether at least half of the cells are names of columns.
    pub(super) fn names(&self, expected: Expected<'_>) -> bool {
        let known = self.filled().filter(|cell| expected.position(&cell.text).is_some()).count();
        known > 0
            && (known == self.filled().count() || (2 * known >= self.filled().count() && !self.has_values()))
    }

    /// Whether the cells are the expected columns in order, except for numbers or dates, which rarely are names.
    pub(super) fn names_in_order(&self, expected: Expected<'_>) -> bool {
        let is_named = |(field, cell): (usize, &Cell)| expected.position(&cell.text) == Some(field);
        let is_unknown_value = |cell: &Cell| cell.is_value() && expected.position(&cell.text).is_none();
        self.cells.len() == expected.columns().len()
            && self.cells.iter().enumerate().any(is_named)
            && self
                .cells
                .iter()
                .enumerate()
                .all(|(field, cell)| is_named((field, cell)) || is_unknown_value(cell))
    }

    /// Whether this row could be a title or a note above another.
    fn could_precede(&self, header: &Self) -> bool {
        let filled = self.filled().count();
        let is_note = filled <= 2 && !self.filled().take(1).any(|cell| is_number_like(&cell.text));
        filled < header.filled().count() && (is_note || !self.has_values())
    }
}

impl Sample {
    /// Returns the index of the header. The rows above it are titles.
    pub(super) fn header(&self, options: &Options, expected: Expected<'_>) -> Option<usize> {
        let top = &self.rows[..self.rows.len().min(HEADER_ROWS_MAX)];
        let candidates = || {
            (0..top.len()).filter(|index| top[..*index].iter().all(|above| above.could_precede(&top[*index])))
        };
        match (options.header, expected) {
            (Some(false), _) => None,
            (Some(true), _) => candidates().next(),
            (None, Expected::Unknown) => {
                let fullest = top.iter().map(|row| row.filled().count()).max()?;
                // A header with an unnamed column also fills fewer cells than a row below it.
                let follows_titles = |index: &usize| {
                    let is_title = |row: &Row| {
                        let (filled, is_narrow) = (row.filled().count(), row.cells.len() < self.width);
                        row.blank_below.is_some() || 2 * filled < fullest || (is_narrow && filled == 1)
                    };
                    top[*index].filled().count() == fullest && top[..*index].iter().all(is_title)
                };
                let contrasting = candidates().rfind(|index| self.contrasts(*index));
                let among_texts =
                    || candidates().find(follows_titles).filter(|index| self.has_only_words(*index));
                contrasting.or_else(among_texts).or_else(|| self.has_only_words(0).then_some(0))
            }
            (None, _) => candidates().rfind(|index| {
                top[*index].names(expected)
                    || (top[*index].names_in_order(expected) && self.contrasts(*index))
            }),
        }
    }

    /// Whether a row differs from those below it as a header would: in its types, its quotes, or a series of years.
    pub(super) fn contrasts(&self, index: usize) -> bool {
        let below = |field: usize| {
            let rows = self.rows[index + 1..].iter().take(COMPARED_ROWS_MAX);
            rows.filter_map(move |row| row.cells.get(field)).filter(|cell| cell.class().is_some())
        };
        let differs = |(field, cell): (usize, &Cell)| {
            let Some((own, class)) = cell.class().zip(below(field).next().and_then(Cell::class)) else {
                return false;
            };
            let is_unlike =
                own != class || (self.is_string(cell) && below(field).all(|cell| !cell.is_quoted));
            class != Class::Text && is_unlike && below(field).all(|cell| cell.class() == Some(class))
        };
        let cells = || self.rows[index].cells.iter().enumerate();
        let heads_other_values = |(field, _): &(usize, &Cell)| {
            below(*field).next().is_some() && !below(*field).all(|cell| cell.year().is_some())
        };
        let years: Vec<_> = cells().filter(heads_other_values).filter_map(|(_, cell)| cell.year()).collect();
        let is_series = matches!(years[..], [first, second, ..] if (1..=10).contains(&(second - first).abs())
            && years.windows(2).all(|pair| pair[1] - pair[0] == second - first));
        is_series || cells().any(differs)
    }

    fn has_only_words(&self, index: usize) -> bool {
        let is_code =
            |cell: &Cell| cell.text.contains(char::is_numeric) && !cell.text.contains(char::is_alphabetic);
        let mut values =
            self.rows[index].cells.iter().filter(|cell| cell.is_value() || is_code(cell)).peekable();
        values.peek().is_none()
            || (values.all(|cell| self.is_string(cell)) && self.omits_quotes(&self.rows[index]))
    }

    /// Whether a cell has quotes that a number would not need.
    fn is_string(&self, cell: &Cell) -> bool {
        cell.is_quoted && !cell.text.as_bytes().contains(&self.dialect.separator[0])
    }
}
