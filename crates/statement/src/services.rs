//! The parts of a SQL node that most statements and background jobs use.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_accounts::SystemSql;
use tidewater_catalog::InfoSchema;
use tidewater_codec::TimeStamp;
use tidewater_ddl::{Ddl, Notices};
use tidewater_distsql::StoreProtocol;
use tidewater_mpp::MppClient;
use tidewater_sysvars::GlobalVariables;
use tidewater_table::{AutoIds, Sequences};
use tidewater_txn::TxnClient;
use tidewater_types::SqlError;
use tidewater_types::clock::WallClock;
use tokio::runtime::Handle;

use crate::error::{from_ddl, from_txn, unsupported};
use crate::internal::BoundSql;

/// Storage, catalog, settings and clock of one SQL node.
#[non_exhaustive]
pub struct Services {
    /// The transactional client.
    pub client: Arc<TxnClient>,
    /// The catalog and its jobs.
    pub ddl: Arc<Ddl>,
    /// The counters of AUTO_INCREMENT columns and row ids.
    pub auto_ids: Arc<AutoIds>,
    /// The cached ranges of sequences.
    pub sequences: Sequences,
    /// Global system variables.
    pub variables: Arc<GlobalVariables>,
    /// The wall clock.
    pub clock: Arc<dyn WallClock>,
    /// The runtime for CPU-bound work; `None` means the caller's.
    pub compute: Option<Handle>,
    /// The dialect of the stores.
    pub protocol: StoreProtocol,
    /// The state that MPP queries share.
    pub mpp: MppClient,
    sessions: Box<dyn SystemSessions>,
}

tidewater_types::internal::send_and_sync!(Services {
    client,
    ddl,
    auto_ids,
    sequences,
    variables,
    clock,
    compute,
    protocol,
    mpp,
    sessions
});

/// Opens internal sessions, which have all privileges.
pub trait SystemSessions: Send + Sync {
    /// Opens a session in autocommit mode. Dropping it rolls back a transaction that it has begun.
    fn open(&self) -> Result<Box<dyn SystemSql>, SqlError>;

    /// Implements [`Services::change_and_notify`].
    #[doc(hidden)]
    fn change_and_notify(
        &self,
        _statements: Vec<BoundSql>,
        _bump: fn(&mut Notices),
    ) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async { Err(unsupported("changing system tables in this program")) })
    }
}

impl Services {
    /// Assembles the services, with the default protocol and no compute runtime.
    pub fn new(
        client: Arc<TxnClient>,
        ddl: Arc<Ddl>,
        auto_ids: Arc<AutoIds>,
        variables: Arc<GlobalVariables>,
        clock: Arc<dyn WallClock>,
        sessions: Box<dyn SystemSessions>,
    ) -> Self {
        let (sequences, protocol) = (Sequences::new(Arc::clone(&client)), StoreProtocol::default());
        Self {
            client,
            ddl,
            auto_ids,
            sequences,
            variables,
            clock,
            compute: None,
            protocol,
            mpp: MppClient::default(),
            sessions,
        }
    }

    /// Returns the newest schema, without any session's temporary tables.
    #[inline]
    pub fn schema(&self) -> Arc<InfoSchema> {
        self.ddl.schema()
    }

    /// Opens an internal session in autocommit mode.
    pub fn system_sql(&self) -> Result<Box<dyn SystemSql>, SqlError> {
        self.sessions.open()
    }

    /// Returns the value of a global variable, or `None` for an unknown name.
    pub fn global_variable(&self, name: &str) -> Option<String> {
        Some(self.variables.get(tidewater_sysvars::find(name)?).to_string())
    }

    /// Fetches a new timestamp.
    pub async fn current_ts(&self) -> Result<TimeStamp, SqlError> {
        self.client.current_timestamp().await.map_err(|error| from_txn(&error))
    }

    /// Changes system tables, and notifies the other SQL nodes in the same transaction, so that none misses it.
    #[doc(hidden)]
    pub fn change_and_notify(
        &self,
        statements: Vec<BoundSql>,
        bump: fn(&mut Notices),
    ) -> BoxFuture<'_, Result<(), SqlError>> {
        self.sessions.change_and_notify(statements, bump)
    }

    /// Notifies the other SQL nodes that a cache must be reloaded, after a committed change.
    pub async fn notify(&self, bump: fn(&mut Notices)) -> Result<(), SqlError> {
        self.ddl.notify(bump).await.map_err(from_ddl).map_err(crate::internal::after_commit)
    }
}
