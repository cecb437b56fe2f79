//! What a node asks of the rest of its cluster.

mod grpc;

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_trust::internal::{Fingerprint, NodeId};

use crate::error::Result;

pub(crate) use grpc::{GrpcLink, TlsDoors};

/// The label by which a store names its node.
pub(crate) const NODE_LABEL: &str = "node";

/// A key, and its new value or `None` to delete it.
pub(crate) type Write = (String, Option<Vec<u8>>);

/// PD, as a node that has a certificate sees it. Every call ends within a bounded time.
#[async_trait]
pub(crate) trait Link: Send + Sync {
    /// The revision of a key's last change, and its value.
    async fn get(&self, key: &str) -> Result<Option<(i64, Vec<u8>)>>;
    /// Applies the writes atomically if `key` is still at `revision`, which is 0 for a missing key.
    async fn swap(&self, key: &str, revision: i64, writes: Vec<Write>) -> Result<bool>;
    /// Marks this node as running for the next seconds.
    async fn announce(&self) -> Result<()>;
    async fn live_nodes(&self) -> Result<BTreeSet<NodeId>>;
    /// The PD members according to their leader.
    async fn roster(&self) -> Result<Vec<Seat>>;
    /// PD refuses this if the remaining members would have no majority.
    async fn remove_member(&self, name: &str) -> Result<()>;
    async fn stores(&self) -> Result<Vec<Store>>;
    /// Makes this process refuse the certificates of these nodes.
    fn deny(&self, nodes: &[NodeId]) -> Result<()>;
}

/// The ports at which PD members issue certificates. A caller needs no certificate of its own.
#[async_trait]
pub(crate) trait Doors: Send + Sync {
    /// Sends the request only if the server has a certificate of one of the authorities.
    async fn knock(
        &self,
        address: &str,
        authorities: &[Fingerprint],
        request: &[u8],
        patience: Duration,
    ) -> Result<Vec<u8>>;
}

/// An entry of PD's roster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seat {
    pub(crate) name: String,
    /// False between the request to join and the member's first report.
    pub(crate) has_run: bool,
    pub(crate) is_silent: bool,
    pub(crate) is_leader: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Store {
    pub(crate) id: u64,
    /// `None` for a store that runs as a separate program.
    pub(crate) node: Option<NodeId>,
    pub(crate) state: StoreState,
    /// Such a store holds no voters.
    pub(crate) is_columnar: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreState {
    Up,
    /// Its replicas are being moved away.
    Offline,
    /// It is lost for good, and its replicas are being replaced.
    Destroyed,
    Tombstone,
}

/// Whether a node's store has been emptied and removed. Unlike a destroyed store, it may belong to a running process.
pub(crate) fn has_emptied_store(stores: &[Store], id: NodeId) -> bool {
    let mut own = stores.iter().filter(|store| store.node == Some(id)).peekable();
    own.peek().is_some() && own.all(|store| store.state == StoreState::Tombstone)
}

impl Store {
    pub(crate) fn can_return(&self) -> bool {
        matches!(self.state, StoreState::Up | StoreState::Offline)
    }
}
