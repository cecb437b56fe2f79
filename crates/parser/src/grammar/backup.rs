//! BACKUP, RESTORE and the statements of log backup.

use crate::ast::{ArchiveClause, BackupCommand, BackupObjects};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const SECONDS: [(&str, u64); 5] =
    [("SECOND", 1), ("MINUTE", 60), ("HOUR", 3600), ("DAY", 86_400), ("WEEK", 604_800)];

impl Cursor<'_> {
    /// Returns `None` for a statement of another family.
    pub fn backup_command(&mut self) -> Result<Option<BackupCommand>> {
        Ok(Some(if self.eat_words(&["BACKUP", "LOGS"]) {
            BackupCommand::StartLog(self.archive_clause("TO")?)
        } else if self.eat_word("BACKUP") {
            BackupCommand::Backup(self.backup_objects()?, self.archive_clause("TO")?)
        } else if self.eat_word("RESTORE") {
            let objects =
                if self.eat_word("POINT") { BackupObjects::default() } else { self.backup_objects()? };
            let is_renamed = objects.databases.len() + objects.tables.len() == 1 && self.eat_word("AS");
            let name = if is_renamed { Some(self.ident()?) } else { None };
            BackupCommand::Restore(objects, name, self.archive_clause("FROM")?)
        } else if self.eat_words(&["FLUSH", "BACKUP", "LOGS"]) {
            BackupCommand::FlushLog
        } else if self.eat_words(&["STOP", "BACKUP", "LOGS"]) {
            BackupCommand::StopLog
        } else if self.eat_words(&["PURGE", "BACKUP", "LOGS"]) {
            BackupCommand::Purge(self.archive_clause("FROM")?)
        } else if self.eat_words(&["SHOW", "BACKUP", "LOGS", "STATUS"]) {
            BackupCommand::ShowLog
        } else if self.eat_words(&["SHOW", "BACKUP"]) {
            self.eat_word("LOGS");
            self.expect_word("METADATA")?;
            BackupCommand::ShowArchive(self.archive_clause("FROM")?)
        } else if self.eat_words(&["SHOW", "BACKUPS"]) {
            BackupCommand::ShowBackups(self.eat_word("LIKE").then(|| self.string()).transpose()?)
        } else if self.eat_words(&["SHOW", "RESTORES"]) {
            BackupCommand::ShowRestores(self.eat_word("LIKE").then(|| self.string()).transpose()?)
        } else {
            return Ok(None);
        }))
    }

    fn backup_objects(&mut self) -> Result<BackupObjects> {
        let mut objects = BackupObjects::default();
        if self.expect_one_of(&["TABLE", "DATABASE", "SCHEMA"])? == "TABLE" {
            objects.tables = self.comma_separated(Self::object_name)?;
        } else if !self.eat(Kind::Star) {
            objects.databases = self.idents()?;
        }
        Ok(objects)
    }

    fn archive_clause(&mut self, preposition: &str) -> Result<ArchiveClause> {
        self.expect_word(preposition)?;
        let mut clause = ArchiveClause { url: self.string()?, options: Vec::new() };
        while self.is(Kind::Word) {
            let name = self.word().to_ascii_uppercase();
            self.require(clause.options.iter().all(|(other, _)| *other != name))?;
            self.advance();
            let has_value = self.eat(Kind::Eq) || name != "INCREMENTAL";
            let value = if has_value { self.archive_option_value()? } else { "1".to_owned() };
            if name == "RATE_LIMIT" {
                self.expect_word("MB")?;
                self.expect(Kind::Slash)?;
                self.expect_word("SECOND")?;
            }
            clause.options.push((name, value));
        }
        Ok(clause)
    }

    fn archive_option_value(&mut self) -> Result<String> {
        if let Some(word) = self.eat_one_of(&["TRUE", "FALSE"]) {
            return Ok(u8::from(word == "TRUE").to_string());
        }
        if !self.is(Kind::Integer) {
            return self.string();
        }
        let number = self.unsigned()?;
        Ok(match SECONDS.into_iter().find(|&(unit, _)| self.eat_words(&[unit, "AGO"])) {
            Some((_, seconds)) => format!("-{}", number.saturating_mul(seconds)),
            None => number.to_string(),
        })
    }
}
