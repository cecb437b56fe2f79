//! `FAILED_LOGIN_ATTEMPTS` and `PASSWORD_LOCK_TIME`: accounts that are blocked after wrong passwords in a row.
//!
//! As in MySQL the count is in memory: a restart forgets it, and each SQL node has its own.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tidewater_types::SqlError;

use crate::accounts::MICROS_PER_DAY;
use crate::errors::BLOCKED;
use crate::{Account, AccountName, Accounts};

/// Consecutive wrong passwords of the accounts that have a limit.
#[derive(Default)]
pub struct FailedLogins(Mutex<BTreeMap<AccountName, Failures>>);

#[derive(Clone, Copy, Default)]
struct Failures {
    count: i64,
    /// When the limit was reached.
    blocked_micros: Option<i64>,
}

impl FailedLogins {
    /// Returns error 3955 if the account is blocked.
    pub fn check(&self, account: &Account, now_micros: i64) -> Result<(), SqlError> {
        let mut failed = self.0.lock();
        let Some(since) = failed.get(&account.name()).and_then(|failures| failures.blocked_micros) else {
            return Ok(());
        };
        let [_, lock_days] = account.locking();
        let days_left = lock_days.saturating_sub((now_micros - since).max(0) / MICROS_PER_DAY);
        if lock_days < 0 || days_left > 0 {
            return Err(blocked(account, days_left));
        }
        failed.remove(&account.name());
        Ok(())
    }

    /// Records a correct password. It does not lift a block that began during the login.
    pub fn succeeded(&self, account: &Account, now_micros: i64) -> Result<(), SqlError> {
        self.check(account, now_micros)?;
        self.0.lock().remove(&account.name());
        Ok(())
    }

    /// Records a wrong password; returns error 3955 if that blocks the account.
    pub fn failed(&self, account: &Account, now_micros: i64) -> Result<(), SqlError> {
        let [attempts, lock_days] = account.locking();
        if attempts == 0 || lock_days == 0 {
            return Ok(());
        }
        let mut failed = self.0.lock();
        let failures = failed.entry(account.name()).or_default();
        failures.count += 1;
        if failures.count < attempts {
            return Ok(());
        }
        failures.blocked_micros = Some(now_micros);
        Err(blocked(account, lock_days))
    }

    /// Forgets accounts that were dropped, unlocked or given other limits between two snapshots.
    pub fn update(&self, old: &Accounts, new: &Accounts) {
        self.0.lock().retain(|(user, host), _| {
            let [old, new] = [old, new].map(|all| all.find(user, host)?.attributes.get("Password_locking"));
            old == new
        });
    }

    /// Unblocks every account, as `FLUSH PRIVILEGES` does.
    pub fn reset(&self) {
        self.0.lock().clear();
    }
}

fn blocked(account: &Account, days_left: i64) -> SqlError {
    let days = |days: i64| if days < 0 { "unlimited".to_owned() } else { days.to_string() };
    let [attempts, lock_days] = account.locking();
    BLOCKED.with(&[&account.user, &account.host, &days(lock_days), &days(days_left), &attempts])
}
