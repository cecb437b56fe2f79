//! `CREATE DATABASE .. CLONE`, the forms of `ALTER DATABASE` for branches, and `DIFF`.

use std::time::Duration;

use crate::ast::{BranchCommand, CloneDatabase, Expr};
use crate::cursor::{Cursor, Result};

const DATABASE: &[&str] = &["DATABASE", "SCHEMA"];

impl Cursor<'_> {
    pub fn branch_command(&mut self) -> Result<Option<BranchCommand>> {
        let Some(verb) = self.eat_one_of(&["CREATE", "ALTER", "DIFF"]) else { return Ok(None) };
        if verb == "DIFF" && self.eat_word("TABLE") {
            let table = self.object_name()?;
            let limit = if self.eat_word("LIMIT") { Some(self.unsigned()?) } else { None };
            return Ok(Some(BranchCommand::DiffTable(table, limit)));
        }
        if self.eat_one_of(DATABASE).is_none() {
            return Ok(None);
        }
        match verb {
            "CREATE" => self.clone_database(),
            "ALTER" => self.alter_branch(),
            _ => Ok(Some(BranchCommand::DiffDatabase(self.ident()?))),
        }
    }

    fn clone_database(&mut self) -> Result<Option<BranchCommand>> {
        let if_not_exists = self.eat_words(&["IF", "NOT", "EXISTS"]);
        if !self.is_word_at(1, "CLONE") {
            return Ok(None);
        }
        let name = self.valid_database_name()?;
        self.advance();
        let (parent, as_of) = (self.ident()?, self.branch_point()?);
        let lifetime = if self.eat_word("EXPIRE") { self.branch_lifetime()? } else { None };
        Ok(Some(BranchCommand::Clone(CloneDatabase { if_not_exists, name, parent, as_of, lifetime })))
    }

    fn alter_branch(&mut self) -> Result<Option<BranchCommand>> {
        let Ok(name) = self.ident() else { return Ok(None) };
        Ok(match self.eat_one_of(&["RESET", "DETACH", "EXPIRE"]) {
            Some("RESET") => Some(BranchCommand::Reset(name, self.branch_point()?)),
            Some("DETACH") => Some(BranchCommand::Detach(name)),
            Some(_) => Some(BranchCommand::Expire(name, self.branch_lifetime()?)),
            None => None,
        })
    }

    fn branch_point(&mut self) -> Result<Option<Expr>> {
        if self.eat_words(&["AS", "OF", "TIMESTAMP"]) {
            self.expr_before(&["EXPIRE"]).map(Some)
        } else {
            Ok(None)
        }
    }

    /// After EXPIRE.
    fn branch_lifetime(&mut self) -> Result<Option<Duration>> {
        if self.expect_one_of(&["AFTER", "NEVER"])? == "NEVER" {
            return Ok(None);
        }
        let count = u64::from(self.unsigned32()?);
        let unit_secs = match self.expect_one_of(&["SECOND", "MINUTE", "HOUR", "DAY"])? {
            "SECOND" => 1,
            "MINUTE" => 60,
            "HOUR" => 3600,
            _ => 86_400,
        };
        Ok(Some(Duration::from_secs(count * unit_secs)))
    }
}
