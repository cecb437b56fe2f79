//! Sorted runs in temporary files, for the writes and locks of transactions that outgrow memory.
//!
//! A write buffer that reaches its threshold moves its entries and its undo log into a *run*. The runs form a small
//! log-structured merge tree that belongs to one buffer and is never recovered.
//!
//! Each version of a key carries an *epoch*: the id of the innermost stage that was open when it was written. Ids
//! increase, so the writes since an open stage are exactly those whose epoch is at least its id. A rollback therefore
//! does no I/O: it drops the runs that have only such epochs, and hides them in the others. Runs are merged across open
//! stages, and keep an older version of a key only while a rollback can restore it.
//!
//! `run` has the format, `layers` the lookups, `scan` the cursors and `tiers` the merging.

mod file;
mod layers;
mod map;
mod page;
mod run;
mod scan;
mod tiers;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::{fmt, io};

use tidewater_codec::Key;
use tidewater_resource::internal::memory::{Budget, Class, Consumer, Pressure, budget};

pub(crate) use layers::{Layer, Layers};
pub use map::{MapCursor, SpillMap};
pub(crate) use run::RunWriter;
pub(crate) use scan::SpilledWrites;
pub(crate) use tiers::Tiers;

use crate::TxnError;

/// When all buffers together hold this many thresholds, they spill early.
const SHARED_THRESHOLDS: usize = 4;
/// A buffer that spills early holds at least the threshold divided by this.
const EARLY_DIVISOR: usize = 16;
/// A buffer reports its memory in steps of this size, so small transactions touch no shared counter.
const REPORT_BYTES: usize = 64 << 10;
/// A tiny threshold grows with the transaction up to this size, or tests with many rows would create as many files.
const GROWN_THRESHOLD_MAX: usize = 256 << 10;
/// The key limit of a batch of locks is the threshold divided by this.
const THRESHOLD_BYTES_PER_KEY: usize = 256;

const QUOTA_EXCEEDED: &str = "Out Of Quota For Local Temporary Space!";
const FILE_FAILED: &str = "Temporary file write failure";

/// The directory of temporary files, and the quota that they share with others.
pub trait TempSpace: Send + Sync {
    /// Where to create the next file.
    fn directory(&self) -> PathBuf;
    /// Takes bytes from the quota; false if it does not have them.
    fn reserve(&self, bytes: u64) -> bool;
    /// Gives reserved bytes back.
    fn release(&self, bytes: u64);
}

/// When and where the transactions of a node spill.
pub struct Spill {
    space: Box<dyn TempSpace>,
    threshold: Option<usize>,
    budget: &'static Budget,
    disk_bytes: AtomicU64,
    /// The memory that all buffers have reported.
    buffer_bytes: AtomicUsize,
    /// The memory of the indexes and filters of all runs.
    index_bytes: AtomicUsize,
}

impl Spill {
    /// A threshold of a few keys, for tests of the large path.
    pub const FEW_KEYS: usize = 1024;

    /// Without a `threshold` in bytes of memory, it follows the memory budget of the process.
    pub fn new(space: Box<dyn TempSpace>, threshold: Option<usize>) -> Arc<Self> {
        Self::with_budget(space, threshold, budget())
    }

    /// Like [`Self::new`], with a fixed threshold and a disk quota of its own.
    pub fn in_directory(directory: &Path, threshold: usize, quota: u64) -> Arc<Self> {
        Self::new(Box::new(OwnSpace { directory: directory.to_owned(), room: quota.into() }), Some(threshold))
    }

    /// The memory that one write buffer or lock table may take before it spills.
    pub fn threshold(&self) -> usize {
        self.threshold.unwrap_or_else(|| self.budget.share(32, 2 << 20, 64 << 20) as usize)
    }

    /// The number of keys that a statement may collect before it locks them, from 1 to `keys_max`.
    pub fn batch_keys(&self, keys_max: usize) -> usize {
        (self.threshold() / THRESHOLD_BYTES_PER_KEY).clamp(1, keys_max)
    }

