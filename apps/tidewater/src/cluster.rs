//! The parts of a cluster in one process: `tidewater serve --cluster` and `tidewater join`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use futures::future::{BoxFuture, FutureExt};
use tidewater_daemon::{TelemetryOptions, announce};
use tidewater_pd_server::Settings as PdSettings;
use tidewater_raft::{FileDevice, RocksDevice};
use tidewater_rpc::{RpcServer, Security};
use tidewater_sql_server::{FrontendOptions, Settings as SqlSettings, own_address, parse_server_version};
use tidewater_store_server::parse_label;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::caches::CacheOptions;
use crate::tls::{ClusterTls, SqlTls};

/// Where the parts of the first process of a cluster listen for others.
#[derive(Args)]
pub struct ClusterOptions {
    /// Let other processes join, and replicate the data to them. Needed from then on whenever this server is started.
    #[arg(long, conflicts_with = "in_memory")]
    pub cluster: bool,
    /// Port for the placement driver.
    #[arg(long, default_value_t = 2379, requires = "cluster")]
    pub pd_port: u16,
    /// Port for the store.
    #[arg(long, default_value_t = 20160, requires = "cluster")]
    pub store_port: u16,
    /// Copies of each region, as soon as there are enough stores; 2 at least.
    #[arg(long, default_value_t = 3, requires = "cluster")]
    pub replicas: usize,
    /// Where this server's store is, as `zone=a,host=b`; see `tidewater join --help`.
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = parse_label, requires = "cluster")]
    pub labels: Vec<(String, String)>,
    #[command(flatten)]
    pub tls: ClusterTls,
}

/// Options of `tidewater join`.
#[derive(Args)]
pub struct Join {
    /// Addresses of the cluster's placement driver, separated by commas.
    #[arg(long, value_delimiter = ',', required = true)]
    pd: Vec<String>,
    /// Folder of this store's data; made when missing.
    #[arg(long, default_value = "./tidewater-store")]
    data: PathBuf,
    /// Where this store listens; the others have to reach it there. Port 0 takes a free one. If absent, a free port of
    /// the address from which this machine reaches the placement driver.
    #[arg(long)]
    addr: Option<String>,
    /// Where the others find this store, if not there.
    #[arg(long)]
    advertise_addr: Option<String>,
    /// Where the store listens for operators, over HTTP; a free port of the same address if absent.
    #[arg(long)]
    status_addr: Option<String>,
    /// Where this store is, as `zone=a,host=b`. After `tidewater ctl config set location-labels zone,host` regions have
    /// their copies in different zones if they can, and on different hosts.
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = parse_label)]
    labels: Vec<(String, String)>,
    /// Disk space to keep free; see `tidewater serve --help`.
    #[arg(long, value_name = "SIZE", default_value = "1GiB")]
    reserve_space: tidewater_daemon::Size,
    #[command(flatten)]
    caches: CacheOptions,
    /// Serve MySQL clients, too, on this port of the same address; 0 takes a free one.
    #[arg(long)]
    sql_port: Option<u16>,
    /// The version that these clients are told; see `tidewater serve --help`.
    #[arg(long, value_name = "VERSION", value_parser = parse_server_version, requires = "sql_port")]
    server_version: Option<String>,
    #[command(flatten)]
    sql_tls: SqlTls,
    #[command(flatten)]
    tls: ClusterTls,
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    #[arg(long, default_value = "warn", env = "TIDEWATER_LOG")]
    log: String,
    #[command(flatten)]
    frontend: FrontendOptions,
    #[command(flatten)]
    telemetry: TelemetryOptions,
}

/// Settings of a server's SQL node.
pub struct SqlPlace {
    /// Address to listen on.
    pub host: String,
    /// Port for MySQL clients.
    pub port: u16,
    /// Port for status over HTTP.
    pub status_port: u16,
    /// Address for status over HTTP, if not `host`.
    pub status_host: Option<String>,
    /// Most clients at the same time.
    pub max_connections: usize,
    /// TLS for MySQL clients.
    pub tls: SqlTls,
    /// Whether a new cluster gets MySQL's defaults.
    pub mysql_defaults: bool,
    /// `secure_file_priv`.
    pub secure_file_priv: String,
    /// The version that clients are told, if not Tidewater's own.
    pub server_version: Option<String>,
    /// Socket, log directory and dashboard.
    pub frontend: FrontendOptions,
}

