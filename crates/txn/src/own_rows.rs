//! Rows that one session has for itself: those of its temporary tables.
//!
//! They lie in the buffer of the session's transaction, where they are written, read, staged and taken back as all
//! others, and stay there: they are neither locked nor sent. Between transactions the buffer waits here. A transaction
//! takes it when it begins and gives it back when it is dropped, with its changes if it committed, so a commit copies
//! nothing. What it wrote for all others leaves the buffer then, and so does what lasts no longer than a transaction.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_codec::Key;

use crate::buffer::{BufferView, Stage, WriteBuffer, WrittenValues};

/// See the module documentation.
#[derive(Debug)]
pub struct OwnRows {
    keys: Range<Key>,
    lasting: Range<Key>,
    rows: Mutex<WriteBuffer>,
}

impl OwnRows {
    /// No rows yet. All of `keys` are the session's own; those of `lasting` outlive a transaction.
    pub fn new(keys: Range<Key>, lasting: Range<Key>) -> Arc<Self> {
        Arc::new(Self { keys, lasting, rows: Mutex::default() })
    }

    /// The values between two transactions.
    pub fn values(&self) -> Arc<WrittenValues> {
        self.rows.lock().values()
    }

    /// The same, to be searched by secondary keys as well.
    pub fn view(&self) -> BufferView {
        self.rows.lock().view()
    }

    /// Whether something is written there, between two transactions.
    pub fn has_any(&self, range: &Range<Key>) -> bool {
        self.rows.lock().has_writes(range)
    }

    /// Removes keys for good, between two transactions.
    pub fn forget(&self, range: &Range<Key>) {
        self.rows.lock().forget(range);
    }

    fn contains(&self, key: &[u8]) -> bool {
        key >= self.keys.start.as_bytes() && key < self.keys.end.as_bytes()
    }
}

/// A session's rows while a transaction has them.
#[derive(Debug)]
pub(crate) struct Borrowed {
    home: Arc<OwnRows>,
    /// Where they were when the transaction began; `None`: there were none.
    start: Option<Stage>,
    /// Their size then.
    pub(crate) bytes: usize,
    /// Whether changes are to be kept.
    pub(crate) committed: bool,
}

impl Borrowed {
    pub(crate) fn new(home: Arc<OwnRows>, buffer: &mut WriteBuffer) -> Self {
        let mut rows = home.rows.lock();
        let start = (!rows.is_empty()).then(|| {
            if let Some(spill) = buffer.spill() {
                rows.enable_spill(spill);
            }
            std::mem::swap(buffer, &mut rows);
            buffer.stage()
        });
        drop(rows);
        Self { home, start, bytes: buffer.bytes(), committed: false }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.home.contains(key)
    }

    pub(crate) fn keys(&self) -> &Range<Key> {
        &self.home.keys
    }

    pub(crate) fn give_back(self, buffer: &mut WriteBuffer) {
        let is_kept = self.committed && buffer.may_overlap(&self.home.lasting);
        // No stored row lies beneath them, and a table that serves as a queue would collect them without end.
        let deleted = if is_kept { buffer.erasable_deletions(&self.home.lasting) } else { Vec::new() };
        match self.start {
            Some(start) if self.committed => buffer.release(start),
            Some(start) => buffer.rollback_to(start),
            None if is_kept => {}
            None => return,
        }
        buffer.keep_only(&self.home.lasting);
        deleted.into_iter().for_each(|key| buffer.erase(key));
        *self.home.rows.lock() = std::mem::take(buffer);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::Locking;

    #[test]
    fn a_commit_leaves_no_trace_of_deleted_rows_and_a_rollback_restores_them() {
        let keys = Key::new([1_u8])..Key::new([2_u8]);
        let home = OwnRows::new(keys.clone(), keys);
        let key = |number: u8| Bytes::from(vec![1, number]);
        let replace = |old: u8, new: u8, committed: bool| {
            let mut buffer = WriteBuffer::new();
            let mut rows = Borrowed::new(Arc::clone(&home), &mut buffer);
            buffer.delete(key(old), Locking::default());
            buffer.put(key(new), Bytes::new(), Locking::default());
            rows.committed = committed;
            rows.give_back(&mut buffer);
            home.values().keys().cloned().collect::<Vec<_>>()
        };
        for number in 0..10 {
            assert_eq!(replace(number, number + 1, true), [key(number + 1)]);
        }
        assert_eq!(replace(10, 11, false), [key(10)]);
    }
}
