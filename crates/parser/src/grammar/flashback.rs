//! `FLASHBACK` and `RECOVER TABLE`.

use crate::ast::{Flashback, Ident};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    pub fn flashback(&mut self) -> Result<Option<Flashback>> {
        Ok(Some(if self.eat_words(&["RECOVER", "TABLE", "BY", "JOB"]) {
            Flashback::Job(self.unsigned()?)
        } else if self.eat_words(&["RECOVER", "TABLE"]) {
            Flashback::Table(self.object_name()?, None)
        } else if self.eat_word("FLASHBACK") {
            match self.expect_one_of(&["TABLE", "DATABASE", "SCHEMA", "CLUSTER"])? {
                "TABLE" => Flashback::Table(self.object_name()?, self.flashback_name()?),
                "CLUSTER" => return self.unsupported("FLASHBACK CLUSTER"),
                _ => Flashback::Database(self.ident()?, self.flashback_name()?),
            }
        } else {
            return Ok(None);
        }))
    }

    fn flashback_name(&mut self) -> Result<Option<Ident>> {
        if !self.eat_word("TO") {
            return Ok(None);
        }
        if self.is_one_of(&["TIMESTAMP", "TSO"]) && matches!(self.kind_at(1), Kind::String | Kind::Integer) {
            return self.unsupported("FLASHBACK to a point in time");
        }
        self.ident().map(Some)
    }
}
