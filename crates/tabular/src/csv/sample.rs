//! Detects the separator and the quoting from the first records.

use std::collections::BTreeMap;

use super::dialect::{Comments, Dialect, Problem, line_end};
use crate::text::Text;
use crate::{Batch, Error, Expected, Options};

const SEPARATORS: [u8; 4] = *b",;\t|";
const ROWS_MAX: usize = 1000;
/// The header is among this many records.
pub(super) const HEADER_ROWS_MAX: usize = 20;

/// The first records that are not blank, in one dialect.
pub(super) struct Sample {
    pub(super) dialect: Dialect,
    pub(super) rows: Vec<Row>,
    /// The most frequent number of fields.
    pub(super) width: usize,
    /// Describes a quoting that was detected and is not the default.
    pub(super) warning: Option<&'static str>,
    has_malformed: bool,
    /// A record after those in `rows` has another width.
    has_later_ragged: bool,
    pub(super) begins_malformed: bool,
}

pub(super) struct Row {
    pub(super) cells: Vec<Cell>,
    /// The offsets of this record and of the next.
    pub(super) start: usize,
    pub(super) end: usize,
    /// The number of fields of the next record, if that is blank.
    pub(super) blank_below: Option<usize>,
}

pub(super) struct Cell {
    /// Trimmed; NULL is empty.
    pub(super) text: String,
    pub(super) is_quoted: bool,
}

impl Row {
    pub(super) fn filled(&self) -> impl Iterator<Item = &Cell> {
        self.cells.iter().filter(|cell| !cell.text.is_empty())
    }

    fn is_quoted(&self) -> bool {
        self.cells.iter().all(|cell| cell.is_quoted)
    }
}

impl Sample {
    /// Chooses the separator that yields a header, else the expected width, else the most regular rows.
    pub(super) fn best(text: &Text, options: &Options, expected: Expected<'_>) -> Result<Self, Error> {
        if let Some(separator) = &options.separator {
            return Ok(Self::with_separator(text, options, separator));
        }
        let mut samples = SEPARATORS.map(|separator| {
            let sample = Self::with_separator(text, options, &[separator]);
            let regular = sample.rows.iter().filter(|row| row.cells.len() == sample.width);
            let has_header = regular.clone().take(HEADER_ROWS_MAX).any(|row| row.names(expected));
            let columns = expected.columns().len();
            let fits =
                sample.width >= columns && sample.width <= columns + 1 && sample.column(columns).is_empty();
            // Decimal commas can divide all rows evenly, but then they cut through fields of another separator.
            let is_cut = separator == b','
                && regular
                    .clone()
                    .all(|row| row.filled().any(|cell| !cell.is_quoted && cell.text.contains([';', '\t'])));
            // A separator that occurs within quoted values cuts through their quotes.
            let splits_quotes = sample.unquoted().any(|cell| cell.text.contains('"'));
            let score = (
                has_header,
                fits,
                sample.is_regular(),
                !sample.has_malformed,
                !splits_quotes,
                regular.count(),
                !is_cut,
            );
            (Some(score).filter(|_| sample.width > 1), sample)
        });
        // A separator under which the quotes make no sense does not win against a single column of quoted text.
        let has_clean = samples.iter().any(|(_, sample)| {
            sample.is_regular()
                && sample.has_quoted()
                && sample.rows[1..].iter().all(|row| row.cells[0].is_quoted)
        });
        samples
            .iter_mut()
            .filter(|(_, sample)| has_clean && sample.has_malformed)
            .for_each(|(score, _)| *score = None);
        samples
            .sort_by_key(|(score, sample)| std::cmp::Reverse((*score, has_clean && !sample.has_malformed)));
        let [(score, best), (next_score, next), ..] = samples;
        if score.is_some() && score == next_score {
            let [one, other] = [best, next].map(|sample| char::from(sample.dialect.separator[0]));
            return Err(Error::File(format!(
                "the separator could be {one:?} or {other:?}; set fields_terminated_by"
            )));
        }
        Ok(best)
    }

