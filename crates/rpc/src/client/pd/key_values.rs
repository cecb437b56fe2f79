//! The placement driver's keys, over etcd's gRPC protocol.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use tidewater_proto::etcdserverpb::lease_client::LeaseClient;
use tidewater_proto::etcdserverpb::watch_client::WatchClient;
use tidewater_proto::etcdserverpb::watch_request::RequestUnion;
use tidewater_proto::{KeyValueError, KeyValues, KeyWatch, PdError, TransportError, etcdserverpb as etcd};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::{Connection, Failure, GrpcPd, Repeat, decoded};
use crate::{MESSAGE_BYTES_MAX, encoded};

impl GrpcPd {
    async fn call_encoded(
        &self,
        repeat: Repeat,
        path: &'static str,
        request: Bytes,
    ) -> Result<Bytes, KeyValueError> {
        self.call_keys(repeat, request, |channel, request| encoded::call(channel, path, request)).await
    }

    /// Calls the leader. A rejected request leaves the connection, which also carries timestamps, in use.
    async fn call_keys<Q, A, F>(
        &self,
        repeat: Repeat,
        request: Q,
        call: impl Fn(Channel, Q) -> F + Send + Sync,
    ) -> Result<A, KeyValueError>
    where
        Q: Clone + Send + Sync,
        A: Send,
        F: Future<Output = Result<A, Status>> + Send,
    {
        let attempt = |connection: Arc<Connection>| {
            let response = call(connection.channel.clone(), request.clone());
            async move {
                match response.await {
                    Err(status) if is_transient(&status) => Err(Failure::of(&connection.address, &status)),
                    response => Ok(response.map_err(|status| rejection(status.message()))),
                }
            }
        };
        self.insist(repeat, attempt).await?
    }
}

fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::DeadlineExceeded
    )
}

/// etcd's protocol identifies errors by their text, which does not include the revision of a compaction.
fn rejection(message: &str) -> KeyValueError {
    let known = [
        KeyValueError::EmptyKey,
        KeyValueError::KeyNotFound,
        KeyValueError::ValueProvided,
        KeyValueError::LeaseProvided,
        KeyValueError::TooManyOps,
        KeyValueError::DuplicateKey,
        KeyValueError::TooLarge,
        KeyValueError::NoSpace,
        KeyValueError::Compacted { revision: 0 },
        KeyValueError::FutureRevision,
        KeyValueError::LeaseNotFound,
        KeyValueError::LeaseExists,
        KeyValueError::LeaseTooLong,
    ];
    let other = || KeyValueError::Invalid { reason: message.trim_start_matches("etcdserver: ").to_owned() };
    known.into_iter().find(|error| error.to_string() == message).unwrap_or_else(other)
}

fn closed() -> KeyValueError {
    PdError::Transport(TransportError::Closed).into()
}

macro_rules! key_values {
    ($($repeat:ident $path:literal $method:ident($request:ident) -> $response:ident;)*) => {
        #[async_trait]
        impl KeyValues for GrpcPd {
            $(async fn $method(&self, request: etcd::$request) -> Result<etcd::$response, KeyValueError> {
                let path = concat!("/etcdserverpb.", $path);
                Ok(decoded(self.call_encoded(Repeat::$repeat, path, encoded::encode(&request)).await?)?)
            })*

            async fn lease_keep_alive(
                &self,
                request: etcd::LeaseKeepAliveRequest,
            ) -> Result<etcd::LeaseKeepAliveResponse, KeyValueError> {
                self.call_keys(Repeat::Always, request, keep_alive).await?.ok_or_else(closed)
            }

            async fn watch(&self, request: etcd::WatchCreateRequest) -> Result<Box<dyn KeyWatch>, KeyValueError> {
                Ok(Box::new(self.call_keys(Repeat::Always, request, RemoteWatch::open).await?))
            }
        }
    };
}

key_values! {
    Always "KV/Range" range(RangeRequest) -> RangeResponse;
    IfUndone "KV/Put" put(PutRequest) -> PutResponse;
    IfUndone "KV/DeleteRange" delete_range(DeleteRangeRequest) -> DeleteRangeResponse;
    IfUndone "KV/Txn" txn(TxnRequest) -> TxnResponse;
    IfUndone "KV/Compact" compact(CompactionRequest) -> CompactionResponse;
    IfUndone "Lease/LeaseGrant" lease_grant(LeaseGrantRequest) -> LeaseGrantResponse;
    IfUndone "Lease/LeaseRevoke" lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse;
    Always "Lease/LeaseTimeToLive" lease_time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    Always "Lease/LeaseLeases" lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse;
}

async fn keep_alive(
    channel: Channel,
    request: etcd::LeaseKeepAliveRequest,
) -> Result<Option<etcd::LeaseKeepAliveResponse>, Status> {
    LeaseClient::new(channel).lease_keep_alive(stream::iter([request])).await?.into_inner().message().await
}

struct RemoteWatch {
    responses: Streaming<etcd::WatchResponse>,
    revision: i64,
    /// Keeps the request stream open for as long as the watch exists.
    _requests: futures::channel::mpsc::Sender<etcd::WatchRequest>,
}

impl RemoteWatch {
    async fn open(channel: Channel, create: etcd::WatchCreateRequest) -> Result<Self, Status> {
        let start = create.start_revision;
        let first = etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let (requests, later) = futures::channel::mpsc::channel(0);
        let mut client = WatchClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut responses = client.watch(stream::iter([first]).chain(later)).await?.into_inner();
        let created =
            responses.message().await?.ok_or_else(|| Status::unavailable("the watch stream ended"))?;
        if created.canceled {
            return Err(Status::invalid_argument(created.cancel_reason));
        }
        let revision = if start > 0 { start - 1 } else { created.header.map_or(0, |header| header.revision) };
        Ok(Self { responses, revision, _requests: requests })
    }
}

#[async_trait]
impl KeyWatch for RemoteWatch {
    fn revision(&self) -> i64 {
        self.revision
    }

    async fn next(&mut self) -> Result<etcd::WatchResponse, KeyValueError> {
        loop {
            let response = self.responses.message().await.ok().flatten().ok_or_else(closed)?;
            if response.compact_revision > 0 {
                return Err(KeyValueError::Compacted { revision: response.compact_revision });
            }
            if response.canceled {
                return Err(rejection(&response.cancel_reason));
            }
            if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
                self.revision = last.mod_revision;
                return Ok(response);
            }
        }
    }
}
