//! The accounts that are logged in, by token. Logins are kept in memory and are local to the node.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_rpc::HttpClient;
use tidewater_session::{AuthInfo, Database, Session, SessionOptions};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::editor::Editors;
use crate::error::ApiError;
use crate::guard::random_token;

const LOGINS_MAX: usize = 1024;
const LOGINS_PER_ACCOUNT_MAX: usize = 16;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60 * 60);
const LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_PAGE_QUERIES: usize = 6;

pub(crate) struct Logins {
    db: Arc<Database>,
    stop: CancellationToken,
    by_token: Mutex<HashMap<String, Entry>>,
}

struct Entry {
    login: Arc<Login>,
    started: Instant,
    used: Instant,
    _end: DropGuard,
}

/// An authenticated browser.
pub(crate) struct Login {
    db: Arc<Database>,
    options: SessionOptions,
    /// The account as it was when the password was checked.
    account: Option<AccountState>,
    pub(crate) ended: CancellationToken,
    pub(crate) editors: Editors,
    pub(crate) page_queries: Semaphore,
}

/// The properties of an account that end its logins when they change.
#[derive(PartialEq)]
struct AccountState {
    authentication: AuthInfo,
    secondary_password: Option<Vec<u8>>,
}

impl AccountState {
    fn read(db: &Database, user: &str, client_host: &str) -> Option<Self> {
        db.accounts().matching(user, client_host).map(|account| Self {
            authentication: account.into(),
            secondary_password: account.secondary_password().map(<[u8]>::to_vec),
        })
    }
}

impl Logins {
    pub(crate) fn new(db: Arc<Database>, stop: CancellationToken) -> Self {
        Self { db, stop, by_token: Mutex::default() }
    }

    /// Checks the password and returns a new token.
    pub(crate) async fn log_in(
        self: &Arc<Self>,
        user: &str,
        password: &str,
        client: HttpClient,
    ) -> Result<String, ApiError> {
        let address = client.address.ip().to_canonical();
        // Read first: a password change during the check must invalidate this login too.
        let account = AccountState::read(&self.db, user, &address.to_string());
        let options = tidewater_server::login(&self.db, user, password, client)
            .await
            .map_err(ApiError::LoginRefused)?;
        self.insert(Login {
            db: self.db.clone(),
            options: SessionOptions {
                client_address: format!("{address}:{}", client.address.port()),
                ..options
            },
            account,
            ended: self.stop.child_token(),
            editors: Editors::default(),
            page_queries: Semaphore::new(CONCURRENT_PAGE_QUERIES),
        })
    }

    fn insert(self: &Arc<Self>, login: Login) -> Result<String, ApiError> {
        let (token, now) = (random_token()?, Instant::now());
        let mut entries = self.by_token.lock();
        entries.retain(|_, entry| entry.is_valid(now));
        // An account displaces only its own logins.
        let own: Vec<_> = entries.iter().filter(|(_, entry)| entry.login.account == login.account).collect();
        if own.len() >= LOGINS_PER_ACCOUNT_MAX
            && let Some((oldest, _)) = own.into_iter().min_by_key(|(_, entry)| entry.used)
        {
            let oldest = oldest.clone();
            entries.remove(&oldest);
        }
        if entries.len() >= LOGINS_MAX {
            return Err(ApiError::TooMany { what: "dashboard logins", limit: LOGINS_MAX });
        }
        let end = login.ended.clone().drop_guard();
        entries.insert(token.clone(), Entry { login: Arc::new(login), started: now, used: now, _end: end });
        tokio::spawn(remove_when_invalid(Arc::downgrade(self), token.clone()));
        Ok(token)
    }

    pub(crate) fn find(&self, token: &str) -> Result<Arc<Login>, ApiError> {
        let now = Instant::now();
        let mut entries = self.by_token.lock();
        if let Some(entry) = entries.get_mut(token).filter(|entry| entry.is_valid(now)) {
            entry.used = now;
            return Ok(entry.login.clone());
        }
        entries.remove(token);
        Err(ApiError::NotLoggedIn)
    }
}

/// Ends a login's statements and transactions even if its browser sends no further request.
async fn remove_when_invalid(logins: Weak<Logins>, token: String) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(logins) = logins.upgrade() else { return };
        let mut entries = logins.by_token.lock();
        if !entries.get(&token).is_some_and(|entry| entry.is_valid(Instant::now())) {
            entries.remove(&token);
            return;
        }
    }
}

impl Entry {
    fn is_valid(&self, now: Instant) -> bool {
        let Login { db, options, account, ended, .. } = &*self.login;
        now < self.used + IDLE_TIMEOUT
            && now < self.started + LIFETIME
            && !ended.is_cancelled()
            && account.is_some()
            && AccountState::read(db, &options.user, &options.client_host) == *account
    }
}

impl Login {
    pub(crate) fn user(&self) -> &str {
        &self.options.user
    }

    /// Opens a session for the user's own statements, subject to the account's resource limits.
    pub(crate) fn editor_session(&self) -> Result<Session, ApiError> {
        let mut session = self.session(self.options.clone())?;
        session.enforce_account_limits()?;
        Ok(session)
    }

    /// Opens an unrecorded session. The process list shows port 0, which no real connection has.
    pub(crate) fn page_session(&self) -> Result<Session, ApiError> {
        let client_address = format!("{}:0", self.options.client_host);
        let mut session = self.session(SessionOptions { client_address, ..self.options.clone() })?;
        session.set_recorded(false);
        Ok(session)
    }

    /// Checks a global privilege, for operations that have no SQL statement.
    pub(crate) fn require(&self, privilege: &str) -> Result<(), ApiError> {
        self.page_session()?.require_privilege(privilege).map_err(ApiError::Denied)
    }

    fn session(&self, options: SessionOptions) -> Result<Session, ApiError> {
        let session = self.db.session(options)?;
        if session.is_password_expired() {
            self.ended.cancel();
            return Err(ApiError::NotLoggedIn);
        }
        Ok(session)
    }
}
