//! The default database and the settings of each connection in a log.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_types::SqlMode;
use tidewater_types::internal::EVALUATION_SETTINGS;

use super::objects::Objects;
use super::screen;
use super::shape::{Shape, VOLATILE};
use super::tokens::{Dialect, Kind, Text, Token};

/// With [`EVALUATION_SETTINGS`], the system variables that change results. No other is ever set, since some would lift
/// the limits of the replay.
const OTHER_VARIABLES: [&str; 6] = [
    "character_set_client",
    "character_set_connection",
    "character_set_results",
    "cte_max_recursion_depth",
    "sql_select_limit",
    "windowing_use_high_precision",
];
const GLOBAL_SCOPES: [&str; 3] = ["global", "persist", "persist_only"];
const SETTINGS_MAX: usize = 64;
const SETTING_BYTES_MAX: usize = 64 << 10;
/// A slow log rarely shows that a connection ends, so the least recently used ones are forgotten.
const BYTES_MAX: usize = 64 << 20;

pub(super) struct Sessions {
    sessions: BTreeMap<u64, Session>,
    dialect: Dialect,
    /// The default database of the connections that were opened before the log begins.
    assumed_database: Option<String>,
    clock: u64,
    /// An upper bound, which counts each change since the last eviction.
    bytes: usize,
}

struct Session {
    database: Option<String>,
    settings: Vec<Arc<Setting>>,
    mode: SqlMode,
    used_at: u64,
}

/// A `SET` statement with one assignment.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Setting {
    pub sql: Vec<u8>,
    /// A system variable, `names`, or a user variable with its `@`.
    target: String,
    reads_user_variables: bool,
    is_constant: bool,
}

/// The state in which a statement is replayed.
#[derive(Default)]
pub(super) struct Context {
    pub database: Option<String>,
    pub settings: Vec<Arc<Setting>>,
    pub mode: SqlMode,
    pub lacks_variable: bool,
}

impl Sessions {
    pub(super) fn new(dialect: Dialect, assumed_database: Option<String>) -> Self {
        Self { sessions: BTreeMap::new(), dialect, assumed_database, clock: 0, bytes: 0 }
    }

    /// The SQL mode is a guess from the text of assignments. A replay asks the server for the real one.
    pub(super) fn dialect(&mut self, connection: u64) -> Dialect {
        Dialect { mode: self.session(connection).mode, ..self.dialect }
    }

    pub(super) fn reset(&mut self, connection: u64, database: Option<String>) {
        self.remove(connection);
        self.bytes += database.as_ref().map_or(0, String::len);
        self.session(connection).database = database;
    }

    pub(super) fn remove(&mut self, connection: u64) {
        self.sessions.remove(&connection);
    }

    pub(super) fn set_database(&mut self, connection: u64, database: String) {
        self.bytes += database.len();
        self.session(connection).database = Some(database);
    }

    /// Follows `USE`. The log also has the attempts that failed.
    pub(super) fn switch(&mut self, connection: u64, database: String, objects: &Objects) {
        if objects.has_database(&database) {
            self.set_database(connection, database);
        }
    }

    /// Follows `SET`.
    pub(super) fn assign(&mut self, connection: u64, text: &Text, objects: &Objects) {
        let (dialect, default_mode) = (self.dialect(connection), self.dialect.mode);
        self.bytes += 2 * text.sql.len();
        let session = self.session(connection);
        for (target, sql) in assignments(text) {
            let setting = Text::read(&sql, dialect).filter(|text| {
                is_followable(text, session.database.as_deref(), objects)
                    && text.variables().skip(usize::from(target.starts_with('@'))).all(|it| session.knows(it))
            });
            match setting {
                Some(setting) if sql.len() <= SETTING_BYTES_MAX => {
                    session.add(target, &setting, default_mode)
                }
                _ => session.settings.retain(|earlier| earlier.target != target),
            }
        }
    }

    /// Forgets the variables that a query assigns to, since it may not be replayed.
    pub(super) fn forget_assigned(&mut self, connection: u64, text: &Text) {
        for name in assigned_variables(text) {
            self.session(connection)
                .settings
                .retain(|setting| setting.target.strip_prefix('@') != Some(name));
        }
    }

    pub(super) fn context(&mut self, connection: u64, text: &Text) -> Context {
        let (session, assigned) = (self.session(connection), assigned_variables(text));
        let mut settings = session.settings.clone();
        // Fewer differences between connections mean fewer new connections for the replay.
        let is_user = |setting: &Setting| setting.target.starts_with('@');
        if text.variables().next().is_none()
            && !settings.iter().any(|it| !is_user(it) && it.reads_user_variables)
        {
            settings.retain(|setting| !is_user(setting));
        }
        let lacks_variable = text.variables().any(|name| !session.knows(name) && !assigned.contains(&name));
        Context { database: session.database.clone(), settings, mode: session.mode, lacks_variable }
    }

    fn session(&mut self, connection: u64) -> &mut Session {
        if self.bytes > BYTES_MAX {
            self.evict();
        }
        self.clock += 1;
        let session = self.sessions.entry(connection).or_insert_with(|| {
            let database = self.assumed_database.clone();
            let session = Session { database, settings: Vec::new(), mode: self.dialect.mode, used_at: 0 };
            self.bytes += session.bytes();
            session
        });
        session.used_at = self.clock;
        session
    }

    fn evict(&mut self) {
        let mut sessions: Vec<_> = std::mem::take(&mut self.sessions).into_iter().collect();
        sessions.sort_by_key(|(_, session)| std::cmp::Reverse(session.used_at));
        self.bytes = 0;
        for (connection, session) in sessions {
            if self.bytes < BYTES_MAX / 2 {
                self.bytes += session.bytes();
                self.sessions.insert(connection, session);
            }
        }
    }
}

