//! The interface between SQL nodes.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

use crate::TransportError;

/// The messages of a response. Dropping the stream cancels the call.
pub type PeerStream = BoxStream<'static, Result<Bytes, PeerError>>;

/// A SQL node as other SQL nodes see it. The transport authenticates the calling node.
#[async_trait]
pub trait SqlPeerService: Send + Sync {
    /// Calls a method. The caller applies its own timeout.
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError>;
}

/// Connects to SQL nodes.
pub trait SqlPeerConnector: Send + Sync {
    /// Returns the node with this status address. Connecting is lazy.
    fn connect(&self, status_address: &str) -> Result<Arc<dyn SqlPeerService>, TransportError>;
}

/// Why a call to a SQL node failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// No response arrived.
    #[error("the node is unreachable: {}", reason(.0))]
    Transport(#[from] TransportError),
    /// The caller did not present the cluster's secret.
    #[error("the caller is not a SQL node of the same cluster")]
    Unauthenticated,
    /// The node does not know the service or method.
    #[error("the node does not support this request; it may run an older release")]
    Unsupported,
    /// The method failed.
    #[error("{0}")]
    Failed(String),
}

/// The messages of [`TransportError`] refer to a store.
fn reason(error: &TransportError) -> &str {
    match error {
        TransportError::Unreachable { reason, .. } => reason,
        TransportError::Timeout => "timed out",
        TransportError::Closed => "connection closed",
    }
}
