//! Text statements that differ only in their values, recognized without parsing.
//!
//! [`Literals::scan`] selects candidates by the tokens around them. Only the syntax tree shows whether a candidate is a
//! plain value: `ORDER BY 1` and the names of result columns depend on the text. So the text is parsed once with `?`
//! for the candidates, and [`parameter_roles`] reports which of them may stay parameters.
//!
//! Hot path: one pass of the lexer.

mod roles;

use std::ops::Range;

use tidewater_types::SqlMode;

use crate::ast::{Literal, StringLiteral};
use crate::lexer::{Kind, Lexeme, Lexer};
use crate::literal;
use roles::FUNCTIONS;
pub use roles::{ParameterRole, parameter_roles};

/// A decimal with more characters stays in the text, so that all others fit one type.
const DECIMAL_BYTES_MAX: u32 = 18;

/// The first statement of a text, divided into its values and the rest.
#[derive(Debug)]
pub struct Literals<'a> {
    statement: &'a [u8],
    end: usize,
    /// A comment after the first keyword. Applications put the name of the caller or the request there.
    comment: Range<usize>,
    values: Vec<(Range<usize>, Literal)>,
    has_bytes: bool,
}

impl<'a> Literals<'a> {
    /// Returns `None` unless the text starts with a query, INSERT, REPLACE, UPDATE, DELETE, or the plain start or end
    /// of a transaction, without `?`.
    pub fn scan(text: &'a [u8], sql_mode: SqlMode) -> Option<Self> {
        u32::try_from(text.len()).ok()?;
        let (mut lexer, mut lexemes) = (Lexer::new(text, 0, sql_mode), Vec::with_capacity(64));
        lexer.statement(&mut lexemes).ok()?;
        let tokens = Tokens { text, lexemes: &lexemes };
        let first = lexemes.iter().position(|lexeme| lexeme.kind != Kind::LeftParen)?;
        let last = lexemes.iter().rposition(|lexeme| !matches!(lexeme.kind, Kind::End | Kind::Semicolon))?;
        let is_known = tokens.is_word(first, &["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH"])
            || (last == 0 && tokens.is_word(first, &["BEGIN", "COMMIT", "ROLLBACK"]))
            || (last == 1 && tokens.is_word(first, &["START"]) && tokens.is_word(1, &["TRANSACTION"]));
        if !is_known {
            return None;
        }
        let start = lexemes[0].start as usize;
        // A statement that starts inside an executable comment would be lexed differently on its own.
        if text[..start].contains(&b'!') {
            return None;
        }
        let statement = &text[start..lexemes[last].end as usize];
        let gap = lexemes[0].end as usize - start..lexemes[last.min(1)].start as usize - start;
        let is_comment = |gap: &[u8]| gap.len() > 4 && !gap.contains(&b'!');
        let comment = if statement.get(gap.clone()).is_some_and(is_comment) { gap } else { 0..0 };
        let constants = lexemes.iter().filter(|lexeme| lexeme.kind.is_constant()).count();
        // For each open parenthesis, the position of the token before it.
        let (mut values, mut open, mut has_bytes) = (Vec::with_capacity(constants), Vec::new(), false);
        for index in 1..=last {
            let lexeme = lexemes[index];
            match lexeme.kind {
                Kind::Parameter => return None,
                Kind::LeftParen => open.push(index - 1),
                Kind::RightParen => _ = open.pop(),
                // Adjacent strings form one literal.
                Kind::String if lexemes[index + 1].kind == Kind::String => {}
                Kind::Decimal if lexeme.end - lexeme.start > DECIMAL_BYTES_MAX => {}
                Kind::String | Kind::Hex | Kind::Integer | Kind::Decimal | Kind::Float => {
                    let first = index - usize::from(tokens.has_prefix(index));
                    let prefix = (first < index).then(|| lexemes[first].kind);
                    if tokens.is_candidate(first, lexeme.kind, open.last().copied())
                        && let Some(value) = value_of(lexeme, prefix, text, sql_mode)
                    {
                        has_bytes |= is_bytes(&value);
                        let range = lexemes[first].start as usize - start..lexeme.end as usize - start;
                        values.push((range, value));
                    }
                }
                _ => {}
            }
        }
        Some(Self { statement, end: lexer.position(), comment, values, has_bytes })
    }

