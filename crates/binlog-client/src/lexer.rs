//! Divides SQL that MySQL or MariaDB has logged or printed. Unlike the parser's lexer, this accepts every text.
//!
//! All executable comments are opened: a source logs those that it has skipped as ordinary comments.

use std::ops::Range;

use tidewater_types::SqlMode;

/// What a piece of text is.
#[derive(Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lexeme {
    /// White space or a comment.
    Space,
    /// The start or end of an executable comment.
    Marker,
    /// A keyword, an unquoted name or digits.
    Word,
    /// A name in quotes.
    QuotedName,
    /// A string in quotes.
    String,
    /// Any other byte.
    Symbol,
    /// The rest of a text that ends within quotes.
    Unclosed,
}

/// Returns the lexemes of a text with their positions. Together they cover it.
#[derive(Clone)]
pub struct Lexer<'a> {
    sql: &'a [u8],
    position: usize,
    sql_mode: SqlMode,
    is_mariadb: bool,
    in_executable_comment: bool,
}

impl<'a> Lexer<'a> {
    /// Only MariaDB executes `/*M! ... */`.
    pub fn new(sql: &'a [u8], sql_mode: SqlMode, is_mariadb: bool) -> Self {
        Self { sql, position: 0, sql_mode, is_mariadb, in_executable_comment: false }
    }

    /// Returns the value of a lexeme, without quotes and escapes.
    pub fn value(&self, lexeme: Lexeme, range: Range<usize>) -> Vec<u8> {
        unquote(&self.sql[range], self.has_escapes(lexeme))
    }

    fn has_escapes(&self, lexeme: Lexeme) -> bool {
        lexeme == Lexeme::String && !self.sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES)
    }

    fn quoted(&self, rest: &[u8]) -> (Lexeme, usize) {
        let (quote, mut at) = (rest[0], 1);
        let is_name = quote == b'`' || (quote == b'"' && self.sql_mode.contains(SqlMode::ANSI_QUOTES));
        let lexeme = if is_name { Lexeme::QuotedName } else { Lexeme::String };
        loop {
            at += match rest.get(at) {
                None => return (Lexeme::Unclosed, rest.len()),
                Some(b'\\') if self.has_escapes(lexeme) => 2,
                Some(byte) if *byte != quote => 1,
                Some(_) if rest.get(at + 1) == Some(&quote) => 2,
                Some(_) => return (lexeme, at + 1),
            };
        }
    }

    /// A version has five or six digits. Fewer belong to the contents.
    fn open_comment(&mut self, rest: &[u8], length: usize) -> (Lexeme, usize) {
        self.in_executable_comment = true;
        let digits = rest[length..].iter().take(6).take_while(|byte| byte.is_ascii_digit()).count();
        (Lexeme::Marker, length + if digits < 5 { 0 } else { digits })
    }
}

impl Iterator for Lexer<'_> {
    type Item = (Lexeme, Range<usize>);

    fn next(&mut self) -> Option<Self::Item> {
        let (start, sql) = (self.position, self.sql);
        let rest = &sql[start..];
        let through = |skipped: usize, end: &[u8]| {
            let found = rest[skipped..].windows(end.len()).position(|window| window == end);
            found.map_or(rest.len(), |at| skipped + at + end.len())
        };
        let run = |test: fn(u8) -> bool| rest.iter().take_while(|byte| test(**byte)).count();
        let (lexeme, length) = match rest {
            [] => return None,
            [b'/', b'*', b'!', ..] => self.open_comment(rest, 3),
            [b'/', b'*', b'M', b'!', ..] if self.is_mariadb => self.open_comment(rest, 4),
            [b'*', b'/', ..] if self.in_executable_comment => {
                self.in_executable_comment = false;
                (Lexeme::Marker, 2)
            }
            [b'/', b'*', ..] => (Lexeme::Space, through(2, b"*/")),
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', ..=b' ', ..] => (Lexeme::Space, through(1, b"\n")),
            [..=b' ', ..] => (Lexeme::Space, run(|byte| byte <= b' ')),
            [b'\'' | b'"' | b'`', ..] => self.quoted(rest),
            [first, ..] if is_word_part(*first) => (Lexeme::Word, run(is_word_part)),
            _ => (Lexeme::Symbol, 1),
        };
        self.position += length;
        Some((lexeme, start..self.position))
    }
}

/// Whether a byte can occur in an unquoted name.
pub fn is_word_part(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

/// Returns text without quotes unchanged.
pub(crate) fn unquote(quoted: &[u8], has_escapes: bool) -> Vec<u8> {
    let [quote @ (b'\'' | b'"' | b'`'), inner @ .., _] = quoted else { return quoted.to_vec() };
    let (mut bytes, mut value) = (inner.iter().copied(), Vec::new());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if has_escapes => match bytes.next() {
                Some(b'0') => value.push(0),
                Some(b'b') => value.push(8),
                Some(b'n') => value.push(b'\n'),
                Some(b'r') => value.push(b'\r'),
                Some(b't') => value.push(b'\t'),
                Some(b'Z') => value.push(26),
                Some(wildcard @ (b'%' | b'_')) => value.extend([b'\\', wildcard]),
                other => value.extend(other),
            },
            _ if byte == *quote => value.extend(bytes.next()),
            _ => value.push(byte),
        }
    }
    value
}
