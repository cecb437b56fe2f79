//! Cancels statements with `KILL QUERY` instead of dropping their futures, so that they roll back and are recorded.

use std::sync::Arc;
use std::time::Duration;

use tidewater_executor::TimeSliced;
use tidewater_session::{Process, on_growing_stack};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// A session forgets a kill that arrives before its statement begins, so the kill is repeated.
const KILL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `work` to completion, interrupting the statements of `process` once `cancel` is cancelled.
pub(crate) async fn cancellable<T>(
    process: Arc<Process>,
    cancel: CancellationToken,
    work: impl Future<Output = T> + Send,
) -> T {
    // A separate task, because a CPU-bound statement does not yield.
    let killer = AbortOnDropHandle::new(tokio::spawn(async move {
        cancel.cancelled().await;
        while !process.is_connection_killed() {
            process.kill_query();
            tokio::time::sleep(KILL_INTERVAL).await;
        }
    }));
    // Time slicing lets that task and other connections continue on another thread.
    let result = TimeSliced::new(on_growing_stack(Box::pin(work))).await;
    // Waiting keeps a late kill from hitting the session's next statement.
    killer.abort();
    let _ = killer.await;
    result
}
