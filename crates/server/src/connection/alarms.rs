//! What ends a connection that is waiting for a command: KILL, shutdown and `wait_timeout`.
//!
//! Hot path: the subscriptions last as long as the connection. Renewing them for each command would take locks that all
//! connections share.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use tidewater_session::Process;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alarm {
    Killed,
    Stopping,
    Idle,
}

pub(super) struct Alarms {
    process: Arc<Process>,
    stopping: CancellationToken,
    /// A future is polled again only after it was woken.
    pending: FuturesUnordered<BoxFuture<'static, Alarm>>,
    /// When the pending timer expires. Commands do not move it, so it may be early.
    timer: Option<Instant>,
    is_stopping: bool,
}

impl Alarms {
    pub(super) fn new(process: Arc<Process>, stopping: CancellationToken) -> Self {
        Self { process, stopping, pending: FuturesUnordered::new(), timer: None, is_stopping: false }
    }

    /// Completes when the connection must end. Cancel safe.
    pub(super) async fn next(&mut self, timeout: Duration, in_transaction: bool) -> Alarm {
        let deadline = Instant::now() + timeout;
        loop {
            // A stopping server lets open transactions finish; it kills those that take too long.
            if self.is_stopping && !in_transaction {
                return Alarm::Stopping;
            }
            if self.timer.is_none_or(|timer| timer > deadline) {
                self.subscribe(deadline);
            }
            match self.pending.next().await {
                Some(Alarm::Killed) => return Alarm::Killed,
                Some(Alarm::Stopping) => self.is_stopping = true,
                Some(Alarm::Idle) if self.timer == Some(deadline) => return Alarm::Idle,
                Some(Alarm::Idle) | None => self.timer = None,
            }
        }
    }

    fn subscribe(&mut self, deadline: Instant) {
        let process = Arc::clone(&self.process);
        self.pending = FuturesUnordered::from_iter([
            async move { process.connection_killed().await }.map(|()| Alarm::Killed).boxed(),
            self.stopping.clone().cancelled_owned().map(|()| Alarm::Stopping).boxed(),
            tokio::time::sleep_until(deadline).map(|()| Alarm::Idle).boxed(),
        ]);
        self.timer = Some(deadline);
    }
}
