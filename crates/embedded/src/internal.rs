//! The functions that configure a standalone database, for tests that must run what ships. They are not part of the
//! stable API.
//!
//! The public ways to open a database, and `tidewater serve`, call these functions with [`Setup::default`].

use std::path::PathBuf;
use std::sync::Arc;

use tidewater_kv::{DiskWatch, Engine, FolderDisk, MemoryEngine, NodeConfig};
use tidewater_mpp::{MppConfig, MppStore};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver, Storage};
use tidewater_proto::StoreService;
use tidewater_session::{DatabaseOptions, Extensions, NewDatabase, TableSplit, ThreadSleeper};
use tidewater_txn::{OnePhaseCommit, TxnConfig};
use tidewater_types::clock::{SystemClock, WallClock};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::runtime::Handle;

pub use crate::arrow_table::ArrowTable;
pub use crate::batches::Layout;
use crate::direct::DirectConnector;
pub use crate::template::Template;
use crate::{Database, KeyValueStore, OpenError, OpenOptions};

/// With less free disk space than this, writes that add data are refused.
const DISK_RESERVE_BYTES: u64 = 1 << 30;

/// Wraps the store that the client calls. The wrapper must forward [`StoreService::direct`].
pub type WrapStore = Box<dyn FnOnce(Arc<dyn StoreService>) -> Arc<dyn StoreService> + Send>;

/// Changes the options of the SQL layer just before it opens.
pub type AdjustSql = Box<dyn FnOnce(&mut DatabaseOptions) + Send>;

/// What a test replaces in a standalone database. The default replaces nothing.
#[derive(Default)]
#[non_exhaustive]
pub struct Setup {
    /// The shortcuts of the engine, the store and the SQL layer.
    pub shortcuts: Shortcuts,
    /// The clock of the placement driver and the SQL layer. The store's is [`NodeConfig::clock`].
    pub clock: Option<Arc<dyn WallClock>>,
    /// The engine and the placement driver's storage, instead of those that [`OpenOptions::path`] selects.
    pub storage: Option<(Arc<dyn Engine>, Arc<dyn Storage>)>,
    /// The settings of the placement driver.
    pub pd: PdConfig,
    /// The settings of the client, except for its seed and [`TxnConfig::one_phase_commit`].
    pub txn: TxnConfig,
    /// Observes requests or injects faults.
    pub wrap_store: Option<WrapStore>,
    /// Used only by [`open_database`].
    pub adjust_sql: Option<AdjustSql>,
    /// What a new database begins with, instead of [`NewDatabase`].
    pub template: Option<Arc<Template>>,
}

/// Opens a database as [`Database::open_with_extensions`] does. A new one is a copy of the template.
pub async fn open_from_template(
    options: OpenOptions,
    template: Arc<Template>,
    extensions: Extensions,
) -> Result<Database, OpenError> {
    let setup = Setup { template: Some(template), ..Setup::default() };
    open_database(crate::memory::prepare(options)?, &NewDatabase::default(), extensions, setup).await
}

/// A connection over a session of any SQL layer, such as a node of a cluster.
pub fn connection(session: tidewater_session::Session) -> crate::Connection {
    crate::Connection::new(session)
}

/// Opens the placement driver, the store and its client. Their background tasks run on the current runtime.
pub async fn open_store(options: OpenOptions, setup: Setup) -> Result<KeyValueStore, OpenError> {
    let Setup { shortcuts, clock, storage, pd, txn, wrap_store, adjust_sql: _, template } = setup;
    let (engine, storage): (Arc<dyn Engine>, Arc<dyn Storage>) = match (storage, &options.path) {
        (Some(storage), _) => storage,
        (None, Some(path)) => {
            let (engine, storage) = crate::directory::open(path, &options, shortcuts).await?;
            (Arc::new(engine), Arc::new(storage))
        }
        (None, None) => (Arc::new(MemoryEngine::new()), Arc::new(MemoryStorage::new())),
    };
    let pd = PlacementDriver::open(pd, storage, clock.unwrap_or_else(|| Arc::new(SystemClock)))?;
    let watch = |path: &PathBuf| DiskWatch {
        disk: Arc::new(FolderDisk(path.clone())),
        reserve_bytes: DISK_RESERVE_BYTES,
    };
    let store = NodeConfig {
        // The store does not listen on the network.
        address: String::new(),
        // There is no other store that could lead a part of a busy region.
        split_qps_threshold: 0,
        split_byte_threshold: 0,
        compute: options.compute.or(options.store.compute),
        disk: options.store.disk.or(options.path.as_ref().map(watch)),
        ..options.store
    };
    let one_phase_commit = match store.raft {
        None if shortcuts.has(Shortcut::CommitAcrossRegions) => OnePhaseCommit::AcrossRegions,
        _ => OnePhaseCommit::WhenPossible,
    };
    let node = tidewater_kv::internal::open_node(store, engine, pd.clone(), None, shortcuts).await?;
    let mut mpp = MppConfig::new("");
    mpp.shortcuts = shortcuts;
    let mut service: Arc<dyn StoreService> = MppStore::new(node.clone(), pd.clone(), None, mpp);
    if let Some(wrap) = wrap_store {
        service = wrap(service);
    }
    let config = TxnConfig { seed: options.seed, one_phase_commit, ..txn };
    let client = tidewater_txn::internal::new_client(
        pd.clone(),
        Arc::new(DirectConnector(service)),
        config,
        shortcuts,
    );
    // No other store could take the write.
    client.fail_fast_on_full_disk();
    if let Some(template) = template {
        template.apply(&client).await.map_err(|error| tidewater_statement::error::from_txn(&error))?;
    }
    Ok(KeyValueStore { client, pd, node })
}

/// Opens a store with [`open_store`], and the SQL layer above it.
pub async fn open_database(
    options: OpenOptions,
    new: &NewDatabase,
    extensions: Extensions,
    mut setup: Setup,
) -> Result<Database, OpenError> {
    let clock = Arc::clone(setup.clock.get_or_insert_with(|| Arc::new(SystemClock)));
    let seed = if options.seed == 0 { clock.now_micros().unsigned_abs() } else { options.seed };
    let current = Handle::try_current().ok().filter(|runtime| runtime.metrics().num_workers() > 1);
    let compute = options.compute.clone().or(current);
    let server_version = options.server_version.clone().unwrap_or_default();
    let (column_cache_bytes, adjust_sql) = (options.store.column_cache_bytes, setup.adjust_sql.take());
    let store = open_store(OpenOptions { seed, ..options }, setup).await?;
    let mut database_options = DatabaseOptions {
        txn: Arc::new(store.client.clone()),
        clock,
        compute,
        seed,
        server_version,
        split_tables: TableSplit::Never,
        gc: true,
        protocol: Default::default(),
        result_cache: None,
        several_nodes: false,
        sleeper: Some(Arc::new(ThreadSleeper)),
    };
    if let Some(adjust) = adjust_sql {
        adjust(&mut database_options);
    }
    let sql = tidewater_session::Database::open_with_extensions(database_options, new, extensions).await?;
    sql.set_column_cache_size(column_cache_bytes);
    Ok(Database::new(sql, store))
}
