//! The locks that the sessions of one SQL node share.

use std::sync::Arc;

use tidewater_ddl::{Ddl, DdlError};
use tidewater_distsql::TableCache;
use tidewater_expr::NamedLocks;
use tidewater_types::SqlError;

use crate::cached_tables::CachedTables;
use crate::named_locks::StoredLocks;
use crate::table_locks::cluster::Mirror;
use crate::table_locks::{TableLockInfo, TableLocks};
use crate::waits::{LockReport, MetadataWaits};

/// The table locks, named locks and leases of one SQL node.
pub struct NodeLocks {
    pub(crate) ddl: Arc<Ddl>,
    pub(crate) tables: Arc<TableLocks>,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) waits: MetadataWaits,
    named: Arc<NamedLocks>,
    stored: StoredLocks,
    cached_tables: CachedTables,
}

impl NodeLocks {
    /// Creates the locks of a node. Requests for named locks will run on the current Tokio runtime.
    pub fn new(ddl: &Arc<Ddl>) -> Arc<Self> {
        Self::with_cache(ddl, TableCache::default())
    }

    /// Like [`Self::new`], with the cache for the reads of cached tables.
    #[doc(hidden)]
    pub fn with_cache(ddl: &Arc<Ddl>, cache: TableCache) -> Arc<Self> {
        let (tables, stored) = (Arc::default(), StoredLocks::new(ddl));
        Arc::new(Self {
            ddl: Arc::clone(ddl),
            mirror: Mirror::new(ddl, &tables),
            tables,
            waits: MetadataWaits::default(),
            named: stored.lock_table(),
            stored,
            cached_tables: CachedTables::new(ddl, cache),
        })
    }

    /// Reads the table locks of other nodes, and follows them until the node stops.
    pub async fn start(&self) -> Result<(), SqlError> {
        self.mirror.start().await
    }

    /// Catches up after the node's lease had expired. Passes to `close` the connections that have lost a lock, or have
    /// written to a table that another node has locked meanwhile.
    pub async fn recover(&self, close: impl Fn(Vec<u64>)) -> Result<(), DdlError> {
        close(self.stored.revoke_lost().await?);
        self.mirror.recover(close).await
    }

    /// Whether any session holds or waits for a table lock. This is one atomic load.
    #[inline]
    pub fn has_table_locks(&self) -> bool {
        !self.tables.is_idle()
    }

    /// Returns a number that changes whenever a table lock is granted or released.
    #[inline]
    pub fn table_locks_version(&self) -> u64 {
        self.tables.version()
    }

    /// Returns the table locks of all nodes, in the order in which they were requested.
    pub fn table_locks(&self) -> Vec<TableLockInfo> {
        self.tables.list()
    }

    /// Returns the metadata locks of this node.
    pub fn report(&self) -> LockReport {
        LockReport { pending: self.waits.list(), held: self.ddl.metadata_locks().held() }
    }

    /// Returns the waits for metadata locks, for the process list.
    pub fn metadata_waits(&self) -> &MetadataWaits {
        &self.waits
    }

    /// Returns the locks of `GET_LOCK()`.
    pub fn named(&self) -> &Arc<NamedLocks> {
        &self.named
    }

    /// Returns the leases and contents of cached tables.
    pub fn cached_tables(&self) -> &CachedTables {
        &self.cached_tables
    }
}
