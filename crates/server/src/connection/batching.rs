//! Runs the commands that are ready on a thread before it sends their responses.
//!
//! A short statement spends most of its time fetching code. Sending a response runs the kernel's network code, and
//! often the client, which displace that code from the processor's caches. Consecutive statements share most of it.

use std::task::Poll;

/// Moves the task to the end of its thread's queue, unless that is empty.
pub(super) async fn yield_to_ready_tasks() {
    let mut must_yield = has_ready_tasks();
    // `yield_now` would also poll for I/O, which costs a system call and lets the batch grow.
    std::future::poll_fn(|cx| {
        if !std::mem::take(&mut must_yield) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(tokio_unstable)]
fn has_ready_tasks() -> bool {
    use tokio::runtime::{Handle, worker_index};
    worker_index().is_some_and(|worker| Handle::current().metrics().worker_local_queue_depth(worker) > 0)
}

/// The stable interface of tokio does not report the length of a queue.
#[cfg(not(tokio_unstable))]
fn has_ready_tasks() -> bool {
    false
}

#[cfg(all(test, tokio_unstable))]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn ready_commands_run_before_the_first_response() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (events, seen) = mpsc::channel();
        runtime.spawn(async move {
            events
                .send(if yield_to_ready_tasks().now_or_never().is_some() { "alone" } else { "yielded" })
                .unwrap();
            for events in std::iter::repeat_n(events, 3) {
                tokio::spawn(async move {
                    events.send("run").unwrap();
                    yield_to_ready_tasks().await;
                    events.send("send").unwrap();
                });
            }
        });
        assert_eq!(Vec::from_iter(seen), ["alone", "run", "run", "run", "send", "send", "send"]);
    }
}
