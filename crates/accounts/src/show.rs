//! Reading the grant tables, and SHOW GRANTS.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_parser::ast::{UserName, UserRef};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use crate::database::Database;
use crate::error::sql_error;
use crate::infoschema::text;
use crate::session::Session;
use crate::show::Table;
use crate::statements::quoted;

use super::parts::{COLUMNS_PRIV, PROCS_PRIV, column_lines, routine_line};
use super::{
    Account, AccountName, Accounts, DatabaseGrant, DynamicGrant, RIGHTS, Rights, RoleGrant, TableGrant,
};

impl Database {
    /// Reads accounts and grants again.
    pub(crate) async fn reload_accounts(self: &Arc<Self>) -> Result<(), SqlError> {
        let mut session = self.internal_session()?;
        let columns: Vec<&str> = RIGHTS.iter().map(|(.., column)| *column).collect();
        let users = read_rows(
            &mut session,
            &format!(
                "SELECT User, Host, plugin, authentication_string, account_locked, ssl_type, password_expired, \
                 password_lifetime, UNIX_TIMESTAMP(password_last_changed), Password_reuse_history, \
                 Password_reuse_time, User_attributes->>'$.Password_locking.failed_login_attempts', \
                 User_attributes->>'$.Password_locking.password_lock_time_days', User_attributes->'$.metadata', \
                 {} FROM mysql.user",
                columns.join(", ")
            ),
        )
        .await?;
        let users = users
            .into_iter()
            .map(|row| Account {
                user: row[0].clone(),
                host: row[1].clone(),
                plugin: row[2].clone(),
                auth_string: row[3].clone().into_bytes(),
                locked: row[4] == "Y",
                require_tls: !row[5].is_empty(),
                expired: row[6] == "Y",
                lifetime_days: row[7].parse().ok(),
                changed_secs: row[8].parse().unwrap_or(0),
                reuse_history: row[9].parse().ok(),
                reuse_days: row[10].parse().ok(),
                failed_logins_max: row[11].parse().unwrap_or(0),
                lock_days: row[12].parse().unwrap_or(0),
                attributes: Some(row[13].clone()).filter(|attributes| !attributes.is_empty()),
                rights: rights_of(RIGHTS.iter().map(|(right, ..)| *right), &row[14..]),
            })
            .collect();
        let on_databases: Vec<_> =
            RIGHTS.iter().filter(|(right, ..)| (Rights::DATABASE | Rights::GRANT).contains(*right)).collect();
        let columns: Vec<&str> = on_databases.iter().map(|(.., column)| *column).collect();
        let databases =
            read_rows(&mut session, &format!("SELECT User, Host, DB, {} FROM mysql.db", columns.join(", ")))
                .await?;
        let databases = databases
            .into_iter()
            .map(|row| DatabaseGrant {
                user: row[0].clone(),
                host: row[1].clone(),
                database: row[2].clone(),
                rights: rights_of(on_databases.iter().map(|(right, ..)| *right), &row[3..]),
            })
            .collect();
        let tables =
            read_rows(&mut session, "SELECT User, Host, DB, Table_name, Table_priv FROM mysql.tables_priv")
                .await?;
        let tables = tables
            .into_iter()
            .map(|row| TableGrant {
                user: row[0].clone(),
                host: row[1].clone(),
                database: row[2].clone(),
                table: row[3].clone(),
                rights: rights_of_words(&row[4]),
            })
            .collect();
        let dynamic =
            read_rows(&mut session, "SELECT User, Host, PRIV, WITH_GRANT_OPTION FROM mysql.global_grants")
                .await?;
        let dynamic = dynamic
            .into_iter()
            .map(|row| DynamicGrant {
                user: row[0].clone(),
                host: row[1].clone(),
                privilege: row[2].clone(),
                grantable: row[3] == "Y",
            })
            .collect();
        let roles =
            role_grants(&mut session, "SELECT FROM_USER, FROM_HOST, TO_USER, TO_HOST FROM mysql.role_edges")
                .await?;
        let default_roles = role_grants(
            &mut session,
            "SELECT DEFAULT_ROLE_USER, DEFAULT_ROLE_HOST, USER, HOST FROM mysql.default_roles",
        )
        .await?;
        let (columns, routines) =
            (COLUMNS_PRIV.read(&mut session).await?, PROCS_PRIV.read(&mut session).await?);
        session.close().await;
        let accounts = Accounts::new(users, databases, tables);
        self.set_accounts(Accounts { columns, routines, dynamic, roles, default_roles, ..accounts });
        Ok(())
    }
}

