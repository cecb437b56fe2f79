//! Waits whose outcome does not depend on the speed of the machine.

use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::Instant;

/// Only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Bounds a loop that polls for a condition.
pub fn attempts() -> impl Iterator<Item = ()> {
    let deadline = Instant::now() + TIMEOUT;
    std::iter::from_fn(move || (Instant::now() < deadline).then_some(()))
}

/// Runs `work` with the clock of a single-threaded runtime stopped, and fails if it needs a timer to expire.
pub async fn with_stopped_clock<T>(work: impl Future<Output = T>) -> T {
    tokio::time::pause();
    // A paused clock does not advance while a blocking task runs.
    let (_running, finished) = std::sync::mpsc::channel::<()>();
    let output = tokio::select! {
        _ = tokio::task::spawn_blocking(move || finished.recv_timeout(TIMEOUT)) => panic!("it waits for a timer"),
        output = work => output,
    };
    tokio::time::resume();
    output
}

/// Ends a runtime as a crash would. On return, its tasks no longer use their ports or storage.
pub fn crash(runtime: Runtime) {
    std::thread::spawn(move || runtime.shutdown_timeout(TIMEOUT)).join().unwrap();
}
