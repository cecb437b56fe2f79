//! The read indexes that a replica has recently received, so that the pages of a scan share one.
//!
//! Once the leader has returned an index for some keys at a timestamp, every transaction that can commit there at or
//! below that timestamp has a lock or a commit record in the log up to the index. The index is therefore valid for any
//! later read of those keys at the same timestamp.

use std::collections::VecDeque;
use std::time::Duration;

use tidewater_proto::kvrpcpb::KeyRange;
use tokio::time::Instant;

const ENTRIES_MAX: usize = 16;
const RANGES_MAX: usize = 16;
/// A replica that is cut off from its leader must stop returning locks that have since been resolved.
const AGE_MAX: Duration = Duration::from_secs(1);

/// What a scan reads.
pub(super) struct ScanScope {
    /// The leader checks only the keys within the region.
    pub region_version: u64,
    pub read_ts: u64,
    pub ranges: Vec<KeyRange>,
}

#[derive(Default)]
pub(super) struct ReadIndexes(VecDeque<(ScanScope, u64, Instant)>);

impl ReadIndexes {
    pub(super) fn find(&self, scope: &ScanScope) -> Option<u64> {
        let found = self.0.iter().find(|(known, _, at)| known.covers(scope) && at.elapsed() < AGE_MAX);
        found.map(|(_, index, _)| *index)
    }

    pub(super) fn forget(&mut self, read_ts: u64) {
        self.0.retain(|(scope, ..)| scope.read_ts != read_ts);
    }

    pub(super) fn insert(&mut self, mut scope: ScanScope, index: u64) {
        // The greatest timestamp means the newest data, which is not a snapshot.
        if scope.read_ts == u64::MAX || scope.ranges.len() > RANGES_MAX {
            return;
        }
        // The keys would otherwise keep the buffer of their request alive.
        for key in scope.ranges.iter_mut().flat_map(|range| [&mut range.start_key, &mut range.end_key]) {
            *key = key.to_vec().into();
        }
        self.0.truncate(ENTRIES_MAX - 1);
        self.0.push_front((scope, index, Instant::now()));
    }
}

impl ScanScope {
    fn covers(&self, other: &Self) -> bool {
        let contains = |outer: &KeyRange, inner: &KeyRange| {
            outer.start_key <= inner.start_key
                && (outer.end_key.is_empty() || (!inner.end_key.is_empty() && inner.end_key <= outer.end_key))
        };
        (self.region_version, self.read_ts) == (other.region_version, other.read_ts)
            && other.ranges.iter().all(|inner| self.ranges.iter().any(|outer| contains(outer, inner)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(region_version: u64, read_ts: u64, start: &'static str, end: &'static str) -> ScanScope {
        ScanScope {
            region_version,
            read_ts,
            ranges: vec![KeyRange { start_key: start.into(), end_key: end.into() }],
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_index_serves_only_its_snapshot_and_keys() {
        let mut indexes = ReadIndexes::default();
        indexes.insert(scope(1, 10, "b", "m"), 7);
        indexes.insert(scope(1, u64::MAX, "b", "m"), 8);
        assert_eq!(indexes.find(&scope(1, 10, "c", "m")), Some(7));
        for (start, end) in [("a", "m"), ("b", "n"), ("b", "")] {
            assert_eq!(indexes.find(&scope(1, 10, start, end)), None);
        }
        for (version, read_ts) in [(2, 10), (1, 11), (1, u64::MAX)] {
            assert_eq!(indexes.find(&scope(version, read_ts, "b", "m")), None);
        }
        indexes.insert(scope(1, 12, "b", "m"), 9);
        indexes.forget(12);
        assert_eq!([10, 12].map(|read_ts| indexes.find(&scope(1, read_ts, "b", "m"))), [Some(7), None]);
        tokio::time::sleep(AGE_MAX).await;
        assert_eq!(indexes.find(&scope(1, 10, "c", "m")), None);
    }
}
