//! Tells a service manager when the process is ready and when it stops, as `sd_notify(3)` describes.

use std::ffi::OsString;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A manager that does not read its socket must not block the server.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// A part of a server process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Component {
    /// A member of the placement driver.
    PlacementDriver,
    /// A store that serves other processes.
    Store,
    /// The listeners for MySQL clients.
    Sql,
}

struct Readiness {
    socket: OsString,
    starting: Vec<Component>,
}

/// Empty without a service manager, and in a program that only embeds a component.
static READINESS: Mutex<Option<Readiness>> = Mutex::new(None);

/// Declares the components that must all [report](report_ready) before the process counts as ready.
pub fn expect_components(components: &[Component]) {
    let socket = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty());
    *READINESS.lock().unwrap_or_else(PoisonError::into_inner) =
        socket.map(|socket| Readiness { socket, starting: components.to_vec() });
}

/// Records that a component has finished its recovery and serves requests.
pub fn report_ready(component: Component) {
    if let Some(readiness) = &mut *READINESS.lock().unwrap_or_else(PoisonError::into_inner) {
        readiness.ready(component);
    }
}

/// Reports the shutdown. A component that finishes its start afterward is not reported.
pub(crate) fn report_stopping() {
    if let Some(readiness) = READINESS.lock().unwrap_or_else(PoisonError::into_inner).take() {
        readiness.send("STOPPING=1");
    }
}

impl Readiness {
    fn ready(&mut self, component: Component) {
        if self.starting == [component] {
            self.send("READY=1");
        }
        self.starting.retain(|other| *other != component);
    }

    fn send(&self, message: &str) {
        let sent = UnixDatagram::unbound().and_then(|sender| {
            sender.set_write_timeout(Some(SEND_TIMEOUT))?;
            sender.send_to_addr(message.as_bytes(), &self.address()?)
        });
        if let Err(error) = sent {
            tracing::warn!(%error, socket = ?self.socket, "cannot send {message} to the service manager");
        }
    }

    fn address(&self) -> io::Result<SocketAddr> {
        #[cfg(target_os = "linux")]
        if let Some(name) = self.socket.as_encoded_bytes().strip_prefix(b"@") {
            use std::os::linux::net::SocketAddrExt;
            return SocketAddr::from_abstract_name(name);
        }
        SocketAddr::from_pathname(&self.socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_is_sent_once_after_the_last_expected_component() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify").display().to_string();
        let abstract_name = cfg!(target_os = "linux").then(|| format!("@{path}"));
        for socket in [path].into_iter().chain(abstract_name) {
            let starting = vec![Component::Store, Component::Sql];
            let mut readiness = Readiness { socket: socket.into(), starting };
            let manager = UnixDatagram::bind_addr(&readiness.address().unwrap()).unwrap();
            manager.set_nonblocking(true).unwrap();
            for (component, expected) in [
                (Component::Sql, ""),
                (Component::Sql, ""),
                (Component::PlacementDriver, ""),
                (Component::Store, "READY=1"),
                (Component::Store, ""),
            ] {
                readiness.ready(component);
                let mut message = [0; 16];
                let length = manager.recv(&mut message).unwrap_or(0);
                assert_eq!(&message[..length], expected.as_bytes(), "{component:?}");
            }
        }
    }
}
