//! Divides the index and the filter of each new table file into blocks.
//!
//! Undivided, they take about 1.5% of the data and are cached whole. Once they no longer fit in the block cache, every
//! lookup loads a filter of about a MiB. Release 0.1.1 cannot check or salvage a partitioned file, so a store writes
//! them only in the finalized format. Each file states its own layout, and compaction replaces the older ones.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rocksdb::{BlockBasedIndexType, BlockBasedOptions};

use super::OpenDb;
use crate::Cf;

/// The index of a file's partitions stays in memory while the file is open. This size keeps it near 2 KiB.
const PARTITION_BYTES: usize = 16 << 10;
/// Locks are few, and their lookups the most frequent.
const FAMILIES: [Cf; 2] = [Cf::Default, Cf::Write];

#[derive(Default)]
pub(super) struct Partitions {
    is_allowed: AtomicBool,
    is_applied: Mutex<bool>,
}

impl Partitions {
    /// Takes effect with the next [`Self::apply`], which would add several milliseconds to every start.
    pub(super) fn allow(&self) {
        self.is_allowed.store(true, Ordering::Relaxed);
    }

    pub(super) fn are_allowed(&self, cf: Cf) -> bool {
        self.is_allowed.load(Ordering::Relaxed) && FAMILIES.contains(&cf)
    }

    /// Changes the options of flushes and compactions, if that is allowed and has not been done.
    pub(super) fn apply(&self, db: &OpenDb) {
        let mut is_applied = self.is_applied.lock();
        if *is_applied || !self.is_allowed.load(Ordering::Relaxed) {
            return;
        }
        let table = format!(
            "{{index_type=kTwoLevelIndexSearch;partition_filters=true;metadata_block_size={PARTITION_BYTES}}}"
        );
        let set = |cf| db.db.set_options_cf(db.family(cf), &[("block_based_table_factory", &table)]);
        match FAMILIES.into_iter().try_for_each(set) {
            Ok(()) => *is_applied = true,
            Err(error) => tracing::warn!(%error, "failed to enable partitioned indexes and filters"),
        }
    }
}

/// The same options as [`Partitions::apply`] sets, for files that are written outside the database.
pub(super) fn configure(table: &mut BlockBasedOptions) {
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_metadata_block_size(PARTITION_BYTES);
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tidewater_codec::Pairs;
    use xxhash_rust::xxh3::xxh3_64;

    use super::super::table_file::TableFile;
    use super::*;
    use crate::{Durability, Engine, IteratorOptions, IteratorUse, RocksEngine, WriteBatch};

    const KEYS: u64 = 60_000;

    /// A long common prefix makes the index large.
    fn key(number: u64, ts: u64) -> Vec<u8> {
        [&[b'k'; 200][..], &number.to_be_bytes(), &(!ts).to_be_bytes()].concat()
    }

    /// Writes one file with two versions of each even number.
    fn write_file(directory: &Path, is_finalized: bool, is_ingested: bool) -> TableFile {
        let (engine, mut run) = (RocksEngine::open(directory).unwrap(), Pairs::default());
        if is_finalized {
            engine.use_finalized_format();
        }
        for number in 0..KEYS {
            [2, 1].into_iter().for_each(|ts| run.push(&key(2 * number, ts), &number.to_le_bytes()));
        }
        if is_ingested {
            engine.ingest(Cf::Write, &run).unwrap();
        } else {
            engine.db.partitions.apply(&engine.db);
            engine.write(WriteBatch::of_pairs(Cf::Write, &run), Durability::Buffered).unwrap();
            engine.flush().unwrap();
        }
        engine.compact();
        let files = engine.db.db.live_files().unwrap();
        TableFile::of(&engine.db.db, files.iter().find(|file| file.column_family_name == "write").unwrap())
    }

    #[test]
    fn a_lookup_loads_only_a_part_of_a_finalized_file() {
        for (is_finalized, is_ingested) in [(false, false), (true, false), (true, true)] {
            let directory = tempfile::tempdir().unwrap();
            write_file(directory.path(), is_finalized, is_ingested);
            let engine = RocksEngine::open(directory.path()).unwrap();
            let find = |number| {
                let usage =
                    IteratorOptions { usage: IteratorUse::Versions, fill_cache: true, ..Default::default() };
                let mut versions = engine.snapshot().iterator(Cf::Write, usage);
                versions.seek(&key(number, 9)).unwrap() && versions.key() == key(number, 2)
            };
            // This evicts what opening the file has loaded.
            engine.resize_block_cache(0);
            engine.resize_block_cache(64 << 20);
            assert!(find(KEYS));
            let loaded = engine.block_cache.cache.get_usage();
            assert_eq!(loaded < 5 * PARTITION_BYTES, is_finalized, "{loaded} bytes");
            assert!((0..2 * KEYS).all(|number| find(number) == number.is_multiple_of(2)));
        }
    }

    #[test]
    fn damage_to_any_partition_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let file = write_file(directory.path(), true, false);
        let blocks = file.index().unwrap();
        let entries = blocks.iter().map(|(_, handle)| file.entries(*handle).unwrap().len() as u64);
        assert_eq!((entries.sum::<u64>(), file.rebuild_index().len()), (2 * KEYS, blocks.len()));
        file.verify_checksums().unwrap();
        let intact = std::fs::read(&file.path).unwrap();
        for seed in 0..30_u64 {
            // The filter and the index take a little more than this, before the footer.
            let (mut bytes, from_end) =
                (intact.clone(), 100 + xxh3_64(&seed.to_le_bytes()) as usize % 80_000);
            bytes[intact.len() - from_end] ^= 4;
            std::fs::write(&file.path, bytes).unwrap();
            assert!(file.verify_checksums().is_err(), "{from_end} bytes before the end");
        }
    }
}
