//! GRANT and REVOKE of privileges.

use std::collections::BTreeMap;

use tidewater_catalog::ProgramKind;
use tidewater_parser::ast::{self, AccountOptions, GrantLevel, ObjectKind, UserRef};
use tidewater_types::{ErrorCode, SqlError, SqlMode, WarningLevel};

use super::{Edit, users};
use crate::accounts::{DynamicGrant, ObjectGrant};
use crate::errors::{ILLEGAL_LEVEL, UNREGISTERED, needs};
use crate::privileges::DYNAMIC;
use crate::{AccountName, Accounts, Privileges, Rights, is_virtual_database};

const IDENTIFIER_CHARS_MAX: usize = 64;
/// The width of `mysql.tables_priv.Grantor`.
const GRANTOR_CHARS_MAX: usize = 93;

/// Privileges as a statement names them.
#[derive(Default)]
struct Named {
    rights: Rights,
    /// Those without a column, such as `BACKUP_ADMIN`.
    dynamic: Vec<String>,
    /// Those on single columns, by their names in lower case.
    columns: BTreeMap<String, Rights>,
    /// ALL was said.
    all: bool,
    /// Whether the dynamic privileges come with GRANT OPTION.
    grantable: bool,
}

/// The object of a statement, with its database filled in.
enum Object {
    Everything,
    Database(String),
    Table(String, String),
    Routine(ProgramKind, String, String),
}

pub(super) fn grant(edit: &mut Edit<'_>, grant: &ast::Grant) -> Result<(), SqlError> {
    let object = object(edit, grant.object_kind, &grant.level)?;
    let mut named = named(&grant.privileges, &object)?;
    if let Some(unknown) = named.dynamic.iter().find(|name| !is_dynamic(name)) {
        return Err(SqlError::new(ErrorCode::SyntaxError, UNREGISTERED.with(&[unknown]).message));
    }
    check_may_grant(&edit.actor, &named, &object)?;
    // Virtual tables can only be read.
    if let Object::Database(database) | Object::Table(database, _) = &object
        && is_virtual_database(database)
        && (database.eq_ignore_ascii_case("information_schema")
            || !(Rights::SELECT | Rights::GRANT).contains(named.rights))
    {
        return Err(edit.actor.database_denied(database));
    }
    named.grantable = grant.with_grant_option || named.rights.contains(Rights::GRANT);
    // A dynamic privilege has an option of its own.
    if grant.with_grant_option && (named.dynamic.is_empty() || !named.rights.is_empty()) {
        named.rights |= Rights::GRANT;
    }
    for spec in &grant.users {
        let name = edit.resolve(&spec.user)?;
        edit.check_system_user(&name)?;
        // As in MySQL 5.7, IDENTIFIED BY and the account options create or alter the account.
        if edit.find(&name).is_none() {
            let may_create = spec.auth.is_some()
                && !edit.ctx.sql_mode.contains(SqlMode::NO_AUTO_CREATE_USER)
                && edit.actor.has_global(Rights::CREATE_USER);
            if !may_create {
                return Err(SqlError::with(ErrorCode::CantCreateUserWithGrant, &[]));
            }
            users::insert(edit, &name, spec.auth.as_ref(), &grant.options)?;
        } else if spec.auth.is_some() || grant.options != AccountOptions::default() {
            users::update(edit, &name, spec.auth.as_ref(), &grant.options)?;
        }
        grant_to(edit, &name, &named, &object)?;
    }
    Ok(())
}

pub(super) fn revoke(edit: &mut Edit<'_>, revoke: &ast::Revoke) -> Result<(), SqlError> {
    let object = object(edit, revoke.object_kind, &revoke.level)?;
    let named = named(&revoke.privileges, &object)?;
    match object {
        Object::Everything if named.all => edit.check_user_admin("CREATE USER")?,
        _ => check_may_grant(&edit.actor, &named, &object)?,
    }
    for unknown in named.dynamic.iter().filter(|name| !is_dynamic(name)) {
        edit.warn(WarningLevel::Warning, UNREGISTERED.with(&[unknown]));
    }
    for user in &revoke.users {
        let name = edit.resolve(user)?;
        edit.check_system_user(&name)?;
        let (user, host) = &name;
        let no_grant = match &object {
            Object::Everything if named.all => SqlError::with(ErrorCode::RevokeGrants, &[]),
            Object::Everything | Object::Database(_) => {
                SqlError::with(ErrorCode::NonexistingGrant, &[user, host])
            }
            Object::Table(_, table) => SqlError::with(ErrorCode::NonexistingTableGrant, &[user, host, table]),
            Object::Routine(.., routine) => {
                SqlError::with(ErrorCode::NonexistingProcGrant, &[user, host, routine])
            }
        };
        let exists = edit.find(&name).is_some();
        if exists && revoke_from(&mut edit.accounts, &name, &named, &object) {
            continue;
        }
        match exists {
            true if revoke.if_exists => edit.warn(WarningLevel::Warning, no_grant),
            false if revoke.ignore_unknown => {
                edit.warn(WarningLevel::Warning, SqlError::with(ErrorCode::BadUser, &[user]))
            }
            _ => return Err(no_grant),
        }
    }
    Ok(())
}

