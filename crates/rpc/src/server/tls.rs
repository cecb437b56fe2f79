//! TLS for incoming connections.
//!
//! The handshake is made here instead of by tonic, to use the current certificates, to offer HTTP/1.1 beside HTTP/2,
//! and to keep the clients of the [`Door`] away from both.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use rustls::server::Acceptor;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::HttpsCertificate;
use crate::door::{self, Door};
use crate::security::{Connection, Identity, Peer, explain, tls_error};

/// How long a client may take to say who it is.
const HANDSHAKE_PATIENCE: Duration = Duration::from_secs(10);
/// Handshakes at the same time; more clients wait in the system's queue.
const HANDSHAKES_MAX: usize = 1024;
/// The pause after a connection that could not be taken, say because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Refused clients retry, so a port logs at most one of them in this time.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// How long, and how much, a refused client may continue to send.
const LINGER: Duration = Duration::from_secs(1);
const DISCARDED_BYTES_MAX: u64 = 1 << 20;
/// The first byte of a TLS connection. No HTTP request starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;
const TLS_REQUIRED: &str = "this port requires TLS and a client certificate of the cluster";

type Accepted = Connection<TlsStream<TcpStream>>;

/// Who may connect.
#[derive(Clone)]
pub(super) enum Policy {
    /// Members of the cluster, and anyone who asks for the door.
    Mutual { identity: Arc<Identity>, door: Option<Arc<dyn Door>> },
    /// Anyone. Connections without TLS go to `plain`.
    Https { certificate: HttpsCertificate, plain: mpsc::Sender<TcpStream> },
}

struct Incoming {
    listener: TcpListener,
    policy: Policy,
    /// Clients whose identity is being checked: one that is slow, or says nothing, holds up nobody.
    handshakes: JoinSet<(SocketAddr, io::Result<Option<Accepted>>)>,
    next_warning: Instant,
}

/// The connections whose clients have shown what they must.
pub(super) fn incoming(listener: TcpListener, policy: Policy) -> impl Stream<Item = io::Result<Accepted>> {
    let incoming = Incoming { listener, policy, handshakes: JoinSet::new(), next_warning: Instant::now() };
    futures::stream::unfold(
        incoming,
        |mut incoming| async move { Some((Ok(incoming.next().await), incoming)) },
    )
}

impl Incoming {
    async fn next(&mut self) -> Accepted {
        loop {
            tokio::select! {
                Some(finished) = self.handshakes.join_next() => match finished {
                    Ok((_, Ok(Some(stream)))) => return stream,
                    Ok((client, Err(error))) => self.log(client, error),
                    _ => {}
                },
                accepted = self.listener.accept(), if self.handshakes.len() < HANDSHAKES_MAX => match accepted {
                    Ok((stream, client)) => {
                        let policy = self.policy.clone();
                        self.handshakes.spawn(async move { (client, policy.admit(stream, client).await) });
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }

    fn log(&mut self, client: SocketAddr, error: io::Error) {
        let is_refusal = matches!(tls_error(&error), Some(rustls::Error::InvalidCertificate(_)));
        let error = explain(error);
        if is_refusal && self.next_warning <= Instant::now() {
            self.next_warning = Instant::now() + WARNING_INTERVAL;
            tracing::warn!(%client, %error, "refused a TLS connection");
        } else {
            tracing::debug!(%client, %error, "TLS handshake failed");
        }
    }
}

impl Policy {
    /// Returns `None` for a connection that was served otherwise.
    async fn admit(&self, stream: TcpStream, client: SocketAddr) -> io::Result<Option<Accepted>> {
        stream.set_nodelay(true)?;
        let mut first = [0];
        timeout(HANDSHAKE_PATIENCE, stream.peek(&mut first)).await??;
        if first != [HANDSHAKE_RECORD] {
            match self {
                // This fails only while the server stops.
                Self::Https { plain, .. } => _ = plain.send(stream).await,
                Self::Mutual { .. } => timeout(LINGER, require_tls(stream)).await??,
            }
            return Ok(None);
        }
        let start =
            timeout(HANDSHAKE_PATIENCE, LazyConfigAcceptor::new(Acceptor::default(), stream)).await??;
        let wants_door =
            start.client_hello().alpn().is_some_and(|mut offered| offered.any(|name| name == door::PROTOCOL));
        let (config, identity) = match self {
            Self::Mutual { identity, door: Some(door) } if wants_door => {
                let mut config = identity.door_config();
                config.alpn_protocols = vec![door::PROTOCOL.to_vec()];
                let stream = timeout(HANDSHAKE_PATIENCE, start.into_stream(Arc::new(config))).await??;
                door::serve(door.as_ref(), client, stream).await?;
                return Ok(None);
            }
            Self::Mutual { identity, .. } => (identity.server_config(Peer::Member), Some(identity)),
            Self::Https { certificate, .. } => (certificate.server_config(), certificate.identity()),
        };
        let accepting = start.into_stream(Arc::new(config)).into_fallible();
        match timeout(HANDSHAKE_PATIENCE, accepting).await? {
            Ok(stream) => {
                let denial = identity.and_then(|identity| identity.denial(stream.get_ref().1));
                Ok(Some(Connection::new(stream, denial)))
            }
            Err((error, stream)) => {
                _ = timeout(LINGER, close(stream)).await;
                Err(error)
            }
        }
    }
}

/// Tells a client without TLS why it is refused, in its version of HTTP.
async fn require_tls(mut stream: TcpStream) -> io::Result<()> {
    let mut method = [0; 3];
    stream.read_exact(&mut method).await?;
    let length = TLS_REQUIRED.len();
    let header = if &method == b"PRI" {
        // An empty SETTINGS frame, and a GOAWAY frame for no stream with INADEQUATE_SECURITY (RFC 9113, section 6.8).
        let settings: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
        [settings, &[0, 0, 8 + length as u8, 7, 0, 0, 0, 0, 0], &[0, 0, 0, 0, 0, 0, 0, 12]].concat()
    } else {
        format!("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n")
            .into_bytes()
    };
    stream.write_all(&[&header[..], TLS_REQUIRED.as_bytes()].concat()).await?;
    close(stream).await
}

/// Closing a socket with unread data resets the connection, and the client could lose the reason for its refusal.
async fn close(mut stream: TcpStream) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(DISCARDED_BYTES_MAX), &mut tokio::io::sink()).await.map(drop)
}
