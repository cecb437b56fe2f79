//! `tidewater serve`: start, say so, run, stop.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{bail, ensure};
use clap::Args;
use tidewater::internal::{Setup, open_database};
use tidewater::{OpenError, OpenOptions};
use tidewater_daemon::internal::{
    Component, EncryptionOptions, defer_huge_pages, expect_components, report_ready,
};
use tidewater_daemon::{TelemetryOptions, announce};
use tidewater_kv::internal::{CacheSizes, release_ballast_if_needed, watch_with_ballast};
use tidewater_kv::{NodeConfig, NodeError};
use tidewater_rpc::{Security, install_metrics};
use tidewater_sql_server::internal::{SqlPorts, first_start};
use tidewater_sql_server::{Frontend, FrontendOptions, parse_server_version};
use tidewater_telemetry::{SQL_LAYERS, start_sampling, watch_disk};
use tidewater_types::internal::Shortcuts;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::caches::CacheOptions;
use crate::cluster::{self, ClusterOptions, SqlPlace};
use crate::control::ControlSocket;
use crate::node::{self, NodeOptions};
use crate::status;

/// The default of --host.
pub const LOCAL_HOST: &str = "127.0.0.1";

/// Options of the server.
#[derive(Args)]
pub struct Options {
    /// TOML file whose keys are the names of these options, such as `port = 4000`. The command line overrides it.
    #[arg(long, short = 'C', value_name = "FILE")]
    config: Option<PathBuf>,
    /// Folder of the data; made when missing.
    #[arg(long, default_value = "./tidewater-data")]
    pub data: PathBuf,
    /// Keep the data in memory; it is gone when the server stops.
    #[arg(long, conflicts_with_all = ["data", "cache_size"])]
    pub in_memory: bool,
    /// Address to listen on. The default is 127.0.0.1, or with --join the address from which the cluster is reached.
    #[arg(long)]
    pub host: Option<String>,
    /// Port for MySQL clients; 0 takes a free one.
    #[arg(long, default_value_t = 4000)]
    pub port: u16,
    /// Port for status and metrics over HTTP; 0 takes a free one.
    #[arg(long, default_value_t = 10080)]
    pub status_port: u16,
    /// Address for status and metrics over HTTP. The default is 127.0.0.1, or that of --host in a cluster.
    #[arg(long, value_name = "HOST")]
    pub status_host: Option<String>,
    /// Disk space to keep free. With less, statements that add data fail with "Disk full"; 0 disables the reserve.
    #[arg(long, value_name = "SIZE", default_value = "1GiB", conflicts_with = "in_memory")]
    pub reserve_space: tidewater_daemon::Size,
    /// Most clients at the same time.
    #[arg(long, default_value_t = 4096)]
    max_connections: usize,
    #[command(flatten)]
    pub caches: CacheOptions,
    #[command(flatten)]
    tls: crate::tls::SqlTls,
    /// Make a new server as MySQL would: text is compared by utf8mb4_0900_ai_ci, passwords are kept for
    /// caching_sha2_password, and root gets a random one, which is printed once. EXPLAIN has MySQL's columns.
    #[arg(long, env = "TIDEWATER_MYSQL_DEFAULTS")]
    pub mysql_defaults: bool,
    /// The folder that statements may read files from and write them to (LOAD DATA, SELECT .. INTO OUTFILE). NULL means
    /// none. The default is any folder, or `files` in the data directory after --new-cluster or --join.
    #[arg(long, value_name = "FOLDER")]
    pub secure_file_priv: Option<String>,
    /// The version reported to clients, such as `8.4.0`, instead of the database's `tidewater_mysql_version`.
    #[arg(long, value_name = "VERSION", value_parser = parse_server_version, env = "TIDEWATER_SERVER_VERSION")]
    server_version: Option<String>,
    /// For tests: the caches and fast paths to disable, as a comma-separated list of names or `all`.
    #[arg(long = "disable-shortcuts", hide = true, value_name = "NAMES")]
    #[arg(value_parser = Shortcuts::all_except)]
    shortcuts: Option<Shortcuts>,
    /// The password from `--root-password-file` or the environment. The demo does not read it.
    #[arg(skip)]
    pub root_password: Option<String>,
    #[command(flatten)]
    pub node: NodeOptions,
    #[command(flatten)]
    pub cluster: ClusterOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    #[arg(long, default_value = "info", env = "TIDEWATER_LOG")]
    log: String,
    #[command(flatten)]
    frontend: FrontendOptions,
    #[command(flatten)]
    telemetry: TelemetryOptions,
}

