//! CREATE ROLE, GRANT and REVOKE of roles, and SET DEFAULT ROLE.

use tidewater_parser::ast::{self, RoleSelection};
use tidewater_types::{ErrorCode, SqlError, WarningLevel};

use super::{Edit, users};
use crate::errors::{ROLE_LOOP, UNKNOWN_ID, operation_failed};
use crate::roles::RoleGrant;
use crate::{Account, AccountName, Rights};

/// A role is a locked account.
pub(super) fn create(edit: &mut Edit<'_>, create: &ast::CreateRole) -> Result<(), SqlError> {
    if !edit.actor.has_global(Rights::CREATE_ROLE) {
        edit.actor.check_global(Rights::CREATE_USER, "CREATE ROLE or CREATE USER")?;
    }
    let mut skipped = Vec::new();
    for role in &create.roles {
        let name = edit.name(role)?;
        if name.0.is_empty() {
            return Err(operation_failed("CREATE ROLE", "anonymous user"));
        }
        if edit.find(&name).is_some() {
            skipped.push(name);
            continue;
        }
        let account = users::new_account(edit, "CREATE ROLE", &name)?;
        edit.accounts.put(Account { locked: true, expired: true, ..account });
    }
    users::report(edit, "CREATE ROLE", &skipped, create.if_not_exists.then_some(ErrorCode::UserAlreadyExists))
}

pub(super) fn grant(edit: &mut Edit<'_>, grant: &ast::GrantRole) -> Result<(), SqlError> {
    for user in &grant.users {
        for role in &grant.roles {
            let (role, to) = (edit.name(role)?, edit.resolve(user)?);
            add(edit, RoleGrant { role, to, admin: grant.with_admin_option })?;
        }
    }
    Ok(())
}

/// Granting a role again can add its ADMIN OPTION, but does not remove it.
pub(super) fn add(edit: &mut Edit<'_>, grant: RoleGrant) -> Result<(), SqlError> {
    let RoleGrant { role, to, .. } = &grant;
    check_role_admin(edit, role, to)?;
    check_known(edit, role)?;
    check_known(edit, to)?;
    if edit.accounts.holders(role, &edit.accounts.roles_of(role)).contains(to) {
        return Err(ROLE_LOOP.with(&[&to.0, &to.1, &role.0, &role.1]));
    }
    let is_same = |old: &RoleGrant| (&old.role, &old.to) == (role, to);
    let admin = grant.admin || edit.accounts.roles.iter().any(|old| old.admin && is_same(old));
    edit.accounts.roles.retain(|old| !is_same(old));
    edit.accounts.roles.push(RoleGrant { admin, ..grant });
    Ok(())
}

pub(super) fn revoke(edit: &mut Edit<'_>, revoke: &ast::RevokeRole) -> Result<(), SqlError> {
    for user in &revoke.users {
        for role in &revoke.roles {
            let (role, from) = (edit.name(role)?, edit.resolve(user)?);
            check_role_admin(edit, &role, &from)?;
            check_known(edit, &from)?;
            match check_known(edit, &role) {
                Err(error) if revoke.if_exists => edit.warn(WarningLevel::Warning, error),
                known => known?,
            }
            for grants in [&mut edit.accounts.roles, &mut edit.accounts.default_roles] {
                grants.retain(|grant| grant.role != role || grant.to != from);
            }
        }
    }
    Ok(())
}

pub(super) fn set_default(
    edit: &mut Edit<'_>,
    name: &AccountName,
    roles: &RoleSelection,
) -> Result<(), SqlError> {
    if !edit.actor.is(name) && !edit.actor.has_table("mysql", "default_roles", Rights::UPDATE) {
        edit.check_user_admin("CREATE USER")?;
    }
    edit.check_system_user(name)?;
    check_known(edit, name)?;
    store_default(edit, name, roles)
}

pub(super) fn store_default(
    edit: &mut Edit<'_>,
    name: &AccountName,
    roles: &RoleSelection,
) -> Result<(), SqlError> {
    let roles = edit.accounts.select_roles(name, roles)?;
    let defaults = &mut edit.accounts.default_roles;
    defaults.retain(|grant| grant.to != *name);
    defaults.extend(roles.into_iter().map(|role| RoleGrant { role, to: name.clone(), admin: false }));
    Ok(())
}

fn check_role_admin(edit: &Edit<'_>, role: &AccountName, grantee: &AccountName) -> Result<(), SqlError> {
    let actor = &edit.actor;
    let has_admin_option =
        |grant: &RoleGrant| grant.admin && grant.role == *role && actor.holders.contains(&grant.to);
    if !actor.accounts.roles.iter().any(has_admin_option) {
        actor.check_global(Rights::SUPER, "SUPER or ROLE_ADMIN")?;
    }
    edit.check_system_user(role)?;
    edit.check_system_user(grantee)
}

fn check_known(edit: &Edit<'_>, name: &AccountName) -> Result<(), SqlError> {
    edit.find(name).map(drop).ok_or_else(|| UNKNOWN_ID.with(&[&name.0, &name.1]))
}
