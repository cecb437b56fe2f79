//! Who is there: the authentication exchange of `mysql_native_password` and `caching_sha2_password`.
//!
//! ```text
//! server: greeting (nonce, default plugin)      client: user, proof by its own favourite plugin
//! server: switch to this plugin                 client: proof by that plugin          (when they differ, or there is
//! no proof) server: 03 "fast ok"  or  04 "send it all"    client: password, in TLS or encrypted with the server's RSA
//! key server: OK or error 1045
//! ```
//! An account that does not exist goes through the same motions as one with a wrong password.
//!
//! # Which plugin proves the password
//! The account's, but for one case. MySQL's client library has no `mysql_native_password` since its version 9, and
//! begins with
//! `caching_sha2_password` whatever the greeting names. A password that such a client sends in full can be checked
//! against the stored hash of either plugin: so it gets into accounts of both, and these stay open to old drivers,
//! which know only
//! `mysql_native_password`.

mod cache;
mod rsa_key;

use mysql_common::packets::{AuthMoreData, AuthSwitchRequest};
use mysql_common::proto::MySerialize;
use tidewater_accounts::{Account, Authenticator, LoginAttempt};
use tidewater_session::password::{self, NONCE_LEN};
use tidewater_session::{AuthInfo, Database};
use tidewater_types::{ErrorCode, SqlError};

pub use cache::PasswordCache;
pub use rsa_key::RsaKey;

use crate::packet::{PacketError, PacketStream};

/// The first version of MySQL's client library without `mysql_native_password`.
const LIBRARY_WITHOUT_NATIVE: u32 = 9;

const NATIVE: &str = "mysql_native_password";
const CACHING_SHA2: &str = "caching_sha2_password";

const FAST_OK: u8 = 0x03;
const FULL_NEEDED: u8 = 0x04;
const PUBLIC_KEY_WANTED: u8 = 0x02;

/// What a client said of itself.
#[derive(Debug, Clone, Default)]
pub struct Claim {
    /// User name.
    pub user: String,
    /// Address of the client without port; `localhost` stands for loopback when an account asks for it.
    pub host: String,
    /// The plugin the proof is made for.
    pub plugin: String,
    /// The proof.
    pub proof: Vec<u8>,
    /// Whether the connection is encrypted or a Unix socket.
    pub secure: bool,
    /// The operating system user at the other end of a Unix socket.
    pub uid: Option<u32>,
    /// The major version of MySQL's client library, where the client says that it uses that.
    pub library: Option<u32>,
    /// The proof may be for an older nonce than the server's last one: it is asked for again.
    pub again: bool,
}

impl Claim {
    /// Whether the password can, or must, be proved by `caching_sha2_password` whatever the account's plugin is.
    fn prefers_sha2(&self) -> bool {
        // Without TLS the client may have no way to send its password: then the old plugin is better, if the library
        // has it.
        self.plugin == CACHING_SHA2
            && (self.secure || self.library.is_some_and(|major| major >= LIBRARY_WITHOUT_NATIVE))
    }
}

/// What all connections share for authentication.
#[derive(Default)]
pub struct AuthShared {
    /// Passwords that were checked in full.
    pub passwords: PasswordCache,
    /// The key for passwords over plain connections.
    pub rsa: RsaKey,
}

/// How an exchange failed.
#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    /// The client is told, then the connection closes.
    #[error("{}", .0.message)]
    Denied(SqlError),
    /// The connection broke.
    #[error(transparent)]
    Packet(#[from] PacketError),
}

