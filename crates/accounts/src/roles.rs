//! Roles: accounts whose privileges others have, while the role is active in their session.
//!
//! `mysql.role_edges` tells which role was granted to which account, roles among them; `mysql.default_roles` which are
//! active from the login on.

use std::collections::BTreeSet;

use tidewater_parser::ast::{RoleSelection, UserName};
use tidewater_types::SqlError;

use crate::Accounts;
use crate::errors::ROLE_NOT_GRANTED;
use crate::privileges::{Row, text};

/// An account's or role's name and host.
pub type AccountName = (String, String);

/// A row of `mysql.role_edges`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoleGrant {
    pub(crate) role: AccountName,
    pub(crate) to: AccountName,
    /// WITH ADMIN OPTION.
    pub(crate) admin: bool,
}

pub(crate) fn root() -> AccountName {
    ("root".to_owned(), "%".to_owned())
}

fn is_same(name: &UserName, account: &AccountName) -> bool {
    name.user == account.0 && name.host.eq_ignore_ascii_case(&account.1)
}

impl Accounts {
    /// The roles granted to an account itself, in order.
    pub fn roles_of(&self, account: &AccountName) -> Vec<AccountName> {
        let granted = self.roles.iter().filter(|grant| grant.to == *account);
        let mut roles: Vec<_> = granted.map(|grant| grant.role.clone()).collect();
        roles.sort_unstable();
        roles
    }

    /// The roles that are active when an account logs in.
    pub fn default_roles_of(&self, account: &AccountName) -> Vec<AccountName> {
        let defaults = self.default_roles.iter().filter(|grant| grant.to == *account);
        defaults.map(|grant| grant.role.clone()).collect()
    }

    /// Returns the roles that `SET ROLE` activates, or error 3530 if one was not granted to the account.
    pub fn select_roles(
        &self,
        account: &AccountName,
        selection: &RoleSelection,
    ) -> Result<Vec<AccountName>, SqlError> {
        let mut roles = self.roles_of(account);
        match selection {
            RoleSelection::Default => return Ok(self.default_roles_of(account)),
            RoleSelection::Roles(names) => return self.granted_roles(account, names),
            RoleSelection::None => roles.clear(),
            RoleSelection::All => {}
            RoleSelection::AllExcept(names) => {
                roles.retain(|role| !names.iter().any(|name| is_same(name, role)))
            }
        }
        Ok(roles)
    }

    pub(crate) fn granted_roles(
        &self,
        account: &AccountName,
        names: &[UserName],
    ) -> Result<Vec<AccountName>, SqlError> {
        let mut roles = self.roles_of(account);
        if let Some(name) = names.iter().find(|name| !roles.iter().any(|role| is_same(name, role))) {
            return Err(ROLE_NOT_GRANTED.with(&[&name.user, &name.host, &account.0, &account.1]));
        }
        roles.retain(|role| names.iter().any(|name| is_same(name, role)));
        Ok(roles)
    }

    /// Returns the value of `CURRENT_ROLE()`.
    pub fn current_role(&self, account: Option<&AccountName>, active: &[AccountName]) -> String {
        let granted =
            account.filter(|_| !active.is_empty()).map(|account| self.roles_of(account)).unwrap_or_default();
        let names: Vec<_> = granted
            .iter()
            .filter(|role| active.contains(role))
            .map(|(user, host)| format!("`{user}`@`{host}`"))
            .collect();
        if names.is_empty() { "NONE".to_owned() } else { names.join(",") }
    }

    /// An account and all whose privileges it has by way of its active roles: those that were granted to it, and those
    /// that these have, and so on.
    pub(crate) fn holders(&self, account: &AccountName, active: &[AccountName]) -> Vec<AccountName> {
        let mut holders = vec![account.clone()];
        if active.is_empty() {
            return holders;
        }
        let granted = self.roles_of(account);
        let mut seen = BTreeSet::from([account.clone()]);
        let mut open: Vec<_> = active.iter().filter(|role| granted.contains(role)).cloned().collect();
        while let Some(role) = open.pop() {
            if seen.insert(role.clone()) {
                open.extend(self.roles_of(&role));
                holders.push(role);
            }
        }
        holders
    }
}

impl super::Privileges {
    /// The rows of `information_schema.applicable_roles`.
    pub fn applicable_role_rows(&self) -> Vec<Row> {
        let Some(account) = &self.account else { return Vec::new() };
        let all = Self::new(self.accounts.clone(), self.account.clone(), &self.accounts.roles_of(account));
        let mut rows = Vec::new();
        for grantee in &all.holders {
            for role in self.accounts.roles_of(grantee) {
                let names =
                    [account, grantee, &role].into_iter().flat_map(|(name, host)| [name.as_str(), host]);
                let with_admin = RoleGrant { role: role.clone(), to: grantee.clone(), admin: true };
                let grantable = if self.accounts.roles.contains(&with_admin) { "YES" } else { "NO" };
                rows.push(names.chain([grantable, self.is_default(&role), "NO"]).map(text).collect());
            }
        }
        rows
    }

    /// The rows of `information_schema.enabled_roles`.
    pub fn enabled_role_rows(&self) -> Vec<Row> {
        let granted = self.account.iter().flat_map(|account| self.accounts.roles_of(account));
        granted
            .filter(|role| self.holders.contains(role))
            .map(|role| [role.0.as_str(), &role.1, self.is_default(&role), "NO"].map(text).into())
            .collect()
    }

    fn is_default(&self, role: &AccountName) -> &'static str {
        if self.account.iter().any(|account| self.accounts.default_roles_of(account).contains(role)) {
            "YES"
        } else {
            "NO"
        }
    }
}
