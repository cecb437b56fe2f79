//! HANDLER.

use crate::ast::{BinaryOp, HandlerPosition, HandlerRead, HandlerStatement, Statement};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

impl Cursor<'_> {
    /// Behind HANDLER.
    pub fn handler(&mut self) -> Result<Statement> {
        let table = self.object_name()?;
        self.require(table.schema.is_none() || self.is_word("OPEN"))?;
        Ok(Statement::Handler(if self.eat_word("OPEN") {
            let has_alias = self.eat_word("AS") || !self.at_end();
            HandlerStatement::Open(table, if has_alias { Some(self.ident()?) } else { None })
        } else if self.eat_word("CLOSE") {
            HandlerStatement::Close(table.name)
        } else {
            self.expect_word("READ")?;
            if let Some(subquery) = (self.position..)
                .map(|at| self.at(at))
                .take_while(|ahead| !ahead.at_end())
                .find(|ahead| ahead.is_word("SELECT"))
            {
                // After a period the word is a column name.
                subquery.require(self.lexeme(subquery.position - 1).kind == Kind::Period)?;
            }
            let ends = self.kind_at(1) == Kind::End || self.kind_at(1) == Kind::Semicolon;
            let is_scan = self.is_one_of(&["FIRST", "NEXT"])
                && (ends || self.is_word_at(1, "WHERE") || self.is_word_at(1, "LIMIT"));
            let index = if is_scan { None } else { Some(self.index_name()?) };
            let from = self.handler_position()?;
            let selection = if self.eat_word("WHERE") { Some(self.expr()?) } else { None };
            let limit = if self.eat_word("LIMIT") { self.handler_limit()? } else { (0, 1) };
            HandlerStatement::Read(Box::new(HandlerRead { name: table.name, index, from, selection, limit }))
        }))
    }

    fn handler_position(&mut self) -> Result<HandlerPosition> {
        let op = match (self.eat_one_of(&["FIRST", "NEXT", "PREV", "LAST"]), self.word_of(self.peek())) {
            (Some("FIRST"), _) => return Ok(HandlerPosition::First),
            (Some("NEXT"), _) => return Ok(HandlerPosition::Next),
            (Some("PREV"), _) => return Ok(HandlerPosition::Prev),
            (Some(_), _) => return Ok(HandlerPosition::Last),
            (None, "=") => BinaryOp::Eq,
            (None, "<") => BinaryOp::Lt,
            (None, "<=") => BinaryOp::Le,
            (None, ">") => BinaryOp::Gt,
            (None, ">=") => BinaryOp::Ge,
            (None, _) => return self.fail(),
        };
        self.advance();
        Ok(HandlerPosition::Key(op, self.parenthesised(Self::expr)?))
    }

    fn handler_limit(&mut self) -> Result<(u64, u64)> {
        let first = self.unsigned()?;
        if self.eat(Kind::Comma) {
            return Ok((first, self.unsigned()?));
        }
        Ok((if self.eat_word("OFFSET") { self.unsigned()? } else { 0 }, first))
    }
}
