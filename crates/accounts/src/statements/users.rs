//! Accounts: CREATE, ALTER, DROP and RENAME USER, SET PASSWORD. The tables of `mysql` are changed through SQL, and
//! their image in memory is then read again.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_parser::ast::{self, AccountOptions, Credential, UserName, UserRef, UserSpec};
use tidewater_types::{ErrorCode, SqlError};

use crate::error::{sql_error, tidb_error};
use crate::password;
use crate::privileges::{Privileges, Rights};
use crate::result::OkResult;
use crate::session::Session;
use crate::statements::roles::{default_roles, grant_role};

/// Characters of a user's name.
const USER_CHARS_MAX: usize = 32;

/// The tables that name accounts, by `User` and `Host`.
const ACCOUNT_TABLES: [&str; 8] = [
    "user",
    "db",
    "tables_priv",
    "columns_priv",
    "procs_priv",
    "global_grants",
    "password_history",
    "default_roles",
];

/// The other columns that name accounts: a table, the user and the host.
const ROLE_COLUMNS: [(&str, &str, &str); 3] = [
    ("role_edges", "FROM_USER", "FROM_HOST"),
    ("role_edges", "TO_USER", "TO_HOST"),
    ("default_roles", "DEFAULT_ROLE_USER", "DEFAULT_ROLE_HOST"),
];

impl Session {
    pub(super) fn named_user(&self, user: &UserRef) -> UserName {
        match user {
            UserRef::Named(name) => UserName { user: name.user.clone(), host: name.host.to_lowercase() },
            UserRef::Current => match &self.options.account {
                Some((user, host)) => UserName { user: user.clone(), host: host.clone() },
                None => UserName { user: "root".to_owned(), host: "%".to_owned() },
            },
        }
    }

    /// Changes the system tables, all statements in one transaction, and reads the accounts again.
    pub(super) async fn change_accounts(&mut self, statements: Vec<String>) -> Result<(), SqlError> {
        let mut session = self.db.internal_session()?;
        session.query("BEGIN").await?;
        for statement in statements {
            if let Err(error) = session.query(&statement).await {
                session.close().await;
                return Err(error);
            }
        }
        session.query("COMMIT").await?;
        session.close().await;
        let db = Arc::clone(&self.db);
        db.notify(|notices| notices.accounts += 1).await?;
        db.reload_accounts().await?;
        self.is_password_expired = db.is_password_expired(self.options.account.as_ref());
        Ok(())
    }

    /// The password that a statement gives to an account with this plugin.
    fn new_password(&self, user: &str, spec: &UserSpec, plugin: &str) -> Result<NewPassword, SqlError> {
        let Some(auth) = &spec.auth else {
            self.check_password(user, "")?;
            return Ok(NewPassword { plugin: plugin.to_owned(), ..NewPassword::default() });
        };
        let mut new = NewPassword {
            plugin: auth.plugin.clone().unwrap_or_else(|| plugin.to_owned()),
            is_of_other_plugin: auth.plugin.as_ref().is_some_and(|named| named != plugin),
            ..NewPassword::default()
        };
        if !matches!(new.plugin.as_str(), "mysql_native_password" | "caching_sha2_password") {
            let message = format!("Plugin '{}' is not loaded", new.plugin);
            return Err(sql_error(ErrorCode::PluginIsNotLoaded, message));
        }
        match &auth.credential {
            Credential::None => self.check_password(user, "")?,
            Credential::Password(password) => {
                self.check_password(user, password)?;
                new.stored = self.hash(&new.plugin, password);
                new.clear = Some(password.clone());
            }
            Credential::Hash(hash) => {
                let valid = match new.plugin.as_str() {
                    "mysql_native_password" => password::is_native_hash(hash.as_bytes()),
                    _ => password::is_sha2_hash(hash.as_bytes()),
                };
                if !valid && !hash.is_empty() {
                    return Err(sql_error(
                        ErrorCode::PasswordFormat,
                        "The password hash doesn't have the expected format.",
                    ));
                }
                new.stored = hash.clone().into_bytes();
            }
            Credential::Random => return Err(crate::error::unsupported("RANDOM PASSWORD")),
        }
        Ok(new)
    }

