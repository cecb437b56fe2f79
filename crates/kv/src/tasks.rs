//! The background tasks of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::task::AbortHandle;

/// Aborts its tasks when dropped. They hold their components weakly, so that dropping an idle node closes its engine.
#[derive(Default)]
pub(crate) struct Tasks {
    running: Mutex<Vec<AbortHandle>>,
    has_panicked: Arc<AtomicBool>,
}

impl Tasks {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        let has_panicked = self.has_panicked.clone();
        let watched = std::panic::AssertUnwindSafe(task).catch_unwind().map(move |outcome| {
            if let Err(panic) = outcome {
                has_panicked.store(true, Ordering::Relaxed);
                std::panic::resume_unwind(panic);
            }
        });
        self.running.lock().push(tokio::spawn(watched).abort_handle());
    }

    /// Nothing restarts a task, so the node stays incomplete.
    pub(crate) fn has_panicked(&self) -> bool {
        self.has_panicked.load(Ordering::Relaxed)
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.running.get_mut().iter().for_each(AbortHandle::abort);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_recorded_but_a_normal_end_is_not() {
        let tasks = Tasks::default();
        let finish = async || {
            while !tasks.running.lock().iter().all(AbortHandle::is_finished) {
                tokio::task::yield_now().await;
            }
        };
        tasks.spawn(async {});
        finish().await;
        assert!(!tasks.has_panicked());
        tasks.spawn(async { panic!("on purpose") });
        finish().await;
        assert!(tasks.has_panicked());
    }
}
