//! Translates MariaDB's schema changes and account statements into statements with the same meaning in Tidewater.
//!
//! # Invariants
//! * **A table gets the same definition by either route**: from its `SHOW CREATE TABLE` ([`Definitions`]), or from the
//!   statements that built it ([`translate`]). Only the names of `CHECK` constraints may differ.
//! * **The result depends only on the text and the [`Catalog`]**, so it can be computed again after a crash.
//! * **A change of meaning is a note or a [`Refusal`].** Text that is not understood is left for the parser to judge.
//!
//! # Tour
//! `tokens` reads the text, and `expression` replaces collations and functions in it. `column`, `key` and `check` are
//! the parts of a `table`, which `create` builds and `alter` changes. `account` and `program` have the other
//! statements. `value` decodes the row images of MariaDB's own types.

mod account;
mod alter;
mod check;
mod collation;
mod column;
mod create;
mod duplicates;
mod expression;
mod key;
mod program;
mod table;
mod tokens;
pub(crate) mod value;

use std::collections::BTreeSet;

use tidewater_types::{Charset, SqlMode};

pub use collation::collation;
use tokens::{Cursor, Token, render, tokenize};

/// The local schema. All arguments are names on the source.
pub trait Catalog {
    /// Whether changes to this table are applied locally.
    fn is_replicated(&self, database: &str, table: &str) -> bool;
    /// Returns the local counterpart of a table or view.
    fn table(&self, database: &str, table: &str) -> Option<LocalTable>;
    /// Whether any table of the database has a `CHECK` constraint of this name, in any letter case.
    fn has_check(&self, database: &str, name: &str) -> bool;
    /// Returns the default character set of a database.
    fn charset(&self, database: &str) -> Option<Charset>;
}

/// A table as it is before a statement.
#[derive(Debug, Clone)]
pub struct LocalTable {
    database: String,
    definition: String,
    has_triggers: bool,
}

impl LocalTable {
    /// `database` is the local name. `definition` is Tidewater's `SHOW CREATE TABLE`, or empty for a view.
    pub fn new(database: &str, definition: String, has_triggers: bool) -> Self {
        Self { database: database.to_owned(), definition, has_triggers }
    }
}

/// What a logged statement becomes. It has no `Debug` output, because a step may contain a password.
#[derive(Default)]
#[non_exhaustive]
pub struct Translation {
    /// The steps, in order. There are none if the statement changes nothing.
    pub steps: Vec<Step>,
    /// A last statement, which applies only if the account that ran the original exists locally.
    pub grant_to_invoker: Option<String>,
    /// Differences of which the operator should know.
    pub notes: Vec<String>,
}

/// A part of a [`Translation`].
#[derive(Clone, PartialEq, Eq)]
pub enum Step {
    /// A schema change or an account statement, with the source's names.
    Statement(String),
    /// A `DELETE` with local names, which must not cascade. Repeating it changes nothing.
    Delete(String),
    /// A condition on the local rows.
    Require {
        /// A query with local names, which must return no row.
        query: String,
        /// Why the statement cannot be applied if it does.
        problem: String,
    },
}

/// Why a statement has no equivalent. It never contains a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

type Result<T, E = Refusal> = std::result::Result<T, E>;

/// Translates a statement of the binary log. `database` is its default database.
pub fn translate(
    sql: &[u8],
    database: &str,
    sql_mode: SqlMode,
    catalog: &dyn Catalog,
) -> Result<Translation> {
    let mut translator = Translator { catalog, database, sql_mode, output: Translation::default() };
    translator.statement(&tokenize(sql, sql_mode)?)?;
    Ok(translator.output)
}

/// Translates the definitions of one server, which are then created in an empty schema.
#[derive(Debug, Default)]
pub struct Definitions {
    /// The databases and lowercase names of the `CHECK` constraints so far.
    checks: BTreeSet<(String, String)>,
}

/// A definition in Tidewater's dialect.
#[non_exhaustive]
pub struct Translated {
    /// The statement.
    pub sql: String,
    /// Differences of which the operator should know.
    pub notes: Vec<String>,
}

