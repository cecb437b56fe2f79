//! Carries the log lines and load history of stores and PD members to SQL nodes.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_proto::{PeerError, PeerStream, SqlPeerConnector, SqlPeerService, TransportError};

use crate::internal::{MEMORY, MEMORY_METHOD};
use crate::{CONFIG_METHOD, Config, LOAD_METHOD, LOG_METHOD, history, recent_logs};

/// Serves [`LOG_METHOD`] and [`LOAD_METHOD`] on the gRPC port of a store or PD member.
pub struct TelemetryService;

impl TelemetryService {
    /// These ports already serve all data to their clients. Cluster TLS protects them, not a secret.
    pub const NO_SECRET: [u8; 32] = [0; 32];

    /// Returns a connector that sends these methods through `components` and all other calls through `sql_nodes`.
    pub fn connector(
        sql_nodes: Arc<dyn SqlPeerConnector>,
        components: Arc<dyn SqlPeerConnector>,
    ) -> Arc<dyn SqlPeerConnector> {
        Arc::new(Connectors { sql_nodes, components })
    }
}

#[async_trait]
impl SqlPeerService for TelemetryService {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        let json = match method {
            LOG_METHOD => serde_json::to_vec(&recent_logs()),
            LOAD_METHOD => serde_json::from_slice(&payload)
                .and_then(|since| serde_json::to_vec(&history().overview(since))),
            MEMORY_METHOD => Ok(MEMORY.get().ok_or(PeerError::Unsupported)?.1()),
            _ => return Err(PeerError::Unsupported),
        };
        single_frame(json)
    }
}

/// Serves [`CONFIG_METHOD`] besides the methods of [`TelemetryService`].
#[async_trait]
impl SqlPeerService for Config {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        if method != CONFIG_METHOD {
            return TelemetryService.call(method, payload).await;
        }
        single_frame(match serde_json::from_slice::<Option<_>>(&payload) {
            Ok(change) => serde_json::to_vec(&self.respond(change.as_ref()).await),
            Err(error) => Err(error),
        })
    }
}

fn single_frame(json: serde_json::Result<Vec<u8>>) -> Result<PeerStream, PeerError> {
    let json = json.map_err(|error| PeerError::Failed(error.to_string()))?;
    Ok(Box::pin(futures::stream::iter([Ok(Bytes::from(json))])))
}

#[derive(Clone)]
struct Connectors {
    sql_nodes: Arc<dyn SqlPeerConnector>,
    components: Arc<dyn SqlPeerConnector>,
}

impl SqlPeerConnector for Connectors {
    fn connect(&self, address: &str) -> Result<Arc<dyn SqlPeerService>, TransportError> {
        Ok(Arc::new(Peer { connectors: self.clone(), address: address.to_owned() }))
    }
}

struct Peer {
    connectors: Connectors,
    address: String,
}

#[async_trait]
impl SqlPeerService for Peer {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        let connector = if matches!(method, LOG_METHOD | LOAD_METHOD | CONFIG_METHOD | MEMORY_METHOD) {
            &self.connectors.components
        } else {
            &self.connectors.sql_nodes
        };
        connector.connect(&self.address).map_err(PeerError::Transport)?.call(method, payload).await
    }
}
