//! `tidewater serve`: start, say so, run, stop.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use clap::Args;
use tidewater::{Database, OpenError, OpenOptions};
use tidewater_kv::{DiskWatch, FolderDisk, NodeConfig, NodeError};
use tidewater_rpc::{Security, install_metrics};
use tidewater_server::{Server, ServerOptions, TlsSettings};
use tidewater_sql_server::{FirstStart, parse_server_version};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::caches::CacheOptions;
use crate::cluster::{self, ClusterOptions, SqlPlace};
use crate::control::ControlSocket;

/// Options of the server.
#[derive(Args)]
pub struct Options {
    /// Folder of the data; made when missing.
    #[arg(long, default_value = "./tidewater-data")]
    data: PathBuf,
    /// Keep the data in memory; it is gone when the server stops.
    #[arg(long, conflicts_with_all = ["data", "cache_size"])]
    in_memory: bool,
    /// Address to listen on.
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
    /// Port for MySQL clients; 0 takes a free one.
    #[arg(long, default_value_t = 4000)]
    port: u16,
    /// Port for status and metrics over HTTP; 0 takes a free one.
    #[arg(long, default_value_t = 10080)]
    status_port: u16,
    /// Address for status and metrics over HTTP. The default is 127.0.0.1, or that of --host with --cluster.
    #[arg(long, value_name = "HOST")]
    status_host: Option<String>,
    /// Disk space to keep free. With less, statements that add data fail with "Disk full"; 0 disables the reserve.
    #[arg(long, value_name = "SIZE", default_value = "1GiB", conflicts_with = "in_memory")]
    reserve_space: tidewater_daemon::Size,
    /// Most clients at the same time.
    #[arg(long, default_value_t = 4096)]
    max_connections: usize,
    #[command(flatten)]
    caches: CacheOptions,
    #[command(flatten)]
    tls: crate::tls::SqlTls,
    /// Make a new server as MySQL would: text is compared by utf8mb4_0900_ai_ci, passwords are kept for
    /// caching_sha2_password, and root gets a random one, which is printed once.
    #[arg(long, env = "TIDEWATER_MYSQL_DEFAULTS")]
    mysql_defaults: bool,
    /// The folder that statements may read files from and write them to (LOAD DATA, SELECT .. INTO OUTFILE). Without it
    /// that is any folder, with NULL none.
    #[arg(long, value_name = "FOLDER", default_value = "", hide_default_value = true)]
    secure_file_priv: String,
    /// The version that clients are told, such as `8.4.0`, for applications that refuse MySQL 8.0.11.
    #[arg(long, value_name = "VERSION", value_parser = parse_server_version, env = "TIDEWATER_SERVER_VERSION")]
    server_version: Option<String>,
    #[command(flatten)]
    cluster: ClusterOptions,
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    #[arg(long, default_value = "info", env = "TIDEWATER_LOG")]
    log: String,
}

/// Runs the server until Ctrl-C or SIGTERM.
pub fn run(options: Options) -> anyhow::Result<()> {
    let log = options.log.clone();
    tidewater_daemon::serve(&log, |compute, stop| serve(options, compute, stop))
}

