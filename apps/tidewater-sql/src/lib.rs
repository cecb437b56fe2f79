//! The SQL node's process: settings, wiring, start and stop. No logic.

mod first_start;
mod settings;
mod version;

use std::sync::Arc;

use clap::Args;
use futures::future::BoxFuture;
use tidewater_daemon::{CommonOptions, set};
use tidewater_rpc::{
    ChannelOptions, GrpcConnector, GrpcPd, Security, StatusPages, StatusServer, install_metrics,
};
use tidewater_server::{Server, ServerOptions, TlsSettings, status_report};
use tidewater_session::{Database, DatabaseOptions, TableSplit};
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use first_start::FirstStart;
pub use settings::Settings;
pub use version::parse_server_version;

/// What `@@version` answers: clients look for MySQL's version in front.
const SERVER_VERSION: &str = concat!("8.0.11-Tidewater-v", env!("CARGO_PKG_VERSION"));

/// Options of the SQL node; the names are TiDB's.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    common: CommonOptions,
    /// Address to listen on.
    #[arg(long)]
    host: Option<String>,
    /// Port for MySQL clients; 0 takes a free one.
    #[arg(long, short = 'P')]
    port: Option<u16>,
    /// Port for status and metrics over HTTP; 0 takes a free one.
    #[arg(long = "status")]
    status_port: Option<u16>,
    /// Address for status and metrics over HTTP; that of --host if absent.
    #[arg(long)]
    status_host: Option<String>,
    /// Addresses of the placement driver's members, separated by commas.
    #[arg(long)]
    path: Option<String>,
    /// Give a cluster that is used for the first time MySQL's defaults, and `root` a password.
    #[arg(long)]
    mysql_defaults: bool,
}

/// Runs the SQL node until Ctrl-C or SIGTERM.
pub fn run(options: Options) -> anyhow::Result<()> {
    let common = options.common.clone();
    let change = |settings: &mut Settings| {
        set(&mut settings.host, options.host);
        set(&mut settings.port, options.port);
        set(&mut settings.status.status_port, options.status_port);
        set(&mut settings.status.status_host, options.status_host);
        set(&mut settings.path, options.path);
        settings.mysql_defaults |= options.mysql_defaults;
    };
    tidewater_daemon::run(&common, |settings| &mut settings.log, change, serve)
}

/// Runs the SQL node within a runtime until it is told to stop.
pub fn serve(
    settings: Settings,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let server_version = match settings.server_version.as_str() {
            "" => SERVER_VERSION.to_owned(),
            own => parse_server_version(own).map_err(anyhow::Error::msg)?,
        };
        let metrics = install_metrics();
        let channels = ChannelOptions { security: settings.security.cluster(), ..ChannelOptions::default() };
        let endpoints: Vec<String> = settings.path.split(',').map(|each| each.trim().to_owned()).collect();
        let Some(pd) = GrpcPd::wait_for(&endpoints, channels.clone(), &stop).await? else { return Ok(()) };
        let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
        let seed = clock.now_micros().unsigned_abs();
        let connector = Arc::new(GrpcConnector::new(channels));
        let txn = TxnClient::new(pd, connector, TxnConfig { seed, ..TxnConfig::default() });
        let first_start = FirstStart::new(settings.mysql_defaults)?;
        let database_options = DatabaseOptions {
            txn: Arc::new(txn.clone()),
            clock,
            compute: Some(compute),
            seed,
            server_version,
            split_tables: if settings.split_table { TableSplit::Apart } else { TableSplit::Never },
            gc: true,
            protocol: Default::default(),
            result_cache: None,
            several_nodes: true,
            sleeper: Some(Arc::new(tidewater_server::ThreadSleeper)),
        };
        let database = tokio::select! {
         opened = Database::open_or_make(database_options, first_start.database()) => opened?,
         // A store of the same process may have refused to start, and its reason is shown when all parts have ended.
         () = stop.cancelled() => return Ok(()),
        };
        database.set_variable_default("secure_file_priv", &settings.secure_file_priv);
        let tls = match settings.security.ssl_cert.as_os_str().is_empty() {
            true => TlsSettings::SelfSigned,
            false => TlsSettings::Files {
                certificate: settings.security.ssl_cert.clone(),
                key: settings.security.ssl_key.clone(),
            },
        };
        let options = ServerOptions {
            tls,
            max_connections: settings.max_server_connections,
            ..ServerOptions::new(database.clone(), tidewater_daemon::secret_seed()?)
        };
        let client_ca = Some(settings.security.ssl_ca.as_path()).filter(|path| !path.as_os_str().is_empty());
        let address = format!("{}:{}", settings.host, settings.port);
        let server = Server::bind_with_client_ca(&address, options, client_ca).await?;
        let host = if settings.status.status_host.is_empty() {
            &settings.host
        } else {
            &settings.status.status_host
        };
        let pages = StatusPages::new(status_report(database.clone()), metrics)
            .with_health_check(txn, |txn| async move { txn.check_health().await });
        let status_address = format!("{host}:{}", settings.status.status_port);
        let status = StatusServer::bind(&status_address, Security::default(), pages).await?;
        let (sql, http) = (server.local_addr()?, status.local_addr()?);
        database.announce(&sql.to_string(), &http.to_string());
        eprintln!(
            "The SQL node is ready: mariadb -h {} -P {} -u root (status: http://{http}/status)",
            sql.ip(),
            sql.port()
        );
        first_start.report(&database, sql.ip());
        let status = tokio::spawn(status.run(stop.clone()));
        server.run(stop.clone()).await;
        stop.cancel();
        let _ = status.await;
        database.close().await;
        eprintln!("The SQL node has stopped.");
        Ok(())
    })
}
