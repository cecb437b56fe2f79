//! Listening: what is served, on which port, until when.

mod answers;
mod etcd;
mod meta_storage;
mod methods;
mod onward;
mod pd;
mod pd_generations;
mod pd_http;
mod pd_members;
mod services;
mod store;
mod survey;
mod tls;
mod versions;
mod watching;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::http::{Extensions, StatusCode, header};
use axum::response::IntoResponse;
use futures::{FutureExt, StreamExt};
use tidewater_trust::internal::NodeIdentity;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::{TcpConnectInfo, TcpIncoming, TlsConnectInfo};

use self::tls::Policy;
use crate::door::Door;
use crate::port::ReservedPort;
use crate::security::{Identity, claimed_node};
use crate::{HttpsCertificate, Security, SecurityError};

pub use pd::{PdIdentity, pd_member_routes, pd_routes};
pub use pd_http::pd_leader_pages;
pub use pd_members::pd_peer_routes;
pub use store::store_routes;

/// Bytes in flight on one stream, and on one connection, before the sender waits for the receiver.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Requests under way on one connection.
const STREAMS_MAX: u32 = 1024;
/// Calls that their clients have given up before they were looked at. Whoever closes a reader early gives up many at
/// once, and a connection that is closed for it loses all others.
const STREAMS_RESET_MAX: usize = STREAMS_MAX as usize;
/// A peer that is silent is asked whether it lives, and given up when it does not answer.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long requests under way may take to end after a stop.
const STOP_PATIENCE: Duration = Duration::from_secs(5);
/// How often the certificates are checked for the metric of their expiry.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// Why a port is not served.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The address is taken, or not ours.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The address.
        address: String,
        /// What the system said.
        source: std::io::Error,
    },
    /// The certificates are not usable.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The transport refused its settings, or broke down.
    #[error("the gRPC server failed: {0}")]
    Transport(#[from] tonic::transport::Error),
}

/// A port with gRPC, and HTTP beside it where the routes have some.
pub struct RpcServer {
    port: ReservedPort,
    security: Security,
    /// Offered beside plain connections, unless `security` requires mutual TLS.
    pub(crate) https: Option<HttpsCertificate>,
    door: Option<AssertUnwindSafe<Arc<dyn Door>>>,
}

impl RpcServer {
    /// Takes the address. Connections wait in the kernel's queue until [`Self::run`] serves them.
    pub async fn bind(address: &str, security: Security) -> Result<Self, ServeError> {
        let server = Self::reserve(address, security).await?;
        server.port.open().map_err(|source| bind_error(address, source))?;
        Ok(server)
    }

    /// Takes the address, but refuses connections until [`Self::run`] is called.
    #[doc(hidden)]
    pub async fn reserve(address: &str, security: Security) -> Result<Self, ServeError> {
        let port = ReservedPort::reserve(address).await.map_err(|source| bind_error(address, source))?;
        Ok(Self::on(port, security))
    }

    /// Like [`Self::reserve`], for a port that was reserved earlier.
    #[doc(hidden)]
    pub fn on(port: ReservedPort, security: Security) -> Self {
        Self { port, security, https: None, door: None }
    }

    /// Also serves `door` to clients without a certificate. This needs TLS.
    #[doc(hidden)]
    pub fn with_door(self, door: Arc<dyn Door>) -> Self {
        Self { door: Some(AssertUnwindSafe(door)), ..self }
    }

