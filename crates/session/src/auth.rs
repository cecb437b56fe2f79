//! What the server needs to know of an account to check a password.

use tidewater_accounts::{Account, AccountName};
use tidewater_types::SqlError;

use crate::database::Database;

/// An account that matches a user name and a client address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthInfo {
    /// User name of the account.
    pub user: String,
    /// Host pattern of the account (`%`, `localhost`, `10.0.%`); with `user` it is `CURRENT_USER()`.
    pub host: String,
    /// `mysql_native_password` or `caching_sha2_password`.
    pub plugin: String,
    /// The stored hash as `mysql.user.authentication_string` holds it; empty means no password.
    pub auth_string: Vec<u8>,
    /// `ACCOUNT LOCK`: refuse with 3118.
    pub locked: bool,
    /// The account has a `REQUIRE` clause: refuse plain connections, and check the others with [`Account::accepts`].
    pub require_tls: bool,
}

impl From<&Account> for AuthInfo {
    fn from(account: &Account) -> Self {
        Self {
            user: account.user.clone(),
            host: account.host.clone(),
            plugin: account.plugin.clone(),
            auth_string: account.auth_string.clone(),
            locked: account.locked,
            require_tls: !account.accepts(None),
        }
    }
}

impl Database {
    /// The account for a user name and a client address (`127.0.0.1`, `localhost`), the most specific host first.
    pub fn lookup_user(&self, user: &str, client_host: &str) -> Option<AuthInfo> {
        self.accounts().matching(user, client_host).map(AuthInfo::from)
    }

    /// Refuses a login to an account that is blocked.
    pub fn check_blocked(&self, account: &AuthInfo) -> Result<(), SqlError> {
        let (logins, now) = (&self.account_cache.failed_logins, self.options.clock.now_micros());
        self.accounts()
            .find(&account.user, &account.host)
            .map_or(Ok(()), |account| logins.check(account, now))
    }

    /// Counts a login whose password was checked; the one that reaches the limit is told so.
    pub fn note_login(&self, account: &AuthInfo, verified: bool) -> Result<(), SqlError> {
        let (logins, now) = (&self.account_cache.failed_logins, self.options.clock.now_micros());
        match self.accounts().find(&account.user, &account.host) {
            Some(account) if verified => logins.succeeded(account, now),
            Some(account) => logins.failed(account, now),
            None => Ok(()),
        }
    }

    /// Whether the account has to change its password before it may do anything else.
    pub(crate) fn is_password_expired(&self, account: Option<&AccountName>) -> bool {
        let (accounts, now) = (self.accounts(), self.options.clock.now_micros());
        let account = account.and_then(|(user, host)| accounts.find(user, host));
        account.is_some_and(|account| account.is_password_expired(&self.services.variables.values(), now))
    }
}
