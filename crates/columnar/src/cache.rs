//! The decompressed pages of all files of a store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::fast::FixedState;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use crate::column::Column;
use crate::segment::Segment;

/// Fixed, so that evictions do not depend on the machine. A page must fit into one shard's share of the capacity.
const SHARDS: usize = 8;
const TYPICAL_PAGE_BYTES: usize = 64 << 10;
const ENTRY_OVERHEAD_BYTES: usize = 96;

/// A bounded cache of decompressed columns and keys.
///
/// Once it is full, a page must be read again soon to displace pages in use, so one large scan does not empty it.
pub struct BlockCache {
    pages: Cache<PageId, Cached, PageWeight, FixedState>,
    file_ids: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
}

/// An open file and an offset in it.
type PageId = (u64, u64);

#[derive(Clone)]
pub(crate) enum Cached {
    Column(Arc<Column>),
    Keys(Arc<Segment>),
}

#[derive(Clone)]
struct PageWeight;

impl BlockCache {
    /// A cache of at most `bytes` bytes; 0 disables it.
    pub fn new(bytes: usize) -> Arc<Self> {
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .estimated_items_capacity((bytes / TYPICAL_PAGE_BYTES).clamp(1, 1 << 20))
            .weight_capacity(bytes as u64)
            .build()
            .expect("both capacities are set");
        let pages =
            Cache::with_options(options, PageWeight, FixedState::default(), DefaultLifecycle::default());
        Arc::new(Self { pages, file_ids: 0.into(), hits: 0.into(), misses: 0.into() })
    }

    /// Changes the limit and evicts what exceeds it.
    pub fn set_capacity(&self, bytes: usize) {
        self.pages.set_capacity(bytes as u64);
    }

    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.pages.weight() as usize
    }

    /// How many pages were found in the cache.
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// How many pages were not found in the cache.
    pub fn misses(&self) -> u64 {
        self.misses.load(Ordering::Relaxed)
    }

    pub(crate) fn next_file_id(&self) -> u64 {
        self.file_ids.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn get(&self, id: PageId) -> Option<Cached> {
        let found = self.pages.get(&id);
        let counter = if found.is_some() { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found
    }

    pub(crate) fn insert(&self, id: PageId, page: Cached) {
        self.pages.insert(id, page);
    }

    pub(crate) fn remove(&self, id: PageId) {
        self.pages.remove(&id);
    }
}

impl Weighter<PageId, Cached> for PageWeight {
    fn weight(&self, _: &PageId, page: &Cached) -> u64 {
        let bytes = match page {
            Cached::Column(column) => column.bytes(),
            Cached::Keys(keys) => keys.bytes(),
        };
        (ENTRY_OVERHEAD_BYTES + bytes) as u64
    }
}
