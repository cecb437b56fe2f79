//! The keys that one transaction has announced or reserved.

use std::io;
use std::sync::Arc;

use super::Span;
use crate::lock_pages::{LockSpace, PagedMap, number};
use crate::mvcc::DataKey;

/// A list holds at most this fraction of a page.
const LIST_DIVISOR: usize = 8;

pub(super) enum IntendedKeys {
    /// Sorted, and not reserved. Most transactions announce a few index entries, for which pages cost far more.
    Listed(Vec<DataKey>),
    /// The value of a reserved key is the number of its reservation. That of any other key is empty.
    Paged(PagedMap),
}

impl Default for IntendedKeys {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl IntendedKeys {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Listed(list) => list.is_empty(),
            Self::Paged(pages) => pages.is_empty(),
        }
    }

    pub(super) fn contains(&self, key: &DataKey) -> bool {
        self.is_reserved(key).is_some()
    }

    /// `None` if the key is not even announced.
    pub(super) fn is_reserved(&self, key: &DataKey) -> Option<bool> {
        match self {
            Self::Listed(list) => list.binary_search(key).ok().map(|_| false),
            Self::Paged(pages) => pages.get(key.as_bytes(), |value| !value.is_empty()),
        }
    }

    /// `keys` are sorted.
    pub(super) fn has_any(&self, keys: &[DataKey]) -> bool {
        let Some((first, last)) = keys.first().zip(keys.last()) else { return false };
        self.ceiling(first).is_some_and(|key| key <= *last) && keys.iter().any(|key| self.contains(key))
    }

    pub(super) fn first_in(&self, span: &Span) -> Option<DataKey> {
        self.ceiling(&span.start).filter(|key| *key < span.end)
    }

    /// The keys in a span, or none if they are more than `limit`.
    pub(super) fn few_in(&self, span: &Span, limit: usize) -> Vec<DataKey> {
        let mut keys = Vec::new();
        match self {
            Self::Listed(list) => keys.extend(list.iter().filter(|key| span.contains(key)).cloned()),
            Self::Paged(pages) => pages.scan(span.start.as_bytes(), &mut |key, _| {
                let is_inside = key < span.end.as_bytes();
                keys.extend(is_inside.then(|| DataKey::from_engine(key)));
                is_inside && keys.len() <= limit
            }),
        }
        if keys.len() <= limit { keys } else { Vec::new() }
    }

    /// See [`PagedMap::make_room`].
    pub(super) fn make_room(&self) -> io::Result<()> {
        match self {
            Self::Listed(_) => Ok(()),
            Self::Paged(pages) => pages.make_room(),
        }
    }

    /// Adds keys, and reserves them if `reservation` is not zero. A key that is reserved stays as it is.
    pub(super) fn add(
        &mut self,
        space: &Arc<LockSpace>,
        keys: &mut dyn Iterator<Item = &DataKey>,
        reservation: u64,
    ) {
        if let Self::Listed(list) = self {
            let bytes_max = space.page_bytes() / LIST_DIVISOR;
            let mut bytes: usize = list.iter().map(|key| key.as_bytes().len()).sum();
            while reservation == 0 && bytes <= bytes_max {
                let Some(key) = keys.next() else { return };
                if let Err(at) = list.binary_search(key) {
                    list.insert(at, key.clone());
                    bytes += key.as_bytes().len();
                }
            }
            let mut pages = PagedMap::new(space);
            pages.insert_all(&mut list.iter().map(DataKey::as_bytes), &[], |_| false);
            *self = Self::Paged(pages);
        }
        if let Self::Paged(pages) = self {
            let value: &[u8] = if reservation == 0 { &[] } else { &reservation.to_le_bytes() };
            pages.insert_all(&mut keys.map(DataKey::as_bytes), value, |value| !value.is_empty());
        }
    }

    /// Removes keys; only those of one reservation if that is not zero.
    pub(super) fn remove(&mut self, keys: &[DataKey], reservation: u64) {
        match self {
            Self::Listed(_) if reservation != 0 => {}
            Self::Listed(list) => list.retain(|key| !keys.contains(key)),
            Self::Paged(pages) => {
                let is_chosen = |value: &[u8]| reservation == 0 || number(value) == reservation;
                pages.remove_all(&mut keys.iter().map(DataKey::as_bytes), &is_chosen);
            }
        }
    }

    pub(super) fn remove_span(&mut self, span: &Span) {
        match self {
            Self::Listed(list) => list.retain(|key| !span.contains(key)),
            Self::Paged(pages) => pages.remove_range(span.start.as_bytes(), span.end.as_bytes()),
        }
    }

    /// The first key at or after one.
    fn ceiling(&self, start: &DataKey) -> Option<DataKey> {
        match self {
            Self::Listed(list) => list.get(list.partition_point(|key| key < start)).cloned(),
            Self::Paged(pages) => pages.ceiling(start.as_bytes(), |key, _| DataKey::from_engine(key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key(byte: u8) -> DataKey {
        // A list has room for about ten of these.
        DataKey::from_raw(&[byte; 80])
    }

    proptest! {
        #[test]
        fn lists_and_pages_agree_with_a_map(
            steps in vec((0..4u8, vec(0..32u8, 1..6), prop_oneof![8 => Just(0), 1 => 1..3u64]), 1..24),
        ) {
            let (space, mut intended, mut model) = (Arc::default(), IntendedKeys::default(), BTreeMap::new());
            for (step, bytes, reservation) in steps {
                let mut keys: Vec<_> = bytes.iter().copied().map(key).collect();
                let (start, end) = (bytes[0], bytes[0] + bytes.len() as u8);
                match step {
                    0 | 1 => {
                        intended.add(&space, &mut keys.iter(), reservation);
                        for byte in &bytes {
                            let known = model.entry(*byte).or_insert(0);
                            *known = if *known == 0 { reservation } else { *known };
                        }
                    }
                    2 => {
                        intended.remove(&keys, reservation);
                        model.retain(|byte, own| !(bytes.contains(byte) && [0, *own].contains(&reservation)));
                    }
                    _ => {
                        intended.remove_span(&(key(start)..key(end)));
                        model.retain(|byte, _| !(start..end).contains(byte));
                    }
                }
                for byte in 0..32 {
                    prop_assert_eq!(intended.is_reserved(&key(byte)), model.get(&byte).map(|own| *own != 0));
                }
                let span = key(start / 2)..key(end);
                let inside: Vec<_> = model.range(start / 2..end).map(|(byte, _)| key(*byte)).collect();
                prop_assert_eq!(intended.first_in(&span), inside.first().cloned());
                prop_assert_eq!(intended.few_in(&span, 3), if inside.len() <= 3 { inside } else { Vec::new() });
                keys.sort();
                prop_assert_eq!(intended.has_any(&keys), bytes.iter().any(|byte| model.contains_key(byte)));
                prop_assert_eq!(intended.is_empty(), model.is_empty());
            }
        }
    }
}
