//! CREATE, ALTER, DROP and RENAME USER.

use tidewater_catalog::{Definer, InfoSchema, ProgramKind};
use tidewater_parser::ast::{self, AccountOptions, AuthOption, Credential, RoleSelection};
use tidewater_types::{ErrorCode, SqlError, WarningLevel};

use super::{Edit, options, passwords, roles};
use crate::errors::{CANNOT_CHANGE_DEFINER, IS_DEFINER, RENAME_ROLE, operation_failed};
use crate::show::quoted_name;
use crate::{Account, AccountName, Rights};

pub(super) fn create(edit: &mut Edit<'_>, create: &ast::CreateUser) -> Result<(), SqlError> {
    edit.actor.check_global(Rights::CREATE_USER, "CREATE USER")?;
    let mut skipped = Vec::new();
    for spec in &create.users {
        let name = edit.resolve(&spec.user)?;
        if edit.find(&name).is_some() {
            skipped.push(name);
            continue;
        }
        insert(edit, &name, spec.auth.as_ref(), &create.options)?;
        for role in &create.default_roles {
            let role = edit.name(role)?;
            if edit.find(&role).is_none() {
                return Err(SqlError::with(ErrorCode::BadUser, &[&quoted_name(&role)]));
            }
            roles::add(edit, crate::roles::RoleGrant { role, to: name.clone(), admin: false })?;
        }
        roles::store_default(edit, &name, &RoleSelection::All)?;
    }
    report(edit, "CREATE USER", &skipped, create.if_not_exists.then_some(ErrorCode::UserAlreadyExists))
}

pub(super) fn insert(
    edit: &mut Edit<'_>,
    name: &AccountName,
    auth: Option<&AuthOption>,
    options: &AccountOptions,
) -> Result<(), SqlError> {
    let mut account = new_account(edit, "CREATE USER", name)?;
    options::apply(&mut account, options)?;
    passwords::assign(edit, &mut account, auth.unwrap_or(&passwords::auth_option(Credential::None)))?;
    edit.accounts.put(account);
    Ok(())
}

/// Returns an account without privileges or password, for a name that is not in use.
pub(super) fn new_account(
    edit: &mut Edit<'_>,
    operation: &str,
    name: &AccountName,
) -> Result<Account, SqlError> {
    edit.actor.check_restricted_account(name)?;
    check_definer(edit, operation, name)?;
    if crate::host::is_invalid_network(&name.1) {
        let message = format!("Host '{}' is not a valid IPv4 network and matches no client", name.1);
        edit.warn(WarningLevel::Warning, SqlError::new(ErrorCode::UnknownError, message));
    }
    // An account that was deleted from `mysql.user` directly may have left grants behind.
    edit.accounts.remove(name);
    Ok(Account::new(name, edit.ctx.globals.by_name("default_authentication_plugin"), edit.ctx.now_micros))
}

pub(super) fn alter(edit: &mut Edit<'_>, alter: &ast::AlterUser) -> Result<(), SqlError> {
    let mut skipped = Vec::new();
    for spec in &alter.users {
        let name = edit.resolve(&spec.user)?;
        let exists = update(edit, &name, spec.auth.as_ref(), &alter.options)?;
        if let Some(selection) = alter.default_roles.as_ref().filter(|_| exists || !alter.if_exists) {
            roles::set_default(edit, &name, selection)?;
        }
        if !exists {
            skipped.push(name);
        }
    }
    report(edit, "ALTER USER", &skipped, alter.if_exists.then_some(ErrorCode::BadUser))
}

/// Changes the password and options of an account; returns whether it exists.
pub(super) fn update(
    edit: &mut Edit<'_>,
    name: &AccountName,
    auth: Option<&AuthOption>,
    options: &AccountOptions,
) -> Result<bool, SqlError> {
    // A hash or a plugin would let users bypass the password policy and history of their own account.
    let bypasses_policy =
        |auth: &AuthOption| auth.plugin.is_some() || matches!(auth.credential, Credential::Hash(_));
    let is_own = edit.actor.is(name) && !name.0.is_empty();
    if !is_own || *options != AccountOptions::default() || auth.is_some_and(bypasses_policy) {
        edit.check_user_admin("CREATE USER")?;
        edit.check_system_user(name)?;
    }
    let Some(mut account) = edit.find(name).cloned() else { return Ok(false) };
    options::apply(&mut account, options)?;
    if let Some(auth) = auth {
        passwords::change(edit, &mut account, auth)?;
        account.expired |= options.password_expire == Some(ast::PasswordExpire::Now);
    }
    edit.accounts.put(account);
    Ok(true)
}

