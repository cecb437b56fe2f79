//! Returns the disk space of deleted ranges.
//!
//! A range deletion only writes a tombstone. The data stays in the write-ahead log and in table files until later
//! writes cause a flush and a compaction, and on a full disk there are no later writes.

use parking_lot::Mutex;
use rocksdb::{CompactOptions, Range};

use super::OpenDb;
use crate::Cf;

/// Less than this does not justify rewriting the files that a range shares with its neighbors.
const RECLAIMED_BYTES_MIN: u64 = 1 << 20;

/// Deleted ranges whose space has not been reclaimed.
#[derive(Default)]
pub(super) struct DeletedRanges(Mutex<Vec<Deleted>>);

struct Deleted {
    cf: Cf,
    start: Vec<u8>,
    end: Vec<u8>,
}

impl DeletedRanges {
    pub(super) fn add(&self, cf: Cf, start: &[u8], end: &[u8]) {
        self.0.lock().push(Deleted { cf, start: start.to_vec(), end: end.to_vec() });
    }

    pub(super) fn reclaim(&self, db: &OpenDb) {
        let is_ready = |range: &mut Deleted| !db.quarantine.affects(range.cf.name());
        let ranges: Vec<_> = self.0.lock().extract_if(.., is_ready).collect();
        if ranges.is_empty() {
            return;
        }
        // A write-ahead log is deleted only after every family has been flushed.
        if let Err(error) = db.flush() {
            tracing::warn!(%error, "failed to reclaim the space of deleted data");
            self.0.lock().extend(ranges);
            return;
        }
        let size = |range: &Deleted| {
            db.db.get_approximate_sizes_cf(db.family(range.cf), &[Range::new(&range.start, &range.end)])[0]
        };
        if ranges.iter().map(size).sum::<u64>() < RECLAIMED_BYTES_MIN {
            return;
        }
        for range in ranges.iter().filter(|range| size(range) > 0) {
            compact(db, range.cf, &range.start, &range.end);
        }
    }
}

pub(super) fn compact(db: &OpenDb, cf: Cf, start: &[u8], end: &[u8]) {
    if !db.quarantine.affects(cf.name()) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        db.db.compact_range_cf_opt(db.family(cf), Some(start), Some(end), &options);
    }
}
