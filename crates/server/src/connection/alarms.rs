//! What ends a connection that is waiting for a command: KILL, shutdown and `wait_timeout`.
//!
//! Hot path: the subscriptions last as long as the connection. Renewing them for each command would take locks that all
//! connections share.

use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, Shared};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alarm {
    Killed,
    Stopping,
    Idle,
}

pub(super) struct Alarms {
    killed: Shared<BoxFuture<'static, ()>>,
    stopping: CancellationToken,
    /// A future is polled again only after it was woken.
    pending: FuturesUnordered<BoxFuture<'static, Alarm>>,
    /// When the pending timer expires. Commands do not move it, so it may be early.
    timer: Option<Instant>,
    is_stopping: bool,
}

impl Alarms {
    pub(super) fn new(killed: BoxFuture<'static, ()>, stopping: CancellationToken) -> Self {
        Self {
            killed: killed.shared(),
            stopping,
            pending: FuturesUnordered::new(),
            timer: None,
            is_stopping: false,
        }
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
        self.pending = FuturesUnordered::from_iter([
            self.killed.clone().map(|()| Alarm::Killed).boxed(),
            self.stopping.clone().cancelled_owned().map(|()| Alarm::Stopping).boxed(),
            tokio::time::sleep_until(deadline).map(|()| Alarm::Idle).boxed(),
        ]);
        self.timer = Some(deadline);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn the_current_timeout_counts_from_the_last_command() {
        for last in [2 * SECOND, 10 * SECOND, 60 * SECOND] {
            let mut alarms = Alarms::new(std::future::pending().boxed(), CancellationToken::new());
            for _ in 0..5 {
                timeout(7 * SECOND, alarms.next(10 * SECOND, false)).await.unwrap_err();
            }
            let started = Instant::now();
            assert_eq!((alarms.next(last, false).await, started.elapsed()), (Alarm::Idle, last));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_waits_for_a_transaction_but_kill_does_not() {
        let (killed, stopping) = (CancellationToken::new(), CancellationToken::new());
        let mut alarms = Alarms::new(killed.clone().cancelled_owned().boxed(), stopping.clone());
        stopping.cancel();
        timeout(SECOND, alarms.next(10 * SECOND, true)).await.unwrap_err();
        assert_eq!(alarms.next(10 * SECOND, false).await, Alarm::Stopping);
        killed.cancel();
        assert_eq!(alarms.next(10 * SECOND, true).await, Alarm::Killed);
    }
}
