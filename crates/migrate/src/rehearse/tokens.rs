//! Splits a statement into tokens as one particular server does, and removes its comments.
//!
//! The parser's lexer does not serve here: it resolves versioned comments for Tidewater only, and the statements of
//! most interest are those that Tidewater cannot read. Text that servers might split in different ways is rejected.

use std::ops::Range;

use tidewater_binlog_client::internal::is_word_part;
use tidewater_types::SqlMode;

/// What decides how a server splits text.
#[derive(Clone, Copy, Default)]
pub(super) struct Dialect {
    /// As in versioned comments, such as 80400.
    pub version: u32,
    pub is_mariadb: bool,
    pub mode: SqlMode,
    pub encoding: Encoding,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Encoding {
    #[default]
    Utf8,
    /// A byte above 127 can be white space, so it is accepted only between quotes.
    Latin1,
    /// The second byte of a character can look like a quote or backslash, so only ASCII is accepted.
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    QuotedName,
    String,
    Number,
    UserVariable,
    SystemVariable,
    Symbol,
    Hint,
    Space,
    /// Also the delimiters of a versioned comment that the server executes.
    Comment,
}

pub(super) struct Token {
    pub kind: Kind,
    /// In lower case, without quotes or `@`. Empty for a string.
    pub text: String,
    pub range: Range<usize>,
    /// The number of parentheses around it.
    pub depth: usize,
}

/// A statement without comments, and its tokens without spaces and hints.
pub(super) struct Text {
    pub sql: Vec<u8>,
    pub tokens: Vec<Token>,
}

impl Text {
    /// Returns `None` if the text is malformed or ambiguous.
    pub(super) fn read(statement: &[u8], dialect: Dialect) -> Option<Self> {
        if dialect.encoding == Encoding::Other && !statement.is_ascii() {
            return None;
        }
        let (mut lexer, mut sql) = (Lexer::new(statement, dialect), Vec::new());
        while !lexer.is_finished() {
            let (kind, range) = lexer.next_token()?;
            sql.extend_from_slice(if kind == Kind::Comment { b" " } else { &statement[range] });
        }
        // The tokens are those of the text that is sent. Removing a comment can form another, as in `--/**/`.
        let sql = sql.trim_ascii().to_vec();
        let (mut lexer, mut tokens, mut depth) = (Lexer::new(&sql, dialect), Vec::<Token>::new(), 0usize);
        while !lexer.is_finished() {
            let (kind, range) = lexer.next_token()?;
            let text = match kind {
                Kind::Comment => return None,
                Kind::Space | Kind::Hint => continue,
                Kind::String => String::new(),
                _ => unquote(&sql[range.clone()]).to_lowercase(),
            };
            let mut token = Token { kind, text, range, depth };
            if token.is("(") {
                // In `shop.1e0(`, the number is the name of a function.
                if tokens.last().is_some_and(|last| last.kind == Kind::Number) {
                    return None;
                }
                depth += 1;
            } else if token.is(")") {
                depth = depth.checked_sub(1)?;
                token.depth = depth;
            }
            tokens.push(token);
        }
        Some(Self { sql, tokens })
    }

    /// Whether these keywords and symbols start at a token.
    pub(super) fn has_at(&self, index: usize, words: &[&str]) -> bool {
        words
            .iter()
            .zip(index..)
            .all(|(word, index)| self.tokens.get(index).is_some_and(|token| token.is(word)))
    }

    /// Returns the first token of each occurrence of a sequence of keywords and symbols.
    pub(super) fn find<'a>(&'a self, words: &'a [&str]) -> impl Iterator<Item = &'a Token> {
        self.tokens.iter().enumerate().filter(|(index, _)| self.has_at(*index, words)).map(|(_, token)| token)
    }

    pub(super) fn has(&self, words: &[&str]) -> bool {
        self.find(words).next().is_some()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().filter(|token| token.is_name()).map(|token| token.text.as_str())
    }

    /// Returns the names that precede a parenthesis. Quotes do not keep a name from meaning a built-in function.
    pub(super) fn calls(&self) -> impl Iterator<Item = &Token> {
        self.tokens.windows(2).filter(|pair| pair[0].is_name() && pair[1].is("(")).map(|pair| &pair[0])
    }

    pub(super) fn calls_any(&self, names: &[&str]) -> bool {
        self.calls().any(|call| names.contains(&call.text.as_str()))
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().filter(|token| token.kind == Kind::UserVariable).map(|token| token.text.as_str())
    }

    pub(super) fn with_insertion(&self, offset: usize, insertion: &str) -> Vec<u8> {
        [&self.sql[..offset], b" ", insertion.as_bytes(), b" ", &self.sql[offset..]].concat()
    }
}

impl Token {
    pub(super) fn is(&self, word: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.text == word
    }

    pub(super) fn is_any(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.is(word))
    }

    pub(super) fn is_name(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::QuotedName)
    }
}

