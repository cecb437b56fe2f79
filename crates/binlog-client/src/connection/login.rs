//! The handshake, with `mysql_native_password` and `caching_sha2_password`.

use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
use mysql_common::auth::plugins::mysql_native_password::scramble_native;
use mysql_common::constants::CapabilityFlags;
use mysql_common::io::ParseBuf;
use mysql_common::packets::HandshakePacket;

use super::{ConnectOptions, Connection, TlsMode, tls};
use crate::error::{ClientError, Result};
use crate::input::{Input, lossy};

const NATIVE: &[u8] = b"mysql_native_password";
const CACHING_SHA2: &[u8] = b"caching_sha2_password";
const UTF8MB4_GENERAL_CI: u8 = 45;
const REQUEST_PUBLIC_KEY: u8 = 2;
const FAST_PATH_SUCCEEDED: u8 = 3;
const PASSWORD_REQUIRED: u8 = 4;

type Nonce = [u8; 20];

pub(super) async fn log_in(mut connection: Connection, options: &ConnectOptions) -> Result<Connection> {
    let packet = connection.read().await?.to_vec();
    let greeting: HandshakePacket<'_> = ParseBuf(&packet).parse(())?;
    connection.server_version = lossy(greeting.server_version_ref());
    let uses_tls = match (options.tls.mode, greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL)) {
        (TlsMode::Disabled, _) => false,
        (TlsMode::Preferred, false) if options.tls.ca.is_empty() && !options.tls.verifies_host => false,
        (_, true) => true,
        (_, false) => return Err(ClientError::Tls("the server does not offer it".to_owned())),
    };
    let mut capabilities = CapabilityFlags::CLIENT_LONG_PASSWORD
        | CapabilityFlags::CLIENT_PROTOCOL_41
        | CapabilityFlags::CLIENT_TRANSACTIONS
        | CapabilityFlags::CLIENT_SECURE_CONNECTION
        | CapabilityFlags::CLIENT_PLUGIN_AUTH;
    capabilities.set(CapabilityFlags::CLIENT_SSL, uses_tls);
    let header = [
        &capabilities.bits().to_le_bytes()[..],
        &(1u32 << 30).to_le_bytes(),
        &[UTF8MB4_GENERAL_CI],
        &[0; 23],
    ]
    .concat();
    if uses_tls {
        connection.send(&header).await?;
        // Bytes that arrived before the TLS handshake must not pass for protected ones.
        connection.received.clear();
        connection.transport = tls::secure(connection.transport, &options.host, &options.tls).await?;
    }
    let mut nonce = nonce_of(&greeting.nonce())?;
    let plugin = if greeting.auth_plugin_name_ref() == Some(CACHING_SHA2) { CACHING_SHA2 } else { NATIVE };
    let proof = scramble(plugin, &nonce, &options.password)?;
    let response =
        [&header[..], options.user.as_bytes(), &[0, proof.len() as u8], &proof, plugin, &[0]].concat();
    connection.send(&response).await?;

    loop {
        let password = options.password.bytes().chain([0]);
        let response: Vec<u8> = match connection.read().await? {
            [0x00, ..] => return Ok(connection),
            [0xfe, switch @ ..] => {
                let mut switch = Input::new(switch, "authentication request");
                let plugin = switch.terminated();
                nonce = nonce_of(switch.rest).map_err(|_| unsupported(plugin))?;
                scramble(plugin, &nonce, &options.password)?
            }
            [0x01, FAST_PATH_SUCCEEDED] => continue,
            [0x01, PASSWORD_REQUIRED] if uses_tls => password.collect(),
            [0x01, ..] if !options.requests_public_key => {
                return Err(ClientError::Tls("authentication requires a secure connection".to_owned()));
            }
            [0x01, PASSWORD_REQUIRED] => vec![REQUEST_PUBLIC_KEY],
            [0x01, key @ ..] => {
                let masked: Vec<u8> =
                    password.zip(nonce.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect();
                mysql_common::crypto::encrypt(&masked, key)
                    .map_err(|_| ClientError::Malformed("public key"))?
            }
            _ => return Err(ClientError::Malformed("authentication response")),
        };
        connection.send(&response).await?;
    }
}

fn nonce_of(bytes: &[u8]) -> Result<Nonce> {
    bytes.first_chunk().copied().ok_or(ClientError::Malformed("greeting"))
}

fn scramble(plugin: &[u8], nonce: &Nonce, password: &str) -> Result<Vec<u8>> {
    match plugin {
        NATIVE => Ok(scramble_native(nonce, password.as_bytes()).map(Vec::from).unwrap_or_default()),
        CACHING_SHA2 => Ok(scramble_sha256(nonce, password.as_bytes()).map(Vec::from).unwrap_or_default()),
        _ => Err(unsupported(plugin)),
    }
}

fn unsupported(plugin: &[u8]) -> ClientError {
    ClientError::Unsupported(format!("the authentication plugin '{}'", lossy(plugin)))
}
