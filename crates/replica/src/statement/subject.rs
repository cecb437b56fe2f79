//! Finds what a logged statement changes, from its first words.
//!
//! The filter must come before the parser: a statement on an object that is not replicated may have any syntax.

use tidewater_binlog_client::QueryEvent;
use tidewater_parser::ast::{Ident, ObjectName, UserName};
use tidewater_types::SqlError;

use super::rewrite::Names;
use super::tokens::Tokens;
use crate::failure::fatal;
use crate::run::Context;

/// What can stand between CREATE, ALTER or DROP and the kind of the object.
const MODIFIERS: &[&str] = &[
    "OR",
    "REPLACE",
    "ONLINE",
    "OFFLINE",
    "IGNORE",
    "UNIQUE",
    "FULLTEXT",
    "SPATIAL",
    "VECTOR",
    "ALGORITHM",
    "=",
    "UNDEFINED",
    "MERGE",
    "TEMPTABLE",
    "SQL",
    "SECURITY",
    "INVOKER",
    "AGGREGATE",
    "UNDO",
];
const DATABASE_OPTIONS: &[&str] =
    &["DEFAULT", "CHARACTER", "CHAR", "CHARSET", "COLLATE", "ENCRYPTION", "READ", "COMMENT"];

pub(super) enum Subject {
    /// Statistics, caches, files, plugins or temporary tables.
    Server,
    /// A new temporary table, which hides a stored one of the same name.
    Temporary(ObjectName),
    /// A database, or one of its routines or events. `None` is the default database.
    Database(Option<Ident>),
    /// The definitions of tables, views or sequences.
    Tables(Vec<ObjectName>),
    /// Rows, of one table if that is known without parsing.
    Rows(Option<ObjectName>),
    /// The accounts that change, and possibly some roles. The list is empty if they are not known.
    Accounts(Vec<UserName>),
    Unknown,
}

impl Subject {
    pub(super) fn of(query: &QueryEvent, sql: &[u8]) -> Self {
        read(query, &mut Tokens::new(query, sql)).unwrap_or(Self::Unknown)
    }

    /// Returns false only if the statement certainly changes nothing that is replicated.
    pub(super) fn is_replicated(&self, cx: &Context, query: &QueryEvent) -> Result<bool, SqlError> {
        let filter = cx.filter();
        let mut names = Names::new(filter, query);
        Ok(match self {
            Self::Server => false,
            Self::Temporary(name) => {
                let (schema, mut name) = (cx.db.info_schema(), name.clone());
                let is_included = names.table(&mut name);
                let database = name.schema.as_deref().unwrap_or(filter.rewrite(&query.database));
                let hidden = schema.table(database, &name.name);
                if is_included && hidden.is_some_and(|table| filter.is_same(table.name.as_str(), &name.name))
                {
                    return Err(fatal(
                        "the source has logged a temporary table with the name of a replicated table, and statements \
                         on the two cannot be told apart; binlog_format must be ROW",
                    ));
                }
                false
            }
            // A loadable function has no database.
            Self::Database(None) if query.database.is_empty() => false,
            Self::Database(name) => names.database(name.clone().as_mut()),
            Self::Tables(tables) => tables.iter().any(|table| names.table(&mut table.clone())),
            Self::Accounts(accounts) => {
                filter.includes_accounts()
                    && (accounts.is_empty()
                        || accounts.iter().any(|account| filter.includes_account(account)))
            }
            Self::Rows(_) | Self::Unknown => true,
        })
    }
}

fn read(query: &QueryEvent, tokens: &mut Tokens<'_>) -> Option<Subject> {
    let mut verb = tokens.next()?;
    while verb.is(&["SET"]) && tokens.eat(&["STATEMENT"]) {
        tokens.seek(&["FOR"])?;
        verb = tokens.next()?;
    }
    Some(match verb.text.to_ascii_uppercase().as_str() {
        "FLUSH" | "OPTIMIZE" | "REPAIR" | "INSTALL" | "UNINSTALL" => Subject::Server,
        // MariaDB's ANALYZE can also run a statement.
        "ANALYZE" if tokens.is_at(&["TABLE", "TABLES"]) => Subject::Server,
        "INSERT" | "REPLACE" => {
            while tokens.eat(&["LOW_PRIORITY", "DELAYED", "HIGH_PRIORITY", "IGNORE", "INTO"]) {}
            Subject::Rows(tokens.object_name())
        }
        "LOAD" => Subject::Rows(tokens.seek(&["TABLE"]).and_then(|_| tokens.object_name())),
        "UPDATE" | "DELETE" | "WITH" | "SELECT" | "DO" => Subject::Rows(None),
        "TRUNCATE" => {
            tokens.eat(&["TABLE"]);
            Subject::Tables(vec![tokens.object_name()?])
        }
        "RENAME" if tokens.eat(&["USER"]) => Subject::Accounts(Vec::new()),
        "RENAME" if tokens.eat(&["TABLE", "TABLES"]) => Subject::Tables(tables(tokens, &["TO", ","])?),
        "GRANT" | "REVOKE" => accounts_after(query, tokens, &["TO", "FROM"]),
        "SET" if tokens.eat(&["PASSWORD", "DEFAULT"]) => accounts_after(query, tokens, &["FOR", "TO"]),
        verb @ ("CREATE" | "ALTER" | "DROP") => definition(query, tokens, verb)?,
        _ => return None,
    })
}

