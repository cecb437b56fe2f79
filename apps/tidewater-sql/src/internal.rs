//! Items that only Tidewater's programs use. They are not part of the stable API.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_rpc::internal::Colocated;
use tidewater_txn::internal::RequestCounts;
use tidewater_types::internal::Shortcuts;
use tokio_util::sync::CancellationToken;

pub use crate::first_start::{first_start, given_root_password};
pub use crate::founding::Founding;
pub use crate::frontend::SqlPorts;
pub use crate::serve_node;

/// Returns why another part of the process cannot do its work.
pub type HealthCheck = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// How the start of a SQL node is coordinated with the rest of its process.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Startup {
    /// The unfinished first start of the cluster, if this is it.
    pub founding: Option<Founding>,
    /// The password of `root` in a database that is created without a [`Founding`].
    pub root_password: Option<String>,
    /// Cancelled once the node accepts clients.
    pub ready: CancellationToken,
    /// To be cancelled when the cluster refuses the node's certificate.
    pub expelled: CancellationToken,
    /// Further conditions of `/health`.
    pub health_checks: Vec<HealthCheck>,
    /// The store and the PD member that the node calls directly.
    pub colocated: Colocated,
    /// Where the node counts its requests for the load reports of the store in this process.
    pub requests: Option<Arc<RequestCounts>>,
    /// The shortcuts of the node.
    pub shortcuts: Shortcuts,
    /// The size of the column cache of the store in this process, for the planner.
    pub column_cache_bytes: Option<u64>,
}
