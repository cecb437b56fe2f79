//! What a statement makes the stores do. Unlike its time, that does not depend on what else runs.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A seek costs about as much as reading so many keys in a row.
const KEYS_PER_SEEK: u64 = 8;
/// The approximate number of rows of a column file that cost as much as one key.
pub(crate) const COLUMNAR_ROWS_PER_KEY: u64 = 32;

/// Counts the work of all scans of a statement.
#[derive(Debug, Default)]
pub struct ReadWork {
    keys: AtomicU64,
    is_unknown: AtomicBool,
}

impl ReadWork {
    /// In keys read sequentially; `None` if incomplete. A cached result counts the keys that it was computed from.
    pub fn keys(&self) -> Option<u64> {
        (!self.is_unknown.load(Relaxed)).then(|| self.keys.load(Relaxed))
    }

    /// Notes that part of the statement reads on other nodes, where it is not counted.
    pub fn mark_incomplete(&self) {
        self.is_unknown.store(true, Relaxed);
    }

    pub(crate) fn add(&self, ranges: usize, keys: u64) {
        self.keys.fetch_add(keys + KEYS_PER_SEEK * ranges as u64, Relaxed);
    }
}