    /// Returns the statement as it was written.
    pub fn statement(&self) -> &'a [u8] {
        self.statement
    }

    /// Returns the position of the next statement in the text.
    pub fn end(&self) -> usize {
        self.end
    }

    /// Returns the number of values.
    pub fn count(&self) -> usize {
        self.values.len()
    }

    /// Whether the scan found a hexadecimal or `_binary` value.
    pub fn has_bytes(&self) -> bool {
        self.has_bytes
    }

    /// Returns the statement with `?` in place of each value, if that is valid UTF-8.
    pub fn template(&self) -> Option<String> {
        let mut template = Vec::with_capacity(self.statement.len());
        if !self.comment.is_empty() {
            template.extend_from_slice(&self.statement[..self.comment.start]);
            template.push(b' ');
        }
        let mut copied = self.comment.end;
        for (range, _) in &self.values {
            template.extend_from_slice(&self.statement[copied..range.start]);
            template.push(b'?');
            copied = range.end;
        }
        template.extend_from_slice(&self.statement[copied..]);
        String::from_utf8(template).ok()
    }

    /// Keeps the values for which `keep` holds, and treats the others as part of the text. It receives the position
    /// and the text of each value, and whether that is a hexadecimal or `_binary` string. Returns whether all were
    /// kept.
    pub fn retain(&mut self, mut keep: impl FnMut(usize, &[u8], bool) -> bool) -> bool {
        let (count, mut position) = (self.values.len(), 0);
        self.values.retain(|(range, value)| {
            position += 1;
            keep(position - 1, &self.statement[range.clone()], is_bytes(value))
        });
        self.values.len() == count
    }

    /// Returns the values in the order of the text: signed integers, decimals of up to 18 digits, doubles, and plain,
    /// hexadecimal and `_binary` strings.
    pub fn into_values(self) -> impl ExactSizeIterator<Item = Literal> {
        self.values.into_iter().map(|(_, value)| value)
    }
}

struct Tokens<'t> {
    text: &'t [u8],
    lexemes: &'t [Lexeme],
}

