//! Wiring store, placement driver and SQL layer together.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidewater_kv::{DiskWatch, Engine, EngineError, FolderDisk, MemoryEngine, Node, NodeConfig, NodeError};
use tidewater_mpp::{MppConfig, MppStore};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver, Storage, StorageError};
use tidewater_proto::PdService;
use tidewater_session::{
    DatabaseOptions, Extensions, NewDatabase, Session, SessionOptions, TableSplit, ThreadSleeper,
};
use tidewater_txn::{OnePhaseCommit, TxnClient, TxnConfig};
use tidewater_types::SqlError;
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::runtime::Handle;

use crate::direct::DirectConnector;
use crate::{Connection, Error};

/// With less room on the disk than this nothing is taken in that makes the data larger.
const DISK_RESERVE_BYTES: u64 = 1 << 30;

/// What `@@version` answers: clients look for MySQL's version in front.
const SERVER_VERSION: &str = concat!("8.0.11-Tidewater-v", env!("CARGO_PKG_VERSION"));

/// Where the data lies and how the parts run.
#[derive(Default)]
pub struct OpenOptions {
    /// The data directory; `None` keeps everything in memory.
    pub path: Option<PathBuf>,
    /// The runtime for scans, joins and other work that would hold up the network; `None` takes the current one.
    pub compute: Option<Handle>,
    /// Memory for blocks of the data files; `None` is 512 MiB.
    pub cache_bytes: Option<usize>,
    /// What `@@version` answers; `None` is Tidewater's own, which begins with MySQL's 8.0.11.
    pub server_version: Option<String>,
    /// Seed of everything random that is no secret; 0 takes one from the clock.
    pub seed: u64,
    /// Settings of the store.
    pub store: NodeConfig,
}

