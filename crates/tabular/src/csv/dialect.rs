//! Splits text into records and fields (RFC 4180).
//!
//! The `csv` crate is not used because it accepts unbalanced quotes, which silently merges rows, and does not tell a
//! quoted `\N` from NULL. Hot path: nothing is allocated per record.

use crate::{Batch, Options};

#[derive(Clone)]
pub(super) struct Dialect {
    pub(super) separator: Vec<u8>,
    /// Spaces around fields are padding.
    pub(super) trims: bool,
    quote: Option<u8>,
    escape: Option<u8>,
    null: Vec<u8>,
    /// The bytes at which an unquoted field may end or need unescaping.
    is_special: [bool; 256],
}

pub(super) enum Problem {
    /// The record continues beyond the text.
    Incomplete,
    TextAfterQuote,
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
        Self { separator: separator.to_vec(), trims: false, quote, escape, null, is_special }
    }

    /// Appends the fields of the first record. `is_complete` says that no text follows.
    pub(super) fn parse(&self, text: &[u8], is_complete: bool, batch: &mut Batch) -> Result<Record, Problem> {
        let (mut rest, mut is_blank) = (text, true);
        loop {
            let (field, start) = (self.skip_padding(rest), batch.bytes.len());
            if let Some((&quote, content)) =
                field.split_first().filter(|(first, _)| Some(**first) == self.quote)
            {
                rest = self.skip_padding(self.quoted(content, quote, &mut batch.bytes)?);
                batch.fields.push(Some(start..batch.bytes.len()));
                is_blank = false;
            } else {
                rest = self.unquoted(field, &mut batch.bytes);
                let mut raw = &field[..field.len() - rest.len()];
                if self.trims {
                    raw = raw.trim_ascii_end();
                    batch.bytes.truncate(start + batch.bytes[start..].trim_ascii_end().len());
                }
                batch.fields.push((raw != self.null).then_some(start..batch.bytes.len()));
                is_blank = is_blank && raw.trim_ascii().is_empty();
            }
            match rest {
                _ if self.is_separator(rest) => rest = &rest[self.separator.len()..],
                // A separator or CRLF can straddle the end of the text.
                _ if !is_complete && rest.len() <= self.separator.len() => return Err(Problem::Incomplete),
                [b'\r', b'\n', after @ ..] | [b'\r' | b'\n', after @ ..] | after @ [] => {
                    return Ok(Record { bytes: text.len() - after.len(), is_blank });
                }
                _ => return Err(Problem::TextAfterQuote),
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
        loop {
            let length = text
                .iter()
                .position(|byte| *byte == quote || Some(*byte) == self.escape)
                .unwrap_or(text.len());
            value.extend_from_slice(&text[..length]);
            match &text[length..] {
                [first, next, ..] if *first != quote || *next == quote => value.push(unescape(*next)),
                [first, after @ ..] if *first == quote => return Ok(after),
                _ => return Err(Problem::Incomplete),
            }
            text = &text[length + 2..];
        }
    }
}

fn unescape(byte: u8) -> u8 {
    b"0bnrtZ".iter().position(|letter| *letter == byte).map_or(byte, |index| b"\0\x08\n\r\t\x1a"[index])
}
