//! Reports a node's load. Release 0.1.1 and TiKV's PD lack the method, which yields an empty response.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_proto::PdError;
use tidewater_proto::internal::{LoadReport, LoadResponse};
use tonic::Code;

use super::{Connection, Failure, GrpcPd, Repeat, checked, decoded, header};
use crate::encoded;

const PATH: &str = "/tidewater.Pd/ReportLoad";

pub(super) async fn report(pd: &GrpcPd, report: &LoadReport) -> Result<LoadResponse, PdError> {
    let attempt = |connection: Arc<Connection>| {
        let report = LoadReport { header: header(connection.cluster_id), ..report.clone() };
        let call = encoded::call(connection.channel.clone(), PATH, encoded::encode(&report));
        async move {
            match call.await {
                Ok(response) => Ok(response),
                Err(status) if status.code() == Code::Unimplemented => Ok(Bytes::new()),
                Err(status) => Err(Failure::of(&connection.address, &status)),
            }
        }
    };
    checked(decoded::<LoadResponse>(pd.insist(Repeat::Always, attempt).await?)?)
}
