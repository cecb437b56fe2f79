//! The background tasks of a node.

use parking_lot::Mutex;
use tokio::task::AbortHandle;

/// Aborts its tasks when dropped. They hold their components weakly, so that dropping an idle node closes its engine.
#[derive(Default)]
pub(crate) struct Tasks(Mutex<Vec<AbortHandle>>);

impl Tasks {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.lock().push(tokio::spawn(task).abort_handle());
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.get_mut().iter().for_each(AbortHandle::abort);
    }
}
