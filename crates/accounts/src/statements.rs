//! The statements that change accounts. Each edits a private copy of the snapshot.

mod grants;
mod options;
mod passwords;
mod roles;
mod users;

use std::sync::Arc;

use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{Statement, UserName, UserRef};
use tidewater_sysvars::Values;
use tidewater_types::{ErrorCode, SqlError, SqlMode, Warning, WarningLevel};

use crate::errors::{NAME_TOO_LONG, needs};
use crate::{Account, AccountName, Accounts, Privileges, Rights};

const USER_CHARS_MAX: usize = 32;
const HOST_CHARS_MAX: usize = 255;

/// The session and server state that an account statement depends on.
#[non_exhaustive]
pub struct Context<'a> {
    /// The objects on which privileges can be granted.
    pub schema: &'a InfoSchema,
    /// The global variables.
    pub globals: Values,
    /// The current time in microseconds since the epoch.
    pub now_micros: i64,
    /// The source of password salts.
    pub random: &'a (dyn Fn() -> u64 + Sync),
    /// The account that runs the statement; `None` has all privileges.
    pub account: Option<AccountName>,
    /// Its active roles.
    pub roles: &'a [AccountName],
    /// The default database.
    pub database: Option<&'a str>,
    /// The session's SQL mode.
    pub sql_mode: SqlMode,
    /// `generated_random_password_length`.
    pub random_password_chars: usize,
    /// The authentication methods besides the two built-in password plugins.
    pub authenticators: &'a [std::sync::Arc<dyn crate::Authenticator>],
}

impl<'a> Context<'a> {
    /// Returns a context with all privileges and no default database.
    pub fn new(
        schema: &'a InfoSchema,
        globals: Values,
        now_micros: i64,
        random: &'a (dyn Fn() -> u64 + Sync),
    ) -> Self {
        let sql_mode = SqlMode::DEFAULT;
        Self {
            schema,
            globals,
            now_micros,
            random,
            account: None,
            roles: &[],
            database: None,
            sql_mode,
            random_password_chars: 20,
            authenticators: &[],
        }
    }
}

/// What a successful statement returns to the client.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// Warnings and notes.
    pub warnings: Vec<Warning>,
    /// The passwords that `RANDOM PASSWORD` generated, in clear text.
    pub generated_passwords: Vec<(AccountName, String)>,
}

impl Accounts {
    /// Runs a user, grant or role statement and returns the next snapshot. Privileges are checked against `self`.
    pub fn execute(
        self: &Arc<Self>,
        ctx: &Context<'_>,
        statement: &Statement,
    ) -> Result<(Self, Outcome), SqlError> {
        let actor = Privileges::new(Arc::clone(self), ctx.account.clone(), ctx.roles);
        let mut edit = Edit { ctx, actor, accounts: Self::clone(self), outcome: Outcome::default() };
        match statement {
            Statement::CreateUser(create) => users::create(&mut edit, create),
            Statement::AlterUser(alter) => users::alter(&mut edit, alter),
            Statement::DropUser(drop) => users::drop(&mut edit, drop),
            Statement::RenameUser(rename) => users::rename(&mut edit, rename),
            Statement::SetPassword(set) => passwords::set(&mut edit, set),
            Statement::Grant(grant) => grants::grant(&mut edit, grant),
            Statement::Revoke(revoke) => grants::revoke(&mut edit, revoke),
            Statement::CreateRole(create) => roles::create(&mut edit, create),
            Statement::GrantRole(grant) => roles::grant(&mut edit, grant),
            Statement::RevokeRole(revoke) => roles::revoke(&mut edit, revoke),
            Statement::SetDefaultRole(set) => set.users.iter().try_for_each(|user| {
                let name = edit.resolve(user)?;
                roles::set_default(&mut edit, &name, &set.roles)
            }),
            _ => Err(SqlError::new(ErrorCode::UnknownError, "The statement does not change accounts")),
        }?;
        Ok((edit.accounts, edit.outcome))
    }
}

/// A statement in progress.
struct Edit<'a> {
    ctx: &'a Context<'a>,
    /// The privileges of the session when the statement began.
    actor: Privileges,
    accounts: Accounts,
    outcome: Outcome,
}

impl Edit<'_> {
    fn resolve(&self, user: &UserRef) -> Result<AccountName, SqlError> {
        match user {
            UserRef::Named(name) => self.name(name),
            UserRef::Current => Ok(self.actor.name_of(user)),
        }
    }

    /// Validates a name and returns it as the grant tables store it.
    fn name(&self, name: &UserName) -> Result<AccountName, SqlError> {
        // CHAR columns drop trailing spaces.
        let name =
            (name.user.trim_end_matches(' ').to_owned(), name.host.trim_end_matches(' ').to_lowercase());
        if let Some(account) = self.find(&name) {
            return Ok(account.name());
        }
        for (text, what, limit) in
            [(&name.0, "user name", USER_CHARS_MAX), (&name.1, "host name", HOST_CHARS_MAX)]
        {
            if text.chars().count() > limit {
                return Err(NAME_TOO_LONG.with(&[&format_args!("{text:.70}"), &what, &limit]));
            }
        }
        if name.1.contains('@') {
            return Err(SqlError::new(ErrorCode::UnknownError, "Malformed hostname (illegal symbol: '@')"));
        }
        Ok(name)
    }

    fn find(&self, name: &AccountName) -> Option<&Account> {
        self.accounts.find(&name.0, &name.1)
    }

    /// Requires the privilege to alter other accounts. `names` lists it and any dynamic alternatives.
    fn check_user_admin(&self, names: &str) -> Result<(), SqlError> {
        if self.actor.has_table("mysql", "user", Rights::UPDATE) {
            return Ok(());
        }
        self.actor.check_global(Rights::CREATE_USER, names)
    }

    /// Only a system account can change another one, or grant a role that would create one.
    fn check_system_user(&self, target: &AccountName) -> Result<(), SqlError> {
        self.actor.check_restricted_account(target)?;
        if self.actor.is_system_user()
            || self.actor.is(target)
            || self.actor.has_dynamic("RESTRICTED_USER_ADMIN")
        {
            return Ok(());
        }
        let stored = &self.actor.accounts;
        let target = Privileges::new(Arc::clone(stored), Some(target.clone()), &stored.roles_of(target));
        if target.is_system_user() { Err(needs("SYSTEM_USER or SUPER")) } else { Ok(()) }
    }

    fn warn(&mut self, level: WarningLevel, error: SqlError) {
        self.outcome.warnings.push(Warning { level, code: error.code, message: error.message });
    }
}
