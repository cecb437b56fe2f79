//! Stopping a running statement from outside.

use std::sync::Arc;

use tidewater_executor::{ExecError, KillFlag};
use tokio::sync::Notify;

/// Ends the running statement of a connection, whether it computes or waits. Clones share their state.
#[derive(Clone, Default)]
pub struct Interrupt {
    flag: KillFlag,
    raised: Arc<Notify>,
}

impl Interrupt {
    /// Creates the interrupt of a connection, whose id appears in error messages.
    pub fn new(connection: u64) -> Self {
        Self { flag: KillFlag::of_connection(connection), raised: Arc::default() }
    }

    /// Returns the flag that operators poll.
    #[inline]
    pub fn flag(&self) -> &KillFlag {
        &self.flag
    }

    /// Stops the statement for a reason such as [`KillFlag::time_out`].
    pub fn raise(&self, reason: fn(&KillFlag)) {
        reason(&self.flag);
        self.raised.notify_waiters();
    }

    /// Fails with the reason if the statement must stop.
    #[inline]
    pub fn check(&self) -> Result<(), ExecError> {
        self.flag.check()
    }

    /// Runs `work` unless the statement is stopped first. The work must be safe to drop at any point.
    pub async fn interruptible<T>(&self, work: impl Future<Output = T>) -> Result<T, ExecError> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.query_killed() => Err(self.check().err().unwrap_or(ExecError::Killed)),
        }
    }

    /// Completes when the statement must stop.
    pub async fn query_killed(&self) {
        loop {
            let mut notified = std::pin::pin!(self.raised.notified());
            // Subscribing before the check ensures that no KILL is missed.
            notified.as_mut().enable();
            if self.check().is_err() {
                return;
            }
            notified.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::error::from_exec;

    #[test]
    fn a_wait_ends_with_the_reason_of_the_interrupt() {
        let interrupt = Interrupt::new(7);
        let mut wait = Box::pin(interrupt.interruptible(std::future::pending::<()>()));
        assert!((&mut wait).now_or_never().is_none());
        interrupt.clone().raise(KillFlag::time_out);
        assert_eq!(from_exec(wait.now_or_never().unwrap().unwrap_err()).code, 3024);
    }

    #[test]
    fn finished_work_takes_precedence() {
        let interrupt = Interrupt::new(7);
        interrupt.raise(KillFlag::kill_query);
        assert_eq!(interrupt.interruptible(async { 1 }).now_or_never().unwrap().unwrap(), 1);
    }
}
