//! Returns the disk space of deleted ranges and collected versions.
//!
//! A range deletion only writes a tombstone. The data stays in the write-ahead log and in table files until later
//! writes cause a flush and a compaction, and on a full disk there are no later writes.

use parking_lot::Mutex;
use rocksdb::{CompactOptions, Range};

use super::OpenDb;
use crate::{Cf, WriteBatch, WriteOp};

/// Less than this does not justify rewriting the files that a range shares with its neighbors.
const RECLAIMED_BYTES_MIN: u64 = 1 << 20;

/// Fewer collected versions do not justify a flush, unless they have long values.
const COLLECTED_VERSIONS_MIN: usize = 1024;

/// Flushes the tombstones of a round of garbage collection. RocksDB then compacts the files in which they are dense.
#[derive(Default)]
pub(super) struct CollectedVersions(Mutex<Collected>);

#[derive(Default)]
struct Collected {
    versions: usize,
    has_long_values: bool,
    /// Versions were removed since the last call of `reclaim`.
    is_running: bool,
}

impl CollectedVersions {
    pub(super) fn add(&self, batch: &WriteBatch) {
        let (mut added, mut removed, mut has_long_values) = (0, 0, false);
        for op in batch.ops() {
            match op {
                WriteOp::Put { cf: Cf::Write, .. } => added += 1,
                WriteOp::Delete { cf: Cf::Write, .. } => removed += 1,
                WriteOp::Delete { cf: Cf::Default, .. } => has_long_values = true,
                WriteOp::Put { .. } | WriteOp::Delete { .. } => {}
            }
        }
        // A rollback also removes a record, but adds one.
        if removed > added {
            let mut collected = self.0.lock();
            collected.versions += removed;
            collected.has_long_values |= has_long_values;
            collected.is_running = true;
        }
    }

    pub(super) fn reclaim(&self, db: &OpenDb) {
        let mut collected = self.0.lock();
        let is_little = collected.versions < COLLECTED_VERSIONS_MIN && !collected.has_long_values;
        if std::mem::take(&mut collected.is_running) || is_little {
            return;
        }
        *collected = Collected::default();
        drop(collected);
        if let Err(error) = db.flush() {
            tracing::warn!(%error, "failed to reclaim the space of old versions");
        }
    }
}

/// Ranges that were deleted since the last call of [`Self::reclaim`].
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
        let ranges = std::mem::take(&mut *self.0.lock());
        if ranges.is_empty() {
            return;
        }
        // A write-ahead log is deleted only after every family has been flushed.
        if let Err(error) = db.flush() {
            tracing::warn!(%error, "failed to reclaim the space of deleted data");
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
