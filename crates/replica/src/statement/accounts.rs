//! Account statements, reduced to the accounts and objects that are replicated.
//!
//! An account never gets more rights here than it has on the source. That needs care for MySQL's partial revokes,
//! which restrict a global privilege to some databases and do not exist here.

use tidewater_binlog_client::QueryEvent;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{
    GrantLevel, Ident, ObjectKind, Revoke, RoleSelection, Statement, UserName, UserRef, UserSpec,
};
use tidewater_types::SqlError;

use super::local::Local;
use super::probe::Probe;
use super::spelling::check_spelling;
use super::tokens::Tokens;
use crate::failure::{Failure, fatal};
use crate::filter::Filter;
use crate::run::Context;
use crate::source::{ask, literal};

/// The privileges that can be held on one database.
const DATABASE_PRIVILEGES: &[&str] = &[
    "SELECT",
    "INSERT",
    "UPDATE",
    "DELETE",
    "CREATE",
    "DROP",
    "REFERENCES",
    "INDEX",
    "ALTER",
    "CREATE TEMPORARY TABLES",
    "LOCK TABLES",
    "EXECUTE",
    "CREATE VIEW",
    "SHOW VIEW",
    "CREATE ROUTINE",
    "ALTER ROUTINE",
    "EVENT",
    "TRIGGER",
    "GRANT OPTION",
];

/// Applies the filter to the names in a statement.
struct Accounts<'a> {
    filter: &'a Filter,
    query: &'a QueryEvent,
    lacks_invoker: bool,
}

pub(super) fn is_on_accounts(statement: &Statement) -> bool {
    use Statement as S;
    matches!(
        statement,
        S::CreateUser(_) | S::AlterUser(_) | S::DropUser(_) | S::RenameUser(_) | S::SetPassword(_)
    ) || matches!(statement, S::CreateRole(_) | S::SetDefaultRole(_))
        || matches!(statement, S::Grant(_) | S::GrantRole(_) | S::Revoke(_) | S::RevokeRole(_))
}

/// Removes the `AS` clause with which MySQL logs a global GRANT under `partial_revokes`. Through it the grantees
/// inherit the grantor's restrictions, so the source must confirm that they have none.
pub(super) async fn without_grantor<'s>(
    cx: &Context,
    query: &QueryEvent,
    sql: &'s [u8],
) -> Result<&'s [u8], Failure> {
    let Some((grantees, end)) = grantor_clause(query, sql) else { return Ok(sql) };
    if !has_partial_revokes(cx, query).await? {
        return Ok(&sql[..end]);
    }
    let question = "SELECT user, host, JSON_LENGTH(user_attributes, '$.Restrictions') > 0 FROM mysql.user";
    let accounts = ask(cx, question).await?.map_err(|error| {
        fatal(format!(
            "the source has partial revokes, and the channel cannot read them from mysql.user: {error}"
        ))
    })?;
    let is_restricted = |row: &Vec<String>| row.last().is_some_and(|flag| flag == "1");
    for grantee in grantees.iter().filter(|grantee| cx.filter().includes_account(grantee)) {
        let row = accounts.iter().find(|row| match &row[..] {
            [user, host, _] => *user == grantee.user && host.eq_ignore_ascii_case(&grantee.host),
            _ => false,
        });
        // An account that is gone may live on under another name.
        if row.map_or_else(|| accounts.iter().any(is_restricted), is_restricted) {
            return Err(fatal(format!(
                "a partial revoke may restrict the global privileges of {grantee} on the source, which is not \
                 supported; grant them here for single databases, then skip the transaction"
            ))
            .into());
        }
    }
    Ok(&sql[..end])
}

/// Returns the grantees, and where the clause begins.
fn grantor_clause(query: &QueryEvent, sql: &[u8]) -> Option<(Vec<UserName>, usize)> {
    let mut tokens = Tokens::new(query, sql);
    if query.is_mariadb || !tokens.eat(&["GRANT"]) {
        return None;
    }
    tokens.seek(&["TO"])?;
    let mut grantees = Vec::new();
    loop {
        grantees.push(tokens.account(query)?);
        match tokens.seek(&[",", "AS", "IDENTIFIED"])? {
            token if token.is(&[","]) => {}
            token => return token.is(&["AS"]).then_some((grantees, token.start)),
        }
    }
}

