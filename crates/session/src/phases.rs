//! Runs the connections that are ready on a thread through the same phase of their commands, one after another.
//!
//! ```text
//! receive │ plan │ execute │ commit │ send │ wait
//! ```
//!
//! A short statement spends most of its time fetching code. The code of a whole write, with that of the kernel and
//! often the client, exceeds the processor's second-level cache. That of one phase does not.
//!
//! Tokio queues a task on the worker that wakes it, but reports the length of that queue only with
//! `--cfg tokio_unstable`, which the users of a crate do not set. Each thread therefore counts the connections that it
//! has woken and that have not run since.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use tidewater_types::internal::{Shortcut, Shortcuts};

thread_local! {
    /// Each waiting connection holds a clone, so that any thread can take it out of the count.
    static QUEUE: Arc<()> = Arc::new(());
}

/// Runs a connection, and counts it while it waits for its turn. It must be the whole of a spawned task, whose waker
/// never changes. No phase ends for a connection that is not counted.
pub async fn counted(shortcuts: Shortcuts, mut connection: Pin<&mut impl Future<Output = ()>>) {
    if !shortcuts.has(Shortcut::Phases) {
        return connection.await;
    }
    let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let registration = Registration(Arc::new(CountingWaker { task, state: Mutex::new(State::Idle) }));
    let waker = Waker::from(registration.0.clone());
    poll_fn(|_| {
        *registration.0.state.lock() = State::Idle;
        connection.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

/// Moves the task to the end of its thread's queue if other connections are in it.
pub async fn end_phase() {
    let mut must_yield = QUEUE.with(|queue| Arc::strong_count(queue) > 1);
    // `yield_now` would also poll for I/O, which costs a system call and lets the batch grow.
    poll_fn(|cx| {
        if !std::mem::take(&mut must_yield) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

struct CountingWaker {
    task: Waker,
    state: Mutex<State>,
}

enum State {
    Idle,
    Queued { _queue: Arc<()> },
    Closed,
}

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // A thread that is exiting has no queue.
        let _ = QUEUE.try_with(|queue| {
            let mut state = self.state.lock();
            if matches!(*state, State::Idle) {
                *state = State::Queued { _queue: queue.clone() };
            }
        });
        self.task.wake_by_ref();
    }
}

/// Keeps a waker that outlives its connection from being counted forever.
struct Registration(Arc<CountingWaker>);

impl Drop for Registration {
    fn drop(&mut self) {
        *self.0.state.lock() = State::Closed;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;

    fn is_alone() -> bool {
        end_phase().now_or_never().is_some()
    }

    /// What three connections do when their commands arrive together.
    async fn events(shortcuts: Shortcuts) -> Vec<&'static str> {
        let (events, seen) = mpsc::channel();
        let commands = Arc::new(tokio::sync::Barrier::new(3));
        let connections = [(); 3].map(|()| {
            let (events, commands) = (events.clone(), commands.clone());
            let connection = async move {
                commands.wait().await;
                events.send("run").unwrap();
                end_phase().await;
                events.send("send").unwrap();
            };
            tokio::spawn(async move { counted(shortcuts, pin!(connection)).await })
        });
        futures::future::try_join_all(connections).await.unwrap();
        assert!(is_alone());
        Vec::from_iter(seen.try_iter())
    }

    #[tokio::test]
    async fn ready_commands_run_before_the_first_response() {
        assert_eq!(events(Shortcuts::ALL).await, ["run", "run", "run", "send", "send", "send"]);
        assert_eq!(events(Shortcuts::ALL.without(Shortcut::Phases)).await, ["run", "send"].repeat(3));
    }

    #[test]
    fn a_connection_counts_only_between_a_wake_and_its_next_poll() {
        let waker = Mutex::new(None);
        let connection = pin!(poll_fn(|cx| {
            *waker.lock() = Some(cx.waker().clone());
            Poll::Pending
        }));
        let mut task = Box::pin(counted(Shortcuts::ALL, connection));
        assert!(task.as_mut().now_or_never().is_none() && is_alone());
        let waker = waker.lock().take().unwrap();
        waker.wake_by_ref();
        assert!(!is_alone());
        std::thread::scope(|scope| {
            scope.spawn(|| assert!(is_alone() && task.as_mut().now_or_never().is_none()));
        });
        assert!(is_alone(), "another thread has stolen it");
        waker.wake_by_ref();
        drop(task);
        waker.wake_by_ref();
        assert!(is_alone());
    }
}
