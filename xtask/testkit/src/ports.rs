//! Ports for servers whose address must be known before they start, or must survive a restart.

mod lock;

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpSocket;

/// Returns a free TCP port of 127.0.0.1 that no other caller, in any process, receives until this process ends.
pub fn reserve_port() -> u16 {
    lock::lock_address(|address| probe(address).is_ok()).expect("a free port").port()
}

/// Does not listen, so a copy inherited by a concurrently forked child cannot block the server.
fn probe(address: SocketAddr) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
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
