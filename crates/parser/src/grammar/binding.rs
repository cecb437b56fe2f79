//! Plan bindings, and LOCK, UNLOCK and DROP STATS.

use crate::ast::{
    AlterExtendedStats, AlterStats, BindingScope, BindingTarget, CreateBinding, DropBinding, ObjectName,
    SetBinding, Statement, StatsAction, Tuning,
};
use crate::cursor::{Cursor, Result};
use crate::lexer::{Kind, Lexeme};

/// What the statement of a binding begins with.
const BINDABLE: &[&str] = &["SELECT", "INSERT", "REPLACE", "UPDATE", "DELETE", "WITH", "TABLE"];

impl Cursor<'_> {
    /// `[GLOBAL | SESSION] BINDING`, if that stands here.
    pub fn binding_scope(&mut self) -> Option<BindingScope> {
        if self.eat_words(&["GLOBAL", "BINDING"]) {
            return Some(BindingScope::Global);
        }
        (self.eat_words(&["SESSION", "BINDING"]) || self.eat_word("BINDING")).then_some(BindingScope::Session)
    }

    /// Behind CREATE .. BINDING.
    pub fn create_binding(&mut self, scope: BindingScope) -> Result<Statement> {
        if self.eat_words(&["FROM", "HISTORY", "USING", "PLAN", "DIGEST"]) {
            return Ok(Statement::Tuning(Tuning::BindFromHistory(
                scope,
                self.comma_separated(Self::string)?,
            )));
        }
        let original = if self.eat_word("FOR") { Some(Box::new(self.bindable()?)) } else { None };
        self.expect_word("USING")?;
        let bound = Box::new(self.bindable()?);
        Ok(Statement::CreateBinding(CreateBinding { scope, original, bound }))
    }

    /// Behind DROP .. BINDING.
    pub fn drop_binding(&mut self, scope: BindingScope) -> Result<Statement> {
        Ok(Statement::DropBinding(DropBinding { scope, target: self.binding_target()? }))
    }

    /// Behind SET BINDING.
    pub fn set_binding(&mut self) -> Result<Statement> {
        let enabled = match self.eat_one_of(&["ENABLED", "DISABLED"]) {
            Some(word) => word == "ENABLED",
            None => return self.fail(),
        };
        Ok(Statement::SetBinding(SetBinding { enabled, target: self.binding_target()? }))
    }

    fn binding_target(&mut self) -> Result<BindingTarget> {
        self.expect_word("FOR")?;
        if self.eat_words(&["SQL", "DIGEST"]) {
            return Ok(BindingTarget::Digests(self.comma_separated(Self::string)?));
        }
        let original = Box::new(self.bindable()?);
        let bound = if self.eat_word("USING") { Some(Box::new(self.bindable()?)) } else { None };
        Ok(BindingTarget::Statement { original, bound })
    }

    /// A statement up to the end or to the word USING with a statement behind it, which no join has.
    pub fn bindable(&mut self) -> Result<Statement> {
        if !self.is(Kind::LeftParen) && !self.is_one_of(BINDABLE) {
            return self.fail();
        }
        let is_end = |index: &usize| {
            let at = self.at(*index);
            matches!(at.kind(), Kind::End | Kind::Semicolon)
                || (at.is_word("USING") && self.at(index + 1).is_one_of(BINDABLE))
        };
        let end = (self.position..self.lexemes.len()).find(is_end).unwrap_or(self.lexemes.len() - 1);
        let start = self.lexeme(end).start;
        if let Some(text) = self.with_any_database_quoted(end) {
            let options = crate::ParserOptions { sql_mode: self.sql_mode };
            let statement = crate::parse_one(&String::from_utf8_lossy(&text), &options)?.statement;
            self.position = end;
            return Ok(statement);
        }
        let mut lexemes = self.lexemes[..end].to_vec();
        lexemes.push(Lexeme { kind: Kind::End, start, end: start, ordinal: 0 });
        // The text ends there, too: queries are read from it.
        let text = &self.text[..start as usize];
        let mut part = Cursor { text, lexemes: &lexemes, ..*self };
        let statement = part.whole_statement()?;
        self.position = end;
        Ok(statement)
    }

    /// The text up to a lexeme with `*` quoted where it stands for any database, as in `*.orders`; `None` without one.
    fn with_any_database_quoted(&self, end: usize) -> Option<Vec<u8>> {
        let text_of = |index: usize| self.word_of(self.lexeme(index));
        let (mut text, mut from) = (Vec::new(), self.lexeme(self.position).start as usize);
        for star in (self.position..end).filter(|at| text_of(*at) == "*" && text_of(at + 1) == ".") {
            text.extend_from_slice(&self.text[from..self.lexeme(star).start as usize]);
            text.extend_from_slice(b"`*`");
            from = self.lexeme(star).end as usize;
        }
        (!text.is_empty()).then(|| [&text, &self.text[from..self.lexeme(end).start as usize]].concat())
    }

    /// Behind PLAN REPLAYER.
    pub fn plan_replayer(&mut self) -> Result<Statement> {
        if self.eat_word("LOAD") {
            return Ok(Statement::Tuning(Tuning::LoadReplay(self.string()?)));
        }
        self.expect_word("DUMP")?;
        self.expect_word("EXPLAIN")?;
        Ok(Statement::Tuning(Tuning::DumpReplay(Box::new(self.bindable()?))))
    }

    /// Behind LOCK, UNLOCK or DROP STATS.
    pub fn alter_stats(&mut self, action: StatsAction) -> Result<Statement> {
        let tables = self.comma_separated(Self::object_name)?;
        let names_partitions = action != StatsAction::Drop && tables.len() == 1 && self.eat_word("PARTITION");
        let partitions = match names_partitions {
            true if self.is(Kind::LeftParen) => self.parenthesised(Self::ident)?,
            true => self.idents()?,
            false => Vec::new(),
        };
        Ok(Statement::AlterStats(AlterStats { action, tables, partitions }))
    }

    /// Behind ALTER TABLE and its name: ADD or DROP STATS_EXTENDED, unless that is the name of a column.
    pub fn extended_stats(&mut self, table: &ObjectName) -> Result<Option<Statement>> {
        const KINDS: &[&str] = &["CARDINALITY", "DEPENDENCY", "CORRELATION"];
        if !self.is_word_at(1, "STATS_EXTENDED") {
            return Ok(None);
        }
        let mut rest = self.at(self.position + 2);
        let adds = self.is_word("ADD");
        let conditional = rest.eat_words(if adds { &["IF", "NOT", "EXISTS"] } else { &["IF", "EXISTS"] });
        let Ok(name) = rest.ident() else { return Ok(None) };
        let definition = match rest.eat_one_of(KINDS) {
            Some(kind) if adds => Some((kind, rest.parenthesised(Self::ident)?)),
            None if self.is_word("DROP") && rest.at_end() => None,
            _ => return Ok(None),
        };
        self.position = rest.position;
        let alter = AlterExtendedStats { table: table.clone(), name, conditional, definition };
        Ok(Some(Statement::Tuning(Tuning::ExtendedStats(Box::new(alter)))))
    }
}