impl Tokens<'_> {
    fn is_word(&self, index: usize, words: &[&str]) -> bool {
        let lexeme = self.lexemes[index];
        let source = &self.text[lexeme.start as usize..lexeme.end as usize];
        lexeme.kind == Kind::Word && words.iter().any(|word| source.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// Whether the token before a constant is its sign or `_binary`.
    fn has_prefix(&self, index: usize) -> bool {
        match self.lexemes[index - 1].kind {
            // The digest drops a sign in the same places, so all statements of a template share one.
            Kind::Minus => matches!(self.lexemes[index - 2].kind, Kind::Comma | Kind::LeftParen | Kind::Eq),
            _ => self.is_word(index - 1, &["_binary"]),
        }
    }

    /// Whether `?` can stand for the constant that starts at a position, and may be a value there. `opener` is the
    /// token before the enclosing parenthesis.
    fn is_candidate(&self, start: usize, kind: Kind, opener: Option<usize>) -> bool {
        let is_number = !matches!(kind, Kind::String | Kind::Hex);
        let is_comparison = |kind| {
            matches!(kind, Kind::Eq | Kind::NullSafeEq | Kind::Ne | Kind::Lt | Kind::Le | Kind::Gt | Kind::Ge)
        };
        let opens_values = |opener: usize| {
            let kind = self.lexemes[opener].kind;
            kind == Kind::Comma
                || is_comparison(kind)
                || self.is_word(opener, &["IN", "VALUES", "VALUE", "CAST"])
                || self.is_word(opener, FUNCTIONS)
                || (kind == Kind::LeftParen && opener > 0 && self.is_word(opener - 1, &["IN"]))
        };
        let may_be_inserted = || opener.is_none() && self.is_word(0, &["INSERT", "REPLACE"]);
        match self.lexemes[start - 1].kind {
            Kind::Plus | Kind::Minus | Kind::Star => is_number,
            Kind::Comma if kind == Kind::Integer && start > 2 && self.is_word(start - 3, &["LIMIT"]) => {
                self.lexemes[start].kind == Kind::Integer
            }
            Kind::LeftParen | Kind::Comma => opener.is_some_and(opens_values) || may_be_inserted(),
            Kind::Word => {
                self.is_word(start - 1, &["AND", "BETWEEN", "LIKE", "WHEN", "THEN", "ELSE", "BINARY"])
                    || (kind == Kind::Integer && self.is_word(start - 1, &["LIMIT", "OFFSET", "INTERVAL"]))
                    || (self.is_word(start - 1, &["SELECT"]) && may_be_inserted())
            }
            previous => is_comparison(previous),
        }
    }
}

fn is_bytes(value: &Literal) -> bool {
    matches!(value, Literal::Hex(_) | Literal::String(StringLiteral { charset: Some(_), .. }))
}

fn value_of(lexeme: Lexeme, prefix: Option<Kind>, text: &[u8], sql_mode: SqlMode) -> Option<Literal> {
    let binary = |value| Literal::String(StringLiteral { charset: Some("binary".to_owned()), value });
    match (literal::simple(lexeme, text, sql_mode)?, prefix) {
        (Literal::String(string), Some(Kind::Word)) => Some(binary(string.value)),
        (Literal::Hex(bytes), Some(Kind::Word)) => Some(binary(bytes.value)),
        (_, Some(Kind::Word)) => None,
        (Literal::Int(value), sign) => Some(Literal::Int(if sign.is_some() { -value } else { value })),
        _ if lexeme.kind == Kind::Integer => None,
        (Literal::Double(value), _) if !value.is_finite() => None,
        (value, None) => Some(value),
        (Literal::Double(value), _) if value != 0.0 => Some(Literal::Double(-value)),
        (Literal::Decimal(digits), _) if digits.bytes().any(|digit| digit > b'0') => {
            Some(Literal::Decimal(format!("-{digits}")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParserOptions, fingerprint, parse_one};

    #[test]
    fn only_values_become_parameters() {
        // Brackets mark the values, and braces the operands.
        for marked in [
            "SELECT a + 1, 'x' FROM t WHERE a = [-1] AND b IN (['it''s'], [2.5], NULL) ORDER BY 1 LIMIT {3}, {4}",
            "SELECT (SELECT 1 FROM u WHERE b = 2) FROM t JOIN u ON u.c <> [3] WHERE a BETWEEN [1] AND [2] HAVING a > {0}",
            "SELECT * FROM t WHERE a = {1} + {2} OR b = 'x' 'y' OR c = _latin1'x' OR CAST(d AS CHAR(3)) = {'x'} OR e > -1",
            "DELETE FROM t WHERE a = 18446744073709551615 OR a IN (SELECT b FROM u WHERE c < [7] LIMIT 2) OR b = -'1'",
            "INSERT INTO t VALUES ([1], ROUND(1.5, 0)), ([-0.5], [x'00']) ON DUPLICATE KEY UPDATE n = n + [1]",
            "SELECT a LIKE 'x' FROM t WHERE a LIKE ['x%'] AND b = (SELECT MAX(b) FROM u WHERE c = [-1.5e0])",
            "SELECT (a, b) < (1, 2) FROM t WHERE (a, b) < (['x'], [-2]) AND (a, b + 1) = (3, 4) AND c = ({5} * {6})",
            "UPDATE t SET a = ['x'], b = b - [2], c = c + INTERVAL {1} DAY WHERE NOT d >= [.5] LIMIT 1",
            "SELECT LOWER('a'), EXISTS (SELECT 1 FROM u WHERE a = {1}) AS e FROM t WHERE 1 = 1 LIMIT {1} OFFSET {2}",
            "DELETE FROM t WHERE a IN ([_binary'x'], [_BINARY X'00'], UUID_TO_BIN({'x'}, 1)) OR b = BINARY {'x'}",
            "UPDATE t SET a = CASE WHEN b = {1} THEN {'x'} ELSE a END, c = JSON_SET(c, '$.a', {1}, '$.b', CAST({'1'} AS JSON))",
            "SELECT * FROM t WHERE (a, b) IN (([1], ['x']), ([-2], NULL)) AND (a, b + 1) IN ((3, 4), (5, 6))",
            "INSERT INTO t SELECT [1], ['x'] AS b, c FROM u WHERE NOT EXISTS (SELECT 1 FROM t WHERE a = [1])",
            "INSERT INTO t SELECT 1, 'x', MAX(c) FROM u WHERE a = [2] GROUP BY 1, 2",
            "UPDATE t SET a = IF(b = {1}, {2}, a), c = (SELECT MAX(c) FROM u WHERE d = {3})",
            "SELECT a FROM t WHERE (SELECT COUNT(*) FROM u WHERE b = [1]) > 2 ORDER BY FIELD(a, {3}, {4}), 1",
            "SELECT FIELD(a, 3, 4) FROM t WHERE a > ALL (SELECT b FROM u WHERE c = [1]) ORDER BY FIELD(a, 3, 4)",
        ] {
            let (sql, mode) = (marked.replace(['[', ']', '{', '}'], ""), SqlMode::default());
            for (role, kept, restored) in
                [(ParameterRole::Operand, "[]{}", ""), (ParameterRole::Value, "[]", "{}")]
            {
                let mut literals = Literals::scan(sql.as_bytes(), mode).unwrap();
                let parsed = parse_one(&literals.template().unwrap(), &ParserOptions::default()).unwrap();
                let roles = parameter_roles(&parsed.statement, parsed.parameters);
                literals.retain(|position, _, _| [role, ParameterRole::Value].contains(&roles[position]));
                let marked = marked.replace(|mark| restored.contains(mark), "");
                let parts: Vec<_> = marked.split(|mark| kept.contains(mark)).step_by(2).collect();
                let template = literals.template().unwrap();
                assert_eq!(template, parts.join("?"));
                assert_eq!(fingerprint(&template, mode), fingerprint(&sql, mode), "{sql}");
            }
        }
    }

    #[test]
    fn a_template_has_no_leading_comment_and_no_invalid_text() {
        let template = |text: &[u8]| Literals::scan(text, SqlMode::default()).unwrap().template();
        assert_eq!(template(b"SELECT /* id 7 */ a /* b */ + c").unwrap(), "SELECT a /* b */ + c");
        assert_eq!(template(b"SELECT /*! DISTINCT */ a").unwrap(), "SELECT /*! DISTINCT */ a");
        assert_eq!(template(b"SELECT /*+ HASH_AGG() */ a").unwrap(), "SELECT /*+ HASH_AGG() */ a");
        assert_eq!(template(b"INSERT t VALUES (_binary'\xff')").unwrap(), "INSERT t VALUES (?)");
        assert_eq!(template(b"SELECT '\xff'"), None);
    }

    #[test]
    fn the_scan_covers_one_statement_that_reads_or_writes_rows() {
        let scan = |text: &'static [u8]| Literals::scan(text, SqlMode::default());
        let first = scan(b"/* a */ DELETE FROM t WHERE a = ';'; SELECT 1").unwrap();
        assert_eq!((first.statement(), first.end()), (&b"DELETE FROM t WHERE a = ';'"[..], 36));
        for text in
            [&b""[..], b";", b"(", b"SET a = 1", b"/*! SELECT /*! ? */ 1 */", b"SELECT ?", b"SELECT '"]
        {
            assert!(scan(text).is_none());
        }
    }
}