fn object(edit: &Edit<'_>, kind: Option<ObjectKind>, level: &GrantLevel) -> Result<Object, SqlError> {
    let identifier = |name: &str, invalid| match name.chars().count() {
        len if len > IDENTIFIER_CHARS_MAX => Err(SqlError::with(ErrorCode::TooLongIdent, &[&name])),
        len if len == 0 || name.ends_with(' ') => Err(SqlError::with(invalid, &[&name])),
        _ => Ok(name.to_owned()),
    };
    let database = |name: Option<&str>| {
        let name = name.or(edit.ctx.database).ok_or_else(|| SqlError::with(ErrorCode::NoDbError, &[]))?;
        identifier(name, ErrorCode::WrongDbName)
    };
    let routine = match kind {
        Some(ObjectKind::Function) => Some(ProgramKind::Function),
        Some(ObjectKind::Procedure) => Some(ProgramKind::Procedure),
        Some(ObjectKind::Table) | None => None,
    };
    Ok(match (routine, level) {
        (None, GrantLevel::Global) => Object::Everything,
        (None, GrantLevel::Database(name)) => Object::Database(database(name.as_deref())?),
        (None, GrantLevel::Table(name)) => Object::Table(
            database(name.schema.as_deref())?,
            identifier(&name.name, ErrorCode::WrongTableName)?,
        ),
        (Some(kind), GrantLevel::Table(name)) => {
            Object::Routine(kind, database(name.schema.as_deref())?, name.name.0.clone())
        }
        (Some(_), _) => return Err(SqlError::with(ErrorCode::IllegalGrantForTable, &[])),
    })
}

/// An account can grant or revoke only the privileges that it holds with GRANT OPTION.
fn check_may_grant(actor: &Privileges, named: &Named, object: &Object) -> Result<(), SqlError> {
    let needed = named.rights | Rights::GRANT;
    match object {
        Object::Everything
            if (!named.rights.is_empty() || named.dynamic.is_empty()) && !actor.has_global(needed) =>
        {
            let (user, host) = actor.name_of(&UserRef::Current);
            let has_password =
                actor.accounts.find(&user, &host).is_some_and(|own| !own.auth_string.is_empty());
            Err(SqlError::with(
                ErrorCode::AccessDeniedError,
                &[&user, &host, &if has_password { "YES" } else { "NO" }],
            ))
        }
        Object::Everything if named.dynamic.iter().all(|name| actor.may_pass_on(name)) => Ok(()),
        Object::Everything => Err(needs("GRANT OPTION")),
        Object::Database(pattern) if actor.on_database_pattern(pattern).contains(needed) => Ok(()),
        Object::Database(pattern) => Err(actor.database_denied(pattern)),
        Object::Table(database, table) => {
            actor.check_table(database, &table.to_lowercase(), needed, "GRANT")?;
            named
                .columns
                .iter()
                .try_for_each(|(column, rights)| actor.check_column([database, table, column], *rights))
        }
        Object::Routine(kind, database, name) => {
            actor.check_routine_grant([database, name, &kind.to_string()], needed)
        }
    }
}

fn grant_to(edit: &mut Edit<'_>, to: &AccountName, named: &Named, object: &Object) -> Result<(), SqlError> {
    let (user, host) = edit.actor.name_of(&UserRef::Current);
    let grantor: String = format!("{user}@{host}").chars().take(GRANTOR_CHARS_MAX).collect();
    let add = |grants: &mut Vec<ObjectGrant>, path: &[&str], rights: Rights| {
        if let Some(grant) = grants.iter_mut().find(|grant| grant.to == *to && grant.is_under(path)) {
            grant.rights |= rights;
            grant.grantor.clone_from(&grantor);
        } else if !rights.is_empty() {
            let path = path.iter().map(|name| (*name).to_owned()).collect();
            grants.push(ObjectGrant { to: to.clone(), path, rights, grantor: grantor.clone() });
        }
    };
    let (accounts, schema) = (&mut edit.accounts, edit.ctx.schema);
    match object {
        Object::Everything => {
            accounts.users.iter_mut().filter(|own| own.is(to)).for_each(|own| own.rights |= named.rights);
            for privilege in named.dynamic.iter().cloned() {
                match accounts
                    .dynamic
                    .iter_mut()
                    .find(|grant| grant.to == *to && grant.privilege == privilege)
                {
                    Some(grant) => grant.grantable |= named.grantable,
                    None => accounts.dynamic.push(DynamicGrant {
                        to: to.clone(),
                        privilege,
                        grantable: named.grantable,
                    }),
                }
            }
        }
        Object::Database(database) => add(&mut accounts.databases, &[database], named.rights),
        Object::Table(database, name) => {
            let table = schema.table(database, name);
            if table.is_none() && !(named.rights.contains(Rights::CREATE) && named.columns.is_empty()) {
                return Err(SqlError::with(ErrorCode::NoSuchTable, &[database, name]));
            }
            add(&mut accounts.tables, &[database, name], named.rights);
            for (column, rights) in &named.columns {
                let found = table.and_then(|table| table.public_column(column));
                let found = found.ok_or_else(|| SqlError::with(ErrorCode::BadFieldError, &[column, name]))?;
                add(&mut accounts.columns, &[database, name, found.name.as_str()], *rights);
            }
        }
        Object::Routine(kind, database, name) => {
            if schema.program(database, *kind, name).is_none() {
                return Err(SqlError::with(
                    ErrorCode::SpDoesNotExist,
                    &[kind, &format_args!("{database}.{name}")],
                ));
            }
            add(&mut accounts.routines, &[database, name, &kind.to_string()], named.rights);
        }
    }
    Ok(())
}

