//! Listening, accepting, and stopping.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tidewater_observe::Counter;
use tidewater_session::internal::{counted, shortcuts};
use tidewater_session::password::NONCE_LEN;
use tidewater_session::{Database, Session};
use tidewater_types::{ErrorCode, SqlError};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::auth::AuthShared;
use crate::connection::{self, Peer};
use crate::packet::{PacketStream, Transport};
use crate::presence::Presence;
use crate::tls::{self, TlsError, TlsSettings};
use crate::{ProxyNetworks, SocketFile, handshake, packets};

/// By default, connections that are open when the server stops have this long to finish their statement and
/// transaction.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long connections may take to end after they were killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// So many clients may try to log in beyond `max_connections`, so that those that retry do not crowd out an
/// administrator. Further ones are refused without a greeting.
const EXTRA_CONNECTIONS_MAX: usize = 256;

/// How a server is set up.
pub struct ServerOptions {
    /// The database behind it.
    pub database: Arc<Database>,
    /// TLS for clients.
    pub tls: TlsSettings,
    /// Seed of the nonces of handshakes; must be unguessable.
    pub random_seed: [u8; 32],
    /// Clients beyond this number are refused with error 1040, but for one administrator. The variable
    /// `max_connections` comes before it once it is set.
    pub max_connections: usize,
    /// How long a client may take to log in, until the variable `connect_timeout` is set.
    pub login_timeout: Duration,
}

impl ServerOptions {
    /// The defaults for a database.
    pub fn new(database: Arc<Database>, random_seed: [u8; 32]) -> Self {
        Self {
            database,
            tls: TlsSettings::default(),
            random_seed,
            max_connections: 4096,
            login_timeout: Duration::from_secs(10),
        }
    }
}

/// Why a server could not start.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The address is taken or not ours.
    #[error("cannot listen on {address}")]
    Bind {
        /// The address asked for.
        address: String,
        /// The operating system's word.
        source: std::io::Error,
    },
    /// TLS settings.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// What all connections share.
pub struct Shared {
    pub(crate) db: Arc<Database>,
    pub(crate) tls: Arc<RwLock<Option<TlsAcceptor>>>,
    pub(crate) auth: AuthShared,
    login_timeout: Duration,
    pub(crate) stopping: CancellationToken,
    random: Mutex<StdRng>,
    connections: AtomicUsize,
    /// Those of them that came when the limit was reached.
    extra_connections: AtomicUsize,
    is_reserve_taken: AtomicBool,
    max_connections: usize,
}

impl Shared {
    pub(crate) fn nonce(&self) -> [u8; NONCE_LEN] {
        handshake::nonce(&mut *self.random.lock())
    }

    pub(crate) fn login_timeout(&self) -> Duration {
        match self.number("connect_timeout") {
            Some(seconds) if seconds != self.login_timeout.as_secs() => Duration::from_secs(seconds),
            _ => self.login_timeout,
        }
    }

    fn max_connections(&self) -> usize {
        let set = self.number("max_connections").and_then(|count| usize::try_from(count).ok());
        // 0 is TiDB's word for the server's own limit.
        set.filter(|count| *count > 0).unwrap_or(self.max_connections)
    }

    fn number(&self, variable: &str) -> Option<u64> {
        self.db.global_variable(variable)?.parse().ok()
    }
}

/// A MySQL server that listens.
pub struct Server {
    shared: Arc<Shared>,
    listener: Option<TcpListener>,
    socket: Option<SocketFile>,
    proxies: ProxyNetworks,
    tasks: TaskTracker,
    pub(crate) drain_timeout: Duration,
}

impl Server {
    /// Takes the address; clients are accepted once [`Server::run`] is polled.
    pub async fn bind(address: &str, options: ServerOptions) -> Result<Self, ServerError> {
        Self::bind_with_client_ca(address, options, None).await
    }

    /// Like [`Server::bind`], and verifies client certificates against the authorities in a PEM file. Without one,
    /// accounts that require a certificate cannot log in.
    pub async fn bind_with_client_ca(
        address: &str,
        options: ServerOptions,
        client_ca: Option<&Path>,
    ) -> Result<Self, ServerError> {
        let listener = TcpListener::bind(address)
            .await
            .map_err(|source| ServerError::Bind { address: address.to_owned(), source })?;
        Self::on(listener, options, client_ca)
    }

