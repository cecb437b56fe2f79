//! Password changes: verification of the current password, dual passwords, generated passwords and the history.

use std::cmp::Reverse;

use serde_json::json;
use tidewater_parser::ast::{AuthOption, Credential, SetPassword, UserRef};
use tidewater_types::{ErrorCode, SqlError};

use super::Edit;
use crate::accounts::{MICROS_PER_DAY, PastPassword};
use crate::{Account, Rights, errors, password, password_policy};

/// MySQL's limit for `caching_sha2_password`, whose hashing time is quadratic in the length.
const SHA2_PASSWORD_BYTES_MAX: usize = 256;

pub(super) fn set(edit: &mut Edit<'_>, set: &SetPassword) -> Result<(), SqlError> {
    let name = edit.resolve(set.user.as_ref().unwrap_or(&UserRef::Current))?;
    edit.actor.check_restricted_account(&name)?;
    if (!edit.actor.is(&name) || name.0.is_empty()) && !edit.actor.has_global(Rights::SUPER) {
        edit.actor.check_database("mysql", Rights::UPDATE)?;
        edit.check_system_user(&name)?;
    }
    let mut account =
        edit.find(&name).cloned().ok_or_else(|| SqlError::with(ErrorCode::PasswordNoMatch, &[]))?;
    let credential = set.password.clone().map_or(Credential::Random, Credential::Password);
    change(edit, &mut account, &AuthOption { replace: set.replace.clone(), ..auth_option(credential) })?;
    edit.accounts.put(account);
    Ok(())
}

pub(super) fn auth_option(credential: Credential) -> AuthOption {
    AuthOption { plugin: None, credential, replace: None, retain_current: false }
}

/// Changes the passwords of an existing account.
pub(super) fn change(edit: &mut Edit<'_>, account: &mut Account, auth: &AuthOption) -> Result<(), SqlError> {
    if auth.retain_current || auth.discards_old_password() {
        edit.check_user_admin("CREATE USER or APPLICATION_PASSWORD_ADMIN")?;
    }
    let discard = json!({"additional_password": null});
    if auth.discards_old_password() {
        return account.patch_attributes(&discard);
    }
    check_current(edit, account, auth.replace.as_deref())?;
    let (old_plugin, old_hash) = (account.plugin.clone(), account.auth_string.clone());
    assign(edit, account, auth)?;
    // A plugin without a credential clears the password, so the user has to choose one.
    account.expired =
        auth.credential == Credential::None && !account.user.is_empty() && account.stores_password();
    let obstacle = [
        (old_hash.is_empty(), errors::RETAIN_EMPTY),
        (account.plugin != old_plugin, errors::RETAIN_WITH_NEW_PLUGIN),
        (account.auth_string.is_empty(), errors::RETAIN_WITH_EMPTY),
    ];
    match (auth.retain_current, obstacle.iter().find(|(applies, _)| *applies)) {
        (true, Some((_, error))) => Err(error.with(&[&account.user, &account.host])),
        (true, None) => {
            account.patch_attributes(&json!({"additional_password": String::from_utf8_lossy(&old_hash)}))
        }
        (false, Some(_)) => account.patch_attributes(&discard),
        (false, None) => Ok(()),
    }
}

/// Checks the REPLACE clause.
fn check_current(edit: &Edit<'_>, account: &Account, current: Option<&str>) -> Result<(), SqlError> {
    let is_own = account.is(&edit.actor.name_of(&UserRef::Current));
    let is_required =
        account.require_current.unwrap_or(edit.ctx.globals.by_name("password_require_current") == "ON");
    let is_correct = |current: &str| match account.auth_string.as_slice() {
        [] => current.is_empty(),
        stored => !is_too_long(account, current) && password::verify(stored, current.as_bytes()),
    };
    match current {
        Some(_) if !is_own => Err(errors::REPLACE_FOR_OTHER.with(&[])),
        Some(current) if !is_correct(current) => Err(errors::WRONG_CURRENT_PASSWORD.with(&[])),
        None if is_own && is_required && edit.check_user_admin("CREATE USER").is_err() => {
            Err(errors::MISSING_CURRENT_PASSWORD.with(&[]))
        }
        _ => Ok(()),
    }
}

