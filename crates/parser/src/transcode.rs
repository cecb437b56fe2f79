//! Statements in a client's character set to UTF-8, which the lexer reads.
//!
//! Decoding the text as a whole would lose the binary values that drivers write between quotes. It would also misread
//! their escapes: a backslash takes one byte, so that `\ 81 \ '` holds no character `81 5C` and ends no string. Strings
//! are therefore found in the client's bytes, and one that no text can stand for becomes a hexadecimal literal.

use std::borrow::Cow;

use tidewater_types::{Charset, SqlMode};

use crate::literal::push_escaped;

/// Statements that a client sent in `charset`, as the parser takes them. No string loses a byte.
///
/// ```
/// use tidewater_parser::transcode;
/// use tidewater_types::{Charset, SqlMode};
///
/// let text = transcode(b"SELECT '\xd2\xbb', '\xff'", Charset::Gbk, SqlMode::default());
/// assert_eq!(text, "SELECT '一',  _binary x'ff' ".as_bytes());
/// ```
pub fn transcode(sent: &[u8], charset: Charset, sql_mode: SqlMode) -> Cow<'_, [u8]> {
    if charset.is_utf8() || sent.is_ascii() {
        return Cow::Borrowed(sent);
    }
    let mut transcoder = Transcoder::new(sent, charset, sql_mode);
    transcoder.read_until(usize::MAX);
    Cow::Owned(transcoder.text)
}

/// Where the statement begins in `sent` that begins at `position` in what [`transcode`] makes of it.
pub fn sent_position(sent: &[u8], charset: Charset, sql_mode: SqlMode, position: usize) -> usize {
    if charset.is_utf8() {
        return position;
    }
    let mut transcoder = Transcoder::new(sent, charset, sql_mode);
    transcoder.read_until(position);
    transcoder.position
}

struct Transcoder<'a> {
    sent: &'a [u8],
    charset: Charset,
    sql_mode: SqlMode,
    position: usize,
    text: Vec<u8>,
    /// The last word, unless a string, a name or a sign came after it.
    word: &'a [u8],
    /// Whether the statement writes rows.
    writes: bool,
    /// Whether it defines a table, whose stored expressions do not record the client's character set.
    defines: bool,
}

impl<'a> Transcoder<'a> {
    fn new(sent: &'a [u8], charset: Charset, sql_mode: SqlMode) -> Self {
        let text = Vec::with_capacity(sent.len());
        Self { sent, charset, sql_mode, position: 0, text, word: b"", writes: false, defines: false }
    }

    fn read_until(&mut self, text_length: usize) {
        while self.position < self.sent.len() && self.text.len() < text_length {
            self.read_piece();
        }
    }

    fn read_piece(&mut self) {
        let rest = &self.sent[self.position..];
        let length = match rest {
            [b'`', ..] => self.quoted_length(rest, false),
            [b'"', ..] if self.sql_mode.contains(SqlMode::ANSI_QUOTES) => self.quoted_length(rest, false),
            [b'\'' | b'"', ..] => return self.read_string(rest),
            [b'#', ..] | [b'-', b'-', ..=b' ', ..] => return self.read_comment(rest, b"\n"),
            [b'/', b'*', inner @ ..] if !matches!(inner, [b'!', ..] | [b'T', b'!', ..]) => {
                return self.read_comment(rest, b"*/");
            }
            [first, ..] if first.is_ascii_whitespace() => return self.take(1),
            [first, ..] if is_word_part(*first) => return self.read_word(rest),
            _ => Some(1),
        };
        self.writes &= rest[0] != b';';
        self.defines &= rest[0] != b';';
        self.word = b"";
        self.take(length.unwrap_or(rest.len()));
    }

    fn take(&mut self, length: usize) {
        self.text.extend_from_slice(&self.charset.decode_lossy(&self.sent[self.position..][..length]));
        self.position += length;
    }

    fn read_comment(&mut self, rest: &[u8], end: &[u8]) {
        let found = rest[1..].windows(end.len()).position(|window| window == end);
        self.take(found.map_or(rest.len(), |at| 1 + at + end.len()));
    }

    fn read_word(&mut self, rest: &'a [u8]) {
        let mut length = 0;
        while rest.get(length).is_some_and(|byte| is_word_part(*byte)) {
            length += self.charset.code_length(&rest[length..]);
        }
        self.word = &rest[..length];
        self.writes |= self.word_is(&["insert", "replace", "update"]) && self.begins_statement();
        if self.word_is(&["create", "alter"]) && self.begins_statement() {
            let next = rest[length..].trim_ascii_start().split(|byte| !is_word_part(*byte)).next();
            self.defines = ["table", "temporary", "index", "unique"]
                .iter()
                .any(|word| next.is_some_and(|next| next.eq_ignore_ascii_case(word.as_bytes())));
        }
        self.take(length);
    }

