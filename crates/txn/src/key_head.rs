//! Compares keys by a copy of their first bytes, which saves a call and a cache miss for most comparisons.

use std::cmp::Ordering;

/// Enough for a row key, or for the first integer column of an index entry.
const HEAD_WORDS: usize = 4;

/// The first bytes of a key: big-endian, and padded with zeros.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyHead([u64; HEAD_WORDS]);

impl KeyHead {
    #[inline]
    pub(crate) fn of(key: &[u8]) -> Self {
        let (mut head, (words, rest)) = ([0; HEAD_WORDS], key.as_chunks());
        for (slot, word) in head.iter_mut().zip(words) {
            *slot = u64::from_be_bytes(*word);
        }
        if let Some(slot) = head.get_mut(words.len()) {
            *slot = rest.iter().rev().fold(0, |word, byte| (word >> 8) | (u64::from(*byte) << 56));
        }
        Self(head)
    }

    /// The order of the two keys. `Equal` means that the heads do not decide it.
    #[inline]
    pub(crate) fn order(&self, other: &Self) -> Ordering {
        let difference = self.0.iter().zip(&other.0).find(|(own, other)| own != other);
        difference.map_or(Ordering::Equal, |(own, other)| own.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn heads_sort_like_padded_keys(prefix in vec(any::<u8>(), 0..40), ends in vec(vec(0..3_u8, 0..12), 2)) {
            let [one, other] = [0, 1].map(|at| [&prefix[..], &ends[at]].concat());
            let padded = |key: &[u8]| [key, &[0; 32]].concat()[..32].to_vec();
            prop_assert_eq!(KeyHead::of(&one).order(&KeyHead::of(&other)), padded(&one).cmp(&padded(&other)));
        }
    }
}
