//! Text statements that differ only in their values, recognized without parsing.
//!
//! [`Literals::scan`] selects candidates by the tokens around them. Only the syntax tree shows whether a candidate is a
//! plain value: `ORDER BY 1` and the names of result columns depend on the text. So the text is parsed once with `?`
//! for the candidates, and [`value_parameters`] reports which of them may stay parameters.
//!
//! Hot path: one pass of the lexer.

use std::ops::Range;

use tidewater_types::{SqlMode, deeper};

use crate::ast::{
    BinaryOp, Expr, InsertSource, JoinConstraint, Literal, Query, QueryBody, Statement, TableRef, UnaryOp,
};
use crate::lexer::{Kind, Lexeme, Lexer};
use crate::literal;

/// A decimal with more characters stays in the text, so that all others fit one type.
const DECIMAL_BYTES_MAX: u32 = 18;

/// The first statement of a text, divided into its values and the rest.
#[derive(Debug)]
pub struct Literals<'a> {
    statement: &'a str,
    end: usize,
    values: Vec<(Range<usize>, Literal)>,
}

impl<'a> Literals<'a> {
    /// Returns `None` unless the text starts with a query, INSERT, REPLACE, UPDATE, DELETE, or the plain start or end
    /// of a transaction, in UTF-8 without `?`.
    pub fn scan(text: &'a [u8], sql_mode: SqlMode) -> Option<Self> {
        u32::try_from(text.len()).ok()?;
        let (mut lexer, mut lexemes) = (Lexer::new(text, 0, sql_mode), Vec::with_capacity(64));
        lexer.statement(&mut lexemes).ok()?;
        let is_word = |lexeme: Lexeme, words: &[&str]| {
            let source = &text[lexeme.start as usize..lexeme.end as usize];
            lexeme.kind == Kind::Word && words.iter().any(|word| source.eq_ignore_ascii_case(word.as_bytes()))
        };
        let first = *lexemes.iter().find(|lexeme| lexeme.kind != Kind::LeftParen)?;
        let last = lexemes.iter().rposition(|lexeme| !matches!(lexeme.kind, Kind::End | Kind::Semicolon))?;
        let is_known = is_word(first, &["SELECT", "INSERT", "UPDATE", "DELETE", "REPLACE", "WITH"])
            || (last == 0 && is_word(first, &["BEGIN", "COMMIT", "ROLLBACK"]))
            || (last == 1 && is_word(first, &["START"]) && is_word(lexemes[1], &["TRANSACTION"]));
        if !is_known {
            return None;
        }
        let start = lexemes[0].start as usize;
        // A statement that starts inside an executable comment would be lexed differently on its own.
        if text[..start].contains(&b'!') {
            return None;
        }
        let statement = std::str::from_utf8(&text[start..lexemes[last].end as usize]).ok()?;
        // For each open parenthesis, whether it encloses a list of values.
        let constants = lexemes.iter().filter(|lexeme| lexeme.kind.is_constant()).count();
        let (mut values, mut lists) = (Vec::with_capacity(constants), Vec::new());
        for index in 1..=last {
            let (lexeme, previous) = (lexemes[index], lexemes[index - 1]);
            match lexeme.kind {
                Kind::Parameter => return None,
                Kind::LeftParen => lists.push(
                    matches!(
                        previous.kind,
                        Kind::Comma | Kind::Eq | Kind::Lt | Kind::Le | Kind::Gt | Kind::Ge
                    ) || is_word(previous, &["IN", "VALUES", "VALUE"]),
                ),
                Kind::RightParen => _ = lists.pop(),
                // Adjacent strings form one literal.
                Kind::String if lexemes[index + 1].kind == Kind::String => {}
                Kind::Decimal if lexeme.end - lexeme.start > DECIMAL_BYTES_MAX => {}
                Kind::String | Kind::Integer | Kind::Decimal | Kind::Float => {
                    // The digest drops a sign in the same places, so all statements of a template share one.
                    let is_negative = previous.kind == Kind::Minus
                        && matches!(lexemes[index - 2].kind, Kind::Comma | Kind::LeftParen | Kind::Eq);
                    let first = index - usize::from(is_negative);
                    let is_candidate = match lexemes[first - 1].kind {
                        Kind::Eq
                        | Kind::NullSafeEq
                        | Kind::Ne
                        | Kind::Lt
                        | Kind::Le
                        | Kind::Gt
                        | Kind::Ge => true,
                        Kind::Plus | Kind::Minus => lexeme.kind != Kind::String,
                        Kind::LeftParen | Kind::Comma => lists.last() == Some(&true),
                        _ => is_word(previous, &["BETWEEN", "AND", "LIKE"]),
                    };
                    if is_candidate && let Some(value) = value_of(lexeme, is_negative, text, sql_mode) {
                        values.push((
                            lexemes[first].start as usize - start..lexeme.end as usize - start,
                            value,
                        ));
                    }
                }
                _ => {}
            }
        }
        Some(Self { statement, end: lexer.position(), values })
    }

