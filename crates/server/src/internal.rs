//! Items that only Tidewater's programs use. They are not part of the stable API.

use std::time::Duration;

use crate::Server;

/// Sets how long statements and transactions may continue after the server has been told to stop.
pub fn set_drain_timeout(server: &mut Server, timeout: Duration) {
    server.drain_timeout = timeout;
}
