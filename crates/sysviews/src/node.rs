//! The state of a SQL node that the tables present.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tidewater_analyze::Statistics;
use tidewater_ddl::DeleteRange;
use tidewater_locks::NodeLocks;
use tidewater_observe::Recorders;
use tidewater_proto::{SqlPeerConnector, SqlPeerService};
use tidewater_statement::Services;

use crate::{Config, Host, Registry, SessionInfo, peers};

/// The number of rows that a node keeps for `mysql.gc_delete_range_done`.
const DELETED_RANGES_MAX: usize = 1024;

/// The system tables of one SQL node.
pub struct Node {
    pub(crate) registry: Arc<Registry>,
    pub(crate) services: Arc<Services>,
    pub(crate) statistics: Arc<Statistics>,
    pub(crate) locks: Arc<NodeLocks>,
    pub(crate) recorders: Arc<Recorders>,
    pub(crate) host: Box<dyn Host>,
    pub(crate) connector: OnceLock<Arc<dyn SqlPeerConnector>>,
    pub(crate) deleted_ranges: Mutex<VecDeque<DeleteRange>>,
    pub(crate) configs: Mutex<BTreeMap<&'static str, Config>>,
}

impl Node {
    /// Assembles the node. The tables of `registry` must have been added to the schema of `services`.
    pub fn new(
        registry: Arc<Registry>,
        services: Arc<Services>,
        statistics: Arc<Statistics>,
        locks: Arc<NodeLocks>,
        recorders: Arc<Recorders>,
        host: Box<dyn Host>,
    ) -> Arc<Self> {
        let (connector, deleted_ranges, configs) = Default::default();
        Arc::new(Self {
            registry,
            services,
            statistics,
            locks,
            recorders,
            host,
            connector,
            deleted_ranges,
            configs,
        })
    }

    /// Returns the service for other SQL nodes. It trusts the account that a request names, so the transport must
    /// authenticate the calling node.
    pub fn peer_service(self: &Arc<Self>) -> Arc<dyn SqlPeerService> {
        Arc::new(peers::Handler(Arc::downgrade(self)))
    }

    /// Sets how other SQL nodes are reached. Only the first call has an effect.
    pub fn connect_peers(&self, connector: Arc<dyn SqlPeerConnector>) {
        self.connector.get_or_init(|| connector);
    }

    /// Sets the configuration of this node (`tidb`), or of an embedded store (`tikv`) or placement driver (`pd`).
    pub fn publish_config(&self, kind: &'static str, config: Config) {
        self.configs.lock().insert(kind, config);
    }

    /// Responds to a request that another node has left in the store. Returns `None` if it is not for this crate.
    pub fn respond(&self, request: &str) -> Option<String> {
        peers::respond_through_store(self, request)
    }

    /// Records that garbage collection has deleted a range.
    pub fn record_deleted_range(&self, range: DeleteRange) {
        let mut ranges = self.deleted_ranges.lock();
        ranges.truncate(DELETED_RANGES_MAX - 1);
        ranges.push_front(range);
    }

    /// Returns the sessions, with the passwords in their current and last statements masked.
    pub(crate) fn sessions(&self) -> Vec<SessionInfo> {
        let mut sessions = self.host.sessions();
        for session in &mut sessions {
            for sql in [&mut session.statement, &mut session.last_statement].into_iter().flatten() {
                if let Cow::Owned(masked) = tidewater_parser::mask_passwords(sql, session.sql_mode) {
                    *sql = masked.into();
                }
            }
        }
        sessions
    }
}
