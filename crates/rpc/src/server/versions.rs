//! PD's methods for the cluster version. They form services of their own, because the TiKV protocol has none.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_proto::PdPeer;
use tidewater_proto::internal::{VersionRequest, VersionResponse};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::methods::Methods;
use super::pd::{Answered, PdEndpoint};

const REQUEST_BYTES_MAX: usize = 4 << 10;

pub(super) fn add_pd(routes: &mut Routes, service: &Arc<PdEndpoint>) {
    let service = service.clone();
    let mut methods = Methods { routes, name: "tidewater.Pd", service, request_bytes_max: REQUEST_BYTES_MAX };
    methods.unary::<VersionRequest, VersionResponse>("ClusterVersion", cluster_version);
}

pub(super) fn add_peer(routes: &mut Routes, member: Arc<dyn PdPeer>) {
    let service = Arc::new(Peer(member));
    let mut methods =
        Methods { routes, name: "tidewater.PdPeer", service, request_bytes_max: REQUEST_BYTES_MAX };
    methods.unary::<(), String>("SupportedVersions", supported_versions);
}

struct Peer(Arc<dyn PdPeer>);

fn cluster_version(
    endpoint: &PdEndpoint,
    request: Request<VersionRequest>,
) -> BoxFuture<'_, Answered<VersionResponse>> {
    Box::pin(async move {
        let request = request.into_inner();
        let header = request.header.clone();
        endpoint.serve(header.as_ref(), endpoint.0.pd.cluster_version(request)).await
    })
}

fn supported_versions(peer: &Peer, _: Request<()>) -> BoxFuture<'_, Answered<String>> {
    Box::pin(async move {
        let report = peer.0.supported_versions().await;
        report.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    })
}
