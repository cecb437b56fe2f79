//! Decides which statements are reads, and which reads can run without an effect on the source.

use std::fmt;

use super::objects::{Objects, Traits};
use super::tokens::{Dialect, Kind, Lexer, Text, unquote};

/// Built-in functions that wait, lock, read files or change state.
pub(super) const UNSAFE_FUNCTIONS: [&str; 17] = [
    "benchmark",
    "get_lock",
    "load_file",
    "master_gtid_wait",
    "master_pos_wait",
    "nextval",
    "release_all_locks",
    "release_lock",
    "setval",
    "sleep",
    "source_pos_wait",
    "sys_eval",
    "sys_exec",
    "wait_for_executed_gtid_set",
    "wait_until_sql_thread_after_gtids",
    "wsrep_sync_wait_upto_gtid",
    "wsrep_sync_wait_upto",
];
/// Administrative functions of plugins and components, which `mysql.func` may not list.
const UNSAFE_PREFIXES: [&str; 10] = [
    "asynchronous_connection_failover_",
    "audit_log_",
    "group_replication_",
    "innodb_redo_log_",
    "keyring_",
    "mysql_firewall_",
    "service_get_",
    "service_release_",
    "spider_",
    "version_tokens_",
];
/// The `SHOW` statements that applications use to inspect a schema.
const SHOWN: [&str; 11] = [
    "collation",
    "columns",
    "create",
    "databases",
    "fields",
    "index",
    "indexes",
    "keys",
    "table",
    "tables",
    "variables",
];
/// Statements that contain no other, so that a semicolon ends them.
const SIMPLE: [&str; 18] = [
    "(",
    "call",
    "commit",
    "delete",
    "do",
    "drop",
    "insert",
    "replace",
    "rollback",
    "savepoint",
    "select",
    "set",
    "show",
    "start",
    "truncate",
    "update",
    "use",
    "with",
];

pub(super) enum Class {
    Read(Text),
    Use(String),
    Set(Text),
    Unreadable,
    Other,
}

/// Why a read is not replayed.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Skip {
    Locks,
    Writes,
    Procedure,
    Function(String),
    /// A view or routine with such an effect.
    Object(String),
    HiddenDefinition(String),
    TableLock(String),
    UnknownVariable,
    OtherDatabase,
    Unreadable,
}

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locks => f.write_str("it locks rows"),
            Self::Writes => f.write_str("it writes to a table, sequence, file or variable"),
            Self::Procedure => f.write_str("it calls a stored procedure"),
            Self::Function(name) => write!(f, "{}() may wait, lock or write", name.to_uppercase()),
            Self::Object(name) => write!(f, "the definition of {name} may wait, lock or write"),
            Self::HiddenDefinition(name) => write!(f, "the account cannot read the definition of {name}"),
            Self::TableLock(name) => write!(f, "reading {name} blocks its writers; see --allow-table-locks"),
            Self::UnknownVariable => {
                f.write_str("it reads a user variable whose value the log does not show")
            }
            Self::OtherDatabase => f.write_str("its default database is not among those that are moved"),
            Self::Unreadable => {
                f.write_str("its text is ambiguous in the character set or SQL mode of its session")
            }
        }
    }
}

/// Returns the statements of a query. A definition or compound statement extends to the end of the text.
pub(super) fn split(query: &[u8], dialect: Dialect) -> Vec<&[u8]> {
    if !query.contains(&b';') {
        return vec![query];
    }
    let (mut lexer, mut statements, mut start) = (Lexer::new(query, dialect), Vec::new(), 0);
    let mut first_words: Vec<String> = Vec::new();
    while !lexer.is_finished() {
        let Some((kind, range)) = lexer.next_token() else {
            statements.push(&query[start..]);
            return statements;
        };
        if &query[range.clone()] == b";" {
            match &first_words[..] {
                [] => {}
                [only] if only == "begin" => statements.push(&query[start..range.start]),
                [first, ..] if SIMPLE.contains(&first.as_str()) => {
                    statements.push(&query[start..range.start])
                }
                _ => break,
            }
            (start, first_words) = (range.end, Vec::new());
        } else if first_words.len() < 2 && !matches!(kind, Kind::Space | Kind::Comment | Kind::Hint) {
            first_words.push(String::from_utf8_lossy(&query[range]).to_lowercase());
        }
    }
    if !first_words.is_empty() {
        statements.push(query[start..].trim_ascii_end().strip_suffix(b";").unwrap_or(&query[start..]));
    }
    statements
}

