//! `IMPORT INTO` and `SHOW IMPORT`.

use crate::ast::{Import, LoadTarget, ShowImport};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    /// Parses `IMPORT INTO`, if it begins here.
    pub fn import_command(&mut self) -> Result<Option<Box<Import>>> {
        if !self.eat_words(&["IMPORT", "INTO"]) {
            return Ok(None);
        }
        let table = self.object_name()?;
        let columns =
            if self.is(Kind::LeftParen) { self.parenthesised(Self::import_target)? } else { Vec::new() };
        let assignments =
            if self.eat_word("SET") { self.comma_separated(Self::assignment)? } else { Vec::new() };
        self.expect_word("FROM")?;
        if self.is_one_of(&["SELECT", "WITH"]) || self.is(Kind::LeftParen) {
            return self.unsupported("IMPORT INTO from a query");
        }
        let (local, path) = (self.eat_word("LOCAL"), self.string()?);
        let format = if self.eat_word("FORMAT") { Some(self.ident_or_text()?.to_lowercase()) } else { None };
        let options =
            if self.eat_word("WITH") { self.comma_separated(Self::import_option)? } else { Vec::new() };
        Ok(Some(Box::new(Import { table, columns, assignments, local, path, format, options })))
    }

    /// Parses `SHOW IMPORT`, if it begins here.
    pub fn show_import(&mut self) -> Result<Option<ShowImport>> {
        if !self.eat_words(&["SHOW", "IMPORT"]) {
            return Ok(None);
        }
        Ok(Some(match self.eat_one_of(&["JOBS", "JOB", "PREVIEW", "ERRORS"]) {
            Some("JOBS") if self.eat_word("WHERE") => ShowImport::Jobs(Some(Box::new(self.expr()?))),
            Some("JOBS") => ShowImport::Jobs(None),
            Some("JOB") => ShowImport::Job(self.unsigned()?),
            Some("PREVIEW") => ShowImport::Preview,
            Some(_) => ShowImport::Errors,
            None => return self.fail(),
        }))
    }

    fn import_target(&mut self) -> Result<LoadTarget> {
        match self.kind() {
            Kind::UserVariable => self.user_variable().map(LoadTarget::Variable),
            _ => self.column_name().map(LoadTarget::Column),
        }
    }

    pub(super) fn import_option(&mut self) -> Result<(String, String)> {
        let name = self.ident_or_text()?.to_lowercase();
        let value = if !self.eat(Kind::Eq) {
            "true".to_owned()
        } else if self.is(Kind::Integer) {
            self.unsigned()?.to_string()
        } else if let Some(word) = self.eat_one_of(&["TRUE", "FALSE"]) {
            word.to_lowercase()
        } else {
            self.string()?
        };
        Ok((name, value))
    }
}
