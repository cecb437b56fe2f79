//! Roles: accounts whose privileges others have, while the role is active in their session.
//!
//! `mysql.role_edges` tells which role was granted to which account, roles among them; `mysql.default_roles` which are
//! active from the login on.

use std::collections::BTreeSet;

use super::Accounts;
use crate::infoschema::{Row, text};

/// An account's or role's name and host.
pub(crate) type AccountName = (String, String);

/// A row of `mysql.role_edges`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RoleGrant {
    pub(crate) role: AccountName,
    pub(crate) to: AccountName,
}

impl Accounts {
    /// The roles granted to an account itself, in order.
    pub(crate) fn roles_of(&self, account: &AccountName) -> Vec<AccountName> {
        let granted = self.roles.iter().filter(|grant| grant.to == *account);
        let mut roles: Vec<_> = granted.map(|grant| grant.role.clone()).collect();
        roles.sort_unstable();
        roles
    }

    /// The roles that are active when an account logs in.
    pub(crate) fn default_roles_of(&self, account: &AccountName) -> Vec<AccountName> {
        let defaults = self.default_roles.iter().filter(|grant| grant.to == *account);
        defaults.map(|grant| grant.role.clone()).collect()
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
    pub(crate) fn applicable_role_rows(&self) -> Vec<Row> {
        let Some(account) = &self.account else { return Vec::new() };
        let all = Self::new(self.accounts.clone(), self.account.clone(), &self.accounts.roles_of(account));
        let mut rows = Vec::new();
        for grantee in &all.holders {
            for role in self.accounts.roles_of(grantee) {
                let names =
                    [account, grantee, &role].into_iter().flat_map(|(name, host)| [name.as_str(), host]);
                rows.push(names.chain(["NO", self.is_default(&role), "NO"]).map(text).collect());
            }
        }
        rows
    }

    /// The rows of `information_schema.enabled_roles`.
    pub(crate) fn enabled_role_rows(&self) -> Vec<Row> {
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
