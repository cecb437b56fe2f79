//! Which databases, tables and accounts a channel replicates. The rules apply in MySQL's order.

use serde::{Deserialize, Serialize};
use tidewater_accounts::like;
use tidewater_parser::ast::{ReplicaOption, UserName};
use tidewater_types::SqlError;

use crate::config::invalid;

/// Accounts that belong to the server's own software, and MariaDB's role that every account has.
const BUILT_IN_USERS: [&str; 5] = ["mysql.sys", "mysql.session", "mysql.infoschema", "mariadb.sys", "PUBLIC"];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Filter {
    pub(crate) do_databases: Vec<String>,
    pub(crate) ignore_databases: Vec<String>,
    /// Names and patterns have the form `database.table`.
    pub(crate) do_tables: Vec<String>,
    pub(crate) ignore_tables: Vec<String>,
    pub(crate) do_patterns: Vec<String>,
    pub(crate) ignore_patterns: Vec<String>,
    pub(crate) rewrites: Vec<(String, String)>,
    /// User names, at any host.
    #[serde(default)]
    ignore_users: Vec<String>,
    /// These have the form `user@host`.
    #[serde(default)]
    ignore_accounts: Vec<String>,
    /// Whether names that differ in case are different objects. The source decides this for each connection.
    #[serde(skip)]
    pub(crate) is_case_sensitive: bool,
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
            "REPLICATE_IGNORE_USER" => self.ignore_users = values,
            "REPLICATE_IGNORE_ACCOUNT" if values.iter().all(|account| account.contains('@')) => {
                self.ignore_accounts = values
            }
            _ => return Err(invalid(option)),
        }
        Ok(())
    }

    /// Returns the local name of a database. The other rules refer to local names.
    pub(crate) fn rewrite<'a>(&'a self, database: &'a str) -> &'a str {
        self.rewrites.iter().find(|(from, _)| self.is_same(from, database)).map_or(database, |(_, to)| to)
    }

    /// Returns the source's name of a local database.
    pub(crate) fn source_name<'a>(&'a self, database: &'a str) -> &'a str {
        self.rewrites.iter().find(|(_, to)| self.is_same(to, database)).map_or(database, |(from, _)| from)
    }

    /// Whether statements on the database itself, and on its routines and events, are replicated.
    pub(crate) fn includes_database(&self, database: &str) -> bool {
        let is_wanted =
            |pattern: &String| pattern.split_once('.').is_some_and(|(first, _)| self.like(database, first));
        let is_ignored =
            |pattern: &String| pattern.strip_suffix(".%").is_some_and(|first| self.like(database, first));
        let is_named =
            |table: &String| table.split_once('.').is_some_and(|(first, _)| self.is_same(first, database));
        self.passes_database_rules(database)
            && (self.do_tables.iter().any(is_named)
                || self.do_patterns.iter().any(is_wanted)
                || (!self.has_do_rules() && !self.ignore_patterns.iter().any(is_ignored)))
    }

    pub(crate) fn includes_table(&self, database: &str, table: &str) -> bool {
        let name = || format!("{database}.{table}");
        let names = |list: &[String]| !list.is_empty() && self.contains(list, &name());
        let matches = |patterns: &[String]| patterns.iter().any(|pattern| self.like(&name(), pattern));
        match self.passes_database_rules(database) {
            false => false,
            true if names(&self.do_tables) => true,
            true if names(&self.ignore_tables) => false,
            true => matches(&self.do_patterns) || !(matches(&self.ignore_patterns) || self.has_do_rules()),
        }
    }

    /// Account statements count as changes to `mysql.user`.
    pub(crate) fn includes_accounts(&self) -> bool {
        self.includes_table("mysql", "user")
    }

    pub(crate) fn includes_account(&self, account: &UserName) -> bool {
        let is_listed = |listed: &String| {
            listed
                .rsplit_once('@')
                .is_some_and(|(user, host)| user == account.user && host.eq_ignore_ascii_case(&account.host))
        };
        !BUILT_IN_USERS.contains(&account.user.as_str())
            && !self.ignore_users.contains(&account.user)
            && !self.ignore_accounts.iter().any(is_listed)
    }

    /// The tables of these databases differ between servers, and are never replicated.
    pub(crate) fn is_system_database(&self, name: &str) -> bool {
        ["mysql", "sys", "performance_schema"].iter().any(|system| self.is_same(name, system))
    }

    /// Whether the source takes two names of databases or tables for the same.
    pub(crate) fn is_same(&self, left: &str, right: &str) -> bool {
        left == right
            || (!self.is_case_sensitive
                && left.chars().flat_map(char::to_lowercase).eq(right.chars().flat_map(char::to_lowercase)))
    }

    fn has_do_rules(&self) -> bool {
        !self.do_tables.is_empty() || !self.do_patterns.is_empty()
    }

    fn passes_database_rules(&self, database: &str) -> bool {
        match self.do_databases.is_empty() {
            true => !self.contains(&self.ignore_databases, database),
            false => self.contains(&self.do_databases, database),
        }
    }

    fn contains(&self, list: &[String], name: &str) -> bool {
        list.iter().any(|listed| self.is_same(listed, name))
    }

    fn like(&self, name: &str, pattern: &str) -> bool {
        match self.is_case_sensitive {
            true => like(&without_case(name), &without_case(pattern)),
            false => like(name, pattern),
        }
    }
}

/// Moves capitals to a private use plane, which no name can contain, so that `like` cannot fold them.
fn without_case(text: &str) -> String {
    let moved = |capital: char| char::from_u32(0xF_0000 + u32::from(capital)).unwrap_or(capital);
    text.chars()
        .map(|letter| if letter.to_lowercase().eq([letter]) { letter } else { moved(letter) })
        .collect()
}
