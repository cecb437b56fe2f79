//! TLS for outgoing connections.

use std::io;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::{BoxFuture, Context, Poll, Service};
use tonic::transport::Uri;

use crate::security::{Connection, Identity, Peer, explain};
use crate::{Security, SecurityError};

type Stream = Connection<TlsStream<TcpStream>>;

/// Makes handshakes with the current certificates of a [`Security`].
#[derive(Clone)]
pub struct TlsClient {
    identity: Arc<Identity>,
    peer: Peer,
}

impl TlsClient {
    /// Loads the files. Returns `None` if TLS is off.
    pub fn new(security: &Security) -> Result<Option<Self>, SecurityError> {
        Self::for_peer(security, Peer::Member)
    }

    pub(super) fn for_peer(security: &Security, peer: Peer) -> Result<Option<Self>, SecurityError> {
        Ok(security.identity()?.map(|identity| Self { identity, peer }))
    }

    /// Encrypts a connection to `host` for HTTP/1.1.
    pub async fn connect(&self, host: &str, stream: TcpStream) -> io::Result<Stream> {
        self.negotiate(host, stream, b"http/1.1").await
    }

    async fn negotiate(&self, host: &str, stream: TcpStream, protocol: &[u8]) -> io::Result<Stream> {
        let config = self.identity.client_config(self.peer);
        let stream = handshake(config, protocol, host, stream).await.map_err(explain)?;
        let denial = self.identity.denial(stream.get_ref().1);
        Ok(Connection::new(stream, denial))
    }
}

/// The connector of gRPC channels. tonic's own would keep the certificates that it was created with.
impl Service<Uri> for TlsClient {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<Self::Response, io::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let client = self.clone();
        Box::pin(async move {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(443))).await?;
            client.negotiate(host, stream, b"h2").await.map(TokioIo::new)
        })
    }
}

pub(crate) async fn handshake(
    mut config: ClientConfig,
    protocol: &[u8],
    host: &str,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    stream.set_nodelay(true)?;
    config.alpn_protocols = vec![protocol.to_vec()];
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(config)).connect(name, stream).await
}
