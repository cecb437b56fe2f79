//! Splits a logged statement into words and names. Unlike the parser, this accepts every text that a source accepts.

use tidewater_binlog_client::QueryEvent;
use tidewater_binlog_client::internal::{Lexeme, Lexer, is_word_part};
use tidewater_parser::ast::{Ident, ObjectName, UserName};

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
    lexer: Lexer<'a>,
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
        Self { sql, lexer: Lexer::new(sql, sql_mode(query), query.is_mariadb), last_symbol: None }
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
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let (lexeme, mut range) =
            self.lexer.find(|(lexeme, _)| !matches!(lexeme, Lexeme::Space | Lexeme::Marker))?;
        let (sql, start, after) = (self.sql, range.start, self.last_symbol.take());
        let kind = match lexeme {
            Lexeme::QuotedName => Kind::Name,
            Lexeme::Word => {
                // A host or a variable can contain periods.
                let continues = |byte: &u8| after == Some(b'@') && (*byte == b'.' || is_word_part(*byte));
                while sql.get(range.end).is_some_and(continues) {
                    range.end = self.lexer.next()?.1.end;
                }
                // Neither `*.* TO` nor `1. FROM` makes a name of the keyword.
                let is_name = matches!(after, Some(b'.' | b'@')) && matches!(sql[start - 1], b'.' | b'@');
                if is_name { Kind::Name } else { Kind::Word }
            }
            Lexeme::Symbol => {
                self.last_symbol = Some(sql[start]);
                Kind::Symbol
            }
            _ => Kind::String,
        };
        Some(Token {
            kind,
            text: String::from_utf8_lossy(&self.lexer.value(lexeme, range)).into_owned(),
            start,
        })
    }
}
