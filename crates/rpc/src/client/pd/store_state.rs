//! Changes the state of a store through PD's HTTP API, which shares the gRPC port. The gRPC API has no such call.

use std::sync::Arc;

use axum::BoxError;
use tidewater_proto::{PdError, TransportError, metapb};
use tonic::client::GrpcService;
use tonic::transport::Channel;

use super::{Connection, Failure, GrpcPd, Repeat};

const RESPONSE_BYTES_MAX: usize = 64 << 10;

pub(super) async fn change(pd: &GrpcPd, store_id: u64, state: metapb::StoreState) -> Result<(), PdError> {
    let path = &format!("/pd/api/v1/store/{store_id}/state?state={}", state.as_str_name());
    let ask = |connection: Arc<Connection>| async move {
        post(connection.channel.clone(), path).await.map_err(|error| {
            Failure::from(TransportError::Unreachable {
                address: connection.address.clone(),
                reason: error.to_string(),
            })
        })
    };
    pd.insist(Repeat::Always, ask).await?
}

/// The outer error is worth a retry; the inner one is PD's refusal.
async fn post(mut channel: Channel, path: &str) -> Result<Result<(), PdError>, BoxError> {
    let request = axum::http::Request::post(path).body(tonic::body::Body::empty())?;
    std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
    let (head, body) = channel.call(request).await?.into_parts();
    let body = axum::body::to_bytes(axum::body::Body::new(body), RESPONSE_BYTES_MAX).await?;
    let reason: String =
        serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into());
    match head.status {
        status if status.is_success() => Ok(Ok(())),
        status if status.is_client_error() => Ok(Err(PdError::InvalidValue { reason })),
        status => Err(format!("{status}: {reason}").into()),
    }
}