pub(super) fn drop(edit: &mut Edit<'_>, drop: &ast::DropUser) -> Result<(), SqlError> {
    let (operation, privileges) =
        if drop.role { ("DROP ROLE", "DROP ROLE or CREATE USER") } else { ("DROP USER", "CREATE USER") };
    if !(drop.role && edit.actor.has_global(Rights::DROP_ROLE)) {
        edit.actor.check_global(Rights::CREATE_USER, privileges)?;
    }
    let mut skipped = Vec::new();
    for user in &drop.users {
        let name = edit.resolve(user)?;
        let Some(account) = edit.find(&name) else {
            skipped.push(name);
            continue;
        };
        // The DROP ROLE privilege covers only accounts that nobody can log in to.
        if !account.locked {
            edit.actor.check_global(Rights::CREATE_USER, "CREATE USER")?;
        }
        edit.check_system_user(&name)?;
        check_definer(edit, operation, &name)?;
        edit.accounts.remove(&name);
    }
    report(edit, operation, &skipped, drop.if_exists.then_some(ErrorCode::BadUser))
}

pub(super) fn rename(edit: &mut Edit<'_>, rename: &ast::RenameUser) -> Result<(), SqlError> {
    edit.actor.check_global(Rights::CREATE_USER, "CREATE USER")?;
    for (from, to) in &rename.renames {
        let (from, to) = (edit.name(from)?, edit.name(to)?);
        edit.check_system_user(&from)?;
        edit.actor.check_restricted_account(&to)?;
        let conflict = match edit.find(&from) {
            None => Some("old did not exist"),
            Some(_) => edit.find(&to).map(|_| "new did exist"),
        };
        if let Some(conflict) = conflict {
            let names = format!("{}@{} TO {}@{} {conflict}", from.0, from.1, to.0, to.1);
            return Err(operation_failed("RENAME USER", &names));
        }
        if edit.accounts.roles.iter().any(|grant| grant.role == from) {
            return Err(RENAME_ROLE.with(&[]));
        }
        check_definer(edit, "RENAME USER", &from)?;
        check_definer(edit, "RENAME USER", &to)?;
        edit.accounts.rename(&from, &to);
    }
    Ok(())
}

/// Reports skipped accounts with a note each, or with error 1396 if the statement has no IF \[NOT] EXISTS.
pub(super) fn report(
    edit: &mut Edit<'_>,
    operation: &str,
    skipped: &[AccountName],
    note: Option<ErrorCode>,
) -> Result<(), SqlError> {
    let names: Vec<_> = skipped.iter().map(quoted_name).collect();
    for name in &names {
        let note = note.ok_or_else(|| operation_failed(operation, &names.join(",")))?;
        edit.warn(WarningLevel::Note, SqlError::with(note, &[name]));
    }
    Ok(())
}

/// Orphaning or adopting a stored object changes whose privileges it runs with, so it needs its own privilege.
fn check_definer(edit: &mut Edit<'_>, operation: &str, name: &AccountName) -> Result<(), SqlError> {
    let Some(object) = defined_object(edit.ctx.schema, name) else { return Ok(()) };
    if edit.actor.check_global(Rights::SUPER, "SUPER or SET_USER_ID or ALLOW_NONEXISTENT_DEFINER").is_err() {
        return Err(CANNOT_CHANGE_DEFINER.with(&[&operation, &quoted_name(name), &object]));
    }
    edit.warn(WarningLevel::Warning, IS_DEFINER.with(&[&quoted_name(name), &object]));
    Ok(())
}

fn defined_object(schema: &InfoSchema, name: &AccountName) -> Option<&'static str> {
    let is_named = |definer: &Definer| definer.user == name.0 && definer.host.eq_ignore_ascii_case(&name.1);
    schema.databases().find_map(|database| {
        let database = database.name.lower();
        if schema.tables(database).filter_map(|table| table.view.as_ref()).any(|view| is_named(&view.definer))
        {
            return Some("a view");
        }
        let mut programs =
            schema.tables(database).flat_map(|table| &table.triggers).chain(schema.programs(database));
        Some(match programs.find(|program| is_named(&program.definer))?.kind {
            ProgramKind::Trigger => "a trigger",
            ProgramKind::Event => "an event",
            ProgramKind::Function | ProgramKind::Procedure => "a stored routine",
        })
    })
}
