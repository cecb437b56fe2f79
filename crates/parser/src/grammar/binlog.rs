//! SHOW BINLOG EVENTS, PURGE BINARY LOGS and RESET BINARY LOGS.

use crate::ast::BinlogCommand;
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    /// Returns `None` for any other statement.
    pub fn binlog_command(&mut self) -> Result<Option<BinlogCommand>> {
        if self.eat_words(&["SHOW", "BINLOG", "EVENTS"]) {
            return self.binlog_events().map(Some);
        }
        if self.eat_words(&["RESET", "MASTER"])
            || self.eat_words(&["RESET", "BINARY", "LOGS", "AND", "GTIDS"])
        {
            return Ok(Some(BinlogCommand::Reset));
        }
        if !self.eat_words(&["PURGE", "BINARY", "LOGS"]) && !self.eat_words(&["PURGE", "MASTER", "LOGS"]) {
            return Ok(None);
        }
        if self.eat_word("TO") {
            return Ok(Some(BinlogCommand::PurgeTo(self.string()?)));
        }
        self.expect_word("BEFORE")?;
        Ok(Some(BinlogCommand::PurgeBefore(Box::new(self.expr()?))))
    }

    fn binlog_events(&mut self) -> Result<BinlogCommand> {
        let file = self.eat_word("IN").then(|| self.string()).transpose()?;
        let position = self.eat_word("FROM").then(|| self.unsigned()).transpose()?;
        let (offset, limit) = match self.eat_word("LIMIT").then(|| self.unsigned()).transpose()? {
            Some(first) if self.eat(Kind::Comma) => (first, Some(self.unsigned()?)),
            Some(first) if self.eat_word("OFFSET") => (self.unsigned()?, Some(first)),
            limit => (0, limit),
        };
        Ok(BinlogCommand::ShowEvents { file, position, offset, limit })
    }
}
