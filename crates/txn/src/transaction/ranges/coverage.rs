//! The keys of a large transaction that need no lock of their own.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;
use tidewater_codec::Key;

use crate::buffer::{Presumption, Write};

/// Which writes without a key lock are prewritten without a check for versions since the transaction began.
#[derive(Clone, Default)]
pub(in crate::transaction) struct Coverage {
    /// The exclusive ranges. The commit has to confirm their claims after all prewrites.
    pub(super) ranges: Intervals,
    /// New keys were reserved. The prewrite of an insert checks that its key does not exist, so it needs no claim.
    pub(super) has_reservations: bool,
}

impl Coverage {
    pub(in crate::transaction) fn is_empty(&self) -> bool {
        self.ranges.0.is_empty() && !self.has_reservations
    }

    pub(in crate::transaction) fn covers(&self, key: &[u8], write: &Write) -> bool {
        match write.presumption {
            Presumption::None => self.ranges.contains(key),
            Presumption::NotExists => self.has_reservations && write.value.is_some(),
        }
    }
}

/// Disjoint intervals, as ends by their starts. Those that overlap or touch are joined.
#[derive(Clone, Default)]
pub(super) struct Intervals(BTreeMap<Bytes, Bytes>);

impl Intervals {
    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.last_from(key).is_some_and(|(_, end)| key < &end[..])
    }

    pub(super) fn contains_all(&self, keys: &Range<Key>) -> bool {
        self.last_from(keys.start.as_bytes()).is_some_and(|(_, end)| keys.end.as_bytes() <= &end[..])
    }

    pub(super) fn insert(&mut self, mut start: Bytes, mut end: Bytes) {
        while let Some((first, last)) = self.last_from(&end).filter(|(_, last)| start <= **last) {
            let (first, last) = (first.clone(), last.clone());
            self.0.remove(&first);
            (start, end) = (start.min(first), end.max(last));
        }
        self.0.insert(start, end);
    }

    /// The last interval that starts at or before a key.
    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
    }
}
