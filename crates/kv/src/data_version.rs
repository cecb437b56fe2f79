//! Versions of a region's data: whether an answer given before still holds.
//!
//! A write counts as *begun* before it can be seen in the engine, and as *done* once it can. An answer may be kept as
//! that of version `v` if, when its snapshot was taken, all writes that had begun were done: it then holds everything
//! up to `v`. It may be given again while no write beyond `v` has begun, since then the engine still shows what it
//! showed.
//!
//! That is about bytes. What a reader sees of them also depends on its timestamp, so both readers must stand above
//! every timestamp in the region ([`DataVersion::stands_above`]): above commits, and above locks and what they promise,
//! so that no lock that one of them passed by could stop the other.
//!
//! Versions begin at a timestamp taken when the region is first asked, so they are never given twice, neither after a
//! restart nor after the region was elsewhere. Data from before that moment has older timestamps.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use smallvec::SmallVec;
use tidewater_codec::TimeStamp;

use crate::apply::{ApplyObserver, RegionEvent};
use crate::mvcc::split_ts;
use crate::replication::Outcome;
use crate::{Cf, WriteBatch, WriteOp};

/// Advances the versions of the served regions that a change affects.
pub(crate) struct DataVersions;

pub(crate) type WriteMarks = SmallVec<[WriteMark; 2]>;

impl ApplyObserver for DataVersions {
    type Pending = WriteMarks;

    fn before(&self, event: &RegionEvent<'_>) -> Option<WriteMarks> {
        let records = note_records(event);
        match event {
            RegionEvent::Write { served, .. }
            | RegionEvent::Ingest { served, .. }
            | RegionEvent::IngestLocks { served, .. }
            | RegionEvent::ClearLocks { served, .. }
            | RegionEvent::DeleteRange { served, .. } => {
                Some(served.iter().map(|region| region.version.begin_with(records)).collect())
            }
            RegionEvent::Role { region, is_leader: false } => {
                // Later writes are not counted, so reads that are still running must not trust the version.
                drop(region.version.begin());
                None
            }
            // The regions that are served after these have new versions.
            RegionEvent::Role { .. }
            | RegionEvent::Snapshot { .. }
            | RegionEvent::Split { .. }
            | RegionEvent::Merge { .. } => None,
        }
    }

    fn after(&self, marks: WriteMarks, outcome: Outcome) {
        if outcome != Outcome::Unknown {
            marks.into_iter().for_each(WriteMark::done);
        }
    }
}

/// Advances [`DataVersion::newest_record`] before a change becomes visible. Its proposer cannot do that: a deposed
/// leader can apply the entries of its successor before it stops serving the region. Returns the number of records.
fn note_records(event: &RegionEvent<'_>) -> u64 {
    let mut count = 0;
    let mut ts_of = |key: &[u8]| {
        count += 1;
        split_ts(key).ok().map(|(_, ts)| ts)
    };
    let (newest, served) = match event {
        RegionEvent::Write { batch, served } => (record_keys(batch).filter_map(ts_of).max(), served),
        RegionEvent::Ingest { records, served } => {
            (records.iter().filter_map(|(key, _)| ts_of(key)).max(), served)
        }
        _ => return 0,
    };
    let Some(newest) = newest else { return count };
    for region in served.iter() {
        region.version.note_timestamp(newest);
        region.version.newest_record_ts.fetch_max(newest.into_inner(), Ordering::SeqCst);
    }
    count
}

/// The keys of the commits and rollbacks that a batch adds.
fn record_keys(batch: &WriteBatch) -> impl Iterator<Item = &[u8]> {
    batch.ops().iter().filter_map(|op| match op {
        WriteOp::Put { cf: Cf::Write, key, .. } => Some(&key[..]),
        WriteOp::Put { .. } | WriteOp::Delete { .. } => None,
    })
}

/// Counts the writes of one region object.
#[derive(Default)]
pub(crate) struct DataVersion {
    /// Zero: nobody has asked.
    base: AtomicU64,
    /// Somebody is about to change that.
    is_settling: AtomicBool,
    begun: AtomicU64,
    done: AtomicU64,
    newest_ts: AtomicU64,
    /// Like `newest_ts`, without the writes that have no `write` record.
    newest_record_ts: AtomicU64,
    records: AtomicU64,
}

/// A write under way. Forgotten when nobody knows what became of it: nothing is kept of that region any more.
pub(crate) struct WriteMark(Arc<DataVersion>);

impl WriteMark {
    /// The write can be seen.
    fn done(self) {
        self.0.done.fetch_add(1, Ordering::SeqCst);
    }
}

impl DataVersion {
    /// Records the greatest timestamp of a write before it is submitted, which saves decoding its locks.
    pub(crate) fn note_timestamp(&self, newest_ts: TimeStamp) {
        self.newest_ts.fetch_max(newest_ts.into_inner(), Ordering::SeqCst);
    }

