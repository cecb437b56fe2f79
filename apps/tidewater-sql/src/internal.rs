//! Items that only Tidewater's programs use. They are not part of the stable API.

use tokio_util::sync::CancellationToken;

pub use crate::founding::Founding;
pub use crate::frontend::SqlPorts;
pub use crate::serve_node;

/// How the start of a SQL node is coordinated with the rest of its process.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Startup {
    /// The unfinished first start of the cluster, if this is it.
    pub founding: Option<Founding>,
    /// Cancelled once the node accepts clients.
    pub ready: CancellationToken,
}
