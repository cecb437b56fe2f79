//! From a fresh connection to an authenticated session.

use std::sync::Arc;

use mysql_common::constants::{CapabilityFlags, StatusFlags};
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, HandshakePacket, HandshakeResponse, SslRequest};
use mysql_common::proto::{MyDeserialize, MySerialize};
use rand::Rng;
use tidewater_session::extensions::{ConnectionEvents, Transport};
use tidewater_session::password::{self, NONCE_LEN};
use tidewater_session::{Database, Session, SessionOptions};
use tidewater_types::{Collation, ErrorCode, SqlError};

use crate::auth::{self, AuthError, Claim};
use crate::connection::Peer;
use crate::error::ConnectionError;
use crate::packet::{PacketStream, TlsFacts};
use crate::packets;
use crate::proxy;
use crate::server::{Place, Shared, too_many_connections};

/// The version of the handshake packet.
const PROTOCOL_VERSION: u8 = 10;

/// Length of a handshake response that asks for TLS: it ends before the user name.
const SSL_REQUEST_LEN: usize = 32;

/// What the server can do, offered to every client.
fn offered(tls: bool) -> CapabilityFlags {
    let mut flags = CapabilityFlags::CLIENT_LONG_PASSWORD
        | CapabilityFlags::CLIENT_FOUND_ROWS
        | CapabilityFlags::CLIENT_LONG_FLAG
        | CapabilityFlags::CLIENT_CONNECT_WITH_DB
        | CapabilityFlags::CLIENT_ODBC
        | CapabilityFlags::CLIENT_LOCAL_FILES
        | CapabilityFlags::CLIENT_IGNORE_SPACE
        | CapabilityFlags::CLIENT_PROTOCOL_41
        | CapabilityFlags::CLIENT_INTERACTIVE
        | CapabilityFlags::CLIENT_IGNORE_SIGPIPE
        | CapabilityFlags::CLIENT_TRANSACTIONS
        | CapabilityFlags::CLIENT_RESERVED
        | CapabilityFlags::CLIENT_SECURE_CONNECTION
        | CapabilityFlags::CLIENT_MULTI_STATEMENTS
        | CapabilityFlags::CLIENT_MULTI_RESULTS
        | CapabilityFlags::CLIENT_PS_MULTI_RESULTS
        | CapabilityFlags::CLIENT_PLUGIN_AUTH
        | CapabilityFlags::CLIENT_CONNECT_ATTRS
        | CapabilityFlags::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA
        | CapabilityFlags::CLIENT_CAN_HANDLE_EXPIRED_PASSWORDS
        | CapabilityFlags::CLIENT_COMPRESS
        | CapabilityFlags::CLIENT_SESSION_TRACK
        | CapabilityFlags::CLIENT_DEPRECATE_EOF;
    flags.set(CapabilityFlags::CLIENT_SSL, tls);
    flags
}

/// A client that is in.
pub struct Welcome {
    /// Its session.
    pub session: Session,
    /// What both sides can do.
    pub capabilities: CapabilityFlags,
    /// The nonce of the greeting, which `COM_CHANGE_USER` proves against.
    pub nonce: [u8; NONCE_LEN],
    /// What the session was opened with; `COM_CHANGE_USER` starts from it.
    pub options: SessionOptions,
}

/// Establishes who the client is, and reports the outcome to the connection hooks.
pub async fn welcome(
    stream: &mut PacketStream,
    shared: &Arc<Shared>,
    connection_id: u64,
    peer: &mut Peer,
    place: &Place,
) -> Result<(Welcome, ConnectionEvents), ConnectionError> {
    if peer.is_proxy {
        proxy::read_header(stream, peer).await?;
    }
    let transport = if peer.is_unix_socket { Transport::Socket } else { Transport::Tcp };
    let mut events = shared
        .db
        .connection_events(connection_id, &peer.host, transport)
        .map_err(ConnectionError::Refused)?;
    let outcome = log_in(stream, shared, connection_id, peer, &mut events).await.and_then(|welcome| {
        if !place.admits(&welcome.session, peer) {
            return Err(ConnectionError::Refused(too_many_connections(&shared.db)));
        }
        events.authenticated(&welcome.options).map_err(ConnectionError::Refused)?;
        Ok(welcome)
    });
    if let Err(ConnectionError::Refused(error)) = &outcome {
        events.rejected(error);
    }
    Ok((outcome?, events))
}

