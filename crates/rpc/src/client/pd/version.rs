//! Asks PD for the cluster version. Release 0.1.1 and TiKV's PD lack the method, and count as version 0.1.1.

use std::sync::Arc;

use tidewater_proto::PdError;
use tidewater_proto::internal::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse,
};
use tonic::Code;

use super::{Connection, Failure, GrpcPd, Repeat, checked, decoded, header};
use crate::encoded;

const PATH: &str = "/tidewater.Pd/ClusterVersion";

pub(super) async fn ask(pd: &GrpcPd, request: &VersionRequest) -> Result<VersionResponse, PdError> {
    let attempt = |connection: Arc<Connection>| {
        let request = VersionRequest { header: header(connection.cluster_id), ..request.clone() };
        let call = encoded::call(connection.channel.clone(), PATH, encoded::encode(&request));
        async move {
            match call.await {
                Ok(response) => Ok(Ok(response)),
                Err(status) if status.code() == Code::Unimplemented => Ok(Err(connection.address.clone())),
                Err(status) => Err(Failure::of(&connection.address, &status)),
            }
        }
    };
    let address = match pd.insist(Repeat::Always, attempt).await? {
        Ok(response) => return checked(decoded::<VersionResponse>(response)?),
        Err(address) => address,
    };
    let leader = NodeVersions::new("PD member", address, VersionRange::default());
    match ClusterVersion::parse(&request.raise_to).and_then(|target| leader.objection_to(target)) {
        Some(reason) => Err(PdError::InvalidValue { reason }),
        None => Ok(VersionResponse { nodes: vec![leader], ..Default::default() }),
    }
}
