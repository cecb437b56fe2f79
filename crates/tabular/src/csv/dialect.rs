//! Splits text into records and fields (RFC 4180).
//!
//! The `csv` crate is not used because it accepts unbalanced quotes, which silently merges rows, and does not tell a
//! quoted `\N` from NULL. Hot path: nothing is allocated per record.

use memchr::{memchr2, memchr3};

use crate::{Batch, Options};

#[derive(Clone)]
pub(super) struct Dialect {
    pub(super) separator: Vec<u8>,
    /// Spaces around fields are padding.
    pub(super) trims: bool,
    /// An unquoted empty field is NULL.
    pub(super) is_empty_null: bool,
    /// Quoted fields are listed in the batch.
    pub(super) lists_quoted: bool,
    pub(super) quote: Option<u8>,
    escape: Option<u8>,
    /// A backslash escapes only a quote or a backslash, and only within quotes.
    pub(super) escapes_quotes: bool,
    pub(super) comments: Option<Comments>,
    null: Vec<u8>,
    /// The bytes at which an unquoted field may end or need unescaping.
    is_special: [bool; 256],
}

/// Which lines are comments.
#[derive(Clone)]
pub(super) enum Comments {
    Prefixed(Vec<u8>),
    /// Those that begin with `#`, unless they could be records whose first field does, such as `#12,rope`.
    Detected,
}

pub(super) enum Problem {
    /// The record continues beyond the text.
    Incomplete,
    /// The text begins at this offset.
    TextAfterQuote(usize),
}

pub(super) struct Record {
    /// Including the line end.
    pub(super) bytes: usize,
    /// All fields are unquoted and blank, as in the empty rows of a spreadsheet.
    pub(super) is_blank: bool,
}

impl Dialect {
    pub(super) fn new(options: &Options, separator: &[u8]) -> Self {
        let quote = options.quote.unwrap_or(Some(b'"'));
        let escape = options.escape.filter(|escape| Some(*escape) != quote);
        let mut is_special = [false; 256];
        [separator[0], b'\r', b'\n']
            .into_iter()
            .chain(escape)
            .for_each(|byte| is_special[usize::from(byte)] = true);
        let null = options.null.clone().unwrap_or_else(|| br"\N".to_vec());
        Self {
            separator: separator.to_vec(),
            trims: false,
            is_empty_null: false,
            lists_quoted: false,
            quote,
            escape,
            escapes_quotes: false,
            comments: options
                .comment_prefix
                .clone()
                .filter(|prefix| !prefix.is_empty())
                .map(Comments::Prefixed),
            null,
            is_special,
        }
    }

    /// Appends the fields of the first record. `is_complete` says that no text follows.
    pub(super) fn parse(&self, text: &[u8], is_complete: bool, batch: &mut Batch) -> Result<Record, Problem> {
        self.parse_plain(text, batch).map_or_else(|| self.parse_any(text, is_complete, batch), Ok)
    }

    /// Returns the length of the first line with its end, if it is a comment.
    pub(super) fn comment(&self, text: &[u8], is_complete: bool) -> Option<usize> {
        match (self.comments.as_ref()?, text) {
            (Comments::Prefixed(prefix), _) if text.starts_with(prefix) => line_end(text, 0, is_complete),
            (Comments::Detected, [b'#', b' ' | b'#', ..]) => line_end(text, 0, is_complete),
            (Comments::Detected, [b'#', ..]) => {
                line_end(text, 0, is_complete).filter(|end| !text[..*end].contains(&self.separator[0]))
            }
            _ => None,
        }
    }

    /// Takes a line without quotes, escapes or padding, which is copied in one piece. Otherwise it appends nothing.
    fn parse_plain(&self, text: &[u8], batch: &mut Batch) -> Option<Record> {
        let (&[separator], false) = (&self.separator[..], self.trims) else { return None };
        let (line, rest) = text.split_at(memchr3(b'\n', b'\r', self.quote.unwrap_or(b'\n'), text)?);
        let ([b'\r', b'\n', after @ ..] | [b'\n', after @ ..]) = rest else { return None };
        if after.is_empty() || self.escape.is_some_and(|escape| line.contains(&escape)) {
            return None;
        }
        let (offset, mut start) = (batch.bytes.len(), 0);
        batch.bytes.extend_from_slice(line);
        let mut end_field = |end: usize| {
            let is_null = (end == start && self.is_empty_null)
                || (end - start == self.null.len() && line[start..end].iter().eq(&self.null));
            batch.fields.push((!is_null).then_some(offset + start..offset + end));
            start = end + 1;
        };
        for_each_position(line, separator, &mut end_field);
        end_field(line.len());
        let is_blank = line.iter().all(|byte| *byte == separator || byte.is_ascii_whitespace());
        Some(Record { bytes: text.len() - after.len(), is_blank })
    }

