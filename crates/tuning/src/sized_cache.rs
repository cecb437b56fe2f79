//! A concurrent cache that is bounded by the estimated size of its entries, and shrinks under memory pressure.

use std::hash::Hash;
use std::sync::Arc;

use foldhash::fast::FixedState;
use quick_cache::sync::Cache;
use quick_cache::{Equivalent, OptionsBuilder, Weighter};
use tidewater_resource::internal::memory::{Class, Consumer, budget};

/// An entry must fit in one shard, so their number does not grow with the processors.
const SHARDS_MAX: u64 = 8;
const SHARD_BYTES_MIN: u64 = 4 << 20;
const ENTRIES_EXPECTED: usize = 2048;
/// A process with at least this memory limit has caches of their full size.
const FULL_SIZE_LIMIT: u64 = 2 << 30;

pub(crate) struct SizedCache<K, V>(Arc<Shared<K, V>>);

struct Shared<K, V> {
    entries: Cache<K, (V, usize), Stated, FixedState>,
    capacity: u64,
}

#[derive(Clone)]
struct Stated;

impl<K, V> Weighter<K, (V, usize)> for Stated {
    fn weight(&self, _: &K, (_, bytes): &(V, usize)) -> u64 {
        *bytes as u64
    }
}

impl<K: Eq + Hash, V: Clone> SizedCache<K, V> {
    /// A cache of `bytes_max`, or proportionally less under a low memory limit.
    pub(crate) fn new(bytes_max: u64) -> Self {
        let capacity = budget().share(FULL_SIZE_LIMIT / bytes_max, 1 << 20, bytes_max);
        let shards = 1 << (capacity / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX).ilog2();
        let mut options = OptionsBuilder::new();
        options.shards(shards).estimated_items_capacity(ENTRIES_EXPECTED).weight_capacity(capacity);
        let options = options.build().expect("both capacities are set");
        let entries = Cache::with_options(options, Stated, FixedState::default(), Default::default());
        Self(Arc::new(Shared { entries, capacity }))
    }

    /// Adds the cache to the memory budget.
    pub(crate) fn registered(self, name: &'static str) -> Self
    where
        K: Send + Sync + 'static,
        V: Send + Sync + 'static,
    {
        budget().register(name, Class::Cache, Arc::<Shared<K, V>>::downgrade(&self.0));
        self
    }

    pub(crate) fn get(&self, key: &(impl Hash + Equivalent<K>)) -> Option<V> {
        self.0.entries.get(key).map(|(value, _)| value)
    }

    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) {
        self.0.entries.insert(key, (value, bytes));
    }
}

impl<K: Eq + Hash + Send + Sync, V: Clone + Send + Sync> Consumer for Shared<K, V> {
    fn bytes(&self) -> u64 {
        self.entries.weight()
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.capacity)
    }

    fn restrict(&self, bytes_max: u64) {
        self.entries.set_capacity(self.capacity.min(bytes_max));
    }
}
