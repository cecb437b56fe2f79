//! The lock by which processes share ports. `xtask` compiles this file too, so it uses only `std`.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;

/// Below the ephemeral range, in which any socket could get the port while its server is down.
const PORTS: Range<u16> = 21_000..32_768;

/// Locks the first address of 127.0.0.1 that is not locked and `is_free`, until this process ends.
pub(super) fn lock_address(is_free: impl Fn(SocketAddr) -> bool) -> Option<SocketAddr> {
    PORTS.into_iter().find_map(|port| {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        // The UDP port of the same number serves as the lock.
        let lock = UdpSocket::bind(address).ok().filter(|_| is_free(address))?;
        std::mem::forget(lock);
        Some(address)
    })
}
