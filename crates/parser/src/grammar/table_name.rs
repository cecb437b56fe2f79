//! Names of tables and databases in schema statements.

use tidewater_types::{ErrorCode, SqlError, SqlMode};

use crate::ParseError;
use crate::ast::{Ident, ObjectName};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const NAME_CHARS_MAX: usize = 64;

/// The functions whose names are keywords before a parenthesis.
const KEYWORD_FUNCTIONS: &str = "BIT_AND BIT_OR BIT_XOR CAST COUNT CURDATE CURTIME DATE_ADD DATE_SUB EXTRACT \
    GROUP_CONCAT MAX MID MIN NOW POSITION STD STDDEV STDDEV_POP STDDEV_SAMP SUBSTR SUBSTRING SUM SYSDATE TRIM \
    VARIANCE VAR_POP VAR_SAMP";

impl Cursor<'_> {
    /// `[database.]table`, where both are names that can exist.
    pub fn valid_table_name(&mut self) -> Result<ObjectName> {
        self.reject_empty_name(ErrorCode::WrongTableName)?;
        self.require(!self.begins_keyword_call())?;
        let name = self.object_name()?;
        if self.is_lenient {
            return Ok(name);
        }
        check(&name.name, ErrorCode::WrongTableName)?;
        name.schema.iter().try_for_each(|schema| check(schema, ErrorCode::WrongDbName))?;
        Ok(name)
    }

    fn begins_keyword_call(&self) -> bool {
        self.kind_at(1) == Kind::LeftParen
            && (self.peek().end == self.lexeme(self.position + 1).start
                || self.sql_mode.contains(SqlMode::IGNORE_SPACE))
            && KEYWORD_FUNCTIONS.split(' ').any(|name| self.is_word(name))
    }

    /// Reports an empty name with the error for its kind of object, instead of a syntax error.
    pub fn reject_empty_name(&self, incorrect: ErrorCode) -> Result<()> {
        if self.is_empty_name() { Err(rejected(incorrect, &[&""])) } else { Ok(()) }
    }

    /// A name that a database can have.
    pub fn valid_database_name(&mut self) -> Result<Ident> {
        self.reject_empty_name(ErrorCode::WrongDbName)?;
        let name = self.ident()?;
        if !self.is_lenient {
            check(&name, ErrorCode::WrongDbName)?;
        }
        Ok(name)
    }
}

fn check(name: &str, incorrect: ErrorCode) -> Result<()> {
    if name.ends_with(' ') {
        return Err(rejected(incorrect, &[&name]));
    }
    if name.chars().count() > NAME_CHARS_MAX {
        return Err(rejected(ErrorCode::TooLongIdent, &[&name]));
    }
    Ok(())
}

/// An error that MySQL reports during parsing with a code of its own.
pub(super) fn rejected(code: ErrorCode, arguments: &[&dyn std::fmt::Display]) -> ParseError {
    let SqlError { code, message, .. } = SqlError::with(code, arguments);
    ParseError::Program { code, message }
}
