//! Whether a client is still there, while its connection's task computes and reads nothing.

use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tidewater_session::Process;

/// The event of a peer that has closed its end. macOS reports this as a hangup.
#[cfg(target_os = "linux")]
const PEER_CLOSED: PollFlags = PollFlags::RDHUP;
#[cfg(not(target_os = "linux"))]
const PEER_CLOSED: PollFlags = PollFlags::HUP;

/// A second handle of a connection's socket, which is asked from outside of the connection's task. It closes with the
/// connection: as long as it is open the client would wait for an end.
pub struct Presence(Option<Arc<OwnedFd>>);

impl Presence {
    /// Of this socket's other end. Without a handle to spare, a client that leaves is noticed later.
    pub fn of(socket: &impl AsFd) -> Self {
        Self(socket.as_fd().try_clone_to_owned().ok().map(Arc::new))
    }

    /// Has the session's statements end with the client.
    pub fn tell(&self, process: &Process) {
        let Some(socket) = self.0.as_ref().map(Arc::downgrade) else { return };
        process.watch_client(move || socket.upgrade().is_some_and(|socket| is_open(&socket)));
    }
}

fn is_open(socket: &OwnedFd) -> bool {
    let mut watched = [PollFd::new(socket, PEER_CLOSED)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    match poll(&mut watched, Some(&at_once)) {
        Ok(_) => !watched[0].revents().intersects(PEER_CLOSED | PollFlags::HUP | PollFlags::ERR),
        Err(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn a_client_that_leaves_unread_bytes_behind_is_gone() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("connected");
        let (served, _) = listener.accept().await.expect("accepted");
        let presence = Presence::of(&served).0.expect("a handle");
        tokio::io::AsyncWriteExt::write_all(&mut client, b"more").await.expect("written");
        assert!(is_open(&presence));
        drop(client);
        served.readable().await.expect("something came");
        while is_open(&presence) {
            tokio::task::yield_now().await;
        }
    }
}