    /// Returns the statement as it was written.
    pub fn statement(&self) -> &'a str {
        self.statement
    }

    /// Returns the position of the next statement in the text.
    pub fn end(&self) -> usize {
        self.end
    }

    /// Returns the statement with `?` in place of each value.
    pub fn template(&self) -> String {
        let (mut template, mut copied) = (String::with_capacity(self.statement.len()), 0);
        for (range, _) in &self.values {
            template.push_str(&self.statement[copied..range.start]);
            template.push('?');
            copied = range.end;
        }
        template + &self.statement[copied..]
    }

    /// Keeps the values whose flag is set, and treats the others as part of the text.
    pub fn retain(&mut self, is_value: &[bool]) {
        let mut flags = is_value.iter();
        self.values.retain(|_| flags.next() == Some(&true));
    }

    /// Returns the values in the order of the text: signed integers, decimals of up to 18 digits, doubles and
    /// plain strings.
    pub fn into_values(self) -> impl ExactSizeIterator<Item = Literal> {
        self.values.into_iter().map(|(_, value)| value)
    }
}

fn value_of(lexeme: Lexeme, is_negative: bool, text: &[u8], sql_mode: SqlMode) -> Option<Literal> {
    match literal::simple(lexeme, text, sql_mode)? {
        Literal::Int(value) => Some(Literal::Int(if is_negative { -value } else { value })),
        _ if lexeme.kind == Kind::Integer => None,
        Literal::Double(value) if !value.is_finite() => None,
        value if !is_negative => Some(value),
        Literal::Double(value) if value != 0.0 => Some(Literal::Double(-value)),
        Literal::Decimal(digits) if digits.bytes().any(|digit| digit > b'0') => {
            Some(Literal::Decimal(format!("-{digits}")))
        }
        _ => None,
    }
}

/// Returns for each of the `count` parameters whether it is a plain value: one that WHERE or ON compares with a column,
/// that is stored in a column, or that an assignment adds to or subtracts from a column.
pub fn value_parameters(statement: &Statement, count: usize) -> Vec<bool> {
    let mut found = Values(vec![false; count]);
    match statement {
        Statement::Query(query) => found.query(query),
        Statement::Insert(insert) => {
            match &insert.source {
                InsertSource::Values(rows) => rows.iter().flatten().for_each(|value| found.value(value)),
                InsertSource::Query(query) => found.query(query),
            }
            insert.on_duplicate.iter().for_each(|assignment| found.assigned(&assignment.value));
        }
        Statement::Update(update) => {
            found.rows(&update.tables, update.selection.as_ref());
            update.assignments.iter().for_each(|assignment| found.assigned(&assignment.value));
        }
        Statement::Delete(delete) => found.rows(&delete.from, delete.selection.as_ref()),
        _ => {}
    }
    found.0
}

struct Values(Vec<bool>);

impl Values {
    fn value(&mut self, expr: &Expr) {
        if let Expr::Parameter(index) = expr
            && let Some(is_value) = self.0.get_mut(*index)
        {
            *is_value = true;
        }
    }

    fn assigned(&mut self, expr: &Expr) {
        match expr {
            Expr::Binary { left, op: BinaryOp::Plus | BinaryOp::Minus, right } if is_column(left) => {
                self.value(right)
            }
            _ => self.value(expr),
        }
    }

    fn query(&mut self, query: &Query) {
        query.with.iter().flat_map(|with| &with.tables).for_each(|table| deeper(|| self.query(&table.query)));
        self.body(&query.body);
    }

    fn body(&mut self, body: &QueryBody) {
        deeper(|| match body {
            QueryBody::Select(select) => self.rows(&select.from, select.selection.as_ref()),
            QueryBody::Query(query) => self.query(query),
            QueryBody::SetOperation(operation) => {
                self.body(&operation.first);
                operation.rest.iter().for_each(|operand| self.body(&operand.body));
            }
            QueryBody::Values(_) | QueryBody::Table(_) => {}
        });
    }

    fn rows(&mut self, tables: &[TableRef], condition: Option<&Expr>) {
        tables.iter().for_each(|table| self.table(table));
        condition.into_iter().for_each(|condition| self.condition(condition));
    }

