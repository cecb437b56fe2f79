//! Statement text as a tree of tokens, which prints as it was written.

use tidewater_types::SqlMode;

use super::{Refusal, Result, expected};
use crate::lexer::{Lexeme, Lexer, unquote};

/// Functions over the tree call themselves for each level of parentheses.
const NESTING_MAX: usize = 256;
const LONG_SYMBOLS: [&str; 4] = ["<<", ">>", "&&", "||"];

#[derive(Clone)]
pub(super) struct Token {
    pub(super) kind: Kind,
    /// As written. For a group, the space before its closing parenthesis.
    pub(super) text: String,
    /// The white space and comments before the token.
    pub(super) space: String,
}

#[derive(Clone)]
pub(super) enum Kind {
    /// A keyword, an unquoted name or digits.
    Word,
    /// A name that cannot be a keyword, because it is quoted or follows `.` or `@`.
    Name,
    Text,
    Symbol,
    Group(Vec<Token>),
}

/// The name of a table.
#[derive(Clone)]
pub(super) struct TableName {
    pub(super) database: String,
    pub(super) name: String,
    /// With the database only if the statement has it.
    pub(super) sql: String,
}

/// Executable comments are opened.
pub(super) fn tokenize(sql: &[u8], sql_mode: SqlMode) -> Result<Vec<Token>> {
    let (mut lexer, mut space) = (Lexer::new(sql, sql_mode, true), String::new());
    let (mut tokens, mut open) = (Vec::<Token>::new(), Vec::new());
    while let Some((lexeme, range)) = lexer.next() {
        let (source, rest) = (&sql[range.clone()], &sql[range.start..]);
        let mut text = String::from_utf8_lossy(source).into_owned();
        let kind = match (lexeme, source) {
            (Lexeme::Space | Lexeme::Marker, _) => {
                let separator = if space.is_empty() { " " } else { "" };
                space.push_str(if lexeme == Lexeme::Space { &text } else { separator });
                continue;
            }
            (Lexeme::Unclosed, _) => return Err(expected("a closing quote")),
            (_, b"(") if open.len() == NESTING_MAX => {
                return Err(Refusal(format!(
                    "the statement has more than {NESTING_MAX} levels of parentheses"
                )));
            }
            (_, b"(") => {
                open.push((std::mem::take(&mut tokens), std::mem::take(&mut space)));
                continue;
            }
            (_, b")") => {
                let (outer, before) = open.pop().ok_or_else(|| expected("an opening parenthesis"))?;
                text = std::mem::replace(&mut space, before);
                Kind::Group(std::mem::replace(&mut tokens, outer))
            }
            (Lexeme::QuotedName, _) => Kind::Name,
            (Lexeme::String, _) => {
                // SHOW CREATE TABLE prints the default of a binary column as it is.
                if std::str::from_utf8(source).is_err() {
                    space.push(' ');
                    let digits = lexer.value(lexeme, range).into_iter().map(|byte| format!("{byte:02x}"));
                    text = format!("x'{}'", String::from_iter(digits));
                }
                Kind::Text
            }
            (Lexeme::Word, _) => {
                let is_qualified =
                    tokens.last().is_some_and(|last| last.is_symbol(".") || last.is_symbol("@"));
                if is_qualified && space.is_empty() { Kind::Name } else { Kind::Word }
            }
            (Lexeme::Symbol, _) => {
                if let Some(symbol) = LONG_SYMBOLS.iter().find(|symbol| rest.starts_with(symbol.as_bytes())) {
                    lexer.next();
                    text = (*symbol).to_owned();
                }
                Kind::Symbol
            }
        };
        tokens.push(Token { kind, text, space: std::mem::take(&mut space) });
    }
    if open.is_empty() { Ok(tokens) } else { Err(expected("a closing parenthesis")) }
}

/// Rewrites strings for a session with `NO_BACKSLASH_ESCAPES`.
pub(super) fn remove_escapes(tokens: &mut [Token]) {
    for token in tokens {
        match &mut token.kind {
            Kind::Group(inner) => remove_escapes(inner),
            Kind::Text if token.text.contains('\\') => {
                let value = unquote(token.text.as_bytes(), true);
                token.text = format!("'{}'", String::from_utf8_lossy(&value).replace('\'', "''"));
            }
            _ => {}
        }
    }
}

/// Returns the tokens of a text that this module has written, which has no backslashes in strings.
pub(super) fn fragment(sql: &str) -> Vec<Token> {
    tokenize(format!(" {sql}").as_bytes(), SqlMode::empty()).unwrap_or_default()
}

/// Returns the text of the tokens, without the space before the first.
pub(super) fn render(tokens: &[Token]) -> String {
    let mut text = String::new();
    write(tokens, &mut text);
    text.split_off(tokens.first().map_or(0, |first| first.space.len()))
}