impl Definitions {
    /// Translates the output of `SHOW CREATE`, or a line of `SHOW GRANTS`. `sql_mode` is that of a stored program.
    pub fn translate(&mut self, database: &str, shown: &[u8], sql_mode: &str) -> Result<Translated> {
        let mut mode = SqlMode::empty();
        for name in sql_mode.split(',') {
            match name {
                "ANSI_QUOTES" => mode |= SqlMode::ANSI_QUOTES,
                "NO_BACKSLASH_ESCAPES" => mode |= SqlMode::NO_BACKSLASH_ESCAPES,
                "ORACLE" | "EMPTY_STRING_IS_NULL" | "SIMULTANEOUS_ASSIGNMENT" => {
                    return unsupported(&format!("sql_mode {name}"));
                }
                _ => {}
            }
        }
        let Translation { mut steps, notes, .. } = translate(shown, database, mode, &*self)?;
        // The steps before a GRANT repeat what SHOW CREATE USER has.
        let Some(Step::Statement(sql)) = steps.pop() else {
            return Err(Refusal("the definition is empty".to_owned()));
        };
        if sql.starts_with("CREATE TABLE") {
            let checks = table::Table::read(&sql, mode)?.checks.into_iter().filter_map(|check| check.name);
            self.checks.extend(checks.map(|name| (database.to_owned(), name.to_lowercase())));
        }
        Ok(Translated { sql, notes })
    }
}

impl Catalog for Definitions {
    fn is_replicated(&self, _: &str, _: &str) -> bool {
        true
    }

    fn table(&self, _: &str, _: &str) -> Option<LocalTable> {
        None
    }

    fn has_check(&self, database: &str, name: &str) -> bool {
        self.checks.contains(&(database.to_owned(), name.to_lowercase()))
    }

    fn charset(&self, _: &str) -> Option<Charset> {
        None
    }
}

struct Translator<'a> {
    catalog: &'a dyn Catalog,
    database: &'a str,
    sql_mode: SqlMode,
    output: Translation,
}

impl Translator<'_> {
    fn statement(&mut self, mut tokens: &[Token]) -> Result<()> {
        while let Some((last, rest)) = tokens.split_last()
            && last.is_symbol(";")
        {
            tokens = rest;
        }
        let mut cursor = Cursor::new(tokens);
        // The event has the values that these variables had during the statement.
        while cursor.eat("SET STATEMENT") {
            cursor.until(&["FOR"]);
            cursor.eat("FOR");
        }
        let whole = cursor.rest;
        if cursor.eat("CREATE") {
            let replaces = cursor.eat("OR REPLACE");
            let presence = if replaces { Existing::Replace } else { Existing::Keep };
            if cursor.eat("TABLE") {
                return self.create_table(cursor, presence);
            } else if cursor.eat_any(&["DATABASE", "SCHEMA"]) {
                return self.create_database(cursor, presence);
            } else if cursor.eat("USER") {
                return self.create_user(cursor, presence);
            } else if cursor.eat("ROLE") {
                return self.create_role(cursor, presence);
            } else if cursor.is_any(&["INDEX", "UNIQUE", "FULLTEXT", "SPATIAL"]) {
                return self.create_index(cursor, presence);
            } else if cursor.is("SEQUENCE") {
                return unsupported("sequences");
            } else if !cursor.is("TEMPORARY") {
                return self.program(whole);
            }
        } else if cursor.eat("ALTER") {
            if cursor.is_any(&["TABLE", "ONLINE", "IGNORE"]) {
                return self.alter_table(cursor);
            } else if cursor.eat_any(&["DATABASE", "SCHEMA"]) {
                return self.alter_database(cursor);
            } else if cursor.eat("USER") {
                return self.alter_user(cursor);
            } else if cursor.is("SEQUENCE") {
                return unsupported("sequences");
            }
            return self.program(whole);
        } else if cursor.eat("DROP INDEX") {
            return self.drop_index(cursor);
        } else if cursor.eat("RENAME TABLE") || cursor.eat("RENAME TABLES") {
            return self.rename_tables(cursor);
        } else if cursor.is_any(&["DROP TABLE", "DROP TABLES", "TRUNCATE"]) {
            self.run(create::without_wait(whole));
            return Ok(());
        } else if cursor.eat("GRANT") {
            return self.grant(cursor);
        } else if cursor.eat("REVOKE") {
            return self.revoke(cursor);
        } else if cursor.eat("SET PASSWORD") {
            return self.set_password(cursor);
        } else if cursor.eat("SET DEFAULT ROLE") {
            return self.set_default_role(cursor);
        }
        if !whole.is_empty() {
            self.run(render(whole));
        }
        Ok(())
    }

    fn run(&mut self, sql: String) {
        self.output.steps.push(Step::Statement(sql));
    }

    fn note(&mut self, note: String) {
        if !self.output.notes.contains(&note) {
            self.output.notes.push(note);
        }
    }
}

/// What `CREATE` does with an object of the same name.
#[derive(Clone, Copy, PartialEq)]
enum Existing {
    Keep,
    Replace,
}

fn unsupported<T>(feature: &str) -> Result<T> {
    Err(Refusal(format!("MariaDB's {feature} cannot be replicated")))
}

/// For a statement that MariaDB has accepted in a form that is unknown here.
fn expected(what: &str) -> Refusal {
    Refusal(format!("MariaDB's syntax is not understood: expected {what}"))
}