/// Runs `tidewater join` until Ctrl-C or SIGTERM.
pub fn run_join(options: Join) -> anyhow::Result<()> {
    ensure!(
        options.sql_port.is_some() || options.sql_tls == SqlTls::default(),
        "--tls-cert, --tls-key and --tls-ca apply to MySQL clients and require --sql-port"
    );
    ensure!(
        options.sql_port.is_some() || options.frontend == FrontendOptions::default(),
        "--socket, --log-dir, --dashboard-host and --advertise-address require --sql-port"
    );
    options.caches.apply_limit()?;
    let (log, telemetry) = (options.log.clone(), options.telemetry.clone());
    tidewater_daemon::serve_with(&log, &telemetry, |compute, stop| async move {
        let address = match options.addr {
            Some(address) => address,
            None => SocketAddr::new(
                own_address(&options.pd).await.context("cannot choose an address; set --addr")?,
                0,
            )
            .to_string(),
        };
        let (host, _) = address.rsplit_once(':').with_context(|| format!("{address} has no port"))?;
        let security = Security::from(options.tls);
        let mut store = options.caches.store_settings();
        store.server.status_addr = options.status_addr.unwrap_or_else(|| format!("{host}:0"));
        store.server.addr.clone_from(&address);
        store.server.advertise_addr = options.advertise_addr.unwrap_or_default();
        store.server.labels.extend(options.labels);
        store.storage.data_dir.clone_from(&options.data);
        store.storage.reserve_space = options.reserve_space;
        store.pd.endpoints.clone_from(&options.pd);
        store.security = security.clone();
        let sql = options.sql_port.map(|port| {
            let place = SqlPlace {
                host: host.to_owned(),
                port,
                status_port: 0,
                status_host: None,
                max_connections: 4096,
                tls: options.sql_tls,
                mysql_defaults: false,
                secure_file_priv: String::new(),
                server_version: options.server_version,
                frontend: options.frontend.with_data_directory(Some(options.data)),
            };
            sql_settings(place, &options.pd, &security)
        });
        if let Some((sql, frontend)) = &sql {
            frontend.check(sql).await?;
        }
        let mut parts = Parts::new(stop);
        parts.add("store", |stop| tidewater_store_server::serve(store, compute.clone(), stop).boxed());
        if let Some((sql, frontend)) = sql {
            parts.add("SQL node", |stop| {
                tidewater_sql_server::serve_with(sql, frontend, compute, stop).boxed()
            });
        }
        parts.run().await
    })
}

/// Runs a server that others can join, on the folder of a one-binary server or a new one.
pub async fn serve(
    options: ClusterOptions,
    data: &Path,
    reserve_space: tidewater_daemon::Size,
    caches: CacheOptions,
    sql: SqlPlace,
    compute: Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let host = sql.host.clone();
    let ip = host.parse::<IpAddr>().ok();
    if ip.is_some_and(|address| address.is_unspecified()) {
        bail!("--cluster requires an address that other machines can reach, not {host}; specify --host");
    }
    ensure!(
        options.replicas > 1,
        "--cluster requires --replicas of at least 2, so that the data survives the failure of a store. For \
         an unreplicated cluster, use `tidewater playground --replicas 1`, or tidewater-pd and \
         tidewater-store"
    );
    let security = Security::from(options.tls);
    let pd_address = format!("{host}:{}", options.pd_port);
    let mut pd = PdSettings {
        data_dir: data.join("pd"),
        client_urls: format!("http://{pd_address}"),
        security: security.clone(),
        ..PdSettings::default()
    };
    pd.replication.max_replicas = options.replicas;
    let mut store = caches.store_settings();
    store.server.addr = format!("{host}:{}", options.store_port);
    store.server.status_addr = format!("{host}:0");
    store.server.labels.extend(options.labels);
    store.storage.reserve_space = reserve_space;
    data.clone_into(&mut store.storage.data_dir);
    store.pd.endpoints = vec![pd_address.clone()];
    store.security = security.clone();
    let (sql, frontend) = sql_settings(sql, &store.pd.endpoints, &security);
    // The parts start concurrently, and none may write before it is known that the others can start.
    verify_files(data)?;
    security.acceptor_config()?;
    for address in [&pd_address, &store.server.addr] {
        RpcServer::bind(address, security.clone()).await?;
    }
    frontend.check(&sql).await?;
    announce(format!("Others join with:  tidewater join --pd {pd_address}"));
    if ip.is_some_and(|address| address.is_loopback()) || host == "localhost" {
        announce(
            "  from this machine only: for other machines, start this server with --host and an address \
             that they can reach",
        );
    }
    // In the order in which they are stopped, from the last to the first.
    let mut parts = Parts::new(stop);
    parts.add("placement driver", |stop| tidewater_pd_server::serve(pd, stop).boxed());
    parts.add("store", |stop| tidewater_store_server::serve(store, compute.clone(), stop).boxed());
    parts.add("SQL node", |stop| tidewater_sql_server::serve_with(sql, frontend, compute, stop).boxed());
    parts.run().await
}