/// Revokes the named privileges that the account holds; returns whether it held all of them.
fn revoke_from(accounts: &mut Accounts, from: &AccountName, named: &Named, object: &Object) -> bool {
    // Returns the privileges that were held before.
    let remove = |grants: &mut Vec<ObjectGrant>, path: &[&str], rights: Rights| {
        let mut held = Rights::empty();
        grants.retain_mut(|grant| {
            if grant.to != *from || !grant.is_under(path) {
                return true;
            }
            held |= grant.rights;
            grant.rights -= rights;
            !grant.rights.is_empty()
        });
        held
    };
    let suffices = |held: Rights| !held.is_empty() && (named.all || held.contains(named.rights));
    match object {
        Object::Everything => {
            // REVOKE ALL ON *.* applies to every level, and to GRANT OPTION.
            let rights = if named.all { Rights::all() } else { named.rights };
            if named.all {
                accounts.remove_grants(from);
            }
            accounts.users.iter_mut().filter(|own| own.is(from)).for_each(|own| own.rights -= rights);
            accounts.dynamic.retain(|grant| grant.to != *from || !named.dynamic.contains(&grant.privilege));
            if rights.contains(Rights::GRANT) {
                let remaining = accounts.dynamic.iter_mut().filter(|grant| grant.to == *from);
                remaining.for_each(|grant| grant.grantable = false);
            }
            true
        }
        Object::Database(database) => suffices(remove(&mut accounts.databases, &[database], named.rights)),
        Object::Table(database, table) => {
            let (mut held, mut has_columns) =
                (remove(&mut accounts.tables, &[database, table], named.rights), true);
            for (column, rights) in &named.columns {
                let on_column = remove(&mut accounts.columns, &[database, table, column], *rights);
                has_columns &= on_column.contains(*rights);
                held |= on_column;
            }
            // A privilege that is revoked on a table is revoked on its columns too.
            held |= remove(&mut accounts.columns, &[database, table], named.rights);
            has_columns && suffices(held)
        }
        Object::Routine(kind, database, name) => {
            suffices(remove(&mut accounts.routines, &[database, name, &kind.to_string()], named.rights))
        }
    }
}

/// The privileges of a statement; not all exist on all levels.
fn named(privileges: &[ast::Privilege], object: &Object) -> Result<Named, SqlError> {
    let allowed = match object {
        Object::Everything => Rights::all_but_grant(),
        Object::Database(_) => Rights::DATABASE,
        Object::Table(..) => Rights::TABLE,
        Object::Routine(..) => Rights::ROUTINE,
    };
    let mut named = Named::default();
    for privilege in privileges {
        if !privilege.columns.is_empty() {
            let right = Rights::named(&privilege.name).filter(|right| Rights::COLUMN.contains(*right));
            let right = right.ok_or_else(|| {
                SqlError::with(ErrorCode::WrongUsage, &[&"COLUMN GRANT", &"NON-COLUMN PRIVILEGES"])
            })?;
            let Object::Table(..) = object else {
                return Err(SqlError::with(ErrorCode::IllegalGrantForTable, &[]));
            };
            privilege
                .columns
                .iter()
                .for_each(|column| *named.columns.entry(column.lower()).or_default() |= right);
            continue;
        }
        match privilege.name.as_str() {
            "ALL" | "ALL PRIVILEGES" => {
                named.rights |= allowed;
                named.all = true;
            }
            "USAGE" => {}
            name => match Rights::named(name) {
                Some(right) if (allowed | Rights::GRANT).contains(right) => named.rights |= right,
                Some(_) => return Err(wrong_level(object)),
                None => named.dynamic.push(name.to_owned()),
            },
        }
    }
    if !named.dynamic.is_empty() && !matches!(object, Object::Everything) {
        return Err(ILLEGAL_LEVEL.with(&[&named.dynamic.join(",")]));
    }
    Ok(named)
}

fn wrong_level(object: &Object) -> SqlError {
    match object {
        Object::Table(..) | Object::Routine(..) => SqlError::new(
            ErrorCode::IllegalGrantForTable,
            "Illegal GRANT/REVOKE command; please consult the manual to see which privileges can be used",
        ),
        _ => SqlError::new(ErrorCode::WrongUsage, "Incorrect usage of DB GRANT and GLOBAL PRIVILEGES"),
    }
}

fn is_dynamic(name: &str) -> bool {
    DYNAMIC.binary_search(&name).is_ok()
}
