//! The key of a write in memory.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::Bytes;

/// Enough for a row key, or for the first integer column of an index entry.
const HEAD_WORDS: usize = 4;

/// A key that sorts like its bytes. Most comparisons are decided by a copy of the first bytes, which saves a call and a
/// cache miss for each key that an insertion passes.
#[derive(Debug, Clone)]
pub(super) struct EntryKey {
    /// Big-endian, and padded with zeros.
    head: [u64; HEAD_WORDS],
    pub(super) bytes: Bytes,
}

impl From<Bytes> for EntryKey {
    fn from(bytes: Bytes) -> Self {
        let mut head = [[0; size_of::<u64>()]; HEAD_WORDS];
        let len = bytes.len().min(size_of_val(&head));
        head.as_flattened_mut()[..len].copy_from_slice(&bytes[..len]);
        Self { head: head.map(u64::from_be_bytes), bytes }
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
        match self.head.iter().zip(&other.head).find(|(own, other)| own != other) {
            Some((own, other)) => own.cmp(other),
            None => self.bytes.cmp(&other.bytes),
        }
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
