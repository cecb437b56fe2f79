//! TRACE, RECOMMEND, ADMIN SHOW SLOW, SHOW PROFILE, SHOW REPLICAS and the statements on columnar replicas.

use crate::ast::{ColumnarCommand, Command, Recommend, ReplicaSetting, ShowProfile, ShowSlow, Statement};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const PROFILE_TYPES: &[&[&str]] = &[
    &["ALL"],
    &["BLOCK", "IO"],
    &["CONTEXT", "SWITCHES"],
    &["CPU"],
    &["IPC"],
    &["MEMORY"],
    &["PAGE", "FAULTS"],
    &["SOURCE"],
    &["SWAPS"],
];

const ENGINE_NAMES: &[&str] = &["TIFLASH", "COLUMNAR"];

/// Parses a family of commands from its first word. Returns `None`, at any position, for other statements.
type Family = fn(&mut Cursor<'_>) -> Result<Option<Command>>;

const FAMILIES: &[Family] = &[
    |cursor| Ok(cursor.xa_command()?.map(Command::Xa)),
    |cursor| Ok(cursor.set_config()?.map(Command::SetConfig)),
    |cursor| Ok(cursor.flashback()?.map(Command::Flashback)),
    |cursor| Ok(cursor.branch_command()?.map(|command| Command::Branch(Box::new(command)))),
    |cursor| Ok(cursor.resource_command()?.map(Command::Resource)),
    |cursor| Ok(cursor.backup_command()?.map(Command::Backup)),
    |cursor| Ok(cursor.replica_command()?.map(Command::Replica)),
    |cursor| Ok(cursor.import_command()?.map(Command::Import)),
    |cursor| Ok(cursor.show_import()?.map(Command::ShowImport)),
    |cursor| Ok(cursor.plugin_command()?.map(Command::Plugin)),
    |cursor| Ok(cursor.binlog_command()?.map(Command::Binlog)),
    |cursor| Ok(cursor.materialized_view()?.map(Command::MaterializedView)),
];

/// The most frequent first words, with which no family starts.
const STATEMENT_VERBS: &[&str] = &["SELECT", "INSERT", "UPDATE", "DELETE", "BEGIN", "COMMIT"];

type AdviceOptions = Vec<(String, String)>;

impl Cursor<'_> {
    /// Parses a command up to, but not including, its semicolon.
    pub fn whole_command(&mut self) -> Result<Command> {
        let verb = self.source(self.peek());
        let is = |word: &str| verb.eq_ignore_ascii_case(word.as_bytes());
        let command = if STATEMENT_VERBS.iter().any(|word| is(word)) {
            return self.statement_or_export();
        } else if let Some(command) = self.family_command()? {
            command
        } else if is("TRACE") && !self.is_word_at(1, "PLAN") {
            self.trace()?
        } else if is("RECOMMEND") {
            self.advance();
            Command::Recommend(self.recommend()?)
        } else if is("ADMIN")
            // Otherwise `slow` is the table of ADMIN SHOW t NEXT_ROW_ID.
            && (self.is_word_at(3, "RECENT") || self.is_word_at(3, "TOP"))
            && self.eat_words(&["ADMIN", "SHOW", "SLOW"])
        {
            Command::ShowSlow(self.show_slow()?)
        } else if is("SHOW") && self.eat_words(&["SHOW", "PROFILE"]) {
            Command::ShowProfile(self.show_profile()?)
        } else if is("SHOW")
            && (self.eat_words(&["SHOW", "REPLICAS"]) || self.eat_words(&["SHOW", "SLAVE", "HOSTS"]))
        {
            Command::ShowReplicas
        } else if self.eat_words(&["ALTER", "INSTANCE", "RELOAD", "TLS"]) {
            self.eat_words(&["FOR", "CHANNEL", "mysql_main"]);
            if self.is_words(&["NO", "ROLLBACK", "ON", "ERROR"]) {
                return self.unsupported("NO ROLLBACK ON ERROR");
            }
            Command::ReloadTls
        } else if self.eat_words(&["ALTER", "INSTANCE", "ROTATE", "INNODB", "MASTER", "KEY"]) {
            Command::RotateInnodbKey
        } else if self.eat_words(&["ALTER", "INSTANCE", "ROTATE", "BINLOG", "MASTER", "KEY"]) {
            Command::RotateBinlogKey
        } else if is("ALTER")
            && let Some(command) = self.columnar()?
        {
            Command::Columnar(command)
        } else {
            return self.statement_or_export();
        };
        if self.at_end() { Ok(command) } else { self.fail() }
    }

    fn family_command(&mut self) -> Result<Option<Command>> {
        let start = self.position;
        for family in FAMILIES {
            if let Some(command) = family(self)? {
                return Ok(Some(command));
            }
            self.position = start;
        }
        Ok(None)
    }

    /// Consumes nothing if this is another form of ALTER, or one with further actions.
    fn columnar(&mut self) -> Result<Option<ColumnarCommand>> {
        let mut ahead = self.at(self.position + 1);
        let command = match ahead.eat_one_of(&["TABLE", "DATABASE", "SCHEMA"]) {
            Some("TABLE") => {
                let Ok(table) = ahead.valid_table_name() else { return Ok(None) };
                if ahead.eat_word("COMPACT") {
                    let partitions = if ahead.eat_word("PARTITION") { ahead.idents()? } else { Vec::new() };
                    if ahead.eat_one_of(ENGINE_NAMES).is_some() {
                        ahead.expect_word("REPLICA")?;
                    }
                    Some(ColumnarCommand::Compact(table, partitions))
                } else {
                    let setting = ahead.replica_setting()?.filter(|_| ahead.at_end());
                    setting.map(|setting| ColumnarCommand::SetTable(table, setting))
                }
            }
            Some(_) => {
                let name = if ahead.is_word("SET") { None } else { ahead.ident().ok() };
                ahead.replica_setting()?.map(|setting| ColumnarCommand::SetDatabase(name, setting))
            }
            None => None,
        };
        if command.is_some() {
            self.position = ahead.position;
        }
        Ok(command)
    }

    fn replica_setting(&mut self) -> Result<Option<ReplicaSetting>> {
        if !self.eat_word("SET") || self.eat_one_of(ENGINE_NAMES).is_none() {
            return Ok(None);
        }
        self.expect_word("REPLICA")?;
        if self.eat_word("DEFAULT") {
            return Ok(Some(ReplicaSetting { is_default: true, ..ReplicaSetting::default() }));
        }
        let mut setting = ReplicaSetting { count: self.unsigned()?, ..ReplicaSetting::default() };
        if self.eat_words(&["LOCATION", "LABELS"]) {
            setting.location_labels = self.comma_separated(Self::string)?;
        }
        Ok(Some(setting))
    }

    fn trace(&mut self) -> Result<Command> {
        let origin = self.peek().start;
        self.advance();
        let mut format = None;
        if self.eat_word("FORMAT") {
            self.expect(Kind::Eq)?;
            format = Some(self.ident_or_text()?.to_lowercase());
        }
        let first = self.position;
        let statement = Box::new(self.whole_statement()?);
        if !is_traceable(&statement) {
            return Err(self.error_at(first));
        }
        let (start, end) = (self.lexeme(first).start, self.lexeme(self.position - 1).end);
        Ok(Command::Trace { format, statement, text: (start - origin) as usize..(end - origin) as usize })
    }

    fn recommend(&mut self) -> Result<Recommend> {
        if self.eat_word("MAINTENANCE") {
            return Ok(Recommend::Maintenance);
        }
        if self.eat_word("REWRITE") {
            return self.advice_clauses().map(|(sql, options)| Recommend::Rewrite { sql, options });
        }
        if self.eat_words(&["MATERIALIZED", "VIEW"]) {
            return self.advice_clauses().map(|(sql, options)| Recommend::MaterializedView { sql, options });
        }
        self.expect_word("INDEX")?;
        if self.eat_words(&["SHOW", "OPTION"]) {
            return Ok(Recommend::ShowOptions);
        }
        if let Some(action) = self.eat_one_of(&["SET", "APPLY", "IGNORE"]) {
            return self.unsupported(format!("RECOMMEND INDEX {action}"));
        }
        self.eat_word("RUN");
        self.advice_clauses().map(|(sql, options)| Recommend::Run { sql, options })
    }

    fn advice_clauses(&mut self) -> Result<(Option<String>, AdviceOptions)> {
        let sql = if self.eat_word("FOR") { Some(self.string()?) } else { None };
        let options =
            if self.eat_word("WITH") { self.comma_separated(Self::advice_option)? } else { Vec::new() };
        Ok((sql, options))
    }

    fn advice_option(&mut self) -> Result<(String, String)> {
        let name = self.ident()?.0.to_lowercase();
        self.expect(Kind::Eq)?;
        Ok((name, if self.is(Kind::Integer) { self.unsigned()?.to_string() } else { self.string()? }))
    }

    fn show_slow(&mut self) -> Result<ShowSlow> {
        if self.eat_word("RECENT") {
            return self.unsigned().map(ShowSlow::Recent);
        }
        self.expect_word("TOP")?;
        match self.eat_one_of(&["INTERNAL", "ALL"]) {
            Some("ALL") => self.unsigned().map(ShowSlow::TopAll),
            Some(_) => self.unsigned().map(ShowSlow::TopInternal),
            None => self.unsigned().map(ShowSlow::Top),
        }
    }

    fn show_profile(&mut self) -> Result<ShowProfile> {
        let mut show = ShowProfile::default();
        if !self.at_end() && !self.is_one_of(&["FOR", "LIMIT"]) {
            show.types = self.comma_separated(|cursor| {
                let found = PROFILE_TYPES.iter().find(|words| cursor.eat_words(words));
                found.map(|words| words.join(" ")).ok_or_else(|| cursor.error())
            })?;
        }
        if self.eat_words(&["FOR", "QUERY"]) {
            show.query = Some(self.unsigned()?);
        }
        if self.eat_word("LIMIT") {
            let mut count = self.unsigned()?;
            if self.eat(Kind::Comma) {
                (show.offset, count) = (count, self.unsigned()?);
            } else if self.eat_word("OFFSET") {
                show.offset = self.unsigned()?;
            }
            show.limit = Some(count);
        }
        Ok(show)
    }
}

fn is_traceable(statement: &Statement) -> bool {
    match statement {
        // The client would have to send its file in the middle of the trace.
        Statement::LoadData(load) => !load.local,
        Statement::Do(_)
        | Statement::Begin(_)
        | Statement::Commit(_)
        | Statement::Rollback(_)
        | Statement::Savepoint(_)
        | Statement::RollbackToSavepoint(_)
        | Statement::ReleaseSavepoint(_)
        | Statement::Set(_)
        | Statement::Analyze(_) => true,
        _ => statement.is_plannable(),
    }
}
