//! PD's methods for the status and the load of the cluster.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_proto::internal::{
    LoadReport, LoadResponse, StatusRequest, StatusResponse, SurveyRequest, SurveyResponse,
};
use tonic::Request;
use tonic::service::Routes;

use super::methods::Methods;
use super::pd::{Answered, PdEndpoint};

/// A report takes up to about 50 bytes per region.
const REQUEST_BYTES_MAX: usize = 32 << 20;

pub(super) fn add_pd(routes: &mut Routes, service: &Arc<PdEndpoint>) {
    let service = service.clone();
    let mut methods = Methods { routes, name: "tidewater.Pd", service, request_bytes_max: REQUEST_BYTES_MAX };
    methods.unary::<SurveyRequest, SurveyResponse>("PollSurvey", poll_survey);
    methods.unary::<StatusRequest, StatusResponse>("ClusterStatus", cluster_status);
    methods.unary::<LoadReport, LoadResponse>("ReportLoad", report_load);
}

fn poll_survey(
    endpoint: &PdEndpoint,
    request: Request<SurveyRequest>,
) -> BoxFuture<'_, Answered<SurveyResponse>> {
    Box::pin(async move {
        let request = request.into_inner();
        let header = request.header.clone();
        endpoint.serve(header.as_ref(), endpoint.0.pd.poll_survey(request)).await
    })
}

fn cluster_status(
    endpoint: &PdEndpoint,
    request: Request<StatusRequest>,
) -> BoxFuture<'_, Answered<StatusResponse>> {
    Box::pin(async move {
        let request = request.into_inner();
        let header = request.header.clone();
        endpoint.serve(header.as_ref(), endpoint.0.pd.cluster_status(request)).await
    })
}

fn report_load(endpoint: &PdEndpoint, request: Request<LoadReport>) -> BoxFuture<'_, Answered<LoadResponse>> {
    Box::pin(async move {
        let request = request.into_inner();
        let header = request.header.clone();
        endpoint.serve(header.as_ref(), endpoint.0.pd.report_load(request)).await
    })
}
