//! The newest entries of a log, which are kept in memory for the state machine and for followers.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use tidewater_resource::internal::memory::{Class, Consumer, budget};

use super::size_of;
use crate::types::Entry;

/// Bytes of flushed entries that one log keeps for followers that are slightly behind.
pub(crate) const TAIL_BYTES_MAX: usize = 256 << 10;

/// The memory of all tails of a store.
pub(crate) struct TailMemory {
    bytes: AtomicUsize,
    /// Above this, a tail keeps no entry that is flushed and applied.
    bytes_max: usize,
}

impl TailMemory {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        budget().track("Raft log tails", Class::Reserved, Self { bytes: AtomicUsize::new(0), bytes_max })
    }
}

impl Consumer for TailMemory {
    fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed) as u64
    }
}

/// Consecutive entries. All that are not yet on the device are among them.
pub(super) struct Tail {
    entries: VecDeque<Entry>,
    bytes: usize,
    memory: Arc<TailMemory>,
    /// Whether an entry was appended since the last call of [`Self::release_if_idle`].
    has_grown: bool,
}

impl Tail {
    pub(super) fn new(memory: Arc<TailMemory>) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, memory, has_grown: false }
    }

    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    pub(super) fn starting_at(&self, index: u64) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.log_id.index < index)..)
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += size_of(&entry);
        self.memory.bytes.fetch_add(size_of(&entry), Relaxed);
        self.entries.push_back(entry);
        self.has_grown = true;
    }

    /// Removes the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        while self.entries.back().is_some_and(|back| back.log_id.index >= index) {
            let removed = self.entries.pop_back();
            self.release(removed);
        }
    }

    /// Removes entries up to `index` while more than `bytes_kept` remain.
    pub(super) fn evict(&mut self, index: u64, bytes_kept: usize) {
        while self.bytes > bytes_kept && self.first_index().is_some_and(|first| first <= index) {
            let removed = self.entries.pop_front();
            self.release(removed);
        }
    }

    /// Removes what exceeds the limits. The entries up to `index` are flushed and applied.
    pub(super) fn settle(&mut self, index: u64) {
        let is_scarce = self.memory.bytes.load(Relaxed) > self.memory.bytes_max;
        self.evict(index, if is_scarce { 0 } else { TAIL_BYTES_MAX });
    }

    /// Leaves the memory to active logs, if nothing was appended since the last call.
    pub(super) fn release_if_idle(&mut self, flushed: u64) {
        if !std::mem::take(&mut self.has_grown) {
            self.evict(flushed, 0);
            self.entries.shrink_to_fit();
        }
    }

    fn release(&mut self, removed: Option<Entry>) {
        let bytes = removed.as_ref().map_or(0, size_of);
        self.bytes -= bytes;
        self.memory.bytes.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.memory.bytes.fetch_sub(self.bytes, Relaxed);
    }
}
