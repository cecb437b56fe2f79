//! The parts of a cluster in one process: `tidewater serve --cluster` and `tidewater join`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use tidewater::DataDirectory;
use tidewater_daemon::internal::{Component, EncryptionOptions, expect_components};
use tidewater_daemon::{TelemetryOptions, announce};
use tidewater_pd_server::Settings as PdSettings;
use tidewater_pd_server::internal::serve_member;
use tidewater_raft::{FileDevice, RocksDevice};
use tidewater_rpc::internal::{ClusterTlsOptions, ReservedPort, recall_pd_endpoints};
use tidewater_rpc::{ChannelOptions, Security};
use tidewater_sql_server::internal::{SqlPorts, serve_node};
use tidewater_sql_server::{FrontendOptions, Settings as SqlSettings, own_address, parse_server_version};
use tidewater_store_server::internal::{StorePorts, serve_on};
use tidewater_store_server::parse_label;
use tidewater_types::internal::Shortcuts;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::caches::CacheOptions;
use crate::parts::Parts;
use crate::process::Process;
use crate::serve::Options;
use crate::tls::SqlTls;

/// The default ports, which are those of PD and TiKV.
pub const PD_PORT: u16 = 2379;
pub const STORE_PORT: u16 = 20160;

/// Where the parts of the first process of a cluster listen for others.
#[derive(Args)]
pub struct ClusterOptions {
    /// Let stores join with `tidewater join`, and replicate the data to them. Needed at every later start. Unlike
    /// --new-cluster, it adds no PD members and issues no certificates.
    #[arg(long, conflicts_with = "in_memory")]
    pub cluster: bool,
    /// Port for the placement driver in a cluster. The default is 2379.
    #[arg(long)]
    pub pd_port: Option<u16>,
    /// Port for the store in a cluster. The default is 20160.
    #[arg(long)]
    pub store_port: Option<u16>,
    /// Copies of each region, as soon as there are enough stores; 2 at least.
    #[arg(long, default_value_t = 3, requires = "cluster")]
    pub replicas: usize,
    /// Where this server's store is, as `zone=a,host=b`; see `tidewater join --help`.
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = parse_label)]
    pub labels: Vec<(String, String)>,
    #[command(flatten)]
    pub tls: ClusterTlsOptions,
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
    /// Port for the status and metrics of that SQL node. The default is a free one.
    #[arg(long, requires = "sql_port")]
    sql_status_port: Option<u16>,
    /// The folder that its statements may read files from and write them to; see `tidewater serve --help`.
    #[arg(long, value_name = "FOLDER", requires = "sql_port")]
    secure_file_priv: Option<String>,
    /// The version that these clients are told; see `tidewater serve --help`.
    #[arg(long, value_name = "VERSION", value_parser = parse_server_version, requires = "sql_port")]
    server_version: Option<String>,
    #[command(flatten)]
    sql_tls: SqlTls,
    #[command(flatten)]
    tls: ClusterTlsOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
    /// What to log, such as `info` or `tidewater_kv=debug,info`.
    #[arg(long, default_value = "warn", env = "TIDEWATER_LOG")]
    log: String,
    #[command(flatten)]
    frontend: FrontendOptions,
    #[command(flatten)]
    telemetry: TelemetryOptions,
}

/// Settings of a server's SQL node.
#[derive(Clone)]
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
    match options.sql_port {
        Some(_) => expect_components(&[Component::Store, Component::Sql]),
        None => expect_components(&[Component::Store]),
    }
    options.caches.apply_limit()?;
    let (log, telemetry) = (options.log.clone(), options.telemetry.clone());
    tidewater_kv::internal::release_ballast_if_needed(&options.data);
    let _unlocked = options.encryption.unlock(&options.data)?;
    tidewater_daemon::serve_with(&log, &telemetry, |compute, stop| async move {
        let mut security = Security::default();
        options.tls.apply(&mut security)?;
        let channels = ChannelOptions { security: security.clone(), ..ChannelOptions::default() };
        let pd = recall_pd_endpoints(&options.data, &options.pd, &channels).await;
        let address = match options.addr {
            Some(address) => address,
            None => {
                SocketAddr::new(own_address(&pd).await.context("cannot choose an address; set --addr")?, 0)
                    .to_string()
            }
        };
        let (host, _) = address.rsplit_once(':').with_context(|| format!("{address} has no port"))?;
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
                status_port: options.sql_status_port.unwrap_or(0),
                status_host: None,
                max_connections: 4096,
                tls: options.sql_tls,
                mysql_defaults: false,
                secure_file_priv: options.secure_file_priv.unwrap_or_default(),
                server_version: options.server_version,
                frontend: options.frontend.with_data_directory(Some(options.data)),
            };
            sql_settings(place, &pd, &security)
        });
        let mut ports = None;
        if let Some((sql, frontend)) = &sql {
            frontend.check_files(sql).await?;
            ports = Some(SqlPorts::reserve(sql).await?);
        }
        let mut parts = Parts::new(stop.clone());
        let process = Process::new(Shortcuts::ALL);
        let local_store = if sql.is_some() { process.store(&stop) } else { Default::default() };
        let (startup, store_ports) = (process.sql(&local_store, &store), StorePorts::reserve(&store).await?);
        parts.add("store", |stop| serve_on(store, store_ports, local_store, compute.clone(), stop));
        if let Some((sql, frontend)) = sql {
            parts.add("SQL node", |stop| serve_node(sql, frontend, ports, startup, compute, stop));
        }
        parts.run().await
    })
}

