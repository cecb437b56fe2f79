//! A snapshot of the grant tables.

use serde_json::Value;
use tidewater_sysvars::Values;
use tidewater_types::{Json, JsonValue, SqlError};

use crate::errors::INVALID_ATTRIBUTE;
use crate::limits::Limits;
use crate::roles::RoleGrant;
use crate::tls::TlsRequirement;
use crate::{AccountName, ClientTls, Rights, host};

pub(crate) const MICROS_PER_DAY: i64 = 86_400_000_000;

/// All accounts and grants at one point in time.
#[derive(Debug, Clone, Default)]
pub struct Accounts {
    pub(crate) users: Vec<Account>,
    pub(crate) databases: Vec<ObjectGrant>,
    pub(crate) tables: Vec<ObjectGrant>,
    pub(crate) columns: Vec<ObjectGrant>,
    pub(crate) routines: Vec<ObjectGrant>,
    pub(crate) dynamic: Vec<DynamicGrant>,
    pub(crate) roles: Vec<RoleGrant>,
    pub(crate) default_roles: Vec<RoleGrant>,
    pub(crate) history: Vec<PastPassword>,
    pub(crate) is_security_enhanced: bool,
}

impl Accounts {
    /// Returns the snapshot with `'root'@'%'` as a new database has it: all privileges and the given password hash.
    #[must_use]
    pub fn with_root(&self, plugin: &str, auth_string: Vec<u8>, now_micros: i64) -> Self {
        let (mut next, root) = (self.clone(), Account::new(&crate::roles::root(), plugin, now_micros));
        next.put(Account { auth_string, rights: Rights::all(), ..root });
        next
    }

    /// Returns whether there is no account at all.
    pub fn is_empty(&self) -> bool {
        self.users.is_empty()
    }

    /// Returns the account with exactly this name.
    pub fn find(&self, user: &str, host: &str) -> Option<&Account> {
        self.users.iter().find(|account| account.user == user && account.host.eq_ignore_ascii_case(host))
    }

    /// Returns an account that is assigned to a resource group.
    pub fn member_of_group(&self, group: &str) -> Option<&Account> {
        self.users.iter().find(|account| account.resource_group() == Some(group))
    }

    /// Returns the account that a client logs in to. The most specific host wins, then a named user.
    pub fn matching(&self, user: &str, client_host: &str) -> Option<&Account> {
        self.users
            .iter()
            .filter(|account| account.user == user || account.user.is_empty())
            .filter(|account| host::matches(&account.host, client_host))
            .min_by_key(|account| (host::specificity(&account.host), account.user.is_empty()))
    }

    /// Returns the rows of `mysql.global_priv`: host, user and TLS requirement.
    pub fn global_priv_rows(&self) -> Vec<Vec<tidewater_types::Datum>> {
        let row = |account: &Account| {
            [&account.host, &account.user, &account.tls.to_json().to_string()]
                .map(crate::privileges::text)
                .into()
        };
        self.users.iter().map(row).collect()
    }

    /// Returns an `ALTER USER` for each privileged account that other machines can use without a credential.
    pub fn without_password(&self) -> Vec<String> {
        let names = self.open_to_network().into_iter().map(|(name, _)| name);
        names.map(|name| format!("ALTER USER {name} IDENTIFIED BY '...'")).collect()
    }

    /// Returns the accounts of [`Self::without_password`], each with its quoted name.
    #[doc(hidden)]
    pub fn open_to_network(&self) -> Vec<(String, &Account)> {
        let has_rights = |account: &Account| {
            let mut grants =
                [&self.databases, &self.tables, &self.columns, &self.routines].into_iter().flatten();
            let name = account.name();
            !account.rights.is_empty()
                || grants.any(|grant| grant.to == name)
                || self.roles.iter().any(|grant| grant.to == name)
                || self.dynamic.iter().any(|grant| grant.to == name)
        };
        let is_open = |account: &&Account| {
            account.auth_string.is_empty()
                && account.plugin != "auth_socket"
                && !account.locked
                && !account.tls.needs_certificate()
                && !matches!(account.host.as_str(), "localhost" | "127.0.0.1" | "::1")
                && has_rights(account)
        };
        let open = self.users.iter().filter(is_open);
        open.map(|account| (crate::show::quoted_name(&account.name()), account)).collect()
    }

