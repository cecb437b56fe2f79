//! The host part of an account name: an address, an IPv4 network or a LIKE pattern.

use std::cmp::Reverse;
use std::net::Ipv4Addr;

/// Whether a host admits a client. `localhost` means the loopback addresses.
pub(crate) fn matches(host: &str, client: &str) -> bool {
    if host == "%" || host.is_empty() {
        return true;
    }
    if host.eq_ignore_ascii_case("localhost") {
        return matches!(client, "127.0.0.1" | "::1" | "localhost" | "");
    }
    match Network::parse(host) {
        Some(network) => client.parse::<Ipv4Addr>().is_ok_and(|client| network.contains(client)),
        None => crate::like(client, host),
    }
}

/// MySQL's order: addresses, CIDR networks, netmasks, patterns, the empty host. Longer prefixes come first.
pub(crate) fn specificity(host: &str) -> (u8, Reverse<usize>) {
    match (Network::parse(host), host.find(['%', '_'])) {
        (Some(network), _) => {
            (if network.is_cidr { 1 } else { 2 }, Reverse(network.mask.count_ones() as usize))
        }
        _ if host == "%" => (4, Reverse(0)),
        _ if host.is_empty() => (5, Reverse(0)),
        (None, Some(wildcard)) => (3, Reverse(wildcard)),
        (None, None) => (0, Reverse(0)),
    }
}

/// Whether a host is written as a network but contains no address, such as `10.0.0.1/8`.
pub(crate) fn is_invalid_network(host: &str) -> bool {
    host.contains('/') && Network::parse(host).is_none_or(|network| !network.contains(network.address))
}

struct Network {
    address: Ipv4Addr,
    mask: u32,
    is_cidr: bool,
}

impl Network {
    fn parse(host: &str) -> Option<Self> {
        let (address, mask) = host.split_once('/')?;
        let (mask, is_cidr) = match mask.parse::<u32>() {
            Ok(bits @ 1..=32) => (u32::MAX << (32 - bits), true),
            _ => (mask.parse::<Ipv4Addr>().ok()?.to_bits(), false),
        };
        (mask != 0).then_some(Self { address: address.parse().ok()?, mask, is_cidr })
    }

    fn contains(&self, address: Ipv4Addr) -> bool {
        address.to_bits() & self.mask == self.address.to_bits()
    }
}
