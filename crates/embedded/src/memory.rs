//! The memory limit of a process that embeds databases.

use tidewater_kv::NodeConfig;
use tidewater_kv::internal::CacheSizes;
use tidewater_resource::internal::memory::{LIMIT_MIN, Process, budget, govern};
use tidewater_types::machine;

use crate::{OpenError, OpenOptions};

/// Sets the memory limit of this process. The default is the limit of its control group, or the machine's memory.
///
/// The limit covers the whole process: the program's own memory and all of its databases. Near the limit their caches
/// shrink, statements and transactions spill to disk, new statements wait, and finally the largest is canceled. Call
/// this before opening a database, which then derives the sizes of its caches and buffers from the limit.
///
/// ```
/// tidewater_embedded::set_memory_limit(1 << 30)?;
/// # Ok::<(), tidewater_embedded::MemoryLimitError>(())
/// ```
pub fn set_memory_limit(bytes: u64) -> Result<(), MemoryLimitError> {
    if bytes < LIMIT_MIN {
        return Err(MemoryLimitError { bytes });
    }
    budget().set_limit(bytes);
    Ok(())
}

/// A memory limit below the minimum of 256 MiB.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the memory limit must be at least {} MiB, but is {bytes} bytes", LIMIT_MIN >> 20)]
#[non_exhaustive]
pub struct MemoryLimitError {
    /// The rejected limit.
    pub bytes: u64,
}

/// Starts the governor, and fits the caches that have their default sizes to the limit.
pub(crate) fn prepare(mut options: OpenOptions) -> Result<OpenOptions, OpenError> {
    if budget().limit().is_none()
        && let Some(bytes) = machine::memory_bytes()
    {
        budget().set_limit(bytes);
    }
    govern(Box::new(Host)).map_err(|error| tidewater_kv::EngineError::Failed {
        operation: "start a thread",
        reason: error.to_string(),
    })?;
    let (sizes, defaults, store) = (CacheSizes::for_library(), NodeConfig::default(), &mut options.store);
    if store.column_cache_bytes == defaults.column_cache_bytes {
        store.column_cache_bytes = sizes.column;
    }
    if store.row_cache_bytes == defaults.row_cache_bytes {
        store.row_cache_bytes = sizes.row;
    }
    let block = options.cache_bytes.map_or(sizes.block, |bytes| bytes as u64);
    CacheSizes::warn_unless_fitting(block, store.column_cache_bytes, store.row_cache_bytes);
    Ok(options)
}

/// The program that embeds the database. RocksDB allocates with `malloc`, and so does Rust by default.
struct Host;

impl Process for Host {
    fn release(&mut self) {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        {
            unsafe extern "C" {
                safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
            }
            malloc_trim(0);
        }
    }

    fn is_shared(&self) -> bool {
        true
    }
}