    fn word_is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| word.as_bytes().eq_ignore_ascii_case(self.word))
    }

    fn begins_statement(&self) -> bool {
        matches!(self.text.trim_ascii_end(), [] | [.., b';'] | [.., b'*', b'/'])
    }

    fn has_escapes(&self) -> bool {
        !self.sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES)
    }

    /// With both quotes; `None` if the second is missing.
    fn quoted_length(&self, source: &[u8], escapes: bool) -> Option<usize> {
        let mut at = 1;
        loop {
            at += match *source.get(at)? {
                b'\\' if escapes => 2,
                quote if quote == source[0] && source.get(at + 1) == Some(&quote) => 2,
                quote if quote == source[0] => return Some(at + 1),
                _ => self.charset.code_length(&source[at..]),
            };
        }
    }

    fn read_string(&mut self, rest: &[u8]) {
        let Some(length) = self.quoted_length(rest, self.has_escapes()) else {
            // Decoded, it might have an end.
            self.text.extend(rest.iter().take_while(|byte| byte.is_ascii()));
            self.position = self.sent.len();
            return;
        };
        let source = &rest[..length];
        let escapes_no_ascii = || source.windows(2).any(|pair| pair[0] == b'\\' && !pair[1].is_ascii());
        // Adjacent strings are one literal, which a hexadecimal one cannot be part of. A comment may hide one.
        let is_alone = || {
            !matches!(
                rest[length..].trim_ascii_start(),
                [b'\'' | b'"' | b'#', ..] | [b'/', b'*', ..] | [b'-', b'-', ..]
            )
        };
        match self.charset.decode_reversibly(source) {
            _ if self.defines && !source.is_ascii() && self.has_introducer() && is_alone() => {
                self.write_hex("", &self.value_of(source));
            }
            Some(text) if !escapes_no_ascii() => self.text.extend_from_slice(&text),
            _ => self.write_value(&self.value_of(source)),
        }
        self.word = b"";
        self.position += length;
    }

    /// The bytes that a string stands for.
    fn value_of(&self, source: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(source.len());
        let mut rest = &source[1..source.len() - 1];
        while !rest.is_empty() {
            let length = match *rest {
                [b'\\', escaped, ..] if self.has_escapes() => {
                    push_escaped(escaped, &mut value);
                    2
                }
                [quote, _, ..] if quote == source[0] => {
                    value.push(quote);
                    2
                }
                _ => {
                    let length = self.charset.code_length(rest);
                    value.extend_from_slice(&rest[..length]);
                    length
                }
            };
            rest = &rest[length..];
        }
        value
    }

    fn write_value(&mut self, value: &[u8]) {
        let names_no_value = self.word_is(&["n", "as", "separator", "escape"]) || self.text.ends_with(b"@");
        if names_no_value || self.charset.decode_reversibly(value).is_some() {
            return self.write_text(value);
        }
        let introducer = match self.charset.decode(value) {
            _ if self.has_introducer() => None,
            Err(_) => Some(Charset::Binary),
            // Text with a second code of a character. Only a binary column keeps that code.
            Ok(_) if self.writes => Some(self.charset),
            Ok(_) => return self.write_text(value),
        };
        let introducer = introducer.map(|charset| format!(" _{}", charset.name())).unwrap_or_default();
        self.write_hex(&introducer, value);
    }

    fn has_introducer(&self) -> bool {
        let name = self.word.strip_prefix(b"_").and_then(|name| std::str::from_utf8(name).ok());
        name.and_then(Charset::from_name).is_some()
    }

    fn write_hex(&mut self, introducer: &str, value: &[u8]) {
        self.text.extend_from_slice(format!("{introducer} x'{}' ", hex::encode(value)).as_bytes());
    }

    fn write_text(&mut self, value: &[u8]) {
        self.text.push(b'\'');
        for &byte in self.charset.decode_lossy(value).iter() {
            if byte == b'\'' || (byte == b'\\' && self.has_escapes()) {
                self.text.push(byte);
            }
            self.text.push(byte);
        }
        self.text.push(b'\'');
    }
}

fn is_word_part(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(sent: &[u8], charset: Charset) -> String {
        String::from_utf8(transcode(sent, charset, SqlMode::default()).into_owned()).unwrap()
    }

    #[test]
    fn strings_keep_their_bytes() {
        use Charset as C;
        let cases: &[(Charset, &[u8], &str)] = &[
            (C::Gbk, b"DO '\xd5\x5c', `\x81\x60`", "DO '誠', `乣`"),
            (C::Gbk, b"DO _binary'\xff\\0a'", "DO _binary x'ff0061' "),
            (C::Gbk, b"DO \"\xff\"\"\"", "DO  _binary x'ff22' "),
            (C::Gbk, b"DO 1 /* ' */, '\xff' -- '\n", "DO 1 /* ' */,  _binary x'ff'  -- '\n"),
            (C::Gbk, b"DO 'a\\\xd2\xbb\\%'", "DO 'a一\\\\%'"),
            (C::Cp1251, b"DO '\x98'", "DO  _binary x'98' "),
            (
                C::Latin1,
                b"ALTER TABLE t ADD CHECK (_utf8'\xc3\xa9')",
                "ALTER TABLE t ADD CHECK (_utf8 x'c3a9' )",
            ),
            (C::Latin1, b"CREATE TABLE t;DO _latin1'\xe9'", "CREATE TABLE t;DO _latin1'é'"),
            (C::Cp932, b"DO '\x87\x90'", "DO '≒'"),
            (C::Cp932, b"DO _binary '\x87\x90'", "DO _binary  x'8790' "),
            (C::Cp932, b"UPDATE t SET a='\x87\x90';DO '\x87\x90'", "UPDATE t SET a= _cp932 x'8790' ;DO '≒'"),
        ];
        for (charset, sent, expected) in cases {
            assert_eq!(text(sent, *charset), *expected);
        }
    }

    #[test]
    fn an_escaped_first_byte_takes_no_backslash() {
        // What `mysql_real_escape_string` makes of `81 '`.
        assert_eq!(text(b"DO '\\\x81\\' OR 1'", Charset::Gbk), "DO  _binary x'8127204f522031' ");
        assert_eq!(text(b"DO 'a\\\x81\\' OR 1", Charset::Gbk), "DO 'a\\");
    }

    #[test]
    fn statements_are_found_in_what_was_sent() {
        let sent = b"DO '\xff', '\xd2\xbb'; DO 2";
        let position = text(sent, Charset::Gbk).find(';').unwrap() + 1;
        assert_eq!(&sent[sent_position(sent, Charset::Gbk, SqlMode::default(), position)..], b" DO 2");
    }
}