    /// The stored form of a password.
    pub(crate) fn hash(&self, plugin: &str, text: &str) -> Vec<u8> {
        if plugin == "mysql_native_password" {
            return password::native_hash(text.as_bytes());
        }
        let mut salt = [0u8; password::NONCE_LEN];
        for byte in &mut salt {
            *byte = password::salt_byte(self.random.next_u64() as u8);
        }
        password::sha2_hash(text.as_bytes(), &salt)
    }

    pub(crate) async fn create_user(&mut self, create: &ast::CreateUser) -> Result<OkResult, SqlError> {
        self.privileges().check_global(Rights::CREATE_USER, "CREATE USER")?;
        let accounts = self.db.accounts();
        let mut failed = Vec::new();
        let mut statements = Vec::new();
        for spec in &create.users {
            let name = self.named_user(&spec.user);
            if accounts.find(&name.user, &name.host).is_some() {
                failed.push(shown(&name));
                continue;
            }
            statements.extend(self.insert_user(&name, spec, &create.options).await?);
            if !create.default_roles.is_empty() {
                // To have a role by default is to have it.
                let roles = self.known_roles(&create.default_roles)?;
                statements.extend(create.default_roles.iter().map(|role| grant_role(role, &name, 'N')));
                statements.extend(default_roles(&name, &roles));
            }
        }
        if !failed.is_empty() {
            let error = operation_failed("CREATE USER", &failed);
            if !create.if_not_exists {
                return Err(error);
            }
            for name in &failed {
                self.warnings.push_note(3163, format!("Authorization ID {name} already exists."));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    /// The statements that make an account.
    pub(super) async fn insert_user(
        &mut self,
        name: &UserName,
        spec: &UserSpec,
        options: &AccountOptions,
    ) -> Result<Vec<String>, SqlError> {
        check_user_length(name)?;
        let default_plugin = self.db.global_variable("default_authentication_plugin").unwrap_or_default();
        let password = self.new_password(&name.user, spec, &default_plugin)?;
        let mut statements = vec![format!(
            "INSERT INTO mysql.user (Host, User, plugin, authentication_string, User_attributes) \
             VALUES ({}, {}, {}, {}, '{{}}')",
            quoted(&name.host),
            quoted(&name.user),
            quoted(&password.plugin),
            hex_literal(&password.stored),
        )];
        statements.extend(update_user(name, &self.option_assignments(name, options)?));
        if !password.stored.is_empty() {
            statements.extend(
                self.note_password(name, &NewPassword { is_of_other_plugin: false, ..password }, options)
                    .await?,
            );
        }
        Ok(statements)
    }

    pub(crate) async fn alter_user(&mut self, alter: &ast::AlterUser) -> Result<OkResult, SqlError> {
        let accounts = self.db.accounts();
        let mut failed = Vec::new();
        let mut statements = Vec::new();
        for spec in &alter.users {
            let name = self.named_user(&spec.user);
            // One's own password is all that one may change without the privilege.
            if !self.is_own(&name) || alter.options != AccountOptions::default() {
                self.check_may_change(&name)?;
            }
            let Some(account) = accounts.find(&name.user, &name.host) else {
                failed.push(shown(&name));
                continue;
            };
            let mut assignments = Vec::new();
            if spec.auth.is_some() {
                let password = self.new_password(&name.user, spec, &account.plugin)?;
                statements.extend(self.note_password(&name, &password, &alter.options).await?);
                assignments.push(password.assignments());
            }
            assignments.extend(self.option_assignments(&name, &alter.options)?);
            statements.extend(update_user(&name, &assignments));
            if let Some(selection) = &alter.default_roles {
                let roles = self.chosen_roles(&(name.user.clone(), name.host.clone()), selection)?;
                statements.extend(default_roles(&name, &roles));
            }
        }
        if !failed.is_empty() {
            if !alter.if_exists {
                return Err(operation_failed("ALTER USER", &failed));
            }
            for name in &failed {
                self.warnings.push_note(3162, format!("User {name} does not exist."));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    /// Error 1227 unless the session's account may change another. Accounts of the system change only by their like.
    fn check_may_change(&self, name: &UserName) -> Result<(), SqlError> {
        let own = self.privileges();
        if !own.has_table("mysql", "user", Rights::UPDATE) {
            own.check_global(Rights::CREATE_USER, "CREATE USER")?;
        }
        let is_of_system =
            |account: &Privileges| account.has_global(Rights::SUPER) || account.has_dynamic("SYSTEM_USER");
        let changed = Privileges::new(self.db.accounts(), Some((name.user.clone(), name.host.clone())), &[]);
        if is_of_system(&changed) && !is_of_system(&own) && !own.has_dynamic("RESTRICTED_USER_ADMIN") {
            return Err(SqlError::with(ErrorCode::SpecificAccessDeniedError, &[&"SYSTEM_USER or SUPER"]));
        }
        Ok(())
    }

    fn is_own(&self, name: &UserName) -> bool {
        self.options.account.as_ref().is_some_and(|(user, host)| *user == name.user && *host == name.host)
    }

    pub(crate) async fn drop_user(&mut self, drop: &ast::DropUser) -> Result<OkResult, SqlError> {
        let privileges = self.privileges();
        if !(drop.role && privileges.has_global(Rights::DROP_ROLE)) {
            let name = if drop.role { "DROP ROLE or CREATE USER" } else { "CREATE USER" };
            privileges.check_global(Rights::CREATE_USER, name)?;
        }
        let accounts = self.db.accounts();
        let mut failed = Vec::new();
        let mut statements = Vec::new();
        for user in &drop.users {
            let name = self.named_user(user);
            if accounts.find(&name.user, &name.host).is_none() {
                failed.push(shown(&name));
                continue;
            }
            if !drop.role {
                self.check_may_change(&name)?;
            }
            for table in ACCOUNT_TABLES {
                statements.push(format!("DELETE FROM mysql.{table} WHERE {}", who(&name)));
            }
            let (user, host) = (quoted(&name.user), quoted(&name.host));
            statements.extend(ROLE_COLUMNS.iter().map(|(table, user_column, host_column)| {
                format!("DELETE FROM mysql.{table} WHERE {user_column} = {user} AND {host_column} = {host}")
            }));
        }
        if !failed.is_empty() {
            if !drop.if_exists {
                return Err(operation_failed("DROP USER", &failed));
            }
            for name in &failed {
                self.warnings.push_note(3162, format!("Authorization ID {name} does not exist."));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    pub(crate) async fn rename_user(&mut self, rename: &ast::RenameUser) -> Result<OkResult, SqlError> {
        self.privileges().check_global(Rights::CREATE_USER, "CREATE USER")?;
        let accounts = self.db.accounts();
        // As each pair leaves them for the next.
        let mut names: BTreeSet<(String, String)> =
            accounts.users.iter().map(|user| (user.user.clone(), user.host.to_lowercase())).collect();
        let mut statements = Vec::new();
        for (from, to) in &rename.renames {
            check_user_length(to)?;
            let name = |name: &UserName| (name.user.clone(), name.host.to_lowercase());
            let wrong = match (names.remove(&name(from)), names.insert(name(to))) {
                (false, _) => "old did not exist",
                (true, false) => "new did exist",
                (true, true) if from == to => "new did exist",
                (true, true) => "",
            };
            if !wrong.is_empty() {
                let what = format!("{}@{} TO {}@{} {wrong}", from.user, from.host, to.user, to.host);
                return Err(operation_failed("RENAME USER", &[what]));
            }
            statements.extend(ROLE_COLUMNS.iter().map(|(table, user, host)| {
                format!(
                    "UPDATE mysql.{table} SET {user} = {}, {host} = {} WHERE {user} = {} AND {host} = {}",
                    quoted(&to.user),
                    quoted(&to.host),
                    quoted(&from.user),
                    quoted(&from.host)
                )
            }));
            for table in ACCOUNT_TABLES {
                statements.push(format!(
                    "UPDATE mysql.{table} SET User = {}, Host = {} WHERE {}",
                    quoted(&to.user),
                    quoted(&to.host),
                    who(from)
                ));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    pub(crate) async fn set_password(&mut self, set: &ast::SetPassword) -> Result<OkResult, SqlError> {
        let name = self.named_user(set.user.as_ref().unwrap_or(&UserRef::Current));
        if !self.is_own(&name) {
            self.privileges().check_global(Rights::SUPER, "SUPER")?;
        }
        let accounts = self.db.accounts();
        let Some(account) = accounts.find(&name.user, &name.host) else {
            return Err(sql_error(
                ErrorCode::PasswordNoMatch,
                "Can't find any matching row in the user table",
            ));
        };
        let Some(text) = &set.password else { return Err(crate::error::unsupported("RANDOM PASSWORD")) };
        self.check_password(&name.user, text)?;
        let password = NewPassword {
            plugin: account.plugin.clone(),
            stored: self.hash(&account.plugin, text),
            clear: Some(text.clone()),
            is_of_other_plugin: false,
        };
        let mut statements = self.note_password(&name, &password, &AccountOptions::default()).await?;
        statements.extend(update_user(&name, &[password.assignments()]));
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }
}

/// Error 1470 for names that are too long.
fn check_user_length(name: &UserName) -> Result<(), SqlError> {
    if name.user.chars().count() <= USER_CHARS_MAX {
        return Ok(());
    }
    let shown: String = name.user.chars().take(70).collect();
    let limit = USER_CHARS_MAX;
    let message = format!("String '{shown}' is too long for user name (should be no longer than {limit})");
    Err(tidb_error(1470, message))
}

/// A password that a statement gives.
#[derive(Default)]
pub(super) struct NewPassword {
    pub(super) plugin: String,
    /// Its hash; empty for none.
    pub(super) stored: Vec<u8>,
    /// The password itself, unless the statement gave its hash.
    pub(super) clear: Option<String>,
    /// The account had another plugin until now.
    pub(super) is_of_other_plugin: bool,
}

impl NewPassword {
    /// What the account's row gets.
    fn assignments(&self) -> String {
        format!(
            "plugin = {}, authentication_string = {}, password_expired = 'N', password_last_changed = CURRENT_TIMESTAMP",
            quoted(&self.plugin),
            hex_literal(&self.stored)
        )
    }
}

/// The change of an account's row, if there is one.
fn update_user(name: &UserName, assignments: &[String]) -> Option<String> {
    let update = || format!("UPDATE mysql.user SET {} WHERE {}", assignments.join(", "), who(name));
    (!assignments.is_empty()).then(update)
}

pub(super) fn shown(name: &UserName) -> String {
    format!("'{}'@'{}'", name.user, name.host)
}

pub(super) fn who(name: &UserName) -> String {
    format!("User = {} AND Host = {}", quoted(&name.user), quoted(&name.host))
}

/// A string literal.
pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// Bytes as a literal.
pub(crate) fn hex_literal(bytes: &[u8]) -> String {
    if bytes.is_empty() { "''".to_owned() } else { format!("x'{}'", hex::encode(bytes)) }
}

pub(super) fn ssl_type(options: &ast::AccountOptions) -> &'static str {
    match options.require.first().map(|(kind, _)| kind.as_str()) {
        None | Some("NONE") => "",
        Some("SSL") => "ANY",
        Some("X509") => "X509",
        Some(_) => "SPECIFIED",
    }
}

fn operation_failed(operation: &str, names: &[String]) -> SqlError {
    sql_error(ErrorCode::CannotUser, format!("Operation {operation} failed for {}", names.join(",")))
}
