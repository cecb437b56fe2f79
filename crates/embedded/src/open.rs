//! An open database, and the options for opening one. `internal` connects its parts.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tidewater_kv::{EngineError, Node, NodeConfig, NodeError};
use tidewater_pd::{PlacementDriver, StorageError};
use tidewater_session::{Extensions, NewDatabase, Session, SessionOptions};
use tidewater_txn::TxnClient;
use tidewater_types::SqlError;
use tokio::runtime::Handle;

use crate::internal::{Setup, open_database, open_store};
use crate::{Connection, Error, memory};

/// Where the data lies and how the parts run.
#[derive(Default)]
pub struct OpenOptions {
    /// The data directory; `None` keeps everything in memory.
    pub path: Option<PathBuf>,
    /// The runtime for scans, joins and other work that would hold up the network; `None` takes the current one.
    pub compute: Option<Handle>,
    /// Memory for blocks of the data files; `None` is a quarter of the [limit](crate::set_memory_limit), and at most
    /// 512 MiB.
    pub cache_bytes: Option<usize>,
    /// The value of `@@version`. With `None`, it begins with the database's `tidewater_mysql_version`.
    pub server_version: Option<String>,
    /// Seed of everything random that is no secret; 0 takes one from the clock.
    pub seed: u64,
    /// Settings of the store. Caches that keep their default sizes are reduced under a memory limit below 2 GiB.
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
        open_store(memory::prepare(options)?, Setup::default()).await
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
        open_database(memory::prepare(options)?, new, extensions, Setup::default()).await
    }

    pub(crate) fn new(sql: Arc<tidewater_session::Database>, store: KeyValueStore) -> Self {
        let KeyValueStore { client, pd, node } = store;
        Self { sql, client, node, pd }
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
