//! The SQL node's process: settings, wiring, start and stop. No logic.

mod address;
mod drain;
mod extensions;
mod first_start;
mod founding;
mod frontend;
mod globals;
#[doc(hidden)]
pub mod internal;
mod settings;
mod settings_file;
mod version;

use std::sync::Arc;

use clap::Args;
use futures::future::BoxFuture;
use tidewater_daemon::internal::{
    Component, EncryptionOptions, MemoryOptions, SERVER_MEMORY_MIN, expect_components, report_ready,
    run_server,
};
use tidewater_daemon::{CommonOptions, TelemetryOptions, announce, set};
use tidewater_rpc::internal::{ClusterTlsOptions, LocalConnector, LocalPd, check_client_authority};
use tidewater_rpc::{
    ChannelOptions, GrpcConnector, GrpcPd, GrpcSqlPeerConnector, StatusPages, install_metrics,
    sql_peer_routes,
};
use tidewater_server::status_report;
use tidewater_session::{Database, DatabaseOptions, TableSplit};
use tidewater_telemetry::{SQL_LAYERS, TelemetryService, start_sampling};
use tidewater_txn::internal::open_cluster;
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use address::own_address;
pub use first_start::FirstStart;
pub use frontend::{Frontend, FrontendOptions};
pub use settings::Settings;
pub use version::parse_server_version;

use crate::internal::{SqlPorts, Startup, first_start, given_root_password};
use crate::settings_file::SettingsFile;

/// Options of the SQL node; the names are TiDB's.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    common: CommonOptions,
    #[command(flatten)]
    telemetry: TelemetryOptions,
    #[command(flatten)]
    memory: MemoryOptions,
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
    /// The keyspace of a TiKV cluster that holds the database. It must exist, and TiKV must use API V2.
    #[arg(long, value_name = "NAME")]
    keyspace_name: Option<String>,
    /// Give a cluster that is used for the first time MySQL's defaults, and `root` a password.
    #[arg(long)]
    mysql_defaults: bool,
    /// The folder that statements may read files from and write them to. Without it that is any folder, with NULL none.
    #[arg(long, value_name = "FOLDER")]
    secure_file_priv: Option<String>,
    #[command(flatten)]
    tls: ClusterTlsOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
    #[command(flatten)]
    frontend: FrontendOptions,
}

/// Runs the SQL node until Ctrl-C or SIGTERM.
pub fn run(options: Options) -> anyhow::Result<()> {
    let common = options.common.clone();
    let change = |SettingsFile { keyspace_name, settings }: &mut SettingsFile| {
        set(keyspace_name, options.keyspace_name);
        set(&mut settings.host, options.host);
        set(&mut settings.port, options.port);
        set(&mut settings.status.status_port, options.status_port);
        set(&mut settings.status.status_host, options.status_host);
        set(&mut settings.path, options.path);
        set(&mut settings.secure_file_priv, options.secure_file_priv);
        settings.mysql_defaults |= options.mysql_defaults;
    };
    expect_components(&[Component::Sql]);
    let _unlocked = options.frontend.unlock_logs(&options.encryption)?;
    let (tls, mut frontend) = (options.tls, options.frontend);
    let serve = |SettingsFile { keyspace_name, mut settings }: SettingsFile, compute, stop| async move {
        frontend.keyspace_name = Some(keyspace_name).filter(|name| !name.is_empty());
        let mut cluster = settings.security.cluster();
        tls.apply(&mut cluster)?;
        let files = &mut settings.security;
        (files.cluster_ssl_ca, files.cluster_ssl_cert) = (cluster.ca_path, cluster.cert_path);
        files.cluster_ssl_key = cluster.key_path;
        let startup = Startup { root_password: given_root_password(None)?, ..Startup::default() };
        serve_node(settings, frontend, None, startup, compute, stop).await
    };
    run_server(
        &common,
        &options.telemetry,
        (options.memory, SERVER_MEMORY_MIN),
        |file| &mut file.settings.log,
        change,
        serve,
    )
}

/// Runs the SQL node within a runtime until it is told to stop.
pub fn serve(
    settings: Settings,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    serve_with(settings, FrontendOptions::default(), compute, stop)
}

/// Like [`serve`], with the options that the settings file lacks.
pub fn serve_with(
    settings: Settings,
    options: FrontendOptions,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    serve_node(settings, options, None, Startup::default(), compute, stop)
}

