//! Security Enhanced Mode: objects and operations that need a `RESTRICTED_*` privilege, which SUPER does not imply.

use std::sync::Arc;

use tidewater_types::SqlError;

use super::{Privileges, Rights};
use crate::errors::needs;
use crate::{AccountName, Accounts};

pub(super) const TABLES_ADMIN: &str = "RESTRICTED_TABLES_ADMIN";
pub(super) const PREFIX: &str = "RESTRICTED_";

const HIDDEN_TABLES: &[(&str, &[&str])] = &[
    ("mysql", &["gc_delete_range", "gc_delete_range_done", "global_variables", "tidb"]),
    (
        "information_schema",
        &[
            "cluster_config",
            "cluster_load_history",
            "cluster_log",
            "cluster_memory_consumers",
            "load_history",
            "memory_consumers",
            "metrics_history",
            "metrics_tables",
            "tidb_hot_regions",
        ],
    ),
];

/// Variables that describe the host or control its logs and memory.
const HIDDEN_VARIABLES: &[&str] = &[
    "basedir",
    "datadir",
    "general_log",
    "general_log_file",
    "hostname",
    "log_output",
    "plugin_dir",
    "plugin_load",
    "slow_query_log",
    "slow_query_log_file",
    "tidb_config",
    "tidb_enable_slow_log",
    "tidb_general_log",
    "tidb_record_plan_in_slow_log",
    "tidb_redact_log",
    "tidb_restricted_read_only",
    "tidb_server_memory_limit",
    "tidb_slow_log_threshold",
    "tidb_slow_query_file",
    "tmpdir",
];

/// Variables that drivers read, but with which an administrator could act as a restricted account.
const READ_ONLY_VARIABLES: &[&str] = &["init_connect", "mandatory_roles"];

impl Accounts {
    /// Makes all checks against this snapshot follow Security Enhanced Mode.
    pub fn enhance_security(&mut self) {
        self.is_security_enhanced = true;
    }
}

impl Privileges {
    /// In Security Enhanced Mode, fails with error 1227 unless the account has this `RESTRICTED_*` privilege.
    pub fn check_restricted(&self, privilege: &str) -> Result<(), SqlError> {
        if self.lacks(privilege) { Err(needs(privilege)) } else { Ok(()) }
    }

    /// Whether the account may read a system variable, given by its canonical name.
    pub fn sees_variable(&self, name: &str) -> bool {
        !(self.lacks("RESTRICTED_VARIABLES_ADMIN") && HIDDEN_VARIABLES.contains(&name))
    }

    /// Fails with error 1227 if Security Enhanced Mode forbids setting a system variable.
    pub fn check_variable(&self, name: &str) -> Result<(), SqlError> {
        let is_restricted = HIDDEN_VARIABLES.contains(&name)
            || READ_ONLY_VARIABLES.contains(&name)
            || name.starts_with("audit_log_");
        if is_restricted { self.check_restricted("RESTRICTED_VARIABLES_ADMIN") } else { Ok(()) }
    }

    /// Returns the user names whose connections Security Enhanced Mode protects from this account.
    pub fn protected_users(&self) -> Vec<String> {
        if !self.lacks("RESTRICTED_CONNECTION_ADMIN") {
            return Vec::new();
        }
        let others = self.accounts.users.iter().map(|account| account.name()).filter(|name| !self.is(name));
        others.filter(|name| self.of_account(name).is_restricted_account()).map(|(user, _)| user).collect()
    }

    /// Fails unless this account may make another one the definer of a view or program.
    pub fn check_definer(&self, user: &str, host: &str) -> Result<(), SqlError> {
        self.check_global(Rights::SUPER, "SUPER or SET_USER_ID or SET_ANY_DEFINER")?;
        let by_pattern = || self.accounts.matching(user, host).filter(|account| account.user == user);
        let Some(definer) = self.accounts.find(user, host).or_else(by_pattern) else {
            self.check_restricted("RESTRICTED_USER_ADMIN")?;
            return self.check_global(Rights::SUPER, "SUPER or SET_USER_ID or ALLOW_NONEXISTENT_DEFINER");
        };
        self.check_restricted_account(&definer.name())?;
        let is_allowed = self.is_system_user() || !self.of_account(&definer.name()).is_system_user();
        if is_allowed { Ok(()) } else { Err(needs("SYSTEM_USER")) }
    }

    /// Fails if Security Enhanced Mode protects an account or role, or another host of its user, from this one.
    pub(crate) fn check_restricted_account(&self, target: &AccountName) -> Result<(), SqlError> {
        // Once a definer is dropped, its name can match another host of the same user.
        let mut namesakes = self.accounts.users.iter().filter(|account| account.user == target.0);
        let is_protected = self.lacks("RESTRICTED_USER_ADMIN")
            && !self.is(target)
            && namesakes.any(|account| self.of_account(&account.name()).is_restricted_account());
        if is_protected { Err(needs("RESTRICTED_USER_ADMIN")) } else { Ok(()) }
    }

    pub(super) fn lacks(&self, privilege: &str) -> bool {
        self.accounts.is_security_enhanced && !self.has_dynamic(privilege)
    }

    /// Returns the privileges that grants can give on a database, table or column.
    pub(super) fn ceiling(&self, path: &[&str]) -> Rights {
        let is =
            |position: usize, name: &str| path.get(position).is_some_and(|own| own.to_lowercase() == name);
        let is_hidden =
            |(database, tables): &(&str, &[&str])| is(0, database) && tables.iter().any(|table| is(1, table));
        if !self.lacks(TABLES_ADMIN) {
            Rights::all()
        } else if is(0, "metrics_schema") || HIDDEN_TABLES.iter().any(is_hidden) {
            Rights::empty()
        } else if is(0, "mysql") {
            Rights::SELECT | Rights::SHOW_VIEW | Rights::EXECUTE | Rights::GRANT
        } else {
            Rights::all()
        }
    }

    /// Returns the privileges of an account with all of its roles.
    fn of_account(&self, name: &AccountName) -> Self {
        Self::new(Arc::clone(&self.accounts), Some(name.clone()), &self.accounts.roles_of(name))
    }

    fn is_restricted_account(&self) -> bool {
        self.accounts
            .dynamic
            .iter()
            .any(|grant| grant.privilege.starts_with(PREFIX) && self.holders.contains(&grant.to))
    }
}
