//! The PROXY protocol, versions 1 and 2, with which a load balancer passes on the address of its client.
//!
//! A trusted address must send a header. If it were optional, the clients of a misconfigured proxy would get the
//! accounts of the proxy's host, or could send a header themselves.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use proxy_header::{ParseConfig, ProxyHeader};
use tidewater_types::{ErrorCode, SqlError};

use crate::connection::Peer;
use crate::error::ConnectionError;
use crate::packet::PacketStream;

/// The addresses of trusted proxies, parsed from a list such as `10.0.0.0/8,::1`. `*` means all addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyNetworks(Vec<IpNet>);

/// An invalid entry of [`ProxyNetworks`].
#[derive(Debug, thiserror::Error)]
#[error("'{0}' is not an IP address, a network such as 10.0.0.0/8, or *")]
pub struct InvalidNetwork(String);

impl ProxyNetworks {
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

impl FromStr for ProxyNetworks {
    type Err = InvalidNetwork;

    fn from_str(list: &str) -> Result<Self, InvalidNetwork> {
        let mut networks = Vec::new();
        for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            if entry == "*" {
                networks.extend([IpNet::V4(Default::default()), IpNet::V6(Default::default())]);
            } else {
                let address = entry.parse::<IpAddr>().map(|address| IpNet::from(address.to_canonical()));
                networks
                    .push(address.or_else(|_| entry.parse()).map_err(|_| InvalidNetwork(entry.to_owned()))?);
            }
        }
        Ok(Self(networks))
    }
}

impl fmt::Display for ProxyNetworks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(IpNet::to_string)).join(","))
    }
}

/// Replaces a proxy with the client that its header names. A health check names none.
///
/// The format limits a header to 107 bytes in version 1, and to 64 KiB in version 2.
pub(crate) async fn read_header(stream: &mut PacketStream, peer: &mut Peer) -> Result<(), ConnectionError> {
    let mut wanted = 1;
    loop {
        let bytes = stream.peek(wanted).await?;
        match ProxyHeader::parse(bytes, ParseConfig::default()) {
            Ok((header, len)) => {
                if let Some(addresses) = header.proxied_address() {
                    *peer = Peer::tcp(addresses.source);
                }
                peer.is_proxy = false;
                stream.skip(len);
                return Ok(());
            }
            Err(proxy_header::Error::BufferTooShort) => wanted = bytes.len() + 1,
            Err(_) => return Err(missing_header(peer)),
        }
    }
}

pub(crate) fn missing_header(peer: &Peer) -> ConnectionError {
    let message =
        format!("Host '{}' is in proxy_protocol_networks and must send a valid PROXY header", peer.host);
    ConnectionError::Refused(SqlError::new(ErrorCode::HostNotPrivileged, message))
}

/// Fails if a header arrives instead of the handshake response, whose fourth byte is always 1.
pub(crate) async fn refuse_header(stream: &mut PacketStream, peer: &Peer) -> Result<(), ConnectionError> {
    if !matches!(&stream.peek(4).await?[..4], b"PROX" | b"\r\n\r\n") {
        return Ok(());
    }
    // The client behind the proxy expects a reply to its handshake response.
    stream.skip_sequence_number();
    let message = format!("PROXY header is not accepted from host '{}'", peer.host);
    Err(ConnectionError::Refused(SqlError::new(ErrorCode::HostNotPrivileged, message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_match_addresses_of_both_families() {
        for (list, address, expected) in [
            ("10.0.0.0/8, ::1", "10.2.3.4", true),
            ("10.0.0.0/8, ::1", "::ffff:10.2.3.4", true),
            ("10.0.0.0/8, ::1", "::1", true),
            ("10.0.0.0/8, ::1", "127.0.0.1", false),
            ("*", "2001:db8::1", true),
            ("", "127.0.0.1", false),
        ] {
            let networks: ProxyNetworks = list.parse().unwrap();
            assert_eq!(networks.contains(address.parse().unwrap()), expected, "{address} in {list}");
        }
        assert!("10.0.0.0/33".parse::<ProxyNetworks>().is_err() && "proxy".parse::<ProxyNetworks>().is_err());
    }
}
