//! Items that only Tidewater's programs use. They are not part of the stable API.

use std::path::Path;
use std::time::Duration;

pub use crate::packets::{ColumnDescription, describe_column};
use crate::{Server, ServerError, ServerOptions, SocketFile};

/// Sets how long statements and transactions may continue after the server has been told to stop.
pub fn set_drain_timeout(server: &mut Server, timeout: Duration) {
    server.drain_timeout = timeout;
}

/// Creates a server without a TCP port, on a Unix socket that only the user of this process can connect to.
pub async fn bind_private_socket(path: &Path, options: ServerOptions) -> Result<Server, ServerError> {
    let socket = SocketFile::bind_with_mode(path, 0o600).await?;
    Ok(Server::without_port(options, None)?.with_socket(socket))
}
