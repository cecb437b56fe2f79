//! Copies accounts with their password hashes, roles and privileges.

use crate::check::Report;
use crate::error::Result;
use crate::options::Plan;
use crate::server::{Server, identifier, rejection};

pub(crate) struct Account {
    user: String,
    /// Quoted, as in `DEFINER`.
    pub(crate) name: String,
    /// Contains the password hash, so it is never printed.
    pub(crate) create: String,
    pub(crate) grants: Vec<String>,
}

pub(crate) async fn read(source: &mut Server, report: &mut Report) -> Result<Vec<Account>> {
    // Only MySQL has this variable. Its hashes contain control characters.
    _ = rejection(source.run("SET print_identified_with_as_hex = ON").await)?;
    let users = rejection(source.rows("SELECT user, host FROM mysql.user ORDER BY 1, 2").await)?;
    let users = users.unwrap_or_else(|rejected| {
        report.warn(format!("accounts are not copied: {}", rejected.message));
        Vec::new()
    });
    let mut accounts = Vec::new();
    for [user, host] in users {
        if user.starts_with("mysql.") || ["mariadb.sys", "PUBLIC"].contains(&user.as_str()) {
            continue;
        }
        let (name, shown, create);
        // MariaDB's roles have no host.
        if host.is_empty() && source.connection.is_mariadb() {
            (name, shown) = (quoted(&user, "%"), identifier(&user));
            create = format!("CREATE ROLE {name}");
        } else {
            (name, shown) = (quoted(&user, &host), quoted(&user, &host));
            [create] = source.row(&format!("SHOW CREATE USER {name}")).await?;
        }
        let grants = source.rows(&format!("SHOW GRANTS FOR {shown}")).await?;
        let grants = grants.iter().map(|[grant]| in_mysql_syntax(grant)).collect();
        let create =
            create.replacen(" IDENTIFIED BY PASSWORD ", " IDENTIFIED WITH mysql_native_password AS ", 1);
        accounts.push(Account { user, name, create, grants });
    }
    Ok(accounts)
}

/// Returns the quoted names of a server's accounts.
pub(crate) async fn existing(server: &mut Server) -> Result<Vec<String>> {
    Ok(server
        .rows("SELECT user, host FROM mysql.user")
        .await?
        .iter()
        .map(|[user, host]| quoted(user, host))
        .collect())
}

/// Leaves out accounts that the target has, and those that could take precedence over its administrator's.
pub(crate) fn select<'a>(
    plan: &Plan,
    all: &'a [Account],
    existing: &[String],
    report: &mut Report,
) -> Vec<&'a Account> {
    let is_new = |account: &&Account| {
        !["", "root", plan.target.user.as_str()].contains(&account.user.as_str())
            && !existing.contains(&account.name)
    };
    let (new, others): (Vec<_>, Vec<_>) = all.iter().partition(is_new);
    for account in others {
        report.warn(format!(
            "account {} is not copied, because it could replace one of the target",
            account.name
        ));
    }
    new
}

/// An account that cannot be created is a warning, because the data does not depend on it.
pub(crate) async fn create(target: &mut Server, accounts: &[&Account], report: &mut Report) -> Result<()> {
    let (mut ordered, mut created) = (accounts.to_vec(), Vec::new());
    ordered.sort_by_key(|account| account.create.contains(" DEFAULT ROLE "));
    for account in ordered {
        match rejection(target.run(&account.create).await)? {
            Ok(()) => created.push(account),
            // The message may quote the hash.
            Err(rejected) => report.warn(format!(
                "account {} is not copied: its authentication method or an option is not supported (error {})",
                account.name, rejected.code
            )),
        }
    }
    for grant in created.into_iter().flat_map(|account| &account.grants) {
        if let Err(rejected) = rejection(target.run(grant).await)? {
            report.warn(format!("{grant} is not copied: {}", rejected.message));
        }
    }
    Ok(())
}

pub(crate) fn quoted(user: &str, host: &str) -> String {
    format!("{}@{}", identifier(user), identifier(host))
}

/// Translates a line of MariaDB's `SHOW GRANTS`, which also repeats the account's credentials.
fn in_mysql_syntax(grant: &str) -> String {
    if grant.starts_with("SET DEFAULT ROLE ") {
        return grant.replacen("` FOR `", "` TO `", 1);
    }
    let grant = grant.replacen("BINLOG MONITOR", "REPLICATION CLIENT", 1);
    match grant.split_once("` IDENTIFIED ") {
        Some((head, rest)) if rest.contains(" GRANT OPTION") => format!("{head}` WITH GRANT OPTION"),
        Some((head, _)) => format!("{head}`"),
        None => grant,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn grants_lose_the_password_hash() {
        let shown = "GRANT BINLOG MONITOR ON *.* TO `a`@`%` IDENTIFIED BY PASSWORD '*AB' WITH GRANT OPTION";
        assert_eq!(
            super::in_mysql_syntax(shown),
            "GRANT REPLICATION CLIENT ON *.* TO `a`@`%` WITH GRANT OPTION"
        );
    }
}