async fn role_grants(session: &mut Session, sql: &str) -> Result<Vec<RoleGrant>, SqlError> {
    let pair = |row: &[String]| (row[0].clone(), row[1].clone());
    let rows = read_rows(session, sql).await?;
    Ok(rows.iter().map(|row| RoleGrant { role: pair(&row[..2]), to: pair(&row[2..]) }).collect())
}

/// The rows of a query as text; NULL is empty.
pub(crate) async fn read_rows(session: &mut Session, sql: &str) -> Result<Vec<Vec<String>>, SqlError> {
    let (fields, chunks) = session.query(sql).await?;
    let types: Vec<FieldType> = fields.iter().map(|field| field.field_type.clone()).collect();
    let mut rows = Vec::new();
    for chunk in chunks {
        for row in 0..chunk.num_rows() {
            let values = types.iter().enumerate().map(|(column, field_type)| {
                match chunk.datum(row, column, field_type) {
                    Datum::Null => String::new(),
                    value => tidewater_table::datum_text(&value, field_type),
                }
            });
            rows.push(values.collect());
        }
    }
    Ok(rows)
}

/// The words of a grant table. Databases of older versions have the words of GRANT there, in capitals.
pub(super) fn rights_of_words(words: &str) -> Rights {
    words
        .split(',')
        .filter_map(
            |word| if word == "Grant" { Some(Rights::GRANT) } else { Rights::named(&word.to_uppercase()) },
        )
        .collect()
}

fn rights_of(rights: impl Iterator<Item = Rights>, flags: &[String]) -> Rights {
    rights.zip(flags).filter(|(_, flag)| *flag == "Y").fold(Rights::empty(), |all, (right, _)| all | right)
}

impl Session {
    /// SHOW GRANTS. What active roles give is shown of the session's own account, and what those of USING give.
    pub(crate) fn show_grants(&self, user: Option<&UserRef>, using: &[UserName]) -> Result<Table, SqlError> {
        let own = self.options.account.clone().unwrap_or_else(|| ("root".to_owned(), "%".to_owned()));
        let (account, mut roles) = match user {
            Some(UserRef::Named(name)) => ((name.user.clone(), name.host.clone()), Vec::new()),
            Some(UserRef::Current) | None => (own.clone(), self.active_roles.clone()),
        };
        if self.options.account.is_some() && own != account {
            // Others' grants are what the tables of the `mysql` database hold.
            self.privileges().check_database("mysql", Rights::SELECT)?;
        }
        let accounts = self.db.accounts();
        let (user_name, host) = &account;
        if accounts.find(user_name, host).is_none() {
            return Err(sql_error(
                ErrorCode::NonexistingGrant,
                format!("There is no such grant defined for user '{user_name}' on host '{host}'"),
            ));
        }
        if !using.is_empty() {
            roles = self.granted_roles(&account, using)?;
        }
        let lines = grants(&accounts, &account, &roles);
        let column = match user {
            None => "Grants for User".to_owned(),
            Some(_) => format!("Grants for {user_name}@{host}"),
        };
        Ok(Table::of_text(&[&column], lines.into_iter().map(|line| vec![text(line)]).collect()))
    }

