//! Writes that are held up on their way, so that they arrive at the worst moment: after a change of leaders.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use tidewater_proto::StoreRequest;
use tokio::sync::watch;

use crate::range_lock;

/// Keeps prewrites to some regions from arriving for as long as somebody wants.
#[derive(Default)]
pub(crate) struct Gate {
    closed: watch::Sender<BTreeSet<u64>>,
    waiting: AtomicUsize,
}

impl Gate {
    pub(crate) fn close(&self, region_id: u64) {
        self.closed.send_modify(|closed| {
            closed.insert(region_id);
        });
    }

    pub(crate) fn open(&self, region_id: u64) {
        self.closed.send_modify(|closed| {
            closed.remove(&region_id);
        });
    }

    /// How many prewrites are held up.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Passes at once, but for what is to be held up.
    pub(crate) async fn pass(&self, request: &StoreRequest) {
        let Some(region_id) = range_lock::prewrite_region(request) else { return };
        if !self.closed.borrow().contains(&region_id) {
            return;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        // The sender is ours, and so lives as long as this.
        let _ = self.closed.subscribe().wait_for(|closed| !closed.contains(&region_id)).await;
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
