//! Splits a file that arrives in pieces into lines and fields.

use tidewater_catalog::TableInfo;
use tidewater_parser::ast::{LoadData, LoadTarget};
use tidewater_statement::error::unsupported;
use tidewater_types::{Charset, Datum, SqlError, Warnings};

use crate::decoder::{Decoder, charset_of_file};
use crate::first_look::{LOOK_BYTES, look};
use crate::format::LineFormat;
use crate::mapping::{GeneratedFields, takes_bytes, targets};

/// Reads the file of one LOAD DATA. Call [`Self::next_line`] until it returns `None` after each piece.
pub struct LineReader {
    decoder: Decoder,
    format: LineFormat,
    generated: GeneratedFields,
    /// The expected number of fields, including those of generated columns.
    width: usize,
    /// A binary file has each field in the character set of its column. These are the fields that are not UTF-8.
    own_charsets: Vec<(usize, Charset)>,
    /// Decoded bytes, of which those before `position` have been returned.
    buffer: Vec<u8>,
    position: usize,
    /// A shorter buffer is not parsed, so that a long line in small pieces is not parsed again for each piece.
    look_from: usize,
    /// Whether the beginning of the file has been examined.
    has_begun: bool,
    at_end: bool,
    skip_lines: u64,
}

impl LineReader {
    /// Creates a reader. `default_charset` applies unless the statement names a character set.
    pub fn new(load: &LoadData, table: &TableInfo, default_charset: &str) -> Result<Self, SqlError> {
        let format =
            LineFormat::new(&load.fields, &load.lines).ok_or_else(|| unsupported("fixed-size LOAD DATA"))?;
        let charset = charset_of_file(load.charset.as_deref().unwrap_or(default_charset))?;
        let (targets, generated) = targets(load, table);
        let is_binary = |target: &LoadTarget| match target {
            LoadTarget::Column(column) => {
                table.public_column(&column.name).is_some_and(|column| takes_bytes(&column.field_type))
            }
            LoadTarget::Variable(_) => false,
        };
        let own_charset = |(place, target): (usize, &LoadTarget)| {
            let LoadTarget::Column(column) = target else { return None };
            let own = table.public_column(&column.name)?.field_type.charset();
            (charset == Charset::Binary && !own.is_utf8()).then_some((place, own))
        };
        Ok(Self {
            own_charsets: targets.iter().enumerate().filter_map(own_charset).collect(),
            decoder: Decoder::new(charset, format.escape(), targets.iter().map(is_binary).collect()),
            format,
            width: targets.len() + generated.count(),
            generated,
            buffer: Vec::new(),
            position: 0,
            look_from: LOOK_BYTES,
            has_begun: false,
            at_end: false,
            skip_lines: load.skip_lines,
        })
    }

    /// Appends a piece of the file.
    pub fn push(&mut self, piece: &[u8], warnings: &Warnings) -> Result<(), SqlError> {
        self.buffer.extend_from_slice(&self.decoder.decode(piece, self.at_end));
        if !self.has_begun && self.is_ready() {
            self.has_begun = true;
            let head = &self.buffer[..self.buffer.len().min(LOOK_BYTES)];
            self.position =
                look(&mut self.format, head, self.skip_lines, self.width, |warning| warnings.push(warning))?;
        }
        Ok(())
    }

    /// Marks the end of the file, which makes the remaining lines available.
    pub fn finish(&mut self, warnings: &Warnings) -> Result<(), SqlError> {
        self.at_end = true;
        self.push(&[], warnings)
    }

    /// Returns the fields of the next line and its length in bytes, or `None` if more of the file is needed.
    pub fn next_line(&mut self) -> Option<(Vec<Datum>, usize)> {
        if !self.is_ready() {
            return None;
        }
        let line = self.parse_line();
        if line.is_none() {
            self.buffer = self.buffer[std::mem::take(&mut self.position)..].to_vec();
            self.look_from = 2 * self.buffer.len();
        }
        line
    }

    /// Returns the bytes that no line has taken yet. A file without line ends makes them grow without a bound.
    #[doc(hidden)]
    pub fn unread_bytes(&self) -> usize {
        self.buffer.len() - self.position + self.decoder.pending_bytes()
    }

    fn is_ready(&self) -> bool {
        self.at_end || self.buffer.len() >= self.look_from
    }

    fn parse_line(&mut self) -> Option<(Vec<Datum>, usize)> {
        while self.skip_lines > 0 {
            self.position += self.format.skip_line(&self.buffer[self.position..], self.at_end)?;
            self.skip_lines -= 1;
        }
        let (mut fields, used) =
            self.format.next_line(&self.buffer[self.position..], self.at_end, self.width)?;
        self.position += used;
        self.generated.remove_from(&mut fields);
        self.decoder.finish_fields(&mut fields);
        for (place, charset) in &self.own_charsets {
            if let Some(Datum::Bytes(field)) = fields.get_mut(*place) {
                *field = match charset.decode(field) {
                    Ok(text) => text.into_owned(),
                    // The assignment reports the invalid byte.
                    Err(valid) => [&charset.decode_lossy(&field[..valid])[..], &[0xff]].concat(),
                };
            }
        }
        Some((fields, used))
    }
}
