//! The cache options shared by `serve` and `join`.

use clap::Args;
use tidewater_daemon::Size;
use tidewater_store_server::Settings as StoreSettings;
use tidewater_types::machine;

/// Sizes of a store's caches.
#[derive(Args, Clone, Copy)]
pub struct CacheOptions {
    /// Memory for blocks of the data files, such as `4GiB`. The default is a quarter of the machine's memory for
    /// `serve`, and 512 MiB for `join`.
    #[arg(long, value_name = "SIZE")]
    cache_size: Option<Size>,
    /// Memory for decoded columns of tables that are often read and rarely written; 0 disables it. The default is half
    /// of --cache-size.
    #[arg(long, value_name = "SIZE")]
    column_cache_size: Option<Size>,
}

impl CacheOptions {
    /// Applies the default for a server that has the machine to itself.
    pub fn sized_for_machine(self) -> Self {
        Self { cache_size: self.cache_size.or(machine::memory_bytes().map(|all| Size::b(all / 4))), ..self }
    }

    /// The size of the block cache, unless it is the store's default.
    pub fn block_bytes(self) -> Option<u64> {
        self.cache_size.map(|size| size.as_u64())
    }

    /// The size of the column cache, unless it is the store's default.
    pub fn column_bytes(self) -> Option<u64> {
        self.column_cache_size.map(|size| size.as_u64()).or(self.block_bytes().map(|bytes| bytes / 2))
    }

    /// The size of the row cache: an eighth of the block cache, but no less than the store's default.
    pub fn row_bytes(self, default: u64) -> u64 {
        default.max(self.block_bytes().unwrap_or(0) / 8)
    }

    /// The default settings of a cluster's store, with these caches.
    pub fn store_settings(self) -> StoreSettings {
        let mut store = StoreSettings::default();
        tidewater_daemon::set(&mut store.storage.block_cache, self.cache_size);
        tidewater_daemon::set(&mut store.storage.column_cache, self.column_bytes().map(Size::b));
        store.storage.row_cache = Size::b(self.row_bytes(store.storage.row_cache.as_u64()));
        store
    }
}
