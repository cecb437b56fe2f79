//! Whether a member takes part in its group, for status reports.

use std::{sync::atomic::Ordering, time::Duration};

use futures::FutureExt;
use openraft::{async_runtime::watch::WatchReceiver, errors::Fatal};

use crate::group::Group;

impl Group {
    /// Returns why the member has stopped, unless it is running or was told to stop.
    #[doc(hidden)]
    pub fn failure(&self) -> Option<String> {
        let mut metrics = self.raft.metrics();
        let state = metrics.borrow_and_update().running_state.clone();
        match state {
            Err(Fatal::Stopped) => None,
            Err(error) => Some(error.to_string()),
            Ok(()) => {
                // A panic records no state, but closes the channel.
                let changed = tokio::task::unconstrained(metrics.changed()).now_or_never();
                matches!(changed, Some(Err(_))).then(|| "its task has panicked".to_owned())
            }
        }
    }

    /// Whether a leader has contacted this member since it was started and within `span`, or has put it to sleep.
    #[doc(hidden)]
    pub fn hears_leader(&self, span: Duration) -> bool {
        self.is_asleep() || (self.led_ms.load(Ordering::Relaxed) > 0 && !self.is_unled_for(span))
    }
}
