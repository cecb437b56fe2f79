//! A concurrent cache that is bounded by the estimated size of its entries.

use std::hash::Hash;

use foldhash::fast::FixedState;
use quick_cache::sync::Cache;
use quick_cache::{Equivalent, OptionsBuilder, Weighter};

/// An entry must fit in one shard, so their number does not grow with the processors.
const SHARDS: usize = 8;
const ENTRIES_EXPECTED: usize = 2048;

pub(crate) struct SizedCache<K, V>(Cache<K, (V, usize), Stated, FixedState>);

#[derive(Clone)]
struct Stated;

impl<K, V> Weighter<K, (V, usize)> for Stated {
    fn weight(&self, _: &K, (_, bytes): &(V, usize)) -> u64 {
        *bytes as u64
    }
}

impl<K: Eq + Hash, V: Clone> SizedCache<K, V> {
    pub(crate) fn new(capacity_bytes: u64) -> Self {
        let mut options = OptionsBuilder::new();
        options.shards(SHARDS).estimated_items_capacity(ENTRIES_EXPECTED).weight_capacity(capacity_bytes);
        let options = options.build().expect("both capacities are set");
        Self(Cache::with_options(options, Stated, FixedState::default(), Default::default()))
    }

    pub(crate) fn get(&self, key: &(impl Hash + Equivalent<K>)) -> Option<V> {
        self.0.get(key).map(|(value, _)| value)
    }

    pub(crate) fn insert(&self, key: K, value: V, bytes: usize) {
        self.0.insert(key, (value, bytes));
    }
}
