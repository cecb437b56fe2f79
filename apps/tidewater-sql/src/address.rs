//! The address under which other processes find this one.

use std::net::IpAddr;

use anyhow::{Context, bail};
use tokio::net::UdpSocket;

/// The address that this machine has on its way to the placement driver. Nothing is sent.
pub async fn own_address(pd: &[String]) -> anyhow::Result<IpAddr> {
    let mut failure = None;
    for endpoint in pd {
        let host =
            endpoint.trim_start_matches("http://").trim_start_matches("https://").trim_end_matches('/');
        for any in ["0.0.0.0:0", "[::]:0"] {
            let Ok(socket) = UdpSocket::bind(any).await else { continue };
            match socket.connect(host).await {
                Ok(()) => return Ok(socket.local_addr()?.ip()),
                Err(error) => failure = failure.or(Some((host, error))),
            }
        }
    }
    match failure {
        Some((host, error)) => Err(error).with_context(|| format!("no route to {host}")),
        None => bail!("--pd has no address"),
    }
}