impl Session {
    fn knows(&self, variable: &str) -> bool {
        self.settings.iter().any(|setting| setting.target.strip_prefix('@') == Some(variable))
    }

    fn add(&mut self, target: String, text: &Text, default_mode: SqlMode) {
        let is_user = target.starts_with('@');
        let reads_user_variables = text.variables().nth(usize::from(is_user)).is_some();
        let is_constant =
            !reads_user_variables && text.tokens.iter().all(|it| it.kind != Kind::SystemVariable);
        if target == "sql_mode" {
            self.mode =
                guess_mode(text, if is_constant { SqlMode::empty() } else { self.mode }, default_mode);
        }
        let setting = Setting { sql: text.sql.clone(), target, reads_user_variables, is_constant };
        // An earlier assignment is obsolete, unless a later one may have read its value.
        let unread = self.settings.iter().rposition(|earlier| !earlier.is_constant).unwrap_or(0);
        let mut recent = self.settings.split_off(unread);
        recent.retain(|earlier| {
            earlier.target != setting.target || !(is_constant || (!is_user && **earlier == setting))
        });
        self.settings.extend(recent.into_iter().chain([Arc::new(setting)]));
        if self.settings.len() > SETTINGS_MAX {
            let oldest =
                self.settings.iter().find(|it| it.target.starts_with('@')).unwrap_or(&self.settings[0]);
            let target = oldest.target.clone();
            self.settings.retain(|setting| setting.target != target);
        }
    }

    fn bytes(&self) -> usize {
        let settings = self.settings.iter().map(|setting| 2 * size_of::<Setting>() + setting.sql.len());
        2 * size_of::<Self>() + self.database.as_ref().map_or(0, String::len) + settings.sum::<usize>()
    }
}

/// Whether a `SET` statement is one assignment that changes only the session, and equally on both servers.
pub(super) fn is_followable(text: &Text, database: Option<&str>, objects: &Objects) -> bool {
    // InnoDB takes shared locks for a subquery or stored function in `SET`.
    let Ok(used) = screen::check(text, database, objects) else { return false };
    let is_second_assignment = |token: &Token| token.depth == 0 && token.is(",");
    let shape = Shape::of(text, None, &used);
    let reads_variable = text.tokens.iter().any(|token| token.kind == Kind::SystemVariable);
    assignments(text).len() == 1
        && !text
            .tokens
            .iter()
            .any(|token| token.is_any(&["from", "table", ":="]) || is_second_assignment(token))
        && !used.calls_routine
        && !shape.reads_clock
        && (shape.volatility.is_none() || (reads_variable && !text.calls_any(&VOLATILE)))
}

/// Returns the target and a separate `SET` statement for each assignment that is relevant.
fn assignments(text: &Text) -> Vec<(String, Vec<u8>)> {
    let (mut found, mut is_global) = (Vec::new(), false);
    let source = |tokens: &[Token]| match (tokens.first(), tokens.last()) {
        (Some(first), Some(last)) => &text.sql[first.range.start..last.range.end],
        _ => &[],
    };
    // MariaDB's `SET STATEMENT ... FOR` applies to one statement.
    if !text.has_at(0, &["set"]) || text.has_at(1, &["statement"]) {
        return found;
    }
    for mut tokens in text.tokens[1..].split(|token| token.depth == 0 && token.is(",")) {
        if let [scope, rest @ ..] = tokens
            && (scope.is_any(&GLOBAL_SCOPES) || scope.is_any(&["session", "local"]))
        {
            // A scope also applies to the assignments after it.
            (is_global, tokens) = (scope.is_any(&GLOBAL_SCOPES), rest);
        }
        match tokens {
            [first, ..] if first.is_any(&["names", "charset", "character"]) => {
                found.push(("names".to_owned(), [b"SET ", source(tokens)].concat()));
            }
            [name, sign, value @ ..] if sign.is_any(&["=", ":="]) => {
                let variable = name.text.trim_start_matches("session.").trim_start_matches("local.");
                if name.kind == Kind::UserVariable {
                    let sql = [b"SET ", source(&tokens[..1]), b" = ", source(value)].concat();
                    found.push((format!("@{}", name.text), sql));
                } else if (EVALUATION_SETTINGS.contains(&variable) || OTHER_VARIABLES.contains(&variable))
                    && (!is_global || name.kind == Kind::SystemVariable)
                {
                    let sql = [b"SET SESSION ", variable.as_bytes(), b" = ", source(value)].concat();
                    found.push((variable.to_owned(), sql));
                }
            }
            _ => {}
        }
    }
    found
}

fn assigned_variables(text: &Text) -> Vec<&str> {
    let into = text.tokens.iter().skip_while(|token| !token.is("into")).skip(1);
    let into = into.take_while(|token| token.kind == Kind::UserVariable || token.is(","));
    let assigned = text.tokens.windows(2).filter(|pair| pair[1].is(":=")).map(|pair| &pair[0]);
    into.chain(assigned)
        .filter(|token| token.kind == Kind::UserVariable)
        .map(|token| token.text.as_str())
        .collect()
}

fn guess_mode(setting: &Text, mut mode: SqlMode, default: SqlMode) -> SqlMode {
    if setting.has(&["default"]) {
        return default;
    }
    let sql = String::from_utf8_lossy(&setting.sql);
    for word in sql.split(|character: char| !character.is_ascii_alphabetic() && character != '_') {
        mode.set(word.parse().unwrap_or(SqlMode::empty()), !setting.calls_any(&["replace"]));
    }
    mode
}