    /// Departs from RFC 4180 only if that does not fit, and another quoting fits every record.
    fn with_separator(text: &Text, options: &Options, separator: &[u8]) -> Self {
        let with_quote = |quote| Dialect::new(&Options { quote: Some(quote), ..options.clone() }, separator);
        let usual = Self::new(text, Dialect::new(options, separator));
        let attempt = |dialect: Dialect, warning: &'static str| {
            Some(Self { warning: Some(warning), ..Self::new(text, dialect) }).filter(Self::is_regular)
        };
        let has = |part: &[u8]| memchr::memmem::find(text.unread(), part).is_some();
        let mut other = None;
        let has_hash = text.unread().starts_with(b"#") || has(b"\n#") || has(b"\r#");
        if has_hash && options.comment_prefix.is_none() && (!usual.is_regular() || usual.width == 1) {
            let mut dialect = Dialect::new(options, separator);
            dialect.comments = Some(Comments::Detected);
            other = Some(Self::new(text, dialect)).filter(|sample| sample.is_regular() && sample.width > 1);
        }
        if other.is_none() && !usual.is_regular() && options.escape.is_none() && has(br#"\""#) {
            let mut dialect = Dialect::new(options, separator);
            dialect.escapes_quotes = true;
            other = attempt(dialect, r#"assumed that \" is a quote; set fields_escaped_by if that is wrong"#);
        }
        if other.is_none()
            && options.quote.is_none()
            && usual.has_malformed
            && matches!(separator, b"\t" | b"|")
        {
            let warning =
                "assumed that quotes are part of the values; set fields_enclosed_by if that is wrong";
            other = attempt(with_quote(None), warning).filter(|sample| sample.width > 1);
        }
        let is_enclosed =
            |cell: &Cell| cell.text.len() > 1 && cell.text.starts_with('\'') && cell.text.ends_with('\'');
        let suggests_apostrophes = match usual.is_regular() {
            true => usual.rows[0].cells.iter().all(is_enclosed),
            false => usual.rows.iter().flat_map(Row::filled).any(|cell| cell.text.starts_with('\'')),
        };
        if other.is_none() && options.quote.is_none() && suggests_apostrophes && !usual.has_quoted() {
            let warning = "assumed that ' encloses fields; set fields_enclosed_by if that is wrong";
            other = attempt(with_quote(Some(b'\'')), warning).filter(|sample| sample.width > 1);
        }
        other.unwrap_or(usual)
    }

