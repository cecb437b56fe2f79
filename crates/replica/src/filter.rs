//! Which databases and tables a channel replicates. The rules apply in MySQL's order.

use serde::{Deserialize, Serialize};
use tidewater_accounts::like;
use tidewater_parser::ast::ReplicaOption;
use tidewater_types::SqlError;

use crate::config::invalid;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Filter {
    pub(crate) do_databases: Vec<String>,
    pub(crate) ignore_databases: Vec<String>,
    /// Names and patterns have the form `database.table`.
    pub(crate) do_tables: Vec<String>,
    pub(crate) ignore_tables: Vec<String>,
    pub(crate) do_patterns: Vec<String>,
    pub(crate) ignore_patterns: Vec<String>,
    pub(crate) rewrites: Vec<(String, String)>,
}

impl Filter {
    pub(crate) fn set(&mut self, option: &ReplicaOption) -> Result<(), SqlError> {
        let (values, pairs) = (option.values.clone(), option.values.as_chunks::<2>().0.iter());
        let are_qualified = values.iter().all(|pattern| pattern.contains('.'));
        match option.name.as_str() {
            "REPLICATE_DO_DB" => self.do_databases = values,
            "REPLICATE_IGNORE_DB" => self.ignore_databases = values,
            "REPLICATE_DO_TABLE" => self.do_tables = pairs.map(|name| name.join(".")).collect(),
            "REPLICATE_IGNORE_TABLE" => self.ignore_tables = pairs.map(|name| name.join(".")).collect(),
            "REPLICATE_WILD_DO_TABLE" if are_qualified => self.do_patterns = values,
            "REPLICATE_WILD_IGNORE_TABLE" if are_qualified => self.ignore_patterns = values,
            "REPLICATE_REWRITE_DB" => self.rewrites = pairs.cloned().map(Into::into).collect(),
            _ => return Err(invalid(option)),
        }
        Ok(())
    }

    /// Returns the local name of a database. The other rules refer to local names.
    pub(crate) fn rewrite<'a>(&'a self, database: &'a str) -> &'a str {
        self.rewrites.iter().find(|(from, _)| is_same(from, database)).map_or(database, |(_, to)| to)
    }

    /// Whether statements on the database itself, and on its routines and events, are replicated.
    pub(crate) fn includes_database(&self, database: &str) -> bool {
        let is_wanted =
            |pattern: &String| pattern.split_once('.').is_some_and(|(first, _)| like(database, first));
        let is_ignored =
            |pattern: &String| pattern.strip_suffix(".%").is_some_and(|first| like(database, first));
        let is_named =
            |table: &String| table.split_once('.').is_some_and(|(first, _)| is_same(first, database));
        self.passes_database_rules(database)
            && (self.do_tables.iter().any(is_named)
                || self.do_patterns.iter().any(is_wanted)
                || (!self.has_do_rules() && !self.ignore_patterns.iter().any(is_ignored)))
    }

    pub(crate) fn includes_table(&self, database: &str, table: &str) -> bool {
        let name = || format!("{database}.{table}");
        let names = |list: &[String]| !list.is_empty() && contains(list, &name());
        let matches = |patterns: &[String]| patterns.iter().any(|pattern| like(&name(), pattern));
        match self.passes_database_rules(database) {
            false => false,
            true if names(&self.do_tables) => true,
            true if names(&self.ignore_tables) => false,
            true => matches(&self.do_patterns) || !(matches(&self.ignore_patterns) || self.has_do_rules()),
        }
    }

    fn has_do_rules(&self) -> bool {
        !self.do_tables.is_empty() || !self.do_patterns.is_empty()
    }

    fn passes_database_rules(&self, database: &str) -> bool {
        match self.do_databases.is_empty() {
            true => !contains(&self.ignore_databases, database),
            false => contains(&self.do_databases, database),
        }
    }
}

/// The tables of these databases differ between servers, and are never replicated.
pub(crate) fn is_system_database(name: &str) -> bool {
    ["mysql", "sys", "performance_schema"].iter().any(|system| name.eq_ignore_ascii_case(system))
}

fn contains(list: &[String], name: &str) -> bool {
    list.iter().any(|listed| is_same(listed, name))
}

fn is_same(left: &str, right: &str) -> bool {
    left.chars().flat_map(char::to_lowercase).eq(right.chars().flat_map(char::to_lowercase))
}
