//! Connecting: channels, and the seams on top of them.

mod pd;
mod peers;
mod pulse;
mod store;
mod tls;

use std::time::Duration;

use tidewater_proto::TransportError;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

use crate::Security;
use crate::security::Peer;

pub use pd::{GrpcPd, recall_pd_endpoints, remember_pd_members};
pub use peers::GrpcPeerConnector;
pub use store::GrpcConnector;
pub use tls::TlsClient;
pub(crate) use tls::handshake;

/// How connections are made and kept.
#[derive(Debug, Clone)]
pub struct ChannelOptions {
    /// TLS; everybody must use it or nobody.
    pub security: Security,
    /// How long connecting may take.
    pub connect_timeout: Duration,
    /// How long any one request may take.
    pub request_timeout: Duration,
    /// Connections to each store for commands; plan fragments have one of their own.
    pub connections_per_store: usize,
}

impl Default for ChannelOptions {
    fn default() -> Self {
        Self {
            security: Security::default(),
            connect_timeout: Duration::from_secs(3),
            request_timeout: Duration::from_secs(60),
            connections_per_store: 2,
        }
    }
}

/// A silent peer is asked whether it lives, and given up when it does not answer.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes in flight before the sender waits for the receiver.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// With the default of 16 KiB, framing dominates the cost of receiving large batches.
const FRAME_BYTES_MAX: u32 = 1 << 20;

impl ChannelOptions {
    /// The settings of connections to `host:port`, with or without a scheme in front, which the TLS setting replaces.
    fn endpoint(&self, address: &str, peer: Peer) -> Result<(Endpoint, Option<TlsClient>), TransportError> {
        let host = without_scheme(address);
        let tls = TlsClient::for_peer(&self.security, peer).map_err(|error| unreachable(address, &error))?;
        // With `https`, tonic would attempt a second handshake on top of ours.
        let mut endpoint = Endpoint::from_shared(format!("http://{host}"))
            .map_err(|error| unreachable(address, &error))?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        if tls.is_some() {
            let origin =
                format!("https://{host}").parse::<Uri>().map_err(|error| unreachable(address, &error))?;
            endpoint = endpoint.origin(origin);
        }
        Ok((endpoint, tls))
    }

    /// A channel that is connected.
    pub(crate) async fn connect(&self, address: &str) -> Result<Channel, TransportError> {
        let connected = match self.endpoint(address, Peer::Member)? {
            (endpoint, Some(tls)) => endpoint.connect_with_connector(tls).await,
            (endpoint, None) => endpoint.connect().await,
        };
        connected.map_err(|error| unreachable(address, &error))
    }

    /// A channel that connects when it is first used, and again when the connection is lost.
    pub(crate) fn lazy(&self, address: &str) -> Result<Channel, TransportError> {
        self.lazy_to(address, Peer::Member)
    }

    /// Like [`Self::lazy`], to the status port of a SQL node.
    pub(crate) fn lazy_to_sql_node(&self, address: &str) -> Result<Channel, TransportError> {
        self.lazy_to(address, Peer::SqlNode)
    }

    fn lazy_to(&self, address: &str, peer: Peer) -> Result<Channel, TransportError> {
        Ok(match self.endpoint(address, peer)? {
            (endpoint, Some(tls)) => endpoint.connect_with_connector_lazy(tls),
            (endpoint, None) => endpoint.connect_lazy(),
        })
    }
}

pub(crate) fn without_scheme(address: &str) -> &str {
    address.trim_start_matches("http://").trim_start_matches("https://")
}

fn unreachable(address: &str, error: &dyn std::fmt::Display) -> TransportError {
    TransportError::Unreachable { address: address.to_owned(), reason: error.to_string() }
}

/// What a gRPC status says about a request that brought no answer.
pub(crate) fn lost(address: &str, status: &Status) -> TransportError {
    match status.code() {
        Code::DeadlineExceeded => TransportError::Timeout,
        Code::Cancelled => TransportError::Closed,
        _ => TransportError::Unreachable { address: address.to_owned(), reason: describe(status) },
    }
}

/// The message, and what is behind it: the transport's own words are often only "transport error".
fn describe(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        // Several layers repeat the words of their source.
        let words = error.to_string();
        if !text.contains(&words) {
            text = format!("{text}: {words}");
        }
        source = error.source();
    }
    text
}