    fn new(text: &Text, mut dialect: Dialect) -> Self {
        let unread = text.unread();
        if let [separator @ (b',' | b';' | b'|' | b'\t')] = dialect.separator[..] {
            let count = |text: &[u8], part: &[u8]| memchr::memmem::find_iter(text, part).count();
            let first_line = unread.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
            let (bare, padded) = (&[separator], &[separator, b' ']);
            dialect.trims = count(first_line, padded) == count(first_line, bare).max(1)
                && 2 * count(unread, padded) > count(unread, bare);
        }
        dialect.lists_quoted = true;
        let (mut rows, mut widths) = (Vec::<Row>::new(), BTreeMap::<usize, usize>::new());
        let (mut end, mut malformed, mut begins_malformed, mut has_later_ragged) = (0, 0, false, false);
        let (mut batch, has_quotes) = (Batch::default(), unread.contains(&b'"'));
        let empty = batch.mark();
        // A quote that contradicts the default can be rare, so the rest of the window is parsed to find one.
        let continues =
            |rows: &[Row]| rows.len() < ROWS_MAX || (has_quotes && rows[ROWS_MAX - 1].cells.len() > 1);
        while end < unread.len() && malformed < ROWS_MAX && continues(&rows) {
            let start = end;
            batch.rewind(empty);
            if let Some(bytes) = dialect.comment(&unread[start..], text.is_complete) {
                end += bytes;
                continue;
            }
            let record = match dialect.parse(&unread[start..], text.is_complete, &mut batch) {
                Ok(record) => record,
                Err(Problem::TextAfterQuote(offset)) => {
                    malformed += 1;
                    begins_malformed |= rows.is_empty();
                    end = line_end(unread, start + offset, true).unwrap_or(unread.len());
                    continue;
                }
                Err(Problem::Incomplete) => {
                    malformed += usize::from(text.is_complete);
                    begins_malformed |= rows.is_empty();
                    break;
                }
            };
            end += record.bytes;
            if rows.len() == ROWS_MAX {
                has_later_ragged |= !record.is_blank && batch.fields.len() != rows[ROWS_MAX - 1].cells.len();
            } else if !record.is_blank {
                let cell = |(index, field): (usize, Option<&[u8]>)| Cell {
                    text: String::from_utf8_lossy(field.unwrap_or_default()).trim().to_owned(),
                    is_quoted: batch.strings.binary_search(&index).is_ok(),
                };
                let cells = batch.values(0..batch.fields.len()).enumerate().map(cell).collect();
                rows.push(Row { cells, start, end, blank_below: None });
                *widths.entry(batch.fields.len()).or_default() += 1;
            } else if let Some(above) = rows.last_mut() {
                above.blank_below.get_or_insert(batch.fields.len());
            }
        }
        dialect.lists_quoted = false;
        let width = widths.into_iter().max_by_key(|(_, count)| *count).map_or(0, |(width, _)| width);
        // A single column has no separator to pad; the one in its first line is within quotes.
        dialect.trims &= width > 1;
        Self {
            dialect,
            rows,
            width,
            warning: None,
            has_malformed: malformed > 0,
            has_later_ragged,
            begins_malformed,
        }
    }

    fn is_regular(&self) -> bool {
        !self.has_malformed
            && !self.has_later_ragged
            && !self.rows.is_empty()
            && self.rows.iter().all(|row| row.cells.len() == self.width)
    }

    fn has_quoted(&self) -> bool {
        self.rows.iter().flat_map(|row| &row.cells).any(|cell| cell.is_quoted)
    }

    /// Whether the rows below this header have quotes around all strings, so that an empty one would have them too.
    pub(super) fn quotes_strings(&self, header: &Row) -> bool {
        let is_value = |text: &str| {
            text.starts_with(r"\x")
                || ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word))
                || (text.bytes().all(|byte| b"0123456789+-.,:/ eETZ".contains(&byte))
                    && text.contains(|letter: char| letter.is_ascii_digit()))
        };
        let has_only_strings = |row: &Row| {
            row.cells.iter().any(|cell| cell.is_quoted) && row.filled().all(|cell| cell.is_quoted)
        };
        (header.is_quoted() || self.rows.first().is_some_and(has_only_strings))
            && self.unquoted().all(|cell| is_value(&cell.text))
    }

    /// Whether only strings are quoted, as in an export. A file that quotes everything shows nothing about its types.
    pub(super) fn marks_strings(&self, header: &Row) -> bool {
        self.quotes_strings(header) && (!header.is_quoted() || self.omits_quotes(header))
    }

    /// Whether some value has no quotes, or a row of NULLs follows the header.
    pub(super) fn omits_quotes(&self, header: &Row) -> bool {
        self.unquoted().next().is_some() || header.blank_below == Some(header.cells.len())
    }

    fn unquoted(&self) -> impl Iterator<Item = &Cell> {
        self.rows.iter().flat_map(Row::filled).filter(|cell| !cell.is_quoted)
    }

    /// Returns the values of a field that are not empty or NULL.
    pub(super) fn column(&self, field: usize) -> Vec<&str> {
        let cells = self.rows.iter().filter_map(|row| row.cells.get(field)).map(|cell| cell.text.as_str());
        cells.filter(|cell| !cell.is_empty() && !cell.eq_ignore_ascii_case("null")).collect()
    }
}
