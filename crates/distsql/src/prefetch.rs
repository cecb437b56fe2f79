//! Work that goes on while nobody asks for its result.
//!
//! A request under way may be what others wait for: it fetches timestamps for the whole node, or stands in line for a
//! latch. It must not stop there because its reader's client stopped to read. So it is a task, which ends with its
//! handle.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt;
use tidewater_executor::ExecError;
use tidewater_meter::inherit;
use tokio::task::JoinHandle;

/// A piece of work under way. Dropping it stops the work.
pub(crate) enum Prefetch<T> {
    /// It was over at once.
    Done(Option<Result<T, ExecError>>),
    Task(JoinHandle<Result<T, ExecError>>),
}

impl<T: Send + 'static> Prefetch<T> {
    /// Begins work that somebody waits for: it gets its first push here, and needs no task if that was enough.
    pub(crate) fn awaited(work: impl Future<Output = Result<T, ExecError>> + Send + 'static) -> Self {
        let mut work = Box::pin(work);
        match (&mut work).now_or_never() {
            Some(done) => Self::Done(Some(done)),
            None => Self::Task(tokio::spawn(inherit(work))),
        }
    }

    /// Begins work that goes on beside other work.
    pub(crate) fn beside(work: impl Future<Output = Result<T, ExecError>> + Send + 'static) -> Self {
        Self::Task(tokio::spawn(inherit(work)))
    }
}

impl<T: Unpin> Future for Prefetch<T> {
    type Output = Result<T, ExecError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Done(done) => Poll::Ready(done.take().expect("a result is taken once")),
            Self::Task(task) => task.poll_unpin(cx).map(|joined| match joined {
                Ok(result) => result,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime stops.
                Err(_) => Err(ExecError::Killed),
            }),
        }
    }
}

impl<T> Drop for Prefetch<T> {
    fn drop(&mut self) {
        if let Self::Task(task) = self {
            task.abort();
        }
    }
}