    /// The address it listens on.
    pub fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Ok(self.port.local_addr())
    }

    /// Serves until `stop` is cancelled; then tells watchers of the health service, lets requests under way and streams
    /// of commands end, and returns. Clients can connect as soon as this is called, before the future is polled.
    #[inline(never)]
    pub fn run(
        self,
        routes: Routes,
        stop: CancellationToken,
    ) -> impl Future<Output = Result<(), ServeError>> + Send {
        // `serve` repeats this, and reports a failure.
        _ = self.port.open();
        // Boxing keeps the HTTP server from being compiled again in every crate that awaits it.
        self.serve(routes, stop).boxed()
    }

    async fn serve(self, routes: Routes, stop: CancellationToken) -> Result<(), ServeError> {
        let (health, health_service) = tonic_health::server::health_reporter();
        health.set_service_status("", tonic_health::ServingStatus::Serving).await;
        let mut server = Server::builder()
            .accept_http1(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_pending_accept_reset_streams(Some(STREAMS_RESET_MAX))
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT));
        let mutual = self.security.identity()?;
        let identity = mutual.clone().or_else(|| self.https.as_ref()?.identity().cloned());
        let address = self.port.local_addr().to_string();
        let listener = self.port.listen().map_err(|source| bind_error(&address, source))?;
        let told = {
            let stop = stop.clone();
            async move {
                stop.cancelled().await;
                health.set_service_status("", tonic_health::ServingStatus::NotServing).await;
            }
            .shared()
        };
        let mut routes = with_stop(with_fallback(routes.add_service(health_service)), stop.clone());
        if mutual.is_none() && identity.as_ref().is_some_and(|identity| identity.is_node()) {
            let router = routes.axum_router_mut();
            *router = std::mem::take(router).layer(axum::Extension(PeersAreNodes));
        }
        let (plain, encrypted) = match (mutual, self.https) {
            (Some(identity), _) => {
                let door = self.door.map(|door| door.0);
                (None, Some(tls::incoming(listener, Policy::Mutual { identity, door })))
            }
            (None, None) => (Some(TcpIncoming::from(listener).with_nodelay(Some(true)).boxed()), None),
            (None, Some(certificate)) => {
                let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
                let plain = futures::stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok).boxed();
                (Some(plain), Some(tls::incoming(listener, Policy::Https { certificate, plain: sender })))
            }
        };
        let mut router = || server.add_routes(routes.clone());
        let plain =
            plain.map(|incoming| router().serve_with_incoming_shutdown(incoming, told.clone()).boxed());
        let encrypted =
            encrypted.map(|incoming| router().serve_with_incoming_shutdown(incoming, told).boxed());
        let serving = futures::future::try_join_all(plain.into_iter().chain(encrypted));
        let out_of_patience = async {
            stop.cancelled().await;
            // Streams of clients end when the clients do, which may be never.
            tokio::time::sleep(STOP_PATIENCE).await;
        };
        tokio::select! {
            served = serving => Ok(served.map(drop)?),
            () = out_of_patience => Ok(()),
            never = report_expiry(identity) => match never {},
        }
    }
}

fn bind_error(address: &str, source: std::io::Error) -> ServeError {
    ServeError::Bind { address: address.to_owned(), source }
}

async fn report_expiry(identity: Option<Arc<Identity>>) -> Infallible {
    let Some(identity) = identity else { return std::future::pending().await };
    loop {
        identity.report_expiry();
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

/// The node that sent a request to an [`RpcServer`], if it has a certificate of the cluster's own authority.
pub fn caller(extensions: &Extensions) -> Option<NodeIdentity> {
    claimed_node(extensions.get::<TlsConnectInfo<TcpConnectInfo>>()?.peer_certs()?.first()?)
}

/// Marks requests to the open status port of a node whose cluster has its own authority.
#[derive(Clone, Copy)]
pub(crate) struct PeersAreNodes;

/// The connection over which an HTTP request arrived.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct HttpClient {
    /// The address that the client connected from.
    pub address: SocketAddr,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
}

impl HttpClient {
    /// The client of a request that an [`RpcServer`] received, or that carries axum's `ConnectInfo<SocketAddr>`.
    pub fn of(extensions: &Extensions) -> Option<Self> {
        let tls = extensions.get::<TlsConnectInfo<TcpConnectInfo>>();
        let address = match tls.map(TlsConnectInfo::get_ref).or_else(|| extensions.get()) {
            Some(tcp) => tcp.remote_addr()?,
            None => extensions.get::<ConnectInfo<SocketAddr>>()?.0,
        };
        Some(Self { address, is_tls: tls.is_some() })
    }
}

/// Requests have it among their extensions when the server is to stop: streams that clients never end have to end then,
/// or it waits for them in vain.
fn with_stop(mut routes: Routes, stop: CancellationToken) -> Routes {
    let router = routes.axum_router_mut();
    *router = std::mem::take(router).layer(axum::Extension(stop));
    routes
}

/// What is not there is told in the asker's protocol.
fn with_fallback(mut routes: Routes) -> Routes {
    let router = routes.axum_router_mut();
    *router = std::mem::take(router).fallback(async |request: axum::extract::Request| {
        let kind = request.headers().get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        if kind.is_some_and(|kind| kind.starts_with("application/grpc")) {
            Status::unimplemented(format!("unknown method {}", request.uri().path())).into_http()
        } else {
            StatusCode::NOT_FOUND.into_response()
        }
    });
    routes
}
