//! The listeners in front of a database, the same for a SQL node and a standalone server.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use axum::Router;
use clap::Args;
use futures::future::BoxFuture;
use tidewater_daemon::internal::{EncryptionOptions, Unlocked};
use tidewater_dashboard::Dashboard;
use tidewater_rpc::internal::ReservedPort;
use tidewater_rpc::{Security, StatusPages, StatusServer};
use tidewater_server::{ProxyNetworks, Server, ServerOptions, SocketFile, require_privilege, schema_routes};
use tidewater_session::extensions::TlsListeners;
use tidewater_session::internal::RootSocketUser;
use tidewater_session::{Database, Extensions};
use tidewater_txn::TxnClient;
use tokio_util::sync::CancellationToken;

use crate::drain::{Drain, DrainOptions};
use crate::extensions::ExtensionOptions;
use crate::globals::{self, Assignment};
use crate::settings_file::KEYSPACE_NAME;
use crate::{Settings, own_address};

/// Less than the time limit of a health check, so that the response gives the reason.
const LEASE_PATIENCE: std::time::Duration = std::time::Duration::from_secs(2);

/// Options of every process that serves MySQL clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct FrontendOptions {
    /// Also accept MySQL clients on this Unix socket.
    #[arg(long, value_name = "FILE")]
    socket: Option<PathBuf>,
    /// In a new database, give root no password, and admit only this operating system user and the system's root to
    /// that account, through --socket.
    #[arg(long, value_name = "USER", requires = "socket")]
    root_socket_user: Option<String>,
    /// Addresses or CIDR networks of proxies, which must send a PROXY protocol header; * means all.
    #[arg(long, value_name = "NETWORK,...")]
    proxy_protocol_networks: Option<ProxyNetworks>,
    /// Directory for the slow log, the general log and statement history. The default is `log` in the data directory;
    /// a process without one writes no files.
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Host names under which browsers may open the dashboard, besides localhost and IP addresses.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    dashboard_host: Vec<String>,
    /// Address at which other SQL nodes reach this one. If it listens on all addresses, the default is the one from
    /// which it reaches the placement driver.
    #[arg(long, value_name = "IP")]
    advertise_address: Option<IpAddr>,
    /// Run SET GLOBAL for this system variable before accepting clients; can be repeated. The database keeps the value.
    /// With `loose-` before the name, an error is only logged.
    #[arg(long, value_name = "NAME=VALUE")]
    set_global: Vec<Assignment>,
    #[command(flatten)]
    drain: DrainOptions,
    #[command(flatten)]
    extensions: ExtensionOptions,
    #[arg(skip)]
    data: Option<PathBuf>,
    #[arg(skip)]
    pub(crate) keyspace_name: Option<String>,
}

impl FrontendOptions {
    /// Sets the data directory of the process.
    pub fn with_data_directory(self, data: Option<PathBuf>) -> Self {
        Self { data, ..self }
    }

    /// Loads the master key of a process without a data directory. The log directory then holds the keys of its logs.
    #[doc(hidden)]
    pub fn unlock_logs(&self, encryption: &EncryptionOptions) -> std::io::Result<Unlocked> {
        match self.log_dir.as_ref().filter(|_| encryption.key().is_some()) {
            Some(directory) => encryption.unlock(directory),
            None => encryption.activate(),
        }
    }

    /// Returns the extensions that the options ask for.
    pub fn extensions(&self) -> anyhow::Result<Extensions> {
        let mut extensions = self.extensions.assemble(self.log_directory().as_deref())?;
        if let Some(user) = &self.root_socket_user {
            extensions.provide(Arc::new(RootSocketUser(user.clone())));
        }
        Ok(extensions)
    }

    /// Checks certificates, ports and paths, so that a start is refused before recovery changes any file.
    pub async fn check(&self, settings: &Settings) -> anyhow::Result<()> {
        self.check_files(settings).await?;
        SqlPorts::reserve(settings).await.map(drop)
    }

