//! The host and ports of a node.

use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context, ensure};
use tidewater_cluster::internal::{NodeDirectory, Profile, token_addresses};
use tidewater_daemon::internal::RememberedOptions;
use tidewater_rpc::internal::ReservedPort;
use tidewater_sql_server::internal::SqlPorts;
use tidewater_sql_server::own_address;
use tidewater_store_server::internal::StorePorts;

use crate::cluster::{PD_PORT, STORE_PORT};
use crate::serve::{LOCAL_HOST, Options};

const STORE_STATUS_PORT: u16 = 20180;

/// A node's ports, which refuse connections until their parts serve them.
pub struct Ports {
    pub sql: SqlPorts,
    pub pd: ReservedPort,
    pub store: StorePorts,
}

/// Where a node listens.
pub struct Addresses {
    /// A name, an IPv4 address, or an IPv6 address in brackets.
    pub host: String,
    pub sql: u16,
    pub status: u16,
    pub pd: u16,
    pub store: u16,
    pub store_status: u16,
    pub is_loopback: bool,
    /// The host was derived from the route to the cluster, and is derived again at the next start.
    is_host_derived: bool,
    status_host: String,
}

impl Addresses {
    pub async fn reserve(options: &Options, token: Option<&str>) -> anyhow::Result<(Self, Ports)> {
        let is_first = options.node.new_cluster && !super::is_enrolled(&options.data);
        let given = options.host.clone().or_else(|| is_first.then(|| LOCAL_HOST.to_owned()));
        let is_host_derived = given.is_none();
        let host = match given {
            Some(host) => host,
            None => derive_host(options, token).await?.to_string(),
        };
        let host = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
        let status_host = options.status_host.clone().unwrap_or_else(|| host.clone());
        let store = options.cluster.store_port.unwrap_or(STORE_PORT);
        let store_status = if store == STORE_PORT { STORE_STATUS_PORT } else { 0 };
        let sql_host = options.node.sql_host.as_ref().unwrap_or(&host);
        let sql = reserve("--port", sql_host, options.port).await?;
        let pd = reserve("--pd-port", &host, options.cluster.pd_port.unwrap_or(PD_PORT)).await?;
        let ip = pd.local_addr().ip();
        ensure!(
            !ip.is_unspecified(),
            "a node needs an address at which the others reach it, not {host}; specify it with --host"
        );
        let status = reserve("--status-port", &status_host, options.status_port).await?;
        let store = reserve("--store-port", &host, store).await?;
        let store_status = options.node.store_status_port.unwrap_or(store_status);
        let store_status = reserve("--store-status-port", &host, store_status).await?;
        let addresses = Self {
            status_host: if status.local_addr().ip().is_unspecified() { host.clone() } else { status_host },
            host,
            sql: sql.local_addr().port(),
            status: status.local_addr().port(),
            pd: pd.local_addr().port(),
            store: store.local_addr().port(),
            store_status: store_status.local_addr().port(),
            is_loopback: ip.is_loopback(),
            is_host_derived,
        };
        Ok((
            addresses,
            Ports { sql: SqlPorts::new(sql, status), pd, store: StorePorts::new(store, store_status) },
        ))
    }

    pub fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.host)
    }

    pub fn profile(&self, zone: String) -> Profile {
        let status = format!("{}:{}", self.status_host, self.status);
        Profile::new(self.at(self.pd), self.at(self.store), self.at(self.sql), status, zone)
    }

    /// Other nodes look for this one where it was, so the ports that the system chose are remembered too.
    pub fn remember(&self, remembered: &mut RememberedOptions) {
        if !self.is_host_derived {
            remembered.set("host", &self.host);
        }
        let ports = [self.sql, self.status, self.pd, self.store];
        for (name, port) in ["port", "status-port", "pd-port", "store-port"].into_iter().zip(ports) {
            remembered.set(name, &port.to_string());
        }
    }
}

async fn reserve(option: &str, host: &str, port: u16) -> anyhow::Result<ReservedPort> {
    let address = format!("{host}:{port}");
    let reserved = ReservedPort::reserve(&address).await;
    reserved.with_context(|| format!("cannot listen on {address} (--host, {option})"))
}

async fn derive_host(options: &Options, token: Option<&str>) -> anyhow::Result<IpAddr> {
    let mut peers = options.node.pd.clone();
    peers.extend(match token {
        Some(token) => token_addresses(token)?,
        None => NodeDirectory::open(&options.data)?.pd_endpoints(),
    });
    own_address(&peers).await.context("cannot choose an address; specify --host")
}