    /// The size of all files.
    pub fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Relaxed)
    }

    fn with_budget(
        space: Box<dyn TempSpace>,
        threshold: Option<usize>,
        budget: &'static Budget,
    ) -> Arc<Self> {
        let (disk_bytes, buffer_bytes, index_bytes) = Default::default();
        let spill = Arc::new(Self { space, threshold, budget, disk_bytes, buffer_bytes, index_bytes });
        budget.register("spilled transaction indexes", Class::Reserved, Arc::<Self>::downgrade(&spill));
        spill
    }

    /// The threshold, lowered while memory is scarce or many transactions are large.
    fn current_threshold(&self) -> usize {
        let threshold = self.threshold();
        let is_scarce = self.budget.pressure() >= Pressure::Spill
            || self.buffer_bytes.load(Relaxed) > SHARED_THRESHOLDS * threshold;
        if is_scarce { threshold / EARLY_DIVISOR } else { threshold }
    }

    fn may_cache_directory(&self) -> bool {
        self.budget.pressure() < Pressure::Spill && self.bytes() < self.budget.share(16, 2 << 20, 256 << 20)
    }
}

impl Consumer for Spill {
    fn bytes(&self) -> u64 {
        self.index_bytes.load(Relaxed) as u64
    }
}

impl fmt::Debug for Spill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spill").field("directory", &self.space.directory()).finish_non_exhaustive()
    }
}

/// One buffer's part of the memory that a [`Spill`] watches.
#[derive(Debug)]
pub(crate) struct Account {
    spill: Arc<Spill>,
    reported: usize,
    is_due: bool,
}

impl Account {
    pub(crate) fn new(spill: &Arc<Spill>) -> Self {
        Self { spill: Arc::clone(spill), reported: 0, is_due: false }
    }

    pub(crate) fn spill(&self) -> &Arc<Spill> {
        &self.spill
    }

    /// Records the memory of the buffer, and tells whether it should spill.
    #[inline]
    pub(crate) fn update(&mut self, memory: usize, spilled: &Layers) -> bool {
        if let Some(fixed) = self.spill.threshold {
            return memory > fixed && memory > (spilled.bytes() / 16).min(GROWN_THRESHOLD_MAX);
        }
        if self.is_due || memory.abs_diff(self.reported) >= REPORT_BYTES {
            self.spill.buffer_bytes.fetch_add(memory, Relaxed);
            self.spill.buffer_bytes.fetch_sub(std::mem::replace(&mut self.reported, memory), Relaxed);
            self.is_due = memory > self.spill.current_threshold();
        }
        self.is_due
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        if self.reported > 0 {
            self.spill.buffer_bytes.fetch_sub(self.reported, Relaxed);
        }
    }
}

struct OwnSpace {
    directory: PathBuf,
    room: AtomicU64,
}

impl TempSpace for OwnSpace {
    fn directory(&self) -> PathBuf {
        self.directory.clone()
    }

    fn reserve(&self, bytes: u64) -> bool {
        self.room.fetch_update(Relaxed, Relaxed, |room| room.checked_sub(bytes)).is_ok()
    }

    fn release(&self, bytes: u64) {
        self.room.fetch_add(bytes, Relaxed);
    }
}

/// The message for clients, if an error is that of a temporary file.
///
/// [`TxnError`] is exhaustive and cannot gain a variant. Only transactions of the SQL layer raise these errors.
pub(crate) fn file_failure(error: &TxnError) -> Option<&str> {
    match error {
        TxnError::Store { reason, .. } if reason == QUOTA_EXCEEDED || reason.starts_with(FILE_FAILED) => {
            Some(reason)
        }
        _ => None,
    }
}

fn quota_error() -> TxnError {
    TxnError::Store { place: Box::default(), reason: QUOTA_EXCEEDED.to_owned() }
}

fn io_error(error: &io::Error) -> TxnError {
    TxnError::Store { place: Box::default(), reason: format!("{FILE_FAILED}: {error}") }
}

/// Whether a key lies in a range whose end, if empty, is unbounded.
pub(crate) fn contains(range: &Range<Key>, key: &[u8]) -> bool {
    range.start.as_bytes() <= key && is_below(key, range.end.as_bytes())
}

fn is_below(key: &[u8], end: &[u8]) -> bool {
    end.is_empty() || key < end
}

#[cfg(test)]
mod tests;