    fn table(&mut self, table: &TableRef) {
        deeper(|| match table {
            TableRef::Derived(derived) => self.query(&derived.query),
            TableRef::Join(join) => {
                self.table(&join.left);
                self.table(&join.right);
                if let Some(JoinConstraint::On(condition)) = &join.constraint {
                    self.condition(condition);
                }
            }
            TableRef::Table(_) | TableRef::Json(_) => {}
        });
    }

    fn condition(&mut self, condition: &Expr) {
        deeper(|| match condition {
            Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right } => {
                self.condition(left);
                self.condition(right);
            }
            Expr::Unary { op: UnaryOp::Not, expr } => self.condition(expr),
            Expr::Binary { left, op, right } if op.is_comparison() && is_column(left) => match &**right {
                Expr::Subquery(query) => self.query(query),
                value => self.value(value),
            },
            Expr::Binary { left, op, right } if op.is_comparison() => {
                if let (Expr::Row(columns), Expr::Row(values)) = (&**left, &**right)
                    && columns.iter().all(is_column)
                {
                    values.iter().for_each(|value| self.value(value));
                }
            }
            Expr::Like { expr, pattern, .. } if is_column(expr) => self.value(pattern),
            Expr::Between { expr, low, high, .. } if is_column(expr) => {
                self.value(low);
                self.value(high);
            }
            Expr::InList { expr, list, .. } if is_column(expr) => {
                list.iter().for_each(|item| self.value(item))
            }
            Expr::Exists(query) | Expr::InSubquery { query, .. } => self.query(query),
            _ => {}
        });
    }
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Column(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ParserOptions, fingerprint, parse_one};

    #[test]
    fn only_plain_values_become_parameters() {
        // Brackets mark the values.
        for marked in [
            "SELECT a + 1, 'x' FROM t WHERE a = [-1] AND b IN (['it''s'], [2.5], NULL) ORDER BY 1 LIMIT 3, 4",
            "SELECT (SELECT 1 FROM u WHERE b = 2) FROM t JOIN u ON u.c <> [3] WHERE a BETWEEN [1] AND [2] HAVING a > 0",
            "SELECT * FROM t WHERE a = 1 + 2 OR b = 'x' 'y' OR c = _latin1'x' OR CAST(d AS CHAR(3)) = 'x' OR e > -1",
            "DELETE FROM t WHERE a = 18446744073709551615 OR a IN (SELECT b FROM u WHERE c < [7]) OR b = -'1'",
            "INSERT INTO t VALUES ([1], ROUND(1.5, 0)), ([-0.5], x'00') ON DUPLICATE KEY UPDATE n = n + [1]",
            "SELECT a LIKE 'x' FROM t WHERE a LIKE ['x%'] AND b = (SELECT MAX(b) FROM u WHERE c = [-1.5e0])",
            "SELECT (a, b) < (1, 2) FROM t WHERE (a, b) < (['x'], [-2]) AND (a, b + 1) = (3, 4) AND c = (5 * 6)",
            "UPDATE t SET a = ['x'], b = b - [2], c = c + INTERVAL 1 DAY WHERE NOT d >= [.5]",
        ] {
            let (sql, mode) = (marked.replace(['[', ']'], ""), SqlMode::default());
            let mut literals = Literals::scan(sql.as_bytes(), mode).unwrap();
            let parsed = parse_one(&literals.template(), &ParserOptions::default()).unwrap();
            literals.retain(&value_parameters(&parsed.statement, parsed.parameters));
            assert_eq!(
                literals.template(),
                marked.split(['[', ']']).step_by(2).collect::<Vec<_>>().join("?")
            );
            assert_eq!(fingerprint(&literals.template(), mode), fingerprint(&sql, mode), "{sql}");
        }
    }

    #[test]
    fn the_scan_covers_one_statement_that_reads_or_writes_rows() {
        let scan = |text: &'static [u8]| Literals::scan(text, SqlMode::default());
        let first = scan(b"/* a */ DELETE FROM t WHERE a = ';'; SELECT 1").unwrap();
        assert_eq!((first.statement(), first.end()), ("DELETE FROM t WHERE a = ';'", 36));
        for text in [
            &b""[..],
            b";",
            b"(",
            b"SET a = 1",
            b"/*! SELECT /*! ? */ 1 */",
            b"SELECT ?",
            b"SELECT '",
            b"SELECT '\xff'",
        ] {
            assert!(scan(text).is_none());
        }
    }
}
