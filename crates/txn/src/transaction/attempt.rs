//! What lock requests do for the current attempt of a statement.
//!
//! A statement reads, and then locks what it has read. If it had to wait, the holder may have changed other rows that
//! it has read without locks. A store does not report a wait that ended in a grant, so a statement that needs to know
//! asks for each lock without waiting first.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;

use super::Transaction;
use super::lock::{LockOptions, LockWait, Locked, Mode};
use crate::TxnError;

/// A statement that has kept more locks after conflicts is a large one, which needs them to finish.
const SHED_KEYS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Attempt {
    is_repeated: bool,
    pub(super) waits: WaitWatch,
}

/// Records whether a lock request was blocked. It is `None` if waits are not tracked.
#[derive(Clone, Default)]
pub(super) struct WaitWatch(Option<Arc<AtomicBool>>);

impl WaitWatch {
    /// Whether the next request must not wait.
    pub(super) fn is_armed(&self) -> bool {
        self.0.as_ref().is_some_and(|has_waited| !has_waited.load(Relaxed))
    }

    pub(super) fn note_wait(&self) {
        self.0.iter().for_each(|has_waited| has_waited.store(true, Relaxed));
    }
}

impl Transaction {
    /// Begins an attempt of a statement, which is the first if `tries` is zero.
    pub(crate) fn begin_attempt(&mut self, tries: u32) {
        self.attempt = Attempt { is_repeated: tries > 0, waits: WaitWatch::default() };
        if tries == 0 && !self.retained.is_empty() {
            self.retained.clear();
        }
    }

    pub(crate) fn watch_waits(&mut self) {
        self.attempt.waits = WaitWatch(Some(Arc::default()));
    }

    /// Ends [`Self::watch_waits`], and returns whether there was one.
    pub(crate) fn take_wait(&mut self) -> bool {
        self.attempt.waits.0.take().is_some_and(|has_waited| has_waited.load(Relaxed))
    }

    /// Whether the attempt holds a few keys that only an earlier one has asked for.
    pub(super) fn has_keys_to_shed(&self, options: &LockOptions) -> bool {
        self.attempt.is_repeated
            && (1..=SHED_KEYS_MAX).contains(&self.retained.len())
            && matches!(options.wait, LockWait::Default | LockWait::For(_))
    }

    /// Locks keys, and releases those of earlier attempts before it waits. The statement has chosen other rows this
    /// time, and to hold both could deadlock transactions that each need only one.
    pub(super) async fn lock_or_shed(
        &mut self,
        keys: Vec<Bytes>,
        options: &LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        let at_once = LockOptions { wait: LockWait::NoWait, ..options.clone() };
        match self.lock_fresh(keys.clone(), &at_once, mode).await {
            Err(TxnError::LockNotAvailable { .. }) => {}
            result => return result,
        }
        let unused = self.retained.iter().filter(|key| self.is_unwritten(key)).cloned().collect();
        self.release_keys(unused).await;
        self.lock_fresh(keys, options, mode).await
    }
}