/// Returns false if nothing of the statement is replicated.
pub(super) async fn localize(cx: &Context, query: &QueryEvent, local: &mut Local) -> Result<bool, Failure> {
    let mut accounts = Accounts { filter: cx.filter(), query, lacks_invoker: false };
    let logged = local.statement.clone();
    let is_included =
        cx.filter().includes_accounts() && accounts.include(&mut local.statement, &cx.db.info_schema())?;
    if accounts.lacks_invoker {
        return Err(fatal("the statement refers to the current user, whom the log does not name").into());
    }
    if !is_included {
        return Ok(false);
    }
    match &mut local.statement {
        Statement::Grant(grant) => {
            if let Some(exact) = exact_database(cx, query, &grant.level).await? {
                grant.level = exact;
            }
        }
        Statement::Revoke(revoke) => {
            // What the account does not have here needs no revoking, and must not keep the rest from being revoked.
            revoke.if_exists = true;
            let exact = exact_database(cx, query, &revoke.level).await?;
            refuse_partial_revoke(cx, query, revoke, exact.as_ref()).await?;
            // A dump has the name without escapes, so the grant may be stored in either form.
            if let Some(exact) = exact {
                Probe::new(cx)?.run(&revoke.to_string()).await?;
                revoke.level = exact;
            }
        }
        _ => {}
    }
    if local.statement != logged {
        local.print();
    }
    Ok(true)
}

impl Accounts<'_> {
    fn include(&mut self, statement: &mut Statement, schema: &InfoSchema) -> Result<bool, SqlError> {
        use Statement as S;
        Ok(match statement {
            S::CreateUser(create) => {
                self.roles(&mut create.default_roles);
                self.specs(&mut create.users)
            }
            S::AlterUser(alter) => {
                alter.default_roles.iter_mut().for_each(|roles| self.selection(roles));
                self.specs(&mut alter.users)
            }
            S::DropUser(drop) => self.users(&mut drop.users),
            S::RenameUser(rename) => {
                let includes = |account: &UserName| self.filter.includes_account(account);
                if rename.renames.iter().any(|(from, to)| includes(from) != includes(to)) {
                    return Err(fatal("the statement renames between a replicated and an ignored account"));
                }
                rename.renames.retain(|(from, _)| includes(from));
                !rename.renames.is_empty()
            }
            S::SetPassword(set) => self.user(set.user.get_or_insert(UserRef::Current)),
            S::CreateRole(create) => self.roles(&mut create.roles),
            S::SetDefaultRole(set) => {
                self.selection(&mut set.roles);
                self.users(&mut set.users)
            }
            S::Grant(grant) => {
                self.specs(&mut grant.users) && self.level(&mut grant.level, grant.object_kind, schema)
            }
            S::Revoke(revoke) => {
                self.users(&mut revoke.users) && self.level(&mut revoke.level, revoke.object_kind, schema)
            }
            // An ignored role may be a local account with other rights.
            S::GrantRole(grant) => self.roles(&mut grant.roles) && self.users(&mut grant.users),
            S::RevokeRole(revoke) => self.roles(&mut revoke.roles) && self.users(&mut revoke.users),
            _ => false,
        })
    }

    fn user(&mut self, user: &mut UserRef) -> bool {
        if let (UserRef::Current, Some((name, host))) = (&*user, self.query.invoker.clone()) {
            *user = UserRef::Named(UserName { user: name, host });
        }
        self.lacks_invoker |= *user == UserRef::Current;
        matches!(user, UserRef::Named(name) if self.filter.includes_account(name))
    }

    fn users(&mut self, users: &mut Vec<UserRef>) -> bool {
        users.retain_mut(|user| self.user(user));
        !users.is_empty()
    }

    fn specs(&mut self, users: &mut Vec<UserSpec>) -> bool {
        users.retain_mut(|spec| self.user(&mut spec.user));
        !users.is_empty()
    }

    fn roles(&self, roles: &mut Vec<UserName>) -> bool {
        roles.retain(|role| self.filter.includes_account(role));
        !roles.is_empty()
    }

    fn selection(&self, selection: &mut RoleSelection) {
        if let RoleSelection::Roles(roles) = selection
            && !self.roles(roles)
        {
            *selection = RoleSelection::None;
        }
    }

    /// Gives the object its local name, and returns whether privileges on it are replicated.
    fn level(&self, level: &mut GrantLevel, kind: Option<ObjectKind>, schema: &InfoSchema) -> bool {
        let filter = self.filter;
        let local =
            |name: &Option<Ident>| filter.rewrite(name.as_deref().unwrap_or(&self.query.database)).to_owned();
        match level {
            GrantLevel::Global => true,
            GrantLevel::Database(name) => {
                let database = name.insert(Ident(local(name)));
                check_spelling(filter, schema, &database.replace("\\_", "_"), None).is_ok()
            }
            GrantLevel::Table(object) => {
                let (database, name) = (local(&object.schema), object.name.as_str());
                let is_table = kind.is_none_or(|kind| kind == ObjectKind::Table);
                let is_replicated = match (filter.is_system_database(&database), is_table) {
                    (true, _) => is_table && schema.table(&database, name).is_some(),
                    (false, true) => filter.includes_table(&database, name),
                    (false, false) => filter.includes_database(&database),
                };
                let is_same = check_spelling(filter, schema, &database, is_table.then_some(name)).is_ok();
                object.schema = Some(Ident(database));
                is_replicated && is_same
            }
        }
    }
}

