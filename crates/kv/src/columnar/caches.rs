//! The columnar caches and deltas as consumers of the memory budget.

use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_columnar::BlockCache;
use tidewater_resource::internal::memory::{Class, Consumer, budget};

use super::change_log::Budget;
use super::memory::MemoryTier;

/// Divides the column cache: the blocks of files may claim half of it, and use what the memory tier and the engine's
/// block cache leave.
pub(super) struct ColumnCache {
    memory: Option<Arc<MemoryTier>>,
    blocks: Arc<BlockCache>,
    pub(super) capacity: u64,
    shares: Mutex<Shares>,
}

struct Shares {
    /// What the blocks of all files would take.
    wanted: u64,
    borrowed: u64,
    /// Set by the governor.
    allowed: u64,
}

impl ColumnCache {
    pub(super) fn new(memory: Option<Arc<MemoryTier>>, blocks: Arc<BlockCache>, capacity: u64) -> Arc<Self> {
        let shares = Mutex::new(Shares { wanted: 0, borrowed: 0, allowed: u64::MAX });
        budget().track("column cache", Class::Cache, Self { memory, blocks, capacity, shares })
    }

    /// `borrowed` is the unused part of the engine's block cache.
    pub(super) fn set_demand(&self, wanted: u64, borrowed: u64) {
        let mut shares = self.shares.lock();
        (shares.wanted, shares.borrowed) = (wanted, borrowed);
        self.divide(&shares);
    }

    fn divide(&self, &Shares { wanted, borrowed, allowed }: &Shares) {
        let own = self.capacity.min(allowed);
        let for_blocks = self.memory.as_ref().map_or(own, |memory| {
            let used = memory.cede(self.capacity - own + wanted.min(own / 2));
            own.saturating_sub(used).saturating_add(borrowed).min(allowed.saturating_sub(used))
        });
        self.blocks.set_capacity(usize::try_from(for_blocks).unwrap_or(usize::MAX));
    }
}

impl Consumer for ColumnCache {
    fn bytes(&self) -> u64 {
        self.memory.as_ref().map_or(0, |memory| memory.bytes()) + self.blocks.bytes() as u64
    }

    fn capacity(&self) -> Option<u64> {
        let borrowed = Some(self.shares.lock().borrowed).filter(|_| self.blocks.bytes() > 0);
        Some(self.capacity.saturating_add(borrowed.unwrap_or(0)))
    }

    fn restrict(&self, bytes_max: u64) {
        let mut shares = self.shares.lock();
        shares.allowed = bytes_max;
        self.divide(&shares);
    }
}

/// The changed rows of all parts.
pub(super) struct Deltas {
    pub(super) budget: Arc<Budget>,
    bytes_max: u64,
}

impl Deltas {
    /// They may take as much as the column cache, within bounds of their own: unlike it, they cannot shrink.
    pub(super) fn new(column_cache_bytes: u64, changes_max: usize) -> Arc<Self> {
        let bytes_max = budget().share(4, 0, column_cache_bytes).max(budget().share(16, 8 << 20, 64 << 20));
        let own = Budget::new(usize::try_from(bytes_max).unwrap_or(usize::MAX), changes_max);
        budget().track("columnar changes", Class::Reserved, Self { budget: own, bytes_max })
    }
}

impl Consumer for Deltas {
    fn bytes(&self) -> u64 {
        self.budget.bytes() as u64
    }

    fn capacity(&self) -> Option<u64> {
        Some(self.bytes_max)
    }
}