    /// Like [`Server::bind_with_client_ca`], on a port that the caller has opened.
    #[doc(hidden)]
    pub fn on(
        listener: TcpListener,
        options: ServerOptions,
        client_ca: Option<&Path>,
    ) -> Result<Self, ServerError> {
        if let Ok(bound) = listener.local_addr() {
            options.database.set_variable_default("port", &bound.port().to_string());
        }
        Ok(Self { listener: Some(listener), ..Self::without_port(options, client_ca)? })
    }

    pub(crate) fn without_port(
        options: ServerOptions,
        client_ca: Option<&Path>,
    ) -> Result<Self, ServerError> {
        Ok(Self {
            shared: Arc::new(Self::shared(options, client_ca)?),
            listener: None,
            socket: None,
            proxies: ProxyNetworks::default(),
            tasks: TaskTracker::new(),
            drain_timeout: DRAIN_TIMEOUT,
        })
    }

    /// Also accepts clients on a Unix socket. Their host is `localhost`, and their transport counts as secure.
    pub fn with_socket(self, socket: SocketFile) -> Self {
        self.shared.db.set_variable_default("socket", &socket.path.to_string_lossy());
        Self { socket: Some(socket), ..self }
    }

    /// Requires a PROXY protocol header from these addresses, and takes the client's address from it.
    pub fn with_proxy_networks(self, proxies: ProxyNetworks) -> Self {
        self.shared.db.set_variable_default("proxy_protocol_networks", &proxies.to_string());
        Self { proxies, ..self }
    }

    fn shared(options: ServerOptions, client_ca: Option<&Path>) -> Result<Shared, ServerError> {
        let report = |name, path: &Path| options.database.set_variable_default(name, &path.to_string_lossy());
        if let Some(path) = client_ca {
            report("ssl_ca", path);
        }
        if let TlsSettings::Files { certificate, key } = &options.tls {
            report("ssl_cert", certificate);
            report("ssl_key", key);
        }
        if matches!(options.tls, TlsSettings::Off) {
            for name in ["have_ssl", "have_openssl"] {
                options.database.set_variable_default(name, "DISABLED");
            }
        }
        options.database.set_variable_default("max_connections", &options.max_connections.to_string());
        options
            .database
            .set_variable_default("connect_timeout", &options.login_timeout.as_secs().to_string());
        let tls = tls::reloadable(&options.database, options.tls, client_ca.map(Path::to_owned))?;
        Ok(Shared {
            db: options.database,
            tls,
            auth: AuthShared::default(),
            login_timeout: options.login_timeout,
            stopping: CancellationToken::new(),
            random: Mutex::new(StdRng::from_seed(options.random_seed)),
            connections: AtomicUsize::new(0),
            extra_connections: AtomicUsize::new(0),
            is_reserve_taken: AtomicBool::new(false),
            max_connections: options.max_connections,
        })
    }

    /// The address it listens on; of use after binding port 0.
    pub fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.listener.as_ref().ok_or(std::io::ErrorKind::AddrNotAvailable)?.local_addr()
    }

    /// Serves until `stop` is cancelled. Then idle connections close; the others finish their statement and
    /// transaction, or are killed after a few seconds.
    pub async fn run(self, stop: CancellationToken) {
        let monitor = tokio::spawn(self.shared.db.clone().monitor_statements());
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                accepted = self.accept() => accepted,
                accepted = self.accept_local() => accepted,
            };
            // Out of file descriptors, or a client that left again: neither ends the server.
            if let Err(error) = accepted {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        self.drain().await;
        monitor.abort();
    }

    async fn accept(&self) -> std::io::Result<()> {
        let Some(listener) = &self.listener else { return std::future::pending().await };
        let (socket, peer) = listener.accept().await?;
        // Answers are small and complete: waiting to fill a segment would only add latency.
        if let Err(error) = socket.set_nodelay(true) {
            tracing::debug!(%error, "cannot set TCP_NODELAY");
        }
        self.spawn(socket, Peer { is_proxy: self.proxies.contains(peer.ip()), ..Peer::tcp(peer) });
        Ok(())
    }

    async fn accept_local(&self) -> std::io::Result<()> {
        let Some(file) = &self.socket else { return std::future::pending().await };
        let (socket, _) = file.listener.accept().await?;
        let uid = socket.peer_cred().ok().map(|peer| peer.uid());
        self.spawn(socket, Peer::local(uid));
        Ok(())
    }

    fn spawn(&self, socket: impl Transport + AsFd + 'static, peer: Peer) {
        let presence = Presence::of(&socket);
        self.spawn_boxed(Box::new(socket), peer, presence);
    }

    /// Must not be generic, or every connection's code is compiled in the calling crate, which is not optimized.
    fn spawn_boxed(&self, transport: Box<dyn Transport>, peer: Peer, presence: Presence) {
        let shared = self.shared.clone();
        let shortcuts = shortcuts(&shared.db);
        self.tasks
            .spawn(async move { counted(shortcuts, pin!(serve(shared, transport, peer, presence))).await });
    }

    async fn drain(self) {
        drop((self.listener, self.socket));
        self.shared.stopping.cancel();
        self.tasks.close();
        if tokio::time::timeout(self.drain_timeout, self.tasks.wait()).await.is_err() {
            tracing::warn!(
                connections = self.tasks.len(),
                "the drain timeout has expired; closing connections"
            );
            for process in self.shared.db.processes().list() {
                process.kill_connection();
            }
            let _ = tokio::time::timeout(KILL_TIMEOUT, self.tasks.wait()).await;
        }
    }
}