fn write(tokens: &[Token], text: &mut String) {
    for token in tokens {
        text.push_str(&token.space);
        if let Kind::Group(inner) = &token.kind {
            text.push('(');
            write(inner, text);
            text.push_str(&token.text);
            text.push(')');
        } else {
            text.push_str(&token.text);
        }
    }
}

/// Joins the parts that are not empty with spaces.
pub(super) fn join(parts: &[&str]) -> String {
    parts.iter().copied().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

pub(super) fn quote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Compares the names of columns, indexes or constraints.
pub(super) fn is_same(a: &str, b: &str) -> bool {
    a.chars().flat_map(char::to_lowercase).eq(b.chars().flat_map(char::to_lowercase))
}

/// Splits a list at its commas.
pub(super) fn items(tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    tokens.split(|token| token.is_symbol(",")).filter(|item| !item.is_empty())
}

/// Removes parentheses around the whole.
pub(super) fn unwrapped(mut tokens: &[Token]) -> &[Token] {
    while let [Token { kind: Kind::Group(inner), .. }] = tokens {
        tokens = inner;
    }
    tokens
}

impl Token {
    pub(super) fn is(&self, word: &str) -> bool {
        matches!(self.kind, Kind::Word) && self.text.eq_ignore_ascii_case(word)
    }

    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    pub(super) fn is_symbol(&self, symbol: &str) -> bool {
        matches!(self.kind, Kind::Symbol) && self.text == symbol
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self.kind, Kind::Text)
    }

    pub(super) fn group(&self) -> Option<&[Token]> {
        if let Kind::Group(inner) = &self.kind { Some(inner) } else { None }
    }

    /// Returns a word, or a name or string without its quotes. Backslashes are kept.
    pub(super) fn value(&self) -> Option<String> {
        matches!(self.kind, Kind::Word | Kind::Name | Kind::Text)
            .then(|| String::from_utf8_lossy(&unquote(self.text.as_bytes(), false)).into_owned())
    }
}

/// The unread part of a list of tokens. A phrase is a list of keywords, separated by spaces.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a [Token],
}

impl<'a> Cursor<'a> {
    pub(super) fn new(rest: &'a [Token]) -> Self {
        Self { rest }
    }

    pub(super) fn is(&self, phrase: &str) -> bool {
        phrase.split(' ').enumerate().all(|(at, word)| self.rest.get(at).is_some_and(|token| token.is(word)))
    }

    pub(super) fn is_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is(phrase))
    }

    pub(super) fn eat(&mut self, phrase: &str) -> bool {
        let is_found = self.is(phrase);
        if is_found {
            self.rest = &self.rest[phrase.split(' ').count()..];
        }
        is_found
    }

    pub(super) fn eat_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.eat(phrase))
    }

    pub(super) fn eat_symbol(&mut self, symbol: &str) -> bool {
        self.rest.first().is_some_and(|token| token.is_symbol(symbol)) && self.advance().is_some()
    }

    pub(super) fn advance(&mut self) -> Option<&'a Token> {
        self.rest.split_off_first()
    }

    /// Takes the tokens before the first of the phrases, or all.
    pub(super) fn until(&mut self, phrases: &[&str]) -> &'a [Token] {
        let start = *self;
        while !self.is_any(phrases) && self.advance().is_some() {}
        self.since(start)
    }

    /// Returns the tokens that were read after an earlier state.
    pub(super) fn since(&self, earlier: Self) -> &'a [Token] {
        &earlier.rest[..earlier.rest.len() - self.rest.len()]
    }

    /// Whether one of the phrases follows anywhere outside parentheses.
    pub(super) fn has(mut self, phrases: &[&str]) -> bool {
        self.until(phrases);
        !self.rest.is_empty()
    }

    pub(super) fn group(&mut self) -> Option<&'a [Token]> {
        let inner = self.rest.first()?.group()?;
        self.advance();
        Some(inner)
    }

    pub(super) fn name(&mut self) -> Result<String> {
        self.advance().and_then(Token::value).ok_or_else(|| expected("a name"))
    }

    /// Reads a column name, and discards the table before it.
    pub(super) fn column_name(&mut self) -> Result<String> {
        let mut name = self.name()?;
        while self.eat_symbol(".") {
            name = self.name()?;
        }
        Ok(name)
    }

    pub(super) fn table_name(&mut self, default_database: &str) -> Result<TableName> {
        self.eat_symbol(".");
        let first = self.name()?;
        if !self.eat_symbol(".") {
            return Ok(TableName { database: default_database.to_owned(), sql: quote(&first), name: first });
        }
        let name = self.name()?;
        Ok(TableName { sql: format!("{}.{}", quote(&first), quote(&name)), database: first, name })
    }

    /// Skips `NOWAIT` or `WAIT seconds`. The source has had its lock, so the replica must wait for its own.
    pub(super) fn skip_wait(&mut self) {
        if self.eat("WAIT") {
            self.eat_symbol("+");
            self.advance();
            if self.eat_symbol(".") {
                self.advance();
            }
        }
        self.eat("NOWAIT");
    }
}