    /// Returns the snapshot without the grants on a routine, or `None` if there are none. The path is the database, the
    /// routine, and `FUNCTION` or `PROCEDURE`; the database alone selects all of its routines.
    pub fn without_routine_grants(&self, path: &[&str]) -> Option<Self> {
        self.routines.iter().any(|grant| grant.is_under(path)).then(|| {
            let mut rest = self.clone();
            rest.routines.retain(|grant| !grant.is_under(path));
            rest
        })
    }

    pub(crate) fn put(&mut self, account: Account) {
        match self.users.iter_mut().find(|old| old.user == account.user && old.host == account.host) {
            Some(old) => *old = account,
            None => self.users.push(account),
        }
    }

    /// Removes all privileges except the static global ones, which are in the account's own row.
    pub(crate) fn remove_grants(&mut self, name: &AccountName) {
        for grants in self.object_grants() {
            grants.retain(|grant| grant.to != *name);
        }
        self.dynamic.retain(|grant| grant.to != *name);
    }

    pub(crate) fn remove(&mut self, name: &AccountName) {
        self.users.retain(|account| !account.is(name));
        self.remove_grants(name);
        for grants in [&mut self.roles, &mut self.default_roles] {
            grants.retain(|grant| grant.to != *name && grant.role != *name);
        }
        self.history.retain(|past| past.account != *name);
    }

    pub(crate) fn rename(&mut self, from: &AccountName, to: &AccountName) {
        // An account that was deleted from `mysql.user` directly may have left grants under the new name.
        self.remove(to);
        for account in self.users.iter_mut().filter(|account| account.is(from)) {
            (account.user, account.host) = to.clone();
        }
        let rename = |name: &mut AccountName| {
            if name == from {
                name.clone_from(to);
            }
        };
        self.object_grants().into_iter().flatten().for_each(|grant| rename(&mut grant.to));
        self.dynamic.iter_mut().for_each(|grant| rename(&mut grant.to));
        self.roles.iter_mut().chain(&mut self.default_roles).for_each(|grant| rename(&mut grant.to));
        self.history.iter_mut().for_each(|past| rename(&mut past.account));
    }

    fn object_grants(&mut self) -> [&mut Vec<ObjectGrant>; 4] {
        [&mut self.databases, &mut self.tables, &mut self.columns, &mut self.routines]
    }
}

/// A row of `mysql.user`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Account {
    /// The user name; empty for the anonymous user.
    pub user: String,
    /// An address, a network or a LIKE pattern.
    pub host: String,
    /// The authentication plugin.
    pub plugin: String,
    /// The hash of the primary password; empty if there is none.
    pub auth_string: Vec<u8>,
    /// `ACCOUNT LOCK`.
    pub locked: bool,
    pub(crate) rights: Rights,
    pub(crate) tls: TlsRequirement,
    pub(crate) limits: Limits,
    pub(crate) expired: bool,
    pub(crate) changed_micros: i64,
    // For these four options, `None` follows the global variable.
    pub(crate) lifetime_days: Option<u64>,
    pub(crate) reuse_history: Option<u64>,
    pub(crate) reuse_days: Option<u64>,
    pub(crate) require_current: Option<bool>,
    /// `User_attributes`, in MySQL's layout.
    pub(crate) attributes: Value,
}

impl Account {
    pub(crate) fn new(name: &AccountName, plugin: &str, changed_micros: i64) -> Self {
        let ((user, host), attributes) = (name.clone(), serde_json::json!({}));
        Self { user, host, plugin: plugin.to_owned(), changed_micros, attributes, ..Self::default() }
    }

    /// Returns the hash that `RETAIN CURRENT PASSWORD` kept.
    pub fn secondary_password(&self) -> Option<&[u8]> {
        self.attributes["additional_password"].as_str().filter(|hash| !hash.is_empty()).map(str::as_bytes)
    }