/// Runs a server that others can join, on the folder of a one-binary server or a new one.
pub async fn serve(options: Options, compute: Handle, stop: CancellationToken) -> anyhow::Result<()> {
    let (sql, process) = (options.sql_place(), Process::new(options.shortcuts()));
    let Options { cluster: options, data, reserve_space, caches, root_password, .. } = options;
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
    let mut security = Security::default();
    options.tls.apply(&mut security)?;
    let pd_address = format!("{host}:{}", options.pd_port.unwrap_or(PD_PORT));
    let mut pd = PdSettings {
        data_dir: data.join("pd"),
        client_urls: format!("http://{pd_address}"),
        security: security.clone(),
        ..PdSettings::default()
    };
    pd.replication.max_replicas = options.replicas;
    let mut store = caches.store_settings();
    store.server.addr = format!("{host}:{}", options.store_port.unwrap_or(STORE_PORT));
    store.server.status_addr = format!("{host}:0");
    store.server.labels.extend(options.labels);
    store.storage.reserve_space = reserve_space;
    store.storage.data_dir.clone_from(&data);
    store.pd.endpoints = vec![pd_address.clone()];
    store.security = security.clone();
    let (sql, frontend) = sql_settings(sql, &store.pd.endpoints, &security);
    // The parts start concurrently, and none may write before it is known that the others can start.
    verify_files(&data)?;
    security.acceptor_config()?;
    frontend.check_files(&sql).await?;
    let pd_port =
        ReservedPort::reserve(&pd_address).await.with_context(|| format!("cannot listen on {pd_address}"))?;
    let (store_ports, sql_ports) = (StorePorts::reserve(&store).await?, SqlPorts::reserve(&sql).await?);
    announce(format!("Others join with:  tidewater join --pd {pd_address}"));
    if ip.is_some_and(|address| address.is_loopback()) || host == "localhost" {
        announce(
            "  from this machine only: for other machines, start this server with --host and an address \
             that they can reach",
        );
    }
    if !security.is_enabled() {
        announce(format!(
            "  WARNING:  anyone who can reach {pd_address} or {} can read and change all data without a login. Use \
             --cacert, --cert and --cert-key, or --new-cluster instead of --cluster.",
            store.server.addr
        ));
    }
    // In the order in which they are stopped, from the last to the first.
    let local_store = process.store(&stop);
    let mut parts = Parts::new(stop);
    let mut startup = process.sql(&local_store, &store);
    startup.root_password = root_password;
    parts.add("placement driver", |stop| serve_member(pd, Some(pd_port), None, process.colocated(), stop));
    parts.add("store", |stop| serve_on(store, store_ports, local_store, compute.clone(), stop));
    parts.add("SQL node", |stop| serve_node(sql, frontend, Some(sql_ports), startup, compute, stop));
    parts.run().await
}

/// Checks the files of a server that has both a store and a placement driver, without changing them.
pub fn verify_files(data: &Path) -> anyhow::Result<DataDirectory> {
    let locked = DataDirectory::verify(data).map_err(|error| crate::recovery::refusal(&error, data))?;
    let refusal = || format!("cannot open the Raft logs in {}; the data was not modified", data.display());
    if RocksDevice::exists(data.join("raft")) {
        RocksDevice::verify(data.join("raft")).with_context(refusal)?;
    }
    FileDevice::verify(data.join("pd/raft")).with_context(refusal)?;
    Ok(locked)
}

/// Converts the options into a SQL node's settings.
pub fn sql_settings(place: SqlPlace, pd: &[String], security: &Security) -> (SqlSettings, FrontendOptions) {
    let mut settings = SqlSettings {
        host: place.host,
        port: place.port,
        path: pd.join(","),
        max_server_connections: place.max_connections,
        // Tables that share a region commit in one phase. Regions still split by size and load.
        split_table: false,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_own_address_is_that_of_the_way_to_the_placement_driver() {
        let found = own_address(&["no host at all".to_owned(), "http://127.0.0.1:2379".to_owned()]).await;
        assert_eq!(found.unwrap(), IpAddr::from([127, 0, 0, 1]));
        assert!(own_address(&["nowhere".to_owned()]).await.unwrap_err().to_string().contains("nowhere"));
    }
}
