//! Calls between SQL nodes over gRPC.
//!
//! The status port is often reachable from more hosts than the stores are. A caller must therefore present a secret
//! that only clients of the stores can read. It is checked before the request body is read. If the cluster has its
//! own authority, the caller also needs a node's certificate.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use subtle::ConstantTimeEq;
use tidewater_proto::sqlpeerpb::sql_peer_server::{SqlPeer, SqlPeerServer};
use tidewater_proto::sqlpeerpb::{self, sql_peer_client::SqlPeerClient};
use tidewater_proto::{PeerError, PeerStream, SqlPeerConnector, SqlPeerService, TransportError};
use tokio::runtime::Handle;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::client::lost;
use crate::server::{PeersAreNodes, caller};
use crate::{ChannelOptions, MESSAGE_BYTES_MAX};

const SECRET_HEADER: &str = "tidewater-peer-secret-bin";

/// Serves `service` to callers that know `secret`. Pass the result to [`StatusServer::beside`](crate::StatusServer).
pub fn sql_peer_routes(service: Arc<dyn SqlPeerService>, secret: [u8; 32]) -> Router {
    let authenticate = move |request: Request<()>| {
        let extensions = request.extensions();
        let may_call = extensions.get::<PeersAreNodes>().is_none() || caller(extensions).is_some();
        match request.metadata().get_bin(SECRET_HEADER).and_then(|value| value.to_bytes().ok()) {
            Some(presented) if may_call && bool::from(presented[..].ct_eq(&secret)) => Ok(request),
            _ => Err(to_status(PeerError::Unauthenticated)),
        }
    };
    let server = SqlPeerServer::with_interceptor(PeerServer(service), authenticate);
    Router::new().route_service("/sqlpeerpb.SqlPeer/Invoke", server)
}

struct PeerServer(Arc<dyn SqlPeerService>);

#[async_trait]
impl SqlPeer for PeerServer {
    type InvokeStream = BoxStream<'static, Result<sqlpeerpb::Response, Status>>;

    async fn invoke(
        &self,
        request: Request<sqlpeerpb::Request>,
    ) -> Result<Response<Self::InvokeStream>, Status> {
        let sqlpeerpb::Request { method, payload } = request.into_inner();
        let payloads = self.0.call(&method, payload).await.map_err(to_status)?;
        Ok(Response::new(
            payloads.map_ok(|payload| sqlpeerpb::Response { payload }).map_err(to_status).boxed(),
        ))
    }
}

/// Connects to the status ports of SQL nodes. A connection lasts as long as its service or a response stream.
pub struct GrpcSqlPeerConnector {
    options: ChannelOptions,
    channel: fn(&ChannelOptions, &str) -> Result<Channel, TransportError>,
    network: Handle,
    secret: [u8; 32],
}

impl GrpcSqlPeerConnector {
    /// Creates a connector that presents `secret`. The current runtime drives its connections, wherever callers run.
    pub fn new(options: ChannelOptions, secret: [u8; 32]) -> Self {
        Self { options, channel: ChannelOptions::lazy, network: Handle::current(), secret }
    }

    /// Like [`Self::new`], but with TLS the peer may present any client certificate of the cluster's authority.
    pub fn to_sql_nodes(options: ChannelOptions, secret: [u8; 32]) -> Self {
        Self { channel: ChannelOptions::lazy_to_sql_node, ..Self::new(options, secret) }
    }
}

impl SqlPeerConnector for GrpcSqlPeerConnector {
    fn connect(&self, address: &str) -> Result<Arc<dyn SqlPeerService>, TransportError> {
        let _network = self.network.enter();
        let client = SqlPeerClient::new((self.channel)(&self.options, address)?)
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
        Ok(Arc::new(PeerClient { address: address.to_owned(), client, secret: self.secret }))
    }
}

struct PeerClient {
    address: String,
    client: SqlPeerClient<Channel>,
    secret: [u8; 32],
}

#[async_trait]
impl SqlPeerService for PeerClient {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        let mut request = Request::new(sqlpeerpb::Request { method: method.to_owned(), payload });
        request.metadata_mut().insert_bin(SECRET_HEADER, MetadataValue::from_bytes(&self.secret));
        let address = self.address.clone();
        let failed = move |status: Status| match status.code() {
            Code::Unauthenticated => PeerError::Unauthenticated,
            Code::Unimplemented => PeerError::Unsupported,
            Code::Aborted => PeerError::Failed(status.message().to_owned()),
            _ => PeerError::Transport(lost(&address, &status)),
        };
        let messages = self.client.clone().invoke(request).await.map_err(&failed)?.into_inner();
        Ok(messages.map_ok(|message| message.payload).map_err(failed).boxed())
    }
}

fn to_status(error: PeerError) -> Status {
    let code = match error {
        PeerError::Unauthenticated => Code::Unauthenticated,
        PeerError::Unsupported => Code::Unimplemented,
        _ => Code::Aborted,
    };
    Status::new(code, error.to_string())
}
