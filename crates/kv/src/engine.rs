//! The engine seam: three ordered maps of bytes, snapshots of them, and atomic write batches over them.
//!
//! Two engines implement it: [`MemoryEngine`] always, `RocksEngine` behind the default feature `rocksdb`.
//! `engine/conformance.rs` runs the same suite on both. The seam knows nothing of transactions or regions, and only
//! its optional hints depend on the meaning of keys.

#[cfg(test)]
pub(crate) mod conformance;
pub(crate) mod journal;
mod memory;
#[cfg(feature = "rocksdb")]
mod rocks;
mod tracking;

use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{Pairs, TimeStamp};

use crate::mvcc::Direction;

pub use memory::MemoryEngine;
#[cfg(feature = "rocksdb")]
pub use rocks::{
    KeySpan, Loss, OfflineStore, RocksConfig, RocksEngine, StoreProblem, StoreSurvey, VerifiedEngine,
};
pub(crate) use tracking::TrackingEngine;

/// A column family: one ordered map of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cf {
    /// Values too long for a record, and the node's own metadata.
    Default,
    /// Locks of transactions on their way.
    Lock,
    /// What was committed or rolled back, and when.
    Write,
}

impl Cf {
    /// All families.
    pub const ALL: [Self; 3] = [Self::Default, Self::Lock, Self::Write];

    /// The name on disk.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Lock => "lock",
            Self::Write => "write",
        }
    }
}

/// What has to be true before a write returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Durability {
    /// It is visible; a power failure may undo it, together with everything written after it.
    Buffered,
    /// It, and everything written before it, survives a power failure.
    Sync,
}

/// Whether [`Engine::write`] waits for a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteCost {
    /// Memory only: callers may write inline.
    Memory,
    /// A device: callers share one writer and its fsync.
    Device,
}

/// Why an engine could not do its work.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The device or the library below failed.
    #[error("the storage engine failed to {operation}: {reason}")]
    Failed {
        /// What was tried.
        operation: &'static str,
        /// What the library said.
        reason: String,
    },
    /// An earlier write failed; nothing more is accepted, so that nothing acknowledged can be contradicted.
    #[error("the store is read-only because a write failed: {reason}")]
    ReadOnly {
        /// The failure that closed the store for writing.
        reason: String,
    },
    /// A stored record does not decode.
    #[error("corrupt {what} in the store: {reason}")]
    Corrupt {
        /// What was read.
        what: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// The data directory was written by a newer release.
    #[error("the data has format {found}, but this release supports up to {supported}; use a newer release")]
    NewerFormat {
        /// The version found.
        found: u32,
        /// The newest version known here.
        supported: u32,
    },
}

/// One step of a [`WriteBatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteOp {
    /// Sets a key.
    Put {
        /// Where.
        cf: Cf,
        /// The key.
        key: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// Removes a key.
    Delete {
        /// Where.
        cf: Cf,
        /// The key.
        key: Vec<u8>,
    },
}

/// Writes that become visible together or not at all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteBatch {
    ops: Vec<WriteOp>,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    fn of_pairs(cf: Cf, pairs: &Pairs) -> Self {
        let put =
            |(key, value): (&[u8], &[u8])| WriteOp::Put { cf, key: key.to_vec(), value: value.to_vec() };
        Self { ops: pairs.iter().map(put).collect() }
    }

    /// Sets a key; later steps win.
    pub fn put(&mut self, cf: Cf, key: Vec<u8>, value: Vec<u8>) {
        self.ops.push(WriteOp::Put { cf, key, value });
    }

    /// Removes a key; no error if it is not there.
    pub fn delete(&mut self, cf: Cf, key: Vec<u8>) {
        self.ops.push(WriteOp::Delete { cf, key });
    }

    /// Adds the steps of another batch after this one's.
    pub fn append(&mut self, other: Self) {
        if self.ops.is_empty() {
            *self = other;
        } else {
            self.ops.extend(other.ops);
        }
    }

    /// No steps?
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// The steps in order.
    pub fn ops(&self) -> &[WriteOp] {
        &self.ops
    }

    /// The steps in order.
    pub fn into_ops(self) -> Vec<WriteOp> {
        self.ops
    }

    /// Bytes of keys and values.
    pub fn size(&self) -> usize {
        self.ops
            .iter()
            .map(|op| match op {
                WriteOp::Put { key, value, .. } => key.len() + value.len(),
                WriteOp::Delete { key, .. } => key.len(),
            })
            .sum()
    }
}

/// How an iterator will be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IteratorUse {
    /// In order, over any part of its bounds.
    #[default]
    Range,
    /// Only versions of the key of the first seek: the engine may use its bloom filters.
    Versions,
}

/// The part of a family an iterator sees.
#[derive(Debug, Clone, Default)]
pub struct IteratorOptions {
    /// First key, inclusive; empty is unbounded.
    pub lower: Vec<u8>,
    /// Last key, exclusive; `None` is unbounded.
    pub upper: Option<Vec<u8>>,
    /// What it is for.
    pub usage: IteratorUse,
    /// Whether blocks read on the way shall displace others from the cache.
    pub fill_cache: bool,
}

impl IteratorOptions {
    /// A scan of `lower..upper` that warms the cache.
    pub fn range(lower: Vec<u8>, upper: Option<Vec<u8>>) -> Self {
        Self { lower, upper, usage: IteratorUse::Range, fill_cache: true }
    }
}

/// An entry that an iterator stands on.
type KeyAndValue<'a> = (&'a [u8], &'a [u8]);

