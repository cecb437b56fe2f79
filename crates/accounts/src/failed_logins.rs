//! `FAILED_LOGIN_ATTEMPTS` and `PASSWORD_LOCK_TIME`: accounts that are blocked after wrong passwords in a row.
//!
//! As in MySQL the count is in memory: a restart forgets it, and each SQL node has its own.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidewater_types::SqlError;

use crate::auth::AuthInfo;
use crate::database::Database;
use crate::error::tidb_error;
use crate::privileges::Account;

const MICROS_PER_DAY: i64 = 86_400_000_000;

/// Wrong passwords in a row, by account. Only accounts with a limit are noted, so the map is as small as their number.
#[derive(Default)]
pub(crate) struct FailedLogins(Mutex<BTreeMap<(String, String), Failures>>);

#[derive(Clone, Copy, Default)]
struct Failures {
    count: u64,
    /// When the limit was reached.
    blocked_micros: Option<i64>,
}

impl Database {
    /// Refuses a login to an account that is blocked.
    pub fn check_blocked(&self, account: &AuthInfo) -> Result<(), SqlError> {
        let key = (account.user.clone(), account.host.clone());
        let accounts = self.accounts();
        let Some(known) = accounts.find(&key.0, &key.1) else { return Ok(()) };
        let mut failed = self.failed_logins.0.lock();
        let Some(failures) = failed.get(&key).copied() else { return Ok(()) };
        match self.blocked_days(known, failures) {
            Some(left) => Err(blocked(known, failures.count, left)),
            None => {
                if failures.blocked_micros.is_some() {
                    failed.remove(&key);
                }
                Ok(())
            }
        }
    }

    /// Counts a login whose password was checked; the one that reaches the limit is told so.
    pub fn note_login(&self, account: &AuthInfo, verified: bool) -> Result<(), SqlError> {
        let key = (account.user.clone(), account.host.clone());
        let accounts = self.accounts();
        let Some(known) = accounts.find(&key.0, &key.1) else { return Ok(()) };
        let mut failed = self.failed_logins.0.lock();
        if verified || known.failed_logins_max == 0 || known.lock_days == 0 {
            failed.remove(&key);
            return Ok(());
        }
        let failures = failed.entry(key).or_default();
        failures.count += 1;
        if failures.count < known.failed_logins_max {
            return Ok(());
        }
        failures.blocked_micros = Some(self.options.clock.now_micros());
        Err(blocked(known, failures.count, known.lock_days))
    }

    /// Days for which an account stays blocked, -1 for ever; `None` if it is not.
    fn blocked_days(&self, account: &Account, failures: Failures) -> Option<i64> {
        let since = failures.blocked_micros?;
        if account.lock_days < 0 {
            return Some(-1);
        }
        let left = since + account.lock_days * MICROS_PER_DAY - self.options.clock.now_micros();
        (left > 0).then(|| (left + MICROS_PER_DAY - 1) / MICROS_PER_DAY)
    }

    /// Whether the account has to change its password before it may do anything else.
    pub(crate) fn is_password_expired(&self, account: Option<&(String, String)>) -> bool {
        let accounts = self.accounts();
        let Some(account) = account.and_then(|(user, host)| accounts.find(user, host)) else { return false };
        let default = || self.global_variable("default_password_lifetime")?.parse().ok();
        let days = account.lifetime_days.or_else(default).unwrap_or(0);
        let days = i64::try_from(days).unwrap_or(i64::MAX);
        let age_secs = self.options.clock.now_micros() / 1_000_000 - account.changed_secs;
        account.expired || (days > 0 && !account.auth_string.is_empty() && age_secs / 86_400 >= days)
    }
}

/// 3955.
fn blocked(account: &Account, failures: u64, left: i64) -> SqlError {
    let days = |days: i64| if days < 0 { "unlimited".to_owned() } else { days.to_string() };
    tidb_error(
        3955,
        format!(
            "Access denied for user '{}'@'{}'. Account is blocked for {} day(s) ({} day(s) remaining) due to {failures} \
             consecutive failed logins.",
            account.user,
            account.host,
            days(account.lock_days),
            days(left)
        ),
    )
}