/// Carries the exchange to its end and returns the account. The final OK is left to the caller, which has to open the
/// session first.
pub async fn authenticate(
    stream: &mut PacketStream,
    db: &Database,
    shared: &AuthShared,
    nonce: &[u8; NONCE_LEN],
    mut claim: Claim,
) -> Result<AuthInfo, AuthError> {
    let stored = db.accounts().matching(&claim.user, &claim.host).cloned();
    let account = stored.as_ref().map(AuthInfo::from);
    if let Some(account) = &account {
        db.check_blocked(account).map_err(AuthError::Denied)?;
    }
    let checked = account.clone().unwrap_or_else(|| stand_in(db, &claim));
    let mut hashes = vec![checked.auth_string.clone()];
    hashes.extend(stored.as_ref().and_then(Account::secondary_password).map(<[u8]>::to_vec));
    let no_password = checked.auth_string.is_empty();
    let authenticator = account.as_ref().and_then(|account| db.authenticator(&account.plugin));
    let verified = if let Some(authenticator) = authenticator {
        delegate(stream, shared, &*authenticator, &checked, nonce, &mut claim).await?
    } else if no_password && is_empty_proof(&claim.proof) {
        true
    } else {
        let plugin = match checked.plugin.as_str() {
            NATIVE if !claim.prefers_sha2() => NATIVE,
            _ => CACHING_SHA2,
        };
        if claim.plugin != plugin || claim.again || is_empty_proof(&claim.proof) {
            switch(stream, plugin, nonce, &mut claim).await?;
        }
        if no_password {
            is_empty_proof(&claim.proof)
        } else if plugin == NATIVE {
            hashes.iter().any(|hash| password::native_verify(hash, nonce, &claim.proof))
        } else {
            caching_sha2(stream, shared, hashes, nonce, &claim).await?
        }
    };
    if let Some(account) = &account {
        db.note_login(account, verified).map_err(AuthError::Denied)?;
    }
    let account = stored.filter(|_| verified).ok_or_else(|| AuthError::Denied(denied(&claim)))?;
    if account.locked {
        let message = format!("Access denied for user '{}'@'{}'. Account is locked.", claim.user, claim.host);
        return Err(AuthError::Denied(SqlError::new(ErrorCode::AccountHasBeenLocked, message)));
    }
    if !account.accepts(stream.tls()) {
        return Err(AuthError::Denied(denied(&claim)));
    }
    Ok(checked)
}

/// Asks an authenticator. Its answers are never cached, so a client sends its password for every login.
async fn delegate(
    stream: &mut PacketStream,
    shared: &AuthShared,
    authenticator: &dyn Authenticator,
    account: &AuthInfo,
    nonce: &[u8; NONCE_LEN],
    claim: &mut Claim,
) -> Result<bool, AuthError> {
    let mut clear = Some(Vec::new());
    if authenticator.needs_password() {
        switch(stream, CACHING_SHA2, nonce, claim).await?;
        if !is_empty_proof(&claim.proof) {
            send(stream, &AuthMoreData::new(&[FULL_NEEDED][..])).await?;
            clear = password_in_clear(stream, shared, nonce, claim.secure).await?;
        }
    } else if claim.plugin == CACHING_SHA2 && !is_empty_proof(&claim.proof) {
        // The client has sent a password anyway, and waits for this plugin's reply.
        send(stream, &AuthMoreData::new(&[FAST_OK][..])).await?;
    }
    let Some(clear) = clear else { return Ok(false) };
    let os_user = os_user(claim.uid).await;
    let mut attempt = LoginAttempt::new(&claim.user, &claim.host, &account.auth_string);
    attempt.password = &clear;
    attempt.os_user = os_user.as_deref();
    Ok(is_accepted(authenticator, &attempt).await)
}

/// An authenticator that fails denies access.
pub async fn is_accepted(authenticator: &dyn Authenticator, attempt: &LoginAttempt<'_>) -> bool {
    authenticator.authenticate(attempt).await.unwrap_or_else(|error| {
        tracing::warn!(plugin = authenticator.name(), %error, "authentication plugin failed");
        false
    })
}

async fn os_user(uid: Option<u32>) -> Option<String> {
    let uid = uid?;
    // The name service may use the network.
    let name = move || uzers::get_user_by_uid(uid)?.name().to_str().map(str::to_owned);
    tokio::task::spawn_blocking(name).await.ok()?
}

/// What the proof of an unknown user is checked against: an account of the default plugin, with a password that nothing
/// proves.
fn stand_in(db: &Database, claim: &Claim) -> AuthInfo {
    let plugin = default_plugin(db);
    let auth_string = match plugin.as_str() {
        NATIVE => format!("*{}", "0".repeat(40)),
        _ => format!("$A$005${}{}", "s".repeat(NONCE_LEN), "-".repeat(43)),
    };
    AuthInfo {
        user: claim.user.clone(),
        host: "%".to_owned(),
        plugin,
        auth_string: auth_string.into_bytes(),
        locked: false,
        require_tls: false,
    }
}

