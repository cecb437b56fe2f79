//! Reports a store's generation. Release 0.1.1 and TiKV's PD lack the method, and record nothing.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_proto::PdError;
use tidewater_proto::internal::{GenerationRequest, GenerationResponse};
use tonic::Code;

use super::{Connection, Failure, GrpcPd, Repeat, checked, decoded, header};
use crate::encoded;

const PATH: &str = "/tidewater.Pd/NoteGeneration";

pub(super) async fn note(pd: &GrpcPd, request: &GenerationRequest) -> Result<GenerationResponse, PdError> {
    let attempt = |connection: Arc<Connection>| {
        let request = GenerationRequest { header: header(connection.cluster_id), ..request.clone() };
        let call = encoded::call(connection.channel.clone(), PATH, encoded::encode(&request));
        async move {
            match call.await {
                Ok(response) => Ok(response),
                Err(status) if status.code() == Code::Unimplemented => Ok(Bytes::new()),
                Err(status) => Err(Failure::of(&connection.address, &status)),
            }
        }
    };
    checked(decoded::<GenerationResponse>(pd.insist(Repeat::Always, attempt).await?)?)
}
