//! CREATE ROLE, GRANT and REVOKE of roles, SET ROLE, SET DEFAULT ROLE.

use tidewater_parser::ast::{self, RoleSelection, UserName, UserRef};
use tidewater_types::{ErrorCode, SqlError};

use super::users::{quoted, shown};
use crate::error::{sql_error, tidb_error};
use crate::privileges::{AccountName, Rights};
use crate::result::OkResult;
use crate::session::Session;

impl Session {
    /// A role is an account that nobody logs in to.
    pub(crate) async fn create_role(&mut self, create: &ast::CreateRole) -> Result<OkResult, SqlError> {
        let privileges = self.privileges();
        if !privileges.has_global(Rights::CREATE_ROLE) {
            privileges.check_global(Rights::CREATE_USER, "CREATE ROLE or CREATE USER")?;
        }
        let accounts = self.db.accounts();
        let mut failed = Vec::new();
        let mut statements = Vec::new();
        for role in &create.roles {
            if accounts.find(&role.user, &role.host).is_some() {
                failed.push(shown(role));
                continue;
            }
            statements.push(format!(
                "INSERT INTO mysql.user (Host, User, account_locked, password_expired, User_attributes) \
                 VALUES ({}, {}, 'Y', 'Y', '{{}}')",
                quoted(&role.host),
                quoted(&role.user),
            ));
        }
        if !failed.is_empty() {
            if !create.if_not_exists {
                let message = format!("Operation CREATE ROLE failed for {}", failed.join(","));
                return Err(sql_error(ErrorCode::CannotUser, message));
            }
            for name in &failed {
                self.warnings.push_note(3163, format!("Role {name} already exists."));
            }
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    pub(crate) async fn grant_role(&mut self, grant: &ast::GrantRole) -> Result<OkResult, SqlError> {
        self.privileges().check_global(Rights::SUPER, "SUPER or ROLE_ADMIN")?;
        let option = if grant.with_admin_option { 'Y' } else { 'N' };
        self.change_role_edges(&grant.roles, &grant.users, |role, user| grant_role(role, user, option)).await
    }

    pub(crate) async fn revoke_role(&mut self, revoke: &ast::RevokeRole) -> Result<OkResult, SqlError> {
        self.privileges().check_global(Rights::SUPER, "SUPER or ROLE_ADMIN")?;
        let default = self.change_role_edges(&revoke.roles, &revoke.users, |role, user| {
            format!("DELETE FROM mysql.role_edges WHERE {}", edge(role, user, "FROM_", "TO_"))
        });
        default.await?;
        self.change_role_edges(&revoke.roles, &revoke.users, |role, user| {
            format!("DELETE FROM mysql.default_roles WHERE {}", edge(role, user, "DEFAULT_ROLE_", ""))
        })
        .await
    }

    async fn change_role_edges(
        &mut self,
        roles: &[UserName],
        users: &[UserRef],
        statement: impl Fn(&UserName, &UserName) -> String,
    ) -> Result<OkResult, SqlError> {
        let users: Vec<UserName> = users.iter().map(|user| self.named_user(user)).collect();
        roles.iter().chain(&users).try_for_each(|name| self.check_known(name))?;
        let pairs = users.iter().flat_map(|user| roles.iter().map(move |role| (role, user)));
        let statements = pairs.map(|(role, user)| statement(role, user)).collect();
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    /// Error 3523 for an account or role that does not exist.
    fn check_known(&self, name: &UserName) -> Result<(), SqlError> {
        if self.db.accounts().find(&name.user, &name.host).is_some() {
            return Ok(());
        }
        Err(tidb_error(3523, format!("Unknown authorization ID `{}`@`{}`", name.user, name.host)))
    }

    pub(crate) fn set_role(&mut self, selection: &RoleSelection) -> Result<OkResult, SqlError> {
        let Some(account) = self.options.account.clone() else { return Ok(self.ok()) };
        let accounts = self.db.accounts();
        self.active_roles = match selection {
            RoleSelection::Default => accounts.default_roles_of(&account),
            selection => self.chosen_roles(&account, selection)?,
        };
        self.session_info = None;
        Ok(self.ok())
    }

    /// Those of an account's roles that a statement chooses.
    pub(super) fn chosen_roles(
        &self,
        account: &AccountName,
        selection: &RoleSelection,
    ) -> Result<Vec<AccountName>, SqlError> {
        let mut granted = self.db.accounts().roles_of(account);
        match selection {
            RoleSelection::Default | RoleSelection::None => Ok(Vec::new()),
            RoleSelection::All => Ok(granted),
            RoleSelection::AllExcept(without) => {
                granted.retain(|role| !without.iter().any(|name| is_same(name, role)));
                Ok(granted)
            }
            RoleSelection::Roles(roles) => self.granted_roles(account, roles),
        }
    }

    /// Error 3523 unless all of the roles exist.
    pub(super) fn known_roles(&self, roles: &[UserName]) -> Result<Vec<AccountName>, SqlError> {
        let known = |role: &UserName| {
            self.check_known(role)?;
            Ok((role.user.clone(), role.host.clone()))
        };
        roles.iter().map(known).collect()
    }

    /// Error 3530 unless all of the roles were granted to the account.
    pub(crate) fn granted_roles(
        &self,
        account: &AccountName,
        roles: &[UserName],
    ) -> Result<Vec<AccountName>, SqlError> {
        let granted = self.db.accounts().roles_of(account);
        let check = |role: &UserName| {
            granted.iter().find(|granted| is_same(role, granted)).cloned().ok_or_else(|| {
                let (user, host) = account;
                let message = format!("`{}`@`{}` is not granted to {user}@{host}", role.user, role.host);
                tidb_error(3530, message)
            })
        };
        roles.iter().map(check).collect()
    }

    pub(crate) async fn set_default_role(&mut self, set: &ast::SetDefaultRole) -> Result<OkResult, SqlError> {
        let mut statements = Vec::new();
        for user in &set.users {
            let name = self.named_user(user);
            let account = (name.user.clone(), name.host.clone());
            if self.options.account.as_ref() != Some(&account) {
                self.privileges().check_global(Rights::CREATE_USER, "CREATE USER")?;
            }
            self.check_known(&name)?;
            let roles = self.chosen_roles(&account, &set.roles)?;
            statements.extend(default_roles(&name, &roles));
        }
        self.change_accounts(statements).await?;
        Ok(self.ok())
    }

    /// CURRENT_ROLE().
    pub(crate) fn current_role(&self) -> String {
        let Some(account) = self.options.account.as_ref().filter(|_| !self.active_roles.is_empty()) else {
            return "NONE".to_owned();
        };
        let granted = self.db.accounts().roles_of(account);
        let mut names: Vec<String> = self
            .active_roles
            .iter()
            .filter(|role| granted.contains(role))
            .map(|(user, host)| format!("`{user}`@`{host}`"))
            .collect();
        names.sort_unstable();
        if names.is_empty() { "NONE".to_owned() } else { names.join(",") }
    }
}

/// The statement that gives a role to an account.
pub(super) fn grant_role(role: &UserName, user: &UserName, with_admin_option: char) -> String {
    format!(
        "REPLACE INTO mysql.role_edges (FROM_HOST, FROM_USER, TO_HOST, TO_USER, WITH_ADMIN_OPTION) \
         VALUES ({}, {}, {}, {}, '{with_admin_option}')",
        quoted(&role.host),
        quoted(&role.user),
        quoted(&user.host),
        quoted(&user.user),
    )
}

/// The statements that give an account these roles by default, and no others.
pub(super) fn default_roles(name: &UserName, roles: &[AccountName]) -> Vec<String> {
    let (host, user) = (quoted(&name.host), quoted(&name.user));
    let mut statements =
        vec![format!("DELETE FROM mysql.default_roles WHERE HOST = {host} AND USER = {user}")];
    statements.extend(roles.iter().map(|(role, role_host)| {
        format!(
            "INSERT INTO mysql.default_roles VALUES ({host}, {user}, {}, {})",
            quoted(role_host),
            quoted(role)
        )
    }));
    statements
}

/// A row that names a role and its holder, whose columns have these prefixes.
fn edge(role: &UserName, user: &UserName, of_role: &str, of_user: &str) -> String {
    format!(
        "{of_role}HOST = {} AND {of_role}USER = {} AND {of_user}HOST = {} AND {of_user}USER = {}",
        quoted(&role.host),
        quoted(&role.user),
        quoted(&user.host),
        quoted(&user.user)
    )
}

fn is_same(name: &UserName, account: &AccountName) -> bool {
    name.user == account.0 && name.host.eq_ignore_ascii_case(&account.1)
}
