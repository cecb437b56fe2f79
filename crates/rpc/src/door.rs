//! The only service for clients without a valid certificate: nodes that join, or that renew an expired certificate.
//!
//! It shares a port with gRPC, and is selected by its own ALPN protocol. Such a connection never reaches the HTTP
//! server. It carries one request and one response, each preceded by its length in four big-endian bytes. The client
//! verifies the server's authority during the handshake, so it sends its secret to no other cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rustls::{AlertDescription, CertificateError};
use tidewater_trust::internal::{Fingerprint, NODE_HOST_NAME};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::client::{handshake, without_scheme};
use crate::security::{PinnedVerifier, anonymous_client_config, explain, tls_error};

pub(crate) const PROTOCOL: &[u8] = b"tidewater-join/1";
const REQUEST_BYTES_MAX: usize = 64 << 10;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(20);

/// Answers unauthenticated requests. The future is dropped after 20 seconds, or when the server stops.
#[async_trait]
pub trait Door: Send + Sync + 'static {
    /// Answers a request of at most 64 KiB with at most 1 MiB.
    async fn answer(&self, client: SocketAddr, request: Vec<u8>) -> Vec<u8>;
}

/// Why [`knock`] received no response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DoorError {
    /// Nothing was sent.
    #[error("cannot connect to {address}: {reason}")]
    Unreachable {
        /// The server.
        address: String,
        /// What failed.
        reason: String,
    },
    /// The server has no certificate of the expected authorities. Nothing was sent.
    #[error("{address} belongs to another cluster, or the cluster's authority has been replaced")]
    OtherCluster {
        /// The server.
        address: String,
    },
    /// The request may have been processed.
    #[error("{address} did not answer the request")]
    Closed {
        /// The server.
        address: String,
    },
    /// The request exceeds 64 KiB. Nothing was sent.
    #[error("the request is too large")]
    TooLarge,
}

/// Sends `request` to the [`Door`] at `address`, if the server is a node of one of `authorities`.
pub async fn knock(address: &str, authorities: &[Fingerprint], request: &[u8]) -> Result<Vec<u8>, DoorError> {
    if request.len() > REQUEST_BYTES_MAX {
        return Err(DoorError::TooLarge);
    }
    let config = anonymous_client_config(Arc::new(PinnedVerifier(authorities.to_vec())));
    let connecting = Box::pin(async {
        let stream = TcpStream::connect(without_scheme(address)).await?;
        handshake(config, PROTOCOL, NODE_HOST_NAME, stream).await
    });
    let connected =
        timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let mut stream = Box::new(connected.map_err(|error| refusal(address.to_owned(), error))?);
    let exchange = async {
        write_message(&mut stream, request).await?;
        read_message(&mut stream, RESPONSE_BYTES_MAX).await
    };
    match timeout(EXCHANGE_TIMEOUT, exchange).await {
        Ok(Ok(response)) => Ok(response),
        _ => Err(DoorError::Closed { address: address.to_owned() }),
    }
}

fn refusal(address: String, error: io::Error) -> DoorError {
    let reason = match tls_error(&error) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => {
            return DoorError::OtherCluster { address };
        }
        Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            "this is not the PD port of a cluster that nodes can join with a token".to_owned()
        }
        _ => explain(error).to_string(),
    };
    DoorError::Unreachable { address, reason }
}

/// Serves one connection.
pub(crate) async fn serve(
    door: &dyn Door,
    client: SocketAddr,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<()> {
    let exchange = async {
        let request = read_message(&mut stream, REQUEST_BYTES_MAX).await?;
        write_message(&mut stream, &door.answer(client, request).await).await?;
        stream.shutdown().await
    };
    timeout(EXCHANGE_TIMEOUT, exchange).await?
}

async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    stream.write_u32(u32::try_from(message.len()).map_err(io::Error::other)?).await?;
    stream.write_all(message).await?;
    stream.flush().await
}

async fn read_message(stream: &mut (impl AsyncRead + Unpin), bytes_max: usize) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await? as usize;
    if length > bytes_max {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the message is too large"));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message)
}
