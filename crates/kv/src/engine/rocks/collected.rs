//! Decides what to flush and compact after garbage collection, which only writes tombstones.
//!
//! Where tombstones are dense they slow scans and hide much dead data, so those ranges are compacted at once. Scattered
//! tombstones wait for RocksDB's own compactions: removing them early would rewrite all the data around them.
//!
//! The ranges are derived from the write batches, so a follower finds the same ones as its leader.

use parking_lot::Mutex;
use rocksdb::{Range, ReadOptions};

use super::{OpenDb, reclaim::compact};
use crate::{Cf, WriteBatch, WriteOp};

/// Fewer collected versions do not justify a flush, unless they have long values.
const FLUSHED_VERSIONS_MIN: usize = 1024;
/// Fewer tombstones do not justify rewriting a file in each level.
const COMPACTED_VERSIONS_MIN: usize = 8192;
/// Tombstones are dense if there are fewer versions than this for each of them.
const VERSIONS_PER_TOMBSTONE: usize = 2;
/// The size of a table file. Ranges that are closer than this are compacted together.
const GAP_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct CollectedVersions {
    recent: Mutex<Recent>,
    /// A dense range that may still grow.
    growing: Mutex<Option<Span>>,
}

#[derive(Default)]
struct Recent {
    /// One for each batch since the last call of [`CollectedVersions::reclaim`].
    spans: Vec<Span>,
    /// These two count since the last flush.
    versions: usize,
    has_long_values: bool,
}

/// A range of the `write` family, with both of its bounds.
#[derive(Debug)]
struct Span {
    first: Vec<u8>,
    last: Vec<u8>,
    tombstones: usize,
}

impl CollectedVersions {
    pub(super) fn add(&self, batch: &WriteBatch) {
        let (mut added, mut removed, mut has_long_values) = (0, 0, false);
        let mut bounds = None::<(&[u8], &[u8])>;
        for op in batch.ops() {
            match op {
                WriteOp::Put { cf: Cf::Write, .. } => added += 1,
                WriteOp::Delete { cf: Cf::Write, key } => {
                    removed += 1;
                    let (first, last) = bounds.unwrap_or((key, key));
                    bounds = Some((first.min(key), last.max(key)));
                }
                WriteOp::Delete { cf: Cf::Default, .. } => has_long_values = true,
                WriteOp::Put { .. } | WriteOp::Delete { .. } => {}
            }
        }
        // A rollback also removes a record, but adds one.
        if let Some((first, last)) = bounds.filter(|_| removed > added) {
            let mut recent = self.recent.lock();
            recent.spans.push(Span { first: first.to_vec(), last: last.to_vec(), tombstones: removed });
            recent.versions += removed;
            recent.has_long_values |= has_long_values;
        }
    }

    /// Is called every few seconds.
    pub(super) fn reclaim(&self, db: &OpenDb) {
        let mut recent = self.recent.lock();
        let spans = std::mem::take(&mut recent.spans);
        let flushes = spans.is_empty() && (recent.versions >= FLUSHED_VERSIONS_MIN || recent.has_long_values);
        if flushes {
            *recent = Recent::default();
        }
        drop(recent);
        if flushes && let Err(error) = db.flush() {
            tracing::warn!(%error, "failed to reclaim the space of old versions");
        }
        for span in self.finished_ranges(db, spans) {
            compact(db, Cf::Write, &span.first, &span.last);
        }
    }

    /// Returns the ranges to compact.
    fn finished_ranges(&self, db: &OpenDb, spans: Vec<Span>) -> Vec<Span> {
        let (mut growing, mut finished, mut has_grown) = (self.growing.lock(), Vec::new(), false);
        for span in spans.into_iter().filter(|span| span.is_dense(db)) {
            has_grown = true;
            match growing.as_mut().filter(|range| range.is_near(&span, db)) {
                Some(range) => range.include(span),
                None => finished.extend(growing.replace(span)),
            }
        }
        finished.extend(growing.take_if(|_| !has_grown));
        finished.retain(|range| range.tombstones >= COMPACTED_VERSIONS_MIN);
        finished
    }
}

impl Span {
    fn is_dense(&self, db: &OpenDb) -> bool {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.fill_cache(false);
        options.set_iterate_upper_bound(self.last.clone());
        let mut versions = db.db.raw_iterator_cf_opt(db.family(Cf::Write), options);
        versions.seek(&self.first);
        for _ in 0..self.tombstones * VERSIONS_PER_TOMBSTONE {
            if !versions.valid() {
                return versions.status().is_ok();
            }
            versions.next();
        }
        false
    }

    fn is_near(&self, other: &Self, db: &OpenDb) -> bool {
        let (start, end) = ((&self.last).min(&other.last), (&self.first).max(&other.first));
        start >= end
            || db.db.get_approximate_sizes_cf(db.family(Cf::Write), &[Range::new(start, end)])[0]
                < GAP_BYTES_MAX
    }

    fn include(&mut self, other: Self) {
        self.first = std::mem::take(&mut self.first).min(other.first);
        self.last = std::mem::take(&mut self.last).max(other.last);
        self.tombstones += other.tombstones;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, Engine, RocksEngine};

    const KEYS: u64 = 120_000;

    fn key(number: u64) -> Vec<u8> {
        [number.to_be_bytes(), [0; 8]].concat()
    }

    /// Deletes keys of a compacted family beside other writes. Returns the entries that the files hold afterwards.
    fn entries_after_deleting(numbers: impl Iterator<Item = u64>) -> u64 {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path()).unwrap();
        // Unlike `Engine::write`, this leaves nothing for the engine's own thread to reclaim.
        let (db, family, collected) = (&engine.db, engine.db.family(Cf::Write), CollectedVersions::default());
        let put = |numbers: std::ops::Range<u64>| {
            let mut batch = WriteBatch::new();
            numbers.for_each(|number| batch.put(Cf::Write, key(number), vec![1]));
            engine.write(batch, Durability::Buffered).unwrap();
        };
        put(0..KEYS);
        engine.compact();
        put(KEYS..KEYS + 5_000);
        for numbers in numbers.collect::<Vec<_>>().chunks(500) {
            let mut batch = WriteBatch::new();
            for number in numbers {
                batch.delete(Cf::Write, key(*number));
                db.db.delete_cf(family, key(*number)).unwrap();
            }
            collected.add(&batch);
        }
        (0..2).for_each(|_| collected.reclaim(db));
        let files = db.db.live_files().unwrap().into_iter();
        files.filter(|file| file.column_family_name == Cf::Write.name()).map(|file| file.num_entries).sum()
    }

    #[test]
    fn dense_tombstones_are_compacted() {
        assert_eq!(entries_after_deleting(50_000..60_000), KEYS + 5_000 - 10_000);
    }

    #[test]
    fn scattered_tombstones_are_only_flushed() {
        assert_eq!(entries_after_deleting((0..KEYS).step_by(12)), KEYS + 5_000 + 10_000);
    }
}