/// Like [`serve_with`], as a part of a process that follows its start, and may have reserved its ports.
#[doc(hidden)]
pub fn serve_node(
    settings: Settings,
    options: FrontendOptions,
    ports: Option<SqlPorts>,
    startup: Startup,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        options.check_files(&settings).await?;
        let ports = match ports {
            Some(ports) => ports,
            None => SqlPorts::reserve(&settings).await?,
        };
        if let Some(client_ca) = settings.security.client_ca() {
            check_client_authority(&settings.security.cluster(), client_ca)?;
        }
        let server_version = match settings.server_version.as_str() {
            "" => String::new(),
            own => parse_server_version(own).map_err(anyhow::Error::msg)?,
        };
        let metrics = install_metrics();
        if let Some(metrics) = metrics.clone() {
            start_sampling(SQL_LAYERS, move || metrics.render());
        }
        let channels = ChannelOptions { security: settings.security.cluster(), ..ChannelOptions::default() };
        let Some(pd) = GrpcPd::wait_for(&settings.pd_endpoints(), channels.clone(), &stop).await? else {
            return Ok(());
        };
        let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
        let seed = clock.now_micros().unsigned_abs();
        let pd = Arc::new(LocalPd::new(pd.clone(), pd.cluster_id().await?, startup.colocated.clone()));
        let remote = Arc::new(GrpcConnector::new(channels.clone()));
        let connector =
            Arc::new(LocalConnector::new(remote, startup.colocated.clone(), channels.request_timeout));
        let config = TxnConfig { seed, ..TxnConfig::default() };
        let opening =
            open_cluster(pd, connector, config, startup.shortcuts, options.keyspace_name.as_deref());
        let Some(txn) = stop.run_until_cancelled(opening).await.transpose()? else {
            return Ok(());
        };
        if let Some(requests) = startup.requests.clone() {
            tidewater_txn::internal::count_requests(&txn, requests);
        }
        let mut extensions = options.extensions()?;
        let mysql_defaults = settings.mysql_defaults && startup.founding.is_none();
        let first_start = first_start(mysql_defaults, startup.root_password.clone(), &mut extensions)?;
        let new_database = match &startup.founding {
            Some(founding) => founding.database()?,
            None => first_start.database().clone(),
        };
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
        if let Some(founding) = &startup.founding {
            founding.check(&extensions)?;
        }
        let database = tokio::select! {
         opened = Database::open_with_extensions(database_options, &new_database, extensions) => opened?,
         // A store of the same process may have refused to start, and its reason is shown when all parts have ended.
         () = stop.cancelled() => return Ok(()),
        };
        if let Some(bytes) = startup.column_cache_bytes {
            database.set_column_cache_size(bytes);
        }
        let bind = async {
            if let Some(founding) = &startup.founding {
                founding.secure(&database).await?;
            }
            let peer_routes = connect_peers(&database, &txn, channels).await?;
            let pages = StatusPages::new(status_report(database.clone()), metrics);
            let checks = startup.health_checks.iter().cloned();
            let pages = checks.fold(pages, |pages, check| pages.with_health_check(check, |check| check()));
            let frontend =
                Frontend::bind_on(ports, &settings, &options, &database, &txn, pages, stop.clone()).await?;
            anyhow::Ok(frontend.beside(peer_routes).until_expelled(startup.expelled.clone()))
        };
        let frontend = match stop.run_until_cancelled(bind).await {
            Some(Ok(frontend)) => frontend,
            Some(Err(error)) => {
                database.close().await;
                return Err(error);
            }
            None => return Ok(()),
        };
        let (sql, http, dashboard) = (frontend.sql, frontend.http, frontend.dashboard_url());
        let serving = frontend.start();
        announce(format!(
            "The SQL node is ready: mariadb -h {} -P {} -u root (status: http://{http}/status)",
            sql.ip(),
            sql.port()
        ));
        announce(format!("  dashboard: {dashboard}"));
        first_start.report(&database, sql.ip());
        report_ready(Component::Sql);
        startup.ready.cancel();
        serving.await;
        database.close().await;
        announce("The SQL node has stopped.");
        Ok(())
    })
}

/// Lets the `cluster_*` tables reach the other processes, and returns the routes by which theirs reach this one.
async fn connect_peers(
    database: &Arc<Database>,
    txn: &TxnClient,
    cluster: ChannelOptions,
) -> anyhow::Result<axum::Router> {
    let secret = txn.peer_secret(tidewater_daemon::secret_seed()?).await?;
    let sql_nodes = GrpcSqlPeerConnector::to_sql_nodes(cluster.clone(), secret);
    let components = GrpcSqlPeerConnector::new(cluster, TelemetryService::NO_SECRET);
    database.connect_peers(TelemetryService::connector(Arc::new(sql_nodes), Arc::new(components)));
    Ok(sql_peer_routes(database.peer_service(), secret))
}