    pub(crate) fn show_create_user(&self, user: &UserRef) -> Result<Table, SqlError> {
        let (user, host) = match user {
            UserRef::Named(name) => (name.user.clone(), name.host.clone()),
            UserRef::Current => {
                self.options.account.clone().unwrap_or_else(|| ("root".to_owned(), "%".to_owned()))
            }
        };
        if self.options.account.as_ref().is_some_and(|own| (&own.0, &own.1) != (&user, &host)) {
            // It shows the hash of the password.
            self.privileges().check_table("mysql", "user", Rights::SELECT, "SELECT")?;
        }
        let accounts = self.db.accounts();
        let Some(account) = accounts.find(&user, &host) else {
            return Err(sql_error(
                ErrorCode::CannotUser,
                format!("Operation SHOW CREATE USER failed for '{user}'@'{host}'"),
            ));
        };
        let sql = format!(
            "CREATE USER {}@{} IDENTIFIED WITH '{}' AS {} REQUIRE {} PASSWORD EXPIRE DEFAULT ACCOUNT {}",
            quoted(&user),
            quoted(&host),
            account.plugin,
            quoted(&String::from_utf8_lossy(&account.auth_string)),
            if account.require_tls { "SSL" } else { "NONE" },
            if account.locked { "LOCK" } else { "UNLOCK" },
        );
        let column = format!("CREATE USER for {user}@{host}");
        Ok(Table::of_text(&[&column], vec![vec![text(sql)]]))
    }
}

/// What an account has, as GRANT statements, with what it has by way of these roles.
fn grants(accounts: &Accounts, account: &AccountName, roles: &[AccountName]) -> Vec<String> {
    let holders = accounts.holders(account, roles);
    let counts = |user: &str, host: &str| holders.iter().any(|holder| holder.0 == user && holder.1 == host);
    let who = format!("{}@{}", quoted(&account.0), quoted(&account.1));
    let users = accounts.users.iter().filter(|user| counts(&user.user, &user.host));
    let global = users.fold(Rights::empty(), |rights, user| rights | user.rights);
    let mut lines = vec![line(global, Rights::all_but_grant(), "*.*", &who)];
    // The account's own first, and each object once.
    let mut databases: Vec<(&str, Rights)> = Vec::new();
    for grant in accounts.databases.iter().filter(|grant| counts(&grant.user, &grant.host)) {
        match databases.iter_mut().find(|(database, _)| *database == grant.database) {
            Some((_, rights)) => *rights |= grant.rights,
            None => databases.push((&grant.database, grant.rights)),
        }
    }
    let on =
        databases.iter().map(|(name, rights)| line(*rights, Rights::DATABASE, &format!("`{name}`.*"), &who));
    lines.extend(on);
    let mut tables: Vec<((&str, &str), Rights)> = Vec::new();
    for grant in accounts.tables.iter().filter(|grant| counts(&grant.user, &grant.host)) {
        let place = (grant.database.as_str(), grant.table.as_str());
        match tables.iter_mut().find(|(known, _)| *known == place) {
            Some((_, rights)) => *rights |= grant.rights,
            None => tables.push((place, grant.rights)),
        }
    }
    lines.extend(tables.iter().map(|((database, table), rights)| {
        line(*rights, Rights::TABLE, &format!("`{database}`.`{table}`"), &who)
    }));
    let is_held = |grant: &&super::PartGrant| counts(&grant.user, &grant.host);
    lines.extend(column_lines(accounts.columns.iter().filter(is_held), &who));
    lines.extend(accounts.routines.iter().filter(is_held).map(|grant| routine_line(grant, &who)));
    let roles: Vec<String> = accounts
        .roles_of(account)
        .iter()
        .map(|(role, host)| format!("{}@{}", quoted(role), quoted(host)))
        .collect();
    if !roles.is_empty() {
        lines.push(format!("GRANT {} TO {who}", roles.join(", ")));
    }
    let held = || accounts.dynamic.iter().filter(|grant| counts(&grant.user, &grant.host));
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

pub(super) fn line(rights: Rights, all: Rights, on: &str, who: &str) -> String {
    let names = if rights.contains(all) {
        "ALL PRIVILEGES".to_owned()
    } else {
        let names = rights.names();
        if names.is_empty() { "USAGE".to_owned() } else { names.join(",") }
    };
    let option = if rights.contains(Rights::GRANT) { " WITH GRANT OPTION" } else { "" };
    format!("GRANT {names} ON {on} TO {who}{option}")
}