/// Why a database did not open. The data is left as it is.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The storage engine.
    #[error("cannot open the store: {0}")]
    Engine(#[from] EngineError),
    /// The placement driver's file.
    #[error("cannot open the placement driver's data: {0}")]
    PdStorage(#[from] StorageError),
    /// The placement driver's content.
    #[error("cannot open the placement driver: {0}")]
    Pd(#[from] tidewater_pd::OpenError),
    /// The storage node.
    #[error("cannot open the store: {0}")]
    Node(#[from] NodeError),
    /// The SQL layer.
    #[error("cannot open the SQL layer: {0}")]
    Sql(#[from] SqlError),
}

impl OpenError {
    /// Whether files are damaged or missing, as opposed to being in use, inaccessible or of a newer release.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Engine(error) | Self::Node(NodeError::Engine(error)) => {
                matches!(error, EngineError::Corrupt { .. })
            }
            Self::PdStorage(StorageError::Io { source, .. }) => source.kind() == std::io::ErrorKind::NotFound,
            Self::PdStorage(error) => {
                matches!(error, StorageError::Corrupt { .. } | StorageError::NotOurs { .. })
            }
            Self::Pd(error) => matches!(error, tidewater_pd::OpenError::Record { .. }),
            Self::Node(error) => matches!(
                error,
                NodeError::ClusterForgotten
                    | NodeError::LogMissing
                    | NodeError::OtherCluster { .. }
                    | NodeError::Region(_)
            ),
            Self::Sql(_) => false,
        }
    }
}

/// An open database without its SQL layer: transactions of keys and values.
pub struct KeyValueStore {
    /// Reads and writes.
    pub client: TxnClient,
    /// The placement driver.
    pub pd: Arc<PlacementDriver>,
    /// The store.
    pub node: Arc<Node>,
}

impl KeyValueStore {
    /// Opens or creates it. Its background tasks run on the current runtime.
    pub async fn open(options: OpenOptions) -> Result<Self, OpenError> {
        let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
        let (engine, storage): (Arc<dyn Engine>, Arc<dyn Storage>) = match &options.path {
            Some(path) => {
                let (engine, storage) = crate::directory::open(path, &options).await?;
                (Arc::new(engine), Arc::new(storage))
            }
            None => (Arc::new(MemoryEngine::new()), Arc::new(MemoryStorage::new())),
        };
        let pd = PlacementDriver::open(PdConfig::default(), storage, clock)?;
        let watch = |path: &PathBuf| DiskWatch {
            disk: Arc::new(FolderDisk(path.clone())),
            reserve_bytes: DISK_RESERVE_BYTES,
        };
        let store = NodeConfig {
            // Nobody comes by way of the network.
            address: String::new(),
            // There is no other store that could lead a part of a busy region.
            split_qps_threshold: 0,
            split_byte_threshold: 0,
            compute: options.compute.or(options.store.compute),
            disk: options.store.disk.or(options.path.as_ref().map(watch)),
            ..options.store
        };
        let one_phase_commit = match store.raft {
            None => OnePhaseCommit::AcrossRegions,
            Some(_) => OnePhaseCommit::WhenPossible,
        };
        let node = Node::open(store, engine, pd.clone() as Arc<dyn PdService>).await?;
        let connector =
            Arc::new(DirectConnector(MppStore::new(node.clone(), pd.clone(), None, MppConfig::new(""))));
        let config = TxnConfig { seed: options.seed, one_phase_commit, ..TxnConfig::default() };
        let client = TxnClient::new(pd.clone(), connector, config);
        // No other store could take the write.
        client.fail_fast_on_full_disk();
        Ok(Self { client, pd, node })
    }
}

/// An open database. Its folder is free again when it, its sessions and its connections are dropped.
pub struct Database {
    sql: Arc<tidewater_session::Database>,
    client: TxnClient,
    // The SQL layer reaches these through services; they live as long as the database.
    node: Arc<Node>,
    pd: Arc<PlacementDriver>,
}

impl Database {
    /// Opens or creates the database in a directory.
    pub async fn open(path: impl AsRef<Path>) -> Result<Self, OpenError> {
        Self::open_with(OpenOptions { path: Some(path.as_ref().to_owned()), ..OpenOptions::default() }).await
    }

    /// A database that is gone when it is closed.
    pub async fn open_in_memory() -> Result<Self, OpenError> {
        Self::open_with(OpenOptions::default()).await
    }

    /// Opens a database. Its background tasks run on the current runtime.
    pub async fn open_with(options: OpenOptions) -> Result<Self, OpenError> {
        Self::open_or_make(options, &NewDatabase::default()).await
    }

    /// Opens a database, and says what it begins with if it has to be made.
    pub async fn open_or_make(options: OpenOptions, new: &NewDatabase) -> Result<Self, OpenError> {
        Self::open_with_extensions(options, new, Extensions::default()).await
    }

    /// Like [`Self::open_or_make`], with the program's own functions, tables, authenticators and hooks.
    pub async fn open_with_extensions(
        options: OpenOptions,
        new: &NewDatabase,
        extensions: Extensions,
    ) -> Result<Self, OpenError> {
        let clock: Arc<dyn WallClock> = Arc::new(SystemClock);
        let seed = if options.seed == 0 { clock.now_micros().unsigned_abs() } else { options.seed };
        let current = Handle::try_current().ok().filter(|runtime| runtime.metrics().num_workers() > 1);
        let compute = options.compute.clone().or(current);
        let server_version = options.server_version.clone().unwrap_or_else(|| SERVER_VERSION.to_owned());
        let column_cache_bytes = options.store.column_cache_bytes;
        let KeyValueStore { client, pd, node } = KeyValueStore::open(OpenOptions { seed, ..options }).await?;
        let database_options = DatabaseOptions {
            txn: Arc::new(client.clone()),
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
        let sql =
            tidewater_session::Database::open_with_extensions(database_options, new, extensions).await?;
        sql.set_column_cache_size(column_cache_bytes);
        Ok(Self { sql, client, node, pd })
    }

    /// A connection that may do everything: statements with parameters, results as Rust types.
    pub fn connect(&self) -> Result<Connection, Error> {
        let options =
            SessionOptions { user: "root".to_owned(), local_files: true, ..SessionOptions::default() };
        Ok(Connection::new(self.sql.session(options)?))
    }

    /// A session that may do everything: the layer below a connection, with results in chunks.
    pub fn session(&self) -> Result<Session, SqlError> {
        self.sql.session(SessionOptions { user: "root".to_owned(), ..SessionOptions::default() })
    }

    /// The SQL layer, for servers.
    pub fn sql(&self) -> &Arc<tidewater_session::Database> {
        &self.sql
    }

    /// Keys and values below the SQL layer, for backups.
    pub fn client(&self) -> &TxnClient {
        &self.client
    }

    /// The placement driver, for its pages.
    pub fn placement_driver(&self) -> &Arc<PlacementDriver> {
        &self.pd
    }

    /// The store, for its health.
    pub fn store(&self) -> &Arc<Node> {
        &self.node
    }

    /// Ends all sessions and background work. The next start then has no log to replay.
    pub async fn close(self) {
        self.sql.close().await;
        // All commits are durable without it.
        let _ = self.node.engine().flush();
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sql.fmt(f)
    }
}

impl fmt::Debug for KeyValueStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyValueStore").finish_non_exhaustive()
    }
}

impl fmt::Debug for OpenOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenOptions")
            .field("path", &self.path)
            .field("seed", &self.seed)
            .finish_non_exhaustive()
    }
}
