//! The sizes of a store's caches, derived from the memory limit.

use tidewater_resource::internal::memory::{Pressure, budget};

/// The block cache of a process without a limit, and the largest default of a database that is embedded in a program.
const BLOCK_BYTES_DEFAULT: u64 = 512 << 20;

/// The capacities of a store's caches, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheSizes {
    /// The block cache.
    pub block: u64,
    /// The column cache.
    pub column: u64,
    /// The row cache.
    pub row: u64,
}

impl CacheSizes {
    /// For a server, whose block cache defaults to a quarter of the limit.
    pub fn for_server(block: Option<u64>) -> Self {
        let block = block.or(budget().limit().map(|limit| limit / 4)).unwrap_or(BLOCK_BYTES_DEFAULT);
        Self { block, column: block / 2, row: (block / 8).max(budget().share(32, 1 << 20, 64 << 20)) }
    }

    /// For a database that shares its process with a host program.
    pub fn for_library() -> Self {
        Self::for_server(Some(budget().share(4, 1 << 20, BLOCK_BYTES_DEFAULT)))
    }

    /// Logs a warning if the caches cannot fill up within the limit.
    pub fn warn_unless_fitting(block: u64, column: u64, row: u64) {
        let total = block.saturating_add(column).saturating_add(row);
        if let Some(limit) = budget().limit().filter(|limit| total > Pressure::Shrink.threshold(*limit)) {
            tracing::warn!(
                caches_mib = total >> 20,
                limit_mib = limit >> 20,
                "the configured caches do not fit in the memory limit, and will be kept smaller"
            );
        }
    }
}
