//! The options of CREATE USER and ALTER USER other than the password.

use serde_json::{Value, json};
use tidewater_parser::ast::{AccountOptions, PasswordExpire};
use tidewater_types::{ErrorCode, SqlError};

use crate::Account;
use crate::errors::{EXPIRE_ANONYMOUS, INVALID_ATTRIBUTE, unsupported};
use crate::limits::LIMIT_NAMES;
use crate::tls::TlsRequirement;

const SMALLINT_MAX: u64 = 65_535;

pub(super) fn apply(account: &mut Account, options: &AccountOptions) -> Result<(), SqlError> {
    let AccountOptions { require, resources, locked, password_expire, password_rules, comment, attribute } =
        options;
    if !require.is_empty() {
        account.tls = TlsRequirement::parse(require)?;
    }
    for (name, limit) in resources {
        let index =
            LIMIT_NAMES.iter().position(|(option, _)| option == name).ok_or_else(|| unsupported(name))?;
        account.limits[index] = u32::try_from(*limit).unwrap_or(u32::MAX);
    }
    account.locked = locked.unwrap_or(account.locked);
    if *locked == Some(false) && !account.locking().contains(&0) {
        // Every node forgets the account's failed logins when it sees this object change.
        let unlocks = account.attributes["Password_locking"]["unlocks"].as_u64().unwrap_or(0);
        account.patch_attributes(&json!({"Password_locking": {"unlocks": unlocks.wrapping_add(1)}}))?;
    }
    match password_expire {
        None => {}
        Some(PasswordExpire::Now) if account.user.is_empty() => return Err(EXPIRE_ANONYMOUS.with(&[])),
        Some(PasswordExpire::Now) => account.expired = true,
        Some(PasswordExpire::Default) => account.lifetime_days = None,
        Some(PasswordExpire::Never) => account.lifetime_days = Some(0),
        Some(PasswordExpire::Days(days @ 1..=SMALLINT_MAX)) => account.lifetime_days = Some(*days),
        Some(PasswordExpire::Days(days)) => {
            return Err(SqlError::with(ErrorCode::WrongPartitionValue, &[&"DAY", days]));
        }
    }
    for (rule, value) in password_rules {
        apply_password_rule(account, rule, value)?;
    }
    if let Some(attribute) = attribute {
        let object =
            attribute.parse().ok().filter(Value::is_object).ok_or_else(|| INVALID_ATTRIBUTE.with(&[]))?;
        account.patch_attributes(&json!({"metadata": object}))?;
    }
    if let Some(comment) = comment {
        account.patch_attributes(&json!({"metadata": {"comment": comment}}))?;
    }
    Ok(())
}

fn apply_password_rule(account: &mut Account, rule: &str, value: &str) -> Result<(), SqlError> {
    let number = value.parse::<u64>().ok().map(|number| number.min(SMALLINT_MAX));
    let locking = |key: &str| {
        let number = if value == "UNBOUNDED" { Ok(-1) } else { value.parse::<i16>() };
        number
            .map(|number| json!({"Password_locking": {key: number}}))
            .map_err(|_| SqlError::with(ErrorCode::WrongPartitionValue, &[&rule, &value]))
    };
    match rule {
        "PASSWORD HISTORY" => account.reuse_history = number,
        "PASSWORD REUSE INTERVAL" => account.reuse_days = number,
        "PASSWORD REQUIRE CURRENT" => {
            account.require_current = (value != "DEFAULT").then_some(value != "OPTIONAL")
        }
        "FAILED_LOGIN_ATTEMPTS" => account.patch_attributes(&locking("failed_login_attempts")?)?,
        "PASSWORD_LOCK_TIME" => account.patch_attributes(&locking("password_lock_time_days")?)?,
        AccountOptions::RESOURCE_GROUP => account.patch_attributes(&json!({"resource_group": value}))?,
        other => return Err(unsupported(other)),
    }
    Ok(())
}
