//! Many keys with their values in one buffer: each as its length and its bytes.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use crate::DecodeError;
use crate::bytes::{read_compact_bytes, write_compact_bytes};

/// A key and its value.
pub type Pair<'a> = (&'a [u8], &'a [u8]);

/// Keys with values, in the order in which they were added. Millions of them cost no allocation each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pairs(Vec<u8>);

impl Pairs {
    /// Takes what [`Self::into_bytes`] gave.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, DecodeError> {
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            read_pair(&mut rest)?;
        }
        Ok(Self(bytes))
    }

    /// With room for pairs of this [size](Self::size).
    pub fn with_capacity(size: usize) -> Self {
        Self(Vec::with_capacity(size))
    }

    /// The form in which they travel.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Adds one behind the others.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        write_compact_bytes(key, &mut self.0);
        write_compact_bytes(value, &mut self.0);
    }

    /// Adds others behind these.
    pub fn append(&mut self, others: &Self) {
        self.0.extend_from_slice(&others.0);
    }

    /// Keeps the pairs before the first key that fails the test, and gives the others.
    pub fn split_while(&mut self, test: impl Fn(&[u8]) -> bool) -> Self {
        let (mut rest, mut kept) = (self.0.as_slice(), 0);
        while read_pair(&mut rest).is_ok_and(|(key, _)| test(key)) {
            kept = self.0.len() - rest.len();
        }
        Self(self.0.split_off(kept))
    }

    /// Bytes of the buffer; 0 without pairs.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// As they were added.
    pub fn iter(&self) -> impl Iterator<Item = Pair<'_>> + Clone {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || read_pair(&mut rest).ok())
    }

    /// In the order of their keys.
    pub fn sorted(&self) -> Self {
        let first = self.iter().next().map_or(&[][..], |(key, _)| key);
        let shared =
            self.iter().fold(first.len(), |shared, (key, _)| match key.starts_with(&first[..shared]) {
                true => shared,
                false => first.iter().zip(key).take_while(|(one, other)| one == other).count(),
            });
        // Most comparisons are decided by the first bytes that differ, without a look into the buffer.
        let head = |key: &[u8]| {
            let (rest, mut head) = (&key[shared..], [0; 16]);
            let len = rest.len().min(head.len());
            head[..len].copy_from_slice(&rest[..len]);
            u128::from_be_bytes(head)
        };
        let mut pairs: Vec<_> = self.iter().map(|pair| (head(pair.0), pair)).collect();
        pairs.sort_unstable_by(|one, other| one.0.cmp(&other.0).then_with(|| one.1.0.cmp(other.1.0)));
        let mut sorted = Self(Vec::with_capacity(self.size()));
        pairs.into_iter().for_each(|(_, (key, value))| sorted.push(key, value));
        sorted
    }

    /// The pairs of sorted runs in one order; of equal keys, one.
    pub fn merged(runs: &[Self]) -> impl Iterator<Item = Pair<'_>> + Send {
        let first = |run| {
            let mut rest: &[u8] = run;
            read_pair(&mut rest).ok().map(|pair| Reverse((pair, rest)))
        };
        let mut heads: BinaryHeap<_> = runs.iter().filter_map(|run| first(&run.0)).collect();
        let mut last = None;
        std::iter::from_fn(move || {
            loop {
                let mut head = heads.peek_mut()?;
                let Reverse((pair, rest)) = *head;
                match first(rest) {
                    Some(next) => *head = next,
                    None => drop(PeekMut::pop(head)),
                }
                if last.replace(pair.0) != Some(pair.0) {
                    return Some(pair);
                }
            }
        })
    }
}

impl<'a> FromIterator<Pair<'a>> for Pairs {
    fn from_iter<I: IntoIterator<Item = Pair<'a>>>(pairs: I) -> Self {
        let mut all = Self::default();
        pairs.into_iter().for_each(|(key, value)| all.push(key, value));
        all
    }
}

#[inline]
fn read_pair<'a>(input: &mut &'a [u8]) -> Result<Pair<'a>, DecodeError> {
    Ok((read_compact_bytes(input)?, read_compact_bytes(input)?))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pairs_come_back_and_are_sorted(prefix in vec(0..2_u8, 0..20), ends in vec(vec(0..2_u8, 0..20), 0..50)) {
            let mut keys: Vec<Vec<u8>> = ends.iter().map(|end| [&prefix[..], end].concat()).collect();
            let pairs: Pairs = keys.iter().map(|key| (&key[..], &key[..])).collect();
            let pairs = Pairs::from_bytes(pairs.into_bytes()).unwrap();
            prop_assert!(pairs.iter().eq(keys.iter().map(|key| (&key[..], &key[..]))));
            let mut pairs = pairs;
            let others = pairs.split_while(|key| key.len() % 7 != 0);
            keys.sort();
            keys.dedup();
            let runs = [pairs.sorted(), others.sorted()];
            prop_assert!(Pairs::merged(&runs).eq(keys.iter().map(|key| (&key[..], &key[..]))));
        }
    }

    #[test]
    fn a_key_without_its_value_is_refused() {
        assert!(Pairs::from_bytes(vec![2, b'k']).is_err());
    }
}
