//! Detects the separator and the header from the first records.

use std::collections::BTreeMap;

use super::decode::Text;
use super::dialect::Dialect;
use crate::notation::{is_date_like, is_number_like};
use crate::{Batch, Error, Expected, Options};

const SEPARATORS: [u8; 4] = *b",;\t|";
const ROWS_MAX: usize = 1000;
/// The header is among this many records.
const HEADER_ROWS_MAX: usize = 20;

/// The first records that are not blank, in one dialect.
pub(super) struct Sample {
    pub(super) dialect: Dialect,
    pub(super) rows: Vec<Row>,
    /// The most frequent number of fields.
    pub(super) width: usize,
}

pub(super) struct Row {
    /// Trimmed; NULL is empty.
    pub(super) cells: Vec<String>,
    /// The offset of the next record.
    pub(super) end: usize,
}

impl Row {
    fn filled(&self) -> impl Iterator<Item = &String> {
        self.cells.iter().filter(|cell| !cell.is_empty())
    }

    pub(super) fn has_values(&self) -> bool {
        self.filled().any(|cell| is_number_like(cell) || is_date_like(cell))
    }

    /// Whether at least half of the cells are names of columns.
    fn names(&self, expected: Expected<'_>) -> bool {
        let known = self.filled().filter(|cell| expected.position(cell).is_some()).count();
        known > 0
            && (known == self.filled().count() || (2 * known >= self.filled().count() && !self.has_values()))
    }
}

impl Sample {
    /// Chooses the separator that yields a header, else the expected width, else the most regular rows.
    pub(super) fn best(text: &Text, options: &Options, expected: Expected<'_>) -> Result<Self, Error> {
        if let Some(separator) = &options.separator {
            return Ok(Self::new(text, Dialect::new(options, separator)));
        }
        let mut samples = SEPARATORS.map(|separator| {
            let sample = Self::new(text, Dialect::new(options, &[separator]));
            let regular = sample.rows.iter().filter(|row| row.cells.len() == sample.width);
            let has_header = regular.clone().take(HEADER_ROWS_MAX).any(|row| row.names(expected));
            let columns = expected.columns().len();
            let fits =
                sample.width >= columns && sample.width <= columns + 1 && sample.column(columns).is_empty();
            // Decimal commas can divide all rows evenly, but then they cut through fields of another separator.
            let is_cut = separator == b','
                && regular.clone().all(|row| row.filled().any(|cell| cell.contains([';', '\t'])));
            ((sample.width > 1).then_some((has_header, fits, regular.count(), !is_cut)), sample)
        });
        samples.sort_by_key(|(score, _)| std::cmp::Reverse(*score));
        let [(score, best), (next_score, next), ..] = samples;
        if score.is_some() && score == next_score {
            let [one, other] = [best, next].map(|sample| char::from(sample.dialect.separator[0]));
            return Err(Error::File(format!(
                "the separator could be {one:?} or {other:?}; set fields_terminated_by"
            )));
        }
        Ok(best)
    }

    fn new(text: &Text, mut dialect: Dialect) -> Self {
        let unread = text.unread();
        if let [separator @ (b',' | b';' | b'|' | b'\t')] = dialect.separator[..] {
            let count =
                |text: &[u8], part: &[u8]| text.windows(part.len()).filter(|own| *own == part).count();
            let first_line = unread.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
            let (bare, padded) = (&[separator], &[separator, b' ']);
            dialect.trims = count(first_line, padded) == count(first_line, bare).max(1)
                && 2 * count(unread, padded) > count(unread, bare);
        }
        let (mut rows, mut end, mut widths) = (Vec::new(), 0, BTreeMap::<usize, usize>::new());
        while end < unread.len() && rows.len() < ROWS_MAX {
            let mut batch = Batch::default();
            let Ok(record) = dialect.parse(&unread[end..], text.is_complete, &mut batch) else { break };
            end += record.bytes;
            if !record.is_blank {
                let cell = |field: Option<&[u8]>| {
                    String::from_utf8_lossy(field.unwrap_or_default()).trim().to_owned()
                };
                rows.push(Row { cells: batch.values(0..batch.fields.len()).map(cell).collect(), end });
                *widths.entry(batch.fields.len()).or_default() += 1;
            }
        }
        let width = widths.into_iter().max_by_key(|(_, count)| *count).map_or(0, |(width, _)| width);
        Self { dialect, rows, width }
    }

    /// Returns the index of the header. Only titles, which fill fewer cells than it, can precede it.
    pub(super) fn header(&self, options: &Options, expected: Expected<'_>) -> Option<usize> {
        let top = &self.rows[..self.rows.len().min(HEADER_ROWS_MAX)];
        let filled = |index: usize| top[index].filled().count();
        let is_title =
            |row: &Row| row.filled().count() <= 2 && !row.filled().take(1).any(|cell| is_number_like(cell));
        let mut candidates = (0..top.len())
            .filter(|index| (0..*index).all(|above| filled(above) < filled(*index) && is_title(&top[above])));
        match (options.header, expected) {
            (Some(false), _) => None,
            (Some(true), _) => candidates.next(),
            (None, Expected::Unknown) => {
                // The index column of a data frame has no name.
                let fullest = (0..top.len()).map(filled).max()?;
                let is_full = |index: &usize| {
                    filled(*index) == fullest
                        || filled(*index) > 2
                        || (filled(*index) + 1 == fullest && top[*index].cells[0].is_empty())
                };
                candidates.find(is_full).filter(|index| !top[*index].has_values())
            }
            (None, _) => candidates.rfind(|index| top[*index].names(expected)),
        }
    }

    /// Returns the values of a field that are not empty or NULL.
    pub(super) fn column(&self, field: usize) -> Vec<&str> {
        let cells = self.rows.iter().filter_map(|row| row.cells.get(field)).map(String::as_str);
        cells.filter(|cell| !cell.is_empty() && !cell.eq_ignore_ascii_case("null")).collect()
    }
}
