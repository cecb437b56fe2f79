//! SHOW GRANTS and SHOW CREATE USER.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use tidewater_catalog::quote_identifier;
use tidewater_parser::ast::{UserName, UserRef};
use tidewater_types::{ErrorCode, SqlError};

use crate::accounts::ObjectGrant;
use crate::errors::operation_failed;
use crate::limits::LIMIT_NAMES;
use crate::privileges::RIGHTS;
use crate::{Account, AccountName, Privileges, Rights};

impl Privileges {
    /// Returns the column name and the lines of `SHOW GRANTS [FOR user [USING roles]]`.
    pub fn show_grants(
        &self,
        user: Option<&UserRef>,
        using: &[UserName],
    ) -> Result<(String, Vec<String>), SqlError> {
        let name = self.name_of(user.unwrap_or(&UserRef::Current));
        if !self.counts(&name.0, &name.1) {
            self.check_table("mysql", "user", Rights::SELECT, "SELECT")?;
        }
        if self.accounts.find(&name.0, &name.1).is_none() {
            return Err(SqlError::with(ErrorCode::NonexistingGrant, &[&name.0, &name.1]));
        }
        let roles = match user {
            Some(UserRef::Current) | None if using.is_empty() => self.holders.clone(),
            _ => self.accounts.granted_roles(&name, using)?,
        };
        let column =
            user.map_or("Grants for User".to_owned(), |_| format!("Grants for {}@{}", name.0, name.1));
        Ok((column, Self::new(self.accounts.clone(), Some(name.clone()), &roles).grant_statements(&name)))
    }

    /// Returns the column name and the statement of `SHOW CREATE USER`.
    pub fn show_create_user(&self, user: &UserRef) -> Result<(String, String), SqlError> {
        let name = self.name_of(user);
        let sees_hashes = self.has_table("mysql", "user", Rights::SELECT);
        if !sees_hashes && !self.is(&name) {
            return Err(self.database_denied("mysql"));
        }
        let who = quoted_name(&name);
        let account =
            self.accounts.find(&name.0, &name.1).ok_or_else(|| operation_failed("SHOW CREATE USER", &who))?;
        let hash = match sees_hashes || account.auth_string.is_empty() {
            true => quoted(&String::from_utf8_lossy(&account.auth_string)),
            false => "<secret>".to_owned(),
        };
        let mut clauses =
            vec![format!("CREATE USER {who} IDENTIFIED WITH {} AS {hash}", quoted(&account.plugin))];
        let roles: Vec<_> = self.accounts.default_roles_of(&name).iter().map(quoted_name).collect();
        if !roles.is_empty() {
            clauses.push(format!("DEFAULT ROLE {}", roles.join(",")));
        }
        clauses.extend(option_clauses(account));
        Ok((format!("CREATE USER for {}@{}", name.0, name.1), clauses.join(" ")))
    }

    fn grant_statements(&self, name: &AccountName) -> Vec<String> {
        let (accounts, who) = (&self.accounts, quoted_name(name));
        let mut lines = vec![line(self.global(), Rights::all_but_grant(), "*.*", &who)];
        for (grants, all) in [(&accounts.databases, Rights::DATABASE), (&accounts.tables, Rights::TABLE)] {
            lines.extend(
                self.merged(grants).iter().map(|(path, rights)| line(*rights, all, &object(path), &who)),
            );
        }
        lines.extend(column_lines(&self.merged(&accounts.columns), &who));
        for (path, rights) in self.merged(&accounts.routines) {
            lines.push(line(rights, Rights::all(), &format!("{} {}", path[2], object(path)), &who));
        }
        for (admin, option) in [(false, ""), (true, " WITH ADMIN OPTION")] {
            let granted = accounts.roles.iter().filter(|grant| grant.to == *name && grant.admin == admin);
            let mut roles: Vec<_> = granted.map(|grant| quoted_name(&grant.role)).collect();
            roles.sort_unstable();
            if !roles.is_empty() {
                lines.push(format!("GRANT {} TO {who}{option}", roles.join(", ")));
            }
        }
        let held = || accounts.dynamic.iter().filter(|grant| self.holders.contains(&grant.to));
        let grantable: BTreeSet<&str> =
            held().filter(|grant| grant.grantable).map(|grant| grant.privilege.as_str()).collect();
        let others: BTreeSet<&str> = held().map(|grant| grant.privilege.as_str()).collect();
        let others: Vec<&str> = others.difference(&grantable).copied().collect();
        for (names, option) in [(others, ""), (grantable.into_iter().collect(), " WITH GRANT OPTION")] {
            if !names.is_empty() {
                lines.push(format!("GRANT {} ON *.* TO {who}{option}", names.join(",")));
            }
        }
        lines
    }

