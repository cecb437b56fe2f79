//! Ranges of a view that have deletions but no value.
//!
//! A transaction that drains a table starts each scan at the rows that it has deleted so far. Scans note the
//! long series of deletions that they pass, and later ones jump over them.

use std::collections::BTreeMap;
use std::ops::Range;

use tidewater_codec::Key;

/// A scan consults the gaps each time it has passed this many deletions in a row.
pub(super) const GAP_DELETIONS: usize = if cfg!(test) { 2 } else { 32 };
/// More gaps than this are all forgotten, which costs only time.
const GAPS_MAX: usize = 1024;

/// The end of each gap by its start. They are bounded, not empty, and do not overlap.
#[derive(Debug, Default)]
pub(super) struct Gaps(BTreeMap<Key, Key>);

impl Gaps {
    /// Notes a range without values, and returns the whole gap of which it is a part.
    pub(super) fn join(&mut self, mut gap: Range<Key>) -> Range<Key> {
        while let Some((start, end)) = self.0.range::<Key, _>(..=&gap.end).next_back()
            && *end >= gap.start
        {
            let (start, end) = (start.clone(), end.clone());
            self.0.remove(&start);
            gap = gap.start.min(start)..gap.end.max(end);
        }
        self.insert(gap.clone());
        gap
    }

    /// Takes out a key that may have a value.
    pub(super) fn split(&mut self, key: &[u8]) {
        if self.0.is_empty() {
            return;
        }
        let key = Key::new(key);
        let around = self.0.range::<Key, _>(..=&key).next_back().filter(|(_, end)| **end > key);
        let Some(gap) = around.map(|(start, end)| start.clone()..end.clone()) else { return };
        self.0.remove(&gap.start);
        self.insert(key.next()..gap.end);
        self.insert(gap.start..key);
    }

    fn insert(&mut self, gap: Range<Key>) {
        if self.0.len() >= GAPS_MAX {
            self.0.clear();
        }
        if gap.start < gap.end {
            self.0.insert(gap.start, gap.end);
        }
    }
}