/// The plugin of the greeting, and of accounts that name none.
pub fn default_plugin(db: &Database) -> String {
    db.global_variable("default_authentication_plugin").unwrap_or_else(|| NATIVE.to_owned())
}

fn denied(claim: &Claim) -> SqlError {
    let using = if is_empty_proof(&claim.proof) { "NO" } else { "YES" };
    let message =
        format!("Access denied for user '{}'@'{}' (using password: {using})", claim.user, claim.host);
    SqlError::new(ErrorCode::AccessDeniedError, message)
}

/// No password is an empty proof, or for `caching_sha2_password` a lone NUL.
fn is_empty_proof(proof: &[u8]) -> bool {
    matches!(proof, [] | [0])
}

async fn switch(
    stream: &mut PacketStream,
    plugin: &str,
    nonce: &[u8; NONCE_LEN],
    claim: &mut Claim,
) -> Result<(), AuthError> {
    let mut nonce_with_end = nonce.to_vec();
    nonce_with_end.push(0);
    send(stream, &AuthSwitchRequest::new(plugin.as_bytes(), nonce_with_end)).await?;
    claim.proof = stream.read().await?.to_vec();
    plugin.clone_into(&mut claim.plugin);
    Ok(())
}

async fn send(stream: &mut PacketStream, packet: &impl MySerialize) -> Result<(), AuthError> {
    let mut payload = Vec::new();
    packet.serialize(&mut payload);
    stream.queue(&payload)?;
    Ok(stream.flush().await?)
}

async fn caching_sha2(
    stream: &mut PacketStream,
    shared: &AuthShared,
    hashes: Vec<Vec<u8>>,
    nonce: &[u8; NONCE_LEN],
    claim: &Claim,
) -> Result<bool, AuthError> {
    if is_empty_proof(&claim.proof) {
        return Ok(false);
    }
    if hashes
        .iter()
        .filter_map(|hash| shared.passwords.get(hash))
        .any(|entry| password::sha2_fast_verify(&entry, nonce, &claim.proof))
    {
        send(stream, &AuthMoreData::new(&[FAST_OK][..])).await?;
        return Ok(true);
    }
    send(stream, &AuthMoreData::new(&[FULL_NEEDED][..])).await?;
    let Some(clear) = password_in_clear(stream, shared, nonce, claim.secure).await? else { return Ok(false) };
    let entry = password::sha2_cache_entry(&clear);
    // Thousands of hash rounds: not on an I/O thread.
    let matching = move || hashes.into_iter().find(|hash| password::verify(hash, &clear));
    let Ok(Some(hash)) = tokio::task::spawn_blocking(matching).await else { return Ok(false) };
    shared.passwords.put(hash, entry);
    Ok(true)
}

/// Reads the password: as it is within TLS, else encrypted with our public key, which the client may ask for first.
async fn password_in_clear(
    stream: &mut PacketStream,
    shared: &AuthShared,
    nonce: &[u8; NONCE_LEN],
    secure: bool,
) -> Result<Option<Vec<u8>>, AuthError> {
    let mut answer = stream.read().await?.to_vec();
    if secure {
        return Ok(answer.pop().filter(|&last| last == 0).map(|_| answer));
    }
    let Some(key) = shared.rsa.get().await else { return Ok(None) };
    if answer == [PUBLIC_KEY_WANTED] {
        send(stream, &AuthMoreData::new(key.public_pem())).await?;
        answer = stream.read().await?.to_vec();
    }
    let Some(mut clear) = key.decrypt(&answer) else { return Ok(None) };
    for (byte, mask) in clear.iter_mut().zip(nonce.iter().cycle()) {
        *byte ^= mask;
    }
    // The client masks the password together with its terminating NUL.
    Ok(clear.pop().filter(|&last| last == 0).map(|_| clear))
}

/// The name of a plugin as the protocol writes it.
pub fn plugin_name(plugin: Option<&[u8]>) -> String {
    plugin.map_or_else(|| NATIVE.to_owned(), |plugin| String::from_utf8_lossy(plugin).into_owned())
}
