//! Resource limits of accounts. As in MySQL, usage is counted in the memory of one server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tidewater_sysvars::Values;
use tidewater_types::{ErrorCode, SqlError};

use crate::{Account, AccountName, Accounts};

const MICROS_PER_HOUR: i64 = 3_600_000_000;

/// The limits of an account, indexed by [`Resource`]; 0 is unlimited.
pub(crate) type Limits = [u32; 4];

/// The name of each limit in statements and in error messages, indexed by [`Resource`].
pub(crate) const LIMIT_NAMES: [(&str, &str); 4] = [
    ("MAX_QUERIES_PER_HOUR", "max_questions"),
    ("MAX_UPDATES_PER_HOUR", "max_updates"),
    ("MAX_CONNECTIONS_PER_HOUR", "max_connections_per_hour"),
    ("MAX_USER_CONNECTIONS", "max_user_connections"),
];

#[derive(Clone, Copy)]
enum Resource {
    Queries,
    Updates,
    Logins,
    Connections,
}

/// The connections and statements of every account on one server.
#[derive(Default)]
pub struct ResourceUsage(Mutex<BTreeMap<AccountName, Arc<Meter>>>);

impl ResourceUsage {
    /// Counts a login, or refuses it with error 1226 or 1203.
    pub fn connect(
        &self,
        account: &Account,
        globals: &Values,
        now_micros: i64,
    ) -> Result<ConnectionPermit, SqlError> {
        let meter = Arc::clone(self.0.lock().entry(account.name()).or_default());
        meter.set_limits(account.limits);
        let mut counters = meter.counters.lock();
        counters.advance(now_micros);
        let default_limit: u32 = globals.by_name("max_user_connections").parse().unwrap_or(0);
        let open = Resource::Connections as usize;
        if account.limits[open] == 0 && default_limit > 0 && counters.used[open] >= default_limit {
            return Err(SqlError::with(ErrorCode::TooManyUserConnections, &[&account.user]));
        }
        counters.take(&account.user, &[Resource::Connections, Resource::Logins])?;
        drop(counters);
        Ok(ConnectionPermit { user: account.user.clone(), meter })
    }

    /// Applies changed limits to open connections and forgets dropped accounts.
    pub fn update(&self, accounts: &Accounts) {
        let limits: BTreeMap<_, _> = accounts.users.iter().map(|own| (own.name(), own.limits)).collect();
        self.0.lock().retain(|name, meter| limits.get(name).inspect(|own| meter.set_limits(**own)).is_some());
    }

    /// Resets the hourly counters, as `FLUSH USER_RESOURCES` does.
    pub fn reset(&self) {
        self.0.lock().values().for_each(|meter| meter.counters.lock().hour_end_micros = i64::MIN);
    }
}

/// Whether a statement counts towards `MAX_UPDATES_PER_HOUR`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatementKind {
    /// It changes no data or schema.
    Read,
    /// It can change data or schema.
    Write,
}

/// One open connection of an account; dropping it frees the slot.
pub struct ConnectionPermit {
    user: String,
    meter: Arc<Meter>,
}

impl ConnectionPermit {
    /// Whether statements need to be counted. Takes no lock.
    #[inline]
    pub fn limits_statements(&self) -> bool {
        self.meter.limits_statements.load(Ordering::Relaxed)
    }

    /// Counts a statement, or refuses it with error 1226.
    pub fn count_statement(&self, kind: StatementKind, now_micros: i64) -> Result<(), SqlError> {
        let mut counters = self.meter.counters.lock();
        counters.advance(now_micros);
        counters.take(&self.user, &[Resource::Queries])?;
        match kind {
            StatementKind::Read => Ok(()),
            StatementKind::Write => counters.take(&self.user, &[Resource::Updates]),
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.meter.counters.lock().used[Resource::Connections as usize] -= 1;
    }
}

#[derive(Default)]
struct Meter {
    limits_statements: AtomicBool,
    counters: Mutex<Counters>,
}

impl Meter {
    fn set_limits(&self, limits: Limits) {
        let mut counters = self.counters.lock();
        if std::mem::replace(&mut counters.limits, limits) != limits {
            counters.hour_end_micros = i64::MIN;
            let is_limited = limits[Resource::Queries as usize] > 0 || limits[Resource::Updates as usize] > 0;
            self.limits_statements.store(is_limited, Ordering::Relaxed);
        }
    }
}

#[derive(Default)]
struct Counters {
    limits: Limits,
    used: [u32; 4],
    hour_end_micros: i64,
}

impl Counters {
    fn advance(&mut self, now_micros: i64) {
        if now_micros >= self.hour_end_micros {
            self.hour_end_micros = now_micros + MICROS_PER_HOUR;
            self.used[..Resource::Connections as usize].fill(0);
        }
    }

    /// Takes one unit of every resource, or of none.
    fn take(&mut self, user: &str, resources: &[Resource]) -> Result<(), SqlError> {
        let indexes = resources.iter().map(|resource| *resource as usize);
        if let Some(full) =
            indexes.clone().find(|&index| (1..=self.used[index]).contains(&self.limits[index]))
        {
            return Err(SqlError::with(
                ErrorCode::UserLimitReached,
                &[&user, &LIMIT_NAMES[full].1, &self.limits[full]],
            ));
        }
        indexes.for_each(|index| self.used[index] = self.used[index].saturating_add(1));
        Ok(())
    }
}
