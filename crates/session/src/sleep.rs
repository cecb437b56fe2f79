//! How SLEEP() waits in a real process.

use std::time::{Duration, Instant};

use tidewater_expr::Sleeper;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Blocks the thread for a slice, after telling the runtime to go on without it where that can be told.
#[derive(Debug, Clone, Copy)]
pub struct ThreadSleeper;

impl Sleeper for ThreadSleeper {
    fn sleep(&self, slice: Duration) {
        let many_threads =
            Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        if many_threads { tokio::task::block_in_place(|| block(slice)) } else { block(slice) }
    }
}

#[expect(clippy::disallowed_methods, reason = "a simulation injects another sleeper")]
fn block(slice: Duration) {
    let started = Instant::now();
    // Parking ends early if the thread has been unparked for another reason.
    while let Some(remaining) = slice.checked_sub(started.elapsed()) {
        std::thread::park_timeout(remaining);
    }
}