/// Greets the client, takes its answer (through TLS when it asks for that), checks the password and opens the session.
async fn log_in(
    stream: &mut PacketStream,
    shared: &Arc<Shared>,
    connection_id: u64,
    peer: &Peer,
    events: &mut ConnectionEvents,
) -> Result<Welcome, ConnectionError> {
    let nonce = shared.nonce();
    let capabilities = offered(shared.tls.read().is_some());
    let hello = Hello {
        version: shared.db.server_version(),
        connection_id,
        nonce: &nonce,
        capabilities,
        collation: server_collation(&shared.db),
        plugin: &auth::default_plugin(&shared.db),
    };
    stream.queue(&hello.packet())?;
    stream.flush().await?;

    proxy::refuse_header(stream, peer).await?;
    let mut response = stream.read().await?.to_vec();
    let mut tls = None;
    if response.len() == SSL_REQUEST_LEN {
        tls = Some(start_tls(stream, shared, &response).await?);
        response = stream.read().await?.to_vec();
    }
    let (claim, mut options, capabilities) = parse_response(&response, capabilities)?;
    events.claim(&claim.user);
    let secure = tls.is_some() || peer.is_unix_socket;
    if !secure && shared.db.global_variable("require_secure_transport").as_deref() == Some("ON") {
        return Err(ConnectionError::Refused(SqlError::with(ErrorCode::SecureTransportRequired, &[])));
    }
    let claim = Claim { host: peer.host.clone(), secure, uid: peer.uid, ..claim };
    options.connection_id = Some(connection_id);
    options.client_host.clone_from(&peer.host);
    options.client_address.clone_from(&peer.address);
    options.tls = tls.map(|facts| (facts.protocol, facts.cipher));

    let account = auth::authenticate(stream, &shared.db, &shared.auth, &nonce, claim).await.map_err(
        |error| match error {
            AuthError::Denied(error) => ConnectionError::Refused(error),
            AuthError::Packet(error) => ConnectionError::Packet(error),
        },
    )?;
    options.account = Some((account.user, account.host));
    let mut session = open_session(shared, &options).await?;
    check_password_expiry(&session, capabilities)?;
    session.run_init_connect().await.map_err(ConnectionError::Refused)?;
    Ok(Welcome { session, capabilities, nonce, options })
}

/// Refuses an account with an expired password, unless the client has announced that it can change it.
pub fn check_password_expiry(
    session: &Session,
    capabilities: CapabilityFlags,
) -> Result<(), ConnectionError> {
    if session.is_password_expired()
        && !capabilities.contains(CapabilityFlags::CLIENT_CAN_HANDLE_EXPIRED_PASSWORDS)
    {
        return Err(ConnectionError::Refused(SqlError::with(ErrorCode::MustChangePasswordLogin, &[])));
    }
    Ok(())
}

/// Opens a session; a default database that does not exist or may not be used is an error here.
async fn open_session(shared: &Arc<Shared>, options: &SessionOptions) -> Result<Session, ConnectionError> {
    let database = options.database.clone();
    let without = SessionOptions { database: None, ..options.clone() };
    let mut session = shared.db.session(without).map_err(ConnectionError::Refused)?;
    session.enforce_account_limits().map_err(ConnectionError::Refused)?;
    if let Some(database) = database {
        session.use_database(&database).await.map_err(ConnectionError::Refused)?;
    }
    Ok(session)
}

async fn start_tls(
    stream: &mut PacketStream,
    shared: &Shared,
    request: &[u8],
) -> Result<TlsFacts, ConnectionError> {
    let request = SslRequest::deserialize((), &mut ParseBuf(request)).map_err(|_| bad_handshake())?;
    let acceptor = shared.tls.read().clone();
    match &acceptor {
        Some(acceptor) if request.capabilities().contains(CapabilityFlags::CLIENT_SSL) => {
            Ok(stream.start_tls(acceptor).await?)
        }
        _ => Err(bad_handshake()),
    }
}

/// The collation that the greeting names.
fn server_collation(db: &Database) -> Collation {
    let name = db.global_variable("collation_server");
    name.and_then(|name| Collation::from_name(&name)).unwrap_or_default()
}

/// What the server says first.
struct Hello<'a> {
    version: &'a str,
    connection_id: u64,
    nonce: &'a [u8; NONCE_LEN],
    capabilities: CapabilityFlags,
    collation: Collation,
    plugin: &'a str,
}

impl Hello<'_> {
    fn packet(&self) -> Vec<u8> {
        let mut first = [0; 8];
        first.copy_from_slice(&self.nonce[..8]);
        let mut second = self.nonce[8..].to_vec();
        second.push(0);
        let packet = HandshakePacket::new(
            PROTOCOL_VERSION,
            self.version.as_bytes(),
            // The protocol has room for 32 bits; KILL takes the full id.
            self.connection_id as u32,
            first,
            Some(second),
            self.capabilities,
            // There is one byte for it. Clients do not go by it.
            self.collation.id() as u8,
            StatusFlags::SERVER_STATUS_AUTOCOMMIT,
            Some(self.plugin.as_bytes()),
        );
        let mut payload = Vec::new();
        packet.serialize(&mut payload);
        payload
    }
}

