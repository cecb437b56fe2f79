//! A 64-bit hash of a statement without its constants.
//!
//! This runs for every statement, so it reads the parser's lexemes and does not allocate. Statements with the same
//! fingerprint have the same [digest](crate::normalize), barring a hash collision. The converse does not always
//! hold: `SELECT 1, 2` and `SELECT 1, 2, 3` differ here. SQL nodes exchange fingerprints, so the hash has no seed.

use tidewater_types::SqlMode;

use crate::cursor::Cursor;
use crate::digest::is_value;
use crate::lexer::{self, Kind};

// These must differ from the values of `Kind`, which stand for operators.
const CONSTANT: u64 = 0x100;
const ROW_OF_ONE: u64 = 0x101;
const ROW_OF_MANY: u64 = 0x102;
const MORE_ROWS: u64 = 0x103;

/// Returns the fingerprint of the first statement of a text, which is never 0.
///
/// [`ParsedCommand`](crate::ParsedCommand) carries the same value without a second pass over the text.
pub fn fingerprint(sql: &str, sql_mode: SqlMode) -> u64 {
    let lexemes = lexer::readable_prefix(sql, sql_mode);
    Cursor::new(sql.as_bytes(), &lexemes, sql_mode).fingerprint()
}

impl Cursor<'_> {
    /// Hashes the lexemes up to the first semicolon.
    pub fn fingerprint(&self) -> u64 {
        let mut hash = Hash(0x243f_6a88_85a3_08d3);
        let mut index = 0;
        loop {
            let lexeme = self.lexeme(index);
            if let Some(end) = self.constant_end(index) {
                hash.add(CONSTANT);
                index = end;
            } else if let Some((row, end)) = self.constant_row(index) {
                hash.add(row);
                index = end;
                while self.lexeme(index).kind == Kind::Comma
                    && let Some((next, next_end)) = self.constant_row(index + 1)
                    && next == row
                {
                    index = next_end;
                }
                if index > end {
                    hash.add(MORE_ROWS);
                }
            } else {
                let source = self.source(lexeme);
                match lexeme.kind {
                    Kind::End | Kind::Semicolon => return hash.0.max(1),
                    Kind::Hint => {}
                    Kind::QuotedName => hash.add_word(&source[1..source.len() - 1]),
                    // `<>` and `!=` have different digests.
                    Kind::Word | Kind::UserVariable | Kind::SystemVariable | Kind::Ne => {
                        hash.add_word(source)
                    }
                    operator => hash.add(operator as u64),
                }
                index += 1;
            }
        }
    }

    /// Returns the index after the constant that starts at `index`, if one does.
    #[inline]
    fn constant_end(&self, index: usize) -> Option<usize> {
        let lexeme = self.lexeme(index);
        let next = self.lexeme(index + 1).kind;
        let length = match lexeme.kind {
            Kind::Word if self.source(lexeme).eq_ignore_ascii_case(b"NULL") => {
                is_value(self, index).then_some(1)
            }
            Kind::Word if matches!(next, Kind::String | Kind::Hex | Kind::Bit) => {
                self.at(index).compound_literal()
            }
            Kind::Minus | Kind::Plus
                if index > 0 && matches!(next, Kind::Integer | Kind::Decimal | Kind::Float) =>
            {
                matches!(self.lexeme(index - 1).kind, Kind::Comma | Kind::LeftParen | Kind::Eq).then_some(2)
            }
            Kind::String => {
                Some(self.lexemes[index..].iter().take_while(|part| part.kind == Kind::String).count())
            }
            kind => kind.is_constant().then_some(1),
        };
        Some(index + length?)
    }

    /// Recognizes `(constant, ...)` and returns its symbol and the index after it.
    #[inline]
    fn constant_row(&self, open: usize) -> Option<(u64, usize)> {
        if self.lexeme(open).kind != Kind::LeftParen {
            return None;
        }
        let mut end = self.constant_end(open + 1)?;
        let mut row = if open > 0 && self.at(open - 1).is_word("IN") { ROW_OF_MANY } else { ROW_OF_ONE };
        while self.lexeme(end).kind == Kind::Comma {
            (row, end) = (ROW_OF_MANY, self.constant_end(end + 1)?);
        }
        (self.lexeme(end).kind == Kind::RightParen).then_some((row, end + 1))
    }
}

struct Hash(u64);

impl Hash {
    fn add(&mut self, value: u64) {
        let product = u128::from(self.0 ^ value) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn add_word(&mut self, word: &[u8]) {
        // The eighth byte holds the length, which separates words from each other and from operators.
        let length = (word.len() as u64 | 0x80) << 56;
        for part in word.chunks(7) {
            self.add(
                length | part.iter().fold(0, |all, byte| all << 8 | u64::from(byte.to_ascii_lowercase())),
            );
        }
    }
}