pub(super) fn classify(statement: &[u8], dialect: Dialect) -> Class {
    // Most of a log's bytes are in writes, which need no tokens.
    let start = statement.trim_ascii_start().get(..6).unwrap_or_default();
    if [b"insert", b"update", b"delete", b"replac"].iter().any(|verb| start.eq_ignore_ascii_case(*verb)) {
        return Class::Other;
    }
    let Some(text) = Text::read(statement, dialect) else { return Class::Unreadable };
    let tokens = &text.tokens;
    let is_read = match tokens.iter().find(|token| !token.is("(")) {
        Some(first) if first.is("set") => return Class::Set(text),
        Some(first) if first.is("use") && tokens.len() == 2 => {
            return Class::Use(unquote(&text.sql[tokens[1].range.clone()]));
        }
        Some(first) if first.is("with") => {
            let mut verbs = tokens.iter().filter(|token| token.is_any(&["select", "update", "delete"]));
            verbs.find(|verb| verb.depth == 0).is_none_or(|verb| verb.is("select"))
        }
        Some(first) if first.is("show") => {
            let subject =
                tokens[1..].iter().find(|token| !token.is_any(&["full", "extended", "session", "global"]));
            subject.is_some_and(|subject| subject.is_any(&SHOWN)) && !text.has(&["create", "user"])
        }
        Some(first) if first.is_any(&["describe", "desc"]) => {
            tokens.len() == 2 || (tokens.len() == 4 && tokens[2].is("."))
        }
        Some(first) => first.is_any(&["select", "table", "values", "call"]),
        None => false,
    };
    if is_read { Class::Read(text) } else { Class::Other }
}

/// Returns the traits of the views and routines that a statement uses, unless it could have an effect.
pub(super) fn check(text: &Text, database: Option<&str>, objects: &Objects) -> Result<Traits, Skip> {
    let has_any = |words: &[&str]| text.tokens.iter().any(|token| token.is_any(words));
    if text.has_at(0, &["call"]) || (has_any(&["procedure"]) && !text.has_at(0, &["show"])) {
        return Err(Skip::Procedure);
    }
    if text.has(&["for", "update"]) || text.has(&["for", "share"]) || has_any(&["lock"]) {
        return Err(Skip::Locks);
    }
    if has_any(&["into", "outfile", "update", "delete", "nextval"]) || text.has(&["next", "value", "for"]) {
        return Err(Skip::Writes);
    }
    if has_any(&[";"]) {
        return Err(Skip::Unreadable);
    }
    if let Some(call) =
        text.calls().find(|call| is_unsafe_function(&call.text) || objects.is_loadable(&call.text))
    {
        return Err(Skip::Function(call.text.clone()));
    }
    let names = text.names().collect();
    let calls = text.calls().map(|call| call.text.as_str()).collect();
    let mut traits = objects.traits(&names, &calls, database);
    // InnoDB takes shared locks for the reads of any statement but a query.
    let reads_tables = traits.calls_routine || has_any(&["select"]);
    match traits.hazard.take() {
        _ if text.has_at(0, &["show"]) && reads_tables => Err(Skip::Locks),
        Some(hazard) => Err(hazard),
        None => Ok(traits),
    }
}

pub(super) fn is_unsafe_function(name: &str) -> bool {
    UNSAFE_FUNCTIONS.contains(&name) || UNSAFE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
