//! Authentication methods other than the two that check a stored password hash.

use async_trait::async_trait;
use tidewater_types::SqlError;

/// Verifies logins to the accounts that are `IDENTIFIED WITH` its name.
#[async_trait]
pub trait Authenticator: Send + Sync {
    /// Returns the name of the method, in lower case.
    fn name(&self) -> &str;

    /// Whether the client must send its password, which requires TLS, a Unix socket or RSA encryption.
    fn needs_password(&self) -> bool {
        true
    }

    /// Returns whether the client may log in. An error denies access.
    async fn authenticate(&self, attempt: &LoginAttempt<'_>) -> Result<bool, SqlError>;
}

/// What an [`Authenticator`] knows about a login.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct LoginAttempt<'a> {
    /// The user name that the client sent.
    pub user: &'a str,
    /// The client's address, without the port.
    pub host: &'a str,
    /// The account's `AS '...'` clause.
    pub auth_string: &'a [u8],
    /// The password in clear text, if the authenticator needs it.
    pub password: &'a [u8],
    /// The operating system user of a client that connects through the Unix socket.
    pub os_user: Option<&'a str>,
}

impl<'a> LoginAttempt<'a> {
    /// Describes a login without credentials.
    pub fn new(user: &'a str, host: &'a str, auth_string: &'a [u8]) -> Self {
        Self { user, host, auth_string, password: &[], os_user: None }
    }
}

/// MySQL's `auth_socket`: the operating system user must have the name of the account or that of its `AS` clause.
#[derive(Debug)]
pub struct SocketAuthenticator;

#[async_trait]
impl Authenticator for SocketAuthenticator {
    fn name(&self) -> &str {
        "auth_socket"
    }

    fn needs_password(&self) -> bool {
        false
    }

    async fn authenticate(&self, attempt: &LoginAttempt<'_>) -> Result<bool, SqlError> {
        let os_user = attempt.os_user.filter(|name| !name.is_empty());
        Ok(os_user.is_some_and(|name| name == attempt.user || name.as_bytes() == attempt.auth_string))
    }
}
