//! `LOAD DATA .. CHARACTER SET`: the file as UTF-8.

use std::borrow::Cow;

use tidewater_types::Charset;

/// Turns a file that comes in pieces into UTF-8. No line is taken apart: in East Asian sets the second byte of a
/// character may look like a backslash or a separator, but never like the end of a line.
pub(super) struct Decoder {
    charset: Charset,
    /// The beginning of a line whose end has not come yet.
    pending: Vec<u8>,
}

impl Decoder {
    pub(super) fn new(charset: Charset) -> Self {
        Self { charset, pending: Vec::new() }
    }

    /// What can be read of the file so far; all that is left `at_end`.
    pub(super) fn decode<'a>(&mut self, piece: &'a [u8], at_end: bool) -> Cow<'a, [u8]> {
        if self.charset.is_utf8() {
            return Cow::Borrowed(piece);
        }
        self.pending.extend_from_slice(piece);
        let lines = match self.pending.iter().rposition(|byte| *byte == b'\n') {
            _ if at_end => self.pending.len(),
            Some(last) => last + 1,
            None => 0,
        };
        let text = self.charset.decode_lossy(&self.pending[..lines]).into_owned();
        self.pending.drain(..lines);
        Cow::Owned(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_may_be_cut_by_pieces() {
        let mut decoder = Decoder::new(Charset::Gbk);
        // The second byte of U+8AA0 is a backslash.
        assert_eq!(*decoder.decode(b"a\t\xd2", false), *b"");
        assert_eq!(*decoder.decode(b"\xbb\n\xd5", false), *"a\t一\n".as_bytes());
        assert_eq!(*decoder.decode(b"\x5c", true), *"誠".as_bytes());
        let mut plain = Decoder::new(Charset::Utf8mb4);
        assert_eq!(*plain.decode(b"ab", false), *b"ab");
    }
}
