//! What a statement makes the stores do. Unlike its time, that does not depend on what else runs.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use tidewater_proto::coprocessor;

/// A seek costs about as much as reading so many keys in a row.
const KEYS_PER_SEEK: u64 = 8;

/// Counts the work of all scans of a statement.
#[derive(Debug, Default)]
pub struct ReadWork {
    keys: AtomicU64,
    is_unknown: AtomicBool,
}

impl ReadWork {
    /// In keys read one after the other; `None` if a cache has answered for a scan.
    pub fn keys(&self) -> Option<u64> {
        (!self.is_unknown.load(Relaxed)).then(|| self.keys.load(Relaxed))
    }

    pub(crate) fn add(&self, ranges: usize, response: &coprocessor::Response) {
        self.is_unknown.fetch_or(response.is_cache_hit, Relaxed);
        if let Some(scan) =
            response.exec_details_v2.as_ref().and_then(|details| details.scan_detail_v2.as_ref())
        {
            self.keys.fetch_add(scan.processed_versions + KEYS_PER_SEEK * ranges as u64, Relaxed);
        }
    }
}
