//! Splits a logged statement into words and names. Unlike the parser, this accepts every text that a source accepts.

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::ast::{Ident, ObjectName, UserName};
use tidewater_types::SqlMode;

use super::settings::sql_mode;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A keyword, an unquoted name or a number.
    Word,
    /// A quoted name, or a word after `.` or `@`.
    Name,
    String,
    Symbol,
}

#[derive(Clone)]
pub(super) struct Token {
    pub(super) kind: Kind,
    /// Without quotes.
    pub(super) text: String,
    pub(super) start: usize,
}

/// The rest of a statement, without comments. A clone can look ahead.
#[derive(Clone)]
pub(super) struct Tokens<'a> {
    sql: &'a [u8],
    position: usize,
    sql_mode: SqlMode,
    is_mariadb: bool,
    in_executable_comment: bool,
    /// The last token, if it was a symbol.
    last_symbol: Option<u8>,
}

impl Token {
    /// Whether this is one of the keywords or symbols.
    pub(super) fn is(&self, words: &[&str]) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol)
            && words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }
}

impl<'a> Tokens<'a> {
    pub(super) fn new(query: &QueryEvent, sql: &'a [u8]) -> Self {
        let (sql_mode, is_mariadb) = (sql_mode(query), query.is_mariadb);
        Self { sql, position: 0, sql_mode, is_mariadb, in_executable_comment: false, last_symbol: None }
    }

    /// Whether the next token is one of the keywords or symbols.
    pub(super) fn is_at(&self, words: &[&str]) -> bool {
        self.clone().eat(words)
    }

    /// Consumes the next token if it is one of the keywords or symbols.
    pub(super) fn eat(&mut self, words: &[&str]) -> bool {
        let mut ahead = self.clone();
        let is_there = ahead.next().is_some_and(|token| token.is(words));
        if is_there {
            *self = ahead;
        }
        is_there
    }

    /// Consumes everything up to and including one of the keywords or symbols outside parentheses.
    pub(super) fn seek(&mut self, words: &[&str]) -> Option<Token> {
        let mut depth = 0;
        self.find(|token| {
            depth += i64::from(token.is(&["("])) - i64::from(token.is(&[")"]));
            depth == 0 && token.is(words)
        })
    }

    pub(super) fn skip_if_exists(&mut self) {
        if self.eat(&["IF"]) {
            self.seek(&["EXISTS"]);
        }
    }

    pub(super) fn object_name(&mut self) -> Option<ObjectName> {
        let first = self.identifier()?;
        Some(match self.eat(&["."]) {
            true => ObjectName { schema: Some(first), name: self.identifier()? },
            false => ObjectName::bare(first),
        })
    }

    /// Reads `user[@host]` or `CURRENT_USER`.
    pub(super) fn account(&mut self, query: &QueryEvent) -> Option<UserName> {
        let first = self.next().filter(|token| token.kind != Kind::Symbol)?;
        let is_call = self.eat(&["("]) && self.eat(&[")"]);
        if is_call || first.is(&["CURRENT_USER"]) {
            return query.invoker.clone().map(|(user, host)| UserName { user, host });
        }
        let host = if self.eat(&["@"]) { self.next()?.text } else { "%".to_owned() };
        Some(UserName { user: first.text, host })
    }

    fn identifier(&mut self) -> Option<Ident> {
        self.next()
            .filter(|token| matches!(token.kind, Kind::Word | Kind::Name))
            .map(|token| Ident(token.text))
    }

    /// The source has already turned the executable comments that it ignored into ordinary ones.
    fn skip_comments(&mut self) {
        loop {
            let rest = &self.sql[self.position..];
            let digits =
                |start: usize| rest[start..].iter().take(6).take_while(|byte| byte.is_ascii_digit()).count();
            let line = || rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len());
            self.position += match rest {
                [..=b' ', ..] => 1,
                [b'#', ..] | [b'-', b'-', ..=b' ', ..] => line(),
                [b'/', b'*', b'!', ..] => {
                    self.in_executable_comment = true;
                    3 + digits(3)
                }
                [b'/', b'*', b'M', b'!', ..] if self.is_mariadb => {
                    self.in_executable_comment = true;
                    4 + digits(4)
                }
                [b'/', b'*', body @ ..] => {
                    body.windows(2).position(|end| end == b"*/").map_or(rest.len(), |at| at + 4)
                }
                [b'*', b'/', ..] if self.in_executable_comment => {
                    self.in_executable_comment = false;
                    2
                }
                _ => return,
            };
        }
    }

    fn quoted(&mut self, quote: u8, kind: Kind) -> Vec<u8> {
        let has_escapes = kind == Kind::String && !self.sql_mode.contains(SqlMode::NO_BACKSLASH_ESCAPES);
        let mut text = Vec::new();
        self.position += 1;
        loop {
            let (byte, length) = match self.sql[self.position..] {
                [] => return text,
                [b'\\', escaped, ..] if has_escapes => (escaped, 2),
                [first, second, ..] if first == quote && second == quote => (quote, 2),
                [first, ..] if first == quote => {
                    self.position += 1;
                    return text;
                }
                [first, ..] => (first, 1),
            };
            text.push(byte);
            self.position += length;
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        self.skip_comments();
        let (sql, start, after) = (self.sql, self.position, self.last_symbol.take());
        let is_word_part = |byte: &u8| {
            byte.is_ascii_alphanumeric()
                || matches!(byte, b'_' | b'$' | 0x80..)
                || (*byte == b'.' && after == Some(b'@'))
        };
        let (kind, text) = match *sql.get(start)? {
            quote @ (b'`' | b'"' | b'\'') => {
                let is_name =
                    quote == b'`' || (quote == b'"' && self.sql_mode.contains(SqlMode::ANSI_QUOTES));
                let kind = if is_name { Kind::Name } else { Kind::String };
                (kind, self.quoted(quote, kind))
            }
            first if is_word_part(&first) => {
                self.position += sql[start..].iter().take_while(|byte| is_word_part(byte)).count();
                // Neither `*.* TO` nor `1. FROM` makes a name of the keyword.
                let is_name = matches!(after, Some(b'.' | b'@')) && matches!(sql[start - 1], b'.' | b'@');
                (if is_name { Kind::Name } else { Kind::Word }, sql[start..self.position].to_vec())
            }
            symbol => {
                (self.position, self.last_symbol) = (start + 1, Some(symbol));
                (Kind::Symbol, vec![symbol])
            }
        };
        Some(Token { kind, text: String::from_utf8_lossy(&text).into_owned(), start })
    }
}
