//! Refuses clients outside the networks of `ip_allow_list_networks`, such as `10.0.0.0/8, ::1`.

use std::net::IpAddr;

use tidewater_plugin_sdk::{Connection, ConnectionEvent, Plugin, Result, Variables, export_plugin};

#[derive(Default)]
struct AllowList {
    networks: Vec<Network>,
}

impl Plugin for AllowList {
    fn configure(&mut self, variables: &Variables) -> Result {
        let entries = variables.get("networks")?.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let parse = |entry| Network::parse(entry).ok_or_else(|| format!("invalid network '{entry}'").into());
        self.networks = entries.map(parse).collect::<Result<_>>()?;
        Ok(())
    }

    fn on_connection(&mut self, _: ConnectionEvent, connection: &Connection) -> Result {
        // The Unix socket stays open, so that an administrator can correct the list.
        if connection.transport() == "socket" {
            return Ok(());
        }
        let address = connection.host().parse::<IpAddr>()?.to_canonical();
        if self.networks.iter().any(|network| network.contains(address)) {
            return Ok(());
        }
        Err(format!("{address} is not in the allow list").into())
    }
}

export_plugin!(AllowList);

struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Network {
    fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/').unzip();
        let address: IpAddr = address.unwrap_or(text).parse().ok()?;
        let bits = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = prefix.map_or(Ok(bits), str::parse).ok()?;
        (prefix_bits <= bits).then_some(Self { address, prefix_bits })
    }

    fn contains(&self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}
