//! How many keys and ranges a statement has noted and not yet locked.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tidewater_txn::Transaction;
use tidewater_txn::internal::spill;
use tokio::sync::Notify;

const PAGE_KEYS_MAX: usize = 16 << 10;

pub(super) struct Backlog {
    count: AtomicUsize,
    page_keys: usize,
    filled: Notify,
}

impl Default for Backlog {
    fn default() -> Self {
        Self { count: AtomicUsize::new(0), page_keys: usize::MAX, filled: Notify::new() }
    }
}

impl Backlog {
    pub(super) fn of(txn: &Transaction) -> Self {
        let keys = spill(txn).map(|spill| spill.batch_keys(PAGE_KEYS_MAX));
        Self { page_keys: keys.unwrap_or(usize::MAX), ..Self::default() }
    }

    pub(super) fn add(&self, count: usize) {
        if self.count.fetch_add(count, Relaxed) + count >= self.page_keys {
            self.filled.notify_one();
        }
    }

    pub(super) fn clear(&self) {
        self.count.store(0, Relaxed);
    }

    pub(super) fn is_full(&self) -> bool {
        self.count.load(Relaxed) >= self.page_keys
    }

    pub(super) async fn filled(&self) {
        while !self.is_full() {
            self.filled.notified().await;
        }
    }
}