/// Serves one connection if there is room for it.
async fn serve(shared: Arc<Shared>, transport: Box<dyn Transport>, peer: Peer, presence: Presence) {
    shared.db.recorders().count(Counter::Connections, 1);
    let Some(place) = Place::take(&shared) else {
        let mut stream = PacketStream::new(transport);
        let mut payload = Vec::new();
        packets::error_before_greeting(&mut payload, &too_many_connections(&shared.db));
        let _ = stream.queue(&payload);
        stream.shutdown().await;
        return;
    };
    connection::serve(shared, transport, peer, presence, place).await;
}

/// Counts a connection over the limit and returns error 1040.
pub fn too_many_connections(db: &Database) -> SqlError {
    db.recorders().count(Counter::ConnectionErrorsMaxConnections, 1);
    metrics::counter!("tidewater_server_refused_connections_total").increment(1);
    SqlError::with(ErrorCode::ConCountError, &[])
}

/// One of the connections that are allowed; given back when dropped.
pub struct Place {
    shared: Arc<Shared>,
    /// It is beyond the limit, so only an administrator may keep it.
    is_extra: bool,
    holds_reserve: AtomicBool,
}

impl Place {
    fn take(shared: &Arc<Shared>) -> Option<Self> {
        let before = shared.connections.fetch_add(1, Ordering::Relaxed);
        let limit = shared.max_connections();
        // Clients that are only logging in beyond the limit take no place from others.
        let is_extra = before.saturating_sub(shared.extra_connections.load(Ordering::Relaxed)) >= limit;
        let extra_before =
            if is_extra { shared.extra_connections.fetch_add(1, Ordering::Relaxed) } else { 0 };
        let place = Self { shared: shared.clone(), is_extra, holds_reserve: AtomicBool::new(false) };
        metrics::gauge!("tidewater_server_connections").increment(1);
        metrics::gauge!("tidewater_server_max_connections").set(limit as f64);
        (extra_before < EXTRA_CONNECTIONS_MAX).then_some(place)
    }

    /// Whether a client that has logged in may stay. As in MySQL, one place beyond the limit is reserved for an
    /// administrator. Those on the Unix socket do not need it, so an application cannot lock them out.
    pub fn admits(&self, session: &Session, peer: &Peer) -> bool {
        let takes_reserve = || {
            let is_free = !self.shared.is_reserve_taken.swap(true, Ordering::Relaxed);
            self.holds_reserve.store(is_free, Ordering::Relaxed);
            is_free
        };
        !self.is_extra || (session.is_connection_administrator() && (peer.is_unix_socket || takes_reserve()))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if *self.holds_reserve.get_mut() {
            self.shared.is_reserve_taken.store(false, Ordering::Relaxed);
        }
        if self.is_extra {
            self.shared.extra_connections.fetch_sub(1, Ordering::Relaxed);
        }
        self.shared.connections.fetch_sub(1, Ordering::Relaxed);
        metrics::gauge!("tidewater_server_connections").decrement(1);
    }
}
