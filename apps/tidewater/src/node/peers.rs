//! The options with which nodes form a cluster from a shared secret.

use std::net::Ipv6Addr;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use clap::Args;
use tidewater_cluster::internal::{Discovery, Peers};

use super::options::read_secret;

const PEER_PORT: u16 = 2380;
const SECRET_VARIABLE: &str = "TIDEWATER_CLUSTER_SECRET";

/// How a node finds its peers.
#[derive(Args)]
pub struct PeerOptions {
    /// Form a cluster of these nodes without tokens. Give all of them the same list, which includes their --host, and
    /// the same secret. The first founds the cluster once all others report that they have none.
    #[arg(long, value_name = "HOST[:PORT],...", value_delimiter = ',')]
    pub peers: Vec<String>,
    /// Port on which a node answers its peers. The default, also within --peers, is 2380.
    #[arg(long, value_name = "PORT")]
    peer_port: Option<u16>,
    /// File with the secret of --peers: at least 32 random characters. The default is $TIDEWATER_CLUSTER_SECRET.
    #[arg(long, value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,
}

impl PeerOptions {
    /// Refuses the options that would have no effect.
    pub fn check(&self) -> anyhow::Result<()> {
        ensure!(
            !self.peers.is_empty() || (self.peer_port.is_none() && self.cluster_secret_file.is_none()),
            "--peer-port and --cluster-secret-file require --peers"
        );
        Ok(())
    }

    /// The peers of the node at `host`, if it has any.
    pub(super) fn peers(&self, host: Option<&str>) -> anyhow::Result<Option<Peers>> {
        self.check()?;
        if self.peers.is_empty() {
            return Ok(None);
        }
        let secret = match &self.cluster_secret_file {
            Some(file) => read_secret(file)?,
            None => std::env::var(SECRET_VARIABLE)
                .ok()
                .with_context(|| format!("--peers requires --cluster-secret-file or {SECRET_VARIABLE}"))?,
        };
        let own = with_port(host.context("--peers requires --host")?, self.peer_port.unwrap_or(PEER_PORT));
        let addresses = self.peers.iter().map(|peer| with_port(peer, PEER_PORT)).collect();
        Ok(Some(Peers::new(addresses, own, secret.trim())?))
    }

    /// Waits as a node without a cluster would, and returns whether it would found one.
    pub async fn would_found(&self, host: &str) -> anyhow::Result<bool> {
        let peers = self.peers(Some(host))?.context("--peers is required")?;
        let listener = peers.listen().await?;
        Ok(peers.discover(&listener).await == Discovery::NewCluster)
    }
}

fn with_port(host: &str, port: u16) -> String {
    if host.parse::<Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else if host.ends_with(']') || !host.contains(':') {
        format!("{host}:{port}")
    } else {
        host.to_owned()
    }
}
