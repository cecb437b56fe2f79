//! RocksDB's block cache and memtables as consumers of the memory budget.
//!
//! Neither refers to the database, so the governor never delays its closing.

use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{Cache, LruCacheOptions, WriteBufferManager};
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use super::{RocksConfig, journaled};
use crate::Cf;

/// The filter of a file can take several MiB. In RocksDB's default shards of a small cache, each lookup would load it
/// again.
const SHARD_BYTES_MIN: usize = 32 << 20;

/// A scan looks for the next lock after its first key, and passes all deleted locks. After a large transaction that
/// is every key it has written. Flushing early lets compaction remove them.
const LOCK_MEMTABLE_BYTES: usize = 4 << 20;

/// Data, index and filter blocks of all families.
pub(super) struct BlockCache {
    pub(super) cache: Cache,
    sizes: Mutex<Sizes>,
}

struct Sizes {
    configured: usize,
    /// Set by the governor.
    allowed: usize,
}

impl BlockCache {
    pub(super) fn new(bytes: usize) -> Arc<Self> {
        // Pressure can reduce the cache, and its shards with it.
        let smallest = (bytes / 2).max(bytes.min(2 * SHARD_BYTES_MIN));
        let mut options = LruCacheOptions::default();
        options.set_capacity(bytes);
        options.set_num_shard_bits((smallest / SHARD_BYTES_MIN).clamp(1, 64).ilog2() as i32);
        let sizes = Mutex::new(Sizes { configured: bytes, allowed: usize::MAX });
        budget().track(
            "block cache",
            Class::Cache,
            Self { cache: Cache::new_lru_cache_opts(&options), sizes },
        )
    }

    pub(super) fn configured_bytes(&self) -> usize {
        self.sizes.lock().configured
    }

    pub(super) fn unused_bytes(&self) -> usize {
        let sizes = self.sizes.lock();
        sizes.configured.min(sizes.allowed).saturating_sub(self.cache.get_usage())
    }

    pub(super) fn resize(&self, bytes: usize) {
        self.change(|sizes| sizes.configured = bytes);
    }

    fn change(&self, change: impl FnOnce(&mut Sizes)) {
        let mut sizes = self.sizes.lock();
        change(&mut sizes);
        self.cache.clone().set_capacity(sizes.configured.min(sizes.allowed));
    }
}

impl Consumer for BlockCache {
    fn bytes(&self) -> u64 {
        self.cache.get_usage() as u64
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.configured_bytes() as u64)
    }

    fn restrict(&self, bytes_max: u64) {
        self.change(|sizes| sizes.allowed = usize::try_from(bytes_max).unwrap_or(usize::MAX));
    }
}

/// Counts the memtables, including flushed ones that iterators still hold. Their number and size limit them: stalls
/// by the manager can block writers indefinitely.
pub(super) struct Memtables(pub(super) WriteBufferManager);

impl Memtables {
    pub(super) fn new(config: &RocksConfig) -> Arc<Self> {
        let data = Cf::ALL.map(|cf| memtables(cf, config)).map(|(bytes, count)| bytes * count as usize);
        let bytes_max = data.iter().sum::<usize>() + 2 * journaled::MEMTABLE_BYTES;
        let manager = WriteBufferManager::new_write_buffer_manager(bytes_max, false);
        budget().track("memtables", Class::Reserved, Self(manager))
    }
}

impl Consumer for Memtables {
    fn bytes(&self) -> u64 {
        self.0.get_usage() as u64
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.0.get_buffer_size() as u64)
    }
}

/// The size of a family's memtables and their maximum number.
pub(super) fn memtables(cf: Cf, config: &RocksConfig) -> (usize, i32) {
    match cf {
        Cf::Lock => {
            let count = budget().share(32 * LOCK_MEMTABLE_BYTES as u64, 4, 16);
            ((config.memtable_bytes / 4).min(LOCK_MEMTABLE_BYTES), count as i32)
        }
        Cf::Default | Cf::Write => (config.memtable_bytes, budget().share(1 << 30, 3, 4) as i32),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, Engine, RocksEngine, WriteBatch};

    #[test]
    fn the_block_cache_shrinks_and_grows_without_losing_its_setting() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path()).unwrap();
        let key = |number: u32| format!("key{number:08}").into_bytes();
        let mut batch = WriteBatch::new();
        (0..4000).for_each(|number| batch.put(Cf::Default, key(number), vec![b'v'; 1000]));
        engine.write(batch, Durability::Buffered).unwrap();
        assert!(engine._memtables.bytes() >= 4_000_000);
        engine.flush().unwrap();
        let read_all = || {
            assert!((0..4000).all(|number| engine.get(Cf::Default, &key(number)).unwrap().is_some()));
            engine.block_cache.bytes()
        };
        assert!(read_all() >= 4_000_000);
        engine.block_cache.restrict(1 << 20);
        engine.resize_block_cache(100 << 20);
        assert!(read_all() <= 1 << 20);
        assert_eq!(engine.block_cache_bytes(), Some(100 << 20));
        engine.block_cache.restrict(u64::MAX);
        assert!(read_all() >= 4_000_000);
    }
}
