//! Logins outside the MySQL protocol.

use std::sync::Arc;

use tidewater_accounts::LoginAttempt;
use tidewater_rpc::HttpClient;
use tidewater_session::extensions::Transport;
use tidewater_session::{Database, SessionOptions, password};
use tidewater_types::{ErrorCode, SqlError};
use tokio::sync::Semaphore;

/// Password hashes are expensive by design, and no connection limit applies to HTTP clients.
static PASSWORD_CHECKS: Semaphore = Semaphore::const_new(2);

/// Like [`login`], and requires the SUPER privilege.
pub async fn authenticate_administrator(
    db: &Arc<Database>,
    user: &str,
    password: &str,
    client: HttpClient,
) -> Result<(), SqlError> {
    match db.session(login(db, user, password, client).await?)?.is_administrator() {
        true => Ok(()),
        false => Err(SqlError::with(ErrorCode::SpecificAccessDeniedError, &[&"SUPER"])),
    }
}

/// Checks a clear-text password that arrived over HTTP or HTTPS, and returns the options for the user's sessions.
///
/// Failed attempts count towards `FAILED_LOGIN_ATTEMPTS`. Locked accounts, expired passwords and accounts with a
/// `REQUIRE` clause are refused. Under `require_secure_transport`, remote clients must use HTTPS.
pub async fn login(
    db: &Arc<Database>,
    user: &str,
    password: &str,
    client: HttpClient,
) -> Result<SessionOptions, SqlError> {
    let host = client.address.ip().to_canonical().to_string();
    let mut events = db.connection_events(db.processes().next_connection_id(), &host, Transport::Http)?;
    events.claim(user);
    let options = check(db, user, password, client).await.inspect_err(|error| events.rejected(error))?;
    events.authenticated(&options)?;
    Ok(options)
}

async fn check(
    db: &Arc<Database>,
    user: &str,
    password: &str,
    client: HttpClient,
) -> Result<SessionOptions, SqlError> {
    let ip = client.address.ip().to_canonical();
    let host = ip.to_string();
    let denied =
        || SqlError::new(ErrorCode::AccessDeniedError, format!("Access denied for user '{user}'@'{host}'"));
    if !client.is_tls
        && !ip.is_loopback()
        && db.global_variable("require_secure_transport").as_deref() == Some("ON")
    {
        return Err(denied());
    }
    let permit = PASSWORD_CHECKS.acquire().await.map_err(|_| denied())?;
    let account = db.lookup_user(user, &host).ok_or_else(denied)?;
    db.check_blocked(&account)?;
    let (stored, clear) = (account.auth_string.clone(), password.to_owned());
    let secondary = db
        .accounts()
        .find(&account.user, &account.host)
        .and_then(|own| own.secondary_password().map(<[u8]>::to_vec));
    let verify = move || {
        // The hash continues if the request is abandoned.
        let _permit = permit;
        let matches = |hash: &[u8]| password::verify(hash, clear.as_bytes());
        if stored.is_empty() {
            clear.is_empty()
        } else {
            matches(&stored) || secondary.as_deref().is_some_and(matches)
        }
    };
    let is_verified = match db.authenticator(&account.plugin) {
        Some(authenticator) => {
            let mut attempt = LoginAttempt::new(user, &host, &account.auth_string);
            attempt.password = password.as_bytes();
            crate::auth::is_accepted(&*authenticator, &attempt).await
        }
        None => tokio::task::spawn_blocking(verify).await.unwrap_or(false),
    };
    db.note_login(&account, is_verified)?;
    if !is_verified || account.locked || account.require_tls {
        return Err(denied());
    }
    let options = SessionOptions {
        user: user.to_owned(),
        client_address: host.clone(),
        client_host: host,
        account: Some((account.user, account.host)),
        ..SessionOptions::default()
    };
    if db.session(options.clone())?.is_password_expired() {
        return Err(SqlError::with(ErrorCode::MustChangePasswordLogin, &[]));
    }
    Ok(options)
}
