//! A port that is reserved at startup, and accepts connections only once its server is ready.

use std::io;
use std::net::SocketAddr;

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

const BACKLOG: i32 = 1024;

/// A bound TCP socket that does not listen yet: no other program can take the port, and clients are refused at once
/// instead of waiting in the kernel's queue.
#[derive(Debug)]
pub struct ReservedPort {
    socket: Socket,
    address: SocketAddr,
}

impl ReservedPort {
    /// Reserves the first usable address that `host:port` resolves to. Port 0 selects a free port.
    pub async fn reserve(address: &str) -> io::Result<Self> {
        let mut result = Err(io::Error::new(io::ErrorKind::InvalidInput, "the name has no address"));
        for address in tokio::net::lookup_host(address).await? {
            result = Self::bind(address);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // Sockets with SO_REUSEADDR can share a port until one of them listens. It is therefore set only if needed:
        // after a restart, while connections of the previous process are in TIME_WAIT.
        match socket.bind(&address.into()) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                socket.set_reuse_address(true)?;
                socket.bind(&address.into())?;
            }
            bound => bound?,
        }
        let address = socket.local_addr()?.as_socket().unwrap_or(address);
        Ok(Self { socket, address })
    }

    /// The reserved address.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Starts to accept connections. Must be called within a Tokio runtime.
    pub fn listen(self) -> io::Result<TcpListener> {
        self.open()?;
        self.socket.set_nonblocking(true)?;
        TcpListener::from_std(self.socket.into())
    }

    /// Lets the kernel queue connections. This needs no runtime, and may be repeated.
    pub(crate) fn open(&self) -> io::Result<()> {
        // Connections inherit the option, without which they would block the port for a minute after a stop.
        self.socket.set_reuse_address(true)?;
        self.socket.listen(BACKLOG)
    }
}