/// Under `partial_revokes` the name of a database is not a pattern. Returns the pattern that matches only that name.
async fn exact_database(
    cx: &Context,
    query: &QueryEvent,
    level: &GrantLevel,
) -> Result<Option<GrantLevel>, Failure> {
    let GrantLevel::Database(Some(name)) = level else { return Ok(None) };
    let exact = name.replace('\\', "\\\\").replace('_', "\\_").replace('%', "\\%");
    let differs = exact != name.0 && has_partial_revokes(cx, query).await?;
    Ok(differs.then_some(GrantLevel::Database(Some(Ident(exact)))))
}

/// If the statement restricts global privileges, removes those altogether and fails. Otherwise skipping the
/// transaction would leave the account with the access that the source has just taken away.
async fn refuse_partial_revoke(
    cx: &Context,
    query: &QueryEvent,
    revoke: &Revoke,
    exact: Option<&GrantLevel>,
) -> Result<(), Failure> {
    let GrantLevel::Database(Some(database)) = &revoke.level else { return Ok(()) };
    if !has_partial_revokes(cx, query).await? {
        return Ok(());
    }
    let pattern = if let Some(GrantLevel::Database(Some(pattern))) = exact { pattern } else { database };
    let is_revoked = |name: &&&str| {
        revoke.privileges.iter().any(|privilege| {
            privilege.name == **name || (privilege.name == "ALL" && **name != "GRANT OPTION")
        })
    };
    let (mut probe, mut removed) = (Probe::new(cx)?, Vec::new());
    for user in &revoke.users {
        let UserRef::Named(account) = user else { continue };
        let grantee = literal(&format!("'{}'@'{}'", account.user, account.host.to_lowercase()));
        let mut restricted = Vec::new();
        for &name in DATABASE_PRIVILEGES.iter().filter(is_revoked) {
            let holds = match name {
                "GRANT OPTION" => format!("BINARY grantee = {grantee} AND is_grantable = 'YES'"),
                _ => format!("BINARY grantee = {grantee} AND privilege_type = '{name}'"),
            };
            // MySQL revokes a grant on the database in preference to restricting the global one.
            let question = format!(
                "SELECT 1 FROM information_schema.user_privileges WHERE {holds} AND NOT EXISTS (SELECT 1 FROM \
                 information_schema.schema_privileges WHERE {holds} AND table_schema IN ({}, {}))",
                literal(database),
                literal(pattern)
            );
            if probe.has_rows(&question).await? {
                restricted.push(name);
            }
        }
        if !restricted.is_empty() {
            let removal = format!("{} ON *.* FROM {account}", restricted.join(", "));
            probe.run(&format!("REVOKE {removal}")).await?;
            removed.push(removal);
        }
    }
    if removed.is_empty() {
        return Ok(());
    }
    Err(fatal(format!(
        "partial revokes are not supported, so the channel has revoked {} instead; grant what is still needed for \
         single databases",
        removed.join(" and ")
    ))
    .into())
}

/// The variable cannot be turned off while a restriction exists. Servers without it list nothing.
async fn has_partial_revokes(cx: &Context, query: &QueryEvent) -> Result<bool, Failure> {
    if query.is_mariadb {
        return Ok(false);
    }
    let rows = ask(cx, "SHOW GLOBAL VARIABLES LIKE 'partial_revokes'").await?.map_err(fatal)?;
    Ok(rows.concat().last().is_some_and(|value| value == "ON"))
}
