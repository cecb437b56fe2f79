//! `LOAD DATA .. CHARACTER SET`: the file as UTF-8.

use std::borrow::Cow;

use tidewater_statement::error::unsupported;
use tidewater_types::{Charset, Datum, ErrorCode, SqlError};

/// This and a byte with its high bit set stand for a byte that no text can hold; this plus one, if the byte has that
/// bit of its own. Neither occurs in UTF-8.
const KEPT: u8 = 0xfe;

/// Turns a file that comes in pieces into UTF-8, from which the fields of binary columns get their bytes back. No line
/// is taken apart: in East Asian sets the second byte of a character may look like a backslash or a separator, but
/// never like the end of a line.
pub(crate) struct Decoder {
    charset: Charset,
    escape: Option<u8>,
    /// For each field of a line, whether a binary column takes it.
    is_binary: Vec<bool>,
    /// The beginning of a line whose end has not come yet.
    pending: Vec<u8>,
}

impl Decoder {
    pub(crate) fn new(charset: Charset, escape: Option<u8>, is_binary: Vec<bool>) -> Self {
        Self { charset, escape, is_binary, pending: Vec::new() }
    }

    /// What can be read of the file so far; all that is left `at_end`. Its fields need [`Self::finish_fields`].
    pub(crate) fn decode<'a>(&mut self, piece: &'a [u8], at_end: bool) -> Cow<'a, [u8]> {
        if self.charset.is_utf8() {
            return Cow::Borrowed(piece);
        }
        let lines = match piece.iter().rposition(|byte| *byte == b'\n') {
            _ if at_end => self.pending.len() + piece.len(),
            Some(last) => self.pending.len() + last + 1,
            None => 0,
        };
        self.pending.extend_from_slice(piece);
        let text = self.text_of(&self.pending[..lines]);
        self.pending.drain(..lines);
        Cow::Owned(text)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    fn text_of(&self, mut rest: &[u8]) -> Vec<u8> {
        let mut text = Vec::with_capacity(rest.len());
        // An escape takes one byte, even the first of a character.
        let mut is_escaped = false;
        while let Some(&first) = rest.first() {
            let length = if is_escaped || first.is_ascii() { 1 } else { self.charset.code_length(rest) };
            let code;
            (code, rest) = rest.split_at(length);
            is_escaped = !is_escaped && Some(first) == self.escape;
            if first.is_ascii() {
                text.push(first);
            } else if let Some(character) = self.charset.decode_reversibly(code) {
                text.extend_from_slice(&character);
            } else {
                text.extend(code.iter().flat_map(|byte| [KEPT + (byte >> 7), byte | 0x80]));
            }
        }
        text
    }

    /// Makes the fields of a line the file's bytes for binary columns, and text for the others.
    pub(crate) fn finish_fields(&self, fields: &mut [Datum]) {
        if self.charset.is_utf8() {
            return;
        }
        for (field, is_binary) in fields.iter_mut().zip(&self.is_binary) {
            match field {
                Datum::Bytes(text) if *is_binary => *text = self.bytes_of(text),
                Datum::Bytes(text) if text.iter().any(|byte| *byte >= KEPT) => {
                    *text = self.charset.decode_lossy(&self.bytes_of(text)).into_owned();
                }
                _ => {}
            }
        }
    }

    fn bytes_of(&self, mut text: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(text.len());
        loop {
            let plain = text.iter().position(|byte| *byte >= KEPT).unwrap_or(text.len());
            bytes.extend_from_slice(&self.charset.encode(&text[..plain]));
            let [mark, byte, rest @ ..] = &text[plain..] else { return bytes };
            bytes.push((mark - KEPT) << 7 | byte & 0x7f);
            text = rest;
        }
    }
}

/// The character set of this name, if lines and fields can be told apart in it by their bytes.
pub(crate) fn charset_of_file(name: &str) -> Result<Charset, SqlError> {
    match Charset::from_name(name) {
        None => Err(SqlError::with(ErrorCode::UnknownCharacterSet, &[&name])),
        Some(charset) if charset.is_wide() => Err(unsupported(&format!("files in {}", charset.name()))),
        Some(charset) => Ok(charset),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_may_be_cut_by_pieces() {
        let mut decoder = Decoder::new(Charset::Gbk, None, Vec::new());
        // The second byte of U+8AA0 is a backslash.
        assert_eq!(*decoder.decode(b"a\t\xd2", false), *b"");
        assert_eq!(*decoder.decode(b"\xbb\n\xd5", false), *"a\t一\n".as_bytes());
        assert_eq!(*decoder.decode(b"\x5c", true), *"誠".as_bytes());
        let mut plain = Decoder::new(Charset::Utf8mb4, None, Vec::new());
        assert_eq!(*plain.decode(b"ab", false), *b"ab");
    }

    #[test]
    fn binary_fields_get_their_bytes_back() {
        let mut decoder = Decoder::new(Charset::Cp932, Some(b'\\'), vec![true, false]);
        let sent = b"a\x87\x90\xff\x85\x5c\x95\x5c";
        let text = decoder.decode(sent, true).into_owned();
        assert!(!text.contains(&b'\\'));
        let mut fields = [Datum::Bytes(text.clone()), Datum::Bytes(text)];
        decoder.finish_fields(&mut fields);
        assert_eq!(fields, [Datum::Bytes(sent.to_vec()), Datum::Bytes("a≒??表".into())]);
    }
}