async fn serve(options: Options, compute: Handle, stop: CancellationToken) -> anyhow::Result<()> {
    let tls = options.tls;
    let caches = options.caches.sized_for_machine();
    if options.cluster.cluster {
        let sql = SqlPlace {
            host: options.host,
            port: options.port,
            status_port: options.status_port,
            status_host: options.status_host,
            max_connections: options.max_connections,
            tls,
            mysql_defaults: options.mysql_defaults,
            secure_file_priv: options.secure_file_priv,
            server_version: options.server_version,
        };
        return cluster::serve(
            options.cluster,
            &options.data,
            options.reserve_space,
            caches,
            sql,
            compute,
            stop,
        )
        .await;
    }
    ensure!(
        !Security::from(options.cluster.tls).is_enabled(),
        "--cacert is for the parts of a cluster (--cluster); MySQL clients are shown --tls-cert"
    );
    let sql_address = format!("{}:{}", options.host, options.port);
    let status_address =
        format!("{}:{}", options.status_host.as_deref().unwrap_or("127.0.0.1"), options.status_port);
    // A port that is taken must refuse the start before recovery changes any file.
    for address in [&sql_address, &status_address] {
        tokio::net::TcpListener::bind(address)
            .await
            .with_context(|| format!("cannot listen on {address}"))?;
    }
    install_metrics();
    let path = (!options.in_memory).then(|| options.data.clone());
    let reserve_bytes = options.reserve_space.as_u64();
    let disk = path.clone().map(|path| DiskWatch { disk: Arc::new(FolderDisk(path)), reserve_bytes });
    let mut store = NodeConfig { disk, ..NodeConfig::default() };
    store.column_cache_bytes = caches.column_bytes().unwrap_or(store.column_cache_bytes);
    let cache_bytes = caches.block_bytes().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    let server_version = options.server_version;
    let open = OpenOptions {
        path,
        compute: Some(compute),
        cache_bytes,
        server_version,
        store,
        ..OpenOptions::default()
    };
    let first_start = FirstStart::new(options.mysql_defaults)?;
    let database = match Database::open_or_make(open, first_start.database()).await {
        Ok(database) => database,
        Err(error) if options.in_memory => bail!(error),
        Err(
            error @ (OpenError::Node(NodeError::Replicated) | OpenError::Pd(tidewater_pd::OpenError::Member)),
        ) => {
            bail!("{error}\nIt is a part of a cluster: start it with --cluster, as before.")
        }
        Err(error) => return Err(crate::recovery::refusal(&error, &options.data)),
    };
    let client_ca = tls.tls_ca;
    let tls = match tls.tls_cert.zip(tls.tls_key) {
        Some((certificate, key)) => TlsSettings::Files { certificate, key },
        None => TlsSettings::SelfSigned,
    };
    let server_options = ServerOptions {
        tls,
        max_connections: options.max_connections,
        ..ServerOptions::new(database.sql().clone(), tidewater_daemon::secret_seed()?)
    };
    let server = Server::bind_with_client_ca(&sql_address, server_options, client_ca.as_deref()).await?;
    let status = crate::status::bind(&status_address, &database).await?;
    let control = match (!options.in_memory).then(|| ControlSocket::bind(&options.data)).transpose() {
        Ok(control) => control,
        Err(error) => {
            tracing::warn!(%error, "no socket in the data directory: backups need the server stopped");
            None
        }
    };
    let (sql, http) = (server.local_addr()?, status.local_addr()?);
    database.sql().set_variable_default("secure_file_priv", &options.secure_file_priv);
    database.sql().announce(&sql.to_string(), &http.to_string());
    eprintln!("Tidewater {} is ready.", env!("CARGO_PKG_VERSION"));
    eprintln!("  connect:  mariadb -h {} -P {} -u root", sql.ip(), sql.port());
    eprintln!("  status:   http://{http}/status and http://{http}/metrics");
    if let Some(folder) = (!options.in_memory).then_some(&options.data) {
        eprintln!("  data:     {}", folder.display());
    }
    eprintln!("  stop:     Ctrl-C");
    first_start.report(database.sql(), sql.ip());

    let status_task = tokio::spawn(status.run(stop.clone()));
    let controlled = async {
        if let Some(control) = control {
            control.run(&database, stop.clone()).await;
        }
    };
    let served = async {
        server.run(stop.clone()).await;
        stop.cancel();
    };
    tokio::select! {
        _ = async { tokio::join!(served, controlled) } => {}
        // Only recovery can settle the failed write, and an orderly shutdown would need to write.
        reason = database.store().failed() => bail!("stopping after a storage failure: {reason}"),
    }
    let _ = status_task.await;
    database.close().await;
    eprintln!("Tidewater has stopped.");
    Ok(())
}
