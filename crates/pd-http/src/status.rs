//! The status of the cluster.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use serde::Deserialize;
use tidewater_proto::PdService;
use tidewater_proto::internal::StatusRequest;

use crate::failure::Failure;

/// `GET /pd/api/v1/cluster/health[?stop=NAME,...]`, which only the leader can answer.
pub fn status_page(pd: Arc<dyn PdService>) -> Router {
    Router::new().route("/pd/api/v1/cluster/health", get(status)).with_state(pd)
}

#[derive(Deserialize)]
struct Stopping {
    stop: Option<String>,
}

async fn status(
    State(pd): State<Arc<dyn PdService>>,
    Query(Stopping { stop }): Query<Stopping>,
) -> Result<impl IntoResponse, Failure> {
    let stopping = stop.iter().flat_map(|names| names.split(',')).map(str::to_owned).collect();
    let response = pd.cluster_status(StatusRequest { header: None, stopping }).await?;
    Ok(([(CONTENT_TYPE, "application/json")], response.json))
}