impl Options {
    /// The shortcuts of the server. Logs a warning if any is disabled.
    pub fn shortcuts(&self) -> Shortcuts {
        if let Some(shortcuts) = self.shortcuts {
            tracing::warn!(enabled = ?shortcuts, "--disable-shortcuts is for tests and slows the server down");
        }
        self.shortcuts.unwrap_or_default()
    }

    /// The settings of the server's SQL node.
    pub fn sql_place(&self) -> SqlPlace {
        SqlPlace {
            host: self.host.clone().unwrap_or_else(|| LOCAL_HOST.to_owned()),
            port: self.port,
            status_port: self.status_port,
            status_host: self.status_host.clone(),
            max_connections: self.max_connections,
            tls: self.tls.clone(),
            mysql_defaults: self.mysql_defaults,
            secure_file_priv: self.secure_file_priv.clone().unwrap_or_default(),
            server_version: self.server_version.clone(),
            frontend: self.frontend.clone().with_data_directory((!self.in_memory).then(|| self.data.clone())),
        }
    }
}

/// Runs the server until Ctrl-C or SIGTERM.
pub fn run(options: Options) -> anyhow::Result<()> {
    let (mut options, remembered) = match node::is_node(&options) {
        true => node::recall(&options.data).map(|(options, remembered)| (options, Some(remembered)))?,
        false => (options, None),
    };
    options.root_password = options.node.root_password()?;
    if remembered.is_some() || options.cluster.cluster {
        expect_components(&[Component::Store, Component::Sql]);
    } else {
        expect_components(&[Component::Sql]);
        defer_huge_pages();
    }
    options.caches.apply_limit()?;
    let _unlocked = match options.in_memory {
        true => options.frontend.unlock_logs(&options.encryption)?,
        false => {
            release_ballast_if_needed(&options.data);
            options.encryption.unlock(&options.data)?
        }
    };
    let (log, telemetry) = (options.log.clone(), options.telemetry.clone());
    tidewater_daemon::serve_with(&log, &telemetry, |compute, stop| async move {
        match remembered {
            Some(remembered) => node::serve(options, remembered, compute, stop).await,
            None => serve(options, compute, stop, None).await,
        }
    })
}

