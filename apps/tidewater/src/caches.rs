//! The memory options shared by `serve` and `join`.

use clap::Args;
use tidewater_daemon::Size;
use tidewater_daemon::internal::{MemoryOptions, SERVER_MEMORY_MIN};
use tidewater_kv::internal::CacheSizes;
use tidewater_store_server::Settings as StoreSettings;

/// The memory limit, and the sizes of a store's caches.
#[derive(Args, Clone, Copy)]
pub struct CacheOptions {
    #[command(flatten)]
    memory: MemoryOptions,
    /// Memory for blocks of the data files, such as `1GiB`. The default is a quarter of --memory.
    #[arg(long, value_name = "SIZE")]
    cache_size: Option<Size>,
    /// Memory for decoded columns of tables that are often read and rarely written; 0 disables it. The default is half
    /// of --cache-size.
    #[arg(long, value_name = "SIZE")]
    column_cache_size: Option<Size>,
}

impl CacheOptions {
    /// Sets the memory limit of the process.
    pub fn apply_limit(self) -> anyhow::Result<()> {
        self.memory.apply(SERVER_MEMORY_MIN)
    }

    /// The sizes under that limit.
    pub fn sizes(self) -> CacheSizes {
        let mut sizes = CacheSizes::for_server(self.cache_size.map(|size| size.as_u64()));
        tidewater_daemon::set(&mut sizes.column, self.column_cache_size.map(|size| size.as_u64()));
        sizes
    }

    /// The default settings of a cluster's store, with these caches.
    pub fn store_settings(self) -> StoreSettings {
        let (sizes, mut store) = (self.sizes(), StoreSettings::default());
        store.storage.block_cache = Size::b(sizes.block);
        store.storage.column_cache = Size::b(sizes.column);
        store.storage.row_cache = Size::b(sizes.row);
        store
    }
}