fn definition(query: &QueryEvent, tokens: &mut Tokens<'_>, verb: &str) -> Option<Subject> {
    loop {
        if tokens.eat(&["DEFINER"]) {
            if tokens.eat(&["="]) {
                tokens.account(query);
            }
        } else if !tokens.eat(MODIFIERS) {
            break;
        }
    }
    let kind = tokens.next()?.text.to_ascii_uppercase();
    if kind == "TEMPORARY" || (kind == "PACKAGE" && tokens.is_at(&["BODY"])) {
        tokens.next();
    }
    tokens.skip_if_exists();
    Some(match (verb, kind.as_str()) {
        ("CREATE", "TEMPORARY") => Subject::Temporary(tokens.object_name()?),
        (_, "TEMPORARY" | "TABLESPACE" | "LOGFILE" | "SERVER" | "INSTANCE" | "REFERENCE" | "RESOURCE") => {
            Subject::Server
        }
        (_, "USER" | "ROLE") => Subject::Accounts(accounts(query, tokens).unwrap_or_default()),
        ("ALTER", "DATABASE" | "SCHEMA") if tokens.is_at(DATABASE_OPTIONS) => Subject::Unknown,
        (_, "DATABASE" | "SCHEMA") => Subject::Database(Some(tokens.object_name()?.name)),
        ("DROP", "TABLE" | "TABLES" | "VIEW" | "SEQUENCE") => Subject::Tables(tables(tokens, &[","])?),
        ("ALTER", "TABLE") => {
            let mut names = vec![tokens.object_name()?];
            // A new name, or the other table of an operation on a partition.
            while tokens.seek(&["RENAME", "TABLE"]).is_some() {
                if !tokens.is_at(&["COLUMN", "INDEX", "KEY"]) {
                    tokens.eat(&["TO", "AS", "="]);
                    names.push(tokens.object_name()?);
                }
            }
            Subject::Tables(names)
        }
        (_, "TABLE" | "VIEW" | "SEQUENCE") => Subject::Tables(vec![tokens.object_name()?]),
        (_, "INDEX") => Subject::Tables(vec![tokens.seek(&["ON"]).and_then(|_| tokens.object_name())?]),
        ("CREATE", "TRIGGER") => {
            let trigger = tokens.object_name()?;
            let table = tokens.seek(&["ON"]).and_then(|_| tokens.object_name())?;
            Subject::Tables(vec![ObjectName { schema: table.schema.or(trigger.schema), name: table.name }])
        }
        ("ALTER", "EVENT") if tokens.clone().seek(&["RENAME"]).is_some() => Subject::Unknown,
        (_, "TRIGGER" | "PROCEDURE" | "FUNCTION" | "EVENT" | "PACKAGE" | "LIBRARY") => {
            let name = tokens.object_name()?;
            // A loadable function has no list of parameters.
            if tokens.is_at(&["RETURNS"]) { Subject::Server } else { Subject::Database(name.schema) }
        }
        _ => return None,
    })
}

fn tables(tokens: &mut Tokens<'_>, separators: &[&str]) -> Option<Vec<ObjectName>> {
    tokens.skip_if_exists();
    let mut names = vec![tokens.object_name()?];
    while tokens.seek(separators).is_some() {
        names.push(tokens.object_name()?);
    }
    Some(names)
}

fn accounts_after(query: &QueryEvent, tokens: &mut Tokens<'_>, words: &[&str]) -> Subject {
    Subject::Accounts(tokens.seek(words).and_then(|_| accounts(query, tokens)).unwrap_or_default())
}

fn accounts(query: &QueryEvent, tokens: &mut Tokens<'_>) -> Option<Vec<UserName>> {
    let mut names = vec![tokens.account(query)?];
    while tokens.seek(&[","]).is_some() {
        names.push(tokens.account(query)?);
    }
    Some(names)
}