    /// [`Self::check`] for a caller that reserves the ports.
    #[doc(hidden)]
    pub async fn check_files(&self, settings: &Settings) -> anyhow::Result<()> {
        settings.security.tls().verify(settings.security.client_ca()).context("invalid TLS files")?;
        settings.security.https().context("invalid TLS files")?;
        // The socket may be in the data directory that this start creates.
        if let Some(path) = self.socket.as_ref().filter(|_| self.data.as_deref().is_none_or(Path::exists)) {
            SocketFile::bind(path).await?;
        }
        if let Some(existing) =
            self.log_dir.iter().flat_map(|path| path.ancestors()).find(|path| path.exists())
        {
            ensure!(existing.is_dir(), "invalid --log-dir: {} is not a directory", existing.display());
        }
        self.extensions().map(drop)
    }

    /// A peer that dialed 0.0.0.0 would reach itself.
    async fn advertised(&self, settings: &Settings, bound: SocketAddr) -> anyhow::Result<String> {
        let ip = match self.advertise_address {
            Some(ip) => ip,
            None if bound.ip().is_unspecified() && !settings.path.is_empty() => {
                own_address(&settings.pd_endpoints())
                    .await
                    .context("cannot choose an address; set --advertise-address")?
            }
            None => bound.ip(),
        };
        Ok(SocketAddr::new(ip, bound.port()).to_string())
    }

    fn log_directory(&self) -> Option<PathBuf> {
        self.log_dir.clone().or_else(|| Some(self.data.as_ref()?.join("log")))
    }

    fn publish_config(&self, settings: &Settings, database: &Database) {
        let mut config = tidewater_daemon::config_of(settings);
        if settings.path.is_empty() {
            // A standalone server does not read these.
            config.fixed.retain(|name, _| !matches!(name.as_str(), "path" | "split-table"));
        } else {
            config.fixed.insert(KEYSPACE_NAME.to_owned(), self.keyspace_name.clone().unwrap_or_default());
        }
        for (name, path) in [("socket", self.socket.clone()), ("log-dir", self.log_directory())] {
            config.fixed.insert(name.to_owned(), path.unwrap_or_default().display().to_string());
        }
        config.fixed.insert("security.enable-sem".to_owned(), self.extensions.enable_sem.to_string());
        database.set_variable_default("tidb_config", &serde_json::json!(config.fixed).to_string());
        database.publish_config("tidb", config);
    }

    fn start_recording(&self, database: &Database) {
        let Some(directory) = self.log_directory() else {
            return;
        };
        // A full log disk must not keep the database from starting.
        if let Err(error) = database.record_to(&directory) {
            let directory = directory.display();
            tracing::error!(%directory, %error, "cannot use the log directory; recording in memory only");
        }
    }
}

/// The MySQL port and the status port, reserved while the database opens.
pub struct SqlPorts {
    sql: ReservedPort,
    status: ReservedPort,
}

impl SqlPorts {
    /// Takes ports that are already reserved.
    pub fn new(sql: ReservedPort, status: ReservedPort) -> Self {
        Self { sql, status }
    }

    /// Reserves the ports of `settings`.
    pub async fn reserve(settings: &Settings) -> anyhow::Result<Self> {
        let reserve = |address: String| async move {
            ReservedPort::reserve(&address).await.with_context(|| format!("cannot listen on {address}"))
        };
        Ok(Self::new(reserve(settings.sql_address()).await?, reserve(settings.status_address()).await?))
    }
}

/// The MySQL port, the Unix socket and the status port.
pub struct Frontend {
    /// The address for MySQL clients.
    pub sql: SocketAddr,
    /// The address of the status port.
    pub http: SocketAddr,
    scheme: &'static str,
    server: Server,
    status: StatusServer,
    drain: Drain,
}

impl Frontend {
    /// Starts recording, binds the listeners and announces them to the cluster.
    pub async fn bind(
        settings: &Settings,
        options: &FrontendOptions,
        database: &Arc<Database>,
        txn: &TxnClient,
        pages: StatusPages,
        stop: CancellationToken,
    ) -> anyhow::Result<Self> {
        Self::bind_on(SqlPorts::reserve(settings).await?, settings, options, database, txn, pages, stop).await
    }

