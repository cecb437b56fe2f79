//! Ports for servers whose address must be known before they start, or must survive a restart.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;

use tokio::net::TcpSocket;

/// Below the ephemeral range, from which the kernel could give the port to any socket while its server is down.
const PORTS: Range<u16> = 21_000..32_768;

/// Returns a free TCP port of 127.0.0.1 that no other caller, in any process, receives until this process ends.
pub fn reserve_port() -> u16 {
    PORTS.into_iter().find(|port| reserve((Ipv4Addr::LOCALHOST, *port).into()).is_ok()).expect("a free port")
}

fn reserve(address: SocketAddr) -> io::Result<()> {
    // The UDP port of the same number serves as a lock between processes.
    let lock = UdpSocket::bind(address)?;
    // The probe does not listen, so a copy inherited by a concurrently forked child cannot block the server.
    let probe = TcpSocket::new_v4()?;
    probe.set_reuseaddr(true)?;
    probe.bind(address)?;
    std::mem::forget(lock);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::reserve_port;

    #[test]
    fn a_port_is_usable_and_handed_out_once() {
        let port = reserve_port();
        assert_ne!(reserve_port(), port);
        std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    }
}