    /// Combines the grants of the account and its active roles by object.
    fn merged<'g>(&self, grants: &'g [ObjectGrant]) -> IndexMap<&'g [String], Rights> {
        let mut merged = IndexMap::<&[String], Rights>::new();
        for grant in grants.iter().filter(|grant| self.holders.contains(&grant.to)) {
            *merged.entry(&grant.path).or_default() |= grant.rights;
        }
        merged
    }
}

fn option_clauses(account: &Account) -> Vec<String> {
    let mut clauses = vec![account.tls.to_string()];
    let limits = LIMIT_NAMES.iter().zip(account.limits).filter(|(_, limit)| *limit > 0);
    let limits: Vec<_> = limits.map(|((option, _), limit)| format!("{option} {limit}")).collect();
    if !limits.is_empty() {
        clauses.push(format!("WITH {}", limits.join(" ")));
    }
    clauses.push(match account.lifetime_days {
        _ if account.expired => "PASSWORD EXPIRE".to_owned(),
        None => "PASSWORD EXPIRE DEFAULT".to_owned(),
        Some(0) => "PASSWORD EXPIRE NEVER".to_owned(),
        Some(days) => format!("PASSWORD EXPIRE INTERVAL {days} DAY"),
    });
    clauses.push(format!(
        "ACCOUNT {} PASSWORD HISTORY {} PASSWORD REUSE INTERVAL {}",
        if account.locked { "LOCK" } else { "UNLOCK" },
        account.reuse_history.map_or("DEFAULT".to_owned(), |count| count.to_string()),
        account.reuse_days.map_or("DEFAULT".to_owned(), |days| format!("{days} DAY")),
    ));
    if let Some(required) = account.require_current {
        clauses.push(format!("PASSWORD REQUIRE CURRENT{}", if required { "" } else { " OPTIONAL" }));
    }
    for (option, value) in ["FAILED_LOGIN_ATTEMPTS", "PASSWORD_LOCK_TIME"].into_iter().zip(account.locking())
    {
        match value {
            0 => {}
            ..0 => clauses.push(format!("{option} UNBOUNDED")),
            _ => clauses.push(format!("{option} {value}")),
        }
    }
    clauses.extend(account.metadata().map(|metadata| format!("ATTRIBUTE {}", quoted(&metadata))));
    // MySQL ignores this form of comment, so it can still load the statement.
    clauses.extend(account.resource_group().map(|group| {
        format!("/*T![resource_group] RESOURCE GROUP {} */", tidewater_parser::ast::Ident(group.to_owned()))
    }));
    clauses
}

/// Returns one statement for each table.
fn column_lines(grants: &IndexMap<&[String], Rights>, who: &str) -> Vec<String> {
    let mut tables = BTreeMap::<_, BTreeMap<_, Rights>>::new();
    for (path, rights) in grants {
        tables.entry(object(path)).or_default().insert(quote_identifier(&path[2], '`'), *rights);
    }
    let lines = tables.into_iter().map(|(table, columns)| {
        let lists = RIGHTS.iter().filter_map(|(right, name, _)| {
            let granted = columns.iter().filter(|(_, rights)| rights.contains(*right));
            let names: Vec<_> = granted.map(|(name, _)| name.as_str()).collect();
            (!names.is_empty()).then(|| format!("{name} ({})", names.join(", ")))
        });
        format!("GRANT {} ON {table} TO {who}", lists.collect::<Vec<_>>().join(", "))
    });
    lines.collect()
}

fn line(rights: Rights, all: Rights, on: &str, who: &str) -> String {
    let names = if rights.contains(all) {
        "ALL PRIVILEGES".to_owned()
    } else {
        let names = rights.names();
        if names.is_empty() { "USAGE".to_owned() } else { names.join(",") }
    };
    let option = if rights.contains(Rights::GRANT) { " WITH GRANT OPTION" } else { "" };
    format!("GRANT {names} ON {on} TO {who}{option}")
}

fn object(path: &[String]) -> String {
    let name = path.get(1).map_or("*".to_owned(), |name| quote_identifier(name, '`'));
    format!("{}.{name}", quote_identifier(&path[0], '`'))
}

pub(crate) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

pub(crate) fn quoted_name((user, host): &AccountName) -> String {
    format!("{}@{}", quoted(user), quoted(host))
}
