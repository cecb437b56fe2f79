//! Sets of key ranges.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use tidewater_codec::Key;

/// Sorted, disjoint and bounded ranges.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ranges(Vec<Range<Key>>);

impl Ranges {
    pub(crate) fn as_slice(&self) -> &[Range<Key>] {
        &self.0
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.overlaps(key, key)
    }

    /// Whether any key from `first` to `last`, inclusive, is in the set.
    pub(crate) fn overlaps(&self, first: &[u8], last: &[u8]) -> bool {
        let next = self.0.partition_point(|range| range.end.as_bytes() <= first);
        self.0.get(next).is_some_and(|range| range.start.as_bytes() <= last)
    }

    /// Returns all other keys. The last range is unbounded.
    pub(crate) fn complement(&self) -> Vec<Range<Key>> {
        let starts = [Key::default()].into_iter().chain(self.0.iter().map(|range| range.end.clone()));
        let ends = self.0.iter().map(|range| range.start.clone()).chain([Key::default()]);
        starts.zip(ends).map(|(start, end)| start..end).collect()
    }
}

impl FromIterator<Range<Key>> for Ranges {
    fn from_iter<I: IntoIterator<Item = Range<Key>>>(ranges: I) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by(|left, right| left.start.cmp(&right.start));
        ranges.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches && next.end > kept.end {
                kept.end = next.end.clone();
            }
            touches
        });
        Self(ranges)
    }
}
