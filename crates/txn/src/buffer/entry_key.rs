//! The key of a write in memory.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::Bytes;

use crate::key_head::KeyHead;

/// A key that sorts like its bytes.
#[derive(Debug, Clone)]
pub(super) struct EntryKey {
    head: KeyHead,
    pub(super) bytes: Bytes,
}

impl From<Bytes> for EntryKey {
    fn from(bytes: Bytes) -> Self {
        Self { head: KeyHead::of(&bytes), bytes }
    }
}

impl Borrow<[u8]> for EntryKey {
    fn borrow(&self) -> &[u8] {
        &self.bytes
    }
}

impl Ord for EntryKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.head.order(&other.head).then_with(|| self.bytes.cmp(&other.bytes))
    }
}

impl PartialOrd for EntryKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for EntryKey {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for EntryKey {}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_sort_like_their_bytes(prefix in vec(any::<u8>(), 0..40), ends in vec(vec(0..3_u8, 0..12), 2)) {
            let [one, other] = [0, 1].map(|at| Bytes::from([&prefix[..], &ends[at]].concat()));
            prop_assert_eq!(EntryKey::from(one.clone()).cmp(&other.clone().into()), one.cmp(&other));
        }
    }
}
