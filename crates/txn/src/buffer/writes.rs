//! A snapshot of writes, read in key order.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::Write;
use crate::TxnError;

/// Writes in key order, each key once. Later changes of the buffer do not show. It ends after an error.
#[derive(Debug)]
pub struct Writes {
    memory: Arc<[(Bytes, Write)]>,
    next: usize,
}

impl Writes {
    pub(crate) fn new(memory: Vec<(Bytes, Write)>) -> Self {
        Self { memory: memory.into(), next: 0 }
    }

    /// A new cursor over the part of the same snapshot that lies in a range, wherever this one stands.
    #[must_use]
    pub fn within(&self, range: &Range<Key>) -> Self {
        Self::new(self.memory.iter().filter(|(key, _)| contains(range, key)).cloned().collect())
    }

    /// The same snapshot without a range.
    pub(crate) fn without(&self, range: &Range<Key>) -> Self {
        Self::new(self.memory.iter().filter(|(key, _)| !contains(range, key)).cloned().collect())
    }
}

impl Iterator for Writes {
    type Item = Result<(Bytes, Write), TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        let pair = self.memory.get(self.next)?.clone();
        self.next += 1;
        Some(Ok(pair))
    }
}

fn contains(range: &Range<Key>, key: &[u8]) -> bool {
    range.start.as_bytes() <= key && (range.end.is_empty() || key < range.end.as_bytes())
}
