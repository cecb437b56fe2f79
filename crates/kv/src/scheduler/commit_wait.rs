//! Lets a read wait for a commit that is being written, instead of reporting its in-memory lock.
//!
//! The client would need a timestamp and three more requests to wait for the same latch. The wait is only an
//! optimization: the read checks all locks afterwards.

use tidewater_codec::TimeStamp;
use tidewater_proto::coprocessor::KeyRange;
use tokio::time::{Duration, timeout};

use super::Scheduler;
use crate::error::CommandError;
use crate::mvcc::{DataKey, PassableLocks};

const WAIT_MAX: Duration = Duration::from_millis(50);
/// Further ranges of a request are not worth checking twice.
const RANGES_MAX: usize = 4;

impl Scheduler {
    pub(crate) async fn await_commit_of(&self, key: &[u8], read_ts: u64) {
        let (locks, none) = (&self.concurrency, PassableLocks::default());
        if let Err(error) = locks.check_key(&DataKey::from_raw(key), TimeStamp::new(read_ts), &none) {
            Box::pin(self.await_writer(error)).await;
        }
    }

    pub(crate) async fn await_commits_in(&self, ranges: &[KeyRange], read_ts: u64) {
        let (read_ts, none) = (TimeStamp::new(read_ts), PassableLocks::default());
        for KeyRange { start, end } in ranges.iter().take(RANGES_MAX) {
            if self.concurrency.check_range(start, end, read_ts, &none).is_err() {
                let _ = Box::pin(timeout(WAIT_MAX, self.await_writers_in(start, end, read_ts))).await;
            }
        }
    }

    /// Waits for all writes in a range that can commit at or before `read_ts`. The caller applies a timeout.
    pub(crate) async fn await_writers_in(&self, start: &[u8], end: &[u8], read_ts: TimeStamp) {
        // Later writers commit after the read, so one pass is enough.
        self.concurrency.note_read(read_ts);
        let (mut from, none) = (start.to_vec(), PassableLocks::default());
        while let Err(CommandError::Locked { key, .. }) =
            self.concurrency.check_range(&from, end, read_ts, &none)
        {
            drop(self.latches.acquire(std::iter::once(DataKey::from_raw(key.as_bytes()).as_bytes())).await);
            from = [key.as_bytes(), &[0]].concat();
        }
    }

    async fn await_writer(&self, error: CommandError) {
        // The lock of an async commit outlasts its latch.
        if let CommandError::Locked { key, lock } = error
            && lock.async_commit_secondaries.is_none()
        {
            let key = DataKey::from_raw(key.as_bytes());
            let _ = timeout(WAIT_MAX, self.latches.acquire(std::iter::once(key.as_bytes()))).await;
        }
    }
}