/// Runs the server within a runtime. A standalone server sends its MySQL and HTTP addresses to `ready`.
pub async fn serve(
    options: Options,
    compute: Handle,
    stop: CancellationToken,
    ready: Option<oneshot::Sender<(SocketAddr, SocketAddr)>>,
) -> anyhow::Result<()> {
    if let Some(file) = &options.config {
        tracing::info!(file = %file.display(), "read the configuration file");
    }
    let caches = options.caches;
    let path = (!options.in_memory).then(|| options.data.clone());
    ensure!(
        options.node.pd.is_empty()
            && options.node.store_status_port.is_none()
            && options.node.sql_host.is_none(),
        "--pd, --sql-host and --store-status-port apply only after --new-cluster or --join"
    );
    options.node.discovery.check()?;
    if options.cluster.cluster {
        return cluster::serve(options, compute, stop).await;
    }
    let (mut sql, shortcuts) = (options.sql_place(), options.shortcuts());
    let ClusterOptions { pd_port, store_port, labels, .. } = &options.cluster;
    ensure!(
        pd_port.is_none() && store_port.is_none() && labels.is_empty(),
        "--pd-port, --store-port and --labels require --new-cluster, --join or --cluster"
    );
    ensure!(
        !options.cluster.tls.is_given(),
        "--cacert applies to cluster components (--cluster); use --tls-cert for MySQL clients"
    );
    sql.status_host.get_or_insert_with(|| LOCAL_HOST.to_owned());
    let (settings, frontend) = cluster::sql_settings(sql, &[], &Security::default());
    frontend.check_files(&settings).await?;
    let ports = SqlPorts::reserve(&settings).await?;
    if let Some(path) = &path {
        watch_disk(path);
    }
    if let Some(metrics) = install_metrics() {
        start_sampling(&[SQL_LAYERS, &["kv", "pd"]].concat(), move || metrics.render());
    }
    let reserve_bytes = options.reserve_space.as_u64();
    let disk = path.clone().map(|path| watch_with_ballast(path, reserve_bytes));
    let CacheSizes { block, column, row, .. } = caches.sizes();
    CacheSizes::warn_unless_fitting(block, column, row);
    let store =
        NodeConfig { disk, column_cache_bytes: column, row_cache_bytes: row, ..NodeConfig::default() };
    let cache_bytes = Some(usize::try_from(block).unwrap_or(usize::MAX));
    let server_version = options.server_version;
    let open = OpenOptions {
        path,
        compute: Some(compute),
        cache_bytes,
        server_version,
        store,
        ..OpenOptions::default()
    };
    let mut extensions = frontend.extensions()?;
    let first_start = first_start(options.mysql_defaults, options.root_password, &mut extensions)?;
    let mut setup = Setup::default();
    setup.shortcuts = shortcuts;
    let database = match open_database(open, first_start.database(), extensions, setup).await {
        Ok(database) => database,
        Err(error) if options.in_memory => bail!(error),
        Err(
            error @ (OpenError::Node(NodeError::Replicated) | OpenError::Pd(tidewater_pd::OpenError::Member)),
        ) => {
            bail!("{error}\nThe data directory belongs to a cluster: start the server with --cluster.")
        }
        Err(error) => return Err(crate::recovery::refusal(&error, &options.data)),
    };
    status::publish_config(&database, (!options.in_memory).then_some((&options.data, options.reserve_space)));
    let pages = status::pages(&database);
    let frontend = Frontend::bind_on(
        ports,
        &settings,
        &frontend,
        database.sql(),
        database.client(),
        pages,
        stop.clone(),
    )
    .await?;
    let frontend = frontend.beside(status::placement_routes(&database));
    let control = match (!options.in_memory).then(|| ControlSocket::bind(&options.data)).transpose() {
        Ok(control) => control,
        Err(error) => {
            tracing::warn!(%error, "failed to create the control socket; stop the server to take a backup");
            None
        }
    };
    let (sql, http, dashboard) = (frontend.sql, frontend.http, frontend.dashboard_url());
    let serving = frontend.start();
    print_addresses(sql, http, &dashboard, (!options.in_memory).then_some(&options.data));
    first_start.report(database.sql(), sql.ip());
    report_ready(Component::Sql);
    if let Some(ready) = ready {
        let _ = ready.send((sql, http));
    }
    let controlled = async {
        if let Some(control) = control {
            control.run(&database, stop.clone()).await;
        }
    };
    tokio::select! {
        _ = async { tokio::join!(serving, controlled) } => {}
        // Only recovery can settle the failed write, and an orderly shutdown would need to write.
        reason = database.store().failed() => bail!("stopping after a storage failure: {reason}"),
    }
    database.close().await;
    announce("Tidewater has stopped.");
    Ok(())
}

fn print_addresses(sql: SocketAddr, http: SocketAddr, dashboard: &str, data: Option<&PathBuf>) {
    announce(format!("Tidewater {} is ready.", env!("CARGO_PKG_VERSION")));
    announce(format!("  connect:  mariadb -h {} -P {} -u root", sql.ip(), sql.port()));
    announce(format!("  shell:    tidewater shell --host {} --port {}", sql.ip(), sql.port()));
    announce(format!("  status:   http://{http}/status and http://{http}/metrics"));
    announce(format!("  dashboard: {dashboard}"));
    if let Some(folder) = data {
        announce(format!("  data:     {}", folder.display()));
    }
    announce("  stop:     Ctrl-C");
}