    fn parse_any(&self, text: &[u8], is_complete: bool, batch: &mut Batch) -> Result<Record, Problem> {
        let (mut rest, mut is_blank) = (text, true);
        loop {
            let (field, start) = (self.skip_padding(rest), batch.bytes.len());
            if let Some((&quote, content)) =
                field.split_first().filter(|(first, _)| Some(**first) == self.quote)
            {
                rest = self.quoted(content, quote, &mut batch.bytes)?;
                while rest.first() == Some(&b' ') && !self.is_separator(rest) {
                    rest = &rest[1..];
                }
                if self.lists_quoted {
                    batch.strings.push(batch.fields.len());
                }
                batch.fields.push(Some(start..batch.bytes.len()));
                is_blank = false;
            } else {
                rest = self.unquoted(field, &mut batch.bytes);
                let mut raw = &field[..field.len() - rest.len()];
                if self.trims {
                    raw = raw.trim_ascii_end();
                    batch.bytes.truncate(start + batch.bytes[start..].trim_ascii_end().len());
                }
                let is_null = raw == self.null || (raw.is_empty() && self.is_empty_null);
                batch.fields.push((!is_null).then_some(start..batch.bytes.len()));
                is_blank = is_blank && raw.trim_ascii().is_empty();
            }
            match rest {
                _ if self.is_separator(rest) => rest = &rest[self.separator.len()..],
                // A separator or CRLF can straddle the end of the text.
                _ if !is_complete && rest.len() <= self.separator.len() => return Err(Problem::Incomplete),
                [b'\r', b'\n', after @ ..] | [b'\r' | b'\n', after @ ..] | after @ [] => {
                    return Ok(Record { bytes: text.len() - after.len(), is_blank });
                }
                _ => return Err(Problem::TextAfterQuote(text.len() - rest.len())),
            }
        }
    }

    fn is_separator(&self, text: &[u8]) -> bool {
        text.first() == self.separator.first()
            && (self.separator.len() == 1 || text.starts_with(&self.separator))
    }

    fn skip_padding<'a>(&self, text: &'a [u8]) -> &'a [u8] {
        &text[text.iter().take_while(|byte| self.trims && **byte == b' ').count()..]
    }

    fn unquoted<'a>(&self, mut text: &'a [u8], value: &mut Vec<u8>) -> &'a [u8] {
        loop {
            let length =
                text.iter().position(|byte| self.is_special[usize::from(*byte)]).unwrap_or(text.len());
            value.extend_from_slice(&text[..length]);
            let (byte, after) = match &text[length..] {
                rest @ ([] | [b'\r' | b'\n', ..]) => return rest,
                rest if self.is_separator(rest) => return rest,
                [first, next, after @ ..] if Some(*first) == self.escape => (unescape(*next), after),
                [first, after @ ..] => (*first, after),
            };
            value.push(byte);
            text = after;
        }
    }

    fn quoted<'a>(&self, mut text: &'a [u8], quote: u8, value: &mut Vec<u8>) -> Result<&'a [u8], Problem> {
        let escape = if self.escapes_quotes { b'\\' } else { self.escape.unwrap_or(quote) };
        loop {
            let length = text.iter().position(|byte| *byte == quote || *byte == escape).unwrap_or(text.len());
            value.extend_from_slice(&text[..length]);
            match &text[length..] {
                [b'\\', next, ..] if self.escapes_quotes && *next != quote && *next != b'\\' => {
                    value.extend_from_slice(&[b'\\', *next]);
                }
                [first, next, ..] if *first != quote || *next == quote => value.push(unescape(*next)),
                [first, after @ ..] if *first == quote => return Ok(after),
                _ => return Err(Problem::Incomplete),
            }
            text = &text[length + 2..];
        }
    }
}

/// Returns the offset after the end of the line that contains `offset`, or `None` if more text is needed to tell.
pub(super) fn line_end(text: &[u8], offset: usize, is_complete: bool) -> Option<usize> {
    let end = memchr2(b'\n', b'\r', &text[offset..]).map_or(text.len(), |length| offset + length);
    match text[end..] {
        [b'\r', b'\n', ..] => Some(end + 2),
        [] | [b'\r'] => is_complete.then_some(text.len()),
        _ => Some(end + 1),
    }
}

/// Visits the occurrences of a byte that is too frequent for `memchr`. The search itself has no branch to mispredict.
fn for_each_position(text: &[u8], wanted: u8, mut visit: impl FnMut(usize)) {
    for (start, block) in (0..).step_by(64).zip(text.chunks(64)) {
        let mut found = block.iter().rfold(0u64, |found, byte| 2 * found + u64::from(*byte == wanted));
        while found != 0 {
            visit(start + found.trailing_zeros() as usize);
            found &= found - 1;
        }
    }
}

fn unescape(byte: u8) -> u8 {
    b"0bnrtZ".iter().position(|letter| *letter == byte).map_or(byte, |index| b"\0\x08\n\r\t\x1a"[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_lines_are_split_like_any_other() {
        let (long, mut taken) = ("x".repeat(63), 0);
        let pieces = [",", "\"", "\r", "\n", " ", "\\N", &long];
        for escape in [None, Some(b'\\')] {
            let dialect = Dialect::new(&Options { escape, ..Options::default() }, b",");
            for number in 0..7usize.pow(5) {
                let text: String = (0..5).map(|place| pieces[number / 7usize.pow(place) % 7]).collect();
                let (mut plain, mut any) = (Batch::default(), Batch::default());
                let Some(record) = dialect.parse_plain(text.as_bytes(), &mut plain) else { continue };
                let expected = dialect.parse_any(text.as_bytes(), false, &mut any).ok().expect(&text);
                assert_eq!((record.bytes, record.is_blank), (expected.bytes, expected.is_blank), "{text:?}");
                assert!(plain.values(0..plain.fields.len()).eq(any.values(0..any.fields.len())), "{text:?}");
                taken += 1;
            }
        }
        assert!(taken > 1000);
    }
}