    /// Whether a connection satisfies the `REQUIRE` clause. `None` is an unencrypted connection.
    pub fn accepts(&self, connection: Option<&ClientTls>) -> bool {
        self.tls.accepts(connection)
    }

    /// Whether the account must change its password before it can run other statements.
    pub fn is_password_expired(&self, globals: &Values, now_micros: i64) -> bool {
        let days = self.lifetime_days.or_else(|| globals.by_name("default_password_lifetime").parse().ok());
        let age_days = u64::try_from((now_micros - self.changed_micros) / MICROS_PER_DAY).unwrap_or(0);
        self.expired
            || (self.stores_password()
                && !self.auth_string.is_empty()
                && days.is_some_and(|days| days > 0 && age_days >= days))
    }

    /// Whether `auth_string` is a password hash rather than the argument of an [`Authenticator`](crate::Authenticator).
    pub(crate) fn stores_password(&self) -> bool {
        matches!(self.plugin.as_str(), "" | "mysql_native_password" | "caching_sha2_password")
    }

    pub(crate) fn name(&self) -> AccountName {
        (self.user.clone(), self.host.clone())
    }

    pub(crate) fn is(&self, name: &AccountName) -> bool {
        self.user == name.0 && self.host == name.1
    }

    /// Returns `FAILED_LOGIN_ATTEMPTS` and `PASSWORD_LOCK_TIME`, in which -1 is `UNBOUNDED`.
    pub(crate) fn locking(&self) -> [i64; 2] {
        ["failed_login_attempts", "password_lock_time_days"]
            .map(|name| self.attributes["Password_locking"][name].as_i64().unwrap_or(0))
    }

    /// Returns the resource group of the account's sessions, unless that is the default group.
    pub fn resource_group(&self) -> Option<&str> {
        self.attributes["resource_group"].as_str().filter(|name| !matches!(*name, "" | "default"))
    }

    /// Returns `COMMENT` and `ATTRIBUTE` as MySQL prints JSON.
    pub(crate) fn metadata(&self) -> Option<String> {
        Some(Json::parse(&self.attributes.get("metadata")?.to_string()).ok()?.to_string())
    }

    /// Applies a JSON merge patch to the attributes.
    pub(crate) fn patch_attributes(&mut self, patch: &Value) -> Result<(), SqlError> {
        let merged = || {
            let [old, patch] =
                [&self.attributes, patch].map(|value| JsonValue::parse(&value.to_string()).ok());
            serde_json::from_str(&old?.merge_patch(patch?).to_json().to_string()).ok()
        };
        self.attributes = merged().ok_or_else(|| INVALID_ATTRIBUTE.with(&[]))?;
        Ok(())
    }
}

/// A row of `mysql.db`, `tables_priv`, `columns_priv` or `procs_priv`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ObjectGrant {
    pub(crate) to: AccountName,
    /// A database pattern; a database and table; those and a column; or a database, routine and routine type.
    pub(crate) path: Vec<String>,
    pub(crate) rights: Rights,
    /// Stored for tables only.
    pub(crate) grantor: String,
}

impl ObjectGrant {
    /// Whether the path starts with these names, ignoring case.
    pub(crate) fn is_under(&self, path: &[&str]) -> bool {
        self.path.iter().zip(path).all(|(own, name)| {
            own == name
                || own.chars().flat_map(char::to_lowercase).eq(name.chars().flat_map(char::to_lowercase))
        })
    }
}

/// A row of `mysql.global_grants`: a privilege without a column of its own, such as `BACKUP_ADMIN`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DynamicGrant {
    pub(crate) to: AccountName,
    /// In upper case.
    pub(crate) privilege: String,
    /// WITH GRANT OPTION.
    pub(crate) grantable: bool,
}

/// A row of `mysql.password_history`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PastPassword {
    pub(crate) account: AccountName,
    pub(crate) set_micros: i64,
    pub(crate) hash: Vec<u8>,
}