/// Sets the plugin and the primary password.
pub(super) fn assign(edit: &mut Edit<'_>, account: &mut Account, auth: &AuthOption) -> Result<(), SqlError> {
    let plugin = auth.plugin.as_ref().unwrap_or(&account.plugin).to_lowercase();
    let is_hash = match plugin.as_str() {
        "mysql_native_password" => password::is_native_hash,
        "caching_sha2_password" => password::is_sha2_hash,
        name if edit.ctx.authenticators.iter().any(|method| method.name().eq_ignore_ascii_case(name)) => {
            account.auth_string = authenticator_argument(name, auth)?;
            edit.accounts.history.retain(|past| !account.is(&past.account));
            account.plugin = plugin;
            return Ok(());
        }
        _ => {
            return Err(SqlError::new(
                ErrorCode::PluginIsNotLoaded,
                format!("Plugin '{plugin}' is not loaded"),
            ));
        }
    };
    if plugin != account.plugin {
        edit.accounts.history.retain(|past| !account.is(&past.account));
    }
    account.plugin = plugin;
    account.changed_micros = edit.ctx.now_micros;
    let clear = match &auth.credential {
        Credential::Hash(hash) if hash.is_empty() || is_hash(hash.as_bytes()) => {
            account.auth_string = hash.clone().into_bytes();
            return record(edit, account, |past| past == hash.as_bytes());
        }
        Credential::Hash(_) => {
            let message = "The password hash doesn't have the expected format.";
            return Err(SqlError::new(ErrorCode::PasswordFormat, message));
        }
        Credential::None => String::new(),
        Credential::Password(clear) => clear.clone(),
        Credential::Random => generate(edit.ctx.random_password_chars)?,
    };
    if auth.credential == Credential::Random {
        edit.outcome.generated_passwords.push((account.name(), clear.clone()));
    } else {
        password_policy::check(&edit.ctx.globals, &account.user, &clear)?;
    }
    if is_too_long(account, &clear) {
        let message =
            format!("A caching_sha2_password password can have at most {SHA2_PASSWORD_BYTES_MAX} bytes");
        return Err(SqlError::new(ErrorCode::CannotUser, message));
    }
    account.auth_string = password::hash(&account.plugin, clear.as_bytes(), edit.ctx.random);
    record(edit, account, |past| password::verify(past, clear.as_bytes()))
}

fn authenticator_argument(plugin: &str, auth: &AuthOption) -> Result<Vec<u8>, SqlError> {
    match &auth.credential {
        Credential::None if !auth.retain_current => Ok(Vec::new()),
        Credential::Hash(argument) if !auth.retain_current => Ok(argument.clone().into_bytes()),
        _ => {
            let message =
                format!("Cannot set a password: authentication plugin '{plugin}' does not store one");
            Err(SqlError::new(ErrorCode::CannotUser, message))
        }
    }
}

fn is_too_long(account: &Account, clear: &str) -> bool {
    account.plugin == "caching_sha2_password" && clear.len() > SHA2_PASSWORD_BYTES_MAX
}

fn generate(len: usize) -> Result<String, SqlError> {
    let mut bytes = vec![0; len];
    getrandom::fill(&mut bytes).map_err(|error| {
        SqlError::new(ErrorCode::UnknownError, format!("Cannot generate a password: {error}"))
    })?;
    Ok(bytes.iter().map(|byte| char::from(password::CRYPT_ALPHABET[usize::from(byte % 64)])).collect())
}

/// Adds the new password to the history and prunes it, or returns error 3638 if the password was used too recently.
fn record(edit: &mut Edit<'_>, account: &Account, is_same: impl Fn(&[u8]) -> bool) -> Result<(), SqlError> {
    let rule = |own: Option<u64>, global| {
        own.unwrap_or_else(|| edit.ctx.globals.by_name(global).parse().unwrap_or(0))
    };
    let count = rule(account.reuse_history, "password_history");
    let days = rule(account.reuse_days, "password_reuse_interval");
    let (history, now) = (&mut edit.accounts.history, edit.ctx.now_micros);
    if account.auth_string.is_empty() && count + days > 0 {
        return Ok(());
    }
    let mut own: Vec<_> = history.extract_if(.., |past| account.is(&past.account)).collect();
    own.sort_by_key(|past| Reverse(past.set_micros));
    let is_recent = |position: u64, past: &PastPassword| {
        position < count || u64::try_from((now - past.set_micros) / MICROS_PER_DAY).unwrap_or(0) < days
    };
    if (0..).zip(&own).any(|(position, past)| is_recent(position, past) && is_same(&past.hash)) {
        return Err(errors::PASSWORD_REUSED.with(&[&account.user, &account.host]));
    }
    // The time is part of the primary key, and the clock may have gone back.
    let set_micros = own.first().map_or(now, |last| now.max(last.set_micros + 1));
    own.insert(0, PastPassword { account: account.name(), set_micros, hash: account.auth_string.clone() });
    history
        .extend((0..).zip(own).filter(|(position, past)| is_recent(*position, past)).map(|(_, past)| past));
    Ok(())
}