/// An ordered walk. Not positioned until the first seek; every move tells whether it stands on an entry.
pub trait EngineIterator: Send {
    /// To the first entry at or after `key`.
    fn seek(&mut self, key: &[u8]) -> Result<bool, EngineError>;
    /// To the last entry at or before `key`.
    fn seek_for_prev(&mut self, key: &[u8]) -> Result<bool, EngineError>;
    /// To the last entry.
    fn seek_to_last(&mut self) -> Result<bool, EngineError>;
    /// To the next entry; must stand on one.
    fn next(&mut self) -> Result<bool, EngineError>;
    /// [`Self::next`], with the key and the value that it comes to: one call for each entry of a scan.
    fn next_entry(&mut self) -> Result<Option<KeyAndValue<'_>>, EngineError> {
        Ok(self.next()?.then(|| (self.key(), self.value())))
    }
    /// To the previous entry; must stand on one.
    fn prev(&mut self) -> Result<bool, EngineError>;
    /// Whether it stands on an entry.
    fn valid(&self) -> bool;
    /// The entry's key, until the next move; empty when it stands on none.
    fn key(&self) -> &[u8];
    /// The entry's value, until the next move; empty when it stands on none.
    fn value(&self) -> &[u8];
}

/// The engine as it was at one moment.
pub trait Snapshot: Send + Sync {
    /// Reads one key.
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError>;
    /// Walks a family; the iterator keeps the snapshot alive.
    fn iterator(&self, cf: Cf, options: IteratorOptions) -> Box<dyn EngineIterator>;
    /// If a data key is in a range of [`Cf::Write`] known to have no row at `read_ts`, returns the range's far end.
    fn skip_deleted(&self, _key: &[u8], _direction: Direction, _read_ts: TimeStamp) -> Option<Vec<u8>> {
        None
    }
    /// Hints that a scan has stepped over many deleted rows between two data keys.
    fn report_deleted(&self, _start: &[u8], _end: &[u8]) {}
}

/// Ordered maps of bytes that survive the process (or not: the memory engine).
pub trait Engine: Send + Sync {
    /// The state now.
    fn snapshot(&self) -> Arc<dyn Snapshot>;
    /// Reads the newest value of one key.
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError>;
    /// The capacity of the block cache, if there is one.
    fn block_cache_bytes(&self) -> Option<usize> {
        None
    }
    /// The part of that capacity that holds no blocks.
    fn unused_block_cache_bytes(&self) -> usize {
        0
    }
    /// Changes that capacity.
    fn resize_block_cache(&self, _bytes: usize) {}
    /// Applies a batch atomically.
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError>;
    /// Sets many keys, which are in ascending order, atomically and durably.
    fn ingest(&self, cf: Cf, run: &Pairs) -> Result<(), EngineError> {
        self.write(WriteBatch::of_pairs(cf, run), Durability::Sync)
    }
    /// Removes all keys in `start..end` for good, without regard to snapshots of it.
    fn delete_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError>;
    /// Removes the keys in `start..end` as a buffered write; snapshots keep them. The caller must exclude concurrent
    /// writes to that range.
    #[doc(hidden)]
    fn clear_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
        let range = IteratorOptions::range(start.to_vec(), Some(end.to_vec()));
        let (mut keys, mut batch) = (self.snapshot().iterator(cf, range), WriteBatch::new());
        keys.seek(start)?;
        while keys.valid() {
            batch.delete(cf, keys.key().to_vec());
            keys.next()?;
        }
        self.write(batch, Durability::Buffered)
    }
    /// Makes everything written so far durable and compact on the device.
    fn flush(&self) -> Result<(), EngineError>;
    /// Rewrites the files of `start..end` in all families without what has been deleted. Blocks until that is done.
    fn compact_range(&self, _start: &[u8], _end: &[u8]) -> Result<(), EngineError> {
        Ok(())
    }
    /// Roughly how many bytes `start..end` takes.
    fn approximate_size(&self, cf: Cf, start: &[u8], end: &[u8]) -> u64;
    /// Whether writes wait for a device.
    fn write_cost(&self) -> WriteCost;
    /// Returns false only if [`Cf::Lock`] is known to be empty, as it is while all commits take one phase.
    fn may_hold_locks(&self) -> bool {
        true
    }
    /// How often a read has met damaged data since the engine was opened. Such a read fails with
    /// [`EngineError::Corrupt`].
    fn corruptions(&self) -> u64 {
        0
    }
    /// Why a write would fail or hang now, such as a failed flush or compaction. May block for a few seconds.
    fn write_error(&self) -> Option<EngineError> {
        None
    }
    /// Updates the engine's gauges. The node calls this every ten seconds.
    fn publish_metrics(&self) {}
    /// The directory of the engine's files, if it has any. The store keeps derived data in subdirectories.
    fn directory(&self) -> Option<&std::path::Path> {
        None
    }
    /// The files in which damage was found and which are still in use.
    fn damaged_files(&self) -> Vec<std::path::PathBuf> {
        Vec::new()
    }
    /// Whether more bulk writes would soon make the engine slow down all writers.
    #[doc(hidden)]
    fn is_compaction_behind(&self) -> bool {
        false
    }
    /// Permits files that release 0.1.1 does not understand.
    #[doc(hidden)]
    fn use_finalized_format(&self) {}
    /// The controls of a simulator.
    #[doc(hidden)]
    fn simulated(&self) -> Option<&dyn Simulated> {
        None
    }
}

/// Lets a memory engine reach, without threads and with few rows, the states that a device reaches under load.
pub trait Simulated {
    /// How long the next write waits, with its latches and its locks in memory, before it reaches the engine.
    fn write_latency(&self) -> std::time::Duration;
    /// Whether the next write reports each table and index in which it deletes a row.
    fn reports_deletions(&self) -> bool;
    /// A planted bug: writes do not cut their rows out of dead spans.
    fn forgets_cuts(&self) -> bool;
}