pub(super) struct Lexer<'a> {
    text: &'a [u8],
    position: usize,
    dialect: Dialect,
    is_in_versioned_comment: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(text: &'a [u8], dialect: Dialect) -> Self {
        Self { text, position: 0, dialect, is_in_versioned_comment: false }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.position == self.text.len() && !self.is_in_versioned_comment
    }

    /// Returns `None` if the text is malformed or ambiguous.
    pub(super) fn next_token(&mut self) -> Option<(Kind, Range<usize>)> {
        let (start, rest) = (self.position, &self.text[self.position..]);
        let line = || rest.iter().take_while(|byte| **byte != b'\n').count();
        let (kind, length) = match rest {
            [b' ' | b'\t'..=b'\r', ..] => (Kind::Space, 1),
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ' | 0x7f, ..] => (Kind::Comment, line()),
            [b'/', b'*', ..] => self.comment(rest)?,
            [b'*', b'/', ..] if self.is_in_versioned_comment => {
                self.is_in_versioned_comment = false;
                (Kind::Comment, 2)
            }
            [b'\'' | b'"' | b'`', ..] => self.quoted(rest)?,
            [b'@', b'\'' | b'"' | b'`', ..] => (Kind::UserVariable, 1 + self.quoted(&rest[1..])?.1),
            [b'@', b'@', name @ ..] => (Kind::SystemVariable, 2 + self.name(name, b".")?),
            [b'@', name @ ..] => (Kind::UserVariable, 1 + self.name(name, b".")?),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number(rest)?,
            [first, ..] if is_word_part(*first) => (Kind::Word, self.name(rest, b"")?),
            [b':', b'=', ..] => (Kind::Symbol, 2),
            [first, ..] if b"!%&()*+,-./:;<=>?^{|}~".contains(first) => (Kind::Symbol, 1),
            _ => return None,
        };
        self.position += length;
        Some((kind, start..self.position))
    }

    fn comment(&mut self, rest: &[u8]) -> Option<(Kind, usize)> {
        let Dialect { version, is_mariadb, .. } = self.dialect;
        let opener = match rest {
            [_, _, b'!', ..] => Some(3),
            [_, _, b'M', b'!', ..] if is_mariadb => Some(4),
            _ => None,
        };
        if let Some(opener) = opener.filter(|_| !self.is_in_versioned_comment) {
            let digits = Some(count_digits(&rest[opener..]).min(6)).filter(|count| *count >= 5).unwrap_or(0);
            let required =
                rest[opener..][..digits].iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'));
            let is_for_mysql_only = opener == 3 && (50_700..100_000).contains(&required);
            if required <= version && !(is_mariadb && is_for_mysql_only) {
                self.is_in_versioned_comment = true;
                return Some((Kind::Comment, opener + digits));
            }
        }
        let content = &rest[2..2 + rest[2..].windows(2).position(|pair| pair == b"*/")?];
        Some((if is_plain_hint(content) { Kind::Hint } else { Kind::Comment }, content.len() + 4))
    }

    fn quoted(&self, rest: &[u8]) -> Option<(Kind, usize)> {
        let (quote, mode) = (rest[0], self.dialect.mode);
        let is_name = quote == b'`' || (quote == b'"' && mode.contains(SqlMode::ANSI_QUOTES));
        let has_escapes = !is_name && !mode.contains(SqlMode::NO_BACKSLASH_ESCAPES);
        let mut length = 1;
        loop {
            match *rest.get(length)? {
                b'\\' if has_escapes => length += 2,
                byte if byte != quote => length += 1,
                _ if rest.get(length + 1) == Some(&quote) => length += 2,
                _ if !is_name => return Some((Kind::String, length + 1)),
                _ => return self.is_valid_name(&rest[..length]).then_some((Kind::QuotedName, length + 1)),
            }
        }
    }

    fn name(&self, rest: &[u8], extra: &[u8]) -> Option<usize> {
        let length = rest.iter().take_while(|byte| is_word_part(**byte) || extra.contains(byte)).count();
        self.is_valid_name(&rest[..length]).then_some(length)
    }

    /// Names are compared with those of the source's objects, which are in UTF-8.
    fn is_valid_name(&self, name: &[u8]) -> bool {
        name.is_ascii() || (self.dialect.encoding == Encoding::Utf8 && str::from_utf8(name).is_ok())
    }

    fn number(&self, rest: &[u8]) -> Option<(Kind, usize)> {
        let integer = count_digits(rest);
        let mut length = integer;
        if rest.get(length) == Some(&b'.') {
            length += 1 + count_digits(&rest[length + 1..]);
        }
        if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] = &rest[length..]
        {
            length += 2 + count_digits(&rest[length + 2..]);
        }
        match rest.get(length).is_some_and(|byte| is_word_part(*byte)) {
            false => Some((Kind::Number, length)),
            true if length == integer => Some((Kind::Word, self.name(rest, b"")?)),
            // `1.5into` is a number and a keyword, but `t.5into` is a column.
            true => None,
        }
    }
}

/// Whether a comment is an optimizer hint that ends where a comment would, and does not lift a limit of the session.
fn is_plain_hint(content: &[u8]) -> bool {
    let Some(hint) = content.strip_prefix(b"+") else { return false };
    let lower = String::from_utf8_lossy(hint).to_lowercase();
    hint.iter().all(|byte| byte.is_ascii_alphanumeric() || b" \t\r\n_$@(),.=`".contains(byte))
        && lower.matches('`').count().is_multiple_of(2)
        && !["max_execution_time", "max_statement_time", "lock_wait_timeout"]
            .iter()
            .any(|it| lower.contains(it))
}

/// Returns a name or variable without its quotes and `@`.
pub(super) fn unquote(token: &[u8]) -> String {
    let text = String::from_utf8_lossy(token);
    let text = text.trim_start_matches('@');
    for quote in ["`", "\"", "'"] {
        if let Some(name) = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return name.replace(&quote.repeat(2), quote);
        }
    }
    text.to_owned()
}

fn count_digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}
