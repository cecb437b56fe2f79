//! CHANGE REPLICATION, START, STOP and RESET REPLICA, SHOW REPLICA STATUS, and their older spellings.

use crate::ast::{ReplicaAction, ReplicaCommand, ReplicaOption};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const THREADS: &[&str] = &["IO_THREAD", "RELAY_THREAD", "SQL_THREAD"];

impl Cursor<'_> {
    /// Returns `None` for other statements, after which the caller must rewind.
    pub fn replica_command(&mut self) -> Result<Option<ReplicaCommand>> {
        let action = if self.eat_words(&["CHANGE", "REPLICATION", "SOURCE", "TO"])
            || self.eat_words(&["CHANGE", "MASTER", "TO"])
        {
            ReplicaAction::ChangeSource(self.comma_separated(Self::replica_option)?)
        } else if self.eat_words(&["CHANGE", "REPLICATION", "FILTER"]) {
            ReplicaAction::ChangeFilter(self.comma_separated(Self::replica_option)?)
        } else {
            let Some(action) = self.replica_control()? else { return Ok(None) };
            action
        };
        let has_channel = self.eat_words(&["FOR", "CHANNEL"]);
        let channel = if has_channel { Some(self.ident_or_text()?.to_lowercase()) } else { None };
        Ok(Some(ReplicaCommand { action, channel }))
    }

    fn replica_control(&mut self) -> Result<Option<ReplicaAction>> {
        let Some(verb) = self.eat_one_of(&["START", "STOP", "RESET", "SHOW"]) else { return Ok(None) };
        let nouns = if self.eat_word("ALL") { ["REPLICAS", "SLAVES"] } else { ["REPLICA", "SLAVE"] };
        let Some(noun) = self.eat_one_of(&nouns) else { return Ok(None) };
        // There is no relay log, so receiving starts and stops with applying.
        if matches!(verb, "START" | "STOP") && self.is_one_of(THREADS) {
            let threads = self.comma_separated(|cursor| cursor.expect_one_of(THREADS))?;
            if !threads.contains(&"SQL_THREAD") {
                return self.unsupported("IO_THREAD without SQL_THREAD");
            }
        }
        Ok(Some(match verb {
            "SHOW" if !self.eat_word("STATUS") => return Ok(None),
            "SHOW" if noun.starts_with("SLAVE") => ReplicaAction::ShowSlaveStatus,
            "SHOW" => ReplicaAction::ShowStatus,
            "RESET" if self.eat_word("ALL") => ReplicaAction::ResetAll,
            "RESET" => ReplicaAction::Reset,
            "STOP" => ReplicaAction::Stop,
            _ => {
                let until = if self.eat_word("UNTIL") {
                    self.comma_separated(Self::replica_option)?
                } else {
                    Vec::new()
                };
                if self.is_one_of(&["USER", "PASSWORD", "DEFAULT_AUTH", "PLUGIN_DIR"]) {
                    return self.unsupported("credentials in START REPLICA");
                }
                ReplicaAction::Start(until)
            }
        }))
    }

    fn replica_option(&mut self) -> Result<ReplicaOption> {
        let name = self.word().to_ascii_uppercase().replace("MASTER", "SOURCE");
        self.expect(Kind::Word)?;
        self.expect(Kind::Eq)?;
        let values = match name.as_str() {
            "REPLICATE_DO_TABLE" | "REPLICATE_IGNORE_TABLE" => {
                self.parenthesised0(Self::filtered_table)?.concat()
            }
            "REPLICATE_REWRITE_DB" => self.parenthesised0(Self::database_pair)?.concat(),
            list if list.starts_with("REPLICATE_") || list.ends_with("_IDS") => {
                self.parenthesised0(Self::replica_value)?
            }
            // Logs mask only strings.
            "SOURCE_PASSWORD" => vec![self.string()?],
            _ => vec![self.replica_value()?],
        };
        Ok(ReplicaOption { name, values })
    }

    fn filtered_table(&mut self) -> Result<Vec<String>> {
        let table = self.object_name()?;
        Ok(vec![table.schema.ok_or_else(|| self.error())?.0, table.name.0])
    }

    fn database_pair(&mut self) -> Result<Vec<String>> {
        let pair = self.parenthesised(Self::ident_or_text)?;
        if pair.len() == 2 { Ok(pair) } else { self.fail() }
    }

    fn replica_value(&mut self) -> Result<String> {
        if !matches!(self.kind(), Kind::Integer | Kind::Decimal | Kind::Word) {
            return self.ident_or_text();
        }
        let value = self.word_of(self.peek()).to_owned();
        self.advance();
        Ok(value)
    }
}