    fn begin(self: &Arc<Self>) -> WriteMark {
        self.begun.fetch_add(1, Ordering::SeqCst);
        WriteMark(self.clone())
    }

    fn begin_with(self: &Arc<Self>, records: u64) -> WriteMark {
        let mark = self.begin();
        self.records.fetch_add(records, Ordering::SeqCst);
        mark
    }

    /// The number of commit and rollback records in the writes that have begun. A write to several regions counts in
    /// full for each.
    pub(crate) fn written_records(&self) -> u64 {
        self.records.load(Ordering::SeqCst)
    }

    /// Whether versions are given.
    pub(crate) fn is_settled(&self) -> bool {
        self.base.load(Ordering::SeqCst) != 0
    }

    /// True for the one who is to fetch a timestamp and to [`DataVersion::settle`].
    pub(crate) fn may_settle(&self) -> bool {
        !self.is_settling.swap(true, Ordering::SeqCst)
    }

    /// Gives versions from now on. `now` is a fresh timestamp, taken when nobody could write but through this object;
    /// without one, somebody else may try.
    pub(crate) fn settle(&self, now: Option<TimeStamp>) {
        match now {
            Some(now) => self.base.store(now.into_inner(), Ordering::SeqCst),
            None => self.is_settling.store(false, Ordering::SeqCst),
        }
    }

    /// The version, if versions are given.
    pub(crate) fn current(&self) -> Option<u64> {
        let base = self.base.load(Ordering::SeqCst);
        (base != 0).then(|| base + self.begun.load(Ordering::SeqCst))
    }

    /// Whether no write is under way.
    pub(crate) fn is_quiet(&self) -> bool {
        // In this order: what was done had begun before.
        let done = self.done.load(Ordering::SeqCst);
        done == self.begun.load(Ordering::SeqCst)
    }

    /// The timestamp that no commit or rollback in the region exceeds, if versions are given.
    pub(crate) fn newest_record(&self) -> Option<TimeStamp> {
        let base = self.base.load(Ordering::SeqCst);
        (base != 0).then(|| TimeStamp::new(base.max(self.newest_record_ts.load(Ordering::SeqCst))))
    }

    /// Whether a reader sees all that was ever committed here, and was stopped by every lock.
    pub(crate) fn stands_above(&self, read_ts: TimeStamp) -> bool {
        let newest = self.newest_ts.load(Ordering::SeqCst).max(self.base.load(Ordering::SeqCst));
        !read_ts.is_max() && read_ts.into_inner() > newest
    }
}

#[cfg(test)]
mod tests {
    use tidewater_proto::metapb;

    use super::*;
    use crate::mvcc::DataKey;
    use crate::region::Region;

    #[test]
    fn records_that_another_store_proposed_are_noted() {
        let meta = metapb::Region { peers: vec![metapb::Peer::default()], ..Default::default() };
        let served = [Arc::new(Region::new(meta, 0).unwrap())];
        let version = &served[0].version;
        version.settle(Some(TimeStamp::new(100)));
        let mut batch = WriteBatch::new();
        batch.put(Cf::Write, DataKey::from_raw(b"k").with_ts(TimeStamp::new(120)), Vec::new());
        DataVersions.before(&RegionEvent::Write { batch: &batch, served: &served });
        assert_eq!(version.newest_record(), Some(TimeStamp::new(120)));
        assert!(!version.stands_above(TimeStamp::new(110)));
    }

    #[test]
    fn a_write_under_way_is_of_no_version_to_keep() {
        let version = Arc::new(DataVersion::default());
        assert_eq!((version.current(), version.is_quiet()), (None, true));
        assert_eq!(version.newest_record(), None);
        assert!(version.may_settle() && !version.may_settle());
        version.settle(None);
        assert!(version.may_settle());
        version.settle(Some(TimeStamp::new(100)));
        assert_eq!(version.current(), Some(100));
        assert!(!version.stands_above(TimeStamp::new(100)));
        assert!(version.stands_above(TimeStamp::new(101)));
        version.note_timestamp(TimeStamp::new(150));
        assert_eq!(version.newest_record(), Some(TimeStamp::new(100)));
        let write = version.begin();
        assert_eq!((version.current(), version.is_quiet()), (Some(101), false));
        write.done();
        assert_eq!((version.current(), version.is_quiet()), (Some(101), true));
        assert!(!version.stands_above(TimeStamp::new(150)));
        assert!(version.stands_above(TimeStamp::new(151)));
        assert!(!version.stands_above(TimeStamp::MAX));
        // Whatever became of it.
        drop(version.begin());
        assert!(!version.is_quiet());
    }
}