    /// Like [`Self::bind`], on reserved ports.
    #[doc(hidden)]
    pub async fn bind_on(
        ports: SqlPorts,
        settings: &Settings,
        options: &FrontendOptions,
        database: &Arc<Database>,
        txn: &TxnClient,
        pages: StatusPages,
        stop: CancellationToken,
    ) -> anyhow::Result<Self> {
        options.start_recording(database);
        options.publish_config(settings, database);
        database.set_variable_default("secure_file_priv", &settings.secure_file_priv);
        globals::apply(&options.set_global, database).await?;
        let server_options = ServerOptions {
            tls: settings.security.tls(),
            max_connections: settings.max_server_connections,
            ..ServerOptions::new(database.clone(), tidewater_daemon::secret_seed()?)
        };
        let listener =
            ports.sql.listen().with_context(|| format!("cannot listen on {}", settings.sql_address()))?;
        let mut server = Server::on(listener, server_options, settings.security.client_ca())?;
        server = server.with_proxy_networks(options.proxy_protocol_networks.clone().unwrap_or_default());
        if let Some(path) = &options.socket {
            server = server.with_socket(SocketFile::bind(path).await?);
        }
        let drain = Drain::new(options.drain, stop);
        let pages = drain.report_in(pages);
        let pages = pages.with_health_check(txn.clone(), |txn| async move { txn.check_health().await });
        let pages = pages.with_health_check(database.clone(), |database| async move {
            let has_lease = tokio::time::timeout(LEASE_PATIENCE, database.await_lease()).await == Ok(true);
            has_lease.then_some(()).ok_or_else(|| "the SQL node cannot renew its lease".to_owned())
        });
        let mut status = StatusServer::on(ports.status, Security::default(), pages);
        let mut scheme = "http";
        if let Some(certificate) = settings.security.https()? {
            let reloaded = certificate.clone();
            TlsListeners::add(database, move || Ok(reloaded.reload()?));
            (status, scheme) = (status.with_https(certificate), "https");
        }
        let hosts = options.dashboard_host.iter().cloned().chain([settings.status_host().to_owned()]);
        let dashboard = Dashboard::new(database.clone(), txn.pd().clone()).allow_hosts(hosts);
        let profiles = require_privilege(database.clone(), "PROCESS", tidewater_telemetry::profile_routes());
        let status = status
            .beside(dashboard.guard(profiles))
            .beside(dashboard.guard(schema_routes(database.clone())))
            .beside(dashboard.router(drain.closing()));
        let (sql, http) = (server.local_addr()?, status.local_addr()?);
        database
            .announce(&options.advertised(settings, sql).await?, &options.advertised(settings, http).await?);
        Ok(Self { sql, http, scheme, server, status, drain })
    }

    /// The address of the dashboard, with HTTPS if the status port has a certificate.
    pub fn dashboard_url(&self) -> String {
        format!("{}://{}/dashboard/", self.scheme, self.http)
    }

    /// Adds routes to the status port.
    pub fn beside(self, routes: Router) -> Self {
        Self { status: self.status.beside(routes), ..self }
    }

    /// Skips `--drain-wait` once `expelled` is cancelled.
    pub(crate) fn until_expelled(mut self, expelled: CancellationToken) -> Self {
        self.drain.expelled = expelled;
        self
    }

    /// Serves until the process is told to stop, and then drains.
    pub async fn run(self) {
        self.start().await;
    }

    /// Like [`Self::run`], but both ports accept connections when this returns, so their addresses can be printed.
    #[doc(hidden)]
    pub fn start(self) -> BoxFuture<'static, ()> {
        // The status port outlasts the connections, so that a load balancer never mistakes the node for a dead one.
        let drained = CancellationToken::new();
        let status = tokio::spawn(self.status.run(drained.clone()));
        let drained = drained.drop_guard();
        let serving = self.drain.serve(self.server);
        Box::pin(async move {
            serving.await;
            drop(drained);
            let _ = status.await;
        })
    }
}
