//! TiDB's statements on resource groups, and QUERY WATCH.

use crate::ast::{
    AddWatch, BackgroundOptions, GroupChange, QueryLimitOptions, ResourceCommand, RunawayAction,
    WatchArgument,
};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const WATCH_KINDS: &[&str] = &["EXACT", "SIMILAR", "PLAN"];

impl Cursor<'_> {
    /// Returns `None` for a statement of another family.
    pub fn resource_command(&mut self) -> Result<Option<ResourceCommand>> {
        Ok(Some(if self.eat_words(&["CREATE", "RESOURCE", "GROUP"]) {
            ResourceCommand::Create(self.group_with_options(&["IF", "NOT", "EXISTS"])?)
        } else if self.eat_words(&["ALTER", "RESOURCE", "GROUP"]) {
            ResourceCommand::Alter(self.group_with_options(&["IF", "EXISTS"])?)
        } else if self.eat_words(&["DROP", "RESOURCE", "GROUP"]) {
            ResourceCommand::Drop(self.conditional_group(&["IF", "EXISTS"])?)
        } else if self.eat_words(&["SET", "RESOURCE", "GROUP"]) {
            ResourceCommand::Set(self.resource_group_name()?)
        } else if self.eat_words(&["SHOW", "CREATE", "RESOURCE", "GROUP"]) {
            ResourceCommand::ShowCreate(self.resource_group_name()?)
        } else if self.eat_words(&["QUERY", "WATCH", "ADD"]) {
            ResourceCommand::AddWatch(self.add_watch()?)
        } else if self.eat_words(&["QUERY", "WATCH", "REMOVE", "RESOURCE", "GROUP"]) {
            ResourceCommand::RemoveWatches(self.watch_argument(Self::resource_group_name)?)
        } else if self.eat_words(&["QUERY", "WATCH", "REMOVE"]) {
            ResourceCommand::RemoveWatch(self.unsigned()?)
        } else if self.eat_words(&["CALIBRATE", "RESOURCE"]) {
            return self.unsupported("CALIBRATE RESOURCE");
        } else {
            return Ok(None);
        }))
    }

    /// As in TiDB, the empty name means the default group.
    pub fn resource_group_name(&mut self) -> Result<String> {
        if self.is_word("DEFAULT") || self.is_empty_name() {
            self.advance();
            return Ok("default".to_owned());
        }
        Ok(self.ident()?.0.to_lowercase())
    }

    fn conditional_group(&mut self, condition: &[&str]) -> Result<GroupChange> {
        let is_conditional = self.eat_words(condition);
        Ok(GroupChange { name: self.resource_group_name()?, is_conditional, ..GroupChange::default() })
    }

    fn group_with_options(&mut self, condition: &[&str]) -> Result<GroupChange> {
        let mut group = self.conditional_group(condition)?;
        if self.is_one_of(&["TYPE", "VCPU", "THREAD_PRIORITY", "ENABLE", "DISABLE"]) {
            return self.unsupported("MySQL's resource group options; use RU_PER_SEC and PRIORITY");
        }
        let names = ["RU_PER_SEC", "PRIORITY", "BURSTABLE", "QUERY_LIMIT", "BACKGROUND"];
        self.distinct_options(&names, &mut |cursor, name| {
            match name {
                "RU_PER_SEC" if cursor.eat_word("UNLIMITED") => group.ru_per_sec = Some(None),
                "RU_PER_SEC" => group.ru_per_sec = Some(Some(cursor.unsigned()?)),
                "PRIORITY" => group.priority = Some(cursor.expect_one_of(&["LOW", "MEDIUM", "HIGH"])?),
                "BURSTABLE" => group.burstable = Some(cursor.burst_mode()?),
                "QUERY_LIMIT" => group.query_limit = Some(cursor.removable_options(Self::query_limit)?),
                _ => group.background = Some(cursor.removable_options(Self::background_options)?),
            }
            Ok(())
        })?;
        Ok(group)
    }

    /// Parses `name [=] value [[,] ...]`, in which no name may occur twice.
    fn distinct_options(
        &mut self,
        names: &[&'static str],
        value: &mut dyn FnMut(&mut Self, &'static str) -> Result<()>,
    ) -> Result<()> {
        let mut unused = names.to_vec();
        loop {
            let name = self.expect_one_of(&unused)?;
            unused.retain(|other| *other != name);
            self.eat(Kind::Eq);
            value(self, name)?;
            if !self.eat(Kind::Comma) && !self.is_one_of(names) {
                return Ok(());
            }
        }
    }

    /// Parses `NULL`, `()` or `(options)`.
    fn removable_options<T>(&mut self, options: fn(&mut Self) -> Result<T>) -> Result<Option<T>> {
        if self.eat_word("NULL") { Ok(None) } else { Ok(self.parenthesised0(options)?.pop()) }
    }

    /// Also accepts `BURSTABLE(mode)`, which SHOW CREATE prints, and the Boolean values of older TiDB versions.
    fn burst_mode(&mut self) -> Result<&'static str> {
        const MODES: &[&str] = &["OFF", "MODERATED", "UNLIMITED", "TRUE", "FALSE"];
        let has_value = self.lexeme(self.position - 1).kind == Kind::Eq;
        let is_enclosed = self.eat(Kind::LeftParen);
        let mode =
            if has_value || is_enclosed { Some(self.expect_one_of(MODES)?) } else { self.eat_one_of(MODES) };
        if is_enclosed {
            self.expect(Kind::RightParen)?;
        }
        Ok(match mode {
            None | Some("TRUE") => "MODERATED",
            Some("FALSE") => "OFF",
            Some(mode) => mode,
        })
    }

    fn query_limit(&mut self) -> Result<QueryLimitOptions> {
        let mut limit = QueryLimitOptions::default();
        self.distinct_options(
            &["EXEC_ELAPSED", "PROCESSED_KEYS", "RU", "ACTION", "WATCH"],
            &mut |cursor, name| {
                match name {
                    "EXEC_ELAPSED" => limit.exec_elapsed = Some(cursor.string()?),
                    "PROCESSED_KEYS" => limit.processed_keys = Some(cursor.unsigned()?),
                    "RU" => limit.request_units = Some(cursor.unsigned()?),
                    "ACTION" => limit.action = Some(cursor.runaway_action()?),
                    _ => limit.watch = Some((cursor.expect_one_of(WATCH_KINDS)?, cursor.watch_duration()?)),
                }
                Ok(())
            },
        )?;
        Ok(limit)
    }

    fn watch_duration(&mut self) -> Result<Option<String>> {
        if !self.eat_word("DURATION") {
            return Ok(None);
        }
        self.eat(Kind::Eq);
        if self.eat_word("UNLIMITED") {
            return Ok(None);
        }
        Ok(Some(self.string()?).filter(|text| !text.is_empty() && !text.eq_ignore_ascii_case("UNLIMITED")))
    }

    fn runaway_action(&mut self) -> Result<RunawayAction> {
        Ok(match self.expect_one_of(&["DRYRUN", "COOLDOWN", "KILL", "SWITCH_GROUP"])? {
            "DRYRUN" => RunawayAction::DryRun,
            "COOLDOWN" => RunawayAction::Cooldown,
            "KILL" => RunawayAction::Kill,
            _ => {
                self.expect(Kind::LeftParen)?;
                let name = self.resource_group_name()?;
                self.expect(Kind::RightParen)?;
                RunawayAction::SwitchGroup(name)
            }
        })
    }

    fn background_options(&mut self) -> Result<BackgroundOptions> {
        let mut options = BackgroundOptions::default();
        self.distinct_options(&["TASK_TYPES", "UTILIZATION_LIMIT"], &mut |cursor, name| {
            match name {
                "TASK_TYPES" => options.task_types = Some(cursor.string()?),
                _ => options.utilization_limit = Some(cursor.unsigned()?),
            }
            Ok(())
        })?;
        Ok(options)
    }

    fn add_watch(&mut self) -> Result<AddWatch> {
        let (mut group, mut action, mut target) = (None, None, None);
        self.distinct_options(&["RESOURCE", "ACTION", "SQL", "PLAN"], &mut |cursor, name| {
            match name {
                "RESOURCE" => {
                    cursor.expect_word("GROUP")?;
                    group = Some(cursor.watch_argument(Self::resource_group_name)?);
                }
                "ACTION" => action = Some(cursor.runaway_action()?),
                _ if target.is_some() => return cursor.fail(),
                "SQL" if cursor.eat_word("TEXT") => {
                    let kind = cursor.expect_one_of(WATCH_KINDS)?;
                    cursor.expect_word("TO")?;
                    target = Some((kind, false, cursor.watch_argument(Self::string)?));
                }
                _ => {
                    cursor.expect_word("DIGEST")?;
                    let kind = if name == "SQL" { "SIMILAR" } else { "PLAN" };
                    target = Some((kind, true, cursor.watch_argument(Self::string)?));
                }
            }
            Ok(())
        })?;
        let Some((kind, is_digest, subject)) = target else { return self.fail() };
        Ok(AddWatch { group, action, kind, is_digest, subject })
    }

    fn watch_argument(&mut self, constant: fn(&mut Self) -> Result<String>) -> Result<WatchArgument> {
        let is_variable = self.is(Kind::UserVariable);
        let text = if is_variable { self.user_variable()? } else { constant(self)? };
        Ok(WatchArgument { text, is_variable })
    }
}
