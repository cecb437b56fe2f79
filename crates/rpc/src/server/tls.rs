//! TLS on the way in.
//!
//! The transport's own offers HTTP/2 alone in the handshake. Operators' scripts that speak HTTP/1.1 only would be
//! turned away there, before they could ask for a page. So the handshake is made here, and offers both.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// How long a client may take to say who it is.
const HANDSHAKE_PATIENCE: Duration = Duration::from_secs(10);
/// Handshakes at the same time; more clients wait in the system's queue.
const HANDSHAKES_MAX: usize = 1024;
/// The pause after a connection that could not be taken, say because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The first byte of a TLS connection. No HTTP request starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;

struct Door {
    listener: TcpListener,
    acceptor: TlsAcceptor,
    plain: Option<mpsc::Sender<TcpStream>>,
    /// Clients whose identity is being checked: one that is slow, or says nothing, holds up nobody.
    handshakes: JoinSet<Option<TlsStream<TcpStream>>>,
}

/// The connections whose clients have shown what they must. Those without TLS go to `plain`, or are closed.
pub(super) fn incoming(
    listener: TcpListener,
    config: Arc<ServerConfig>,
    plain: Option<mpsc::Sender<TcpStream>>,
) -> impl Stream<Item = io::Result<TlsStream<TcpStream>>> {
    let door = Door { listener, acceptor: TlsAcceptor::from(config), plain, handshakes: JoinSet::new() };
    futures::stream::unfold(door, |mut door| async move { Some((Ok(door.next().await), door)) })
}

impl Door {
    async fn next(&mut self) -> TlsStream<TcpStream> {
        loop {
            tokio::select! {
                Some(shown) = self.handshakes.join_next() => {
                    if let Ok(Some(stream)) = shown {
                        return stream;
                    }
                }
                accepted = self.listener.accept(), if self.handshakes.len() < HANDSHAKES_MAX => match accepted {
                    Ok((stream, _)) => {
                        self.handshakes.spawn(shake_hands(self.acceptor.clone(), self.plain.clone(), stream));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    }
}

async fn shake_hands(
    acceptor: TlsAcceptor,
    plain: Option<mpsc::Sender<TcpStream>>,
    stream: TcpStream,
) -> Option<TlsStream<TcpStream>> {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "failed to set TCP_NODELAY");
    }
    if let Some(plain) = plain {
        let mut first = [0];
        tokio::time::timeout(HANDSHAKE_PATIENCE, stream.peek(&mut first)).await.ok()?.ok()?;
        if first != [HANDSHAKE_RECORD] {
            // This fails only while the server stops.
            let _ = plain.send(stream).await;
            return None;
        }
    }
    match tokio::time::timeout(HANDSHAKE_PATIENCE, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => Some(stream),
        Ok(Err(error)) => {
            tracing::debug!(%error, "TLS handshake failed");
            None
        }
        Err(_) => None,
    }
}