fn parse_response(
    response: &[u8],
    offered: CapabilityFlags,
) -> Result<(Claim, SessionOptions, CapabilityFlags), ConnectionError> {
    let response =
        HandshakeResponse::deserialize((), &mut ParseBuf(response)).map_err(|_| bad_handshake())?;
    let capabilities = response.capabilities() & offered;
    if !capabilities.contains(CapabilityFlags::CLIENT_PROTOCOL_41) {
        return Err(bad_handshake());
    }
    let mut attributes: Vec<(String, String)> =
        response.connect_attributes().unwrap_or_default().into_iter().collect();
    attributes.sort();
    let claim = Claim {
        user: String::from_utf8_lossy(response.user()).into_owned(),
        plugin: auth::plugin_name(response.auth_plugin().map(AuthPlugin::as_bytes)),
        proof: response.scramble_buf().to_vec(),
        library: library_version(&attributes),
        ..Claim::default()
    };
    let options = SessionOptions {
        user: claim.user.clone(),
        database: packets::database_name(response.db_name()),
        found_rows: capabilities.contains(CapabilityFlags::CLIENT_FOUND_ROWS),
        local_files: capabilities.contains(CapabilityFlags::CLIENT_LOCAL_FILES),
        interactive: capabilities.contains(CapabilityFlags::CLIENT_INTERACTIVE),
        collation_id: u16::from(response.collation()),
        attributes,
        ..SessionOptions::default()
    };
    Ok((claim, options, capabilities))
}

/// The major version of MySQL's client library, by the attributes that it sends.
pub fn library_version(attributes: &[(String, String)]) -> Option<u32> {
    let attribute = |name: &str| attributes.iter().find(|(known, _)| known == name).map(|(_, value)| value);
    attribute("_client_name").filter(|name| *name == "libmysql")?;
    attribute("_client_version")?.split('.').next()?.parse().ok()
}

/// What `COM_CHANGE_USER` carries.
pub struct ChangeUser {
    /// Who the client says it is now.
    pub claim: Claim,
    /// The new default database.
    pub database: Option<String>,
    /// The id of the new collation; `None` when the packet ends before it.
    pub collation_id: Option<u16>,
}

/// Reads a `COM_CHANGE_USER` (header, user NUL, length and proof, database NUL, character set, plugin NUL); host and
/// security of the connection are for the caller to fill in. `None` when it is cut short.
pub fn parse_change_user(packet: &[u8]) -> Option<ChangeUser> {
    let (user, rest) = until_nul(packet.get(1..)?)?;
    let (&proof_len, rest) = rest.split_first()?;
    let (proof, rest) = rest.split_at_checked(usize::from(proof_len))?;
    let (database, rest) = until_nul(rest)?;
    let plugin = rest.get(2..).map(|rest| until_nul(rest).map_or(rest, |(plugin, _)| plugin));
    let claim = Claim {
        user: String::from_utf8_lossy(user).into_owned(),
        plugin: auth::plugin_name(plugin.filter(|plugin| !plugin.is_empty())),
        proof: proof.to_vec(),
        // Which nonce the client used depends on what the plugins of the first login were.
        again: true,
        ..Claim::default()
    };
    let collation_id = rest.first_chunk().map(|bytes| u16::from_le_bytes(*bytes));
    Some(ChangeUser { claim, database: packets::database_name(Some(database)), collation_id })
}

fn until_nul(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|&byte| byte == 0)?;
    Some((&bytes[..end], &bytes[end + 1..]))
}

fn bad_handshake() -> ConnectionError {
    ConnectionError::Refused(SqlError::new(ErrorCode::HandshakeError, "Bad handshake"))
}

/// A nonce of printable bytes.
pub fn nonce(random: &mut impl Rng) -> [u8; NONCE_LEN] {
    let mut nonce = [0; NONCE_LEN];
    random.fill_bytes(&mut nonce);
    nonce.map(password::salt_byte)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_greeting_is_read_back_as_it_was_meant() {
        let nonce = [b'n'; NONCE_LEN];
        let hello = Hello {
            version: "8.0.11-test",
            connection_id: 7,
            nonce: &nonce,
            capabilities: offered(true),
            collation: Collation::default(),
            plugin: "caching_sha2_password",
        };
        let bytes = hello.packet();
        let packet = HandshakePacket::deserialize((), &mut ParseBuf(&bytes)).expect("a greeting");
        assert_eq!(packet.server_version_ref(), b"8.0.11-test");
        assert_eq!(packet.connection_id(), 7);
        assert!(packet.capabilities().contains(CapabilityFlags::CLIENT_SSL));
        assert_eq!(packet.auth_plugin_name_ref(), Some(&b"caching_sha2_password"[..]));
    }

    proptest! {
        #[test]
        fn any_answer_is_parsed_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = parse_response(&bytes, offered(false));
            let _ = parse_change_user(&bytes);
        }
    }
}