fn verify_files(data: &Path) -> anyhow::Result<()> {
    let _locked =
        tidewater::DataDirectory::verify(data).map_err(|error| crate::recovery::refusal(&error, data))?;
    let refusal = || format!("cannot open the Raft logs in {}; the data was not modified", data.display());
    if RocksDevice::exists(data.join("raft")) {
        RocksDevice::verify(data.join("raft")).with_context(refusal)?;
    }
    FileDevice::verify(data.join("pd/raft")).with_context(refusal)?;
    Ok(())
}

/// Converts the options into a SQL node's settings.
pub fn sql_settings(place: SqlPlace, pd: &[String], security: &Security) -> (SqlSettings, FrontendOptions) {
    let mut settings = SqlSettings {
        host: place.host,
        port: place.port,
        path: pd.join(","),
        max_server_connections: place.max_connections,
        mysql_defaults: place.mysql_defaults,
        secure_file_priv: place.secure_file_priv,
        server_version: place.server_version.unwrap_or_default(),
        ..SqlSettings::default()
    };
    settings.status.status_port = place.status_port;
    settings.status.status_host = place.status_host.unwrap_or_default();
    let tls = &mut settings.security;
    (tls.ssl_cert, tls.ssl_key) = place.tls.tls_cert.zip(place.tls.tls_key).unwrap_or_default();
    tls.ssl_ca = place.tls.tls_ca.unwrap_or_default();
    tls.cluster_ssl_ca.clone_from(&security.ca_path);
    tls.cluster_ssl_cert.clone_from(&security.cert_path);
    tls.cluster_ssl_key.clone_from(&security.key_path);
    (settings, place.frontend)
}

/// Parts of a cluster in this process. If one of them ends, all do.
struct Parts {
    stop: CancellationToken,
    running: Vec<(&'static str, CancellationToken, tokio::task::JoinHandle<anyhow::Result<()>>)>,
}

impl Parts {
    fn new(stop: CancellationToken) -> Self {
        Self { stop, running: Vec::new() }
    }

    fn add(
        &mut self,
        name: &'static str,
        start: impl FnOnce(CancellationToken) -> BoxFuture<'static, anyhow::Result<()>>,
    ) {
        let own = CancellationToken::new();
        let (part, all) = (start(own.clone()), self.stop.clone());
        let task = tokio::spawn(async move {
            // However it ends: a part that panics must not leave the others behind.
            let _all = all.drop_guard();
            part.await
        });
        self.running.push((name, own, task));
    }

    /// Runs until all are to stop; the last one that was added stops first.
    async fn run(self) -> anyhow::Result<()> {
        self.stop.cancelled().await;
        let mut outcome = Ok(());
        for (name, stop, task) in self.running.into_iter().rev() {
            stop.cancel();
            let ended = task.await.context("a server component panicked").and_then(|ended| ended);
            outcome = outcome.and(ended.with_context(|| format!("the {name}")));
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_part_that_panics_takes_the_others_along() {
        async fn steady(stop: CancellationToken) -> anyhow::Result<()> {
            stop.cancelled().await;
            Ok(())
        }
        let mut parts = Parts::new(CancellationToken::new());
        parts.add("steady part", |stop| steady(stop).boxed());
        parts.add("other", |_| async { panic!("on purpose") }.boxed());
        let error = format!("{:#}", parts.run().await.unwrap_err());
        assert!(error.starts_with("the other: a server component panicked"), "{error}");
    }

    #[tokio::test]
    async fn the_own_address_is_that_of_the_way_to_the_placement_driver() {
        let found = own_address(&["no host at all".to_owned(), "http://127.0.0.1:2379".to_owned()]).await;
        assert_eq!(found.unwrap(), IpAddr::from([127, 0, 0, 1]));
        assert!(own_address(&["nowhere".to_owned()]).await.unwrap_err().to_string().contains("nowhere"));
    }
}
