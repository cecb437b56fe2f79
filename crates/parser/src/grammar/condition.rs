//! Conditions: their names and values, SIGNAL, RESIGNAL and GET DIAGNOSTICS.

use tidewater_types::ErrorCode;

use crate::ast::{Condition, Expr, GetDiagnostics, Literal, Signal, Statement, StringLiteral, Target};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;
use crate::program_scope::{Meaning, refuse};

/// What is known of a condition. SIGNAL sets all but the first.
const ITEMS: &[&str] = &[
    "RETURNED_SQLSTATE",
    "MESSAGE_TEXT",
    "MYSQL_ERRNO",
    "CLASS_ORIGIN",
    "SUBCLASS_ORIGIN",
    "CONSTRAINT_CATALOG",
    "CONSTRAINT_SCHEMA",
    "CONSTRAINT_NAME",
    "CATALOG_NAME",
    "SCHEMA_NAME",
    "TABLE_NAME",
    "COLUMN_NAME",
    "CURSOR_NAME",
];

impl Cursor<'_> {
    pub(super) fn condition(&mut self) -> Result<Condition> {
        if self.eat_word("SQLSTATE") {
            self.eat_word("VALUE");
            let text = self.string()?;
            let is_valid = !text.starts_with("00")
                && text.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
            match text.as_bytes().try_into() {
                Ok(state) if is_valid => Ok(Condition::State(state)),
                _ => refuse(ErrorCode::SpBadSqlstate, &[&text]),
            }
        } else if self.is(Kind::Integer) {
            match self.unsigned()? {
                code @ 1..=65_535 => Ok(Condition::Code(code as u16)),
                code => refuse(ErrorCode::WrongPartitionValue, &[&"CONDITION", &code]),
            }
        } else if self.eat_words(&["NOT", "FOUND"]) {
            Ok(Condition::NotFound)
        } else if self.eat_word("SQLEXCEPTION") {
            Ok(Condition::Exception)
        } else if self.eat_word("SQLWARNING") {
            Ok(Condition::Warning)
        } else {
            let name = self.ident()?;
            let found =
                self.meaning(
                    &name,
                    |meaning| if let Meaning::Condition(found) = meaning { Some(found) } else { None },
                );
            found.map_or_else(|| refuse(ErrorCode::SpCondMismatch, &[&name.0]), Ok)
        }
    }

    pub(super) fn signal(&mut self, verb: &str) -> Result<Statement> {
        let mut signal = Signal { again: verb == "RESIGNAL", state: None, items: Vec::new() };
        if !(signal.again && (self.at_end() || self.is_word("SET"))) {
            self.require(self.is_word("SQLSTATE") || self.is_ident())?;
            let Condition::State(state) = self.condition()? else {
                return refuse(ErrorCode::SignalBadConditionType, &[]);
            };
            signal.state = Some(state);
        }
        if self.eat_word("SET") {
            self.comma_separated(|cursor| {
                let name = cursor.expect_one_of(&ITEMS[1..])?;
                if signal.items.iter().any(|(known, _)| *known == name) {
                    return refuse(ErrorCode::DupSignalSet, &[&name]);
                }
                cursor.expect(Kind::Eq)?;
                signal.items.push((name, cursor.simple_value()?));
                Ok(())
            })?;
        }
        Ok(Statement::Signal(signal))
    }

    /// A literal or a variable.
    fn simple_value(&mut self) -> Result<Expr> {
        let start = self.at(self.position);
        let value = self.expr()?;
        let is_simple = value.children().is_empty()
            && value.query().is_none()
            && !matches!(value, Expr::Function(_) | Expr::Aggregate(_));
        start.require(is_simple && !matches!(start.word_of(start.peek()), "(" | "-" | "+"))?;
        Ok(value)
    }

    pub(super) fn get_diagnostics(&mut self) -> Result<Statement> {
        let stacked = self.eat_one_of(&["CURRENT", "STACKED"]) == Some("STACKED");
        self.expect_word("DIAGNOSTICS")?;
        let condition = match self.eat_word("CONDITION") {
            false => None,
            true if self.is(Kind::Integer) => Some(Expr::Literal(Literal::Int(self.unsigned32()?.into()))),
            true if self.eat_word("NULL") => Some(Expr::Literal(Literal::Null)),
            true if self.is(Kind::String) => {
                Some(Expr::Literal(Literal::String(StringLiteral::new(self.string()?.as_str()))))
            }
            true => Some(match self.target()? {
                Target::User(name) => Expr::UserVariable(name),
                Target::Variable(number) => Expr::Parameter(number),
            }),
        };
        let items = self.comma_separated(|cursor| {
            let target = cursor.target()?;
            cursor.expect(Kind::Eq)?;
            Ok((
                target,
                cursor.expect_one_of(if condition.is_some() { ITEMS } else { &["NUMBER", "ROW_COUNT"] })?,
            ))
        })?;
        Ok(Statement::GetDiagnostics(GetDiagnostics { stacked, condition, items }))
    }
}
