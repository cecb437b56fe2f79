//! Calls PD's methods for the status of the cluster, which release 0.1.1 and TiKV's PD lack.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_proto::PdError;
use tidewater_proto::internal::{StatusRequest, StatusResponse, SurveyRequest, SurveyResponse};
use tidewater_proto::pdpb::RequestHeader;
use tonic::Code;

use super::{Connection, Failure, GrpcPd, Repeat, checked, decoded, header};
use crate::encoded;

pub(super) async fn poll(pd: &GrpcPd, request: SurveyRequest) -> Result<SurveyResponse, PdError> {
    let encode = |header| encoded::encode(&SurveyRequest { header, ..request.clone() });
    match call(pd, "/tidewater.Pd/PollSurvey", &encode).await? {
        Some(response) => checked(decoded(response)?),
        None => Ok(SurveyResponse::default()),
    }
}

pub(super) async fn status(pd: &GrpcPd, request: StatusRequest) -> Result<StatusResponse, PdError> {
    let encode = |header| encoded::encode(&StatusRequest { header, ..request.clone() });
    let response = call(pd, "/tidewater.Pd/ClusterStatus", &encode).await?;
    let reason = "the PD leader does not report the cluster status: upgrade PD".to_owned();
    checked(decoded(response.ok_or(PdError::InvalidValue { reason })?)?)
}

/// Returns `None` if the leader does not have the method.
async fn call(
    pd: &GrpcPd,
    path: &'static str,
    request: &(dyn Fn(Option<RequestHeader>) -> Bytes + Sync),
) -> Result<Option<Bytes>, PdError> {
    let attempt = |connection: Arc<Connection>| {
        let call = encoded::call(connection.channel.clone(), path, request(header(connection.cluster_id)));
        async move {
            match call.await {
                Ok(response) => Ok(Some(response)),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => Err(Failure::of(&connection.address, &status)),
            }
        }
    };
    pd.insist(Repeat::Always, attempt).await
}
